//! Takes the stream of a put from its proposer. Each piece is hashed, and written from the buffer in which it came.

use std::cell::Cell;
use std::mem::replace;
use std::pin::pin;
use std::rc::Rc;

use futures_util::future::{Either, select};
use futures_util::stream;

use super::home::Home;
use super::message::{Answer, Step};
use super::script::Digested;
use super::sink::{Done, Job, Sink, pad};
use super::state::Streams;
use super::stream_draft::StreamDraft;
use crate::base::broken::{self, Broken};
use crate::base::digest::{TreeHasher, VerifiedChunks};
use crate::base::ids::{Nanos, NodeId, SegmentId};
use crate::base::limits::{BATCH_OPERATIONS_MAX, CHUNK_BYTES, LEAF_BYTES, SEGMENT_BYTES_MAX};
use crate::net::transport::{Message, Stream, StreamSender};
use crate::shard::types::change::ChangeError;
use crate::uring::{Buffer, timeout};

/// Interval at which a join reports its progress.
const REPORT_INTERVAL: Nanos = Nanos::from_millis(100);

/// One stream at a holder.
struct Inflow {
    home: Home,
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
    /// Serves a peer's stream on the shard's own core, until it ends.
    pub(crate) async fn receive(self: Rc<Self>, peer: NodeId, stream: Stream) {
        receive(Home::Here(self), peer, stream).await;
    }
}

/// Serves a peer's stream until it ends.
pub(super) async fn receive(home: Home, peer: NodeId, stream: Stream) {
    let (sender, mut receiver) = stream.split();
    let owned = Inflow { home, peer, sender, sink: Sink::default(), is_asked: Cell::default() };
    let inflow = &owned;
    if inflow.home.call(Streams::is_behind).await == Ok(true) {
        inflow.answer(Answer::Behind).await;
    }
    let jobs = stream::unfold((&mut receiver, Content::Ended), move |(receiver, mut content)| async move {
        let message = receiver.receive().await.ok()?;
        Some((inflow.job_of(message, &mut content).await, (receiver, content)))
    });
    let run = inflow.sink.run(jobs, async |answer| inflow.answer(answer).await);
    let over = inflow.sender.until_over();
    let ended = match select(pin!(run), select(pin!(over), pin!(inflow.home.until_closed()))).await {
        Either::Left((ended, _)) => ended,
        // The proposer no longer counts the pieces that wait here, so they must not stay in memory.
        Either::Right(_) => return,
    };
    match ended {
        Ok(()) => {}
        Err(ChangeError::Stopped) => return,
        Err(ChangeError::DiskFull { .. }) => {
            inflow.home.tell(|shard| shard.replica.changed.notify());
            inflow.answer(Answer::Full).await;
        }
        Err(error) => {
            let shard = inflow.home.terms().shard;
            tracing::warn!(%error, %shard, %peer, "this node cannot store the content of a put");
            inflow.answer(Answer::Failed(error.to_string())).await;
        }
    }
    // A reset would drop the last answer.
    owned.sender.close();
}

impl Inflow {
    async fn job_of(&self, message: Message, content: &mut Content) -> Result<Job, ChangeError> {
        let step = message.decode().ok().as_ref().and_then(Step::decode).ok_or_else(out_of_order)?;
        let may_begin = !self.is_asked.get() && self.sink.count() < BATCH_OPERATIONS_MAX;
        match (step, replace(content, Content::Ended), message.payload) {
            (Step::Ask(bytes), Content::Ended, None) if self.sink.count() == 0 => {
                self.home.check_room(bytes).await.map(|()| Job::Ready(Done::Fits))
            }
            (Step::Begin { expected_bytes }, Content::Ended, None) if may_begin => {
                let draft = self.home.create_draft(expected_bytes).await?;
                *content = Content::Arriving(Box::new(TreeHasher::keeping_leaves(self.home.terms().kernel)));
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
            (Step::End(sent), Content::Arriving(hasher), None) => self.end(sent, hasher.finish_list()),
            (Step::End(sent), Content::Joined(chunks), None) => self.end(sent, chunks),
            (Step::Confirm(since), Content::Ended, None) => {
                self.is_asked.set(true);
                self.home.tell(move |shard| shard.note_proposer_at(since));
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
        self.home.terms().receiving.pass(bytes).await;
        let peer = self.peer;
        self.home.tell(move |shard| shard.count_received(peer, bytes));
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
        let shard = self.home.here()?;
        let _counted = shard.joins.take();
        let has_moved = Cell::new(false);
        let progress = || has_moved.set(true);
        let mut joining = pin!(shard.joiner.join(parts, &progress));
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
        Ok(self.sink.begin(Rc::new(StreamDraft::Here(draft))))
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
