//! Commands that do no harm if they are applied twice. They need neither a session nor a lease.

use super::attempt::Encoded;
use super::state::Proposals;
use crate::base::ids::{LogIndex, Nanos, SegmentId};
use crate::base::limits::ENTRY_BYTES_MAX;
use crate::shard::types::change::ChangeError;
use crate::shard::types::condition::Condition;
use crate::state::manifest::{CallAttempt, CommandV16, CommandV20, Forget, Outcome, Refusal};

impl Proposals {
    /// Raises the floor, and returns the index of the entry that did so. This node may not have applied it yet.
    pub(crate) async fn sweep(&self, until: Nanos) -> Result<LogIndex, ChangeError> {
        self.propose_sessionless(CommandV16::Sweep, until).await
    }

    /// Deletes those of these segments that lie below `PUTS_FOLDER`. Returns false if a condition fails. The command
    /// may be sent twice, so the cause can be its own deletion.
    pub async fn discard(
        &self,
        conditions: Vec<Condition>,
        ids: Vec<SegmentId>,
        until: Nanos,
    ) -> Result<bool, ChangeError> {
        let conditions = conditions.into_iter().map(Into::into).collect();
        match self.propose_sessionless(CommandV16::Discard { conditions, ids }, until).await {
            Err(ChangeError::ConditionFailed { .. }) => Ok(false),
            done => done.map(|_| true),
        }
    }

    /// Sees to it that no earlier attempt commits after this one has succeeded. That takes an entry only if a receipt
    /// has answered this one.
    pub(crate) async fn supersede(&self, attempt: CallAttempt, until: Nanos) -> Result<(), ChangeError> {
        if self.replica.manifest().refuses_before(attempt) {
            return Ok(());
        }
        let recorded = Box::pin(self.propose_sessionless(CommandV16::Supersede(attempt), until)).await;
        // The other errors would say that the call has changed nothing.
        recorded.map(drop).map_err(|_| ChangeError::OutcomeUnknown)
    }

    /// Adds to the running time of the shard since the tick at `after`, and forgets versions. Returns the index of the
    /// entry. This call and the next three need a cluster with the new formats.
    pub async fn tick(
        &self,
        after: LogIndex,
        ran: Nanos,
        forget: Vec<Forget>,
        until: Nanos,
    ) -> Result<LogIndex, ChangeError> {
        self.propose_for_past(CommandV20::Tick { after, ran: ran.0, forget }, until).await
    }

    /// Keeps the horizon of a bucket from passing an index, for `HOLD_LASTS`. Returns false if it has passed it.
    pub async fn hold(
        &self,
        bucket: String,
        holder: String,
        index: LogIndex,
        until: Nanos,
    ) -> Result<bool, ChangeError> {
        match self.propose_for_past(CommandV20::Hold { bucket, holder, index }, until).await {
            Err(ChangeError::ConditionFailed { .. }) => Ok(false),
            done => done.map(|_| true),
        }
    }

    /// Ends a hold.
    pub async fn release(&self, bucket: String, holder: String, until: Nanos) -> Result<(), ChangeError> {
        self.propose_for_past(CommandV20::Release { bucket, holder }, until).await.map(drop)
    }

    /// Raises the horizon of a bucket to the present, and returns the index of the entry that did so.
    pub async fn erase(&self, bucket: String, until: Nanos) -> Result<LogIndex, ChangeError> {
        self.propose_for_past(CommandV20::Erase { bucket }, until).await
    }

    async fn propose_for_past(&self, command: CommandV20, until: Nanos) -> Result<LogIndex, ChangeError> {
        if !self.replica.has_new_formats() {
            return Err(ChangeError::refused(Refusal::Undecodable));
        }
        self.propose_encoded(Encoded::v20(&command.encode()), until).await
    }

    async fn propose_sessionless(&self, command: CommandV16, until: Nanos) -> Result<LogIndex, ChangeError> {
        self.propose_encoded(Encoded::v16(&command.encode()), until).await
    }

    async fn propose_encoded(&self, command: Encoded<'_>, until: Nanos) -> Result<LogIndex, ChangeError> {
        let bytes = command.bytes;
        if bytes.len() > ENTRY_BYTES_MAX {
            return Err(ChangeError::refused(Refusal::EntryTooLong { bytes: bytes.len() as u64 }));
        }
        match self.propose_until_answered(command, until).await?.outcome {
            Outcome::Applied { index, .. } => Ok(index),
            Outcome::Refused(refusal) => Err(ChangeError::refused(refusal)),
            // Only a faulty member answers this.
            Outcome::SessionOpened | Outcome::SessionRetired => Err(ChangeError::OutcomeUnknown),
        }
    }
}
