//! Verifies the records in the copy of a log's growing file, and repairs damaged ones from other members.
//!
//! Two copies have the same bytes as far as their histories agree. So any member may serve a range, and the checksums
//! of the records tell whether its bytes are sound.

use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;

use super::receive::{Answer, decode_begin, encode_begin};
use super::state::{AGAIN, Tails};
use super::tail::Tail;
use super::witness::SPAN_BYTES;
use super::writing::Writing;
use crate::base::ids::{Nanos, NodeId};
use crate::base::limits::{CHUNK_BYTES, TAIL_PIECE_BYTES};
use crate::base::log_target;
use crate::base::problems::{Action, Problem, ProblemKind, advice};
use crate::base::wire::{Body, Tail as Step, TailAnswer, TailReply, TailStep};
use crate::net::transport::Stream;
use crate::state::growing_rules::{History, Records, RecordsStop, is_log_file};
use crate::uring::{Buffer, Errno, Priority, Task, sleep, timeout, yield_now};

/// Longest time for one answer of a member.
const ANSWER: Nanos = Nanos::from_secs(2);
/// Number of bytes of a backlog that are compared at a time. They stay in the page cache until they are sent.
const COMPARED_BYTES: u64 = 4 * SPAN_BYTES;

/// Copy of a log's file whose records are all sound.
#[derive(Clone, Copy, Debug)]
pub struct CheckedLog {
    /// Number of bytes.
    pub len: u64,
    /// Whether the file has its end mark.
    pub is_ended: bool,
}

/// Reason why the copy of a log's file is not known to be sound.
#[derive(Clone, Debug)]
pub enum LogUnchecked {
    /// No member that answers has a sound copy of a record.
    Damaged {
        /// Offset of the record.
        offset: u64,
    },
    /// The disk refuses the sound bytes.
    Disk {
        /// Reason.
        why: String,
    },
    /// This node has no such copy, or no longer.
    Gone,
}

/// Bytes that a replica lacks when its stream begins. They are verified or compared just before they are sent.
pub(super) struct Backlog {
    tails: Rc<Tails>,
    tail: Rc<Tail>,
    replica: NodeId,
    /// Offset up to which the bytes are verified or compared.
    sound: Cell<u64>,
    end: u64,
}

impl Tails {
    /// Verifies this node's copy of a log's growing file, and repairs it.
    ///
    /// # Errors
    /// A record cannot be repaired, which is a problem from then on. Or the copy has ended.
    pub async fn check_log(&self, path: &str) -> Result<CheckedLog, LogUnchecked> {
        let tail = self.get(path).ok_or(LogUnchecked::Gone)?;
        Box::pin(self.check_copy(&tail)).await
    }

    /// Verifies and repairs a copy if its file is one of a log. The task returns whether the copy is sound. It goes on
    /// when its handle is dropped, because a write must not be interrupted.
    pub(super) fn spawn_check(self: &Rc<Self>, tail: &Rc<Tail>) -> Task<bool> {
        let tails = Rc::clone(self);
        let tail = Rc::clone(tail);
        let check = async move { !is_log_file(tail.path.as_str()) || tails.check_copy(&tail).await.is_ok() };
        self.replica.spawn_to_end(Priority::Urgent, check)
    }

    /// Returns the bytes of the answer to `TailStep::Fetch`.
    pub(super) async fn serve_range(&self, step: &Step<'_>) -> Option<Vec<u8>> {
        let (path, history) = decode_begin(step.bytes)?;
        let tail = self.get(path.as_str())?;
        let _turn = tail.turn().await;
        let common = tail.state.borrow().copy.history.common(&history);
        let bytes = common.min(step.end).checked_sub(step.at)?.min(TAIL_PIECE_BYTES as u64);
        read(&tail, step.at, usize::try_from(bytes).ok()?).await.filter(|_| !tail.is_gone.get())
    }

    /// Writes sound bytes over damaged ones, durably. The caller has the turn.
    pub(super) async fn overwrite(&self, tail: &Tail, at: u64, sound: &[u8]) -> Result<(), Errno> {
        let file = tail.state.borrow().file.clone().ok_or(Errno::IO)?;
        // The hasher may have read the damaged bytes.
        tail.state.borrow_mut().hasher = None;
        let written = file.write_at(Buffer::from_bytes(sound), 0..sound.len(), at).await.0;
        tail.note("repaired", &written);
        written.and(tail.flush().await)?;
        // The flush has taken the place of one that the writer may wait for.
        if let Some(writing) = tail.live_writer() {
            self.count_own(tail, &writing);
            tail.changed.notify();
        }
        Ok(())
    }

    async fn check_copy(&self, tail: &Tail) -> Result<CheckedLog, LogUnchecked> {
        let mut history = tail.state.borrow().copy.history.clone();
        let mut from = 0;
        let mut mended = None;
        loop {
            let (at, is_ended) = scan(tail, from..history.len(), history.len()).await;
            if at == history.len() {
                tail.damage.clear();
                return Ok(CheckedLog { len: at, is_ended });
            }
            let sound = self.fetch_sound(tail, &history, at).await;
            if sound.is_none() {
                // The others may have ended their copies for an entry that is yet to come.
                let _without_a_leader = self.replica.group().read_barrier(ANSWER).await;
            }
            let _turn = tail.turn().await;
            let now = tail.state.borrow().copy.history.clone();
            if tail.is_gone.get() || tail.state.borrow().file.is_none() {
                return Err(LogUnchecked::Gone);
            }
            if now.common(&history) < history.len() {
                (history, from, mended) = (now, 0, None); // A later writer has replaced bytes.
                continue;
            }
            let Some(sound) = sound.filter(|_| mended != Some(at)) else {
                return Err(self.report_damage(tail, at));
            };
            let refused = |errno| LogUnchecked::Disk { why: format!("repairing {}: {errno}", tail.path) };
            self.overwrite(tail, at, &sound).await.map_err(refused)?;
            tracing::warn!(
                target: log_target::GROWING,
                shard = %self.replica.id, path = %tail.path, offset = at,
                "a damaged record of a log is repaired"
            );
            (from, mended) = (at, Some(at));
        }
    }

    fn report_damage(&self, tail: &Tail, offset: u64) -> LogUnchecked {
        let message = format!(
            "the record of a log at offset {offset} is damaged, and no member that answers has a sound copy"
        );
        let remedy = advice!(
            "start the nodes that are down, and open the log again; {} gives the file's records up",
            Action::RemoveTail
        );
        let problem = Problem::advising(ProblemKind::FileDamaged, message, remedy);
        tail.damage.set([problem.in_shard(self.replica.id).at_path(tail.path.as_str())]);
        LogUnchecked::Damaged { offset }
    }

    /// Returns sound records that begin at an offset, from the first member that has them.
    async fn fetch_sound(&self, tail: &Tail, history: &History, at: u64) -> Option<Vec<u8>> {
        let begin = encode_begin(&tail.path, history);
        for node in self.replica.members().into_iter().filter(|node| *node != self.replica.node) {
            if let Some(sound) = self.fetch_from(node, &begin, at, history.len()).await {
                return Some(sound);
            }
        }
        None
    }

    async fn fetch_from(&self, node: NodeId, begin: &[u8], from: u64, end: u64) -> Option<Vec<u8>> {
        let mut stream = timeout(ANSWER, self.tail_stream(node)).await.ok()??;
        let mut bytes = Vec::new();
        loop {
            let at = from + bytes.len() as u64;
            let reply = ask_range(&mut stream, TailStep::Fetch, at..end, begin).await?;
            let is_within = (1..=end - at).contains(&(reply.bytes.len() as u64));
            if reply.answer != TailAnswer::Done || !is_within {
                return None;
            }
            bytes.extend_from_slice(&reply.bytes);
            match Records::of(&bytes) {
                Records { len: 0, stop: RecordsStop::Damaged } => return None,
                Records { len: 0, stop: RecordsStop::Short(_) } => {}
                records => {
                    bytes.truncate(records.sound());
                    return Some(bytes);
                }
            }
        }
    }
}

impl Backlog {
    /// Returns the bytes of a copy that follow the first `durable` ones of a replica.
    pub(super) fn of(
        tails: &Rc<Tails>,
        tail: &Rc<Tail>,
        writing: &Writing,
        replica: NodeId,
        durable: u64,
    ) -> Self {
        let end = if is_log_file(tail.path.as_str()) { tail.place().offset } else { writing.aged.get() };
        Self { tails: Rc::clone(tails), tail: Rc::clone(tail), replica, sound: Cell::new(durable), end }
    }

    /// Returns whether the bytes up to an offset may be sent. Damaged ones are repaired first.
    pub(super) async fn may_send(&self, to: u64) -> bool {
        let to = to.min(self.end);
        while self.sound.get() < to {
            let checked = match is_log_file(self.tail.path.as_str()) {
                true => Box::pin(self.verify(to)).await,
                false => Box::pin(self.compare()).await,
            };
            let Some(sound) = checked else {
                sleep(AGAIN).await;
                return false;
            };
            self.sound.set(sound);
        }
        true
    }

    /// Verifies the records up to an offset at least. Returns the end of the sound ones.
    async fn verify(&self, to: u64) -> Option<u64> {
        let (sound, _) = scan(&self.tail, self.sound.get()..to, self.end).await;
        if sound >= to { Some(sound) } else { self.tails.spawn_check(&self.tail).await?.then_some(self.end) }
    }

    /// Compares the next bytes with the other copies. Returns their end.
    async fn compare(&self) -> Option<u64> {
        let end = self.end.min(self.sound.get() + COMPARED_BYTES);
        self.tails.spawn_comparison(&self.tail, self.replica, self.sound.get()..end).await?
    }
}

/// Takes a step that names a range of a copy. Returns `None` if the member does not answer in time.
pub(super) async fn ask_range(
    stream: &mut Stream,
    step: TailStep,
    Range { start: at, end }: Range<u64>,
    bytes: &[u8],
) -> Option<Answer> {
    let exchange = async {
        stream.send(Step { step, sync: false, epoch: 0, at, mark: 0, end, age: 0, bytes }).await.ok()?;
        stream.receive().await.ok()
    };
    let message = timeout(ANSWER, exchange).await.ok()??;
    let Body::TailReply(TailReply { answer, epoch, received, durable, bytes }) = message.decode().ok()?
    else {
        return None;
    };
    Some(Answer { answer, epoch, received, durable, bytes: bytes.to_vec() })
}

/// Returns the offset up to which the records that begin in a range are sound, and whether the end mark is among them.
/// The copy ends at `len` with a whole record, so an incomplete or unreadable one is damage too.
async fn scan(tail: &Tail, Range { start: mut at, end }: Range<u64>, len: u64) -> (u64, bool) {
    // After a failed read only single records are read, which finds the one that the disk has lost.
    let mut needed = 1;
    let mut ahead = CHUNK_BYTES;
    while let Some(left) =
        usize::try_from(len.saturating_sub(at)).ok().filter(|left| at < end && *left >= needed)
    {
        let Some(bytes) = read(tail, at, needed.max(ahead).min(left)).await else {
            if std::mem::take(&mut ahead) == 0 {
                break;
            }
            continue;
        };
        let records = Records::of(&bytes);
        at += records.sound() as u64;
        match records.stop {
            RecordsStop::Short(bytes) => needed = bytes,
            RecordsStop::End => return (at, true),
            RecordsStop::Damaged => break,
        }
        yield_now().await;
    }
    (at, false)
}

/// Returns bytes of a copy, if it can read all of them.
pub(super) async fn read(tail: &Tail, at: u64, bytes: usize) -> Option<Vec<u8>> {
    let file = tail.state.borrow().file.clone().filter(|_| bytes > 0)?;
    let (count, buffer) = tail.read_at(&file, Buffer::heap(bytes), bytes, at).await;
    (count == Ok(bytes)).then(|| buffer.memory()[..bytes].to_vec())
}
