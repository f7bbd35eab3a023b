//! Takes the stream of a put from its proposer. Each piece is hashed, and written from the buffer in which it came.

use std::cell::Cell;
use std::mem::replace;
use std::pin::pin;
use std::rc::Rc;

use futures_util::future::{Either, select};
use futures_util::stream;

use super::message::{Answer, Step};
use super::script::Digested;
use super::sink::{Done, Job, Sink, chunks_of, pad};
use super::state::Streams;
use crate::broken::{self, Broken};
use crate::digest::{TreeHasher, VerifiedChunks};
use crate::ids::{Nanos, NodeId, SegmentId};
use crate::limits::{BATCH_OPERATIONS_MAX, CHUNK_BYTES, LEAF_BYTES, SEGMENT_BYTES_MAX};
use crate::replica::disk_failure;
use crate::transport::{Message, Stream, StreamSender};
use crate::types::change::ChangeError;
use crate::uring::{Buffer, timeout};

/// Interval at which a join reports its progress.
const REPORT_INTERVAL: Nanos = Nanos::from_millis(100);

/// One stream at a holder.
struct Inflow<'a> {
    streams: &'a Streams,
    peer: NodeId,
    sender: StreamSender,
    sink: Sink,
    /// Whether a confirmation was asked for.
    is_asked: Cell<bool>,
}

/// State of the last content.
enum Content {
    Ended,
    Arriving(Box<TreeHasher>),
    Joined(VerifiedChunks),
}

impl Streams {
    /// Serves a peer's stream until it ends.
    pub(crate) async fn receive(self: Rc<Self>, peer: NodeId, stream: Stream) {
        let (sender, mut receiver) = stream.split();
        let inflow =
            Inflow { streams: &self, peer, sender, sink: Sink::default(), is_asked: Cell::default() };
        if self.is_behind() {
            inflow.answer(Answer::Behind).await;
        }
        let this = &inflow;
        let jobs =
            stream::unfold((&mut receiver, Content::Ended), move |(receiver, mut content)| async move {
                let message = receiver.receive().await.ok()?;
                Some((this.job_of(message, &mut content).await, (receiver, content)))
            });
        let run = inflow.sink.run(jobs, async |answer| this.answer(answer).await);
        let ended = match select(pin!(run), pin!(inflow.sender.until_over())).await {
            Either::Left((ended, _)) => ended,
            // The proposer no longer counts the pieces that wait here, so they must not stay in memory.
            Either::Right(_) => return,
        };
        match ended {
            Ok(()) => {}
            Err(ChangeError::DiskFull { .. }) => {
                self.replica.changed.notify();
                inflow.answer(Answer::Full).await;
            }
            Err(error) => {
                tracing::warn!(%error, shard = %self.replica.id, %peer, "this node cannot store the content of a put");
                inflow.answer(Answer::Failed(error.to_string())).await;
            }
        }
        // A reset would drop the last answer.
        inflow.sender.close();
    }
}

impl Inflow<'_> {
    async fn job_of(&self, message: Message, content: &mut Content) -> Result<Job, ChangeError> {
        let store = &self.streams.replica.store;
        let step = message.decode().ok().as_ref().and_then(Step::decode).ok_or_else(out_of_order)?;
        let may_begin = !self.is_asked.get() && self.sink.count() < BATCH_OPERATIONS_MAX;
        match (step, replace(content, Content::Ended), message.payload) {
            (Step::Begin { expected_bytes }, Content::Ended, None) if may_begin => {
                let draft = store.create_draft(expected_bytes).await.map_err(disk_failure)?;
                *content = Content::Arriving(Box::new(TreeHasher::new(store.kernel())));
                Ok(self.sink.begin(Rc::new(draft)))
            }
            (Step::Join(parts), Content::Ended, None) if may_begin => {
                Box::pin(self.join(&parts, content)).await
            }
            (Step::Data { offset }, Content::Arriving(mut hasher), Some(piece)) => {
                let job = self.take_piece(&mut hasher, offset, piece).await;
                *content = Content::Arriving(hasher);
                job
            }
            (Step::End(sent), Content::Arriving(hasher), None) => self.end(sent, chunks_of(*hasher)),
            (Step::End(sent), Content::Joined(chunks), None) => self.end(sent, chunks),
            (Step::Confirm(since), Content::Ended, None) => {
                self.is_asked.set(true);
                self.streams.note_proposer_at(since);
                Ok(Job::Ready(Done::Confirm(since)))
            }
            (Step::Release(index), Content::Ended, None) => Ok(Job::Ready(Done::Release(index))),
            _ => Err(out_of_order()),
        }
    }

    async fn take_piece(
        &self,
        hasher: &mut TreeHasher,
        offset: u64,
        mut piece: Buffer,
    ) -> Result<Job, ChangeError> {
        let bytes = piece.filled().len();
        let follows = offset == hasher.len() && offset.is_multiple_of(LEAF_BYTES as u64);
        if !follows || offset + bytes as u64 > SEGMENT_BYTES_MAX {
            return Err(out_of_order());
        }
        self.streams.receiving.pass(bytes).await;
        self.streams.bytes_received.add(bytes as u64);
        self.streams.stats.bytes_fetched.add(bytes as u64);
        self.streams.stats.peers.count(self.peer, |peer| peer.bytes_fetched.add(bytes as u64));
        hasher.update(piece.filled());
        pad(&mut piece);
        Ok(self.sink.write(offset, piece))
    }

    fn end(&self, sent: Digested, found: VerifiedChunks) -> Result<Job, ChangeError> {
        if found.root() != sent.root && !broken::is(Broken::ChunksUnverified) {
            let why = "the content has arrived with another digest; check the network and the sender's disk";
            return Err(ChangeError::Refused { ordinal: None, why: why.to_owned() });
        }
        Ok(self.sink.finish(found))
    }

    async fn join(&self, parts: &[SegmentId], content: &mut Content) -> Result<Job, ChangeError> {
        let _counted = self.streams.joins.take();
        let has_moved = Cell::new(false);
        let progress = || has_moved.set(true);
        let mut joining = pin!(self.streams.joiner.join(parts, &progress));
        let (draft, chunks) = loop {
            if let Ok(joined) = timeout(REPORT_INTERVAL, joining.as_mut()).await {
                break joined?;
            }
            if has_moved.take() {
                self.answer(Answer::Written(0)).await;
            }
        };
        self.answer(Answer::Joined(Digested { bytes: chunks.len(), root: chunks.root() })).await;
        *content = Content::Joined(chunks);
        Ok(self.sink.begin(Rc::new(draft)))
    }

    async fn answer(&self, answer: Answer) {
        // The confirmation of a short stream follows soon, and stands for the answers about its writes.
        let is_short = matches!(answer, Answer::Written(bytes) if bytes <= CHUNK_BYTES as u64);
        if !(is_short && self.is_asked.get()) {
            let _ends_the_steps_too = self.sender.send(answer.encode()).await;
        }
    }
}

fn out_of_order() -> ChangeError {
    ChangeError::Refused { ordinal: None, why: "a step of the stream is invalid, or out of order".to_owned() }
}
