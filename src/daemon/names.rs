//! Resolves the host names of members again while the node runs, because a container or a host may return with another
//! address.

use std::collections::BTreeMap;
use std::time::Duration;
use std::{io, thread};

use super::address::Address;
use crate::base::ids::NodeId;
use crate::handles::engine::Engine;
use crate::shard::types::reply::NoAnswer;
use crate::shard::types::status::NodeStatus;

/// Interval between two checks of the members.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// Suggests to the node the present address of each named member that it has not reached, until the node stops. Looking
/// up a name may block for long, so it has a thread of its own.
pub fn follow(engine: Engine, names: BTreeMap<NodeId, Address>) -> io::Result<()> {
    if names.is_empty() {
        return Ok(());
    }
    let look = move || {
        loop {
            match engine.status().wait() {
                Ok(status) => look_up(&engine, &status, &names),
                Err(NoAnswer::Busy) => {}
                Err(NoAnswer::Stopped) => return,
            }
            thread::sleep(LOOK_INTERVAL);
        }
    };
    thread::Builder::new().name("ringway-names".to_owned()).spawn(look).map(drop)
}

fn look_up(engine: &Engine, status: &NodeStatus, names: &BTreeMap<NodeId, Address>) {
    let is_reached =
        |member: u64| status.connections.iter().any(|other| other.dialled && other.node == Some(member));
    let others =
        status.members.iter().filter(|member| member.node != status.node && !is_reached(member.node));
    for member in others {
        let node = NodeId(member.node);
        let now = names.get(&node).and_then(|name| name.resolve().ok());
        if let Some(now) = now.filter(|now| now.to_string() != member.address) {
            engine.admin().suggest_address(node, now);
        }
    }
}
