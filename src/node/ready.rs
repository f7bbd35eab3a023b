//! Brings an opened node to the point at which it takes every call: it founds or finds its cluster, and waits for the
//! level and for the leaders of its shards.

use super::control::membership::found::{bootstrap, is_alone_among_others, is_empty};
use super::state::control::Control;
use super::state::core_node::CoreNode;
use super::state::founding::Founding;
use super::state::gate::NOT_LIFTED;
use super::state::level_keeper::ANSWER_TIMEOUT;
use super::state::request::from_now;
use crate::base::ids::{Nanos, ShardId};
use crate::base::problems::ProblemKind;
use crate::net::transport::{Peer, RefusedCode};
use crate::raft::GroupRole;
use crate::shard::types::error::{BootstrapError, OpenError};
use crate::shard::types::reply::NODE_STOPPED;
use crate::uring::{Core, sleep, timeout};

/// Pause between two attempts.
const RETRY: Nanos = Nanos::from_millis(20);
/// Longest wait for the shards of a core. It covers several elections.
const SHARDS_TIME: Nanos = Nanos::from_secs(10);

/// Founds or finds the cluster. Returns the time that is left.
pub(crate) async fn reach_cluster(control: &Control, within: Nanos) -> Result<Nanos, OpenError> {
    let until = from_now(within);
    let machine = control.group.machine();
    let config = &control.parts.config;
    let is_first = config.members.keys().next() == Some(&config.node);
    if is_first
        && !matches!(control.parts.founding, Founding::Never)
        && needs_founding(control, until).await?
    {
        match bootstrap(control, left(until)).await {
            Ok(()) | Err(BootstrapError::AlreadyFounded) => {}
            Err(BootstrapError::FoundsAlone) => return Err(OpenError::FoundsAlone),
            Err(error) => return Err(OpenError::NotReady { why: error.to_string() }),
        }
    }
    catch_up(control, until).await?;
    while !machine.borrow().is_lifted() {
        let problem =
            control.parts.problems.list().into_iter().find(|one| one.kind == ProblemKind::NotLifted);
        pause(control, until, problem.map_or_else(|| NOT_LIFTED.to_owned(), |one| one.to_string())).await?;
    }
    Ok(left(until))
}

/// Waits until the shards on this core have passed the gate and have leaders. A shard that stays without one has its
/// own problem and fails its own calls, so it does not fail the start of the others.
pub(crate) async fn reach_shards(node: &CoreNode, within: Nanos) {
    let config = &node.parts.config;
    let until = from_now(within.min(SHARDS_TIME));
    let is_lifted = || node.admission.placement().is_some_and(|placement| placement.is_lifted);
    for id in (0..config.shards).map(ShardId).filter(|id| config.core_of(id.group()) == node.parts.index) {
        let is_opening = || node.shards.get(&id).is_none() && node.holders_of(id).is_opening();
        while (!is_lifted() || is_opening()) && left(until).0 > 0 {
            sleep(RETRY).await;
        }
        if let Some(shard) = node.shards.get(&id)
            && let Err(error) = shard.replica.committed_index(until).await
        {
            tracing::warn!(shard = %id, %error, "the node starts although the shard is not ready");
        }
    }
}

/// Waits until all first members answer. Returns false as soon as a cluster turns out to exist.
async fn needs_founding(control: &Control, until: Nanos) -> Result<bool, OpenError> {
    let config = &control.parts.config;
    while is_empty(control) {
        let mut silent = None;
        for (node, address) in config.members.iter().filter(|(node, _)| **node != config.node) {
            let asked = control.transport.identify(Peer { node: Some(*node), address: *address });
            let why = match timeout(ANSWER_TIMEOUT.min(left(until).max(RETRY)), asked).await {
                Ok(Ok(_)) => continue,
                // Only the member of a cluster refuses a node for its number or its data root.
                Ok(Err(error))
                    if matches!(
                        error.refusal(),
                        Some(RefusedCode::UnknownNode | RefusedCode::Incarnation)
                    ) =>
                {
                    return Ok(false);
                }
                Ok(Err(error)) => error.to_string(),
                Err(error) => error.to_string(),
            };
            silent.get_or_insert(BootstrapError::Unreachable { node: *node, why });
        }
        let Some(silent) = silent else { return Ok(true) };
        pause(control, until, silent.to_string()).await?;
    }
    Ok(false)
}

/// Waits until this node has applied the cluster's definition and everything else that is committed.
async fn catch_up(control: &Control, until: Nanos) -> Result<(), OpenError> {
    let group = &control.group;
    loop {
        let is_current = group.read_barrier(ANSWER_TIMEOUT.min(left(until).max(RETRY))).await.is_ok();
        if is_alone_among_others(control) {
            return Err(OpenError::FoundsAlone);
        }
        if is_current && group.machine().borrow().cluster().is_some() {
            return Ok(());
        }
        let why = match group.members().is_empty() {
            true if matches!(control.parts.founding, Founding::Never) => {
                "no cluster has called it, and with `never_found` it founds none; mount its disk, start the other \
                 members, or add this node to the cluster"
            }
            true => "no cluster has called it; start all first members, or add this node to the cluster",
            false => "the cluster has no leader; start the nodes that are down",
        };
        pause(control, until, why.to_owned()).await?;
    }
}

/// Waits before the next attempt. Fails with the reason for the last one if there can be no other.
async fn pause(control: &Control, until: Nanos, why: String) -> Result<(), OpenError> {
    if control.is_stopping.get() || control.group.watermarks().role == GroupRole::Stopped {
        return Err(OpenError::NotReady { why: NODE_STOPPED.to_owned() });
    }
    if left(until).0 == 0 {
        return Err(OpenError::NotReady { why });
    }
    sleep(RETRY).await;
    Ok(())
}

fn left(until: Nanos) -> Nanos {
    until.since(Core::current().now())
}
