//! Brings a prepared batch, or another command, into the log.
//!
//! A proposal keeps its number when it is sent again, across elections and leaders. So it is applied at most once. If
//! the time runs out after a proposal was sent, the answer is [`ChangeError::OutcomeUnknown`], and the caller need
//! not guess.

use std::rc::Rc;

use super::attempt::{Attempt, Encoded};
use super::prepared::Prepared;
use super::repetition::Recognition;
use super::session_numbers::ProposalId;
use super::shared_entry::Shared;
use super::state::Proposals;
use crate::base::ids::{LogIndex, Nanos};
use crate::base::limits::{ENTRY_BYTES_MAX, PROPOSE_TIMEOUT};
use crate::base::log_target;
use crate::raft::GroupRole;
use crate::shard::types::caller::Caller;
use crate::shard::types::change::ChangeError;
use crate::state::manifest::{CommandV3, CommandV10, Outcome, Refusal, Ticket};
use crate::uring::{Core, deadline, sleep, timeout};

/// Pause between attempts while there is no leader.
const RETRY: Nanos = Nanos::from_millis(20);
/// Pause before the leader is looked for again, when nobody waits for it.
const RETRY_IDLE: Nanos = Nanos::from_secs(1);
/// Reason with which a batch is refused that is not in this node's own session.
pub(crate) const FOREIGN_SESSION: &str = "the leader takes this node for another one";

/// Decision of the manifest about a batch. A caller that acts on no refusal passes it to `ChangeError::refused`.
pub(crate) type Decision = Result<Performed, Refusal>;

/// Answer of a leader to a proposal.
pub(crate) struct Answered {
    pub(crate) index: LogIndex,
    pub(crate) outcome: Outcome,
    /// Whether no earlier attempt at the same bytes was sent.
    pub(crate) is_first: bool,
}

/// Batch that was applied.
#[derive(Clone, Copy)]
pub(crate) struct Performed {
    pub(crate) index: LogIndex,
    /// Number of operations that changed nothing, because the manifest had their result already.
    pub(crate) unchanged: u32,
    /// Position of the first operation in the entry, which other calls may share.
    pub(crate) first: u32,
}

impl Proposals {
    /// Proposes a batch until the manifest has decided it or the time runs out. `rights_lost` is the value that
    /// [`Self::rights_lost`] had when the caller began its work.
    pub(crate) async fn propose(
        self: &Rc<Self>,
        batch: Prepared,
        rights_lost: u64,
        until: Nanos,
    ) -> Result<Decision, ChangeError> {
        self.check_right(rights_lost)?;
        let mut batch = match self.share_entry(batch, until).await {
            Shared::Decided(decided) => return decided,
            Shared::Alone(batch) => batch,
        };
        self.check_right(rights_lost)?;
        Box::pin(self.propose_alone(&mut batch, until)).await
    }

    /// Proposes a batch as an entry of its own. At most one of the attempts is applied.
    pub(super) async fn propose_alone(
        self: &Rc<Self>,
        batch: &mut Prepared,
        until: Nanos,
    ) -> Result<Decision, ChangeError> {
        let begun = Core::current().now();
        let mut name = self.name_of(batch);
        loop {
            let id = self.ticket_for(batch.compacts, until).await?;
            let (bytes, format) = batch.encode(id, name);
            let is_taken = |index| match &batch.recognition {
                Recognition::Files(caller) => !self.winners.claim(index, caller),
                Recognition::Results | Recognition::Token(_) => false,
            };
            match self.propose_numbered(id, Encoded { bytes: &bytes, format }, &batch.callers, until).await? {
                // Another caller has this success, so this one is no repetition.
                Some(Ok(performed)) if name.is_some() && is_taken(performed.index) => name = None,
                Some(decision) => return Ok(decision.inspect(|_| self.count_commit(begun))),
                None => {}
            }
        }
    }

    /// Proposes a command of this node's session, as `propose` does with a batch.
    pub(crate) async fn propose_with_ticket(
        self: &Rc<Self>,
        command: &dyn Fn(Ticket) -> CommandV10,
        until: Nanos,
    ) -> Result<Decision, ChangeError> {
        loop {
            let id @ ProposalId { session, number, low_water } = self.ticket_for(false, until).await?;
            let bytes = command(Ticket { session, number, low_water }).encode();
            if let Some(decision) = self.propose_numbered(id, Encoded::v10(&bytes), &[], until).await? {
                return Ok(decision);
            }
        }
    }

    /// Proposes a command that has this number. Returns `None` if it was not applied, and needs a new session.
    async fn propose_numbered(
        &self,
        ProposalId { session, number, .. }: ProposalId,
        command: Encoded<'_>,
        callers: &[Caller],
        until: Nanos,
    ) -> Result<Option<Decision>, ChangeError> {
        if command.bytes.len() > ENTRY_BYTES_MAX {
            self.finish(session, number);
            return Ok(Some(Err(Refusal::EntryTooLong { bytes: command.bytes.len() as u64 })));
        }
        let answered = self.propose_while_awaited(command, callers, until).await;
        // No task sends this number again from here on. A batch of unknown outcome was either applied, or is refused
        // once the low-water mark has passed it.
        self.finish(session, number);
        let Answered { outcome, index, is_first } = answered?;
        match outcome {
            Outcome::Applied { index, unchanged, .. } => {
                Ok(Some(Ok(Performed { index, unchanged, first: 0 })))
            }
            Outcome::Refused(Refusal::SessionUnknown | Refusal::SessionRetired) => {
                self.forget_session(session);
                // An earlier attempt may have been applied before the session was retired.
                if is_first { Ok(None) } else { Err(ChangeError::OutcomeUnknown) }
            }
            Outcome::Refused(refusal @ Refusal::Fenced { .. }) => {
                Err(self.leave_fenced(session, refusal, index, is_first, until).await)
            }
            Outcome::Refused(refusal) => Ok(Some(Err(refusal))),
            // Only a faulty member, or one of another build, answers this.
            Outcome::SessionOpened | Outcome::SessionRetired => {
                tracing::error!(
                    target: log_target::REPLICA,
                    shard = %self.replica.id,
                    %index,
                    "a member gave a batch the answer of a session"
                );
                Err(ChangeError::OutcomeUnknown)
            }
        }
    }

    /// Makes the manifest keep the index of its last change, which `Condition::Unchanged` needs. The leader proposes
    /// this once.
    pub(crate) async fn begin_conditions(self: Rc<Self>) {
        let keeps = || self.replica.manifest().last_change().is_some();
        while !keeps() && !self.replica.is_stopped() {
            if self.replica.group().watermarks().role == GroupRole::Leader {
                let bytes = CommandV3::KeepLastChange.encode();
                let attempt =
                    self.replica.group().propose(Encoded::v3(&bytes).to_command(), PROPOSE_TIMEOUT).await;
                tracing::debug!(
                    target: log_target::REPLICA,
                    shard = %self.replica.id, kept = ?Attempt::of(attempt),
                    "the manifest keeps its last change"
                );
            }
            let is_over = self.replica.changed.until(|| (keeps() || self.replica.is_stopped()).then_some(()));
            let _either = timeout(RETRY_IDLE, is_over).await;
        }
    }

    pub(super) fn count_commit(&self, begun: Nanos) {
        self.stats.committed.count();
        self.stats.commit.count(Core::current().now().since(begun));
    }

    /// Sends the same bytes again until a leader answers with their outcome.
    pub(crate) async fn propose_until_answered(
        &self,
        command: Encoded<'_>,
        until: Nanos,
    ) -> Result<Answered, ChangeError> {
        self.propose_while_awaited(command, &[], until).await
    }

    /// Sends the same bytes again until a leader answers, or one of the callers has left.
    async fn propose_while_awaited(
        &self,
        command: Encoded<'_>,
        callers: &[Caller],
        until: Nanos,
    ) -> Result<Answered, ChangeError> {
        self.replica.pass_gate(until).await?;
        let mut was_sent = false;
        let mut last = None;
        loop {
            if callers.iter().any(Caller::has_left) {
                return Err(if was_sent { ChangeError::OutcomeUnknown } else { Caller::refusal() });
            }
            let changed = self.replica.changed.notified();
            match deadline(until, self.attempt(command, callers)).await {
                Ok(Attempt::Applied(index, outcome)) => {
                    let outcome = Outcome::decode(&outcome).map_err(|_| ChangeError::OutcomeUnknown)?;
                    return Ok(Answered { index, outcome, is_first: !was_sent });
                }
                Ok(Attempt::Stopped) => return Err(ChangeError::Stopped),
                // A leader may have taken an earlier attempt.
                Ok(Attempt::Foreign) if was_sent => return Err(ChangeError::OutcomeUnknown),
                Ok(Attempt::Foreign) => {
                    return Err(ChangeError::Refused { ordinal: None, why: FOREIGN_SESSION.to_owned() });
                }
                Ok(Attempt::Unknown) => was_sent = true,
                Ok(Attempt::NotTaken(leader)) => last = leader.or(last),
                Err(_) => was_sent = true,
            }
            if Core::current().now() >= until {
                return Err(if was_sent {
                    ChangeError::OutcomeUnknown
                } else {
                    ChangeError::NoLeader { last }
                });
            }
            let rest = std::pin::pin!(sleep(RETRY));
            let _either = futures_util::future::select(std::pin::pin!(changed), rest).await;
        }
    }
}
