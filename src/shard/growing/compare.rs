//! Compares the copy of a `Tail` with those of other members, because its bytes have no checksums.
//!
//! Two copies have the same bytes as far as their histories agree. So the members hash a span of these bytes, and the
//! digests are their votes. Where votes differ, the span shrinks to single pieces and all members are asked. The bytes
//! of the majority (`votes.rs`) then replace the others. Without a majority the comparison fails.
//!
//! Bytes with a single witness go on while a member is silent, because a file has to outlive the loss of a node. The
//! copies that get them mark them as unconfirmed, so that they never outvote that member.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;

use futures_util::future::join;
use futures_util::stream::{FuturesUnordered, StreamExt};

use super::elect::{ANSWER, Best, LINGER, no_quorum};
use super::mend::{ask_range, read};
use super::receive::encode_begin;
use super::state::Tails;
use super::tail::{Dispute, Tail};
use super::votes::{Vote, Votes};
use super::witness::{PIECE_BYTES, SPAN_BYTES, digest_of, has_bytes};
use super::writing::Writing;
use crate::base::broken::{self, Broken};
use crate::base::digest::TreeHasher;
use crate::base::ids::{Digest, Nanos, NodeId};
use crate::base::limits::TAIL_REST;
use crate::base::log_target;
use crate::base::problems::{Action, Problem, ProblemKind, advice};
use crate::base::wire::{TailAnswer, TailStep};
use crate::net::transport::Stream;
use crate::shard::types::tail::TailError;
use crate::state::growing_rules::{History, Unconfirmed, is_log_file};
use crate::uring::{Core, Priority, Task, deadline, sleep, timeout};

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
    /// Whether the members know the steps from `Digest` on. Otherwise they send their bytes, and mark none.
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
    /// Members that may have the last span, and cannot read it.
    unreadable: BTreeSet<NodeId>,
    /// Bytes that had no two witnesses while a member was silent.
    unconfirmed: Unconfirmed,
}

/// Answer of a member about a span.
enum Told {
    /// Vote for the bytes up to an offset.
    Vote(u64, Vote),
    NoBytes,
    Unreadable,
}

impl Tails {
    /// Compares the copy with which a new writer goes on. The copy had only the first `own` bytes before the opening.
    /// The caller has the turn, so the comparison ends early if `gives_way` says so.
    pub(super) async fn compare_opened(
        &self,
        tail: &Tail,
        best: &Best,
        own: u64,
        gives_way: impl Fn() -> bool,
    ) -> Result<(), TailError> {
        if is_log_file(tail.path.as_str()) {
            return Ok(());
        }
        let mut comparison = Comparison::new(self, tail, best.history.clone(), best.answered.clone());
        comparison.fetched_from = Some(own);
        comparison.needed = best.answered.clone();
        if comparison.run(0..best.history.len(), &gives_way).await? < best.history.len() && gives_way() {
            return Err(no_quorum(1, 2));
        }
        // The record of the new epoch is the first one that claims the fetched bytes.
        let unconfirmed = comparison.unconfirmed.range();
        tail.state.borrow_mut().add_unconfirmed(unconfirmed.start.max(own)..unconfirmed.end);
        tail.end_dispute();
        Ok(())
    }

    /// Compares a writer's whole file before its seal. Waits for silent voters for a time. Returns whether all bytes
    /// are confirmed.
    pub(super) async fn compare_sealed(
        &self,
        tail: &Tail,
        writing: &Writing,
        within: Nanos,
    ) -> Result<bool, TailError> {
        let until = Core::current().now().plus(within);
        while !is_log_file(tail.path.as_str()) && !writing.is_over() {
            let history = tail.state.borrow().copy.history.clone();
            let range = 0..history.len();
            let mut comparison = Comparison::new(self, tail, history, self.replica.members());
            comparison.needed.extend(writing.voters().iter().map(|(node, _)| *node));
            match comparison.run_for(writing, range, || false).await {
                Err(TailError::NoQuorum { .. }) if Core::current().now() < until => sleep(TAIL_REST).await,
                done => return done.map(|_| comparison.unconfirmed.is_empty()),
            }
        }
        Ok(true)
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
            let mut comparison = Comparison::new(&tails, &tail, history, others);
            let is_late = || Core::current().now() >= until;
            let reached = comparison.run_for(&writing, range.start..end, is_late).await.ok()?;
            if !comparison.unconfirmed.is_empty() {
                comparison.tell(to, TailStep::Unconfirmed, comparison.unconfirmed.range()).await?;
            }
            Some(if reached < end { reached } else { range.end })
        })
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
            unreadable: BTreeSet::new(),
            unconfirmed: Unconfirmed::default(),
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
        &mut self,
        writing: &Writing,
        range: Range<u64>,
        ends_early: impl Fn() -> bool,
    ) -> Result<u64, TailError> {
        let done = self.run(range, ends_early).await;
        if let Err(why @ TailError::Differs { .. }) = &done {
            self.tail.end(writing, why.clone());
        }
        done
    }

    /// Compares a range, or its first spans. Returns the offset up to which that is done.
    async fn run(
        &mut self,
        Range { start: mut at, end }: Range<u64>,
        ends_early: impl Fn() -> bool,
    ) -> Result<u64, TailError> {
        self.needed.remove(&self.tails.replica.node);
        while at < end && !self.tails.replica.is_stopped() {
            let is_alone = self.asked.is_empty() && self.slow.is_empty() && self.needed.is_empty();
            if is_alone && !self.ask_unheard() && self.tail.dispute.borrow().is_none() {
                self.note_single(at..end);
                return Ok(end);
            }
            let most = if self.has_new_steps { SPAN_BYTES } else { PIECE_BYTES };
            let mut votes = self.vote(at..end.min(at + most), false).await;
            if !votes.has_two_witnesses() && !self.slow.is_empty() {
                self.ask_slow();
                votes = self.vote(votes.span, false).await;
            }
            if !votes.has_two_witnesses() && self.ask_unheard() {
                votes = self.vote(votes.span, false).await;
            }
            at = votes.span.end;
            match votes.is_unanimous() {
                true => self.accept(&votes).await?,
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
                self.accept(&votes).await?;
                continue;
            }
            if !votes.has_two_witnesses() {
                self.note_single(votes.span.clone());
            }
            let is_accepted =
                self.tails.is_loss_accepted(self.tail.path.as_str(), self.history.last().0.epoch);
            match votes.majority().or(votes.own_digest().filter(|_| is_accepted)) {
                Some(sound) => self.mend(&votes, sound).await?,
                None => return Err(self.report(&votes)),
            }
        }
        Ok(())
    }

    /// Goes on with bytes in which no copy differs. Their marks end, unless a silent member may be a second witness.
    async fn accept(&mut self, votes: &Votes) -> Result<(), TailError> {
        self.check_heard(votes)?;
        if !votes.has_two_witnesses() && self.note_single(votes.span.clone()) {
            return Ok(());
        }
        self.tail.confirm(&self.history, votes.span.clone());
        for (node, _) in votes.others.iter().filter(|(_, vote)| !vote.is_witness) {
            let _confirmed_next_time = self.tell(*node, TailStep::Confirmed, votes.span.clone()).await;
        }
        Ok(())
    }

    /// Notes that bytes have no two witnesses. Returns whether that makes them unconfirmed.
    fn note_single(&mut self, span: Range<u64>) -> bool {
        let is_unconfirmed = self.has_new_steps && self.silent().next().is_some();
        if is_unconfirmed && !broken::is(Broken::SpreadCopyVotes) {
            self.unconfirmed.add(span);
        }
        is_unconfirmed
    }

    /// Takes a step that changes the mark of a member's copy. Returns `None` if it has failed.
    async fn tell(&mut self, node: NodeId, step: TailStep, range: Range<u64>) -> Option<()> {
        let mut stream = match self.asked.remove(&node).flatten() {
            Some(stream) => stream,
            None => timeout(ANSWER, self.tails.tail_stream(node)).await.ok()??,
        };
        let answer = ask_range(&mut stream, step, range, &self.begin).await?;
        self.asked.insert(node, Some(stream));
        (answer.answer == TailAnswer::Done).then_some(())
    }

    /// Collects the votes for the longest beginning of a span in which no copy ends, and no mark begins or ends.
    async fn vote(&mut self, mut span: Range<u64>, waits_for_all: bool) -> Votes {
        let own_end = self.fetched_from.unwrap_or(u64::MAX);
        let is_own_counted = span.start < own_end;
        let mut is_witness = false;
        if is_own_counted {
            span.end = span.end.min(own_end);
            (span.end, is_witness) = self.tail.state.borrow().unconfirmed().first_part(&span);
        }
        let enough = if waits_for_all { usize::MAX } else { 2 - usize::from(is_witness) };
        loop {
            let own = digest_of(self.tails.replica.store.kernel(), self.tail, span.clone());
            let (answers, own) = join(self.collect(span.clone(), enough), own).await;
            if let Some(end) = answers.values().map(|(end, _)| *end).min().filter(|end| *end < span.end) {
                span.end = end;
                continue;
            }
            let others = answers.into_iter().map(|(node, (_, vote))| (node, vote)).collect();
            let own = own.map(|digest| Vote { digest, is_witness });
            let disputing = self.disputing(&span);
            return Votes { span, own, is_own_counted, others, disputing };
        }
    }

    /// Returns the votes of the members that have bytes of a span, and where these end. After `enough` witnesses of
    /// the whole span, an opening gives the other members as much time again. A writer waits for none of them.
    async fn collect(&mut self, span: Range<u64>, enough: usize) -> BTreeMap<NodeId, (u64, Vote)> {
        let asked = std::mem::take(&mut self.asked);
        let mut waiting = BTreeSet::from_iter(asked.keys().copied());
        let mut streams = BTreeMap::new();
        let mut answers = BTreeMap::new();
        let mut unreadable = BTreeSet::new();
        let unheard = std::mem::take(&mut self.unheard);
        let time = |node| if unheard.contains(&node) { UNHEARD_ANSWER } else { ANSWER };
        let ask = async |node, stream| (node, timeout(time(node), self.ask(node, stream, &span)).await);
        let mut asking: FuturesUnordered<_> =
            asked.into_iter().map(|(node, stream)| ask(node, stream)).collect();
        let began = Core::current().now();
        let mut until = began.plus(ANSWER).plus(LINGER);
        while let Ok(Some((node, answer))) = deadline(until, asking.next()).await {
            waiting.remove(&node);
            if let Ok(Some((stream, told))) = answer {
                streams.insert(node, Some(stream));
                match told {
                    Told::Vote(end, vote) if (span.start + 1..=span.end).contains(&end) => {
                        answers.insert(node, (end, vote));
                    }
                    Told::Unreadable => _ = unreadable.insert(node),
                    Told::Vote(..) | Told::NoBytes => {}
                }
            }
            if answers.values().filter(|(end, vote)| *end == span.end && vote.is_witness).count() >= enough {
                let now = Core::current().now();
                let is_opening = self.fetched_from.is_some();
                until = until.min(if is_opening { now.plus(now.since(began).max(LINGER)) } else { now });
            }
        }
        drop(asking);
        self.asked = streams;
        self.unreadable = unreadable;
        self.slow.extend(waiting);
        answers
    }

    /// Returns the stream to a member that answers, with its answer.
    async fn ask(&self, node: NodeId, stream: Option<Stream>, span: &Range<u64>) -> Option<(Stream, Told)> {
        let mut stream = match stream {
            Some(stream) => stream,
            None => self.tails.tail_stream(node).await?,
        };
        let step = if self.has_new_steps { TailStep::Digest } else { TailStep::Fetch };
        let answer = ask_range(&mut stream, step, span.clone(), &self.begin).await?;
        let told = match answer.bytes.split_first_chunk() {
            _ if answer.answer != TailAnswer::Done => Told::NoBytes,
            _ if !self.has_new_steps => {
                let vote = Vote { digest: self.digest(&answer.bytes), is_witness: true };
                Told::Vote(span.start + answer.bytes.len() as u64, vote)
            }
            Some((digest, flag)) => {
                Told::Vote(answer.received, Vote { digest: Digest(*digest), is_witness: flag == [1] })
            }
            None => Told::Unreadable,
        };
        Some((stream, told))
    }

    /// Gives the sound bytes of a piece to each copy that has other ones.
    async fn mend(&mut self, votes: &Votes, sound: Digest) -> Result<(), TailError> {
        let span = &votes.span;
        let bytes = self.sound_bytes(votes, sound).await.ok_or_else(|| no_quorum(1, 2))?;
        if votes.own_digest() != Some(sound) {
            let _turn = if self.fetched_from.is_none() { Some(self.tail.turn().await) } else { None };
            if self.is_current(span.end) {
                self.tails.replace_bytes(self.tail, span.start, &bytes).await?;
            }
        }
        let replacement = [&self.begin[..], &bytes].concat();
        for (node, _) in votes.others.iter().filter(|(_, vote)| vote.digest != sound) {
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
        for (node, _) in votes.others.iter().filter(|(_, vote)| vote.digest == sound) {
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
        self.silent().filter(|node| dispute.nodes.contains(node)).count()
    }

    /// Returns the other members that have not answered the last question, or cannot read their bytes.
    fn silent(&self) -> impl Iterator<Item = NodeId> {
        let is_silent = |node: &NodeId| !self.asked.contains_key(node) || self.unreadable.contains(node);
        self.tails
            .replica
            .members()
            .into_iter()
            .filter(move |node| *node != self.tails.replica.node && is_silent(node))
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
