//! Replica's side of a tail: takes the steps of writers, one stream at a time.

use std::rc::Rc;

use super::state::Tails;
use super::tail::{Arriving, Tail};
use super::writing::Claim;
use crate::base::config::Work;
use crate::base::ids::{LogIndex, Nanos, NodeId};
use crate::base::limits::{
    PATH_BYTES_MAX, TAIL_ANSWER_DELAY, TAIL_EARLY_BYTES_MAX, TAIL_PIECE_BYTES, TAIL_SILENCE,
    TAIL_SYNC_INTERVAL, TAIL_WINDOW_BYTES,
};
use crate::base::wire::{Body, Reader, Tail as Step, TailAnswer, TailReply, TailStep, Writer};
use crate::net::transport::Stream;
use crate::state::growing_rules::{Ballot, History};
use crate::store::segment::{RelativePath, copy_start, growing};
use crate::uring::{Buffer, Core, Errno, Reach, Room, timeout};

/// Longest time for which a new writer's step waits until this node has applied what the writer has.
pub(super) const APPLIED_WITHIN: Nanos = Nanos::from_secs(1);

/// Answer to a step, with bytes of its own.
pub(super) struct Answer {
    pub(super) answer: TailAnswer,
    pub(super) epoch: u64,
    pub(super) received: u64,
    pub(super) durable: u64,
    pub(super) bytes: Vec<u8>,
}

/// State of one writer's stream.
struct Following {
    tail: Rc<Tail>,
    ballot: Ballot,
    /// History of the writer's file.
    writer: History,
    /// End of the bytes that have come on this stream.
    at: u64,
    /// Length of the writer's file when the stream began. A copy with as many bytes is no longer partial.
    whole_at: u64,
    /// Value of `State::rewrites` when the stream began. A later stream ends this one.
    number: u64,
    /// Number of bytes that a majority has, as the writer has told.
    majority: Option<u64>,
}

/// Answers of one stream. Small appends in quick succession share an answer, unless the writer waits for a flush.
#[derive(Default)]
struct Answers {
    /// Latest answer, if it was not sent. It covers all earlier ones.
    held: Option<Answer>,
    /// Time of the last answer that was sent, and the number of received bytes in it.
    sent: (Nanos, u64),
}

impl Answers {
    fn may_hold(&self, step: &Step<'_>, answer: &Answer, now: Nanos) -> bool {
        let (at, received) = self.sent;
        let is_plain = step.step == TailStep::Append && !step.sync && answer.answer == TailAnswer::Done;
        is_plain && now.since(at) < TAIL_ANSWER_DELAY && answer.received < received + TAIL_PIECE_BYTES as u64
    }

    async fn send(&mut self, stream: &Stream, answer: Answer) -> Option<()> {
        let Answer { answer, epoch, received, durable, bytes } = answer;
        (self.held, self.sent) = (None, (Core::current().now(), received));
        stream.send(TailReply { answer, epoch, received, durable, bytes: &bytes }).await.ok()
    }
}

impl Tails {
    /// Takes the steps of a writer on another node until its stream ends.
    pub async fn receive(self: Rc<Self>, node: NodeId, mut stream: Stream) {
        let mut following = None::<Following>;
        let mut heard = Core::current().now();
        let mut answers = Answers::default();
        while !self.replica.is_stopped() {
            let wait = if answers.held.is_some() { TAIL_ANSWER_DELAY } else { TAIL_SYNC_INTERVAL };
            let message = match timeout(wait, stream.receive()).await {
                Ok(Ok(message)) => message,
                Ok(Err(_)) => break,
                Err(_) if Core::current().now().since(heard) > TAIL_SILENCE => break,
                Err(_) => {
                    match answers.held.take() {
                        Some(held) => {
                            if answers.send(&stream, held).await.is_none() {
                                break;
                            }
                        }
                        None => flush_idle(following.as_ref(), false).await,
                    }
                    continue;
                }
            };
            heard = Core::current().now();
            let Ok(Body::Tail(step)) = message.decode() else { break };
            if step.step == TailStep::Append && !step.bytes.is_empty() {
                let pacer = &self.receiving;
                pacer.of(work(step.end.saturating_sub(step.at))).pass(step.bytes.len()).await;
            }
            let answer = self.take_step(node, &step, &mut following).await;
            match step.step == TailStep::Majority {
                true if step.sync => break,
                true => continue,
                false => {}
            }
            if answers.may_hold(&step, &answer, heard) {
                answers.held = Some(answer);
            } else if answers.send(&stream, answer).await.is_none() {
                break;
            }
        }
        flush_idle(following.as_ref(), !self.replica.is_stopped()).await;
    }

    async fn take_step(&self, node: NodeId, step: &Step<'_>, following: &mut Option<Following>) -> Answer {
        match step.step {
            TailStep::Promise | TailStep::Follow => {
                let Some((answer, begun)) = self.begin_steps(node, step).await else {
                    return Answer::refused();
                };
                *following = (answer.answer == TailAnswer::Done).then_some(begun);
                answer
            }
            TailStep::Append => match following {
                Some(following) => {
                    let room = self
                        .replica
                        .store
                        .space
                        .grant(Room::of_bytes(step.bytes.len() as u64), Reach::IntoReserve);
                    match room.await {
                        Ok(_room) => following.append(step).await,
                        Err(_) => Answer::refused(),
                    }
                }
                None => Answer::refused(),
            },
            // The step has no answer.
            TailStep::Majority => {
                if let Some(following) = following {
                    following.majority = Some(step.at);
                    if following.confirm() {
                        following.tail.changed.notify();
                    }
                }
                Answer::refused()
            }
            TailStep::Read => match following {
                Some(following) => following.read(step.at).await,
                None => Answer::refused(),
            },
            TailStep::Fetch => self.serve_range(step).await.map_or_else(Answer::refused, Answer::done),
            TailStep::Digest => Box::pin(self.serve_digest(step)).await.unwrap_or_else(Answer::refused),
            TailStep::Replace => Answer::of_step(Box::pin(self.take_replacement(step)).await),
            TailStep::Unconfirmed => Answer::of_step(Box::pin(self.take_unconfirmed(step)).await),
            TailStep::Confirmed => Answer::of_step(self.take_confirmed(step)),
            TailStep::AcceptLoss => match std::str::from_utf8(step.bytes) {
                Ok(path) if self.note_accepted_loss(path, step.epoch) => Answer::done(Vec::new()),
                Ok(_) | Err(_) => Answer::refused(),
            },
            TailStep::List => self.encode_tails(step.bytes).await.map_or_else(Answer::refused, Answer::done),
        }
    }

    /// Takes the first step of a writer. Returns `None` if the step is refused.
    async fn begin_steps(&self, node: NodeId, step: &Step<'_>) -> Option<(Answer, Following)> {
        let claim = Claim::of(node, step);
        let (path, writer) = decode_begin(step.bytes)?;
        let Claim { ballot, known, .. } = claim;
        let tail = match claim.id {
            LogIndex(0) => self.tail_for(&path, ballot, known).await?,
            _ => self.listed_for(&path, &claim).await?,
        };
        let turn = tail.turn().await;
        if tail.state.borrow().has_failed || tail.is_gone.get() || tail.keeps_engine_from(&claim).is_some() {
            return None;
        }
        // A writer of an earlier build names no index.
        let is_dated = known.0 > 0 && self.applied_to() >= known;
        let promised = tail.state.borrow().copy.promised;
        if ballot.epoch > promised.epoch || (ballot == promised && is_dated) {
            tail.is_dated.set(is_dated);
        }
        let done = match step.step == TailStep::Promise {
            true => self.promise(&tail, ballot).await,
            false => self.follow_writer(&tail, &claim, &writer).await,
        };
        let answer = done.ok()?;
        let number = tail.state.borrow().rewrites;
        let at = answer.received;
        let whole_at = writer.len();
        drop(turn);
        Some((answer, Following { tail, ballot, writer, at, whole_at, number, majority: None }))
    }

    /// Returns the copy for a writer of a listed file. Returns `None` if the file has ended.
    async fn listed_for(&self, path: &RelativePath, claim: &Claim) -> Option<Rc<Tail>> {
        let id = claim.id;
        let is_known =
            |tail: &Rc<Tail>| tail.id() == Some(id) && tail.state.borrow().copy.promised == claim.ballot;
        if let Some(tail) = self.get(path.as_str()).filter(is_known) {
            return Some(tail);
        }
        let is_applied = || (self.applied_to() >= claim.known).then_some(());
        timeout(APPLIED_WITHIN, self.replica.group().changed().until(is_applied)).await.ok()?;
        let file = self.entry_at(path.as_str()).filter(|file| file.id == id)?;
        self.listed_copy(&file).await.ok()?
    }

    /// Promises an epoch, and tells the writer what this node has. The caller has the turn.
    pub(super) async fn promise(&self, tail: &Tail, ballot: Ballot) -> Result<Answer, Errno> {
        let promised = tail.state.borrow_mut().copy.promise(ballot);
        if promised.is_err() {
            return Ok(Answer::of(tail, TailAnswer::Superseded));
        }
        tail.end_writer(ballot.epoch);
        tail.restore().await?;
        tail.claim_only_what_is_there().await?;
        tail.flush().await?;
        let mut answer = Answer::of(tail, TailAnswer::Done);
        let history = tail.state.borrow().copy.history.clone();
        history.write(&mut Writer::new(&mut answer.bytes)).map_err(|_| Errno::INVALID)?;
        answer.bytes.extend(tail.state.borrow().is_partial().then_some(1));
        Ok(answer)
    }

    /// Begins to follow a writer, with the bytes that both have. The caller has the turn.
    async fn follow_writer(&self, tail: &Tail, claim: &Claim, writer: &History) -> Result<Answer, Errno> {
        let ballot = claim.ballot;
        if tail.state.borrow().copy.clone().promise(ballot).is_err() {
            return Ok(Answer::of(tail, TailAnswer::Superseded));
        }
        if !tail.state.borrow().has_record() {
            // The record comes before the copy, because a start takes a copy without a record for a loss.
            self.promise(tail, ballot).await?;
        }
        tail.end_writer(ballot.epoch);
        tail.restore().await?;
        tail.claim_only_what_is_there().await?;
        let before = tail.state.borrow().copy.clone();
        let mut copy = before.clone();
        let Ok(common) = copy.follow(ballot, writer) else {
            return Ok(Answer::of(tail, TailAnswer::Superseded));
        };
        if !(claim.is_completion && tail.serves_as(writer)) {
            self.have_copy(tail, common).await?;
        }
        // After a broken connection, the writer goes on where it was, also within a long backlog.
        let (term, _) = writer.last();
        let coming = tail.state.borrow().coming.filter(|(from, of, _)| (*from, *of) == (ballot, term));
        let received = coming.map_or(common, |(_, _, at)| at.min(writer.len()).max(common));
        let is_truncated = before.history.len() > common;
        {
            let mut state = tail.state.borrow_mut();
            state.copy = copy;
            state.durable = state.durable.min(common);
            state.rewrites += 1;
            if common == writer.len() {
                state.set_partial(false);
            }
            if is_truncated {
                state.truncated_to(common);
            }
            state.heard = Some(Core::current().now());
        }
        tail.end_dispute();
        tail.flush().await?;
        let is_hashed = tail.state.borrow().hasher.as_ref().is_some_and(|hasher| hasher.len() == received);
        if !is_hashed && !claim.is_completion {
            tail.hash_again(self.replica.store.kernel(), received).await?;
        }
        Ok(Answer { received, ..Answer::of(tail, TailAnswer::Done) })
    }

    /// Sees to it that this node has a copy of its own in the private folder, and not the engine's file.
    pub(super) async fn have_copy(&self, tail: &Tail, common: u64) -> Result<(), Errno> {
        let (is_writer, old) = {
            let state = tail.state.borrow();
            (state.is_writer, state.file.clone())
        };
        if !is_writer && old.is_some() {
            return Ok(());
        }
        // An owned file has its name only for a seal. It loses the name when the record no longer needs it.
        let named = old.clone().filter(|_| tail.is_owned());
        if named.is_some() {
            tail.flush().await?; // The record may not know of the name yet.
        }
        tail.folder.remove(&tail.data()).await?;
        let new = tail.folder.create(&tail.data(), false, 0).await?;
        let common = if named.is_some() { tail.place().offset } else { common };
        if let Some(old) = old.filter(|_| common > 0) {
            copy_start(&old, &new, common).await.map_err(|error| error.errno)?;
        }
        new.sync_data().await?;
        tail.folder.sync().await?;
        {
            let mut state = tail.state.borrow_mut();
            (state.file, state.is_writer, state.hasher, state.coming) = (Some(new), false, None, None);
        }
        let Some(named) = named else { return Ok(()) };
        tail.flush().await?;
        growing::remove_growing(&self.replica.store, &named, &tail.path).await.map_err(|error| error.errno)
    }
}

/// Returns the kind of work of sending to a replica that lacks so many bytes. The limits on bytes per second have a
/// share for each kind.
pub(super) fn work(lacking: u64) -> Work {
    if lacking > TAIL_WINDOW_BYTES { Work::CatchUp } else { Work::Live }
}

/// Makes received bytes durable that no writer has waited for, and lets the copy rest.
async fn flush_idle(following: Option<&Following>, has_ended: bool) {
    let Some(following @ Following { tail, .. }) = following else { return };
    let _turn = tail.turn().await;
    let is_due = {
        let state = tail.state.borrow();
        state.durable != state.copy.history.len() && !state.is_writer && !state.has_failed
    };
    if (is_due && !tail.is_gone.get()) || (!following.is_over() && tail.may_rest(has_ended)) {
        let _logged = tail.flush().await;
    }
}

impl Answer {
    fn of(tail: &Tail, answer: TailAnswer) -> Self {
        let state = tail.state.borrow();
        let received = state.copy.history.len();
        let durable = state.durable;
        Self { answer, epoch: state.copy.promised.epoch, received, durable, bytes: Vec::new() }
    }

    pub(super) fn done(bytes: Vec<u8>) -> Self {
        Self { answer: TailAnswer::Done, bytes, ..Self::refused() }
    }

    fn of_step(taken: Option<()>) -> Self {
        taken.map_or_else(Self::refused, |()| Self::done(Vec::new()))
    }

    fn refused() -> Self {
        Self { answer: TailAnswer::Refused, epoch: 0, received: 0, durable: 0, bytes: Vec::new() }
    }
}

impl Following {
    /// Returns whether another stream or another writer has taken over.
    fn is_over(&self) -> bool {
        let state = self.tail.state.borrow();
        state.copy.promised != self.ballot || state.rewrites != self.number || self.tail.is_gone.get()
    }

    async fn append(&mut self, step: &Step<'_>) -> Answer {
        let _turn = self.tail.turn().await;
        if self.is_over() {
            return Answer::of(&self.tail, TailAnswer::Superseded);
        }
        if step.at != self.at {
            return Answer::refused();
        }
        let end = step.at + step.bytes.len() as u64;
        let len = self.tail.place().offset;
        let (term, start) = self.writer.last();
        let is_whole = end >= start && (end == len || (end > len && end == step.mark));
        self.show_early(step);
        let written = self.tail.write(step.at, step.bytes, (step.sync && is_whole).then_some(term)).await;
        self.tail.state.borrow_mut().arriving = None;
        let Ok(is_durable) = written else { return Answer::refused() };
        self.at += step.bytes.len() as u64;
        let now = Core::current().now();
        let is_flush_due = {
            let mut state = self.tail.state.borrow_mut();
            if let Some(hasher) = state.hasher.as_mut().filter(|hasher| hasher.len() == step.at) {
                hasher.update(step.bytes);
            }
            state.coming = Some((self.ballot, self.writer.last().0, self.at));
            state.heard = Some(now);
            state.end = state.end.max(step.end);
            if step.mark > state.copy.history.len() && step.mark == self.at {
                if step.mark > self.writer.len() {
                    self.writer.extend(step.mark);
                }
                state
                    .copy
                    .take(self.ballot, &self.writer.prefix(step.mark))
                    .expect("the promise was checked");
                if step.mark >= self.whole_at {
                    state.set_partial(false);
                }
                state.marked(step.mark, Nanos(now.0.saturating_sub(step.age)));
            }
            if is_durable {
                state.durable = end;
            }
            let is_behind = state.durable < state.copy.history.len();
            is_behind && (step.sync || now.since(state.flushed_at) >= TAIL_SYNC_INTERVAL)
        };
        self.confirm();
        if (is_flush_due || self.tail.may_rest(false)) && self.tail.flush_with(step.sync).await.is_err() {
            return Answer::refused();
        }
        self.tail.changed.notify();
        let mut answer = Answer::of(&self.tail, TailAnswer::Done);
        answer.received = self.at;
        answer
    }

    /// Passes on to the copy how much of it a majority has. Returns whether that is news.
    fn confirm(&self) -> bool {
        let majority = self.majority.filter(|_| !self.is_over());
        majority.is_some_and(|len| self.tail.state.borrow_mut().confirm(self.writer.last().0, len))
    }

    /// Offers a small, whole append to the readers while a worker writes it to the file.
    fn show_early(&self, step: &Step<'_>) {
        let mut state = self.tail.state.borrow_mut();
        let is_whole = step.at == state.copy.history.len() && step.mark == step.at + step.bytes.len() as u64;
        if !is_whole || !(1..=TAIL_EARLY_BYTES_MAX).contains(&step.bytes.len()) {
            return;
        }
        let mut history = self.writer.clone();
        history.extend(history.len().max(step.mark));
        let from = history.place(step.at);
        let to = history.place(step.mark);
        state.arriving = Some(Arriving { from, to, bytes: step.bytes.into(), rewrites: self.number });
        drop(state);
        self.tail.changed.notify();
    }

    /// Returns bytes of the copy for a new writer that has this node's promise.
    async fn read(&self, at: u64) -> Answer {
        let _turn = self.tail.turn().await;
        if self.is_over() {
            return Answer::of(&self.tail, TailAnswer::Superseded);
        }
        let (file, len) = {
            let state = self.tail.state.borrow();
            (state.file.clone(), state.copy.history.len())
        };
        let bytes = usize::try_from(len.saturating_sub(at)).unwrap_or(usize::MAX).min(TAIL_PIECE_BYTES);
        let Some(file) = file.filter(|_| bytes > 0) else { return Answer::refused() };
        let (count, buffer) = file.read_at(Buffer::heap(bytes), 0..bytes, at).await;
        if count != Ok(bytes) {
            return Answer::refused();
        }
        Answer { bytes: buffer.memory()[..bytes].to_vec(), ..Answer::of(&self.tail, TailAnswer::Done) }
    }
}

/// Returns the bytes of the first step: the path, and the history of the writer's file.
pub(super) fn encode_begin(path: &RelativePath, history: &History) -> Vec<u8> {
    let mut out = Vec::with_capacity(256);
    let mut writer = Writer::new(&mut out);
    writer.bytes(path.as_str().as_bytes(), PATH_BYTES_MAX).expect("a path has a bounded length");
    history.write(&mut writer).expect("a history has a bounded number of terms");
    out
}

pub(super) fn decode_begin(bytes: &[u8]) -> Option<(RelativePath, History)> {
    let mut reader = Reader::new(bytes);
    let path = std::str::from_utf8(reader.bytes(PATH_BYTES_MAX).ok()?).ok()?;
    let path = RelativePath::parse(path).ok()?;
    let history = History::read(&mut reader).ok()?;
    reader.finish().is_ok().then_some((path, history))
}
