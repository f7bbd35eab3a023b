//! Helping side of lending (`lend_to_cores.rs`): a free core brings pieces of a segment whose owner is another core of
//! its node or of its pull.
//!
//! The helping core has its own connection to the source and its own handle of the staging file. It verifies each chunk
//! and writes it through the node's write scheduler. It keeps no record of the chunks. Instead, it reports each chunk
//! to the owner, which alone knows the chunks that are present. Its last report is that it writes no more.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::fmt;
use std::ops::Range;
use std::pin::pin;
use std::rc::Rc;

use futures_util::future::{Either, select};

use crate::base::config::Work;
use crate::base::ids::{GroupId, NodeId, SegmentId};
use crate::base::limits::{LEND_OUT_CHUNKS_MAX, WRITES_MAX};
use crate::base::log_target;
use crate::base::stats::LogThrottle;
use crate::base::wire::Body;
use crate::net::transport::{Peer, Transport};
use crate::store::segment::{
    ChunkSink, ChunkWriter, LentFile, Outline, VerifiedChunk, Want, WithBuffer, WriteError,
};
use crate::uring::{Core, MailReceiver, MailSender, Notify};

use super::failure::Failure;
use super::fetch::{unless_refused, unwritten};
use super::pace::Pacer;
use super::pieces::Piece;
use super::session::{Answers, Asker, Lane, Request, Sessions};

/// Request to another core to bring pieces of a segment. Dropping the request before the core has begun declines it.
pub struct HelpRequest {
    pub(super) source: NodeId,
    pub(super) peer: Peer,
    pub(super) group: GroupId,
    pub(super) work: Work,
    /// Rate limits of the owner, which also apply to the bytes that helping cores receive.
    pub(super) pacer: Pacer,
    pub(super) outline: Outline,
    /// Pieces that the core has to bring. When the sender is gone, no more pieces are wanted.
    pub(super) pieces: MailReceiver<Piece>,
    pub(super) news: MailSender<HelperEvent>,
}

/// Report of a helping core to the owner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum HelperEvent {
    /// The core may write from now on.
    Begun,
    /// A chunk of this size has arrived.
    Came { index: u32, bytes: u32, fate: ChunkOutcome },
    /// The core writes no more. The failure tells why, if the core could not go on.
    Over(Option<Failure>),
}

/// Result of one chunk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ChunkOutcome {
    /// The chunk was verified, and all of it is written.
    Written,
    /// The chunk has a wrong digest.
    Damaged,
    /// The disk refused the chunk, or one before it.
    Unwritten,
}

/// State of a core that helps the others of its node. The core works on one loan at a time, and only while it has
/// nothing to fetch itself.
#[derive(Default)]
pub struct Helper {
    is_busy: Option<Box<dyn Fn() -> bool>>,
    helps: Cell<bool>,
    stopped: Cell<bool>,
    changed: Notify,
}

/// Guard that marks the core as helping until it is dropped.
struct Helping<'a>(&'a Helper);

impl Drop for Helping<'_> {
    fn drop(&mut self) {
        self.0.helps.set(false);
        self.0.changed.notify();
    }
}

impl Helper {
    /// Creates a helper that helps no other core while `is_busy` returns true.
    #[must_use]
    pub fn unless(is_busy: impl Fn() -> bool + 'static) -> Self {
        Self { is_busy: Some(Box::new(is_busy)), ..Self::default() }
    }

    /// Whether the core would help now.
    #[must_use]
    pub fn is_free(&self) -> bool {
        !self.helps.get() && !self.stopped.get() && !self.is_busy()
    }

    fn is_busy(&self) -> bool {
        self.is_busy.as_ref().is_some_and(|is_busy| is_busy())
    }

    /// Helps until the owner wants no more, if the core is free.
    pub async fn help(self: Rc<Self>, loan: HelpRequest, transport: Transport) {
        if !self.is_free() || loan.news.try_send(HelperEvent::Begun).is_err() {
            return;
        }
        self.helps.set(true);
        let _helping = Helping(&self);
        let news = loan.news.clone();
        let failed = self.bring(loan, transport).await.err();
        let _the_owner_has_gone = news.send(HelperEvent::Over(failed)).await;
    }

    /// Refuses all further loans, and waits until everything that has begun is written.
    pub async fn stop(&self) {
        self.stopped.set(true);
        self.changed.notify();
        self.changed.until(|| (!self.helps.get()).then_some(())).await;
    }

    async fn bring(&self, loan: HelpRequest, transport: Transport) -> Result<(), Failure> {
        let HelpRequest { source, peer, group, work, pacer, outline, mut pieces, news } = loan;
        tracing::debug!(
            target: log_target::TRANSFER, segment = %outline, %source, "brings pieces for another core"
        );
        let want = outline.want();
        let file = LentFile::open(outline).await.map_err(|error| {
            let segment = want.id;
            tracing::warn!(
                target: log_target::TRANSFER, %error, %segment, "a helping core cannot open the staging file"
            );
            Failure::Disk
        })?;
        let lending = Rc::new(Lending { file, news, damage_told: LogThrottle::default() });
        let mut writer = ChunkWriter::new(Rc::clone(&lending), WRITES_MAX);
        let asked = Asked::default();
        let received = {
            // These counters are not read: `news` tells the owner how the loan ends.
            let sessions = Sessions::new(transport, group, pacer, Rc::default());
            let receive = async {
                let Request { asker, mut answers } =
                    sessions.request((source, Lane::Whole, work), peer).await?;
                // Answers may still be on their way when no more is wanted. The guard then ends the stream.
                let _middle = asker.or_hang_up();
                let ask = pin!(ask(&asker, &want, &asked));
                let take = pin!(take(want.id, source, &mut answers, &asked, &lending, &mut writer));
                select(ask, take).await.factor_first().0
            };
            let listen = pin!(async {
                while let Some(piece) = pieces.receive().await {
                    if self.is_busy() {
                        asked.is_all.set(true);
                    }
                    asked.put(piece);
                }
                Ok(())
            });
            let stop = pin!(async {
                self.changed.until(|| self.stopped.get().then_some(())).await;
                Ok(())
            });
            match select(pin!(receive), select(listen, stop)).await {
                Either::Left((failed, _)) => failed,
                Either::Right((ended, _)) => ended.factor_first().0,
            }
        };
        let finished = writer.finish().await;
        received.and_then(|()| finished.map_err(|error| unwritten(want.id, &error)))
    }
}

/// Ranges that a core has to bring: those to request, and those that were requested.
#[derive(Default)]
struct Asked {
    next: RefCell<VecDeque<Range<u32>>>,
    due: RefCell<VecDeque<Range<u32>>>,
    /// Whether the core takes no more pieces, because it has other work.
    is_all: Cell<bool>,
    changed: Notify,
}

impl Asked {
    /// Takes a piece, unless the core takes no more.
    fn put(&self, piece: Piece) {
        self.changed.notify();
        if self.is_all.get() {
            return;
        }
        self.next.borrow_mut().extend(piece);
        let next = self.next.borrow();
        let due = self.due.borrow();
        let chunks: u32 = next.iter().chain(&*due).map(|range| range.end - range.start).sum();
        assert!(chunks <= LEND_OUT_CHUNKS_MAX, "{chunks} chunks at a time: the owner gives fewer");
    }

    /// Returns the next range to request. Its chunks are due from now on.
    fn ask(&self) -> Option<Range<u32>> {
        let range = self.next.borrow_mut().pop_front()?;
        self.due.borrow_mut().push_back(range.clone());
        self.changed.notify();
        Some(range)
    }

    /// Returns the next due chunk. The inner option is none if the core has brought everything.
    fn first_due(&self) -> Option<Option<u32>> {
        let first = self.due.borrow().front().map(|range| range.start);
        let is_over = self.is_all.get() && self.next.borrow().is_empty();
        (first.is_some() || is_over).then_some(first)
    }

    /// Marks the first due chunk as received.
    fn came(&self) {
        let mut due = self.due.borrow_mut();
        if let Some(first) = due.front_mut() {
            first.start += 1;
        }
        due.pop_front_if(|first| first.start >= first.end);
    }
}

/// Requests the ranges that the core has to bring, while other chunks arrive.
async fn ask(asker: &Asker, want: &Want, asked: &Asked) -> Result<(), Failure> {
    loop {
        let range = asked.changed.until(|| asked.ask()).await;
        asker.ask(want, range, false).await?;
    }
}

/// Receives the chunks in the order in which they were requested.
async fn take(
    segment: SegmentId,
    source: NodeId,
    answers: &mut Answers,
    asked: &Asked,
    lending: &Lending,
    writer: &mut ChunkWriter<Lending>,
) -> Result<(), Failure> {
    // A chunk cannot be late before it was requested.
    while let Some(index) = asked.changed.until(|| asked.first_due()).await {
        let message = unless_refused(segment, writer, answers.receive()).await?;
        let Ok(Body::Chunk(chunk)) = message.decode() else { return Err(Failure::Corrupt) };
        let found = chunk.chunk;
        let Some(payload) = message.payload.filter(|_| found == index) else {
            tracing::warn!(
                target: log_target::TRANSFER,
                %segment,
                %source,
                expected = index,
                found,
                "received a chunk that was not requested"
            );
            return Err(Failure::Corrupt);
        };
        asked.came();
        let bytes = payload.filled().len();
        match lending.file.verify(index, payload) {
            Ok(chunk) => {
                if let Err(error) = writer.write(chunk).await {
                    lending.tell(index, bytes, ChunkOutcome::Unwritten).await;
                    return Err(unwritten(segment, &error));
                }
            }
            Err((error, _)) => {
                if lending.damage_told.is_due(Core::current().now()) {
                    tracing::warn!(
                        target: log_target::TRANSFER, %error, %segment, %source, "a chunk arrived damaged"
                    );
                }
                lending.tell(index, bytes, ChunkOutcome::Damaged).await;
            }
        }
    }
    Ok(())
}

/// Staging file of a loan. The result of each chunk is reported to the owner.
#[derive(Debug)]
struct Lending {
    file: LentFile,
    news: MailSender<HelperEvent>,
    damage_told: LogThrottle,
}

impl ChunkSink for Lending {
    fn accept(&self, _: &VerifiedChunk) -> Result<bool, WriteError> {
        Ok(true)
    }

    async fn put(self: Rc<Self>, chunk: VerifiedChunk) -> WithBuffer<WriteError> {
        let index = chunk.index();
        let (written, buffer) = self.file.write(chunk).await;
        let fate = if written.is_ok() { ChunkOutcome::Written } else { ChunkOutcome::Unwritten };
        self.tell(index, buffer.filled().len(), fate).await;
        (written, buffer)
    }
}

impl Lending {
    async fn tell(&self, index: u32, bytes: usize, fate: ChunkOutcome) {
        let bytes = u32::try_from(bytes).expect("a chunk's size fits");
        let _the_owner_has_gone = self.news.send(HelperEvent::Came { index, bytes, fate }).await;
    }
}

impl fmt::Debug for Helper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Helper(helps: {}, stopped: {})", self.helps.get(), self.stopped.get())
    }
}

impl fmt::Debug for HelpRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Loan({} from {})", self.outline, self.source)
    }
}

/// Compile-time check that a loan can pass between threads.
const _: fn() = || {
    fn passes_threads<T: Send>() {}
    passes_threads::<HelpRequest>();
};
