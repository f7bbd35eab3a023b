//! Answers requests about growing files on the shard's core.

use std::sync::Arc;

use futures_util::future::try_join;

use crate::cluster::{Capability, LeaseId, LeaseKind};
use crate::ids::Nanos;
use crate::node::state::duty_board::DutyBoard;
use crate::node::state::request::{Preconditions, ShardRequest};
use crate::shard::{
    Advanced, FollowError, FollowRequest, MayWrite, OpenedTail, Shard, ShardTails, TailBytes, TailError,
    TailOptions,
};
use crate::tail::TailPlace;
use crate::types::change::{ChangeError, ChangeOptions, Committed, NewSegment};
use crate::types::reply::{NoAnswer, Replier, reply};
use crate::uring::Core;

/// Writer of a growing file: its path and its epoch.
type WriterId = (String, u64);

/// Request about a growing file.
pub(crate) enum TailRequest {
    /// Makes this node the writer.
    Open(String, TailOptions, Replier<Result<OpenedTail, TailError>>),
    /// The engine has raised the length.
    Advanced(WriterId),
    /// Appends bytes to an owned file, and waits for a majority.
    Append(WriterId, Vec<u8>, Nanos, Replier<Result<u64, TailError>>),
    /// The engine has cut the file to this length.
    Cut(WriterId, u64, Replier<Result<TailPlace, TailError>>),
    /// Waits until so many bytes are durable on so many replicas, or on a majority.
    WaitDurable(WriterId, u64, Option<usize>, Nanos, Replier<Result<usize, TailError>>),
    /// Registers the file of the writer of this epoch. The request holds the writer, so that the writer stays.
    Seal(u64, Arc<Advanced>, Box<NewSegment>, ChangeOptions, Replier<Result<Committed, ChangeError>>),
    /// Ends the writer.
    Close(WriterId),
    /// Ends a file without a segment. The flag says that the engine asks, and deletes its own file.
    Remove(String, bool, Nanos, Replier<Result<bool, TailError>>),
    /// Returns the paths of the manifest's growing files.
    List(Nanos, Replier<Result<Vec<String>, TailError>>),
    /// Waits until this node's copy has every acknowledged append.
    CatchUp(String, Nanos, Replier<Result<TailPlace, TailError>>),
    /// Accepts that changes of the voters lose the file.
    AcceptLoss(String, Replier<Result<bool, NoAnswer>>),
    /// Returns the next bytes for a reader.
    Follow(FollowRequest, Replier<Result<TailBytes, FollowError>>),
    /// Returns the shard's growing files and their readers.
    Status(Replier<Result<ShardTails, NoAnswer>>),
}

/// Answers a request. `dispatch` takes a request to the same shard, as the embedder could send it.
pub(crate) async fn answer_tail(
    shard: Shard,
    duties: Arc<DutyBoard>,
    request: TailRequest,
    dispatch: impl Fn(ShardRequest),
) {
    match request {
        TailRequest::Open(path, options, replier) => {
            let may_write = may_write(duties, &shard);
            let is_wanted = || !replier.is_abandoned();
            let opened = Box::pin(shard.open_tail(&path, options, may_write, &is_wanted)).await;
            replier.answer(opened);
        }
        TailRequest::Advanced((path, epoch)) => shard.tail_advanced(&path, epoch),
        TailRequest::Append((path, epoch), bytes, within, replier) => {
            shard.append_tail((&path, epoch), bytes, within, Box::new(|end| replier.answer(end)));
        }
        TailRequest::Cut((path, epoch), len, replier) => {
            replier.answer(Box::pin(shard.cut_tail(&path, epoch, len)).await);
        }
        TailRequest::WaitDurable((path, epoch), len, replicas, within, replier) => {
            let durable = shard.wait_tail_durable((&path, epoch), len, replicas, within);
            let checked = try_join(shard.check_given((&path, epoch), len), durable).await;
            replier.answer(checked.map(|((), count)| count));
        }
        TailRequest::Seal(epoch, handle, new, ask, replier) => {
            replier.answer(Box::pin(seal(&shard, (epoch, &handle), *new, ask, dispatch)).await);
        }
        TailRequest::Remove(path, by_engine, within, replier) => match may_write(duties, &shard)() {
            Ok(()) => replier.answer(Box::pin(shard.remove_tail(&path, by_engine, within)).await),
            Err(refusal) => replier.answer(Err(refusal)),
        },
        TailRequest::List(within, replier) => replier.answer(Box::pin(shard.growing_files(within)).await),
        TailRequest::CatchUp(path, within, replier) => {
            replier.answer(Box::pin(shard.catch_up_tail(&path, within)).await);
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

/// Seals a growing file. Its registration needs the same leases and placement as every other change.
async fn seal(
    shard: &Shard,
    writer: (u64, &Advanced),
    new: NewSegment,
    ask: ChangeOptions,
    dispatch: impl Fn(ShardRequest),
) -> Result<Committed, ChangeError> {
    let path = new.path.clone();
    let refused = |error: TailError| {
        // The reason outlives the copy.
        let error = writer.1.ended.get().filter(|_| error == TailError::Stopped).cloned().unwrap_or(error);
        if let TailError::NotHolder { holder } = error {
            return ChangeError::NotHolder { epoch: 0, holder };
        }
        match matches!(error, TailError::NoQuorum { .. }) {
            true => ChangeError::NoLeader { last: shard.group().leader() },
            false => ChangeError::File { path: path.clone(), why: error.to_string() },
        }
    };
    let until = Core::current().now().plus(ask.timeout);
    loop {
        let sealing = shard.prepare_seal(new.clone(), writer, ask.timeout).await.map_err(refused)?;
        let (replier, registered) = reply();
        dispatch(ShardRequest::Change(Preconditions::default(), vec![sealing.change()], ask, replier));
        match registered.await {
            // If the later opening has added nothing, the writer opens the file again.
            Err(ChangeError::Refused { .. }) if sealing.is_outdated(until).await => {}
            done => return done.map_err(|error| sealing.refusal().map_or(error, refused)),
        }
    }
}

/// Returns the callback that tells whether this node may append: its duty includes writing, and it holds the shard's
/// writer lease unless that is off.
fn may_write(duties: Arc<DutyBoard>, shard: &Shard) -> MayWrite {
    let (node, lease) = (shard.group().node(), LeaseId::of_shard(LeaseKind::Writer, shard.id()));
    Arc::new(move || {
        let (duty, tenure) = (duties.duty(), duties.tenure(lease));
        match tenure.is_on && duties.held(lease).is_none() {
            _ if !duty.can(Capability::Ingest) => Err(TailError::Duty { duty }),
            // This node may be about to get the lease, or have lost it a moment ago.
            true => Err(TailError::NotHolder { holder: tenure.holder.filter(|holder| *holder != node) }),
            false => Ok(()),
        }
    })
}
