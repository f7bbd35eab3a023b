//! Past of a shard's buckets, as its trash knows it: the ranges of the log for which its notes are complete,
//! and the rules of each bucket (decision D46). Pure.

use std::collections::{BTreeMap, BTreeSet};

use crate::buckets::{Life, NotedRange, Stamp};
use crate::ids::UnixNanos;

/// Number of ranges that a trash remembers. Each snapshot from the leader begins one.
pub(super) const RANGES_MAX: usize = 64;

/// Ranges and rules of one shard.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    pub(super) noted: Noted,
    pub(super) buckets: BTreeMap<Box<str>, BucketRules>,
    /// End of each hold of a bucket, by the target of its restore.
    holds: BTreeMap<Box<str>, BTreeMap<Box<str>, u64>>,
    /// Sources of each bucket's running restores, by their targets. They are not stored.
    sources: BTreeMap<Box<str>, BTreeMap<Box<str>, Sources>>,
    /// Buckets whose rules are not durable yet.
    pub(super) unwritten: BTreeSet<Box<str>>,
    /// Whether the ranges have grown since they were written.
    pub(super) has_grown: bool,
    /// Whether a change must not wait for the next note. A start shrinks the trash before it reads any manifest.
    pub(super) is_urgent: bool,
}

/// Versions that a running restore may read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sources {
    /// Time of the state that is restored. Versions that were removed earlier are no part of it.
    pub(crate) since: UnixNanos,
    /// Time from which the restore counts as interrupted.
    pub(crate) until: UnixNanos,
}

/// Ranges of one era.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Noted {
    pub(super) era: u64,
    /// Log index of the manifest from which the buckets have their times.
    pub(super) settings_at: u64,
    /// Ranges in the order of the log, with a gap after each.
    pub(super) ranges: Vec<NotedRange>,
}

/// Rules of one bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct BucketRules {
    /// Seconds for which the versions stay, if the bucket has a time of its own.
    pub(super) keep: Option<u64>,
    /// Time until which a restore needs all versions.
    pub(super) held_until: u64,
    /// Latest removal whose note is gone. The ranges count only after it.
    pub(super) forgotten: Stamp,
}

impl History {
    /// Notes that every removal after one entry and up to another one has its note.
    pub(super) fn cover(&mut self, era: u64, from: Stamp, to: u64) {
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
    pub(super) fn set_keeps(&mut self, era: u64, index: u64, keeps: &BTreeMap<&str, u64>) {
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
    pub(super) fn hold(&mut self, bucket: &str, target: &str, until: u64) {
        // A hold from before the start has no known target, so it lasts for its whole time.
        let stored = (Box::default(), self.rules(bucket).held_until);
        let holds = self.holds.entry(bucket.into()).or_insert_with(|| BTreeMap::from([stored]));
        holds.insert(target.into(), until);
        holds.retain(|_, until| *until > 0);
        let latest = holds.values().copied().max().unwrap_or(0);
        self.change(bucket).held_until = latest;
        self.is_urgent = true;
    }

    /// Notes which versions of a held bucket the restore into a target reads.
    pub(super) fn set_sources(&mut self, bucket: &str, target: &str, sources: Sources) {
        self.sources.entry(bucket.into()).or_default().insert(target.into(), sources);
    }

    /// Notes that the note of a version is gone.
    pub(super) fn forget(&mut self, bucket: &str, life: Life) {
        if life.era == self.noted.era && life.ended > self.rules(bucket).forgotten {
            self.change(bucket).forgotten = life.ended;
        }
    }

    /// Drops the rules that only tell of notes from before a time, and lets the ranges begin after those instead.
    pub(super) fn tidy(&mut self, before: u64, now: u64) {
        if self.buckets.values().any(|rules| rules.held_until > now) {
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
    pub(super) fn ranges_of(&self, bucket: &str) -> impl Iterator<Item = NotedRange> {
        let forgotten = self.rules(bucket).forgotten;
        self.noted.ranges.iter().filter_map(move |range| range.after(forgotten))
    }

    /// Returns the part of earlier ranges that still counts. `tidy` may have cut them, or another era has begun.
    pub(super) fn still_true(&self, earlier: &Noted) -> Noted {
        let first = self.noted.ranges.first().filter(|_| earlier.era == self.noted.era);
        let ranges = earlier.ranges.iter().filter_map(|range| range.after(first?.from)).collect();
        Noted { ranges, ..self.noted }
    }

    /// Returns the earliest removal from a bucket whose version a running restore may read.
    pub(super) fn sources_since(&self, bucket: &str, now: UnixNanos) -> Option<UnixNanos> {
        self.sources.get(bucket)?.values().filter(|one| one.until > now).map(|one| one.since).min()
    }

    pub(super) fn rules(&self, bucket: &str) -> BucketRules {
        self.buckets.get(bucket).copied().unwrap_or_default()
    }

    /// Returns whether the shard has had no bucket since level 17. Its file then has only notes.
    pub(super) fn is_unused(&self) -> bool {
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
