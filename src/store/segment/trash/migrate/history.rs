//! Past of a shard's buckets, as its trash knows it: the ranges of the log for which its notes are complete,
//! and the rules of each bucket (decision D46). Pure.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::buckets::{Life, NotedRange, Stamp};
use crate::base::ids::{Nanos, UnixNanos};
use crate::store::segment::trash::clock::Clock;

/// Number of ranges that a trash remembers. Each snapshot from the leader begins one.
pub(in crate::store::segment::trash) const RANGES_MAX: usize = 64;
/// Longest time of a hold. A hold is stored as its end, and this time leads back to its beginning.
pub(in crate::store::segment::trash) const HOLD: Nanos = Nanos::from_secs(86_400);
/// Time after its last hold in which a restore counts as running. It repeats the hold every minute.
const RUNNING: Nanos = Nanos::from_secs(600);
/// Bits of a hold's end that tell its target. They stand for a millisecond.
const TARGET_BITS: u64 = (1 << 20) - 1;

/// Ranges and rules of one shard.
#[derive(Clone, Debug, Default)]
pub(in crate::store::segment::trash) struct History {
    pub(in crate::store::segment::trash) noted: Noted,
    pub(in crate::store::segment::trash) buckets: BTreeMap<Box<str>, BucketRules>,
    /// End of each hold of a bucket, by the target of its restore.
    holds: BTreeMap<Box<str>, BTreeMap<Box<str>, u64>>,
    /// Sources of each bucket's running restores, by their targets. They are not stored.
    sources: BTreeMap<Box<str>, BTreeMap<Box<str>, Sources>>,
    /// Buckets whose rules are not durable yet.
    pub(in crate::store::segment::trash) unwritten: BTreeSet<Box<str>>,
    /// Whether the ranges have grown since they were written.
    pub(in crate::store::segment::trash) has_grown: bool,
    /// Whether a change must not wait for the next note. A start shrinks the trash before it reads any manifest.
    pub(in crate::store::segment::trash) is_urgent: bool,
}

/// Versions that a running restore may read.
#[derive(Clone, Copy, Debug)]
pub(in crate::store::segment::trash) struct Sources {
    /// Time of the state that is restored. Versions that were removed earlier are no part of it.
    pub(in crate::store::segment::trash) since: UnixNanos,
    /// Time of the restore's last hold.
    pub(in crate::store::segment::trash) held_at: UnixNanos,
}

/// Ranges of one era.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(in crate::store::segment::trash) struct Noted {
    pub(in crate::store::segment::trash) era: u64,
    /// Log index of the manifest from which the buckets have their times.
    pub(in crate::store::segment::trash) settings_at: u64,
    /// Ranges in the order of the log, with a gap after each.
    pub(in crate::store::segment::trash) ranges: Vec<NotedRange>,
}

/// Rules of one bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(in crate::store::segment::trash) struct BucketRules {
    /// Seconds for which the versions stay, if the bucket has a time of its own.
    pub(in crate::store::segment::trash) keep: Option<u64>,
    /// Time until which a restore needs all versions. It is 0 once the hold has ended.
    pub(in crate::store::segment::trash) held_until: u64,
    /// Latest removal whose note is gone. The ranges count only after it.
    pub(in crate::store::segment::trash) forgotten: Stamp,
}

impl History {
    /// Notes that every removal after one entry and up to another one has its note.
    pub(in crate::store::segment::trash) fn cover(&mut self, era: u64, from: Stamp, to: u64) {
        self.enter(era);
        let ranges = &mut self.noted.ranges;
        // A start applies entries again, so the range may lie before others.
        let at = ranges.partition_point(|range| range.to < from.index);
        match ranges.get_mut(at) {
            Some(range) if range.from.index <= from.index && to <= range.to => return,
            Some(range) if range.from.index <= from.index => range.to = to,
            Some(_) | None => ranges.insert(at, NotedRange { from, to }),
        }
        if let Some(next) = ranges.get(at + 1).copied().filter(|next| next.from.index <= to) {
            ranges[at].to = next.to;
            ranges.remove(at + 1);
        }
        if ranges.len() > RANGES_MAX {
            ranges.remove(0);
        }
        self.has_grown = true;
    }

    /// Sets the times of all buckets that have their own, unless those of a later manifest are known.
    pub(in crate::store::segment::trash) fn set_keeps(
        &mut self,
        era: u64,
        index: u64,
        keeps: &BTreeMap<&str, u64>,
    ) {
        self.enter(era);
        if index < self.noted.settings_at {
            return;
        }
        self.noted.settings_at = index;
        let known =
            self.buckets.iter().filter(|(_, rules)| rules.keep.is_some()).map(|(name, _)| name.clone());
        for name in Vec::from_iter(known.chain(keeps.keys().map(|name| Box::from(*name)))) {
            let keep = keeps.get(&*name).copied();
            if self.rules(&name).keep != keep {
                self.change(&name).keep = keep;
                self.is_urgent = true;
            }
        }
    }

    /// Keeps all versions of a bucket until a time, for a restore into a target. The time 0 ends that.
    pub(in crate::store::segment::trash) fn hold(&mut self, bucket: &str, target: &str, until: u64) {
        let mark = u64::from(crc32fast::hash(target.as_bytes())) & TARGET_BITS | 1;
        // A hold from before the start lasts for its whole time, unless it has the mark of this target.
        let stored = (Box::default(), self.rules(bucket).held_until);
        let holds = self.holds.entry(bucket.into()).or_insert_with(|| BTreeMap::from([stored]));
        holds.insert(target.into(), if until == 0 { 0 } else { until & !TARGET_BITS | mark });
        holds.retain(|name, until| *until > 0 && !(name.is_empty() && *until & TARGET_BITS == mark));
        if until == 0 {
            self.sources.get_mut(bucket).and_then(|sources| sources.remove(target));
        }
        self.store_holds(bucket);
    }

    /// Ends the holds whose time is over, and forgets the sources of interrupted restores.
    pub(in crate::store::segment::trash) fn end_holds(&mut self, clock: &Clock) {
        for sources in self.sources.values_mut() {
            sources.retain(|_, one| clock.age(one.held_at) < RUNNING);
        }
        let lasts = |until: u64| clock.age(UnixNanos(until.saturating_sub(HOLD.0))) < HOLD;
        let ended = self.buckets.iter().filter(|(_, rules)| rules.held_until > 0 && !lasts(rules.held_until));
        for bucket in Vec::from_iter(ended.map(|(name, _)| name.clone())) {
            self.holds.entry(bucket.clone()).or_default().retain(|_, until| lasts(*until));
            self.store_holds(&bucket);
        }
    }

    /// Gives the rules of a bucket the end of its last hold. The end of several holds has the mark of no target.
    fn store_holds(&mut self, bucket: &str) {
        let holds = &self.holds[bucket];
        let latest = holds.values().copied().max().unwrap_or(0);
        let until = if holds.len() > 1 { latest & !TARGET_BITS } else { latest };
        self.change(bucket).held_until = until;
        self.is_urgent = true;
    }

    /// Notes which versions of a held bucket the restore into a target reads.
    pub(in crate::store::segment::trash) fn set_sources(
        &mut self,
        bucket: &str,
        target: &str,
        sources: Sources,
    ) {
        self.sources.entry(bucket.into()).or_default().insert(target.into(), sources);
    }

    /// Notes that the note of a version is gone.
    pub(in crate::store::segment::trash) fn forget(&mut self, bucket: &str, life: Life) {
        if life.era == self.noted.era && life.ended > self.rules(bucket).forgotten {
            self.change(bucket).forgotten = life.ended;
        }
    }

    /// Drops the rules that only tell of notes from before a time, and lets the ranges begin after those instead.
    pub(in crate::store::segment::trash) fn tidy(&mut self, before: u64) {
        if self.is_held() {
            return;
        }
        self.holds.clear();
        self.sources.clear();
        let mut latest = Stamp::default();
        self.buckets.retain(|name, rules| {
            let stays =
                rules.keep.is_some() || rules.forgotten.time > before || self.unwritten.contains(name);
            if !stays {
                latest = latest.max(rules.forgotten);
            }
            stays
        });
        self.noted.ranges = self.noted.ranges.iter().filter_map(|range| range.after(latest)).collect();
    }

    /// Returns the ranges in which a bucket lacks no note.
    pub(in crate::store::segment::trash) fn ranges_of(
        &self,
        bucket: &str,
    ) -> impl Iterator<Item = NotedRange> {
        let forgotten = self.rules(bucket).forgotten;
        self.noted.ranges.iter().filter_map(move |range| range.after(forgotten))
    }

    /// Returns the part of earlier ranges that still counts. `tidy` may have cut them, or another era has begun.
    pub(in crate::store::segment::trash) fn still_true(&self, earlier: &Noted) -> Noted {
        let first = self.noted.ranges.first().filter(|_| earlier.era == self.noted.era);
        let ranges = earlier.ranges.iter().filter_map(|range| range.after(first?.from)).collect();
        Noted { ranges, ..self.noted }
    }

    /// Returns the earliest removal from a bucket whose version a running restore may read.
    pub(in crate::store::segment::trash) fn sources_since(&self, bucket: &str) -> Option<UnixNanos> {
        self.sources.get(bucket)?.values().map(|one| one.since).min()
    }

    /// Returns the reading at which the last hold of each held bucket has begun.
    pub(in crate::store::segment::trash) fn held_since(&self) -> impl Iterator<Item = UnixNanos> {
        let held = self.buckets.values().filter(|rules| rules.held_until > 0);
        held.map(|rules| UnixNanos(rules.held_until.saturating_sub(HOLD.0)))
    }

    /// Returns whether a restore holds any bucket.
    pub(in crate::store::segment::trash) fn is_held(&self) -> bool {
        self.buckets.values().any(|rules| rules.held_until > 0)
    }

    pub(in crate::store::segment::trash) fn rules(&self, bucket: &str) -> BucketRules {
        self.buckets.get(bucket).copied().unwrap_or_default()
    }

    /// Returns whether the shard has had no bucket since level 17. Its file then has only notes.
    pub(in crate::store::segment::trash) fn is_unused(&self) -> bool {
        self.noted.era == 0
    }

    /// Forgets the places in the log of another era.
    fn enter(&mut self, era: u64) {
        if era != self.noted.era {
            self.noted = Noted { era, ..Noted::default() };
            self.buckets.values_mut().for_each(|rules| rules.forgotten = Stamp::default());
            self.unwritten.extend(self.buckets.keys().cloned());
        }
    }

    fn change(&mut self, bucket: &str) -> &mut BucketRules {
        self.unwritten.insert(bucket.into());
        self.buckets.entry(bucket.into()).or_default()
    }
}
