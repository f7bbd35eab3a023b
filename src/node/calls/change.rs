//! Admission of requests by the leases of their shard.

use std::rc::Rc;
use std::sync::Arc;

use crate::broken::{self, Broken};
use crate::ids::ShardId;
use crate::manifest::Refusal;
use crate::node::state::duty_board::{ChangeUnderLease, DutyBoard, Tenure};
use crate::node::state::request::{CheckpointRequest, RegistrarRequest, ShardRequest};
use crate::segment::DigestError;
use crate::shard::{Condition, ProposalError, Recognition, Shard as Served};
use crate::types::change::ChangeError;
use crate::types::registrar::{EnqueueError, RefusedChange, Ticket};
use crate::types::reply::Replier;
use crate::uring::Core;

/// Returns a request if this node may perform it, with a guard for as long as it is under way, and answers it
/// otherwise. A change needs the shard's lease for its work if that is on.
pub(crate) fn admitted(
    duties: &Arc<DutyBoard>,
    shard: ShardId,
    request: ShardRequest,
) -> Option<(ShardRequest, Option<ChangeUnderLease>)> {
    let compacts = matches!(request, ShardRequest::Compact(..));
    let writes = matches!(
        request,
        ShardRequest::Change(..)
            | ShardRequest::Checkpoint(CheckpointRequest::Register(..))
            | ShardRequest::Registrar(RegistrarRequest::Enqueue(..))
    );
    let is_free = broken::is(Broken::QueueUnleased) && matches!(request, ShardRequest::Registrar(_));
    if (!compacts && !writes) || is_free {
        return Some((request, None));
    }
    let Tenure { epoch, holder, .. } = match duties.admit(shard, compacts) {
        Ok(_) if matches!(request, ShardRequest::Registrar(_)) && duties.has_queue_ended(shard) => {
            Tenure::default()
        }
        Ok(under_way) => return Some((request, under_way)),
        Err(tenure) => tenure,
    };
    if let ShardRequest::Compact(_, _, _, replier)
    | ShardRequest::Change(_, _, _, replier)
    | ShardRequest::Checkpoint(CheckpointRequest::Register(_, _, _, replier)) = request
    {
        replier.answer(Err(ChangeError::NotHolder { epoch, holder }));
    } else if let ShardRequest::Registrar(RegistrarRequest::Enqueue(_, _, replier)) = request {
        replier.answer(Err(EnqueueError::NotHolder { holder }));
    }
    None
}

/// Answers one request.
pub(crate) async fn answer(shard: &Served, request: RegistrarRequest) {
    let until = |within| Core::current().now().plus(within);
    match request {
        RegistrarRequest::Enqueue(change, within, replier) => {
            let enqueued = shard.enqueue(&change, within.map(until)).await;
            replier.answer(enqueued.map(Ticket));
        }
        RegistrarRequest::Status(replier) => replier.answer(Ok(shard.registrar(Core::current().wall()))),
        RegistrarRequest::Refused(after, replier) => {
            let refused = shard.refused_after(after.0).into_iter().map(|refused| RefusedChange {
                ticket: Ticket(refused.number),
                path: refused.path,
                why: refused.why,
            });
            replier.answer(Ok(refused.collect()));
        }
        RegistrarRequest::Drain(within, replier) => replier.answer(Ok(shard.drain(until(within)).await)),
    }
}

/// Returns the means by which the repetition of a change is recognised.
pub(crate) fn recognition<T: 'static>(
    token: Option<String>,
    conditions: &[Condition],
    replier: &Replier<T>,
) -> Recognition {
    match token {
        Some(token) => Recognition::Token(token),
        None if conditions.is_empty() => Recognition::Results,
        None => Recognition::Files(Rc::new(replier.watch())),
    }
}

pub(crate) fn change_error(error: ProposalError) -> ChangeError {
    match error {
        ProposalError::Path { path, why } => ChangeError::Path { path, why },
        ProposalError::Changed { path }
        | ProposalError::Digest { path, error: DigestError::Changed { .. } } => ChangeError::Changed { path },
        ProposalError::Digest { path, error } => ChangeError::File { path, why: error.to_string() },
        ProposalError::FlatDiffers { path, expected, found } => {
            ChangeError::FlatDiffers { path, expected, found }
        }
        ProposalError::Refused(refusal) => refused(refusal),
        ProposalError::NoConditions => ChangeError::LevelTooLow,
        ProposalError::NoLeader { last } => ChangeError::NoLeader { last },
        ProposalError::OutcomeUnknown => ChangeError::OutcomeUnknown,
        ProposalError::TooMany => ChangeError::TooMany,
        ProposalError::Disk { why } => ChangeError::Disk { why },
        ProposalError::Foreign => {
            let why = "the leader takes this node for another one".to_owned();
            ChangeError::Refused { ordinal: None, why }
        }
        ProposalError::Stopped => ChangeError::Stopped,
    }
}

fn refused(refusal: Refusal) -> ChangeError {
    if let Refusal::Operation { ordinal, reason } = refusal {
        return ChangeError::Refused { ordinal: Some(ordinal), why: reason.to_string() };
    }
    if let Refusal::Changed { condition, .. }
    | Refusal::OtherSegment { condition, .. }
    | Refusal::NotThere { condition } = refusal
    {
        return ChangeError::ConditionFailed { condition, why: refusal.to_string() };
    }
    if let Refusal::Fenced { epoch, holder } = refusal {
        return ChangeError::NotHolder { epoch, holder: Some(holder).filter(|holder| holder.0 != 0) };
    }
    ChangeError::Refused { ordinal: None, why: refusal.to_string() }
}
