//! Compares the copy of a `Tail` with those of other members, because its bytes have no checksums.
//!
//! Two copies have the same bytes as far as their histories agree. So the members hash a span of these bytes, and the
//! digests are their votes. Where votes differ, the span shrinks to single pieces and all members are asked. The bytes
//! of more than half of the votes then replace the others. Without such a majority the comparison fails.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;

use futures_util::future::join;
use futures_util::stream::{FuturesUnordered, StreamExt};

use super::elect::{ANSWER, Best, LINGER, no_quorum};
use super::mend::{ask_range, read};
use super::receive::{Answer, decode_begin, encode_begin};
use super::state::{Tails, disk, unopened};
use super::tail::{Dispute, Tail};
use super::writing::Writing;
use crate::base::broken::{self, Broken};
use crate::base::digest::{Kernel, TreeHasher};
use crate::base::ids::{Digest, Nanos, NodeId};
use crate::base::limits::{CHUNK_BYTES, TAIL_PIECE_BYTES, TAIL_REST};
use crate::base::log_target;
use crate::base::problems::{Action, Problem, ProblemKind, advice};
use crate::base::wire::{Tail as Step, TailAnswer, TailStep};
use crate::net::transport::Stream;
use crate::shard::types::tail::TailError;
use crate::state::growing_rules::{History, is_log_file};
use crate::uring::{Buffer, Core, Priority, Task, deadline, sleep, timeout, yield_now};

/// Number of bytes that one digest covers at most. A slow disk reads them within the time for an answer.
pub(super) const SPAN_BYTES: u64 = 4 * CHUNK_BYTES as u64;
const PIECE_BYTES: u64 = TAIL_PIECE_BYTES as u64;
/// Time for the first answer of a member that nothing has heard of. A dead node delays an opening by that much.
const UNHEARD_ANSWER: Nanos = Nanos::from_millis(500);
/// Time after which the comparison of a backlog lets a piece go. The replica would end a stream that stays silent.
const BACKLOG_TIME: Nanos = Nanos::SECOND;

/// Comparison that is under way.
struct Comparison<'a> {
    tails: &'a Tails,
    tail: &'a Tail,
    history: History,
    /// Path and history, as each step names them.
    begin: Vec<u8>,
    /// Whether the members know the steps `Digest` and `Replace`. Otherwise they send their bytes.
    has_new_steps: bool,
    /// Offset from which an opening has just fetched the bytes, which are no vote. An opening has the turn.
    fetched_from: Option<u64>,
    /// Members that are asked, with their streams once these are open.
    asked: BTreeMap<NodeId, Option<Stream>>,
    /// Members that were slower than two equal votes. They are asked again when their votes matter.
    slow: BTreeSet<NodeId>,
    /// Members that have to answer for bytes with fewer than two votes.
    needed: BTreeSet<NodeId>,
    /// Whether all members were asked for a second vote, and whether they were asked about a difference.
    has_asked_all: bool,
    has_settled: bool,
    /// Members that are asked only because bytes have a single vote.
    unheard: BTreeSet<NodeId>,
}

/// Digests of one span.
struct Votes {
    span: Range<u64>,
    /// Digest of this node's bytes, unless it cannot read them.
    own: Option<Digest>,
    is_own_counted: bool,
    others: BTreeMap<NodeId, Digest>,
    /// Number of silent members whose copies were part of a dispute about these bytes.
    disputing: usize,
}

impl Tails {
    /// Compares the copy with which a new writer goes on. The copy had only the first `own` bytes before the opening.
    /// The caller has the turn, so the comparison gives way to a later opening.
    pub(super) async fn compare_opened(
        &self,
        tail: &Tail,
        best: &Best,
        own: u64,
        epoch: u64,
    ) -> Result<(), TailError> {
        if is_log_file(tail.path.as_str()) {
            return Ok(());
        }
        let mut comparison = Comparison::new(self, tail, best.history.clone(), best.answered.clone());
        comparison.fetched_from = Some(own);
        comparison.needed = best.answered.clone();
        let is_outbid = || self.entry_at(tail.path.as_str()).is_some_and(|file| file.epoch > epoch);
        if comparison.run(0..best.history.len(), is_outbid).await? < best.history.len() && is_outbid() {
            return Err(no_quorum(1, 2));
        }
        tail.end_dispute();
        Ok(())
    }

    /// Compares a writer's whole file before its seal. Waits for silent voters for a time.
    pub(super) async fn compare_sealed(
        &self,
        tail: &Tail,
        writing: &Writing,
        within: Nanos,
    ) -> Result<(), TailError> {
        let until = Core::current().now().plus(within);
        while !is_log_file(tail.path.as_str()) && !writing.is_over() {
            let history = tail.state.borrow().copy.history.clone();
            let range = 0..history.len();
            let mut comparison = Comparison::new(self, tail, history, self.replica.members());
            comparison.needed.extend(writing.voters().iter().map(|(node, _)| *node));
            match comparison.run_for(writing, range, || false).await {
                Err(TailError::NoQuorum { .. }) if Core::current().now() < until => sleep(TAIL_REST).await,
                done => return done.map(drop),
            }
        }
        Ok(())
    }

    /// Compares bytes that a replica lacks. The task returns the offset up to which they may be sent. It goes on when
    /// its handle is dropped, because a write must not be interrupted.
    pub(super) fn spawn_comparison(
        self: &Rc<Self>,
        tail: &Rc<Tail>,
        to: NodeId,
        range: Range<u64>,
    ) -> Task<Option<u64>> {
        let tails = Rc::clone(self);
        let tail = Rc::clone(tail);
        self.replica.spawn_to_end(Priority::Urgent, async move {
            // After a seal, the replica checks its copy against the segment's root.
            let Some(writing) = tail.live_writer() else { return Some(range.end) };
            let history = tail.state.borrow().copy.history.clone();
            let end = range.end.min(history.len());
            let until = Core::current().now().plus(BACKLOG_TIME);
            let others = &*writing.reached.borrow() - &BTreeSet::from([to]);
            let comparison = Comparison::new(&tails, &tail, history, others);
            let is_late = || Core::current().now() >= until;
            let reached = comparison.run_for(&writing, range.start..end, is_late).await.ok()?;
            Some(if reached < end { reached } else { range.end })
        })
    }

    /// Answers `TailStep::Digest`. It does not take the turn, so that appends go on.
    pub(super) async fn serve_digest(&self, step: &Step<'_>) -> Option<Answer> {
        let (path, history) = decode_begin(step.bytes)?;
        let tail = self.get(path.as_str())?;
        let end = tail.common(&history).min(step.end).min(step.at.saturating_add(SPAN_BYTES));
        let digest = digest_of(self.replica.store.kernel(), &tail, step.at..end).await?;
        let bytes = digest.0.to_vec();
        (tail.common(&history) >= end).then(|| Answer { received: end, ..Answer::done(bytes) })
    }

    /// Takes `TailStep::Replace`.
    pub(super) async fn take_replacement(&self, step: &Step<'_>) -> Option<()> {
        let count =
            usize::try_from(step.end.checked_sub(step.at).filter(|count| *count <= PIECE_BYTES)?).ok()?;
        let (begin, sound) = step.bytes.split_at(step.bytes.len().checked_sub(count)?);
        let (path, history) = decode_begin(begin)?;
        let tail = self.get(path.as_str())?;
        let _turn = tail.turn().await;
        (tail.common(&history) >= step.end).then_some(())?;
        self.replace_bytes(&tail, step.at, sound).await.ok()
    }

    /// Replaces bytes of a copy, and keeps the former ones in the quarantine. The caller has the turn.
    async fn replace_bytes(&self, tail: &Tail, at: u64, sound: &[u8]) -> Result<(), TailError> {
        if let Some(odd) = read(tail, at, sound.len()).await {
            let kept = self.replica.store.quarantine.keep_outvoted(&tail.path, at, &odd).await;
            tail.note("repaired", &kept);
            kept.map_err(unopened)?;
        }
        // The write would extend a file that its engine has truncated.
        if !has_bytes(tail, at + sound.len() as u64).await? {
            return Ok(());
        }
        tail.mended_to.update(|end| end.max(at + sound.len() as u64));
        self.overwrite(tail, at, sound).await.map_err(unopened)?;
        tracing::warn!(
            target: log_target::GROWING,
            shard = %self.replica.id, path = %tail.path, offset = at, bytes = sound.len(),
            "bytes of a growing file differed from the other copies; they are replaced, and kept in the quarantine"
        );
        Ok(())
    }
}

impl<'a> Comparison<'a> {
    fn new(
        tails: &'a Tails,
        tail: &'a Tail,
        history: History,
        first: impl IntoIterator<Item = NodeId>,
    ) -> Self {
        let mut comparison = Self {
            tails,
            tail,
            begin: encode_begin(&tail.path, &history),
            history,
            has_new_steps: tails.replica.has_new_formats(),
            fetched_from: None,
            asked: BTreeMap::new(),
            slow: BTreeSet::new(),
            needed: BTreeSet::new(),
            has_asked_all: false,
            has_settled: false,
            unheard: BTreeSet::new(),
        };
        comparison.ask_too(first);
        comparison
    }

    fn ask_too(&mut self, nodes: impl IntoIterator<Item = NodeId>) {
        for node in nodes.into_iter().filter(|node| *node != self.tails.replica.node) {
            self.asked.entry(node).or_default();
        }
    }

    /// Asks the members that were too late for the election or the writer. Returns whether there are any, once.
    fn ask_unheard(&mut self) -> bool {
        if std::mem::replace(&mut self.has_asked_all, true) || broken::is(Broken::LateCopyUnasked) {
            return false;
        }
        self.unheard = self.tails.replica.members().into_iter().collect();
        self.unheard.retain(|node| !self.asked.contains_key(node) && *node != self.tails.replica.node);
        self.ask_too(self.unheard.clone());
        !self.unheard.is_empty()
    }

    fn ask_slow(&mut self) {
        let slow = std::mem::take(&mut self.slow);
        self.ask_too(slow);
    }

    /// Compares a range, and ends the writer if no majority tells the right bytes.
    async fn run_for(
        self,
        writing: &Writing,
        range: Range<u64>,
        ends_early: impl Fn() -> bool,
    ) -> Result<u64, TailError> {
        let tail = self.tail;
        let done = self.run(range, ends_early).await;
        if let Err(why @ TailError::Differs { .. }) = &done {
            tail.end(writing, why.clone());
        }
        done
    }

    /// Compares a range, or its first spans. Returns the offset up to which that is done.
    async fn run(
        mut self,
        Range { start: mut at, end }: Range<u64>,
        ends_early: impl Fn() -> bool,
    ) -> Result<u64, TailError> {
        self.needed.remove(&self.tails.replica.node);
        while at < end && !self.tails.replica.is_stopped() {
            let is_alone = self.asked.is_empty() && self.slow.is_empty() && self.needed.is_empty();
            if is_alone && !self.ask_unheard() && self.tail.dispute.borrow().is_none() {
                return Ok(end);
            }
            let most = if self.has_new_steps { SPAN_BYTES } else { PIECE_BYTES };
            let mut votes = self.vote(at..end.min(at + most), false).await;
            if votes.counted().count() < 2 && !self.slow.is_empty() {
                self.ask_slow();
                votes = self.vote(votes.span, false).await;
            }
            if votes.counted().count() < 2 && self.ask_unheard() {
                votes = self.vote(votes.span, false).await;
            }
            at = votes.span.end;
            match votes.is_unanimous() {
                true => self.check_heard(&votes)?,
                false => self.settle(votes.span).await?,
            }
            if ends_early() {
                return Ok(at);
            }
        }
        if at < end { Err(TailError::Stopped) } else { Ok(at) }
    }

    /// Decides a span in which votes differ, piece by piece.
    async fn settle(&mut self, Range { start: mut at, end }: Range<u64>) -> Result<(), TailError> {
        if !std::mem::replace(&mut self.has_settled, true) {
            self.ask_too(self.tails.replica.members());
        }
        self.ask_slow();
        while at < end {
            let votes = self.vote(at..end.min(at + PIECE_BYTES), true).await;
            at = votes.span.end;
            // The bytes that an engine has truncated meanwhile need no decision.
            if !has_bytes(self.tail, at).await? || !self.is_current(at) {
                break;
            }
            if votes.is_unanimous() {
                self.check_heard(&votes)?;
                continue;
            }
            let is_accepted =
                self.tails.is_loss_accepted(self.tail.path.as_str(), self.history.last().0.epoch);
            match votes.majority().or(votes.own.filter(|_| is_accepted)) {
                Some(sound) => self.mend(&votes, sound).await?,
                None => return Err(self.report(&votes)),
            }
        }
        Ok(())
    }

    /// Collects the digests of the longest beginning of a span that each copy has wholly or not at all.
    async fn vote(&mut self, mut span: Range<u64>, waits_for_all: bool) -> Votes {
        let own_end = self.fetched_from.unwrap_or(u64::MAX);
        let is_own_counted = span.start < own_end;
        if is_own_counted {
            span.end = span.end.min(own_end);
        }
        let enough = if waits_for_all { usize::MAX } else { 2 - usize::from(is_own_counted) };
        loop {
            let own = digest_of(self.tails.replica.store.kernel(), self.tail, span.clone());
            let (answers, own) = join(self.collect(span.clone(), enough), own).await;
            if let Some(end) = answers.values().map(|(end, _)| *end).min().filter(|end| *end < span.end) {
                span.end = end;
                continue;
            }
            let others = answers.into_iter().map(|(node, (_, digest))| (node, digest)).collect();
            let disputing = self.disputing(&span);
            return Votes { span, own, is_own_counted, others, disputing };
        }
    }

    /// Returns the digests of the members that have bytes of a span, and where these end. After `enough` digests of
    /// the whole span, an opening gives the other members as much time again. A writer waits for none of them.
    async fn collect(&mut self, span: Range<u64>, enough: usize) -> BTreeMap<NodeId, (u64, Digest)> {
        let asked = std::mem::take(&mut self.asked);
        let mut waiting = BTreeSet::from_iter(asked.keys().copied());
        let mut streams = BTreeMap::new();
        let mut answers = BTreeMap::new();
        let unheard = std::mem::take(&mut self.unheard);
        let time = |node| if unheard.contains(&node) { UNHEARD_ANSWER } else { ANSWER };
        let ask = async |node, stream| (node, timeout(time(node), self.ask(node, stream, &span)).await);
        let mut asking: FuturesUnordered<_> =
            asked.into_iter().map(|(node, stream)| ask(node, stream)).collect();
        let began = Core::current().now();
        let mut until = began.plus(ANSWER).plus(LINGER);
        while let Ok(Some((node, answer))) = deadline(until, asking.next()).await {
            waiting.remove(&node);
            if let Ok(Some((stream, digest))) = answer {
                streams.insert(node, Some(stream));
                answers.extend(digest.map(|digest| (node, digest)));
            }
            if answers.values().filter(|(end, _)| *end == span.end).count() >= enough {
                let now = Core::current().now();
                let is_opening = self.fetched_from.is_some();
                until = until.min(if is_opening { now.plus(now.since(began).max(LINGER)) } else { now });
            }
        }
        drop(asking);
        self.asked = streams;
        self.slow.extend(waiting);
        answers
    }

    /// Returns the stream to a member that answers, with its digest if it has bytes of the span.
    async fn ask(
        &self,
        node: NodeId,
        stream: Option<Stream>,
        span: &Range<u64>,
    ) -> Option<(Stream, Option<(u64, Digest)>)> {
        let mut stream = match stream {
            Some(stream) => stream,
            None => self.tails.tail_stream(node).await?,
        };
        let step = if self.has_new_steps { TailStep::Digest } else { TailStep::Fetch };
        let answer = ask_range(&mut stream, step, span.clone(), &self.begin).await?;
        let digest = match self.has_new_steps {
            _ if answer.answer != TailAnswer::Done => None,
            true => Some((answer.received, Digest(answer.bytes.try_into().ok()?))),
            false => Some((span.start + answer.bytes.len() as u64, self.digest(&answer.bytes))),
        };
        Some((stream, digest.filter(|(end, _)| (span.start + 1..=span.end).contains(end))))
    }

    /// Gives the sound bytes of a piece to each copy that has other ones.
    async fn mend(&mut self, votes: &Votes, sound: Digest) -> Result<(), TailError> {
        let span = &votes.span;
        let bytes = self.sound_bytes(votes, sound).await.ok_or_else(|| no_quorum(1, 2))?;
        if votes.own != Some(sound) {
            let _turn = if self.fetched_from.is_none() { Some(self.tail.turn().await) } else { None };
            if self.is_current(span.end) {
                self.tails.replace_bytes(self.tail, span.start, &bytes).await?;
            }
        }
        let replacement = [&self.begin[..], &bytes].concat();
        for (node, _) in votes.others.iter().filter(|(_, digest)| **digest != sound) {
            if !self.has_new_steps {
                tracing::warn!(
                    target: log_target::GROWING,
                    shard = %self.tails.replica.id, path = %self.tail.path, %node, offset = span.start,
                    "a node's copy of a growing file differs from the others; below level 20, only the seal mends it"
                );
                continue;
            }
            let Some(Some(stream)) = self.asked.get_mut(node) else { continue };
            // A copy that stays odd is outvoted again.
            if ask_range(stream, TailStep::Replace, span.clone(), &replacement).await.is_none() {
                self.asked.remove(node);
            }
        }
        Ok(())
    }

    /// Returns the bytes of a piece from the first copy that still has this digest.
    async fn sound_bytes(&mut self, votes: &Votes, sound: Digest) -> Option<Vec<u8>> {
        let span = &votes.span;
        let own = read(self.tail, span.start, usize::try_from(span.end - span.start).ok()?).await;
        if let Some(own) = own.filter(|bytes| self.digest(bytes) == sound) {
            return Some(own);
        }
        for (node, _) in votes.others.iter().filter(|(_, digest)| **digest == sound) {
            let Some(Some(stream)) = self.asked.get_mut(node) else { continue };
            match ask_range(stream, TailStep::Fetch, span.clone(), &self.begin).await {
                Some(answer) if self.digest(&answer.bytes) == sound => return Some(answer.bytes),
                Some(_) => {}
                None => drop(self.asked.remove(node)),
            }
        }
        None
    }

    /// Makes a piece without a majority a problem, and returns its error.
    fn report(&self, votes: &Votes) -> TailError {
        let Range { start: offset, end } = votes.span;
        let own = votes.is_own_counted.then_some(self.tails.replica.node);
        let mut nodes = BTreeSet::from_iter(votes.others.keys().copied().chain(own));
        let before = self.tail.dispute.take().filter(|dispute| votes.span.contains(&dispute.offset));
        nodes.extend(before.into_iter().flat_map(|dispute| dispute.nodes));
        let names = Vec::from_iter(nodes.iter().map(NodeId::to_string)).join(", ");
        let message = format!(
            "the copies of this growing file on the nodes {names} differ between the offsets {offset} and {end}, and \
             no majority tells which is right"
        );
        let remedy = advice!(
            "start the nodes that are down; or stop the node whose copy is wrong, and remove .ringway/tails/{}.data \
             there, or the file itself if that is absent; or let the next writer's copy hold with {}; then open the \
             file again",
            self.tail.name.as_str(),
            Action::AcceptTailLoss
        );
        let problem = Problem::advising(ProblemKind::FileDamaged, message, remedy);
        self.tail.damage.set([problem.in_shard(self.tails.replica.id).at_path(self.tail.path.as_str())]);
        self.tail.dispute.replace(Some(Dispute { offset, nodes }));
        TailError::Differs { offset }
    }

    /// Checks that bytes have two votes, or that no member is silent which may have them.
    fn check_heard(&self, votes: &Votes) -> Result<(), TailError> {
        let heard = self.needed.iter().filter(|node| self.asked.contains_key(node)).count();
        match votes.counted().count() >= 2 || heard == self.needed.len() {
            true => Ok(()),
            false => Err(no_quorum(heard + 1, self.needed.len() + 1)),
        }
    }

    /// Returns the number of silent members that had a part in the last dispute, if that was about this span.
    fn disputing(&self, span: &Range<u64>) -> usize {
        let dispute = self.tail.dispute.borrow();
        let Some(dispute) = dispute.as_ref().filter(|dispute| span.contains(&dispute.offset)) else {
            return 0;
        };
        let is_silent = |node: &NodeId| *node != self.tails.replica.node && !self.asked.contains_key(node);
        self.tails
            .replica
            .members()
            .into_iter()
            .filter(|node| dispute.nodes.contains(node) && is_silent(node))
            .count()
    }

    /// Returns whether the copy still has the compared history up to an offset.
    fn is_current(&self, end: u64) -> bool {
        self.fetched_from.is_some() || self.tail.common(&self.history) >= end
    }

    fn digest(&self, bytes: &[u8]) -> Digest {
        let mut hasher = TreeHasher::new(self.tails.replica.store.kernel());
        hasher.update(bytes);
        hasher.finish().root
    }
}

impl Votes {
    fn counted(&self) -> impl Iterator<Item = Digest> {
        self.own.filter(|_| self.is_own_counted).into_iter().chain(self.others.values().copied())
    }

    /// Returns whether no copy is known to differ from this node's.
    fn is_unanimous(&self) -> bool {
        self.disputing == 0 && self.others.values().all(|digest| Some(*digest) == self.own)
    }

    /// Returns the digest that more than half of the votes have.
    fn majority(&self) -> Option<Digest> {
        let all = self.counted().count() + self.disputing;
        self.counted().find(|digest| 2 * self.counted().filter(|other| other == digest).count() > all)
    }
}

/// Returns the digest of bytes of a copy. Returns `None` if there are none, or they cannot be read.
async fn digest_of(kernel: Kernel, tail: &Tail, Range { start, end }: Range<u64>) -> Option<Digest> {
    let file = tail.state.borrow().file.clone().filter(|_| start < end)?;
    let piece = |at: u64| usize::try_from(end - at).unwrap_or(usize::MAX).min(CHUNK_BYTES);
    let mut hasher = TreeHasher::new(kernel);
    let mut buffer = Buffer::heap(piece(start));
    for at in (start..end).step_by(CHUNK_BYTES) {
        let (count, back) = tail.read_at(&file, buffer, piece(at), at).await;
        (count == Ok(piece(at))).then_some(())?;
        hasher.update(&back.memory()[..piece(at)]);
        buffer = back;
        yield_now().await;
    }
    Some(hasher.finish().root)
}

/// Returns whether the file of a copy reaches an offset.
async fn has_bytes(tail: &Tail, end: u64) -> Result<bool, TailError> {
    let Some(file) = tail.state.borrow().file.clone() else { return Ok(false) };
    Ok(file.stat().await.map_err(disk)?.bytes >= end)
}
