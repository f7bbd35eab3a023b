//! Members that do not answer the leader of the cluster group.

use std::collections::BTreeSet;

use crate::cluster::ClusterState;
use crate::ids::{Nanos, NodeId};
use crate::raft::Group;
use crate::uring::Core;

/// Silence after which a voter of the cluster group is replaced if the rules replace no copies.
const REPLACE_VOTER_AFTER: Nanos = Nanos::from_secs(600);
/// Time for which a new leader waits for the first answers of all members.
const GATHERS_FOR: Nanos = Nanos::from_secs(1);

/// Returns the members that have not answered this leader for the time that the rules allow. `begun` is when it was
/// elected: silence counts anew for each leader. With `votes`, members that only lose their vote count too.
pub(crate) fn away(group: &Group<ClusterState>, begun: Nanos, votes: bool) -> BTreeSet<NodeId> {
    let seconds = group.machine().borrow().placements().rules().0.replace_after;
    let limit = match seconds {
        0 if votes => REPLACE_VOTER_AFTER,
        0 => return BTreeSet::new(),
        seconds => Nanos::from_secs(u64::from(seconds)),
    };
    let now = Core::current().now();
    let is_away = |last: Option<Nanos>| now.since(last.map_or(begun, |last| last.max(begun))) >= limit;
    let answered = group.answered().unwrap_or_default().into_iter();
    answered.filter(|(_, last)| is_away(*last)).map(|(node, _)| node).collect()
}

/// Returns the nodes that have never answered this leader, or not for this time. Returns `None` if this node does not
/// lead, or was elected too recently to know.
pub(super) fn silent(group: &Group<ClusterState>, begun: Nanos, limit: Nanos) -> Option<Vec<NodeId>> {
    let (answered, now) = (group.answered()?, Core::current().now());
    let is_silent = |node: &NodeId| {
        *node != group.node()
            && answered.get(node).copied().flatten().is_none_or(|last| now.since(last) >= limit)
    };
    let machine = group.machine();
    let silent: Vec<NodeId> = machine.borrow().nodes().map(|node| node.record.id).filter(is_silent).collect();
    (silent.is_empty() || now.since(begun) >= GATHERS_FOR).then_some(silent)
}
