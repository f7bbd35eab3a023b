//! Tests of `ringway bucket forget`.

use serde_json::json;

use crate::reference::as_told;
use crate::s3::store::Store;
#[cfg(feature = "all-tests")]
use support::binary::both_outputs;
use support::binary::{files, printed, refused};

/// Word that the keys' names and their contents have, and nothing else.
const SECRET: &str = "to-be-erased";

impl Store {
    /// Gives a key a large version and a small one, and deletes it.
    fn put_and_delete_secret(&self, bucket: &str) {
        for count in [6000, 1] {
            let content = SECRET.repeat(count);
            self.insist(1, &format!("PUT /{bucket}/{SECRET}/1"), &[], content.as_bytes()).succeeded();
        }
        self.insist(1, &format!("DELETE /{bucket}/{SECRET}/1"), &[], b"").succeeded();
    }

    /// Returns the files of a node whose names or bytes have the word.
    fn traces(&self, node: u64) -> Vec<String> {
        let all = files(&self.fleet.root.join(format!("node-{node}"))).into_iter();
        let found = all
            .filter(|(path, bytes)| path.contains(SECRET) || String::from_utf8_lossy(bytes).contains(SECRET));
        found.map(|(path, _)| path).collect()
    }

    #[track_caller]
    fn expect_no_traces(&self) {
        for node in self.fleet.numbers() {
            assert_eq!(self.traces(node), [""; 0], "node {node}");
            assert!(
                !self.fleet.segments(node).join("lake").join(SECRET).exists(),
                "node {node} has the folder"
            );
        }
    }
}

/// After the manual's steps to erase an object, a small one was still in the log of every node.
#[test]
fn a_forgotten_key_is_in_no_file_and_a_restore_brings_only_the_others() {
    let store = Store::found(1, "1");
    store.told(1, "bucket create lake");
    store.told(1, "bucket set lake --keep 7d");
    store.done(1, &format!("PUT /lake/{SECRET}/1"), SECRET.as_bytes());
    let (mut before, at) = store.fill(1, "lake");
    store.spoil(1, "lake");
    let forget = format!("bucket forget lake --key {SECRET}/1");
    assert!(printed(&store.run(1, &forget)).contains("present version stays"));
    store.put_and_delete_secret("lake");
    refused(&store.run(1, "trash empty --yes"), 9, "`ringway bucket forget lake`");
    refused(&store.run(1, &forget), 2, "for good: 3 versions of");
    refused(&store.run(1, "bucket forget sea --yes"), 1, "there is no bucket");
    refused(&store.run(1, "bucket forget lake --key /a --yes"), 2, "begins with `/`");
    assert!(store.traces(1).iter().any(|path| path.contains("raft/log-")));
    for typed in [format!("lake/{SECRET}/1"), format!("{SECRET}/"), format!("{SECRET}/*")] {
        refused(&store.run(1, &format!("bucket forget lake --key {typed} --yes")), 1, "takes one whole key");
    }

    let done = store.told(1, &format!("{forget} --yes"));
    assert_eq!(json!([done["versions"], done["confirmed"], done["unconfirmed"]]), json!([3, [1], []]));
    as_told("bucket forget", done);
    store.expect_no_traces();
    store.told(1, &format!("bucket restore lake --yes --at {at}"));
    before.remove(&format!("{SECRET}/1"));
    assert!(store.keys(1, "lake").as_ref() == Some(&before));

    store.told(1, "bucket forget lake --yes");
    refused(&store.run(1, &format!("bucket restore lake --yes --at {at}")), 9, "no key was changed");
    assert_eq!(store.told(1, "trash list")["files"], json!([]));
    store.told(1, "trash empty");
    assert!(store.keys(1, "lake") == Some(before));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_logs_are_purged_without_a_question_if_no_version_is_kept() {
    let store = Store::found(1, "1");
    store.told(1, "bucket create lake");
    store.told(1, "bucket set lake --keep off");
    for line in [format!("bucket forget lake --key {SECRET}/1"), "bucket forget lake".to_owned()] {
        store.put_and_delete_secret("lake");
        assert!(!store.traces(1).is_empty());
        assert_eq!(store.told(1, &line)["versions"], 0);
        store.expect_no_traces();
    }
}

/// Regression test: a node whose log was set aside gave the shard up. Its trash then had replaced keys without their
/// paths, and it confirmed their erasure.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_confirms_nothing_while_its_trash_has_a_file_without_a_path() {
    let mut store = Store::found(1, "1");
    store.told(1, "bucket create lake");
    store.put_and_delete_secret("lake");
    store.fleet.stop(1);
    let name = format!("node-1/shard-0000/.ringway/trash/{:016x}-{:08x}-{}", 1, 0, "ab".repeat(32));
    support::binary::write(&store.fleet.root, &name, SECRET.as_bytes());
    store.fleet.start(1);
    store.fleet.all_ready();

    let output = store.run(1, "bucket forget lake --yes");
    let said = both_outputs(&output);
    assert!(output.status.code() == Some(9) && said.contains("files without a path (1)"), "{said}");
    store.told(1, "trash empty --yes");
    assert_eq!(store.told(1, "bucket forget lake --yes")["confirmed"], json!([1]));
    store.expect_no_traces();
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_is_away_is_named_and_erases_a_deleted_bucket_when_it_returns() {
    let mut store = Store::found(3, "1");
    store.fill(1, "lake");
    store.done(1, &format!("PUT /lake/{SECRET}/2"), SECRET.as_bytes());
    let landed = store.fleet.segments(3).join(format!("lake/{SECRET}/2"));
    store.fleet.wait("node 3 has the key", |_| landed.exists());
    store.fleet.kill(3);
    store.put_and_delete_secret("lake");
    store.remove(1, "lake");

    let output = store.run(2, "bucket forget lake --yes");
    refused(&output, 9, "node 3 may still have");
    assert!(both_outputs(&output).contains("confirmed by node 1, 2"));
    assert!(store.traces(1).is_empty() && store.traces(2).is_empty() && !store.traces(3).is_empty());
    store.fleet.start(3);
    let record = store.fleet.root.join("node-3/shard-0000/erased");
    store.fleet.wait("node 3 has erased it by itself", |_| record.exists());
    store.expect_no_traces();
    assert_eq!(store.told(3, "bucket forget lake")["confirmed"], json!([1, 2, 3]));

    // A log that an operator has set aside is no file of the node's to remove.
    let aside = store.fleet.root.join("node-2/shard-0000/raft.aside-1");
    std::fs::create_dir(&aside).expect("the folder is new");
    let output = store.run(1, "bucket forget lake");
    refused(&output, 9, "node 2 may still have");
    assert!(both_outputs(&output).contains("raft.aside-1"));
    std::fs::remove_dir(&aside).expect("it is empty");
    support::binary::write(&store.fleet.root, "node-1/only-here.shard-0000", b"sea/key\n");
    store.told(1, "bucket forget lake");
    support::binary::write(&store.fleet.root, "node-1/only-here.shard-0000", b"lake/key\nsea/key\n");
    refused(&store.run(1, "bucket forget lake"), 9, "node 1 may still have");
    std::fs::remove_file(store.fleet.root.join("node-1/only-here.shard-0000")).expect("it exists");
    support::binary::write(&store.fleet.root, "node-3/shard-0000/.ringway/quarantine/draft", b"unknown");
    refused(&store.run(1, "bucket forget lake"), 9, "node 3 may still have");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_has_given_the_shard_up_takes_the_command_and_confirms_it() {
    let mut store = Store::found(3, "1");
    store.fill(1, "lake");
    store.done(1, &format!("PUT /lake/{SECRET}/1"), SECRET.as_bytes());
    store.fleet.wait("all nodes have the key", |fleet| {
        fleet.numbers().all(|node| fleet.segments(node).join(format!("lake/{SECRET}/1")).exists())
    });
    store.fleet.retry_line(1, "cluster replicas 1 --yes");
    let root = store.fleet.root.clone();
    let has_log = |node: &u64| root.join(format!("node-{node}/shard-0000/raft")).exists();
    store.fleet.wait("one node has the shard", |fleet| fleet.numbers().filter(has_log).count() == 1);
    let former = store.fleet.numbers().find(|node| !has_log(node)).expect("two have given it up");
    store.put_and_delete_secret("lake");

    let done = store.told(former, &format!("bucket forget lake --key {SECRET}/1 --yes"));
    assert_eq!(done["confirmed"], json!([1, 2, 3]));
    store.expect_no_traces();

    // A key stays like this if its file had changed when the node gave the shard up.
    support::binary::write(&store.fleet.segments(former), "lake/changed", b"the key, and more");
    store.told(former, "bucket forget lake --key other --yes");
    for scope in ["lake --key changed", "lake"] {
        let output = store.run(former, &format!("bucket forget {scope} --yes"));
        let said = both_outputs(&output);
        assert!(output.status.code() == Some(9) && said.contains("has stayed without its shard"), "{said}");
    }

    let holder = store.fleet.numbers().find(has_log).expect("one has it");
    store.fleet.kill(holder);
    refused(&store.run(former, "trash empty --yes"), 9, "no holder of shard 0 answers");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_command_needs_the_level_and_then_erases_the_trash_from_before() {
    let mut store = Store::prepare(crate::cluster::fleet::Fleet::temporary(1).at_level(19), "1");
    store.fleet.found();
    store.fill(1, "lake");
    store.fill(1, "sea");
    store.spoil(1, "sea");
    store.fleet.wait("the trash has the versions", |_| store.row(1, "sea")["trash_files"] == 4);
    refused(&store.run(1, "bucket forget lake --yes"), 1, "needs level 20 of the cluster");
    assert_eq!(store.told(1, "trash empty --yes")["files"], 4);
    store.put_and_delete_secret("lake");
    store.done(1, "DELETE /sea/same", b"");
    store.fleet.wait("the trash has the versions", |fleet| fleet.told(1, &["status"])["trash"]["files"] == 3);

    store.fleet.stop(1);
    store.fleet.level = None;
    store.fleet.start(1);
    store.fleet.retry_line(1, "members raise-level");
    refused(&store.run(1, "bucket forget lake"), 2, "2 versions of");
    store.told(1, "bucket forget lake --yes");
    store.expect_no_traces();
    store.told(1, "trash restore sea/same");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_full_disk_takes_settings_and_an_erasure() {
    let place = crate::processes::Place::new();
    let Some(disk) = crate::disk::Disk::mount(&place.root.join("node-1"), 256) else { return };
    let fleet = crate::cluster::fleet::Fleet::new(&place.root, &crate::cluster::fleet::loopback(1));
    let mut store = Store::prepare(fleet, "1");
    store.fleet.found();
    store.told(1, "bucket create lake");
    store.told(1, "bucket set lake --keep 7d");
    store.put_and_delete_secret("lake");
    disk.fill_but(2);
    store.fleet.wait("puts are refused", |_| store.request(1, "PUT /lake/more").send(b"more").status == 507);
    store.told(1, "bucket set lake --keep 6d --quota 1TiB");
    assert_eq!(store.row(1, "lake")["keep_seconds"], 6 * 86_400);
    disk.fill_to_the_last_block();
    store.told(1, "bucket forget lake --yes");
    disk.make_room();
    store.expect_no_traces();
    store.fleet.kill(1);
    drop(disk);
}

/// `trash empty` removed promised versions, and said that they stay. The list had no time for the deleted bucket.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_past_from_before_the_level_is_listed_and_outlasts_an_emptying_of_the_trash() {
    let mut store = Store::prepare(crate::cluster::fleet::Fleet::temporary(1).at_level(19), "1");
    store.fleet.found();
    let (before, at) = store.fill(1, "lake");
    store.told(1, "bucket set lake --keep 7d");
    store.remove(1, "lake");
    let trashed = || store.told(1, "bucket list")["buckets"][0]["trash_files"].as_u64();
    // The time is earlier while the bucket's record is on its way to the trash.
    store.fleet.wait("the trash has the keys and the record", |_| trashed() >= Some(6));
    let since = store.row(1, "lake")["restorable_since"].take();
    store.fleet.stop(1);
    store.fleet.level = None;
    store.fleet.start(1);
    store.fleet.retry_line(1, "members raise-level");
    store.fill(1, "sea");

    refused(&store.run(1, "trash empty --yes"), 9, "`ringway bucket forget lake`");
    assert!(since.is_u64());
    assert_eq!(store.row(1, "lake")["restorable_since"], since);
    store.told(1, &format!("bucket restore lake --at {at}"));
    assert!(store.keys(1, "lake") == Some(before));
}
