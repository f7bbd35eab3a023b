//! Fence of a shard: keeps nodes that have lost their lease from changing the manifest.
//!
//! The leader of the shard's group commits the fence that the cluster's leases demand. Every node notices a fence when
//! it applies it. A node that loses a right gives its session up, and refuses what was waiting for a proposal.

use std::cell::{Cell, OnceCell};
use std::rc::Rc;

use super::context::{Inner, Shard};
use crate::broken::{self, Broken};
use crate::ids::{LogIndex, Nanos, NodeId, SessionId};
use crate::limits::PROPOSE_TIMEOUT;
use crate::manifest::{CommandV5, Fence, Outcome, Refusal, Right, State};
use crate::raft::{CommandBytes, CommandFormat, GroupRole};
use crate::shard::proposals::{Answered, ProposalError, ProposalId};
use crate::shard::registrar::Registrar;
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
    /// Number of the last change that was queued when this node lost a right.
    queued: Cell<u64>,
    /// Epoch of the writer in the last fence that this process has applied.
    writer_epoch: Cell<u64>,
    /// Log index at which this node's session was opened.
    session_since: Cell<LogIndex>,
}

impl Shard {
    /// Reports each fence that this node applies from now on. Call this once, before the first `demand_fence`.
    pub fn on_fence(&self, on_fence: OnFence) {
        let _set_before = self.0.fencing.on_fence.set(on_fence);
    }

    /// Sees to it that the manifest has at least this fence. Answers through the callback once this node has applied
    /// it.
    pub fn demand_fence(&self, wanted: Fence) {
        let fencing = &self.0.fencing;
        if fencing.wanted.replace(wanted) != wanted && !fencing.is_running.replace(true) {
            self.0.spawn(Priority::Urgent, Rc::clone(&self.0).commit_fence());
        }
    }
}

impl Inner {
    async fn commit_fence(self: Rc<Self>) {
        while !self.stopped.get() {
            let changed = self.changed.notified();
            let (wanted, now) = (self.fencing.wanted.get(), self.group().machine().borrow().fence());
            if now.covers(&wanted) {
                self.tell_fence(now);
                break;
            }
            if self.group().watermarks().role == GroupRole::Leader {
                let command = CommandBytes::from(CommandV5::Fence(wanted).encode());
                let proposed =
                    self.group().propose(command.in_format(CommandFormat::V5), PROPOSE_TIMEOUT).await;
                match proposed {
                    Ok((index, _)) => {
                        let (epoch, writer) = (wanted.writer.epoch, wanted.writer.holder);
                        tracing::info!(shard = %self.id, %index, %writer, epoch, "the shard has a new fence");
                        continue;
                    }
                    Err(error) => tracing::debug!(shard = %self.id, %error, "the fence is not committed yet"),
                }
            }
            let _either = timeout(RETRY, changed).await;
        }
        self.fencing.is_running.set(false);
    }

    fn tell_fence(&self, fence: Fence) {
        self.fencing.on_fence.get().into_iter().for_each(|on_fence| on_fence(fence));
    }

    /// Reacts to an applied entry or snapshot, if it brought a fence.
    pub(super) fn fence_applied(&self, state: &State, is_snapshot: bool) {
        if state.fenced_at() == LogIndex(0) || (state.fenced_at() != state.applied() && !is_snapshot) {
            return;
        }
        let open = self.proposals.session.borrow().as_ref().map(|open| open.id());
        let has_ended = open.is_some_and(|open| state.session(open).is_none());
        if has_ended || !state.fence().allows(self.node) {
            self.fencing.losses.set(self.fencing.losses.get() + 1);
        }
        // A session also ends with the right to compact. A snapshot may hide the tenure of another writer.
        let Right { epoch, holder } = state.fence().writer;
        let may_hide = self.fencing.writer_epoch.replace(epoch) != epoch && is_snapshot && has_ended;
        let writes = holder == NodeId(0) || holder == self.node;
        if let Some(registrar) = self.queue.registrar.get().filter(|_| may_hide || !writes) {
            self.fencing.queued.set(registrar.queue.done() + registrar.queue.figures().changes);
        }
        open.filter(|_| has_ended).into_iter().for_each(|session| self.forget_session(session));
        self.tell_fence(state.fence());
    }

    /// Returns the number of times that this node has lost a right to change the manifest.
    pub(super) fn rights_lost(&self) -> u64 {
        self.fencing.losses.get()
    }

    /// Refuses a change that was begun before this node lost a right.
    pub(super) fn check_right(&self, lost_before: u64) -> Result<(), ProposalError> {
        if self.rights_lost() == lost_before || broken::is(Broken::FenceIgnored) {
            return Ok(());
        }
        let fence = self.group().machine().borrow().fence().writer;
        Err(ProposalError::Refused(Refusal::Fenced { epoch: fence.epoch, holder: fence.holder }))
    }

    /// Notes the log index at which this node's session was opened.
    pub(super) fn session_opened(&self, index: LogIndex) {
        self.fencing.session_since.set(index);
    }

    /// Returns the number for a proposal, if this node has the right for it. The manifest lets the compactor have a
    /// session, and cannot tell a compaction from other batches. So the proposer compares its work with its right.
    ///
    /// The fence at the session's opening decides, because a fence that takes a right away ends the session.
    pub(super) async fn ticket_for(
        self: &Rc<Self>,
        compacts: bool,
        until: Nanos,
    ) -> Result<ProposalId, ProposalError> {
        let fence = || self.group().machine().borrow().fence();
        loop {
            let ticket = self.ticket(until).await?;
            let has_compactor = fence().compactor.epoch.max(self.fencing.wanted.get().compactor.epoch) > 0;
            let is_unchecked = broken::is(Broken::FenceIgnored) || broken::is(Broken::QueueUnleased);
            if !has_compactor || is_unchecked {
                return Ok(ticket);
            }
            let is_known = || self.group().machine().borrow().applied() >= self.fencing.session_since.get();
            // A lease that was switched off is no reason to refuse while its last fence is under way.
            let (compactor, wanted) = (fence().compactor, self.fencing.wanted.get().compactor);
            let latest = if wanted.epoch > compactor.epoch { wanted } else { compactor };
            let is_leased = compacts && latest.holder != NodeId(0);
            let Right { epoch, holder } = if is_leased { compactor } else { fence().writer };
            if is_known() && (holder == NodeId(0) || holder == self.node) {
                return Ok(ticket);
            }
            self.finish((ticket.session, ticket.number));
            if is_known() {
                return Err(ProposalError::Refused(Refusal::Fenced { epoch, holder }));
            }
            let known = Box::pin(deadline(until, self.changed.until(|| is_known().then_some(())))).await;
            known.map_err(|_| ProposalError::NoLeader { last: self.group().leader() })?;
        }
    }

    /// Gives up a session that a fence has ended, once this node has applied the log up to the refusal. Before that,
    /// the node may not know that it has lost its lease. Returns the error of the proposal: an earlier attempt may have
    /// been applied, and its outcome went with the session.
    pub(super) async fn leave_fenced(
        &self,
        session: SessionId,
        refusal: Refusal,
        refused_at: LogIndex,
        is_first: bool,
        until: Nanos,
    ) -> ProposalError {
        let is_applied = || (self.group().machine().borrow().applied() >= refused_at).then_some(());
        if deadline(until, self.changed.until(is_applied)).await.is_ok() {
            self.forget_session(session);
        }
        if is_first { ProposalError::Refused(refusal) } else { ProposalError::OutcomeUnknown }
    }

    /// Looks up what became of the earlier attempts at a proposal whose session a fence has ended. Returns the outcome
    /// of the attempt that was performed, or the refusal as a first answer if none was. The answer stays as it is if
    /// this node has the fence from a snapshot only.
    pub(super) async fn before_fence(&self, session: SessionId, number: u64, answered: Answered) -> Answered {
        if answered.is_first || !matches!(answered.outcome, Outcome::Refused(Refusal::Fenced { .. })) {
            return answered;
        }
        let is_applied = || {
            (self.group().machine().borrow().applied() >= answered.index || self.stopped.get()).then_some(())
        };
        while timeout(PROPOSE_TIMEOUT, self.changed.until(is_applied)).await.is_err() {
            self.registrar().failed("this node has not applied the log up to the leader's answer".to_owned());
        }
        let found =
            self.group().machine().borrow().fenced_session(session).map(|ended| ended.outcome(number));
        match found {
            Some(Some(outcome)) => Answered { outcome, ..answered },
            Some(None) => Answered { is_first: true, ..answered },
            None => answered,
        }
    }

    /// Refuses those of the queued changes that were queued before this node lost a right. Returns whether there were
    /// any.
    pub(super) async fn refuse_fenced(&self, registrar: &Registrar, numbers: &[u64], all: bool) -> bool {
        let queued = self.fencing.queued.get();
        let old: Vec<u64> = numbers.iter().copied().filter(|number| all || *number <= queued).collect();
        for number in &old {
            let why = "this node may not write, or has lost that right since the change was queued";
            self.refuse_one(registrar, *number, &why).await;
        }
        !old.is_empty()
    }
}
