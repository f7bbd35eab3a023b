//! Starts and ends of embedded nodes.

use std::fs;
use std::sync::mpsc;

use ringway::admin::config::CoreConfig;
use ringway::admin::node::Options;
use ringway::status::ProblemKind;
use ringway::{NoAnswer, NodeId, ShardId};

use super::{found, read, start};
use crate::cluster::fleet::Fleet;
use crate::processes::edit_config;
use crate::s3::store::Store;
use support::binary::{run, succeeded, utf8};
use support::ports;
use support::wait::{PATIENCE, until};

#[test]
fn a_node_starts_and_is_dropped_inside_of_a_runtime_and_then_starts_again() {
    let store = Store::prepare(Fleet::temporary(1), "1");
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    let engine = runtime.block_on(async {
        let node = start(&store.fleet, 1);
        node.engine().ready(PATIENCE).await.expect("it has a permit");
        node.shard(ShardId(0)).expect("there").put("table", "rows").await.expect("written");
        node.engine().clone()
    });
    assert_eq!(engine.status().wait().err(), Some(NoAnswer::Stopped), "a handle does not keep the node");
    ports::until_free(store.addresses[0]);
    let node = found(&store.fleet).remove(0);
    assert_eq!(read(&node, "table"), b"rows");
    store.done(1, "PUT /pail", b"");
    let ended = node.ended();
    node.shut_down().expect("it has no cuts");
    assert!(ended.wait().is_err());
}

#[test]
fn the_options_found_a_cluster_and_reach_the_builder_and_the_log() {
    let fleet = Fleet::temporary(1);
    edit_config(&fleet.root, 1, "shards = 1\n", "shards = 1\nlog = 'debug'\n");
    let (sender, levels) = mpsc::channel();
    let node = Options::new(fleet.config(1))
        .bootstrap()
        .builder(|builder| builder.cores(CoreConfig { slab_buffers: 17, ..CoreConfig::default() }))
        .log_levels(move |given| {
            sender.send(given.map(str::to_owned)).expect("the test listens");
            Ok(())
        })
        .start()
        .expect("it starts");
    fleet.all_ready();
    assert_eq!(node.engine().config().cores.slab_buffers, 17);
    assert!(node.engine().problems().iter().all(|problem| problem.kind != ProblemKind::ConfigNotInForce));
    edit_config(&fleet.root, 1, "log = 'debug'\n", "");
    node.reload().expect("it is valid");
    assert_eq!(Vec::from_iter(levels.try_iter()), [Some("debug".to_owned()), None]);
}

/// Both try to found the cluster at the same moment, and there is only one permit.
#[test]
fn a_node_that_founds_by_its_option_may_also_wait_until_it_is_ready() {
    let fleet = Fleet::temporary(1);
    let node = Options::new(fleet.config(1)).bootstrap_node(NodeId(1)).start().expect("it starts");
    node.engine().ready(PATIENCE).wait().expect("it has a permit");
    assert_eq!(fs::read(fleet.root.join("node-1/node.toml.permit")).expect("there"), b"");
}

#[test]
fn an_engine_learns_of_a_recovery_without_its_node_and_joins_at_the_next_start() {
    let fleet = Fleet::temporary(3);
    let nodes = found(&fleet);
    nodes[0].shard(ShardId(0)).expect("there").put("table", "rows").wait().expect("a majority has it");
    fleet.at_rest();
    drop(nodes);
    succeeded(&run(&["recover", "--config", utf8(&fleet.config(1)), "--yes"]));
    // Node 2 cannot reach the recovered node at its start, and learns of the recovery while it runs.
    let second = start(&fleet, 2);
    let _first = start(&fleet, 1);
    assert_eq!(second.ended().wait().expect("it is left behind").node, NodeId(1));
    second.shut_down().expect("it has no cuts");
    let second = start(&fleet, 2);
    second.engine().ready(PATIENCE).wait().expect("it joins");
    until("node 2 is ready", || fleet.is_ready(2));
    assert_eq!(read(&second, "table"), b"rows");
}
