//! Read barriers: the index that a read has to wait for to see every write that was acknowledged before it began.

use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{Raft, ReadPolicy};

use crate::base::broken::{self, Broken};
use crate::base::ids::{LogIndex, Nanos, NodeId};
use crate::raft::call::Call;
use crate::raft::machine::Machine;
use crate::raft::network::CallError;
use crate::raft::rpc::{read_number, write_allegiance};
use crate::raft::state_store::StateMachineStore;
use crate::raft::types::{LogPosition, Types};
use crate::uring::{Core, deadline};

use super::error::BarrierError;
use super::handle::Group;
use super::watch::GroupRole;

/// Members that confirm the leader for the barrier of a follower.
#[derive(Clone, Copy)]
enum Confirmation {
    /// A quorum answers a heartbeat.
    Quorum,
    /// The follower's question is enough, if both are a majority.
    Asker,
}

/// Returns the index of the last entry that was committed at the time of the call. Only the leader returns it, after a
/// quorum has answered since then.
pub(in crate::raft) async fn leader_barrier<M: Machine>(
    raft: &Raft<Types, StateMachineStore<M>>,
) -> Result<LogIndex, BarrierError> {
    match raft.get_read_log_id(ReadPolicy::ReadIndex).await {
        Ok((read, _applied)) => Ok(LogPosition::of(Some(read.log_id())).index),
        Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
            Err(BarrierError::NotLeader { leader: forward.leader_id.map(NodeId::from) })
        }
        Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => Err(BarrierError::NoQuorum),
        Err(RaftError::Fatal(fatal)) => Err(BarrierError::Stopped { why: fatal.to_string() }),
    }
}

impl<M: Machine> Group<M> {
    /// Waits until this node has applied every entry that any node acknowledged before the call, so that a following
    /// read sees them. Works on every member. Returns the index that it waited for.
    ///
    /// # Errors
    /// `BarrierError`; the caller may try again.
    pub async fn read_barrier(&self, within: Nanos) -> Result<LogIndex, BarrierError> {
        self.pass_barrier(within, Confirmation::Quorum).await
    }

    /// Waits like `read_barrier`, in one round trip where that is safe. The leader may then call no other member.
    ///
    /// # Errors
    /// Those of `read_barrier`.
    pub async fn quick_barrier(&self, within: Nanos) -> Result<LogIndex, BarrierError> {
        self.pass_barrier(within, Confirmation::Asker).await
    }

    async fn pass_barrier(&self, within: Nanos, by: Confirmation) -> Result<LogIndex, BarrierError> {
        let end = Core::current().now().plus(within);
        let late = |due| BarrierError::TimedOut { after: within, due };
        let due = deadline(end, self.barrier(by)).await.unwrap_or(Err(late(LogIndex(0))))?;
        let applied = self.changed().until(|| {
            let marks = self.watermarks();
            let stopped = || Err(BarrierError::Stopped { why: self.why_stopped() });
            match marks.role {
                _ if marks.applied >= due => Some(Ok(())),
                GroupRole::Stopped => Some(stopped()),
                GroupRole::Learner | GroupRole::Follower | GroupRole::Candidate | GroupRole::Leader => None,
            }
        });
        deadline(end, applied).await.unwrap_or(Err(late(due))).map(|()| due)
    }

    async fn barrier(&self, by: Confirmation) -> Result<LogIndex, BarrierError> {
        let marks = self.watermarks();
        if broken::is(Broken::BarrierSkipped) {
            return Ok(marks.committed);
        }
        // A sole voter leads also while its log may be of an earlier generation.
        let leader = marks.leader.filter(|_| !self.rpc_pool().is_silent()).ok_or(BarrierError::NoLeader)?;
        if leader == self.node() {
            self.sleep().wake();
            return leader_barrier(self.raft()).await;
        }
        let member = self.members().into_iter().find(|member| member.node == leader);
        let member = member.ok_or(BarrierError::NoLeader)?.member;
        let allegiance = match by {
            Confirmation::Quorum => None,
            Confirmation::Asker => self.allegiance().await,
        };
        let question = allegiance.as_ref().map(write_allegiance).unwrap_or_default();
        let answer =
            self.call_member(leader, &member, Call::Barrier, question, self.config().election_max).await;
        let answer = answer.map_err(BarrierError::Leader)?;
        let index = read_number(&answer).map_err(|error| BarrierError::Leader(CallError::Answer(error)))?;
        Ok(LogIndex(index))
    }
}
