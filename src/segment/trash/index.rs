//! Table of a node's trash in memory. It decides which files go, and does no I/O.
//!
//! Every call takes O(log n) time for each file that it changes or returns.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::ids::{Digest, LogIndex, Nanos, SegmentId, ShardId, UnixNanos};
use crate::problems::{Problem, ProblemKind};

use super::note::{TrashCause, TrashNote};
use super::rules::{TrashRules, TrashStatus};
use crate::segment::private_names::SegmentVersion;

/// Unit in which a file counts.
const BLOCK_BYTES: u64 = 4096;
/// Age below which the loss of a deleted file is a problem. An engine that deletes much fills any trash within a day.
const YOUNG: Nanos = Nanos::from_secs(3600);
/// Time for which the loss of a file is shown as a problem.
const TROUBLE_SHOWN: Nanos = Nanos::from_secs(600);
/// Notes without use that a file of notes may have, beyond as many as it has with use.
const NOTES_SLACK: usize = 256;
/// Most files that one call takes out, so that other cores wait only briefly for the table.
const TAKEN_MAX: usize = 256;
const FIRST: SegmentVersion =
    SegmentVersion { id: SegmentId { index: LogIndex(0), ordinal: 0 }, root: Digest([0; 32]) };

/// State of the file that a note describes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TrashState {
    /// The store has not removed the file yet.
    Expected,
    /// The trash has the file.
    Kept,
    /// The file is gone. The note of a deleted path stays for its time, so that a restore can name the loss.
    Dropped,
}

/// Table of a node's trash. Clones are the same table, on any thread.
#[derive(Clone, Debug)]
pub struct TrashIndex(Arc<Mutex<Table>>);

#[derive(Debug)]
pub(super) struct Table {
    pub(super) rules: TrashRules,
    pub(super) bins: BTreeMap<ShardId, Bin>,
    pub(super) devices: BTreeMap<u64, Device>,
    dropped_early: u64,
}

/// Part of the trash that belongs to one shard.
#[derive(Debug, Default)]
pub(super) struct Bin {
    /// Absolute path of the folder that contains the shard's private folder.
    pub(super) beside: String,
    pub(super) device: u64,
    pub(super) items: BTreeMap<SegmentVersion, (TrashNote, TrashState)>,
    /// Versions whose notes are not durable yet.
    pub(super) unwritten: BTreeSet<SegmentVersion>,
    /// Number of notes in the file.
    pub(super) stored: usize,
    /// Whether the file of notes has to be written anew.
    pub(super) is_distrusted: bool,
    /// Whether the folder of the trash was missing when it was read, as on a disk that is not mounted.
    pub(super) was_missing: bool,
    trouble: Option<(UnixNanos, u64, Loss)>,
}

/// File system with a part of the trash.
#[derive(Debug, Default)]
pub(super) struct Device {
    /// Absolute path of a folder on the file system.
    pub(super) path: String,
    /// Largest size of the trash here, in bytes.
    pub(super) limit: u64,
    /// Size of the largest file that a store could not create here since the last look, in bytes.
    pub(super) refused: Option<u64>,
    pub(super) bytes: u64,
    files: u64,
    order: BTreeSet<Key>,
}

/// Reason why a file is not in the trash although its time is not over.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Loss {
    Limit,
    Space,
    Failure(String),
}

/// Notes in the order in which they go.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Class {
    Dropped,
    Kept(TrashCause),
    Expected,
}

const CLASSES: [Class; 5] = [
    Class::Dropped,
    Class::Kept(TrashCause::Replaced),
    Class::Kept(TrashCause::GivenUp),
    Class::Kept(TrashCause::Deleted),
    Class::Expected,
];

type Key = (Class, UnixNanos, ShardId, SegmentVersion);

impl TrashIndex {
    /// Returns an empty table.
    #[must_use]
    pub fn new(rules: TrashRules) -> Self {
        let table = Table { rules, bins: BTreeMap::new(), devices: BTreeMap::new(), dropped_early: 0 };
        Self(Arc::new(Mutex::new(table)))
    }

    /// Returns the size of the trash.
    #[must_use]
    pub fn status(&self) -> TrashStatus {
        let table = self.lock();
        TrashStatus {
            keep_seconds: table.rules.keep.as_secs(),
            files: table.devices.values().map(|device| device.files).sum(),
            bytes: table.devices.values().map(|device| device.bytes).sum(),
            dropped_early: table.dropped_early,
        }
    }

    /// Returns whether the trash takes files.
    #[must_use]
    pub fn keeps_files(&self) -> bool {
        !self.lock().rules.keep.is_zero()
    }

    /// Returns whether an engine on this node owns the directory of a shard.
    #[must_use]
    pub fn is_watched(&self, shard: ShardId) -> bool {
        self.lock().rules.watched.contains(&shard)
    }

    /// Calls `look` with the notes of a shard after a version, in the order of their versions, until it returns false.
    /// Returns whether it has.
    pub fn look_after(
        &self,
        shard: ShardId,
        after: Option<SegmentVersion>,
        look: &mut dyn FnMut(&TrashNote, TrashState) -> bool,
    ) -> bool {
        let (table, from) = (self.lock(), after.map_or(Bound::Unbounded, Bound::Excluded));
        let Some(bin) = table.bins.get(&shard) else { return false };
        bin.items.range((from, Bound::Unbounded)).any(|(_, (note, state))| !look(note, *state))
    }

    /// Returns a problem for each shard whose trash has lost files lately.
    #[must_use]
    pub fn problems(&self, now: UnixNanos) -> Vec<Problem> {
        let problem = |(shard, bin): (&ShardId, &mut Bin)| {
            bin.trouble.take_if(|(at, ..)| now.0.abs_diff(at.0) > TROUBLE_SHOWN.0);
            let (_, count, loss) = bin.trouble.as_ref()?;
            let (why, remedy) = match loss {
                Loss::Limit => ("it has reached its limit", "raise the limits under [trash]"),
                Loss::Space => ("its disk lacks space", "free some space, or lower trash.free_percent"),
                Loss::Failure(why) => (why.as_str(), "check the disk and the folder .ringway/trash"),
            };
            let message = format!("the trash has not kept {count} of the latest removed files: {why}");
            Some(Problem::new(ProblemKind::TrashFailing, message, remedy).in_shard(*shard))
        };
        self.lock().bins.iter_mut().filter_map(problem).collect()
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Table> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Bin {
    /// Returns whether the file of notes has to be written anew, or is mostly of no use.
    pub(super) fn is_stale(&self) -> bool {
        let slack = if self.items.is_empty() { 0 } else { NOTES_SLACK };
        self.is_distrusted || self.stored > 2 * self.items.len() + slack
    }
}

impl Table {
    /// Adds a file system of this size, unless it is known.
    pub(super) fn add_device(&mut self, number: u64, path: &str, total: u64) {
        self.devices.entry(number).or_insert_with(|| Device { path: path.to_owned(), ..Device::default() });
        self.resize(number, total);
    }

    /// Sets the size of a file system.
    pub(super) fn resize(&mut self, number: u64, total: u64) {
        // Some file systems tell no size.
        let share =
            if total == 0 { u64::MAX } else { total / 100 * u64::from(self.rules.max_percent.min(100)) };
        let limit = share.min(self.rules.max_bytes);
        self.devices.entry(number).and_modify(|device| device.limit = limit);
    }

    /// Adds the empty part of a shard, on a file system that is known.
    pub(super) fn add_bin(&mut self, shard: ShardId, beside: &str, device: u64) {
        self.bins.insert(shard, Bin { beside: beside.to_owned(), device, ..Bin::default() });
    }

    /// Adds a note that is not durable yet. A file that the trash has already stays.
    pub(super) fn expect(&mut self, shard: ShardId, note: TrashNote) {
        let state = match self.item(shard, note.version) {
            // The log is applied again after a start.
            Some((known, TrashState::Expected)) if known == &(TrashNote { at: known.at, ..note.clone() }) => {
                return;
            }
            Some((_, TrashState::Kept)) => TrashState::Kept,
            Some((_, TrashState::Expected | TrashState::Dropped)) | None => TrashState::Expected,
        };
        let version = note.version;
        self.put(shard, note, state);
        self.bins.entry(shard).and_modify(|bin| bin.unwritten.extend([version]));
    }

    /// Sets a note and the state of its file.
    pub(super) fn put(&mut self, shard: ShardId, note: TrashNote, state: TrashState) {
        self.take(shard, note.version);
        let Some(bin) = self.bins.get_mut(&shard) else { return };
        let device = self.devices.get_mut(&bin.device).expect("a bin's device is known");
        device.order.insert(key(shard, &note, state));
        if state == TrashState::Kept {
            device.files += 1;
            device.bytes += charge(note.bytes);
        }
        bin.items.insert(note.version, (note, state));
    }

    /// Notes that the file of a version is gone.
    pub(super) fn drop_file(&mut self, shard: ShardId, version: SegmentVersion) {
        if let Some(note) = self.take(shard, version).filter(|note| note.cause == TrashCause::Deleted) {
            self.put(shard, note, TrashState::Dropped);
        }
    }

    /// Notes that a file is gone before its time.
    pub(super) fn lose(&mut self, shard: ShardId, version: SegmentVersion, loss: Loss, now: UnixNanos) {
        let is_missed = self.item(shard, version).is_some_and(|(note, _)| {
            note.cause == TrashCause::Deleted && now.0.saturating_sub(note.at.0) < YOUNG.0
        });
        self.dropped_early += 1;
        self.drop_file(shard, version);
        if is_missed || matches!(loss, Loss::Failure(_)) {
            self.report(shard, loss, now);
        }
    }

    /// Notes a problem of a shard's trash.
    pub(super) fn report(&mut self, shard: ShardId, loss: Loss, now: UnixNanos) {
        let Some(bin) = self.bins.get_mut(&shard) else { return };
        let before = bin.trouble.take().map_or(0, |(_, count, _)| count);
        bin.trouble = Some((now, before + 1, loss));
    }

    /// Takes some of the files out that have to leave a file system: those that are too old, those beyond the limits,
    /// and `lack` bytes. Returns `None` if there is nothing to do. The caller unlinks the files, and calls again.
    pub(super) fn take_surplus(
        &mut self,
        number: u64,
        lack: &mut u64,
        now: UnixNanos,
    ) -> Option<Vec<(ShardId, SegmentVersion)>> {
        let (keep, mut taken) = (Nanos::from(self.rules.keep), Vec::new());
        for step in 0..TAKEN_MAX {
            let device = self.devices.get(&number)?;
            let first_from =
                |class| device.order.range((class, UnixNanos(0), ShardId(0), FIRST)..).next().copied();
            let is_old = |key: &Key| now.0.saturating_sub(key.1.0) >= keep.0;
            let is_many = device.order.len() > self.rules.max_files;
            let is_above = device.bytes > device.limit || device.files > self.rules.max_files as u64;
            let old = CLASSES.into_iter().filter_map(first_from).find(is_old);
            let needless = first_from(Class::Dropped).filter(|key| is_many && key.0 == Class::Dropped);
            let early =
                first_from(CLASSES[1]).filter(|key| (is_above || *lack > 0) && key.0 != Class::Expected);
            let Some(key @ (class, _, shard, version)) = old.or(needless).or(early) else {
                return (step > 0).then_some(taken);
            };
            if let Class::Kept(_) = class {
                *lack =
                    lack.saturating_sub(self.item(shard, version).map_or(0, |(note, _)| charge(note.bytes)));
                taken.push((shard, version));
            }
            if old.or(needless) == Some(key) {
                self.take(shard, version);
            } else {
                self.lose(shard, version, if is_above { Loss::Limit } else { Loss::Space }, now);
            }
        }
        Some(taken)
    }

    /// Takes some notes of a shard out, after a version. Returns the last one, and those whose files the caller has to
    /// unlink. Notes of files that are still to come stay.
    pub(super) fn take_after(
        &mut self,
        shard: ShardId,
        after: Option<SegmentVersion>,
    ) -> Option<(SegmentVersion, Vec<TrashNote>)> {
        let bin = self.bins.get_mut(&shard)?;
        bin.trouble = None;
        let rest = bin.items.range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        let page: Vec<_> = rest.take(TAKEN_MAX).map(|(version, (_, state))| (*version, *state)).collect();
        let last = page.last()?.0;
        bin.is_distrusted = true;
        let ended = page.into_iter().filter(|(_, state)| *state != TrashState::Expected);
        let file = |(version, state)| self.take(shard, version).filter(|_| state == TrashState::Kept);
        Some((last, ended.filter_map(file).collect()))
    }

    pub(super) fn item(&self, shard: ShardId, version: SegmentVersion) -> Option<&(TrashNote, TrashState)> {
        self.bins.get(&shard)?.items.get(&version)
    }

    /// Returns whether a file of this size fits the empty trash of a shard.
    pub(super) fn fits(&self, shard: ShardId, bytes: u64) -> bool {
        let device = self.bins.get(&shard).and_then(|bin| self.devices.get(&bin.device));
        device.is_some_and(|device| charge(bytes) <= device.limit)
    }

    fn take(&mut self, shard: ShardId, version: SegmentVersion) -> Option<TrashNote> {
        let bin = self.bins.get_mut(&shard)?;
        let (note, state) = bin.items.remove(&version)?;
        let device = self.devices.get_mut(&bin.device).expect("a bin's device is known");
        device.order.remove(&key(shard, &note, state));
        if state == TrashState::Kept {
            device.files -= 1;
            device.bytes -= charge(note.bytes);
        }
        Some(note)
    }
}

fn key(shard: ShardId, note: &TrashNote, state: TrashState) -> Key {
    let class = match state {
        TrashState::Expected => Class::Expected,
        TrashState::Kept => Class::Kept(note.cause),
        TrashState::Dropped => Class::Dropped,
    };
    (class, note.at, shard, note.version)
}

/// Returns the space with which a file of this size counts.
pub(super) fn charge(bytes: u64) -> u64 {
    bytes.clamp(1, crate::limits::SEGMENT_BYTES_MAX).next_multiple_of(BLOCK_BYTES)
}
