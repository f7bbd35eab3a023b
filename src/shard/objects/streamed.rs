//! Contents that go to the holders as streams: those that a batch brings, and those that were written before it.

use std::mem::take;
use std::rc::{Rc, Weak};
use std::sync::OnceLock;

use super::plan::{ObjectContent, Uploaded};
use super::state::Objects;
use crate::base::ids::{LogIndex, Nanos, SegmentId};
use crate::shard::commits::Finished;
use crate::shard::streams::Feed;
use crate::shard::types::batch::{Batch, Step};
use crate::shard::types::change::ChangeError;
use crate::shard::types::content::{OpenStream, PutContent, StreamName};
use crate::uring::{Core, Priority, mailbox};

/// Origin of the bytes of a stream that begins before its batch.
#[derive(Clone)]
pub(crate) enum StreamSource {
    Writes { expected_bytes: Option<u64> },
    Join(Vec<SegmentId>),
}

/// Streams whose drafts one batch names, each with the path of its first put.
#[derive(Default)]
pub(super) struct BatchStreams(Vec<(Rc<Feed>, String)>);

impl Objects {
    /// Opens a stream that later batches may name.
    pub(crate) async fn open_stream(
        self: &Rc<Self>,
        source: StreamSource,
        timeout: Nanos,
    ) -> Result<OpenStream, ChangeError> {
        self.replica.pass_gate(Core::current().now().plus(timeout)).await?;
        drop(self.admit(&[None]).await?);
        let (feed, writes_beside) = match source {
            StreamSource::Writes { expected_bytes } => {
                Feed::open_for_writes(&self.streams, expected_bytes, timeout).await?
            }
            StreamSource::Join(parts) => {
                let feed = Feed::open_here(&self.streams, timeout);
                feed.join(parts).await?;
                (feed, None)
            }
        };
        let feed = Rc::new(feed);
        let id = StreamName(Core::current().random());
        let (held, inbox) = mailbox(1);
        self.open_streams.borrow_mut().insert(id, Rc::downgrade(&feed));
        let this = Rc::clone(self);
        self.replica.spawn(Priority::Bulk, async move {
            feed.take_writes(inbox).await;
            this.open_streams.borrow_mut().remove(&id);
        });
        Ok(OpenStream {
            id,
            folder: self.replica.store.private_files.checkpoints_folder(),
            last_piece: OnceLock::new(),
            writes: writes_beside.unwrap_or_else(|| held.clone()),
            _held: held,
        })
    }

    /// Streams the contents that `take_small` has left. Those in memory and in files share one stream.
    pub(super) async fn stream_large(
        &self,
        batch: &mut Batch,
        uploaded: &mut [Option<Uploaded>],
        timeout: Nanos,
    ) -> Result<BatchStreams, ChangeError> {
        self.replica.pass_gate(Core::current().now().plus(timeout)).await?;
        let mut streams = BatchStreams::default();
        let shared = self.open_shared(batch, uploaded, timeout).await.map(Rc::new);
        if let Some(feed) = &shared {
            Box::pin(self.ask_for_room(feed, batch, uploaded)).await?;
        }
        let puts = batch.steps.iter().filter(|step| matches!(step, Step::Put(_)));
        for ((step, content), uploaded) in puts.zip(&mut batch.contents).zip(uploaded) {
            if uploaded.is_some() {
                continue;
            }
            let shared = || shared.as_ref().expect("such a content has opened the stream");
            let (fed, feed) = match content {
                PutContent::Bytes(bytes) => (shared().add(take(bytes)).await, Rc::clone(shared())),
                PutContent::File(file) => (Box::pin(shared().add_file(file)).await, Rc::clone(shared())),
                PutContent::Streamed(stream) => {
                    let feed = self.stream_named(stream.id)?;
                    (feed.end_with(stream.last_piece.get().cloned().unwrap_or_default()).await, feed)
                }
                PutContent::Incomplete { .. } => unreachable!("the commit has refused such a content"),
            };
            let fed = fed.map_err(|error| with_path(error, step.path()))?;
            *uploaded = Some(Uploaded::Drafted(ObjectContent::of(fed.bytes, fed.root)));
            if fed.bytes > 0 && !streams.0.iter().any(|(known, _)| Rc::ptr_eq(known, &feed)) {
                streams.0.push((feed, step.path().to_owned()));
            }
        }
        Ok(streams)
    }

    /// Asks the holders for the room of the contents that share a stream.
    async fn ask_for_room(
        &self,
        feed: &Feed,
        batch: &Batch,
        uploaded: &[Option<Uploaded>],
    ) -> Result<(), ChangeError> {
        let puts = batch.steps.iter().filter(|step| matches!(step, Step::Put(_)));
        let large = puts.zip(&batch.contents).zip(uploaded).filter(|(_, small)| small.is_none());
        let mut first = None;
        let mut in_memory = 0;
        let mut in_files = 0;
        for ((step, content), _) in large {
            match content {
                PutContent::Bytes(bytes) => in_memory += bytes.len() as u64,
                PutContent::File(file) => {
                    in_files += self.replica.store.private_files.private_bytes(&file.name).await;
                }
                PutContent::Streamed(_) | PutContent::Incomplete { .. } => continue,
            }
            first.get_or_insert(step.path());
        }
        let asked = feed.ask_for_room(&self.streams, in_memory + in_files, in_files).await;
        asked.map_err(|error| with_path(error, first.unwrap_or_default()))
    }

    /// Returns a stream of this shard, unless the shard has stopped since. Only a new stream helps then.
    fn stream_named(&self, id: StreamName) -> Result<Rc<Feed>, ChangeError> {
        self.open_streams.borrow().get(&id).and_then(Weak::upgrade).ok_or_else(ChangeError::stream_closed)
    }

    /// Opens the stream that a batch's contents in memory and in files share.
    async fn open_shared(
        &self,
        batch: &Batch,
        uploaded: &[Option<Uploaded>],
        timeout: Nanos,
    ) -> Option<Feed> {
        let large = || {
            batch
                .contents
                .iter()
                .zip(uploaded)
                .filter(|(_, small)| small.is_none())
                .map(|(content, _)| content)
        };
        if large().any(|content| matches!(content, PutContent::File(_))) {
            return Some(Feed::open_here(&self.streams, timeout));
        }
        large().find(|content| matches!(content, PutContent::Bytes(_)))?;
        let bytes: usize = large().map(PutContent::memory_bytes).sum();
        Some(Feed::open(&self.streams, bytes as u64, timeout).await)
    }
}

impl BatchStreams {
    /// Waits until a majority keeps all contents. Returns the `since` of the entry, if it names any draft.
    pub(super) async fn confirm(&self) -> Result<Option<LogIndex>, ChangeError> {
        let mut earliest = None;
        for (feed, path) in &self.0 {
            let since = Box::pin(feed.confirm()).await.map_err(|error| with_path(error, path))?;
            earliest.get_or_insert(since);
        }
        Ok(earliest)
    }

    /// Notes that an entry names the drafts. They stay until a sweep, unless `note_finished` knows its outcome.
    pub(super) async fn note_proposed(&self) -> Result<(), ChangeError> {
        for (feed, _) in &self.0 {
            feed.note_proposed().await?;
        }
        Ok(())
    }

    pub(super) fn note_finished(&self, finished: &Result<Finished, ChangeError>) {
        let committed = match finished {
            Err(ChangeError::OutcomeUnknown | ChangeError::Stopped) => return,
            Ok(Ok(committed)) => Some(committed.index),
            Ok(Err(_)) | Err(_) => None,
        };
        self.0.iter().for_each(|(feed, _)| feed.note_decided(committed));
    }
}

fn with_path(mut error: ChangeError, of_put: &str) -> ChangeError {
    if let ChangeError::NoMajority { path } = &mut error {
        of_put.clone_into(path);
    }
    error
}
