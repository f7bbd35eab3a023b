//! Voters that reach this follower and not its leader (D38). Such a voter asks for pre-votes without end, and cannot
//! propose anything. A follower that reaches every voter is a better leader then.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use futures_util::future::join_all;

use crate::base::ids::{Nanos, NodeId};
use crate::base::limits::{BRIDGE_KEPT, BRIDGE_PAUSE, UNLED_LEASES};
use crate::raft::machine::Machine;
use crate::uring::Core;

use super::handle::Group;
use super::watch::GroupRole;

/// Leader leases after which a voter that has not asked for a pre-vote again counts as led. A voter with a short log
/// pauses for more than three.
const GAP_LEADER_LEASES: u64 = 5;

/// Members that miss the leader of this follower.
#[derive(Default)]
pub(in crate::raft) struct Unled {
    /// Times of the first and the latest request for a pre-vote of each member.
    asked: RefCell<BTreeMap<NodeId, (Nanos, Nanos)>>,
    /// Time at which this node last took the lead.
    claimed: Cell<Option<Nanos>>,
}

impl Unled {
    /// Notes that a member asks for a pre-vote.
    pub(in crate::raft) fn note(&self, member: NodeId) {
        let now = Core::current().now();
        self.asked.borrow_mut().entry(member).or_insert((now, now)).1 = now;
    }

    fn has_claimed(&self, within: Nanos) -> bool {
        self.claimed.get().is_some_and(|at| Core::current().now().since(at) < within)
    }
}

impl<M: Machine> Group<M> {
    /// Returns whether another voter has missed this follower's leader for some seconds. Call it regularly.
    #[must_use]
    pub fn has_unled_voter(&self) -> bool {
        let unled = &self.server().0.unled;
        let now = Core::current().now();
        let mut asked = unled.asked.borrow_mut();
        if asked.is_empty() {
            return false;
        }
        let leader_lease = self.config().election_max;
        let is_led = self.watermarks().role == GroupRole::Follower && self.live_leader().is_some();
        let voters = self.voters();
        asked.retain(|member, (_, latest)| {
            is_led && voters.contains_key(member) && now.since(*latest).0 < leader_lease.0 * GAP_LEADER_LEASES
        });
        let is_due =
            asked.values().any(|(first, latest)| latest.since(*first).0 >= leader_lease.0 * UNLED_LEASES);
        if is_due {
            asked.clear();
        }
        is_due && !unled.has_claimed(BRIDGE_PAUSE)
    }

    /// Returns the leader to ask for the lead, if this node is up to date and every other voter answers it. No voter
    /// has a reason to ask for the next change then.
    pub async fn leader_to_relieve(&self) -> Option<NodeId> {
        let before = self.watermarks();
        let members = self.members();
        let within = Nanos(self.config().election_max.0 * GAP_LEADER_LEASES);
        let others = members.iter().filter(|member| member.voter && member.node != self.node());
        let answers = join_all(others.map(|voter| self.answers((voter.node, &voter.member), within))).await;
        let is_fit = !answers.contains(&false) && self.read_barrier(within).await.is_ok();
        // Another follower may have taken the lead meanwhile.
        before
            .leader
            .filter(|leader| is_fit && *leader != self.node() && self.watermarks().term == before.term)
    }

    /// Notes that this node has got the lead for the sake of a voter.
    pub fn note_bridging(&self) {
        self.server().0.unled.claimed.set(Some(Core::current().now()));
    }

    /// Returns whether this node has lately taken the lead, because a voter missed the leader before it. No
    /// automatic step should hand the group on.
    #[must_use]
    pub fn is_bridging(&self) -> bool {
        self.server().0.unled.has_claimed(BRIDGE_KEPT)
    }
}
