//! Tests of the pins that keep a shard on a node, with real processes.

use serde_json::{Value, json};

use crate::cluster::asked::Asked;
use crate::cluster::fleet::Fleet;
use crate::cluster::placed::{holders, placement, segments};
use crate::processes::{add_config, edit_config};
use support::binary::{both_outputs, content, succeeded, write};

const SECTION: &str = "[register.0]\nquiet_seconds = 1\n";

/// Returns the pins of shard 0 as a node knows them, once only these nodes hold the shard.
fn pins_on(fleet: &Asked, asked: u64, nodes: &[u64]) -> Option<Value> {
    let now = placement(fleet, asked)?;
    holders(&now)[&0].iter().eq(nodes).then(|| now["shards"][0]["pins"].clone())
}

fn pin(node: u64, by: &str) -> Value {
    json!({"node": node, "by": by, "obstacle": null})
}

/// Placement moved a shard away from the node that registered its files, and later files were replicated nowhere.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_registering_node_keeps_its_shard_and_withdraws_only_its_own_pin() {
    let mut fleet = Fleet::temporary(3);
    add_config(&fleet.root, 3, SECTION);
    fleet.found();
    let requested = json!([pin(3, "node")]);
    fleet.wait("the node has asked", |fleet| pins_on(fleet, 1, &[1, 2, 3]).as_ref() == Some(&requested));
    for args in [&["pin", "--shard", "0", "--node", "2"][..], &["replicas", "2", "--yes"]] {
        succeeded(&fleet.run(1, &[&["cluster"], args].concat()));
    }
    fleet.wait("the pinned nodes hold the shard", |fleet| pins_on(fleet, 1, &[2, 3]).is_some());
    write(&segments(&fleet, 3, 0), "later", &content(1, 100));
    fleet.wait("the file is replicated", |fleet| segments(fleet, 2, 0).join("later").exists());
    assert!(fleet.run(2, &["cluster", "pin", "--shard", "0", "--node", "3"]).status.success());
    fleet.stop(3);
    edit_config(&fleet.root, 3, SECTION, "");
    fleet.start(3);
    let left = json!([pin(2, "operator"), pin(3, "operator")]);
    fleet.wait("the request is withdrawn", |fleet| pins_on(fleet, 1, &[2, 3]).as_ref() == Some(&left));
}

#[test]
fn an_operator_pins_a_shard_and_is_told_about_a_pin_that_cannot_be_obeyed() {
    let fleet = Fleet::founded(2);
    let run = |command: &str, shard: &str, node: &str| {
        let done = fleet.run(2, &["cluster", command, "--shard", shard, "--node", node]);
        (done.status.success(), both_outputs(&done))
    };
    for (shard, node, why) in [("1", "1", "there is no shard 1"), ("0", "9", "node 9 is not a member")] {
        let (is_done, said) = run("pin", shard, node);
        assert!(!is_done && said.contains(why), "{said}");
    }
    assert!(run("pin", "0", "2").1.contains("pinned to node 2 by the operator\n"));
    assert!(fleet.run(1, &["cluster", "replicas", "1", "--yes"]).status.success());
    fleet.wait("node 2 holds the shard", |fleet| pins_on(fleet, 2, &[2]).is_some());
    let (is_done, said) = run("pin", "0", "1");
    assert!(
        is_done && said.contains("node 1 by the operator (the pin is not obeyed, because other pins"),
        "{said}"
    );
    assert!(run("unpin", "0", "2").0);
    fleet.wait("the shard follows", |fleet| pins_on(fleet, 1, &[1]) == Some(json!([pin(1, "operator")])));
}
