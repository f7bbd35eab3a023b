//! Fence of a shard: keeps nodes that have lost their lease from changing the manifest.
//!
//! The leader of the shard's group commits the fence that the cluster's leases demand. Every node notices a fence when
//! it applies it. A node that loses a right gives its session up, and refuses what was waiting for a proposal.

use std::cell::{Cell, OnceCell};
use std::rc::Rc;

use super::session_numbers::ProposalId;
use super::state::Proposals;
use crate::base::broken::{self, Broken};
use crate::base::ids::{LogIndex, Nanos, NodeId, SessionId};
use crate::base::limits::PROPOSE_TIMEOUT;
use crate::base::log_target;
use crate::raft::{CommandBytes, CommandFormat, GroupRole};
use crate::shard::types::change::ChangeError;
use crate::state::manifest::{CommandV5, Fence, Refusal, Right, State};
use crate::uring::{Priority, deadline, timeout};

/// Pause before the leader is looked for again.
const RETRY: Nanos = Nanos::from_millis(100);

/// Callback for each fence that this node has applied.
pub type OnFence = Rc<dyn Fn(Fence)>;

/// Owner of the shard's fence on this node.
#[derive(Default)]
pub(super) struct Fencing {
    /// Fence that the cluster's leases demand.
    wanted: Cell<Fence>,
    is_running: Cell<bool>,
    on_fence: OnceCell<OnFence>,
    /// Number of times that this node has lost a right.
    losses: Cell<u64>,
    /// Epoch of the writer in the last fence that this process has applied.
    writer_epoch: Cell<u64>,
    /// Log index at which this node's session was opened.
    session_since: Cell<LogIndex>,
}

impl Proposals {
    /// Reports each fence that this node applies from now on. Call this once, before the first `demand_fence`.
    pub fn on_fence(&self, on_fence: OnFence) {
        let _set_before = self.fencing.on_fence.set(on_fence);
    }

    /// Sees to it that the manifest has at least this fence. Answers through the callback once this node has applied
    /// it.
    pub fn demand_fence(self: &Rc<Self>, wanted: Fence) {
        let fencing = &self.fencing;
        if fencing.wanted.replace(wanted) != wanted && !fencing.is_running.replace(true) {
            self.replica.spawn(Priority::Urgent, Rc::clone(self).commit_fence());
        }
    }

    async fn commit_fence(self: Rc<Self>) {
        while !self.replica.is_stopped() {
            let changed = self.replica.changed.notified();
            let wanted = self.fencing.wanted.get();
            let now = self.replica.manifest().fence();
            if now.covers(&wanted) {
                self.tell_fence(now);
                break;
            }
            if self.replica.group().watermarks().role == GroupRole::Leader {
                let command = CommandBytes::from(CommandV5::Fence(wanted).encode());
                let proposed =
                    self.replica.group().propose(command.in_format(CommandFormat::V5), PROPOSE_TIMEOUT).await;
                match proposed {
                    Ok((index, _)) => {
                        let epoch = wanted.writer.epoch;
                        let writer = wanted.writer.holder;
                        tracing::info!(
                            target: log_target::REPLICA,
                            shard = %self.replica.id,
                            %index,
                            %writer,
                            epoch,
                            "the shard has a new fence"
                        );
                        continue;
                    }
                    Err(error) => {
                        tracing::debug!(
                            target: log_target::REPLICA,
                            shard = %self.replica.id,
                            %error,
                            "the fence is not committed yet"
                        )
                    }
                }
            }
            let _either = timeout(RETRY, changed).await;
        }
        self.fencing.is_running.set(false);
    }

    fn tell_fence(&self, fence: Fence) {
        self.fencing.on_fence.get().into_iter().for_each(|on_fence| on_fence(fence));
    }

    /// Reacts to an applied entry or snapshot, if it brought a fence. Returns whether the changes that this node has
    /// queued so far must be refused, because another node writes or may have written meanwhile.
    pub(crate) fn fence_applied(&self, state: &State, is_snapshot: bool) -> bool {
        if state.fenced_at() == LogIndex(0) || (state.fenced_at() != state.applied() && !is_snapshot) {
            return false;
        }
        let open = self.session.borrow().as_ref().map(|open| open.id());
        let has_ended = open.is_some_and(|open| state.session(open).is_none());
        if has_ended || !state.fence().allows(self.replica.node) {
            self.fencing.losses.set(self.fencing.losses.get() + 1);
        }
        // A session also ends with the right to compact. A snapshot may hide the tenure of another writer.
        let Right { epoch, holder } = state.fence().writer;
        let may_hide = self.fencing.writer_epoch.replace(epoch) != epoch && is_snapshot && has_ended;
        let writes = holder == NodeId(0) || holder == self.replica.node;
        open.filter(|_| has_ended).into_iter().for_each(|session| self.forget_session(session));
        self.tell_fence(state.fence());
        may_hide || !writes
    }

    /// Returns the number of times that this node has lost a right to change the manifest.
    pub(crate) fn rights_lost(&self) -> u64 {
        self.fencing.losses.get()
    }

    /// Refuses a change that was begun before this node lost a right.
    pub(crate) fn check_right(&self, lost_before: u64) -> Result<(), ChangeError> {
        if self.rights_lost() == lost_before || broken::is(Broken::FenceIgnored) {
            return Ok(());
        }
        let fence = self.replica.manifest().fence().writer;
        Err(ChangeError::refused(Refusal::Fenced { epoch: fence.epoch, holder: fence.holder }))
    }

    /// Notes the log index at which this node's session was opened.
    pub(super) fn session_opened(&self, index: LogIndex) {
        self.fencing.session_since.set(index);
    }

    /// Returns the number for a proposal, if this node has the right for it. The manifest lets the compactor have a
    /// session, and cannot tell a compaction from other batches. So the proposer compares its work with its right.
    ///
    /// The fence at the session's opening decides, because a fence that takes a right away ends the session.
    pub(crate) async fn ticket_for(
        self: &Rc<Self>,
        compacts: bool,
        until: Nanos,
    ) -> Result<ProposalId, ChangeError> {
        let fence = || self.replica.manifest().fence();
        loop {
            let ticket = self.ticket(until).await?;
            let has_compactor = fence().compactor.epoch.max(self.fencing.wanted.get().compactor.epoch) > 0;
            let is_unchecked = broken::is(Broken::FenceIgnored) || broken::is(Broken::QueueUnleased);
            if !has_compactor || is_unchecked {
                return Ok(ticket);
            }
            let is_known = || self.replica.manifest().applied() >= self.fencing.session_since.get();
            // A lease that was switched off is no reason to refuse while its last fence is under way.
            let compactor = fence().compactor;
            let wanted = self.fencing.wanted.get().compactor;
            let latest = if wanted.epoch > compactor.epoch { wanted } else { compactor };
            let is_leased = compacts && latest.holder != NodeId(0);
            let Right { epoch, holder } = if is_leased { compactor } else { fence().writer };
            if is_known() && (holder == NodeId(0) || holder == self.replica.node) {
                return Ok(ticket);
            }
            self.finish(ticket.session, ticket.number);
            if is_known() {
                return Err(ChangeError::refused(Refusal::Fenced { epoch, holder }));
            }
            let known =
                Box::pin(deadline(until, self.replica.changed.until(|| is_known().then_some(())))).await;
            known.map_err(|_| ChangeError::NoLeader { last: self.replica.group().leader() })?;
        }
    }

    /// Gives up a session that a fence has ended, once this node has applied the log up to the refusal. Before that,
    /// the node may not know that it has lost its lease. Returns the error of the proposal: an earlier attempt may have
    /// been applied, and its outcome went with the session.
    pub(crate) async fn leave_fenced(
        &self,
        session: SessionId,
        refusal: Refusal,
        refused_at: LogIndex,
        is_first: bool,
        until: Nanos,
    ) -> ChangeError {
        let is_applied = || (self.replica.manifest().applied() >= refused_at).then_some(());
        if deadline(until, self.replica.changed.until(is_applied)).await.is_ok() {
            self.forget_session(session);
        }
        if is_first { ChangeError::refused(refusal) } else { ChangeError::OutcomeUnknown }
    }
}
