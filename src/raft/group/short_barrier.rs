//! The barrier of a follower in one round trip, without a clock.
//!
//! A follower and its leader are a majority of three voters, so a later leader needs the vote of one of them. The
//! follower looks at its vote after the read has begun, and the leader after the question has come. If both still have
//! the leader's vote, no later leader can have acknowledged anything before the read.
//!
//! Both ask openraft's core, because its metrics lag.

use openraft::{Raft, RaftState};

use super::handle::Group;
use crate::base::broken::{self, Broken};
use crate::base::ids::{LogIndex, NodeId};
use crate::raft::machine::Machine;
use crate::raft::rpc::Allegiance;
use crate::raft::state_store::StateMachineStore;
use crate::raft::types::{LogPosition, RaftId, Types};

impl<M: Machine> Group<M> {
    /// Returns what this follower tells its leader, if it may ask for the short barrier.
    pub(super) async fn allegiance(&self) -> Option<Allegiance> {
        let own = self.node();
        let found = self.raft().with_raft_state(move |state| allegiance_of(state, own)).await.ok()?;
        // A log that has lost entries may have lost a later vote too.
        found.filter(|_| !self.is_log_lost() && !self.lacks_entries())
    }
}

/// Returns the committed index, if this node is the leader that a follower believes in.
pub(in crate::raft) async fn short_barrier<M: Machine>(
    raft: &Raft<Types, StateMachineStore<M>>,
    follower: NodeId,
    told: Allegiance,
) -> Option<LogIndex> {
    let look = move |state: &RaftState<Types>| {
        let is_confirmed = state.server_state.is_leader()
            && NodeId::from(told.vote.leader_id.voted_for) != follower
            && allegiance_of(state, follower) == Some(told);
        let committed =
            LogPosition::of(state.cluster_committed()).max(LogPosition::of(state.local_committed()));
        // Until its first entry is committed, a leader does not know what earlier ones have acknowledged.
        (is_confirmed && committed.term.0 == told.vote.leader_id.term).then_some(committed.index)
    };
    raft.with_raft_state(look).await.ok()?
}

/// Returns the vote and the membership of a state, if a follower and the leader are two of its three voters for good.
fn allegiance_of(state: &RaftState<Types>, follower: NodeId) -> Option<Allegiance> {
    let vote = *state.vote_ref();
    let members = state.membership_state.effective();
    let is_settled = members.log_id() == state.membership_state.committed().log_id();
    let is_majority = match members.membership().get_joint_config().as_slice() {
        _ if broken::is(Broken::BarrierAlwaysShort) => true,
        // A membership that means an earlier log of this node has another id for it.
        [voters] => {
            voters.len() == 3
                && voters.contains(&RaftId::of(follower.0))
                && voters.contains(&vote.leader_id.voted_for)
        }
        _ => false,
    };
    let members = LogPosition::of(members.log_id().as_ref());
    (vote.committed && is_settled && is_majority).then_some(Allegiance { vote, members })
}
