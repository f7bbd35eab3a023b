//! Admission of requests by the leases of their shard.

use std::sync::Arc;

use crate::broken::{self, Broken};
use crate::ids::ShardId;
use crate::node::state::duty_board::{ChangeUnderLease, DutyBoard, Tenure};
use crate::node::state::request::{CheckpointRequest, RegistrarRequest, ShardRequest};
use crate::types::change::ChangeError;
use crate::types::registrar::EnqueueError;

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
