//! Resolves the host names of members again while the node runs, because a container or a host may return with another
//! address.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::time::Duration;

use super::address::Address;
use crate::base::ids::NodeId;
use crate::base::job::{Job, JobSignal};
use crate::handles::engine::Engine;
use crate::shard::types::reply::{NoAnswer, reply};
use crate::shard::types::status::NodeStatus;

/// Interval between two checks of the members.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Starts the job that suggests to the node the present address of each named member that it has not reached.
pub fn follow(engine: Engine, names: BTreeMap<NodeId, Address>) -> io::Result<Option<Job>> {
    if names.is_empty() {
        return Ok(None);
    }
    let poll = move |signal: &JobSignal| {
        match signal.wait(engine.status()) {
            Some(Ok(status)) => suggest_addresses(&engine, &status, &names, signal),
            Some(Err(NoAnswer::Busy)) => {}
            Some(Err(NoAnswer::Stopped)) | None => return ControlFlow::Break(()),
        }
        ControlFlow::Continue(())
    };
    Job::periodic("ringway-names", POLL_INTERVAL, poll).map(Some)
}

fn suggest_addresses(
    engine: &Engine,
    status: &NodeStatus,
    names: &BTreeMap<NodeId, Address>,
    signal: &JobSignal,
) {
    let is_reached =
        |member: u64| status.connections.iter().any(|other| other.dialled && other.node == Some(member));
    let others =
        status.members.iter().filter(|member| member.node != status.node && !is_reached(member.node));
    for member in others {
        let node = NodeId(member.node);
        let now = names.get(&node).and_then(|name| resolve(name.clone(), signal));
        if let Some(now) = now.filter(|now| now.to_string() != member.address) {
            engine.admin().suggest_address(node, now);
        }
    }
}

/// Resolves a name by a detached job. Nothing interrupts a DNS look-up, and the node's shutdown must not wait for one.
fn resolve(name: Address, signal: &JobSignal) -> Option<SocketAddr> {
    let (replier, resolved) = reply::<_, NoAnswer>();
    // The next poll retries, also if the system has refused a thread.
    Job::spawn("ringway-dns", move |_| replier.answer(Ok(name.resolve().ok()))).ok()?.detach();
    signal.wait(resolved)?.ok()?
}
