//! Answers requests about growing files on the shard's core.

use std::sync::Arc;

use crate::cluster::{Capability, LeaseKind};
use crate::ids::{Nanos, NodeId};
use crate::shard::{
    FollowError, FollowRequest, MayWrite, OpenedTail, Shard, ShardTails, TailBytes, TailError, TailOptions,
};
use crate::tail::TailPlace;

use crate::engine::duties::DutyBoard;
use crate::engine::types::reply::{NoAnswer, Replier};

/// Writer of a growing file: its path and its epoch.
type WriterId = (String, u64);

/// Request about a growing file.
pub(crate) enum TailRequest {
    /// Makes this node the writer.
    Open(String, TailOptions, Replier<Result<OpenedTail, TailError>>),
    /// The engine has raised the length.
    Advanced(WriterId),
    /// The engine has cut the file to this length.
    Cut(WriterId, u64, Replier<Result<TailPlace, TailError>>),
    /// Waits until so many bytes are durable on so many replicas.
    WaitDurable(WriterId, u64, usize, Nanos, Replier<Result<usize, TailError>>),
    /// Waits until the replicas have the whole file.
    PrepareSeal(WriterId, Replier<Result<(u64, String), TailError>>),
    /// Ends the writer.
    Close(WriterId),
    /// Accepts that changes of the voters lose the file.
    AcceptLoss(String, Replier<Result<bool, NoAnswer>>),
    /// Returns the next bytes for a reader.
    Follow(FollowRequest, Replier<Result<TailBytes, FollowError>>),
    /// Returns the shard's growing files and their readers.
    Status(Replier<Result<ShardTails, NoAnswer>>),
}

/// Answers a request.
pub(in crate::engine) async fn answer_tail(shard: Shard, duties: Arc<DutyBoard>, request: TailRequest) {
    match request {
        TailRequest::Open(path, options, replier) => {
            let may_write = may_write(duties, shard.group().node());
            replier.answer(Box::pin(shard.open_tail(&path, options, may_write)).await);
        }
        TailRequest::Advanced((path, epoch)) => shard.tail_advanced(&path, epoch),
        TailRequest::Cut((path, epoch), len, replier) => {
            replier.answer(Box::pin(shard.cut_tail(&path, epoch, len)).await);
        }
        TailRequest::WaitDurable((path, epoch), len, replicas, within, replier) => {
            replier.answer(shard.wait_tail_durable((&path, epoch), len, replicas, within).await);
        }
        TailRequest::PrepareSeal((path, epoch), replier) => {
            replier.answer(Box::pin(shard.prepare_seal(&path, epoch)).await);
        }
        TailRequest::Close((path, epoch)) => shard.close_tail(&path, epoch),
        TailRequest::AcceptLoss(path, replier) => {
            replier.answer(Ok(!Box::pin(shard.accept_tail_loss(&[path])).await.is_empty()));
        }
        TailRequest::Follow(request, replier) => {
            replier.answer(Box::pin(shard.follow_tail(request)).await);
        }
        TailRequest::Status(replier) => replier.answer(Ok(shard.tails())),
    }
}

/// Returns the callback that tells whether this node may append: its duty includes writing, and it holds the writer
/// lease unless that is off.
fn may_write(duties: Arc<DutyBoard>, node: NodeId) -> MayWrite {
    Arc::new(move || {
        let (duty, tenure) = (duties.duty(), duties.tenure(LeaseKind::Writer));
        match tenure.is_on && duties.held(LeaseKind::Writer).is_none() {
            _ if !duty.can(Capability::Ingest) => Err(TailError::Duty { duty }),
            // This node may be about to get the lease, or have lost it a moment ago.
            true => Err(TailError::NotHolder { holder: tenure.holder.filter(|holder| *holder != node) }),
            false => Ok(()),
        }
    })
}
