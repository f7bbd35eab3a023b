//! Token bucket of one limit in bytes per second. Each kind of work has a share of it. This module is deterministic and
//! does no I/O.
//!
//! A kind of work that has something left of its own share goes first: live before catch-up before scrub. Bytes that no
//! kind claims go to waiting work, in the same order. So an unused share is lent, and is available again as soon as its
//! kind needs it. Within a kind, requests are granted in the order of their arrival, but a small one passes large ones.
//! In any period, no more bytes pass than the limit allows for that period and one burst.

use std::collections::VecDeque;

use crate::base::broken::{self, Broken};
use crate::base::config::{Work, WorkShares};
use crate::base::ids::Nanos;
use crate::base::limits::{CHUNK_BYTES, RATE_BURST_BYTES_MIN, RATE_BURST_TIME};

/// Number of level units in a byte. Levels count billionths of bytes: a limit of one byte a second adds one per
/// nanosecond.
const BYTE: i128 = Nanos::SECOND.0 as i128;

/// Factor by which a request has to be smaller than another one to pass it.
const PASSING_FACTOR: u64 = 4;

/// Request that was not granted at once.
#[derive(Debug)]
struct Waiting {
    ticket: u64,
    bytes: u64,
    since: Nanos,
    /// Bytes of the later requests that have gone before this one.
    passed_by: u64,
}

/// Counters of one kind of work.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Passed {
    /// Number of bytes that passed.
    pub bytes: u64,
    /// Number of requests that had to wait.
    pub waits: u64,
    /// Sum of all waits.
    pub waited: Nanos,
    /// Time during which at least one request waited.
    pub held_back: Nanos,
}

/// Token bucket of one limit.
#[derive(Debug)]
pub(super) struct Bucket {
    /// Limit in bytes per second; none if there is no limit.
    rate: Option<u64>,
    shares: WorkShares,
    level: i128,
    /// Part of the level that each kind of work may claim.
    claims: [i128; 3],
    seen: Nanos,
    waiting: [VecDeque<Waiting>; 3],
    tickets: u64,
    passed: [Passed; 3],
}

impl Bucket {
    /// Creates a full bucket.
    pub(super) fn new(rate: Option<u64>, shares: WorkShares) -> Self {
        let mut bucket = Self {
            rate: None,
            shares,
            level: 0,
            claims: [0; 3],
            seen: Nanos(0),
            waiting: Default::default(),
            tickets: 0,
            passed: Default::default(),
        };
        bucket.set(rate, shares);
        bucket
    }

    /// Changes the limit and the shares. Bytes that passed before count against the new limit.
    pub(super) fn set(&mut self, rate: Option<u64>, shares: WorkShares) {
        let burst = rate.map_or(0, burst);
        let is_first = self.rate.is_none();
        for level in self.claims.iter_mut().chain([&mut self.level]) {
            *level = if is_first { burst } else { (*level).min(burst) };
        }
        (self.rate, self.shares) = (rate, shares);
    }

    /// Returns the limit in force.
    pub(super) fn rate(&self) -> Option<u64> {
        self.rate
    }

    /// Returns the shares in force.
    pub(super) fn shares(&self) -> WorkShares {
        self.shares
    }

    /// Returns the counters of each kind of work. They count only while there is a limit.
    pub(super) fn passed(&self) -> [Passed; 3] {
        self.passed
    }

    /// Takes `bytes`, at most a chunk, or returns the time at which it is worth asking again. A refused request has a
    /// position in the queue from then on, under its ticket, until it takes its bytes or leaves.
    pub(super) fn take(
        &mut self,
        work: Work,
        bytes: u64,
        ticket: &mut Option<u64>,
        now: Nanos,
    ) -> Result<(), Nanos> {
        debug_assert!(bytes <= CHUNK_BYTES as u64, "{bytes} bytes at once");
        let Some(rate) = self.rate else {
            self.leave(work, ticket);
            return Ok(());
        };
        self.fill(rate, now);
        let queue = &mut self.waiting[work.place()];
        let known = queue.iter().position(|waiting| Some(waiting.ticket) == *ticket);
        let ahead = known.unwrap_or_else(|| pass_large(queue, bytes));
        let amount = i128::from(bytes) * BYTE;
        let is_enough = self.level >= amount || broken::is(Broken::RateIgnored);
        if ahead == 0 && is_enough && self.is_first(work) {
            self.grant(work, bytes, ticket, now);
            return Ok(());
        }
        let before: u64 = self.waiting[work.place()].iter().take(ahead).map(|waiting| waiting.bytes).sum();
        let lacking = i128::from(before) * BYTE + amount - self.level;
        if ticket.is_none() {
            self.tickets += 1;
            *ticket = Some(self.tickets);
            self.waiting[work.place()]
                .insert(ahead, Waiting { ticket: self.tickets, bytes, since: now, passed_by: 0 });
            self.passed[work.place()].waits += 1;
        }
        // If the level is high enough, it is another request's turn, which takes about as much.
        let lacking = if lacking > 0 { lacking } else { amount };
        let wait = u64::try_from((lacking / i128::from(rate)) + 1).unwrap_or(u64::MAX);
        Err(now.plus(Nanos(wait)))
    }

    /// Gives up a position in the queue.
    pub(super) fn leave(&mut self, work: Work, ticket: &mut Option<u64>) {
        let Some(ticket) = ticket.take() else { return };
        self.waiting[work.place()].retain(|waiting| waiting.ticket != ticket);
    }

    fn fill(&mut self, rate: u64, now: Nanos) {
        let passed = now.since(self.seen);
        let come = i128::from(passed.0) * i128::from(rate);
        self.seen = self.seen.max(now);
        let most = burst(rate);
        self.level = (self.level + come).min(most);
        for work in Work::ALL {
            let claim = &mut self.claims[work.place()];
            *claim = (*claim + come * i128::from(self.shares.of(work)) / 100).min(most);
            if !self.waiting[work.place()].is_empty() {
                let held_back = &mut self.passed[work.place()].held_back;
                *held_back = held_back.plus(passed);
            }
        }
    }

    /// Whether no waiting request for another kind of work goes before this kind.
    fn is_first(&self, work: Work) -> bool {
        if broken::is(Broken::SharesIgnored) {
            // The kind that should go last goes first.
            return Work::ALL
                .into_iter()
                .all(|other| other <= work || self.waiting[other.place()].is_empty());
        }
        let rank = |work: Work| (self.claims[work.place()] <= 0, work);
        let is_waiting = |other: &Work| *other != work && !self.waiting[other.place()].is_empty();
        Work::ALL.into_iter().filter(is_waiting).all(|other| rank(work) < rank(other))
    }

    fn grant(&mut self, work: Work, bytes: u64, ticket: &mut Option<u64>, now: Nanos) {
        let amount = i128::from(bytes) * BYTE;
        self.level -= amount;
        let claim = &mut self.claims[work.place()];
        // Borrowed bytes belong to no claim, and reduce none later.
        if *claim > 0 {
            *claim -= amount;
        }
        let passed = &mut self.passed[work.place()];
        passed.bytes = passed.bytes.saturating_add(bytes);
        if ticket.take().is_some()
            && let Some(first) = self.waiting[work.place()].pop_front()
        {
            passed.waited = passed.waited.plus(now.since(first.since));
        }
    }
}

/// Returns the place of a new request in a queue. A large request lets as many bytes pass as it has itself, so that
/// small ones cannot starve it.
fn pass_large(queue: &mut VecDeque<Waiting>, bytes: u64) -> usize {
    let yields =
        |large: &Waiting| bytes * PASSING_FACTOR <= large.bytes && large.passed_by + bytes <= large.bytes;
    let place = queue.iter().rposition(|waiting| !yields(waiting)).map_or(0, |last| last + 1);
    queue.range_mut(place..).for_each(|large| large.passed_by += bytes);
    place
}

/// Returns how much passes at once after a rest, in billionths of bytes.
fn burst(rate: u64) -> i128 {
    (i128::from(rate) * i128::from(RATE_BURST_TIME.0)).max(i128::from(RATE_BURST_BYTES_MIN) * BYTE)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const RATE: u64 = 100 * MIB;
    /// Bytes that pass at once at `RATE`.
    const BURST: u64 = 5 * MIB;

    /// Successive requests for one kind of work, between two times.
    struct Taker {
        work: Work,
        bytes: u64,
        from: Nanos,
        to: Nanos,
        again: Nanos,
        ticket: Option<u64>,
        /// Time and size of each granted request.
        granted: Vec<(Nanos, u64)>,
    }

    fn taker(work: Work, bytes: u64, seconds: std::ops::Range<u64>) -> Taker {
        let from = Nanos::from_secs(seconds.start);
        let to = Nanos::from_secs(seconds.end);
        Taker { work, bytes, from, to, again: from, ticket: None, granted: Vec::new() }
    }

    /// Lets all takers take as much as they are granted. Each asks again at the time that it was told.
    fn run(bucket: &mut Bucket, takers: &mut [Taker]) {
        while let Some(next) =
            takers.iter_mut().filter(|taker| taker.again < taker.to).min_by_key(|taker| taker.again)
        {
            let now = next.again;
            match bucket.take(next.work, next.bytes, &mut next.ticket, now) {
                Ok(()) => next.granted.push((now, next.bytes)),
                Err(again) => {
                    assert!(again > now, "nobody spins");
                    next.again = again;
                    if again >= next.to {
                        bucket.leave(next.work, &mut next.ticket);
                    }
                }
            }
        }
    }

    fn bytes(takers: &[Taker], work: Work, seconds: std::ops::Range<u64>) -> u64 {
        let within = Nanos::from_secs(seconds.start)..Nanos::from_secs(seconds.end);
        let of = takers.iter().filter(|taker| taker.work == work).flat_map(|taker| &taker.granted);
        of.filter(|(at, _)| within.contains(at)).map(|(_, bytes)| bytes).sum()
    }

    #[test]
    fn small_requests_pass_large_ones_and_do_not_starve_them() {
        let mut takers = Vec::from_iter((0..12).map(|_| taker(Work::Live, MIB, 0..20)));
        takers.push(taker(Work::Live, 20_000, 5..20));
        run(&mut Bucket::new(Some(8 * MIB), WorkShares::default()), &mut takers);

        let small = takers.pop().unwrap();
        assert!(small.granted[0].0 < Nanos::from_millis(5010), "{}", small.granted[0].0);
        assert!(takers.iter().all(|large| large.granted.last().unwrap().0 > Nanos::from_secs(16)));
    }

    #[test]
    fn the_rate_is_bounded_in_every_interval_and_fully_used_while_a_taker_waits() {
        for shares in [WorkShares::default(), WorkShares { live: 1, catch_up: 0, scrub: 0 }] {
            for sizes in [[MIB, MIB, MIB], [1, MIB, 70_001], [300_007, 12, MIB]] {
                let mut bucket = Bucket::new(Some(RATE), shares);
                let kinds = Work::ALL.into_iter().zip(sizes);
                let mut takers: Vec<_> = kinds
                    .flat_map(|(work, bytes)| [taker(work, bytes, 0..3), taker(work, bytes, 1..2)])
                    .collect();
                // Takers of a few bytes at a time are left out, because they would run for long.
                takers.iter_mut().filter(|taker| taker.bytes < 100).for_each(|taker| taker.to = taker.from);
                run(&mut bucket, &mut takers);
                let mut all: Vec<_> = takers.iter().flat_map(|taker| taker.granted.clone()).collect();
                all.sort_unstable();
                let total: u64 = all.iter().map(|(_, bytes)| bytes).sum();
                assert!(total >= RATE * 3 - MIB, "{total} bytes in three seconds");
                for (place, (begun, _)) in all.iter().enumerate().step_by(7) {
                    let mut sum = 0;
                    for (at, bytes) in &all[place..] {
                        sum += bytes;
                        let most = u128::from(at.since(*begun).0) * u128::from(RATE) / 1_000_000_000;
                        assert!(
                            u128::from(sum) <= most + u128::from(BURST) + 1,
                            "{sum} bytes from {begun} to {at}"
                        );
                    }
                }
            }
        }
    }

    /// Each row has the waiting work with its seconds, the seconds to measure, and the expected per cent of the limit
    /// by kind.
    #[test]
    fn each_kind_of_work_has_its_share_and_what_the_others_leave() {
        use Work::{CatchUp, Live, Scrub};
        type Row = (&'static [(Work, std::ops::Range<u64>)], std::ops::Range<u64>, [u64; 3]);
        let rows: [Row; 8] = [
            (&[(Live, 0..4), (CatchUp, 0..4), (Scrub, 0..4)], 1..4, [70, 25, 5]),
            (&[(Live, 0..4), (CatchUp, 0..4)], 1..4, [75, 25, 0]),
            (&[(CatchUp, 0..4)], 1..4, [0, 100, 0]),
            (&[(Scrub, 0..4)], 1..4, [0, 0, 100]),
            (&[(CatchUp, 0..4), (Scrub, 0..4)], 1..4, [0, 95, 5]),
            (&[(CatchUp, 0..8), (Live, 4..8)], 5..8, [75, 25, 0]),
            (&[(Live, 0..4), (CatchUp, 0..8), (Scrub, 0..8)], 5..8, [0, 95, 5]),
            (
                &[(Live, 0..4), (Live, 0..4), (CatchUp, 0..4), (CatchUp, 0..4), (CatchUp, 0..4)],
                1..4,
                [75, 25, 0],
            ),
        ];
        for (waiting, seconds, expected) in rows {
            let mut bucket = Bucket::new(Some(RATE), WorkShares::default());
            let mut takers: Vec<_> =
                waiting.iter().map(|(work, within)| taker(*work, MIB, within.clone())).collect();
            run(&mut bucket, &mut takers);
            let length = seconds.end - seconds.start;
            for (work, percent) in Work::ALL.into_iter().zip(expected) {
                let found = bytes(&takers, work, seconds.clone());
                let least = RATE * length * percent / 100;
                let most = RATE * length * percent / 100;
                let slack = 3 * MIB;
                let is_right = (least.saturating_sub(slack)..=most + slack).contains(&found);
                assert!(is_right, "{waiting:?} {work:?}: {found} bytes, {percent} per cent of {length} s");
            }
        }
    }

    #[test]
    fn live_work_waits_for_at_most_one_chunk_of_other_work() {
        let mut bucket = Bucket::new(Some(RATE), WorkShares::default());
        let mut takers: Vec<_> = (0..50).map(|_| taker(Work::CatchUp, MIB, 0..3)).collect();
        // One chunk every 100 ms is far below the share of live work.
        let mut at = Nanos::SECOND;
        while at < Nanos::from_secs(2) {
            takers.push(Taker { to: at.plus(Nanos::from_millis(40)), ..taker(Work::Live, MIB, 1..2) });
            let live = takers.last_mut().expect("one");
            (live.from, live.again) = (at, at);
            at = at.plus(Nanos::from_millis(100));
        }
        // Each live taker takes once.
        let mut done = Vec::new();
        while let Some(place) = takers
            .iter()
            .enumerate()
            .filter(|(_, taker)| taker.again < taker.to)
            .min_by_key(|(_, taker)| taker.again)
            .map(|(place, _)| place)
        {
            let next = &mut takers[place];
            let now = next.again;
            match bucket.take(next.work, next.bytes, &mut next.ticket, now) {
                Ok(()) if next.work == Work::Live => {
                    done.push(now.since(next.from));
                    next.again = next.to;
                }
                Ok(()) => next.granted.push((now, next.bytes)),
                Err(again) => next.again = again,
            }
        }
        assert_eq!(done.len(), 10, "{done:?}");
        assert!(done.iter().all(|waited| *waited <= Nanos::from_millis(11)), "a chunk takes 10 ms: {done:?}");
    }

    #[test]
    fn takers_of_one_kind_are_served_in_order_and_one_that_leaves_blocks_no_other() {
        let mut bucket = Bucket::new(Some(MIB), WorkShares::default());
        let mut tickets: [Option<u64>; 5] = Default::default();
        let mut take = |bucket: &mut Bucket, place: usize, at: u64| {
            bucket.take(Work::CatchUp, MIB, &mut tickets[place], Nanos::from_secs(at)).is_ok()
        };
        assert!(take(&mut bucket, 0, 10) && take(&mut bucket, 1, 10), "the burst");
        assert!(!take(&mut bucket, 2, 10) && !take(&mut bucket, 3, 10) && !take(&mut bucket, 4, 10));
        assert!(
            !take(&mut bucket, 4, 12) && !take(&mut bucket, 3, 12),
            "there is enough, and they are not first"
        );
        assert!(take(&mut bucket, 2, 12));
        bucket.leave(Work::CatchUp, &mut tickets[3]);
        let mut take =
            |place: usize| bucket.take(Work::CatchUp, MIB, &mut tickets[place], Nanos::from_secs(12)).is_ok();
        assert!(take(4));
        let passed = bucket.passed()[Work::CatchUp.place()];
        assert_eq!((passed.bytes, passed.waits, passed.waited), (4 * MIB, 3, Nanos::from_secs(4)));
        assert_eq!(passed.held_back, Nanos::from_secs(2));
    }

    #[test]
    fn a_limit_that_is_lifted_or_changed_holds_at_once() {
        let mut bucket = Bucket::new(Some(MIB), WorkShares::default());
        let mut none = None;
        let mut ticket = None;
        for _ in 0..2 {
            assert!(bucket.take(Work::Live, MIB, &mut none, Nanos(1)).is_ok());
        }
        assert_eq!(bucket.take(Work::Live, MIB, &mut ticket, Nanos(1)), Err(Nanos(1_000_000_002)));
        bucket.set(Some(10 * MIB), WorkShares::default());
        assert_eq!(bucket.take(Work::Live, MIB, &mut ticket, Nanos(1)), Err(Nanos(100_000_002)));
        bucket.set(None, WorkShares::default());
        assert_eq!(bucket.take(Work::Live, MIB, &mut ticket, Nanos(1)), Ok(()));
        assert!(bucket.waiting.iter().all(VecDeque::is_empty) && ticket.is_none());
    }
}
