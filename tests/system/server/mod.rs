//! Tests nodes that `ringway::start` runs in this process, from their configuration files.

#[cfg(feature = "all-tests")]
mod changed;
mod commands;
#[cfg(feature = "all-tests")]
mod journals;
mod lifecycle;
#[cfg(feature = "all-tests")]
mod placed;

use ringway::{Node, ShardId};

use crate::cluster::asked::index;
use crate::cluster::fleet::Fleet;
use support::ports;
use support::wait::PATIENCE;

/// Starts one node of a fleet in this process.
#[track_caller]
fn start(fleet: &Fleet, number: u64) -> Node {
    ports::until_free(fleet.listen[index(number)]);
    ports::until_free(fleet.admin[index(number)]);
    ringway::start(fleet.config(number)).expect("it starts")
}

/// Starts all nodes of a fleet, and founds their cluster.
#[track_caller]
fn found(fleet: &Fleet) -> Vec<Node> {
    let nodes = Vec::from_iter(fleet.numbers().map(|number| start(fleet, number)));
    nodes.iter().for_each(|node| node.engine().ready(PATIENCE).wait().expect("all run"));
    fleet.all_ready();
    nodes
}

#[track_caller]
fn read(node: &Node, path: &str) -> Vec<u8> {
    let object = node.shard(ShardId(0)).expect("there").get(path).wait().expect("it was acknowledged");
    object.read(..).wait().expect("it is whole")
}
