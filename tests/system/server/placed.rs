//! Operates embedded nodes that are more than the copies of a shard.

use std::collections::BTreeMap;

use ringway::{Node, ShardId};
use serde_json::Value;

use super::{found, start};
use crate::cluster::fleet::Fleet;
use crate::cluster::placed::{holders, placement};
use support::binary::{content, files, run, succeeded, utf8};
use support::wait::until_some;

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_nodes_that_hold_only_some_shards_are_checked_backed_up_and_drained() {
    let fleet = Fleet::temporary(4);
    fleet.set_shards("4");
    let mut nodes = BTreeMap::from_iter(fleet.numbers().zip(found(&fleet)));
    fleet.retry_line(1, "cluster replicas 3 --yes");
    let placed = fleet.wait_some("each shard has three copies", |fleet| {
        let report = placement(fleet, 1)?;
        let is_still = |shard: &Value| {
            shard["waits_for"].is_null() && shard["replicas"].as_array().map(Vec::len) == Some(3)
        };
        let placed = holders(&report);
        let is_complete = placed.values().all(|nodes| nodes.len() == 3);
        (is_complete && report["shards"].as_array()?.iter().all(is_still)).then_some(placed)
    });
    let put = |node: &Node, shard: u64, path: &str| {
        let handle = node.shard(ShardId(shard as u32)).expect("the node holds it");
        handle.put(path, content(shard, 100_000)).wait().expect("a majority has it");
    };
    for (shard, holders) in &placed {
        put(&nodes[holders.first().expect("three")], *shard, "table");
    }
    fleet.numbers().for_each(|number| fleet.retry_line(number, "cluster --check"));

    let lacking = fleet.numbers().find(|number| !placed[&0].contains(number)).expect("one of four");
    let backups = fleet.root.join("backups");
    assert_eq!(fleet.told(lacking, &["backup", "create", utf8(&backups)])["files"], 4);
    succeeded(&run(&["backup", "check", utf8(&backups)]));
    let saved = files(&backups);
    for shard in placed.keys() {
        assert!(saved.values().any(|bytes| *bytes == content(*shard, 100_000)), "shard {shard}");
    }

    let leads = |number: u64| {
        let status = fleet.told(number, &["status"]);
        let groups = status["groups"].as_array().expect("a list");
        groups.iter().any(|group| group["role"] == "leader" && group["group"] != 0)
    };
    let drained = until_some("a node leads a shard", || fleet.numbers().find(|number| leads(*number)));
    fleet.retry_line(drained, "drain");
    assert!(!leads(drained));
    nodes.remove(&drained).expect("it runs").shut_down().expect("it has no cuts");
    for (shard, holders) in &placed {
        put(holders.iter().find_map(|number| nodes.get(number)).expect("two are left"), *shard, "later");
    }
    let _returned = start(&fleet, drained);
    fleet.retry_line(drained, "drain --undo");
    fleet.retry_line(drained, "cluster --check");
}
