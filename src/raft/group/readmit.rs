//! Lost logs of members, as the group's leader sees them.

use std::collections::{BTreeMap, BTreeSet};

use openraft::ChangeMembers;
use openraft_rt::WatchReceiver;

use crate::base::ids::{Nanos, NodeId};
use crate::raft::call::Call;
use crate::raft::edit::Step;
use crate::raft::machine::Machine;
use crate::raft::network::CallError;
use crate::raft::rpc::{LogVerdict, read_log_state, write_verdict};
use crate::raft::types::LogPosition;
use crate::uring::timeout;

use super::error::MembersError;
use super::handle::Group;

impl<M: Machine> Group<M> {
    /// Returns the members that answered this node that their log is lost.
    #[must_use]
    pub fn lost_logs(&self) -> BTreeSet<NodeId> {
        self.rpc_pool().lost_logs()
    }

    /// Admits the log that a member begins in the place of a lost one. The leader commits the members once more, by a
    /// quorum that the silent member is no part of. A node with this entry refuses every leader and candidate that may
    /// count a promise of the lost log.
    ///
    /// # Errors
    /// `MembersError`; the member stays silent, and the caller may try again.
    pub async fn readmit(&self, node: NodeId, within: Nanos) -> Result<(), MembersError> {
        let Some(known) = self.members().into_iter().find(|member| member.node == node) else {
            return Err(MembersError::Unknown { node });
        };
        let refused = |error: CallError| MembersError::Refused { why: error.to_string() };
        let call = |call, bytes| self.call_member(node, &known.member, call, bytes, within);
        let state = call(Call::LogState, Vec::new()).await.map_err(refused)?;
        let lost = read_log_state(&state).map_err(|error| refused(CallError::Answer(error)))?;
        let Some(challenge) = lost else {
            self.rpc_pool().forget_loss(node);
            return Ok(());
        };
        let position = self.commit_members_again(within).await?;
        let vote = self.raft().server_metrics().borrow_watched().vote;
        let verdict = LogVerdict { vote, position, challenge };
        call(Call::Admit, write_verdict(&verdict)).await.map_err(refused)?;
        self.rpc_pool().forget_loss(node);
        Ok(())
    }

    /// Commits the present members as a new entry, and returns its position.
    async fn commit_members_again(&self, within: Nanos) -> Result<LogPosition, MembersError> {
        let same = Step(ChangeMembers::AddNodes(BTreeMap::new()));
        let done = timeout(within, self.raft().change_membership(same, true)).await;
        let response = done.map_err(|_elapsed| MembersError::TimedOut { after: within })?;
        response.map(|response| LogPosition::of(Some(&response.log_id))).map_err(Into::into)
    }
}
