//! Operates embedded nodes with the program's commands.

use std::fs;

use ringway::ShardId;
use ringway::admin::duties::{LeaseKind, LeaseMode, LeaseRule};
use serde_json::json;

use super::{found, start};
use crate::cluster::asked::index;
use crate::cluster::fleet::Fleet;
use crate::processes::{add_config, edit_config};
use crate::s3::store::{SECRET, Store};
use support::binary::{content, files, printed, run, succeeded, utf8};
use support::http::request;
use support::wait::{PATIENCE, until, until_some};

#[test]
fn three_nodes_in_one_process_answer_commands_probes_and_s3_each_for_itself() {
    let store = Store::prepare(Fleet::temporary(3), "1");
    let fleet = &store.fleet;
    let mut nodes = found(fleet);
    let table = content(1, 100_000);
    nodes[0].shard(ShardId(0)).expect("there").put("table", table.clone()).wait().expect("a majority has it");
    for (number, node) in fleet.numbers().zip(&nodes) {
        let admin = node.admin_address().expect("configured").to_string();
        assert_eq!(node.s3_address(), Some(store.addresses[index(number)]));
        assert_eq!(fleet.told(number, &["status"])["node"], number);
        assert_eq!(fleet.run(number, &["fetch", "table"]).stdout, table);
        let metrics = request(&admin, "GET /metrics").succeeded().text();
        assert!(metrics.contains(&format!("ringway_node_info{{node=\"{number}\"")), "{metrics}");
        assert!(request(&admin, "GET /").succeeded().text().contains("<script>"));
    }
    fleet.retry_line(2, "cluster --check");

    store.done(1, "PUT /pail", b"");
    store.done(2, "PUT /pail/key", b"object");
    assert_eq!(store.done(3, "GET /pail/key", b"").body, b"object");

    let backups = fleet.root.join("backups");
    fleet.told(2, &["backup", "create", utf8(&backups)]);
    succeeded(&run(&["backup", "check", utf8(&backups)]));
    assert!(files(&backups).values().any(|bytes| *bytes == table));

    // The shutdown of one node must not turn the clients of the others away.
    nodes.pop().expect("three").shut_down().expect("it has no cuts");
    until("node 1 is ready for clients", || {
        request(&fleet.admin[0].to_string(), "GET /-/ready").status == 200
    });
    store.done(1, "PUT /pail/key", b"later");
}

#[test]
fn a_drain_and_a_shutdown_give_the_leases_of_an_engine_to_another_node() {
    let fleet = Fleet::temporary(3);
    let mut nodes = found(&fleet);
    // The silence of a stopped holder must not move a lease within this test.
    let rule = LeaseRule { mode: LeaseMode::Automatic, silence_millis: 60_000, ..LeaseRule::default() };
    for lease in [LeaseKind::Writer, LeaseKind::Compactor] {
        nodes[0].engine().admin().set_lease(lease, rule, PATIENCE).wait().expect("committed");
    }
    let primary = || nodes.iter().position(|node| node.engine().primary_writer().is_some());
    let first = until_some("a node is the primary", primary);
    let drained = first as u64 + 1;
    fleet.retry_line(drained, "drain");
    let second = until_some("another node is the primary", primary);
    assert_ne!(second, first);
    fleet.retry_line(drained, "drain --undo");
    let stopped = second as u64 + 1;
    fleet.retry_line(stopped, &format!("cluster hand-over compactor --to {stopped}"));
    until("the primary compacts", || nodes[second].engine().active_compactor().is_some());

    nodes.remove(second).shut_down().expect("it has no cuts");
    let report = nodes[0].engine().admin().cluster().wait().expect("it runs");
    for lease in &report.leases {
        assert!(lease.successor.or(lease.holder).is_some_and(|node| node != stopped), "{lease:?}");
    }
}

#[test]
fn a_node_reloads_on_request_and_renews_its_keys_by_itself() {
    let store = Store::prepare(Fleet::temporary(1), "1");
    let fleet = &store.fleet;
    let node = found(fleet).remove(0);
    edit_config(&fleet.root, 1, "shards = 1\n", "shards = 1\nadmin_read_token = true\n");
    assert_eq!(fleet.told(1, &["reload"])["changed"], json!(["admin_read_token"]));
    assert_eq!(request(&fleet.admin[0].to_string(), "GET /metrics").status, 401);

    edit_config(&fleet.root, 1, "slab_buffers = 16", "slab_buffers = 17");
    assert_eq!(node.reload().expect("it is valid").needs_restart, ["cores.slab_buffers"]);
    add_config(&fleet.root, 1, "colour = 1\n");
    assert!(node.reload().expect_err("no such key").to_string().contains("colour"));

    let status =
        || support::s3::Request { key: ("new", SECRET), ..store.request(1, "GET /") }.send(b"").status;
    assert_eq!(status(), 403);
    store.set_keys(&format!("[[key]]\nid = 'new'\nsecret = '{SECRET}'\n"));
    until("the new key works", || status() == 200);
}

#[test]
fn a_node_says_that_its_program_has_neither_the_layer_nor_the_levels_of_the_log() {
    let fleet = Fleet::temporary(1);
    edit_config(&fleet.root, 1, "shards = 1\n", "shards = 1\nlog = 'debug'\n");
    let _node = start(&fleet, 1);
    assert!(printed(&fleet.run(1, &["status"])).contains("`Options::log_levels`"));
    let collected = fleet.root.join("support");
    fleet.told(1, &["support", utf8(&collected)]);
    assert!(fs::read_to_string(collected.join("log.json")).expect("collected").contains("log_layer"));
}
