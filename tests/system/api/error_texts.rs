//! Checks that the errors of reads and changes name their causes.

use std::fmt::Display;

use ringway::testing::TestCluster;
use ringway::{LogOptions, ShardId};

use support::wait::{PATIENCE, until_some};

fn text<T>(result: Result<T, impl Display>) -> String {
    result.err().expect("the call fails").to_string()
}

/// `builder.start()?.shard(id)?` stops the node, and the shard's calls only said that it had stopped.
#[test]
fn the_calls_of_a_shard_name_the_drop_of_the_last_engine() {
    let nodes = TestCluster::unfounded(1, 1);
    let engine = nodes.builder(1).start().expect("it starts");
    let shard = engine.shard(ShardId(0)).expect("the first one").within(PATIENCE);
    shard.put("a", "1").wait().expect("put");
    let object = shard.get("a").wait().expect("listed");
    let log = shard.open_log("wal", LogOptions::default()).wait().expect("opened");
    drop(engine);
    for text in [
        text(shard.put("a", "2").wait()),
        text(shard.get("a").wait()),
        text(object.read(..).wait()),
        text(shard.list("").all().wait()),
        text(shard.current_view().wait()),
        text(shard.events_now().wait()),
        text(shard.admin().sync(PATIENCE).wait()),
        text(shard.open_tail("tail", Default::default()).wait()),
        text(shard.open_log("other", LogOptions::default()).wait()),
        text(log.append(b"record").wait()),
    ] {
        assert!(text.contains("the last `Engine` was dropped"), "{text}");
    }
}

/// A replaced writer was told that the node had stopped, or that the file was closed.
#[test]
fn a_replaced_writer_of_a_log_is_told_of_the_later_one() {
    let cluster = TestCluster::new(3);
    let options = || LogOptions::default().within(PATIENCE).calls_within(PATIENCE);
    for (name, node, rotates) in [("a", 1, false), ("b", 1, true), ("c", 2, false), ("d", 2, true)] {
        let earlier = cluster.shard(1).open_log(name, options()).wait().expect("opened");
        earlier.append(b"first").wait().expect("appended");
        let later = cluster.shard(node).open_log(name, options()).wait().expect("opened");
        later.append(b"second").wait().expect("appended");
        if rotates {
            later.rotate().wait().expect("sealed");
        }
        let error = until_some("it is refused", || earlier.append(b"third").wait().err());
        println!("{name}: {error:?}");
        assert!(error.to_string().contains("a later writer"), "{name}: {error}");
    }
}
