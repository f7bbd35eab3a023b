//! Lending: other cores of the node or of the pull help to receive a large segment. They take pieces from its end,
//! while the owner core works from its front.
//!
//! Only the owner records the chunks that are present, each when the core that wrote it reports it. Only the owner
//! lands the segment. If a core does not bring its chunks, the owner requests them itself, once that core has reported
//! that it writes no more. `helper.rs` is the side of the other cores, and `pieces.rs` divides the chunks.

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::pin::pin;
use std::rc::Rc;

use futures_util::future::{Either, select, try_join};
use futures_util::stream::{self, StreamExt};

use crate::base::config::Work;
use crate::base::digest::chunk_count;
use crate::base::ids::NodeId;
use crate::base::limits::{
    LEND_CHUNKS_MIN, LEND_FAILED_PAUSE, LEND_NEWS_MAX, LEND_PAUSE, LEND_PIECE_CHUNKS_MIN, LEND_PIECES_MAX,
};
use crate::base::log_target;
use crate::base::stats::TransferStats;
use crate::store::segment::{Landing, Lent, Outline, Want};
use crate::uring::{Core, MailReceiver, MailSender, Notify, Permit, Priority, mailbox};

use super::failure::Failure;
use super::fetch::{Fetcher, Receiving, WHOLE, lacking, missing};
use super::helper::{ChunkOutcome, HelpRequest, HelperEvent};
use super::helpers::{Helpers, ReservedCore};
use super::pieces::{Piece, Pieces, chunks_of, size};
use super::share::wait;
use super::spread::Patience;

/// State of one segment that the owner's task shares with the tasks that follow the loans.
#[derive(Debug)]
struct SharedFetch {
    pieces: RefCell<Pieces>,
    /// Number of cores that help, or have not declined yet.
    others: Cell<u32>,
    /// Number of chunks that these cores were given and have not brought.
    out: Cell<u32>,
    changed: Notify,
}

/// Progress of one loan.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// The core has not answered.
    Offered,
    /// The core helps.
    Begun,
    /// The core never helped, or writes no more.
    Over,
}

/// Assignment of one core.
#[derive(Debug)]
struct AssignmentState {
    phase: Cell<Phase>,
    out: Cell<u32>,
    /// Whether the core is given no more pieces.
    is_recalled: Cell<bool>,
}

/// Owner's end of one loan. Dropping it recalls the loan.
struct Assignment<'a> {
    board: &'a SharedFetch,
    held: Rc<AssignmentState>,
    pieces: MailSender<Piece>,
}

impl Drop for Assignment<'_> {
    fn drop(&mut self) {
        self.held.is_recalled.set(true);
        self.board.changed.notify();
    }
}

impl SharedFetch {
    fn is_empty(&self) -> bool {
        self.pieces.borrow().left() == 0
    }

    fn put_out(&self, held: &AssignmentState, count: u32) {
        held.out.set(held.out.get() + count);
        self.out.set(self.out.get() + count);
    }

    fn put_back(&self, held: &AssignmentState, count: u32) {
        debug_assert!(held.out.get() <= self.out.get(), "the chunks of one core are among those of all");
        let count = count.min(held.out.get());
        held.out.set(held.out.get() - count);
        self.out.set(self.out.get() - count);
    }
}

/// Returns the number of chunks in a part of a segment.
fn count_of(want: &Want, part: &Range<u32>) -> u32 {
    part.end.min(chunk_count(want.len).unwrap_or_default()).saturating_sub(part.start)
}

/// Returns the chunks of `within` that come after the requested ones.
fn after_asked(within: &Range<u32>, asked: &Range<u32>) -> Range<u32> {
    asked.end.max(within.start)..within.end
}

fn others(hired: &[ReservedCore]) -> u32 {
    u32::try_from(hired.len()).expect("no more than LEND_CORES_MAX")
}

impl Fetcher {
    /// Reserves cores that help with a segment from its beginning: as many free ones as would have something to do.
    pub(super) fn hire(&self, want: &Want, own: &Range<u32>) -> Vec<ReservedCore> {
        let count = count_of(want, own);
        match self.helpers.as_ref().filter(|_| count >= LEND_CHUNKS_MIN) {
            // The owner takes two pieces, and leaves two for each of the others.
            Some(helpers) => helpers.hire((count / (2 * LEND_PIECE_CHUNKS_MIN)) as usize - 1),
            None => Vec::new(),
        }
    }

    /// Returns the range to request first: all of `own`, or only the first piece if other cores may help.
    pub(super) fn first_piece(&self, want: &Want, own: &Range<u32>, hired: &[ReservedCore]) -> Range<u32> {
        let count = count_of(want, own);
        match &self.helpers {
            Some(_) if count >= LEND_CHUNKS_MIN => {
                // A core may become free before everything has arrived.
                own.start..own.start + size(count, others(hired).max(1))
            }
            _ => own.clone(),
        }
    }

    /// Waits for a segment's turn at its source, which answers one request after the other. If all large segments were
    /// requested at once, other cores would help with the first one only. None would land before nearly all have
    /// arrived.
    pub(super) async fn turn(&self, want: &Want, source: (NodeId, Work)) -> Option<Permit> {
        if self.helpers.is_none() || count_of(want, &WHOLE) < LEND_CHUNKS_MIN {
            return None;
        }
        let turns = self.turns.of(source);
        turns.room().await;
        Some(turns.take())
    }

    /// Receives the missing chunks from the source, with the help of other cores if that is worth it. `asked` is
    /// requested already.
    pub(super) async fn receive_own(
        &self,
        from: &mut Receiving<'_>,
        within: Range<u32>,
        asked: Range<u32>,
    ) -> Result<(), Failure> {
        let hired = std::mem::take(&mut from.hired);
        let behind = after_asked(&within, &asked);
        let count = |part| lacking(from.landing, part);
        let is_worth_it = |_: &&Rc<Helpers>| count(&within) >= LEND_CHUNKS_MIN && count(&behind) > 0;
        let Some(helpers) = self.helpers.as_ref().filter(is_worth_it) else {
            drop(hired);
            return self.receive_alone(from, within, asked).await;
        };
        match from.landing.outline().await {
            Ok(outline) => {
                Box::pin(self.receive_lending(from, within, asked, helpers, hired, &outline)).await
            }
            Err(error) => {
                let segment = from.landing.want().id;
                tracing::warn!(
                    target: log_target::TRANSFER, %error, %segment, "no other core can help with a segment"
                );
                drop(hired);
                self.receive_alone(from, within, asked).await
            }
        }
    }

    async fn receive_alone(
        &self,
        from: &mut Receiving<'_>,
        within: Range<u32>,
        asked: Range<u32>,
    ) -> Result<(), Failure> {
        if !asked.is_empty() {
            self.receive_missing(from, asked, true).await?;
        }
        self.receive_missing(from, within, false).await
    }

    async fn receive_lending(
        &self,
        from: &mut Receiving<'_>,
        within: Range<u32>,
        asked: Range<u32>,
        helpers: &Rc<Helpers>,
        hired: Vec<ReservedCore>,
        outline: &Outline,
    ) -> Result<(), Failure> {
        let landing = from.landing;
        let source = from.source;
        let peer = from.peer;
        let work = from.work;
        let board = Rc::new(SharedFetch {
            pieces: RefCell::new(Pieces::new(missing(landing, &after_asked(&within, &asked)))),
            others: Cell::new(0),
            out: Cell::new(0),
            changed: Notify::default(),
        });
        let loan = |pieces, news| {
            let group = self.group;
            let pacer = self.pacer.clone();
            let outline = outline.clone();
            HelpRequest { source, peer, group, work, pacer, outline, pieces, news }
        };
        let line = async |hired: ReservedCore| {
            let given = self.give(landing, &board, hired, loan);
            let answered = || Some(given.held.phase.get()).filter(|phase| *phase != Phase::Offered);
            if board.changed.until(answered).await == Phase::Begun {
                given.feed().await;
            }
        };
        let begun = Core::current().now();
        let taken = {
            let is_empty = board.changed.until(|| board.is_empty().then_some(()));
            let more = stream::unfold((), async |()| Some((helpers.next().await, ())));
            let hired = stream::iter(hired).chain(more).take_until(is_empty);
            // The other cores are asked first, so that the owner leaves them something.
            let lines = pin!(hired.for_each_concurrent(None, line));
            let own = pin!(self.receive_front(from, asked, &board));
            match select(lines, own).await {
                Either::Right((Ok((count, is_damaged)), _lines)) => {
                    let now = Core::current().now();
                    let brought = pin!(board.changed.until(|| (board.out.get() == 0).then_some(())));
                    wait(brought, Patience::new(count, now.since(begun), now), landing).await;
                    Ok(is_damaged)
                }
                Either::Right((Err(failure), _lines)) => Err(failure),
                Either::Left(((), own)) => own.await.map(|(_, is_damaged)| is_damaged),
            }
        };
        // Every core that still has chunks to bring knows by now that they are not wanted any more.
        landing.returned().await;
        if taken? {
            return Err(Failure::Corrupt);
        }
        self.receive_missing(from, within, false).await
    }

    /// Receives the owner's pieces, and requests the next piece while one arrives. Returns the number of chunks, and
    /// whether one of them was damaged.
    async fn receive_front(
        &self,
        from: &mut Receiving<'_>,
        asked: Range<u32>,
        board: &SharedFetch,
    ) -> Result<(u32, bool), Failure> {
        let Receiving { asker, ref mut answers, source, landing, .. } = *from;
        let ask = async |piece: &Piece| {
            for range in piece {
                asker.ask(landing.want(), range.clone(), false).await?;
            }
            Ok(())
        };
        let next = || {
            let piece = board.pieces.borrow_mut().take_front(board.others.get().max(1));
            board.changed.notify();
            piece
        };
        let mut piece: Piece = missing(landing, &asked).collect();
        let mut unasked = Piece::new();
        if piece.is_empty() {
            piece = next();
            unasked.clone_from(&piece);
        }
        let mut count = 0;
        let mut is_damaged = false;
        while let (Some(first), Some(last)) = (piece.first(), piece.last()) {
            let within = first.start..last.end;
            let expected = chunks_of(&piece);
            let following = next();
            let ask = async {
                ask(&std::mem::take(&mut unasked)).await?;
                ask(&following).await
            };
            let receive = self.receive_chunks(answers, source, landing, &within, expected);
            let ((), damaged) = try_join(ask, receive).await?;
            count += expected;
            is_damaged |= damaged;
            piece = following;
        }
        Ok((count, is_damaged))
    }

    /// Lets another core write until it reports that it writes no more. Giving up the fetch does not end this
    /// permission.
    fn give<'a>(
        &self,
        landing: &Landing,
        board: &'a Rc<SharedFetch>,
        hired: ReservedCore,
        loan: impl FnOnce(MailReceiver<Piece>, MailSender<HelperEvent>) -> HelpRequest,
    ) -> Assignment<'a> {
        let phase = Cell::new(Phase::Offered);
        let out = Cell::new(0);
        let held = Rc::new(AssignmentState { phase, out, is_recalled: Cell::default() });
        let (pieces, taken) = mailbox(LEND_PIECES_MAX);
        let (news, told) = mailbox(LEND_NEWS_MAX);
        board.others.set(board.others.get() + 1);
        let lent = landing.lend();
        let loan = loan(taken, news);
        let source = loan.source;
        let stats = Rc::clone(&self.stats);
        hired.lend(loan);
        let hears = hear(lent, hired, told, Rc::clone(board), Rc::clone(&held), source, stats);
        drop(Core::current().spawn(Priority::Bulk, hears));
        Assignment { board, held, pieces }
    }
}

impl Assignment<'_> {
    /// Gives the core pieces until there are no more, and then waits for the chunks that it has to bring.
    async fn feed(self) {
        let Self { board, held, pieces } = &self;
        let is_over = || held.phase.get() == Phase::Over;
        while !is_over() {
            let piece = board.pieces.borrow_mut().take_back(board.others.get());
            let count = chunks_of(&piece);
            // In the end the owner requests the chunks that no core takes or brings.
            if count == 0 || pieces.try_send(piece).is_err() {
                break;
            }
            board.put_out(held, count);
            board.changed.notify();
            board.changed.until(|| (is_over() || held.out.get() <= count).then_some(())).await;
        }
        board.changed.until(|| (is_over() || held.out.get() == 0).then_some(())).await;
    }
}

/// Returns the core's first report, or none if the loan was recalled before.
async fn first_word(
    told: &mut MailReceiver<HelperEvent>,
    board: &SharedFetch,
    held: &AssignmentState,
) -> Option<HelperEvent> {
    let recalled = pin!(board.changed.until(|| held.is_recalled.get().then_some(())));
    if let Either::Left((news, _)) = select(pin!(told.receive()), recalled).await {
        return news;
    }
    // A core that has not begun by now cannot begin any more.
    if told.close_if_empty() { None } else { told.try_receive() }
}

/// Handles the reports on one loan to its end. The core stays reserved until then.
async fn hear(
    lent: Lent,
    hired: ReservedCore,
    mut told: MailReceiver<HelperEvent>,
    board: Rc<SharedFetch>,
    held: Rc<AssignmentState>,
    source: NodeId,
    stats: Rc<TransferStats>,
) {
    let mut is_over = false;
    let mut next = first_word(&mut told, &board, &held).await;
    while let Some(news) = next {
        match news {
            HelperEvent::Begun => held.phase.set(Phase::Begun),
            HelperEvent::Came { index, bytes, fate } => {
                came(&stats, source, bytes, fate);
                if fate == ChunkOutcome::Written {
                    lent.wrote(index);
                }
                board.put_back(&held, 1);
            }
            HelperEvent::Over(failed) => {
                is_over = true;
                if let Some(failure) = failed {
                    hired.rest(LEND_FAILED_PAUSE);
                    tracing::debug!(
                        target: log_target::TRANSFER,
                        %source,
                        failure = failure.word(),
                        "a core does not bring what it was lent"
                    );
                }
            }
        }
        board.changed.notify();
        next = if is_over { None } else { told.receive().await };
    }
    let has_begun = held.phase.replace(Phase::Over) == Phase::Begun;
    if !has_begun && !held.is_recalled.get() {
        hired.rest(LEND_PAUSE);
    }
    board.others.set(board.others.get() - 1);
    board.put_back(&held, held.out.get());
    if has_begun && !is_over {
        tracing::error!(
            target: log_target::TRANSFER,
            %source,
            "a core has ended that may be writing to a staging file: it does not land in this process"
        );
        lent.never_returned();
    } else {
        drop(lent);
    }
    board.changed.notify();
}

fn came(stats: &TransferStats, source: NodeId, bytes: u32, fate: ChunkOutcome) {
    stats.bytes_fetched.add(bytes.into());
    stats.peers.count(source, |peer| peer.bytes_fetched.add(bytes.into()));
    match fate {
        ChunkOutcome::Written => {
            stats.bytes_lent.add(bytes.into());
            stats.chunks_lent.add(1);
        }
        ChunkOutcome::Damaged => {
            stats.bytes_refetched.add(bytes.into());
            stats.chunks_refetched.add(1);
            stats.peers.count(source, |peer| peer.chunks_refetched.count());
        }
        ChunkOutcome::Unwritten => {}
    }
}
