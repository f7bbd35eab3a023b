//! Writer's side of a tail: sends the engine's bytes to every replica, and knows what is durable.
//!
//! Each replica has a task and a stream of its own, so a slow one delays no other. The task reads the engine's file
//! from where the replica is. So the file is the backlog, whatever its size.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::{Either, select};

use crate::ids::{Incarnation, LogIndex, Nanos, NodeId};
use crate::limits::{
    TAIL_BEAT, TAIL_MARKS_MAX, TAIL_PIECE_BYTES, TAIL_REST, TAIL_SILENCE, TAIL_WINDOW_BYTES,
};
use crate::tail::{Ballot, History, Progress, Term};
use crate::transfer::Pacer;
use crate::transport::{Peer, Stream, StreamReceiver, StreamSender};
use crate::uring::{Buffer, Core, File, Priority, Task, timeout};
use crate::wire::{Body, Class, Purpose, Tail as Step, TailAnswer, TailStep};

use crate::shard::context::Inner;
use crate::shard::tail::receive::{encode_begin, work};
use crate::shard::tail::state::{Tail, disk};
use crate::shard::tail::types::{Advanced, MayWrite, TailError};

/// Writer of a tail on this node.
pub(super) struct Writing {
    pub(super) ballot: Ballot,
    pub(super) advanced: Arc<Advanced>,
    pub(super) progress: RefCell<Progress>,
    /// Number of bytes that somebody wants to be durable.
    pub(super) wanted: Cell<u64>,
    /// Reason why this node no longer writes.
    pub(super) ended: RefCell<Option<TailError>>,
    /// Number of seals that are under way. They need the writer, also after its engine has dropped it.
    pub(super) seals: Cell<u32>,
    /// Lengths that the engine has given, with their times.
    appended: RefCell<VecDeque<(u64, Nanos)>>,
    /// Incarnation in which each replica has answered last.
    met: RefCell<BTreeMap<NodeId, Incarnation>>,
    may_write: MayWrite,
}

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
    /// Number of bytes that were sent.
    at: Cell<u64>,
    /// Number of bytes that the replica has received.
    received: Cell<u64>,
    /// Length up to which the present pieces go. It was a length that the engine had given.
    target: Cell<u64>,
    /// Length for which a flush was requested last.
    synced: Cell<u64>,
    heard: Cell<Nanos>,
}

impl Writing {
    pub(super) fn new(ballot: Ballot, len: u64, may_write: MayWrite) -> Rc<Self> {
        Rc::new(Self {
            ballot,
            advanced: Advanced::at(len),
            progress: RefCell::default(),
            wanted: Cell::default(),
            ended: RefCell::default(),
            seals: Cell::default(),
            appended: RefCell::default(),
            met: RefCell::default(),
            may_write,
        })
    }

    /// Ends the writer. The first reason stays.
    pub(super) fn end(&self, why: TailError) {
        self.ended.borrow_mut().get_or_insert(why);
    }

    pub(super) fn is_over(&self) -> bool {
        self.ended.borrow().is_some()
    }

    /// Notes that the engine has cut its file.
    pub(super) fn is_cut(&self, len: u64) {
        self.advanced.set(len);
        self.appended.borrow_mut().retain(|(given, _)| *given <= len);
    }

    /// Returns the time at which the engine gave a length that covers the offset.
    fn appended_at(&self, offset: u64) -> Nanos {
        let appended = self.appended.borrow();
        let first = appended.get(appended.partition_point(|(len, _)| *len < offset));
        first.map_or_else(|| Core::current().now(), |(_, at)| *at)
    }
}

impl Tail {
    /// Takes over the length that the engine has given since.
    pub(super) fn take_advance(&self, writing: &Writing) {
        if let Err(refusal) = (writing.may_write)() {
            writing.end(refusal);
        }
        let (len, now) = (writing.advanced.take(), Core::current().now());
        let mut state = self.state.borrow_mut();
        if writing.is_over() || state.copy.promised != writing.ballot || len <= state.copy.history.len() {
            return;
        }
        state.copy.history.extend(len);
        state.marked(len, now);
        drop(state);
        let mut appended = writing.appended.borrow_mut();
        if appended.len() == TAIL_MARKS_MAX {
            appended.pop_front();
        }
        appended.push_back((len, now));
        drop(appended);
        self.changed.notify();
    }

    /// Returns the present history, if this writer still has the tail.
    fn history(&self, writing: &Writing) -> Option<History> {
        let state = self.state.borrow();
        let is_ours = state.copy.promised == writing.ballot && state.is_writer && !writing.is_over();
        is_ours.then(|| state.copy.history.clone())
    }
}

impl Inner {
    /// Replicates a tail until its writer ends.
    pub(super) async fn write_tail(self: Rc<Self>, tail: Rc<Tail>, writing: Rc<Writing>) {
        let core = Core::current();
        // This task ends by itself: a flush must not be cut short, or its record could overwrite a later one.
        drop(core.spawn(Priority::Urgent, Rc::clone(&self).sync_own(Rc::clone(&tail), Rc::clone(&writing))));
        let mut senders: BTreeMap<NodeId, Task<()>> = BTreeMap::new();
        while !self.stopped.get() && !writing.is_over() && !tail.is_gone.get() {
            tail.take_advance(&writing);
            // No handle is left: the engine has dropped the reply of the opening, or its word did not get through.
            if Arc::strong_count(&writing.advanced) == 1 && writing.seals.get() == 0 {
                break;
            }
            let members = self.members();
            for node in members.iter().copied().filter(|node| *node != self.node) {
                senders.entry(node).or_insert_with(|| {
                    let (tail, writing) = (Rc::clone(&tail), Rc::clone(&writing));
                    core.spawn(Priority::Urgent, Rc::clone(&self).send_to(tail, writing, node))
                });
            }
            senders.retain(|node, task| {
                let stays = members.contains(node);
                if !stays {
                    task.abort();
                }
                stays
            });
            writing.progress.borrow_mut().keep(|node| members.contains(&node));
            writing.met.borrow_mut().retain(|node, _| members.contains(node));
            self.count_voters(&writing);
            tail.changed.notify();
            let is_over = || (writing.is_over() || tail.is_gone.get()).then_some(());
            let _either = timeout(TAIL_BEAT, tail.changed.until(is_over)).await;
        }
        senders.values().for_each(Task::abort);
        writing.end(TailError::Stopped);
        tail.changed.notify();
    }

    /// Tells the writer whose copies count. A voter that has lost its disk has also forgotten which writers it refuses,
    /// so it counts only when it votes in its new incarnation.
    pub(super) fn count_voters(&self, writing: &Writing) {
        let met = writing.met.borrow();
        let found = |node: NodeId| if node == self.node { Some(&self.incarnation) } else { met.get(&node) };
        let voters = self.group().voters().into_iter().filter(|(node, voter)| found(*node) == Some(voter));
        writing.progress.borrow_mut().set_voters(voters.map(|(node, _)| node).collect());
    }

    /// Tells the writer how much of its own file is durable. The caller has the turn.
    pub(super) fn count_own(&self, tail: &Tail, writing: &Writing) {
        let state = tail.state.borrow();
        writing.progress.borrow_mut().has(
            self.node,
            state.copy.history.last().0,
            state.durable,
            state.durable,
        );
    }

    /// Makes the engine's file durable when somebody waits for that.
    async fn sync_own(self: Rc<Self>, tail: Rc<Tail>, writing: Rc<Writing>) {
        while !writing.is_over() {
            let due = || {
                let state = tail.state.borrow();
                let is_due = state.durable < writing.wanted.get().min(state.copy.history.len());
                (is_due || writing.is_over()).then_some(())
            };
            tail.changed.until(due).await;
            let _turn = tail.turn().await;
            if tail.history(&writing).is_none() {
                return;
            }
            if let Err(errno) = tail.flush().await {
                writing.end(disk(errno));
                return;
            }
            self.count_own(&tail, &writing);
            tail.changed.notify();
        }
    }

    /// Keeps a stream to one replica.
    async fn send_to(self: Rc<Self>, tail: Rc<Tail>, writing: Rc<Writing>, node: NodeId) {
        while !self.stopped.get() && !writing.is_over() {
            let address = self.addresses.borrow().get(&node).copied();
            if let Some(address) = address {
                let peer = Peer { node: Some(node), address };
                let opened =
                    self.transport.open_stream(peer, self.id.group(), Class::Tail, Purpose::Tail).await;
                if let Ok(stream) = opened {
                    writing.met.borrow_mut().insert(node, stream.peer().incarnation);
                    self.count_voters(&writing);
                    let pacer = &self.replication.options.serving;
                    send_all(&tail, &writing, (node, pacer), self.unsealed_to(&tail), stream).await;
                    writing.progress.borrow_mut().is_lost(node);
                }
            }
            let _either = timeout(TAIL_REST, tail.changed.until(|| writing.is_over().then_some(()))).await;
        }
    }
}

/// Sends a tail to a replica until the stream breaks, the engine cuts the file, or the writer ends.
async fn send_all(
    tail: &Tail,
    writing: &Writing,
    (node, pacer): (NodeId, &Pacer),
    unsealed_to: LogIndex,
    mut stream: Stream,
) -> Option<()> {
    let (history, file) = (tail.history(writing)?, tail.state.borrow().file.clone()?);
    let begin = Step {
        step: TailStep::Follow,
        sync: false,
        epoch: writing.ballot.epoch,
        at: unsealed_to.0,
        mark: 0,
        end: history.len(),
        age: 0,
        bytes: &encode_begin(&tail.path, &history),
    };
    stream.send(begin).await.ok()?;
    let first = timeout(TAIL_SILENCE, stream.receive()).await.ok()?.ok()?;
    let (received, durable) = heard(writing, &first.decode().ok()?)?;
    let (term, _) = history.last();
    let sending = Sending {
        term,
        at: Cell::new(received),
        received: Cell::new(received),
        target: Cell::new(received),
        synced: Cell::new(0),
        heard: Cell::new(Core::current().now()),
    };
    writing.progress.borrow_mut().has(node, term, received, durable);
    tail.changed.notify();
    let (sender, mut receiver) = stream.split();
    let sent = pin!(send_pieces(tail, writing, node, (&sending, &file, pacer), &sender));
    let heard = pin!(take_answers(tail, writing, node, &sending, &mut receiver));
    match select(sent, heard).await {
        Either::Left((done, _)) | Either::Right((done, _)) => done,
    }
}

/// Returns what a replica has received and made durable, or ends the writer if a later one has taken over.
fn heard(writing: &Writing, answer: &Body<'_>) -> Option<(u64, u64)> {
    let Body::TailReply(reply) = answer else { return None };
    if reply.answer == TailAnswer::Superseded && reply.epoch > writing.ballot.epoch {
        writing.end(TailError::Superseded { epoch: reply.epoch });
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
        tail.changed.notify();
    }
}

async fn send_pieces(
    tail: &Tail,
    writing: &Writing,
    node: NodeId,
    (sending, file, pacer): (&Sending, &File, &Pacer),
    sender: &StreamSender,
) -> Option<()> {
    let mut buffer = Buffer::heap(TAIL_PIECE_BYTES);
    let mut beat = Core::current().now();
    loop {
        let changed = tail.changed.notified();
        let history = tail.history(writing)?;
        if history.last().0 != sending.term {
            return None;
        }
        let now = Core::current().now();
        let is_idle = now.since(beat) >= TAIL_BEAT;
        let Some(piece) = next_piece(writing, node, sending, history.len(), is_idle) else {
            if now.since(sending.heard.get()) > TAIL_SILENCE {
                return None;
            }
            let _either = timeout(TAIL_BEAT, changed).await;
            continue;
        };
        if piece.bytes > 0 {
            pacer.of(work(history.len() - piece.at)).pass(piece.bytes).await;
        }
        let (count, back) = file.read_at(buffer, 0..piece.bytes, piece.at).await;
        buffer = back;
        let count = count.map_err(|errno| writing.end(disk(errno))).ok()?;
        // The engine may have cut its file. Until it has told that, the bytes may be missing.
        let is_cut = || tail.history(writing).is_none_or(|now| now.last().0 != sending.term).then_some(());
        if count < piece.bytes && timeout(TAIL_SILENCE, tail.changed.until(is_cut)).await.is_err() {
            let (expected, found) = (history.len(), piece.at + count as u64);
            writing.end(TailError::Short { expected, found });
        }
        if count < piece.bytes || is_cut().is_some() {
            return None;
        }
        let age = now.since(writing.appended_at(piece.at + piece.bytes as u64));
        let step = Step {
            step: TailStep::Append,
            sync: piece.sync,
            epoch: writing.ballot.epoch,
            at: piece.at,
            mark: piece.mark,
            end: piece.end,
            age: age.0,
            bytes: &buffer.memory()[..piece.bytes],
        };
        sender.send(step).await.ok()?;
        beat = now;
    }
}

/// Returns the next part to send, if one is due. Pieces end where the engine's appends end, so that a later writer
/// never begins with half of one.
fn next_piece(writing: &Writing, node: NodeId, sending: &Sending, len: u64, is_idle: bool) -> Option<Piece> {
    let at = sending.at.get();
    if at == sending.target.get() {
        sending.target.set(len);
    }
    let target = sending.target.get();
    let has_room = at.saturating_sub(sending.received.get()) < TAIL_WINDOW_BYTES;
    let bytes = if has_room { (target - at).min(TAIL_PIECE_BYTES as u64) } else { 0 };
    let to = at + bytes;
    // One flush is under way at a time. Appends that come meanwhile share the next one.
    let (_, durable) = writing.progress.borrow().of(node);
    let is_wanted = durable < writing.wanted.get().min(to);
    let sync = is_wanted && to == target && sending.synced.get() <= durable;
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
