//! Plan of fetches: the next segment, its source and the time of the next attempt. The plan is deterministic and does
//! no I/O. The caller passes the time, and reports what happened.
//!
//! The plan is level-triggered: it holds a bounded part of the difference between manifest and inventory. When it is
//! full or out of step, the caller derives the difference again. So nothing is lost by forgetting.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::rc::Rc;

use crate::base::broken::{self, Broken};
use crate::base::config::Work;
use crate::base::digest::chunk_count;
use crate::base::ids::{Digest, Nanos, NodeId, SegmentId};
use crate::base::limits::{
    BACKOFF, BACKOFF_MAX, FETCH_ATTEMPTS_MAX, FETCH_QUEUE_BEHIND_MAX, FETCH_QUEUE_MAX, FETCHES_BEHIND_MAX,
    FETCHES_MAX, LEAF_BYTES, NODES_MAX, ORIGIN_ASKS_MAX, ORIGIN_PAUSE, SPREAD_BYTES_MIN,
};
use crate::store::segment::is_part_file;

use super::content_queue::LookupQueue;
use super::failure::Failure;
use super::source::Sources;
use super::spread::{Part, among_holders, among_replicas};

/// Pause of a part for which the disk has had no room. A whole plan of such parts makes 200 attempts a second.
const PART_PAUSE: Nanos = Nanos::from_secs(5);

/// Segment that the manifest has and this disk lacks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Want {
    /// Id of the segment.
    pub id: SegmentId,
    /// Path of the segment's file.
    pub path: Rc<str>,
    /// Size in bytes.
    pub bytes: u64,
    /// Root of the digest tree.
    pub root: Digest,
    /// Node that registered the segment.
    pub origin: NodeId,
    /// Kind of work that the fetch belongs to, as determined when it was planned.
    pub work: Work,
}

/// Order in which segments are due. Live segments come first, whatever the times of the others.
type Due = (Work, Nanos, SegmentId);

#[derive(Debug)]
struct Item {
    want: Want,
    planned_at: Nanos,
    ready_at: Nanos,
    attempts: u32,
    /// Rounds in which a source was busy. They are no attempts, as that source may have the segment.
    busy: u32,
    met_busy: bool,
    /// Times that the origin did not have the segment. At first the origin may not have pinned it yet.
    early: u32,
    tried: Vec<NodeId>,
    /// Whether the segment may come from several nodes at once. Only the failure `NotHere` leaves this true. After
    /// damage, slow progress or any other failure, the rest comes from one node after the other.
    may_share: bool,
    last: Option<Failure>,
    failing_since: Option<Nanos>,
    /// Whether the segment is due and no source can be asked for it.
    is_stranded: bool,
    /// Times in a row that the embedder knew no source for the segment.
    unknown: u32,
    /// Sources that did not have the segment, or had damaged content.
    denied: Vec<NodeId>,
    /// Number of the last round in which this disk refused the segment.
    refused_in: Option<u32>,
}

/// Planned segment whose fetch has failed, or has no source.
#[derive(Debug)]
pub struct Trouble<'a> {
    /// Segment to fetch.
    pub want: &'a Want,
    /// Time of the first failure, or of the planning if there was no attempt.
    pub since: Nanos,
    /// Number of attempts at all sources so far.
    pub attempts: u32,
    /// Sources that did not have the segment, or had damaged content.
    pub denied: &'a [NodeId],
    /// Whether this disk has refused the segment in the current round or the one before.
    pub is_blocked: bool,
    /// Whether every source has failed, or cannot be asked for another reason than its load.
    pub is_unserved: bool,
}

/// Fetch to begin.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Start {
    /// Segment to fetch.
    pub want: Want,
    /// Source of the segment.
    pub source: NodeId,
    /// Parts to fetch from several nodes at once, the source's first. Empty if all chunks come from the source.
    pub parts: Vec<Part>,
}

/// Segment that no source could serve yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Unavailable {
    /// Id of the segment.
    pub id: SegmentId,
    /// Number of attempts at all sources so far. Rounds in which a source was busy do not count.
    pub attempts: u32,
    /// Failure of the last attempt.
    pub failure: Failure,
    /// Time of the first failure.
    pub since: Nanos,
}

/// Planned and current fetches of one shard.
#[derive(Debug, Default)]
pub struct Plan {
    items: BTreeMap<SegmentId, Item>,
    ready: BTreeSet<Due>,
    /// Source of each fetch in flight, and whether the fetch has a further place.
    in_flight: BTreeMap<SegmentId, (NodeId, bool)>,
    /// Number of fetches in flight that are not live, and of those among them that have a further place.
    behind: usize,
    further_behind: usize,
    /// Number of places beyond `FETCHES_MAX`, and of the fetches that have one.
    more: usize,
    further: usize,
    /// Number of fetches for which the process has descriptors, if it is known.
    most: Option<usize>,
    paused_until: Option<Nanos>,
    overflowed: bool,
    /// Number of segments that were stranded since the last `take_stranded`.
    stranded: u64,
    /// This node's id, if large segments are fetched from several nodes at once.
    spread: Option<NodeId>,
    /// Segments to look up on this node before another node is asked.
    looks: Option<LookupQueue>,
}

impl Plan {
    /// Fetches large segments from several nodes at once from now on. `me` is this node.
    pub fn spread(&mut self, me: NodeId) {
        self.spread = Some(me);
    }

    /// Allows `more` fetches at a time than `FETCHES_MAX`, of at most one leaf each: their content waits in memory.
    pub fn widen(&mut self, more: usize) {
        self.more = more;
    }

    /// Returns the number of fetches that have one of these further places.
    #[must_use]
    pub fn further(&self) -> usize {
        self.further
    }

    /// Allows at most `most` fetches at a time.
    pub fn narrow(&mut self, most: usize) {
        self.most = Some(most);
    }

    /// Looks up each segment on this node first from now on.
    pub fn look_first(&mut self) {
        self.looks.get_or_insert_default();
    }

    /// Returns the next segments to look up on this node. `stands` tells whether this shard holds a segment's content.
    /// The caller reports the result of each by `landed` or `found_nothing`.
    pub fn take_looks(&mut self, now: Nanos, stands: impl Fn(&Want) -> bool) -> Vec<Want> {
        let Some(looks) = self.looks.as_mut().filter(|_| self.paused_until.is_none_or(|until| until <= now))
        else {
            return Vec::new();
        };
        let of = |id| &self.items.get(&id).expect("what is looked for is known").want;
        looks.take(of, stands).into_iter().cloned().collect()
    }

    /// Records that this node does not hold a segment's content. The segment is fetched.
    pub fn found_nothing(&mut self, id: SegmentId, now: Nanos) {
        if self.looks.as_mut().is_some_and(|looks| looks.found_nothing(id)) {
            let item = self.items.get_mut(&id).expect("what is looked for is known");
            item.ready_at = now;
            self.ready.insert(item.due());
            self.check();
        }
    }

    /// Returns the ids of all segments that are planned or in progress.
    pub fn ids(&self) -> impl Iterator<Item = SegmentId> {
        self.items.keys().copied()
    }

    /// Takes a segment to fetch. A known segment stays as it is. Returns false if the plan is full. The caller then
    /// derives the difference again later.
    pub fn want(&mut self, want: Want, now: Nanos) -> bool {
        if self.items.contains_key(&want.id) {
            return true;
        }
        let most = if want.work == Work::Live { FETCH_QUEUE_MAX } else { FETCH_QUEUE_BEHIND_MAX };
        if self.items.len() >= most {
            self.overflowed = true;
            return false;
        }
        let due = (want.work, now, want.id);
        let item = Item {
            want,
            planned_at: now,
            ready_at: now,
            attempts: 0,
            busy: 0,
            met_busy: false,
            early: 0,
            tried: Vec::new(),
            may_share: true,
            last: None,
            failing_since: None,
            is_stranded: false,
            unknown: 0,
            denied: Vec::new(),
            refused_in: None,
        };
        let is_looked_for = self.looks.as_mut().is_some_and(|looks| looks.add(&item.want));
        self.items.insert(due.2, item);
        if !is_looked_for {
            self.ready.insert(due);
        }
        self.check();
        true
    }

    /// Forgets a segment that the manifest no longer has. The caller stops the fetch of it, if there is one.
    pub fn forget(&mut self, id: SegmentId, sources: &mut Sources) {
        let Some(item) = self.items.remove(&id) else { return };
        self.ready.remove(&item.due());
        self.end_look(&item.want);
        if let Some(source) = self.end_flight(&item.want) {
            sources.release(source);
        }
        self.check();
    }

    /// Returns the next fetch to begin, or `None` if none can begin now.
    pub fn next(&mut self, sources: &mut Sources, now: Nanos) -> Option<Start> {
        if !(self.has_place(Work::Live) || self.further < self.more)
            || self.most.is_some_and(|most| self.in_flight.len() >= most)
            || self.paused_until.is_some_and(|until| until > now)
        {
            return None;
        }
        self.paused_until = None;
        // Segments are examined one by one, without a list: there may be very many, and most often the first is taken.
        let mut after = None;
        while let Some(due) = self.first_due(after, now) {
            after = Some(due);
            let (.., id) = due;
            let has_place = self.has_place(due.0);
            let item = self.items.get_mut(&id).expect("what is ready is known");
            // Small segments take further places first, and leave the others to large ones.
            let is_further = self.further < self.more && item.want.bytes <= LEAF_BYTES as u64;
            if !is_further && !has_place {
                return None;
            }
            if item.tried.len() >= sources.count().min(NODES_MAX) {
                item.tried.clear();
            }
            let listed = sources.listed(item.want.origin, &item.want.path, now);
            if listed.as_ref().is_some_and(Vec::is_empty) {
                // This is no failure: the embedder does not know a source yet.
                item.ready_at = now.plus(BACKOFF.nth_delay(item.unknown));
                item.unknown = item.unknown.saturating_add(1);
                let later = item.due();
                self.ready.remove(&due);
                self.ready.insert(later);
                self.stranded += 1;
                continue;
            }
            let first = listed.as_ref().and_then(|listed| sources.first_of(listed, &item.tried, now));
            let own_choice = || sources.choose(id, item.want.origin, &item.tried, now);
            let Some(source) = first.or_else(own_choice) else {
                self.stranded += u64::from(!std::mem::replace(&mut item.is_stranded, true));
                continue;
            };
            (item.is_stranded, item.unknown) = (false, 0);
            let mut parts = match self.spread.filter(|_| item.may_share) {
                Some(me) => divide(&item.want, me, source, sources, now),
                None => Vec::new(),
            };
            if listed.is_some_and(|listed| !parts.iter().all(|part| listed.contains(&part.node))) {
                parts.clear();
            }
            let start = Start { want: item.want.clone(), source, parts };
            self.ready.remove(&due);
            self.begin_flight(&start, is_further);
            sources.begin(source);
            self.check();
            return Some(start);
        }
        None
    }

    /// Returns the first due segment after `after`. Other work leaves space for live segments.
    fn first_due(&self, after: Option<Due>, now: Nanos) -> Option<Due> {
        let first = |work: Work| {
            let after = after.filter(|(of, ..)| *of == work);
            let behind =
                after.map_or(Bound::Included((work, Nanos(0), SegmentId::default())), Bound::Excluded);
            let until = (work, now, SegmentId::MAX);
            if after.is_some_and(|after| after >= until) {
                return None;
            }
            self.ready.range((behind, Bound::Included(until))).next().copied()
        };
        let has_room = |work: &Work| self.has_place(*work) || self.further < self.more;
        let from = after.map_or(Work::Live, |(work, ..)| work);
        Work::ALL.into_iter().filter(|work| *work >= from).filter(has_room).find_map(first)
    }

    /// Ends a fetch in progress. Returns its source, if there was a fetch.
    fn end_flight(&mut self, want: &Want) -> Option<NodeId> {
        let (source, is_further) = self.in_flight.remove(&want.id)?;
        self.further -= usize::from(is_further);
        if want.work != Work::Live {
            self.behind -= 1;
            self.further_behind -= usize::from(is_further);
        }
        Some(source)
    }

    fn begin_flight(&mut self, start: &Start, is_further: bool) {
        self.in_flight.insert(start.want.id, (start.source, is_further));
        self.further += usize::from(is_further);
        if start.want.work != Work::Live {
            self.behind += 1;
            self.further_behind += usize::from(is_further);
        }
    }

    /// Returns whether a fetch of any size may begin.
    fn has_place(&self, work: Work) -> bool {
        self.in_flight.len() - self.further < fetches_max()
            && (work == Work::Live || self.behind - self.further_behind < behind_max())
    }

    fn end_look(&mut self, want: &Want) {
        if let Some(looks) = &mut self.looks {
            looks.end(want);
        }
    }

    /// Removes a segment that has landed, verified and durable. Returns how long it was planned, if it was.
    pub fn landed(&mut self, id: SegmentId, sources: &mut Sources, now: Nanos) -> Option<Nanos> {
        let item = self.items.remove(&id)?;
        if let Some(source) = self.end_flight(&item.want) {
            sources.end(source, Ok(()), now);
        }
        self.ready.remove(&item.due());
        self.end_look(&item.want);
        self.check();
        Some(now.since(item.planned_at))
    }

    /// Records a failed fetch. `jitter` is 0..=255, drawn by the caller.
    pub fn failed(&mut self, id: SegmentId, failure: Failure, jitter: u8, sources: &mut Sources, now: Nanos) {
        let Some(want) = self.items.get(&id).map(|item| item.want.clone()) else { return };
        let Some(source) = self.end_flight(&want) else { return };
        sources.end(source, Err(failure), now);
        if let Some(looks) = &mut self.looks {
            looks.give_way(&want);
        }
        let Some(item) = self.items.get_mut(&id) else { return };
        item.last = Some(failure);
        item.may_share &= failure == Failure::NotHere;
        item.failing_since.get_or_insert(now);
        item.met_busy |= failure == Failure::Busy;
        if matches!(failure, Failure::NotHere | Failure::Corrupt) && !item.denied.contains(&source) {
            item.denied.retain(|denied| sources.nodes().any(|node| node == *denied));
            item.denied.push(source);
        } else if failure == Failure::Disk {
            item.denied.retain(|denied| *denied != source);
            item.refused_in = Some(item.attempts);
        }
        let others = sources.nodes().any(|node| node != source && !item.tried.contains(&node));
        item.tried.push(source);
        let is_early = failure == Failure::NotHere && source == item.want.origin;
        let again = if is_early && item.early < ORIGIN_ASKS_MAX {
            item.early += 1;
            item.tried.pop();
            now.plus(ORIGIN_PAUSE)
        } else if item.is_refused_part() {
            // Parts stop earlier than other files, which may still fit.
            item.tried.clear();
            now.plus(PART_PAUSE)
        } else if failure == Failure::DiskFull {
            self.paused_until = Some(now.plus(BACKOFF.nth_delay(1)));
            item.tried.pop();
            now
        } else if others {
            // The next source is asked at once.
            now
        } else {
            let rest = item.end_round();
            now.plus(Nanos(rest.0 - rest.0 / 4 * u64::from(jitter) / 255))
        };
        item.ready_at = again;
        self.ready.insert((want.work, again, id));
        self.check();
    }

    /// Makes resting segments due for which `is_meant` is true, given the last failure of each.
    pub fn hurry(&mut self, now: Nanos, is_meant: impl Fn(&Want, Option<Failure>) -> bool) {
        let resting: Vec<Due> = self.ready.iter().filter(|(_, at, _)| *at > now).copied().collect();
        for due in resting {
            let (work, _, id) = due;
            let item = self.items.get_mut(&id).expect("what is ready is known");
            if is_meant(&item.want, item.last) {
                item.ready_at = now;
                item.tried.clear();
                self.ready.remove(&due);
                self.ready.insert((work, now, id));
            }
        }
        self.check();
    }

    /// Makes all resting segments due, and ends the pause for a full disk.
    pub fn hurry_all(&mut self, now: Nanos) {
        self.paused_until = None;
        self.hurry(now, |_, _| true);
    }

    /// Returns the time when `next` may return a fetch that it does not return now.
    #[must_use]
    pub fn next_deadline(&self, sources: &Sources, now: Nanos) -> Option<Nanos> {
        if let Some(until) = self.paused_until.filter(|until| *until > now) {
            return Some(until);
        }
        let first = |work: Work| {
            let mut of = self.ready.range((work, Nanos(0), SegmentId::default())..);
            let at = of.next().filter(|(found, ..)| *found == work).map(|(_, at, _)| *at)?;
            if at > now { Some(at) } else { sources.next_rested(now) }
        };
        Work::ALL.into_iter().filter_map(first).min()
    }

    /// Returns true if a part of the difference did not fit, and fits now. The caller then derives it again.
    pub fn take_overflow(&mut self) -> bool {
        self.items.len() < FETCH_QUEUE_MAX / 2 && std::mem::take(&mut self.overflowed)
    }

    /// Returns how often a segment was due without a source to ask, since the last call.
    pub fn take_stranded(&mut self) -> u64 {
        std::mem::take(&mut self.stranded)
    }

    /// Whether the segment is planned or in progress.
    #[must_use]
    pub fn contains(&self, id: SegmentId) -> bool {
        self.items.contains_key(&id)
    }

    /// Returns the source that a segment is being fetched from.
    #[must_use]
    pub fn source_of(&self, id: SegmentId) -> Option<NodeId> {
        self.in_flight.get(&id).map(|(source, _)| *source)
    }

    /// Returns the time until which all fetches wait for space on the disk.
    #[must_use]
    pub fn paused_until(&self) -> Option<Nanos> {
        self.paused_until
    }

    /// Returns whether any segment waits for space on the disk.
    pub(crate) fn waits_for_room(&self) -> bool {
        self.paused_until.is_some() || self.items.values().any(Item::is_refused_part)
    }

    /// Returns the number of segments that are known and have not landed.
    #[must_use]
    pub fn len(&self) -> usize {
        self.items.len()
    }

    /// Whether nothing is left to fetch, as far as the plan knows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.items.is_empty() && !self.overflowed
    }

    /// Returns the number of fetches in progress.
    #[must_use]
    pub fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Returns the number of fetches in progress that are not live.
    #[must_use]
    pub fn in_flight_behind(&self) -> usize {
        self.behind
    }

    /// Whether a segment is one of those that `unavailable` names.
    #[must_use]
    pub fn is_unavailable(&self, id: SegmentId) -> bool {
        self.items.get(&id).is_some_and(Item::is_unavailable)
    }

    /// Returns the segments whose every attempt failed so far, and those whose sources were busy again and again.
    pub fn unavailable(&self) -> impl Iterator<Item = Unavailable> {
        self.items.iter().filter(|(_, item)| item.is_unavailable()).filter_map(|(id, item)| {
            Some(Unavailable {
                id: *id,
                attempts: item.attempts,
                failure: item.last?,
                since: item.failing_since?,
            })
        })
    }

    /// Returns the segments whose fetch has failed, or has no source.
    pub fn troubles(&self) -> impl Iterator<Item = Trouble<'_>> {
        let has_no_source = |item: &Item| item.is_stranded || item.unknown > 0;
        self.items.values().filter(move |item| item.last.is_some() || has_no_source(item)).map(move |item| {
            Trouble {
                want: &item.want,
                since: item.failing_since.unwrap_or(item.planned_at),
                attempts: item.attempts,
                denied: &item.denied,
                is_blocked: item.is_blocked(),
                is_unserved: item.is_unavailable()
                    || (has_no_source(item) && !item.met_busy && item.busy == 0),
            }
        })
    }

    /// Whether this disk has refused a segment in the current round of attempts or the one before.
    #[must_use]
    pub fn is_blocked(&self, id: SegmentId) -> bool {
        self.items.get(&id).is_some_and(Item::is_blocked)
    }

    /// Returns the failure of the last attempt at a segment.
    #[must_use]
    pub fn last_failure(&self, id: SegmentId) -> Option<Failure> {
        self.items.get(&id)?.last
    }

    fn check(&self) {
        debug_assert!(self.items.len() <= FETCH_QUEUE_MAX, "{} segments planned", self.items.len());
        debug_assert!(
            self.further <= self.more && self.in_flight.len() - self.further <= fetches_max(),
            "{} fetches",
            self.in_flight.len()
        );
        debug_assert!(
            self.behind <= self.in_flight.len(),
            "{} of {} fetches",
            self.behind,
            self.in_flight.len()
        );
        let looked_for = self.looks.as_ref().map_or(0, LookupQueue::len);
        debug_assert_eq!(
            self.items.len(),
            self.ready.len() + self.in_flight.len() + looked_for,
            "each is ready, in flight or looked for"
        );
    }
}

impl Item {
    fn due(&self) -> Due {
        (self.want.work, self.ready_at, self.want.id)
    }

    /// Ends a round in which all sources were asked. Returns how long the segment rests now.
    fn end_round(&mut self) -> Nanos {
        if std::mem::take(&mut self.met_busy) {
            self.busy = self.busy.saturating_add(1);
            return BACKOFF.nth_delay(self.busy - 1);
        }
        self.attempts = self.attempts.saturating_add(1);
        if self.attempts >= FETCH_ATTEMPTS_MAX { BACKOFF_MAX } else { BACKOFF.nth_delay(self.attempts - 1) }
    }

    fn is_refused_part(&self) -> bool {
        self.last == Some(Failure::DiskFull) && is_part_file(&self.want.path)
    }

    fn is_blocked(&self) -> bool {
        self.refused_in.is_some_and(|round| self.attempts - round <= 1)
    }

    /// Whether all sources were asked without success, or were busy so often that status reports the segment.
    fn is_unavailable(&self) -> bool {
        self.attempts > 0 || self.busy >= FETCH_ATTEMPTS_MAX
    }
}

/// Returns the parts of a large segment. They come from all nodes that hold it. If only its origin does, they also come
/// from the other replicas that want it. Returns none if there is no other node: the source then serves everything.
fn divide(want: &Want, me: NodeId, source: NodeId, sources: &Sources, now: Nanos) -> Vec<Part> {
    let Some(count) = chunk_count(want.bytes).filter(|_| want.bytes >= SPREAD_BYTES_MIN) else {
        return Vec::new();
    };
    let holders = sources.holders(want.id, source, now);
    let mut parts = if !holders.is_empty() {
        among_holders(source, &holders, count)
    } else if source == want.origin {
        let others: Vec<NodeId> = sources.nodes().collect();
        among_replicas(source, me, &others, count)
    } else {
        Vec::new()
    };
    parts.retain(|part| part.node == source || sources.may_share(part.node, now));
    if parts.len() > 1 { parts } else { Vec::new() }
}

/// Returns the maximum number of fetches in progress.
fn fetches_max() -> usize {
    if broken::is(Broken::FetchesUnbounded) { usize::MAX } else { FETCHES_MAX }
}

/// Returns the maximum number of fetches in progress that are not live.
fn behind_max() -> usize {
    if broken::is(Broken::FetchesUnbounded) { usize::MAX } else { FETCHES_BEHIND_MAX }
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;
