//! Calls about this node's own log: whether it is lost, and what the group's leader decides about it.

use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};

use super::call::Call;
use super::machine::Machine;
use super::rpc_log::{LOG_LOST, LogVerdict, write_log_state};
use super::serve::{Server, text};

impl<M: Machine> Server<M> {
    /// Refuses calls that this node's log cannot answer truthfully.
    pub(super) async fn check_log(&self, call: Call) -> Result<(), String> {
        let inner = &self.0;
        match call {
            Call::LogState
            | Call::Admit
            | Call::Level
            | Call::Address
            | Call::Facts
            | Call::Ask
            | Call::Sign => return Ok(()),
            _ if self.is_log_lost() => return Err(LOG_LOST.to_owned()),
            Call::Vote | Call::PreVote | Call::Transfer if self.lacks_entries() => {
                return Err(
                    "this node's log lacks entries that it acknowledged; it gives no vote yet".to_owned()
                );
            }
            Call::Append
            | Call::Vote
            | Call::PreVote
            | Call::Transfer
            | Call::SnapshotBegin
            | Call::SnapshotPiece
            | Call::SnapshotEnd
            | Call::Barrier
            | Call::Reverted
            | Call::Sleep => {}
        }
        // What an earlier process wrote last may not be covered yet, and an answer may repeat it without a write.
        inner.own.cover().await.map_err(|errno| format!("the mark of the log cannot be written: {errno}"))
    }

    /// Whether this node lost its log of the group and is silent in it.
    pub(super) fn is_log_lost(&self) -> bool {
        self.0.own.is_lost()
    }

    /// Whether this node's log lacks entries that it acknowledged.
    pub(super) fn lacks_entries(&self) -> bool {
        self.0.own.owes(self.0.log.ends().1)
    }

    /// Returns whether the log is lost, and the number that an admission has to repeat.
    pub(super) fn log_state(&self) -> Vec<u8> {
        let own = &self.0.own;
        write_log_state(own.is_lost().then(|| own.challenge()))
    }

    /// Lets this follower sleep, if it has the whole log of the leader that asks. Returns this node's session.
    pub(super) fn sleep(&self, verdict: &LogVerdict) -> Result<Vec<u8>, String> {
        let inner = &self.0;
        let LogVerdict { vote, position, challenge } = *verdict;
        if vote != self.vote() || position != inner.log.ends().1 || position.index != self.applied() {
            return Err("this node does not have the whole log of the leader".to_owned());
        }
        inner.sleep.follow(vote.leader_id.voted_for.into(), challenge).map(Vec::from)
    }

    /// Takes the word of the group's leader on this node's log.
    pub(super) async fn take_verdict(&self, call: Call, verdict: LogVerdict) -> Result<(), String> {
        let (inner, LogVerdict { vote, position, challenge }) = (&self.0, verdict);
        if call == Call::Reverted {
            if inner.own.is_new() {
                tracing::info!(group = %inner.group, %position, "the log is new; the node votes from this entry on");
            } else if position > inner.log.ends().1 {
                tracing::error!(
                    group = %inner.group, %position,
                    "the log lacks entries that it had acknowledged: the data root was set back to an earlier state; \
                     the node gives no vote in this group until it has them again"
                );
            }
            return inner.own.owe(position).await.map_err(text);
        }
        if !inner.own.is_lost() {
            return Ok(());
        }
        if challenge != inner.own.challenge() {
            return Err("the admission was decided before this node lost its log".to_owned());
        }
        // The lost log may have promised this leader's term to be the earliest that it follows: the new one does.
        let heartbeat =
            AppendEntriesRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
        match inner.raft.append_entries(heartbeat).await.map_err(text)? {
            AppendEntriesResponse::Success | AppendEntriesResponse::PartialSuccess(_) => {}
            AppendEntriesResponse::Conflict | AppendEntriesResponse::HigherVote(_) => {
                return Err("another node leads the group".to_owned());
            }
        }
        inner.own.admit(position).await.map_err(text)?;
        tracing::warn!(group = %inner.group, %position, "the log begins anew; the node votes when it has this entry");
        Ok(())
    }
}
