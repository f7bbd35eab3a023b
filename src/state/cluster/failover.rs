//! Choice of the nodes that hold the leases. The leader of the cluster group calls these functions, and proposes the
//! step that they return.

use std::cmp::Reverse;

use super::duty::Duty;
use super::lease::{LeaseId, LeaseKind, LeaseMode};
use super::state::ClusterState;
use crate::base::ids::{Nanos, NodeId};

/// Facts about a lease that only the leader knows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseSigns {
    /// Whether the holder has been silent for as long as the lease allows.
    pub is_silent: bool,
    /// Whether the holder's replica of the shard is about to leave.
    pub is_leaving: bool,
    /// Whether an operator has chosen the holder of the cluster's lease, less than the cool-down ago.
    pub is_spared: bool,
    /// Time since the leader first saw the present successor.
    pub successor_for: Nanos,
}

/// Step that the leader takes for a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// Grants the lease to the best candidate.
    Elect {
        /// Whether the present holder lost the lease by its silence.
        by_silence: bool,
    },
    /// Asks the holder to hand the lease over to the best candidate.
    Replace,
    /// Asks the holder to hand the lease over to the preferred node or the only watcher, if that is a candidate.
    Prefer,
    /// Grants the lease to the successor without the holder's help.
    Force {
        /// The successor.
        to: NodeId,
        /// Whether the present holder lost the lease by its silence.
        by_silence: bool,
    },
}

/// Node that could get a lease, and that answers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Candidate {
    /// The node.
    pub node: NodeId,
    /// Sum of the log indexes up to which the node has installed the shards of the lease.
    pub installed: u64,
    /// Whether the node lost the lease a short time ago.
    pub is_avoided: bool,
}

/// Returns the step that is due for a lease, if any.
#[must_use]
pub fn due(state: &ClusterState, id: impl Into<LeaseId>, signs: LeaseSigns) -> Option<Step> {
    let id = id.into();
    let lease = state.lease(id);
    if !lease.is_on() {
        return None;
    }
    // The first holder has no predecessor, and a holder that was removed has lost its rights with its membership. One
    // without a complete copy is not waited for either: the shard may have been recovered from another node.
    let Some(holder) = state.holder_with_copy(id) else {
        return Some(Step::Elect { by_silence: false });
    };
    let by_silence = signs.is_silent;
    if let Some(to) = state.successor(id) {
        let is_late = signs.successor_for >= lease.rule.hand_over();
        return (by_silence || is_late).then_some(Step::Force { to, by_silence });
    }
    if by_silence && lease.rule.mode == LeaseMode::Automatic {
        return Some(Step::Elect { by_silence });
    }
    if signs.is_leaving || state.unfit(holder, id).is_some() {
        return Some(Step::Replace);
    }
    let returns =
        id == LeaseKind::Writer.into() && lease.rule.mode == LeaseMode::Automatic && !signs.is_spared;
    let watcher =
        returns.then(|| state.only_watcher()).flatten().filter(|node| state.unfit(*node, id).is_none());
    watcher
        .or_else(|| state.preferred(id))
        .filter(|node| *node != holder && !by_silence)
        .map(|_| Step::Prefer)
}

/// Returns the best candidate for a lease. In this order, these decide: whether the node has the shard's engine,
/// holds the cluster's lease, or lost this lease recently; its priority, its duty, and the data that it has installed.
#[must_use]
pub fn choose(state: &ClusterState, id: impl Into<LeaseId>, candidates: &[Candidate]) -> Option<NodeId> {
    let id = id.into();
    let holder = state.holder(id);
    let primary = state.leading(id.kind).filter(|_| id.shard.is_some());
    let writer = state.holder(LeaseId { kind: LeaseKind::Writer, ..id });
    let fit = candidates
        .iter()
        .filter(|candidate| Some(candidate.node) != holder && state.unfit(candidate.node, id).is_none());
    let rank = |candidate: &&Candidate| {
        let Candidate { node, installed, is_avoided } = **candidate;
        let (plan, _) = state.duties().plan(node);
        // Compaction would slow the writer down.
        let suits = match id.kind {
            LeaseKind::Writer => plan.duty == Duty::Writer,
            LeaseKind::Compactor => plan.duty == Duty::Compactor || writer != Some(node),
        };
        (
            state.has_engine(node, id),
            primary == Some(node),
            !is_avoided,
            plan.priority,
            suits,
            installed,
            Reverse(node),
        )
    };
    fit.max_by_key(rank).map(|best| best.node)
}
