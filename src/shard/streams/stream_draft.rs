//! Draft of a stream. The shard's core keeps it, takes its room and flushes it. The stream's core writes its bytes.

use std::ops::Range;
use std::rc::Rc;

use futures_util::future::join;

use super::remote::Remote;
use super::sink::piece_of;
use super::state::Streams;
use crate::base::digest::VerifiedChunks;
use crate::base::ids::LogIndex;
use crate::shard::replica::disk_failure;
use crate::shard::types::change::ChangeError;
use crate::store::segment::{Draft, DraftPlace, write_alone};
use crate::uring::{Buffer, Errno, File, mailbox};

/// Draft on this core or on the shard's. Dropping the value ends the stream's use of it.
pub(super) enum StreamDraft {
    Here(Draft),
    There(Remote<Draft>, DraftPlace),
}

/// Permission to write a part of a piece.
struct Go {
    part: Range<usize>,
    /// Whether the draft keeps its file open, so that its flush reports an error of writeback.
    is_kept_open: bool,
}

impl StreamDraft {
    pub(super) async fn create_there(
        shard: &Remote<Streams>,
        expected_bytes: Option<u64>,
    ) -> Result<Self, ChangeError> {
        let created = shard.begin(async move |streams, answer| {
            match streams.replica.store.drafts.create_draft(expected_bytes).await {
                Err(error) => drop(answer.try_send(Err(disk_failure(error)))),
                Ok(draft) => {
                    let place = draft.place();
                    let (draft, serving) = Remote::of(Rc::new(draft));
                    drop(answer.try_send(Ok((draft, place))));
                    // The mailbox would keep an answer that nobody takes.
                    drop(answer);
                    serving.await;
                }
            }
        });
        created.await?.map(|(draft, place)| Self::There(draft, place))
    }

    pub(super) async fn write(&self, offset: u64, piece: Buffer) -> Result<(), ChangeError> {
        match self {
            Self::Here(draft) => draft.write(offset, piece).await.map_err(disk_failure),
            Self::There(draft, place) => Box::pin(write_there(draft, place, offset, piece)).await,
        }
    }

    pub(super) async fn finish(&self, chunks: VerifiedChunks) -> Result<(), ChangeError> {
        let finish = async |draft: &Draft| draft.finish(chunks).await.map_err(disk_failure);
        match self {
            Self::Here(draft) => finish(draft).await,
            Self::There(draft, _) => Box::pin(draft.ask(finish)).await?,
        }
    }

    /// Promises to keep the draft for an entry with this `since`. Returns false if it is unfinished or damaged.
    pub(super) async fn confirm(&self, since: LogIndex) -> Result<bool, ChangeError> {
        self.call(move |draft| draft.confirm(since)).await
    }

    pub(super) async fn release(&self, decided_by: LogIndex) -> Result<(), ChangeError> {
        self.call(move |draft| draft.release(decided_by)).await
    }

    /// Returns a padded piece, which is not verified.
    pub(super) async fn read(&self, offset: u64, bytes: usize) -> Result<Buffer, ChangeError> {
        match self {
            Self::Here(draft) => draft.read(offset, bytes).await.map_err(disk_failure),
            Self::There(draft, _) => {
                let read = draft.ask(async move |draft| {
                    draft.read(offset, bytes).await.map(Buffer::into_vector).map_err(disk_failure)
                });
                Ok(piece_of(&Box::pin(read).await??, &[]))
            }
        }
    }

    async fn call<R: Send + 'static>(
        &self,
        work: impl FnOnce(&Draft) -> R + Send + 'static,
    ) -> Result<R, ChangeError> {
        match self {
            Self::Here(draft) => Ok(work(draft)),
            Self::There(draft, _) => Box::pin(draft.call(work)).await,
        }
    }
}

/// Writes a piece once the draft has its room. The draft learns the result, and is not finished without it.
async fn write_there(
    draft: &Remote<Draft>,
    place: &DraftPlace,
    offset: u64,
    piece: Buffer,
) -> Result<(), ChangeError> {
    let shape = place.shape_of(offset, piece.filled());
    let (permit, mut permitted) = mailbox(1);
    let (report, mut reported) = mailbox(1);
    let (probe, of_draft) = mailbox(1);
    let accounted = draft.ask(async move |draft| {
        let _while_the_draft_exists = of_draft;
        let lend = async |open: Option<File>, part| {
            drop(permit.try_send(Go { part, is_kept_open: open.is_some() }));
            reported.receive().await.unwrap_or(Err(Errno::CANCELED))
        };
        draft.write_by(shape, lend).await.map_err(disk_failure)
    });
    let write = async move {
        // A piece of zeros needs no write, and a refused one gets none.
        let Some(Go { part, is_kept_open }) = permitted.receive().await else { return };
        let at = offset + part.start as u64;
        // A piece that waits holds no descriptor. The name is the draft's for as long as the draft exists.
        let written = match place.open().await {
            Ok(_) if probe.try_send(()).is_err() => Err(Errno::CANCELED),
            Ok(file) if is_kept_open => file.write_at(piece, part, at).await.0,
            Ok(file) => write_alone(&file, piece, part, at).await,
            Err(errno) => Err(errno),
        };
        let _the_shard_has_stopped = report.try_send(written);
    };
    join(accounted, write).await.0?
}
