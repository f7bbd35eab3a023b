//! Table of a node's trash in memory. It does no I/O, and `surplus` decides which of its files go.
//!
//! Every call takes O(log n) time for each file that it changes or returns.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::clock::Clock;
use super::migrate::History;
use super::note::{Past, TrashCause, TrashNote};
use super::rules::{TrashRules, TrashStatus};
use crate::base::buckets::Stamp;
use crate::base::ids::{Digest, LogIndex, Nanos, SegmentId, ShardId, UnixNanos};
use crate::base::problems::{Problem, ProblemKind};
use crate::store::segment::private_names::SegmentVersion;
use crate::uring::{Core, Room, Space};

/// Unit in which a file counts.
const BLOCK_BYTES: u64 = 4096;
/// Age below which the loss of a deleted file is a problem. An engine that deletes much fills any trash within a day.
const YOUNG: Nanos = Nanos::from_secs(3600);
/// Time for which the loss of a file is shown as a problem.
const TROUBLE_SHOWN: Nanos = Nanos::from_secs(600);
/// Notes without use that a file of notes may have, beyond as many as it has with use.
const NOTES_SLACK: usize = 256;
/// Most files that one call takes out, so that other cores wait only briefly for the table.
pub(super) const TAKEN_MAX: usize = 256;
const FIRST: SegmentVersion =
    SegmentVersion { id: SegmentId { index: LogIndex(0), ordinal: 0 }, root: Digest([0; 32]) };

/// State of the file that a note describes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TrashState {
    /// The store has not removed the file yet.
    Expected,
    /// The trash has the file.
    Kept,
    /// The file is gone. The note of a deleted path or of a bucket stays for its time, so that a restore can name the
    /// loss.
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
    pub(super) clock: Clock,
    dropped_early: u64,
}

/// Part of the trash that belongs to one shard.
#[derive(Debug, Default)]
pub(super) struct Bin {
    /// Absolute path of the folder that contains the shard's private folder.
    pub(super) beside: String,
    pub(super) device: u64,
    pub(super) items: BTreeMap<SegmentVersion, (TrashNote, TrashState)>,
    /// Roots and ids of the files that are further names of held ones.
    pub(super) shared: BTreeSet<(Digest, SegmentId)>,
    /// Versions whose notes are not durable yet.
    pub(super) unwritten: BTreeSet<SegmentVersion>,
    /// Number of frames in the file.
    pub(super) stored: usize,
    pub(super) history: History,
    /// Time at which damage was found that may have hit the rules of a bucket. No version gets too old for a while.
    pub(super) unsure_since: Option<UnixNanos>,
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
    /// Largest room of the groups that are not protected.
    pub(super) limit: Room,
    /// Size of the largest file that a store could not create here since the last look, in bytes.
    pub(super) refused: Option<u64>,
    /// Size of the largest such part of an upload.
    pub(super) refused_part: Option<u64>,
    /// Room of all files.
    pub(super) room: Room,
    pub(super) groups: BTreeMap<Owner, Group>,
}

/// Shard and name of a bucket. `None` stands for all files of a file system that are in no bucket.
pub(super) type Owner = Option<(ShardId, Box<str>)>;

/// Notes that give way in one order.
#[derive(Debug, Default)]
pub(super) struct Group {
    pub(super) room: Room,
    pub(super) order: BTreeSet<Key>,
    /// Number of notes whose files are gone.
    pub(super) dropped: usize,
    /// Era, removal and id of each version of a bucket whose file is gone.
    lost: BTreeSet<(u64, Stamp, SegmentId)>,
}

/// Reason why a file is not in the trash although its time is not over.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Loss {
    Limit,
    Space,
    /// A bucket has lost versions within its own time.
    Protected(Box<str>),
    Failure(String),
}

/// Notes in the order in which they go.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Class {
    Dropped,
    Kept(TrashCause),
    Expected,
}

type Key = (Class, UnixNanos, ShardId, SegmentVersion);

impl Class {
    pub(super) const ALL: [Self; 5] = [
        Self::Dropped,
        Self::Kept(TrashCause::Replaced),
        Self::Kept(TrashCause::GivenUp),
        Self::Kept(TrashCause::Deleted),
        Self::Expected,
    ];
    /// Class of all files of a bucket. A restore needs its replaced versions as much as its deleted ones.
    pub(super) const OF_BUCKET: Self = Self::Kept(TrashCause::Deleted);
}

impl TrashIndex {
    /// Returns an empty table.
    #[must_use]
    pub fn new(rules: TrashRules) -> Self {
        let table = Table {
            rules,
            bins: BTreeMap::new(),
            devices: BTreeMap::new(),
            clock: Clock::default(),
            dropped_early: 0,
        };
        Self(Arc::new(Mutex::new(table)))
    }

    /// Returns the size of the trash.
    #[must_use]
    pub fn status(&self) -> TrashStatus {
        let table = self.lock();
        TrashStatus {
            keep_seconds: table.rules.keep.as_secs(),
            files: table.devices.values().map(|device| device.room.inodes).sum(),
            bytes: table.devices.values().map(|device| device.room.bytes).sum(),
            dropped_early: table.dropped_early,
        }
    }

    /// Returns the space of the trash on one file system.
    pub(crate) fn bytes_on(&self, device: u64) -> u64 {
        self.lock().devices.get(&device).map_or(0, |device| device.room.bytes)
    }

    /// Returns the limits of the trash, which the pasts of the buckets have too.
    pub(crate) fn rules(&self) -> TrashRules {
        self.lock().rules.clone()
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
        let table = self.lock();
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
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
                Loss::Protected(bucket) => {
                    let message = format!(
                        "the trash has not kept {count} versions for the whole time of the bucket {bucket:?}: it has \
                         reached the reserve of its disk, or its limit of files"
                    );
                    let remedy = "add space, raise trash.max_files, or shorten the bucket's `--keep`";
                    return Some(Problem::new(ProblemKind::TrashFailing, message, remedy).in_shard(*shard));
                }
                Loss::Failure(why) => (why.as_str(), "check the disk and the folder .ringway/trash"),
            };
            let message = format!("the trash has not kept {count} of the latest removed files: {why}");
            Some(Problem::new(ProblemKind::TrashFailing, message, remedy).in_shard(*shard))
        };
        self.lock().bins.iter_mut().filter_map(problem).collect()
    }

    /// Locks the table, and brings its clock up to date. Also returns the reading of the wall clock.
    pub(super) fn lock_now(&self) -> (MutexGuard<'_, Table>, UnixNanos) {
        // The clocks are read under the lock, so that the readings of all cores arrive in their order.
        let mut table = self.lock();
        let wall = Core::current().wall();
        table.clock.advance(wall, Core::current().now());
        (table, wall)
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Table> {
        self.0.lock()
    }
}

impl Bin {
    /// Returns whether the file of notes has to be written anew, or is mostly of no use.
    pub(super) fn is_stale(&self) -> bool {
        let slack = if self.items.is_empty() && self.history.is_unused() { 0 } else { NOTES_SLACK };
        self.is_distrusted || self.stored > 2 * (self.items.len() + self.history.buckets.len()) + slack
    }
}

impl Group {
    /// Returns the notes of a class, the oldest first.
    pub(super) fn of_class(&self, class: Class) -> impl Iterator<Item = Key> {
        let from = self.order.range((class, UnixNanos(0), ShardId(0), FIRST)..);
        from.copied().take_while(move |key| key.0 == class)
    }

    /// Returns the notes of a class that have an age. After a jump of the clock, younger ones may lie between them.
    pub(super) fn older_than(&self, age: Nanos, class: Class, clock: &Clock) -> impl Iterator<Item = Key> {
        let from = move |at| self.order.range((class, at, ShardId(0), FIRST)..);
        let mut rest = from(UnixNanos(0));
        std::iter::from_fn(move || {
            loop {
                let key = *rest.next().filter(|key| key.0 == class)?;
                if clock.age(key.1) >= age {
                    return Some(key);
                }
                rest = from(clock.next_older(key.1)?);
            }
        })
    }

    /// Returns the file that goes first.
    pub(super) fn first_kept(&self) -> Option<Key> {
        let files = Class::ALL.into_iter().filter(|class| matches!(class, Class::Kept(_)));
        files.flat_map(|class| self.of_class(class)).next()
    }

    /// Returns the latest removal of an era whose file is gone.
    pub(super) fn last_lost(&self, era: u64) -> Option<Stamp> {
        let end = (era.saturating_add(1), Stamp::default(), SegmentId::default());
        self.lost.range(..end).next_back().filter(|lost| lost.0 == era).map(|lost| lost.1)
    }
}

impl Table {
    /// Returns whether the trash has a note or a hold.
    pub(super) fn has_ages(&self) -> bool {
        self.bins.values().any(|bin| !bin.items.is_empty() || bin.history.is_held())
    }

    /// Adds a file system, unless it is known. `None` is one that tells no size.
    pub(super) fn add_device(&mut self, number: u64, path: &str, space: Option<Space>) {
        self.devices.entry(number).or_insert_with(|| Device { path: path.to_owned(), ..Device::default() });
        self.resize(number, space);
    }

    /// Sets the size of a file system.
    pub(super) fn resize(&mut self, number: u64, space: Option<Space>) {
        let share = |space: Space| space.share(self.rules.max_percent);
        // Some file systems tell no size, and some have no limit of inodes.
        let bytes = space.filter(|space| space.total > 0).map_or(u64::MAX, |space| share(space).bytes);
        let inodes = space.filter(|space| space.inodes > 0).map_or(u64::MAX, |space| share(space).inodes);
        let limit = Room { bytes: bytes.min(self.rules.max_bytes), inodes };
        self.devices.entry(number).and_modify(|device| device.limit = limit);
    }

    /// Adds the empty part of a shard, on a file system that is known.
    pub(super) fn add_bin(&mut self, shard: ShardId, beside: &str, device: u64) {
        self.bins.insert(shard, Bin { beside: beside.to_owned(), device, ..Bin::default() });
    }

    /// Adds the note of a file that is to come. A file that the trash has already stays.
    pub(super) fn expect(&mut self, shard: ShardId, note: TrashNote) {
        self.note(shard, note, TrashState::Expected);
    }

    /// Adds a note that is not durable yet, and the state of its file unless the trash has that.
    pub(super) fn note(&mut self, shard: ShardId, mut note: TrashNote, mut state: TrashState) {
        if let Some((known, before)) = self.item(shard, note.version) {
            // After a start, a snapshot may remove a version again. A range rests on the earlier note.
            if known.past.life().is_some() && note.past.life().is_none() {
                note = known.clone();
            }
            // The log is applied again after a start.
            let is_same = known == &(TrashNote { at: known.at, ..note.clone() });
            if *before == TrashState::Kept {
                state = TrashState::Kept;
            }
            if is_same && (note.past != Past::None || *before == TrashState::Expected) {
                return self.put(shard, known.clone(), state);
            }
        }
        let version = note.version;
        self.put(shard, note, state);
        self.bins.entry(shard).and_modify(|bin| bin.unwritten.extend([version]));
    }

    /// Sets a note and the state of its file.
    pub(super) fn put(&mut self, shard: ShardId, note: TrashNote, state: TrashState) {
        let key_of_shared = (note.version.root, note.version.id);
        let is_shared = self.bins.get(&shard).is_some_and(|bin| bin.shared.contains(&key_of_shared));
        let bytes = self.charge_of(shard, &note);
        self.take(shard, note.version);
        let Some(bin) = self.bins.get_mut(&shard) else { return };
        let device = self.devices.get_mut(&bin.device).expect("a bin's device is known");
        let group = device.groups.entry(owner_of(shard, &note)).or_default();
        group.order.insert(key(shard, &note, state));
        group.lost.extend(lost_key(&note, state));
        group.dropped += usize::from(state == TrashState::Dropped);
        if state == TrashState::Kept {
            bin.shared.extend(is_shared.then_some(key_of_shared));
            let room = Room { bytes, inodes: 1 };
            group.room = group.room.plus(room);
            device.room = device.room.plus(room);
        }
        bin.items.insert(note.version, (note, state));
    }

    /// Notes that the file of a version is gone.
    pub(super) fn drop_file(&mut self, shard: ShardId, version: SegmentVersion) {
        let stays = |note: &TrashNote| note.cause == TrashCause::Deleted || note.past.life().is_some();
        if let Some(note) = self.take(shard, version).filter(stays) {
            self.put(shard, note, TrashState::Dropped);
        }
    }

    /// Notes that a file is gone before its time.
    pub(super) fn lose(&mut self, shard: ShardId, version: SegmentVersion, loss: Loss, now: UnixNanos) {
        let note = self.item(shard, version).map(|(note, _)| note);
        let is_missed =
            note.is_some_and(|note| note.cause == TrashCause::Deleted && self.clock.age(note.at) < YOUNG);
        let owner = note.and_then(|note| owner_of(shard, note));
        let is_protected = self.is_protected(&owner);
        self.dropped_early += 1;
        self.drop_file(shard, version);
        match owner {
            _ if matches!(loss, Loss::Failure(_)) => self.report(shard, loss, now),
            Some((_, bucket)) if is_protected => self.report(shard, Loss::Protected(bucket), now),
            _ if is_missed => self.report(shard, loss, now),
            Some(_) | None => {}
        }
    }

    /// Takes a note out for good.
    pub(super) fn forget(&mut self, shard: ShardId, version: SegmentVersion) -> Option<TrashNote> {
        let note = self.take(shard, version)?;
        if let Some((bucket, life)) = note.bucket().zip(note.past.life()) {
            self.bins.get_mut(&shard)?.history.forget(bucket, life);
        }
        Some(note)
    }

    /// Notes a problem of a shard's trash.
    pub(super) fn report(&mut self, shard: ShardId, loss: Loss, now: UnixNanos) {
        let Some(bin) = self.bins.get_mut(&shard) else { return };
        let before = bin.trouble.take().map_or(0, |(_, count, _)| count);
        bin.trouble = Some((now, before + 1, loss));
    }

    /// Takes some notes of a shard out, after a version. Returns the last one, and those whose files the caller has to
    /// unlink. Notes of files that are still to come stay, and so do those that `stays` names.
    pub(super) fn take_after(
        &mut self,
        shard: ShardId,
        after: Option<SegmentVersion>,
        stays: impl Fn(&TrashNote) -> bool,
    ) -> Option<(SegmentVersion, Vec<TrashNote>)> {
        let bin = self.bins.get_mut(&shard)?;
        bin.trouble = None;
        let rest = bin.items.range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        let page = Vec::from_iter(rest.take(TAKEN_MAX));
        let last = *page.last()?.0;
        let ended =
            page.into_iter().filter(|(_, (note, state))| *state != TrashState::Expected && !stays(note));
        let ended = Vec::from_iter(ended.map(|(version, (_, state))| (*version, *state)));
        bin.is_distrusted = true;
        let file = |(version, state)| self.forget(shard, version).filter(|_| state == TrashState::Kept);
        Some((last, ended.into_iter().filter_map(file).collect()))
    }

    pub(super) fn item(&self, shard: ShardId, version: SegmentVersion) -> Option<&(TrashNote, TrashState)> {
        self.bins.get(&shard)?.items.get(&version)
    }

    /// Returns whether a file fits the empty trash of a shard.
    pub(super) fn fits(&self, shard: ShardId, note: &TrashNote) -> bool {
        let device = self.bins.get(&shard).and_then(|bin| self.devices.get(&bin.device));
        device.is_some_and(|device| {
            charge(note.bytes) <= device.limit.bytes || self.is_protected(&owner_of(shard, note))
        })
    }

    pub(super) fn take(&mut self, shard: ShardId, version: SegmentVersion) -> Option<TrashNote> {
        let bin = self.bins.get_mut(&shard)?;
        let (note, state) = bin.items.remove(&version)?;
        let device = self.devices.get_mut(&bin.device).expect("a bin's device is known");
        let owner = owner_of(shard, &note);
        let group = device.groups.get_mut(&owner).expect("a note is in its group");
        group.order.remove(&key(shard, &note, state));
        lost_key(&note, state).inspect(|lost| _ = group.lost.remove(lost));
        group.dropped -= usize::from(state == TrashState::Dropped);
        if state == TrashState::Kept {
            let is_shared = bin.shared.remove(&(version.root, version.id));
            let room = Room { bytes: charge(if is_shared { 0 } else { note.bytes }), inodes: 1 };
            group.room = group.room.less(room);
            device.room = device.room.less(room);
        }
        if group.order.is_empty() {
            device.groups.remove(&owner);
        }
        Some(note)
    }
}

pub(super) fn owner_of(shard: ShardId, note: &TrashNote) -> Owner {
    note.bucket().map(|bucket| (shard, bucket.into()))
}

fn key(shard: ShardId, note: &TrashNote, state: TrashState) -> Key {
    let class = match state {
        TrashState::Expected => Class::Expected,
        TrashState::Kept if note.past != Past::None => Class::OF_BUCKET,
        TrashState::Kept => Class::Kept(note.cause),
        TrashState::Dropped => Class::Dropped,
    };
    (class, note.at, shard, note.version)
}

fn lost_key(note: &TrashNote, state: TrashState) -> Option<(u64, Stamp, SegmentId)> {
    // An empty object needs no file.
    let life = note.past.life().filter(|_| state == TrashState::Dropped && note.bytes > 0)?;
    Some((life.era, life.ended, note.version.id))
}

/// Returns the space with which a file of this size counts.
pub(super) fn charge(bytes: u64) -> u64 {
    bytes.clamp(1, crate::base::limits::SEGMENT_BYTES_MAX).next_multiple_of(BLOCK_BYTES)
}
