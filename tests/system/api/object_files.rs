//! Tests the files of objects in a shard's directory, beside those of an engine.

use std::fs;
use std::os::unix::fs::MetadataExt;

use ringway::engine::{
    ChangeOptions, DirectoryAdapter, Durability, RecoverRequest, SealRule, block_on, recover,
};
use ringway::testing::TestCluster;
use ringway::{Batch, Shard};

use crate::nodes::{FETCHED_BYTES, SECRET};
use support::wait::{PATIENCE, until};

const LARGE: &[u8] = &[7; FETCHED_BYTES];

fn land(shard: &Shard, batch: Batch) {
    shard.within(PATIENCE).commit(batch.durability(Durability::LandedQuorum)).wait().expect("committed");
}

#[test]
fn an_object_shares_no_file_with_an_engine_and_takes_the_name_that_it_replaces() {
    let cluster = TestCluster::new(1);
    let shard = cluster.shard(1);
    let at = |path| shard.directory().join(path);
    for path in ["kept", "renamed", "replaced"] {
        fs::write(at(path), path.repeat(FETCHED_BYTES)).expect("written");
        land(&shard, Batch::new().register(path));
    }
    land(
        &shard,
        Batch::new().copy("kept", "copy").rename("renamed", "new").put("replaced", "x").delete("replaced"),
    );
    let inode = |path| fs::metadata(at(path)).expect("it exists").ino();
    assert_ne!(inode("copy"), inode("kept"));
    assert!(fs::read_to_string(at("new")).expect("it exists") == "renamed".repeat(FETCHED_BYTES));
    until("the old names go", || !at("renamed").exists() && !at("replaced").exists());
}

#[test]
fn an_adapter_registers_neither_objects_nor_the_files_that_they_leave() {
    let cluster = TestCluster::new(1);
    let shard = cluster.shard(1);
    let mut adapter = DirectoryAdapter::new(shard.directory(), SealRule::All, []);
    land(&shard, Batch::new().put("old", LARGE).label("kind", "object"));
    let _reader = shard.get("old").wait().expect("it exists");
    land(&shard, Batch::new().rename("old", "new"));
    assert!(shard.directory().join("old").exists(), "the reader keeps the file");
    fs::write(shard.directory().join(".ringway-puts").join("0".repeat(32)), "hidden").expect("written");
    assert_eq!(block_on(adapter.commit(&shard, ChangeOptions::default())).expect("scanned"), None);
}

#[test]
fn a_recovery_keeps_content_that_is_only_in_the_log_or_under_its_old_name() {
    let mut cluster = TestCluster::new(1);
    let shard = cluster.shard(1).within(PATIENCE);
    let (directory, mut request) = (shard.directory().to_owned(), RecoverRequest::new(cluster.config(1)));
    land(&shard, Batch::new().put("old", LARGE));
    fs::write(directory.join("blocked"), "in the way").expect("written");
    let batch = Batch::new().rename("old", "blocked/large").put("blocked/small", "small");
    shard.commit(batch).wait().expect("committed");
    land(&shard, Batch::new().put("old", "next"));
    cluster.stop(1);
    fs::remove_file(directory.join("blocked")).expect("removed");
    request.confirmed = true;
    recover(request, SECRET).expect("recovered");
    cluster.open(1);
    let has = |path, bytes: &[u8]| fs::read(directory.join(path)).is_ok_and(|found| found == bytes);
    until("both land", || has("blocked/large", LARGE) && has("blocked/small", b"small"));
}
