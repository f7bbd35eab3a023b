//! Contents that go to the holders as streams: those that a batch brings, and those that were written before it.

use std::mem::take;
use std::rc::Rc;

use super::plan::{ObjectContent, Uploaded};
use super::state::Objects;
use crate::cluster::Level;
use crate::ids::{LogIndex, Nanos, SegmentId};
use crate::shard::commits::Finished;
use crate::shard::streams::Outflow;
use crate::types::batch::{Batch, Step};
use crate::types::change::ChangeError;
use crate::types::content::{OpenStream, PutContent, StreamName, StreamWrite};
use crate::uring::{Core, MailReceiver, Priority, mailbox};

/// Origin of the bytes of a stream that begins before its batch.
#[derive(Clone)]
pub(crate) enum StreamSource {
    Writes { expected_bytes: Option<u64> },
    Join(Vec<SegmentId>),
}

/// Streams whose drafts one batch names, each with the path of its first put.
#[derive(Default)]
pub(super) struct BatchStreams(Vec<(Rc<Outflow>, String)>);

impl Objects {
    /// Opens a stream that later batches may name.
    pub(crate) async fn open_stream(
        self: &Rc<Self>,
        source: StreamSource,
        timeout: Nanos,
    ) -> Result<OpenStream, ChangeError> {
        if !self.proposals.has_streams() {
            return Err(ChangeError::NeedsLevel { level: Level::STREAMS.0 });
        }
        drop(self.admit(&[None]).await?);
        let outflow = Rc::new(Outflow::open(&self.streams, timeout));
        match source {
            StreamSource::Writes { expected_bytes } => outflow.begin(expected_bytes),
            StreamSource::Join(parts) => outflow.join(parts).await?,
        }
        let id = StreamName(Core::current().random());
        let (writes, inbox) = mailbox(1);
        self.open_streams.borrow_mut().insert(id, Rc::downgrade(&outflow));
        self.replica.spawn(Priority::Bulk, Rc::clone(self).take_writes(id, outflow, inbox));
        Ok(OpenStream { id, writes })
    }

    /// Streams the contents that `take_small` has left. Those in memory and in files share one stream.
    pub(super) async fn stream_large(
        &self,
        batch: &mut Batch,
        uploaded: &mut [Option<Uploaded>],
        timeout: Nanos,
    ) -> Result<BatchStreams, ChangeError> {
        let mut streams = BatchStreams::default();
        let mut shared = None;
        let puts = batch.steps.iter().filter(|step| matches!(step, Step::Put(_)));
        for ((step, content), uploaded) in puts.zip(&mut batch.contents).zip(uploaded) {
            if uploaded.is_some() {
                continue;
            }
            let outflow = match content {
                PutContent::Streamed(stream) => self
                    .stream_named(stream.id)
                    .ok_or_else(|| ChangeError::NoMajority { path: step.path().to_owned() })?,
                PutContent::Bytes(_) | PutContent::File(_) => {
                    Rc::clone(shared.get_or_insert_with(|| Rc::new(Outflow::open(&self.streams, timeout))))
                }
            };
            let fed = match content {
                PutContent::Bytes(bytes) => {
                    outflow.begin(Some(bytes.len() as u64));
                    outflow.write(&take(bytes)).await.and_then(|()| outflow.end())
                }
                PutContent::File(file) => Box::pin(outflow.add_file(file)).await,
                PutContent::Streamed(_) => outflow.end(),
            };
            let fed = fed.map_err(|error| with_path(error, step.path()))?;
            *uploaded = Some(Uploaded::Drafted(ObjectContent::of(fed.bytes, fed.root)));
            if fed.bytes > 0 && !streams.0.iter().any(|(known, _)| Rc::ptr_eq(known, &outflow)) {
                streams.0.push((outflow, step.path().to_owned()));
            }
        }
        Ok(streams)
    }

    /// Returns a stream, unless another shard or node has opened it, or this shard was closed since.
    fn stream_named(&self, id: StreamName) -> Option<Rc<Outflow>> {
        self.open_streams.borrow().get(&id)?.upgrade()
    }

    async fn take_writes(
        self: Rc<Self>,
        id: StreamName,
        outflow: Rc<Outflow>,
        mut inbox: MailReceiver<StreamWrite>,
    ) {
        while let Some(StreamWrite { pieces, replier }) = inbox.receive().await {
            let write = async {
                for piece in pieces {
                    outflow.write((*piece).as_ref()).await?;
                }
                Ok(())
            };
            replier.answer(write.await);
        }
        self.open_streams.borrow_mut().remove(&id);
    }
}

impl BatchStreams {
    /// Waits until a majority keeps all contents. Returns the `since` of the entry, if it names any draft.
    pub(super) async fn confirm(&self) -> Result<Option<LogIndex>, ChangeError> {
        let mut earliest = None;
        for (outflow, path) in &self.0 {
            let since = Box::pin(outflow.confirm()).await.map_err(|error| with_path(error, path))?;
            earliest.get_or_insert(since);
        }
        Ok(earliest)
    }

    /// Notes that an entry names the drafts. They stay until a sweep, unless `note_finished` knows its outcome.
    pub(super) fn note_proposed(&self) {
        self.0.iter().for_each(|(outflow, _)| outflow.note_proposed());
    }

    pub(super) fn note_finished(&self, finished: &Result<Finished, ChangeError>) {
        let committed = match finished {
            Err(ChangeError::OutcomeUnknown | ChangeError::Stopped) => return,
            Ok(Ok(committed)) => Some(committed.index),
            Ok(Err(_)) | Err(_) => None,
        };
        self.0.iter().for_each(|(outflow, _)| outflow.note_decided(committed));
    }
}

fn with_path(mut error: ChangeError, of_put: &str) -> ChangeError {
    if let ChangeError::NoMajority { path } = &mut error {
        of_put.clone_into(path);
    }
    error
}
