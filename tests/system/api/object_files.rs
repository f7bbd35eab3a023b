//! Tests the files of objects in a shard's directory, beside those of an engine.

use std::fs;
use std::os::unix::fs::MetadataExt;

use ringway::admin::directory::{DirectoryAdapter, SealRule};
use ringway::admin::offline::{RecoverRequest, recover_secured};
use ringway::admin::trash::{TrashRules, TrashSelection, TrashSource};
use ringway::testing::TestCluster;
use ringway::{Batch, ChangeOptions, Durability, Shard, block_on};

use crate::nodes::{FETCHED_BYTES, access};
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
    let hidden = shard.directory().join(".ringway-puts");
    fs::create_dir(&hidden).expect("only replicas make this folder");
    fs::write(hidden.join("0".repeat(32)), "hidden").expect("written");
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
    assert_eq!(recover_secured(request, access()).expect("recovered").groups[1].missing, []);
    cluster.open(1);
    let has = |path, bytes: &[u8]| fs::read(directory.join(path)).is_ok_and(|found| found == bytes);
    until("both land", || has("blocked/large", LARGE) && has("blocked/small", b"small"));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_joins_a_recovery_gives_the_dropped_objects_their_files() {
    let mut cluster = TestCluster::new(3);
    let shard = cluster.shard(2).within(PATIENCE);
    let blocked = shard.directory().join("blocked");
    cluster.stop(1);
    fs::write(&blocked, "in the way").expect("written");
    shard
        .commit(Batch::new().put("blocked/large", LARGE).put("blocked/small", "small"))
        .wait()
        .expect("committed");
    [2, 3].into_iter().for_each(|node| cluster.stop(node));
    let confirm = |cluster: &TestCluster, node| {
        let mut request = RecoverRequest::new(cluster.config(node));
        request.confirmed = true;
        recover_secured(request, access()).expect("recovered");
    };
    confirm(&cluster, 1);
    cluster.open(1);
    cluster.builder(2).open().expect_err("it has changes that the recovery lacks");
    fs::remove_file(&blocked).expect("removed");
    confirm(&cluster, 2);
    assert!(
        ["large", "small"].map(|name| fs::read(blocked.join(name)).expect("it exists")) == [LARGE, b"small"]
    );
}

/// The file of such a put once stayed in the private folder until the next start.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_object_that_cannot_land_is_read_from_its_draft_and_leaves_no_file() {
    let cluster = TestCluster::new(1);
    let shard = cluster.shard(1).within(PATIENCE);
    let private = shard.directory().with_file_name(".ringway");
    fs::remove_dir(private.join("digests")).expect("removed");
    let bytes = vec![7; 1_100_000];
    shard.put("a", bytes.clone()).wait().expect("the draft is durable");
    assert!(shard.get("a").wait().expect("it exists").read(..).wait().expect("the draft has it") == bytes);
    shard.commit(Batch::new().delete("a")).wait().expect("committed");
    let is_empty = |folder| fs::read_dir(private.join(folder)).expect("it exists").count() == 0;
    until("the file goes", || ["drafts", "pins", "staging"].into_iter().all(is_empty));
}

/// The source of a rename was once listed as a deletion, and quick puts left versions without a path.
#[test]
fn the_trash_lists_deleted_objects_by_their_paths_and_no_source_of_a_rename() {
    let mut rules = TrashRules::default();
    rules.free_percent = 0;
    let cluster = TestCluster::with(1, |builder| builder.trash(rules));
    let shard = cluster.shard(1).within(PATIENCE);
    (0..20).for_each(|round| drop(shard.put("quick", format!("{round}")).wait().expect("committed")));
    land(&shard, Batch::new().put("old", LARGE));
    land(&shard, Batch::new().rename("old", "new"));
    let reader = shard.get("new").wait().expect("it exists");
    land(&shard, Batch::new().delete("new").put("new/file", "x"));
    assert!(reader.read(..).wait().expect("the file is kept without its name") == LARGE);
    let listed = cluster.engine(1).trashed(shard.id(), &TrashSelection::default()).expect("it answers").files;
    assert_eq!(Vec::from_iter(listed.iter().map(|file| file.name()).filter(|name| name != "quick")), ["new"]);
}
