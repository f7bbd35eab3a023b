//! Sessions with sources. One stream to each source stays open, and the requests for many segments are answered on it
//! one after the other.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::pin::pin;
use std::rc::Rc;

use futures_util::future::{Either, select};

use crate::base::config::Work;
use crate::base::digest::{ChunkList, VerifiedChunks, chunk_count};
use crate::base::ids::{GroupId, Nanos, NodeId};
use crate::base::limits::{FETCHES_MAX, PROGRESS_TIMEOUT, STREAM_QUEUE_MAX, STREAM_UNWRITTEN_BYTES_MAX};
use crate::base::log_target;
use crate::base::stats::TransferStats;
use crate::base::wire::{Body, Class, Fetch, Purpose, Refusal};
use crate::net::transport::{Message, Peer, RefusedCode, StreamReceiver, StreamSender, Transport};
use crate::store::segment;
use crate::uring::{Core, Notify, Priority, QueueReceiver, QueueSender, deadline, queue};

use super::failure::Failure;
use super::pace::{Pace, Pacer};

/// Purpose of a stream to a source. A source answers the requests of one stream in their order. On a common stream, a
/// share that the source is still fetching itself would delay the segments that it has.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Lane {
    /// Segments for which the source is asked for all missing chunks.
    Whole,
    /// Shares of segments.
    Share,
    /// Single chunks for which readers wait.
    Read,
}

/// Source, and the purpose of the stream to it. Live work has its own stream, and waits for no other work.
pub(super) type To = (NodeId, Lane, Work);

/// Open streams of a shard, one for each source and purpose.
pub(super) struct Sessions {
    transport: Transport,
    group: GroupId,
    kept: RefCell<BTreeMap<To, Rc<Session>>>,
    opening: RefCell<BTreeSet<To>>,
    opened: Notify,
    pacer: Pacer,
    stats: Rc<TransferStats>,
}

/// Guard that keeps other tasks from opening a stream to the source until it is dropped.
struct Opening<'a> {
    sessions: &'a Sessions,
    to: To,
}

impl Drop for Opening<'_> {
    fn drop(&mut self) {
        self.sessions.opening.borrow_mut().remove(&self.to);
        self.sessions.opened.notify();
    }
}

impl Sessions {
    /// Creates an empty set of sessions. Refusals are counted in `stats`.
    pub(super) fn new(transport: Transport, group: GroupId, pacer: Pacer, stats: Rc<TransferStats>) -> Self {
        let kept = RefCell::default();
        let opening = RefCell::default();
        let opened = Notify::default();
        Self { transport, group, kept, opening, opened, pacer, stats }
    }

    /// Applies limits to the received bytes from now on.
    pub(super) fn set_pacer(&mut self, pacer: Pacer) {
        self.pacer = pacer;
    }

    /// Opens a request to a source, on the open stream or on a new one.
    pub(super) async fn request(&self, to: To, peer: Peer) -> Result<Request, Failure> {
        self.session(to, peer).await.map(Request::open)
    }

    async fn session(&self, to: To, peer: Peer) -> Result<Rc<Session>, Failure> {
        let (source, _, work) = to;
        let begin = || {
            let is_first = self.opening.borrow_mut().insert(to);
            is_first.then(|| Opening { sessions: self, to })
        };
        let _one = self.opened.until(begin).await;
        if let Some(session) = self.kept.borrow().get(&to).filter(|session| !session.broken.get()) {
            return Ok(Rc::clone(session));
        }
        let opened = self.transport.open_stream(peer, self.group, Class::Bulk, purpose(work)).await;
        let stream = opened.map_err(|error| {
            tracing::debug!(target: log_target::TRANSFER, %source, %error, "a source cannot be reached");
            match error.refusal() {
                Some(RefusedCode::Busy | RefusedCode::Stopping) => Failure::Busy,
                _ if error.is_refusal() => Failure::NotAllowed,
                _ => Failure::Unreachable,
            }
        })?;
        let (sender, receiver) = stream.split();
        let over = Rc::<Notify>::default();
        let session = Rc::new(Session {
            sender,
            requests: RefCell::default(),
            next: Cell::new(1),
            broken: Cell::new(false),
            over: Rc::clone(&over),
            heard: Cell::new(Core::current().now()),
            is_held: Cell::new(false),
            is_silent: Cell::new(false),
            unwritten: Cell::new(0),
            written: Notify::default(),
            stats: Rc::clone(&self.stats),
        });
        self.kept.borrow_mut().insert(to, Rc::clone(&session));
        drop(
            Core::current()
                .spawn(Priority::Bulk, route(Rc::downgrade(&session), receiver, over, self.pacer.of(work))),
        );
        Ok(session)
    }
}

/// Stream to one source, kept while it works.
struct Session {
    sender: StreamSender,
    requests: RefCell<BTreeMap<u32, Asked>>,
    next: Cell<u32>,
    broken: Cell<bool>,
    /// Notification to end the stream before the source ends it.
    over: Rc<Notify>,
    /// Time of the source's last answer to any request.
    heard: Cell<Nanos>,
    /// Whether a received answer waits here until the rate limit lets it pass.
    is_held: Cell<bool>,
    /// Whether a request has failed because the source made no progress.
    is_silent: Cell<bool>,
    /// Bytes of batches that are requested and not written yet.
    unwritten: Cell<usize>,
    written: Notify,
    stats: Rc<TransferStats>,
}

impl Session {
    /// Waits for `something` as long as the source makes progress. The source answers one request after the other, so
    /// every answer is progress, whatever request it belongs to.
    async fn while_it_answers<T>(&self, something: impl Future<Output = T>) -> Result<T, Failure> {
        let core = Core::current();
        let mut begun = core.now();
        let mut something = pin!(something);
        loop {
            let heard = self.heard.get().max(begun);
            match deadline(heard.plus(PROGRESS_TIMEOUT), something.as_mut()).await {
                Err(_) if self.heard.get() > heard => {}
                Err(_) if self.is_held.get() => begun = core.now(),
                Err(_) => {
                    // The next request uses a stream of its own: this one may never get credit again.
                    self.broken.set(true);
                    self.is_silent.set(true);
                    self.written.notify();
                    return Err(Failure::NoProgress);
                }
                Ok(done) => return Ok(done),
            }
        }
    }

    /// Records an answer, and returns the queue of the task that takes it. An answer to a request that was given up is
    /// taken by no task. It is still progress, because other answers wait after it. An answer that was not requested is
    /// no progress.
    fn heard_of(&self, message: &Message) -> Option<QueueSender<Message>> {
        let (request, answers) = match message.decode() {
            Ok(Body::ChunkList(list)) => (list.request, list.digests.len().max(1) as u64),
            Ok(Body::Chunk(chunk)) => (chunk.request, 1),
            Ok(Body::FetchRefused(refused)) => (refused.request, u64::MAX),
            _ => return None,
        };
        let mut requests = self.requests.borrow_mut();
        let asked = requests.get_mut(&request)?;
        let taker = asked.taker.clone();
        if asked.due.came(answers) || taker.is_some() {
            self.heard.set(Core::current().now());
        }
        if taker.is_none() && asked.due.is_over() {
            requests.remove(&request);
        }
        taker
    }

    /// Gives up a request. Answers that are still on their way stay counted. If too many requests were given up, the
    /// next request uses a stream of its own.
    fn give_up(&self, request: u32) {
        let mut requests = self.requests.borrow_mut();
        let Some(asked) = requests.get_mut(&request) else { return };
        asked.taker = None;
        if asked.due.is_over() {
            requests.remove(&request);
        } else if requests.values().filter(|asked| asked.taker.is_none()).count() > FETCHES_MAX {
            self.broken.set(true);
        }
    }

    /// Gives up a request whose remaining answers are not wanted. If no other task waits for answers on the stream, the
    /// stream ends, and the source sends no more.
    fn hang_up(&self, request: u32) {
        self.give_up(request);
        let requests = self.requests.borrow();
        if !requests.is_empty() && requests.values().all(|asked| asked.taker.is_none()) {
            self.broken.set(true);
            self.over.notify();
        }
    }
}

/// Number of answers that are due to one request, and the queue of the task that takes them. The queue is none if the
/// request was given up.
struct Asked {
    taker: Option<QueueSender<Message>>,
    due: Due,
}

/// Number of answers that are still due for each `Fetch`, in order: chunks, and digests of a list. A source that sends
/// more than it was asked for makes no progress by that.
#[derive(Default)]
struct Due(VecDeque<u64>);

impl Due {
    /// Adds all answers to one `Fetch`. The list of an empty segment counts as one answer.
    fn ask(&mut self, want: &segment::Want, chunks: &Range<u32>, want_list: bool) {
        let count = chunk_count(want.len).unwrap_or_default();
        let chunks = chunks.end.min(count).saturating_sub(chunks.start);
        let list = if want_list { count.max(1) } else { 0 };
        self.0.push_back(u64::from(chunks) + u64::from(list));
    }

    /// Subtracts answers that have arrived. A refusal replaces all answers to its `Fetch`. Returns false if none was
    /// due.
    fn came(&mut self, answers: u64) -> bool {
        let Some(first) = self.0.front_mut() else { return false };
        *first = first.saturating_sub(answers);
        self.0.pop_front_if(|first| *first == 0);
        true
    }

    fn is_over(&self) -> bool {
        self.0.is_empty()
    }
}

/// Returns the purpose of the stream that is announced to the source.
fn purpose(work: Work) -> Purpose {
    match work {
        Work::Live => Purpose::Transfer,
        Work::CatchUp | Work::Scrub => Purpose::CatchUp,
    }
}

/// Passes each answer to the request that it names, as soon as the rate limit allows it. Delayed bytes stay with the
/// source, except for the credit of one stream. The task ends with the stream or the session, or when `over` is
/// notified.
async fn route(session: std::rc::Weak<Session>, mut receiver: StreamReceiver, over: Rc<Notify>, pace: Pace) {
    let mut over = pin!(over.notified());
    loop {
        let Either::Left((received, _)) = select(pin!(receiver.receive()), over.as_mut()).await else {
            return;
        };
        let Some(session) = session.upgrade() else { return };
        let Ok(message) = received else {
            session.broken.set(true);
            session.requests.borrow_mut().clear();
            return;
        };
        let taker = session.heard_of(&message);
        let bytes = message.payload.as_ref().map_or(0, |payload| payload.filled().len());
        if bytes > 0 && !pace.is_free() {
            session.is_held.set(true);
            let Either::Left(_) = select(pin!(pace.pass(bytes)), over.as_mut()).await else { return };
            session.is_held.set(false);
            session.heard.set(Core::current().now());
        }
        if let Some(queue) = taker {
            // A slow request delays the requests after it, because the source answers in their order.
            let _given_up = queue.send(message).await;
        }
    }
}

/// Exchange about one segment in a session.
pub(super) struct Request {
    pub(super) asker: Asker,
    pub(super) answers: Answers,
}

/// Asking side of a request. Dropping it gives the request up.
pub(super) struct Asker {
    session: Rc<Session>,
    id: u32,
}

/// Guard that ends a request's stream when it is dropped before `keep`, unless other requests need the stream.
pub(super) struct HangUp<'a>(Option<&'a Asker>);

impl HangUp<'_> {
    /// Keeps the stream, because the request has come to its end.
    pub(super) fn keep(mut self) {
        self.0 = None;
    }
}

impl Drop for HangUp<'_> {
    fn drop(&mut self) {
        if let Some(asker) = self.0 {
            asker.session.hang_up(asker.id);
        }
    }
}

/// Receiving side of a request.
pub(super) struct Answers {
    session: Rc<Session>,
    queue: QueueReceiver<Message>,
}

/// Guard of a batch's bytes, from their request to their write.
pub(super) struct Unwritten(Rc<Session>, usize);

impl Drop for Unwritten {
    fn drop(&mut self) {
        self.0.unwritten.update(|all| all - self.1);
        self.0.written.notify();
    }
}

impl Request {
    fn open(session: Rc<Session>) -> Self {
        let id = session.next.get();
        session.next.set(id.wrapping_add(1).max(1));
        let (taker, queue) = queue(STREAM_QUEUE_MAX);
        session.requests.borrow_mut().insert(id, Asked { taker: Some(taker), due: Due::default() });
        let answers = Answers { session: Rc::clone(&session), queue };
        Self { asker: Asker { session, id }, answers }
    }
}

impl Asker {
    /// Waits until a batch of `bytes` may be requested. A batch takes its answers into memory whatever the disk does,
    /// so credit does not bound it. To leave them in the stream instead would keep permits of the source.
    pub(super) async fn admit(&self, bytes: usize) -> Result<Unwritten, Failure> {
        let Session { is_silent, unwritten, written, .. } = &*self.session;
        written
            .until(|| (is_silent.get() || unwritten.get() < STREAM_UNWRITTEN_BYTES_MAX).then_some(()))
            .await;
        // Otherwise each group of batches would wait for the time-out in turn.
        if is_silent.get() {
            return Err(Failure::NoProgress);
        }
        unwritten.update(|all| all + bytes);
        Ok(Unwritten(Rc::clone(&self.session), bytes))
    }

    /// Returns a guard for a caller that may be dropped in the middle of the answers.
    pub(super) fn or_hang_up(&self) -> HangUp<'_> {
        HangUp(Some(self))
    }

    /// Requests chunks, and their list if `want_list` is set, when the source has granted credit. A caller with earlier
    /// requests has to take their answers meanwhile. Answers that no task takes delay those of other requests, and in
    /// the end use up all credit.
    pub(super) async fn ask(
        &self,
        want: &segment::Want,
        chunks: Range<u32>,
        want_list: bool,
    ) -> Result<(), Failure> {
        let fetch = Fetch {
            request: self.id,
            segment: want.id,
            root: want.root,
            first_chunk: chunks.start,
            chunk_count: chunks.end - chunks.start,
            want_list,
        };
        // A source that gives no credit may answer pings for ever, so the wait for credit has a time-out of its own.
        let sent = self.session.while_it_answers(self.session.sender.send(fetch)).await?;
        sent.map_err(|_| Failure::Unreachable)?;
        if let Some(asked) = self.session.requests.borrow_mut().get_mut(&self.id) {
            asked.due.ask(want, &chunks, want_list);
        }
        Ok(())
    }
}

impl Answers {
    /// Returns the next answer. A refusal is an error.
    pub(super) async fn receive(&mut self) -> Result<Message, Failure> {
        self.next().await?
    }

    /// Returns the next answer, or the refusal of one `Fetch`, after which the other answers still arrive. The outer
    /// error ends all of them.
    pub(super) async fn next(&mut self) -> Result<Result<Message, Failure>, Failure> {
        let answer = self.session.while_it_answers(self.queue.receive()).await?;
        let message = answer.ok_or(Failure::Unreachable)?;
        let Ok(Body::FetchRefused(refused)) = message.decode() else { return Ok(Ok(message)) };
        self.session.stats.count_refusal(refused.code.code());
        Ok(Err(match refused.code {
            Refusal::NotHere | Refusal::Superseded => Failure::NotHere,
            Refusal::Damaged | Refusal::BadRange => Failure::Corrupt,
            Refusal::Busy | Refusal::ShuttingDown => Failure::Busy,
            Refusal::NotAllowed => Failure::NotAllowed,
        }))
    }

    /// Returns the refusal that is the only answer to a request, and does not count it.
    pub(super) async fn refusal(&mut self) -> Result<Refusal, Failure> {
        let message =
            self.session.while_it_answers(self.queue.receive()).await?.ok_or(Failure::Unreachable)?;
        let Ok(Body::FetchRefused(refused)) = message.decode() else { return Err(Failure::Corrupt) };
        Ok(refused.code)
    }

    /// Receives the chunk list, in as many frames as it takes, and checks it against the committed root and length.
    pub(super) async fn chunk_list(&mut self, want: &segment::Want) -> Result<VerifiedChunks, Failure> {
        let count = chunk_count(want.len).ok_or(Failure::Corrupt)?;
        let mut chunks = Vec::new();
        loop {
            let message = self.receive().await?;
            let Ok(Body::ChunkList(part)) = message.decode() else { return Err(Failure::Corrupt) };
            let expected = u32::try_from(chunks.len()).map_err(|_| Failure::Corrupt)?;
            let is_endless = part.digests.is_empty() && count > 0;
            if part.len != want.len
                || part.first != expected
                || is_endless
                || chunks.len() + part.digests.len() > count as usize
            {
                return Err(Failure::Corrupt);
            }
            chunks.extend_from_slice(&part.digests);
            if chunks.len() == count as usize {
                let list = ChunkList { len: want.len, chunks };
                return list.verify(want.root).map_err(|_| Failure::Corrupt);
            }
        }
    }
}

impl Drop for Asker {
    fn drop(&mut self) {
        self.session.give_up(self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::{Digest, SegmentId};
    use crate::base::limits::CHUNK_BYTES;
    use crate::store::segment::RelativePath;

    fn want(chunks: u64) -> segment::Want {
        let path = RelativePath::parse("a").expect("a path");
        segment::Want {
            id: SegmentId::default(),
            path,
            len: chunks * CHUNK_BYTES as u64,
            root: Digest::default(),
        }
    }

    #[test]
    fn answers_are_due_as_often_as_they_were_asked_for_and_no_more() {
        let mut due = Due::default();
        assert!(!due.came(1), "nothing was asked for");
        due.ask(&want(5), &(1..u32::MAX), true);
        let came: Vec<bool> = [3, 1, 1, 4, 1, 1].map(|answers| due.came(answers)).to_vec();
        assert_eq!(came, [true, true, true, true, false, false], "a list of five, and four chunks");
        assert!(due.is_over());
        due.ask(&want(0), &(0..u32::MAX), true);
        assert!(due.came(1) && due.is_over(), "the list of an empty segment is one answer");
    }

    #[test]
    fn a_refusal_answers_one_request_only() {
        let mut due = Due::default();
        for range in [0..3, 4..5] {
            due.ask(&want(9), &range, false);
        }
        assert!(due.came(1) && due.came(u64::MAX), "refused in its middle");
        assert!(!due.is_over(), "the other one is still to be answered");
        assert!(due.came(1) && due.is_over());
    }
}
