//! Sends a writer's bytes to its replicas.
//!
//! Each replica has a task and a stream of its own, so a slow one delays no other. The task reads the engine's file
//! from where the replica is. So the file is the backlog, whatever its size.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;

use futures_util::future::select;

use super::mend::Backlog;
use super::receive::{encode_begin, work};
use super::state::{Tails, disk};
use super::tail::Tail;
use super::writing::Writing;
use crate::base::ids::{Nanos, NodeId};
use crate::base::limits::{
    TAIL_BEAT, TAIL_MAJORITY_DELAY, TAIL_PIECE_BYTES, TAIL_REST, TAIL_SILENCE, TAIL_WINDOW_BYTES,
};
use crate::base::wire::{Body, Tail as Step, TailAnswer, TailStep};
use crate::net::transfer::Pacer;
use crate::net::transport::{Stream, StreamReceiver, StreamSender};
use crate::shard::types::tail::TailError;
use crate::state::growing_rules::Term;
use crate::uring::{Buffer, Core, File, timeout};

/// Part of the file that is sent next.
struct Piece {
    at: u64,
    bytes: usize,
    /// Length that readers may see with it, or 0.
    mark: u64,
    end: u64,
    sync: bool,
}

/// Progress of one stream.
struct Sending {
    term: Term,
    backlog: Backlog,
    /// Number of bytes that were sent.
    at: Cell<u64>,
    /// Number of bytes that the replica has received.
    received: Cell<u64>,
    /// Length up to which the present pieces go. It was a length that the engine had given.
    target: Cell<u64>,
    /// Length for which a flush was requested last.
    synced: Cell<u64>,
    heard: Cell<Nanos>,
    /// Number of bytes that a majority has, as the replica was told last.
    told: Cell<Option<u64>>,
    /// Whether every append waits for a flush, as in an owned file.
    is_awaited: bool,
}

impl Tails {
    /// Keeps a stream to one replica.
    pub(super) async fn send_to(self: Rc<Self>, tail: Rc<Tail>, writing: Rc<Writing>, node: NodeId) {
        while !self.replica.is_stopped() && !writing.is_over() {
            let term = writing.progress.borrow().term();
            // A stream that begins after the seal could bring a copy back that has ended.
            if let Some(stream) = self.tail_stream(node).await.filter(|_| !writing.is_over()) {
                let incarnation = stream.peer().incarnation;
                if writing.met.borrow_mut().insert(node, incarnation) != Some(incarnation) {
                    // The bytes of an earlier incarnation went with its disk.
                    writing.progress.borrow_mut().keep(|other| other != node);
                    self.count_voters(&writing);
                }
                let pacer = &self.serving;
                send_all(&self, &tail, &writing, node, pacer, stream).await;
                writing.progress.borrow_mut().note_lost(node);
            }
            if writing.progress.borrow().term() == term {
                writing.reached.borrow_mut().remove(&node);
            }
            let is_due = || (writing.is_over() || writing.progress.borrow().term() != term).then_some(());
            let _either = timeout(TAIL_REST, tail.changed.until(is_due)).await;
        }
    }
}

/// Sends a tail to a replica until the stream breaks, the engine truncates the file, or the writer ends.
async fn send_all(
    tails: &Rc<Tails>,
    tail: &Rc<Tail>,
    writing: &Writing,
    node: NodeId,
    pacer: &Pacer,
    mut stream: Stream,
) -> Option<()> {
    let history = tail.history(writing)?;
    let file = tail.state.borrow().file.clone()?;
    let begin = encode_begin(&tail.path, &history);
    stream.send(writing.claim.get().step(TailStep::Follow, history.len(), &begin)).await.ok()?;
    let first = timeout(TAIL_SILENCE, stream.receive()).await.ok()?.ok()?;
    let (received, durable) = heard(writing, &first.decode().ok()?)?;
    writing.reached.borrow_mut().insert(node);
    let (term, _) = history.last();
    let sending = Sending {
        term,
        backlog: Backlog::of(tails, tail, writing, node, durable),
        at: Cell::new(received),
        received: Cell::new(received),
        target: Cell::new(received),
        synced: Cell::new(0),
        heard: Cell::new(Core::current().now()),
        told: Cell::new(None),
        is_awaited: tail.is_owned(),
    };
    writing.progress.borrow_mut().has(node, term, received, durable);
    tail.count_majority(writing);
    tail.changed.notify();
    let (sender, mut receiver) = stream.split();
    {
        let sent = pin!(send_pieces(tail, writing, node, &sending, &file, pacer, &sender));
        let heard = pin!(take_answers(tail, writing, node, &sending, &mut receiver));
        select(sent, heard).await;
    }
    let majority = sending.majority(writing).filter(|_| writing.is_over() && !writing.is_sealed.get())?;
    sender.send(sending.tell(majority, true)).await.ok()?;
    // The replica ends the stream. A stream that ended here first could lose the step.
    while receiver.receive().await.is_ok() {}
    Some(())
}

impl Sending {
    /// Returns the number of bytes that a majority has in this stream's term.
    fn majority(&self, writing: &Writing) -> Option<u64> {
        let (term, len) = writing.majority.get();
        (term == self.term).then_some(len)
    }

    /// Returns the step that tells the replica how much a majority has.
    fn tell(&self, majority: u64, is_last: bool) -> Step<'static> {
        self.told.set(Some(majority));
        let step = TailStep::Majority;
        let epoch = self.term.epoch;
        Step { step, sync: is_last, epoch, at: majority, mark: 0, end: 0, age: 0, bytes: b"" }
    }

    fn untold(&self, writing: &Writing) -> Option<u64> {
        self.majority(writing).filter(|majority| self.told.get() != Some(*majority))
    }
}

/// Returns what a replica has received and made durable, or notes that it has promised a later writer.
fn heard(writing: &Writing, answer: &Body<'_>) -> Option<(u64, u64)> {
    let Body::TailReply(reply) = answer else { return None };
    if reply.answer == TailAnswer::Superseded {
        writing.is_outbid_by(reply.epoch);
    }
    (reply.answer == TailAnswer::Done).then_some((reply.received, reply.durable))
}

async fn take_answers(
    tail: &Tail,
    writing: &Writing,
    node: NodeId,
    sending: &Sending,
    receiver: &mut StreamReceiver,
) -> Option<()> {
    loop {
        let message = receiver.receive().await.ok()?;
        let Some((received, durable)) = heard(writing, &message.decode().ok()?) else {
            tail.changed.notify();
            return None;
        };
        sending.received.set(received);
        sending.heard.set(Core::current().now());
        tail.history(writing)?;
        writing.progress.borrow_mut().has(node, sending.term, received, durable);
        tail.count_majority(writing);
        tail.changed.notify();
    }
}

async fn send_pieces(
    tail: &Tail,
    writing: &Writing,
    node: NodeId,
    sending: &Sending,
    file: &File,
    pacer: &Pacer,
    sender: &StreamSender,
) -> Option<()> {
    let mut buffer = Buffer::heap(TAIL_PIECE_BYTES);
    let mut beat = Core::current().now();
    let mut untold_since = None;
    loop {
        let changed = tail.changed.notified();
        let history = tail.history(writing)?;
        let has_all = writing.is_over() && sending.received.get() >= history.len();
        if history.last().0 != sending.term || has_all {
            return None;
        }
        let now = Core::current().now();
        let is_idle = now.since(beat) >= TAIL_BEAT;
        let Some(piece) = next_piece(writing, node, sending, history.len(), is_idle) else {
            if now.since(sending.heard.get()) > TAIL_SILENCE {
                return None;
            }
            // News of the majority travels with the next piece if one comes soon, which spares the replica a wake.
            match sending.untold(writing) {
                Some(majority) if now.since(*untold_since.get_or_insert(now)) >= TAIL_MAJORITY_DELAY => {
                    sender.send(sending.tell(majority, false)).await.ok()?;
                    untold_since = None;
                }
                Some(_) => drop(timeout(TAIL_MAJORITY_DELAY, changed).await),
                None => drop(timeout(TAIL_BEAT, changed).await),
            }
            continue;
        };
        if piece.bytes > 0 {
            pacer.of(work(history.len() - piece.at)).pass(piece.bytes).await;
            sending.backlog.may_send(piece.at + piece.bytes as u64).await.then_some(())?;
        }
        let (count, back) = tail.read_at(file, buffer, piece.bytes, piece.at).await;
        buffer = back;
        let count = count.map_err(|errno| writing.end(disk(errno))).ok()?;
        // The engine may have truncated its file. Until it has told that, the bytes may be missing.
        let is_truncated =
            || tail.history(writing).is_none_or(|now| now.last().0 != sending.term).then_some(());
        if count < piece.bytes && timeout(TAIL_SILENCE, tail.changed.until(is_truncated)).await.is_err() {
            let expected = history.len();
            let found = piece.at + count as u64;
            writing.end(TailError::Short { expected, found });
        }
        if count < piece.bytes || is_truncated().is_some() {
            return None;
        }
        let age = now.since(writing.appended_at(piece.at + piece.bytes as u64));
        let step = Step {
            step: TailStep::Append,
            sync: piece.sync,
            epoch: sending.term.epoch,
            at: piece.at,
            mark: piece.mark,
            end: piece.end,
            age: age.0,
            bytes: &buffer.memory()[..piece.bytes],
        };
        if let Some(majority) = sending.untold(writing) {
            sender.send(sending.tell(majority, false)).await.ok()?;
        }
        sender.send(step).await.ok()?;
        (beat, untold_since) = (now, None);
    }
}

/// Returns the next part to send, if one is due. Pieces end where the engine's appends end, so that a later writer
/// never begins with half of one.
fn next_piece(writing: &Writing, node: NodeId, sending: &Sending, len: u64, is_idle: bool) -> Option<Piece> {
    let at = sending.at.get();
    let (_, durable) = writing.progress.borrow().of(node);
    // One flush is under way at a time. Appends that come meanwhile share the next one, and its step if they wait.
    let is_flushing = sending.synced.get() > durable;
    let is_held = is_flushing && sending.is_awaited && len < at + TAIL_PIECE_BYTES as u64;
    if at == sending.target.get() && !is_held {
        sending.target.set(len);
    }
    let target = sending.target.get();
    let has_room = at.saturating_sub(sending.received.get()) < TAIL_WINDOW_BYTES;
    let bytes = if has_room { (target - at).min(TAIL_PIECE_BYTES as u64) } else { 0 };
    let to = at + bytes;
    let is_wanted = durable < writing.wanted.get().min(to);
    let sync = is_wanted && to == target && !is_flushing;
    if bytes == 0 && !sync && !is_idle {
        return None;
    }
    if sync {
        sending.synced.set(to);
    }
    sending.at.set(to);
    let mark = if to == target && bytes > 0 { to } else { 0 };
    let bytes = usize::try_from(bytes).expect("a piece fits the memory");
    Some(Piece { at, bytes, mark, end: len, sync })
}
