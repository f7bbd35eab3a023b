//! Calls of the trash about buckets. A shard reports its entries and settings, and a restore reads the notes.

use std::collections::BTreeMap;

use crate::base::buckets::{NotedRange, Stamp};
use crate::base::ids::{Nanos, ShardId, UnixNanos};
use crate::uring::{Dir, Reach, Room};

use super::folder::Trash;
use super::index::{Class, Table, TrashIndex, TrashState, owner_of};
use super::migrate::{HOLD, Sources};
use super::note::TrashNote;
use super::removal::ShardTrash;

/// Part of a node's trash that belongs to one bucket.
pub(crate) struct BucketTrash {
    pub(crate) bucket: String,
    pub(crate) room: Room,
    /// Seconds for which the versions stay, if the bucket has a time of its own.
    pub(crate) keep: Option<u64>,
    /// Time at which one of the oldest versions was put, if that is known.
    pub(crate) existed_at: Option<u64>,
    /// Ranges for which this node has every note and every content.
    pub(crate) whole: Vec<NotedRange>,
}

/// Room of a node for a restore into a bucket.
pub(crate) struct RestoreRoom {
    /// Room that writes may take, if the trash gives way.
    pub(crate) free: Room,
    /// Room of the replaced versions that the trash would keep. `None` if the bucket has no trash on this node.
    pub(crate) for_undoing: Option<Room>,
    /// Room that writes may take before the trash drops those versions.
    pub(crate) beside_undoing: Room,
}

impl ShardTrash {
    /// Tells the trash that it has got the note of every removal after one entry, and up to another one.
    pub(crate) fn cover_in_trash(&self, era: u64, from: Stamp, to: u64) {
        self.change_trash(|table, shard| {
            table.bins.get_mut(&shard).map(|bin| bin.history.cover(era, from, to))
        });
    }

    /// Tells the trash the times of the buckets that have their own in the manifest at an index.
    pub(crate) fn set_keeps(&self, era: u64, index: u64, keeps: &BTreeMap<&str, u64>) {
        self.change_trash(|table, shard| {
            table.bins.get_mut(&shard).map(|bin| bin.history.set_keeps(era, index, keeps))
        });
    }

    /// Tells the trash of a bucket's version whose file this node does not have.
    pub(crate) fn note_without_file(&self, note: TrashNote) {
        self.change_trash(|table, shard| {
            if !table.has_forgotten(shard, &note) {
                table.note(shard, note, TrashState::Dropped);
            }
            Some(())
        });
    }

    /// Returns whether the trash would take a bucket's version that has no file yet. A start applies removals again
    /// whose files the trash has, or has given up.
    pub(crate) fn trash_wants(&self, note: &TrashNote) -> bool {
        self.change_trash(|table, shard| Some(table.wants(shard, note))).unwrap_or(false)
    }

    /// Makes the notes and their ranges durable, because no later start applies those entries again.
    pub(crate) async fn save_history(&self) {
        if let Some((trash, shard)) = &self.trash {
            trash.save_history(*shard).await;
        }
    }

    /// Returns the era and the ranges of a bucket's notes, and those notes, for a checker.
    #[cfg(feature = "sim")]
    #[must_use]
    pub fn notes_of_bucket(&self, bucket: &str) -> Option<(u64, Vec<NotedRange>, Vec<TrashNote>)> {
        self.change_trash(|table, shard| {
            let bin = table.bins.get(&shard)?;
            let notes = bin.items.values().map(|(note, _)| note).filter(|note| note.bucket() == Some(bucket));
            Some((bin.history.noted.era, bin.history.ranges_of(bucket).collect(), notes.cloned().collect()))
        })
    }

    fn change_trash<T>(&self, change: impl FnOnce(&mut Table, ShardId) -> Option<T>) -> Option<T> {
        let (trash, shard) = self.trash.as_ref()?;
        change(&mut trash.index().lock(), *shard)
    }
}

impl Trash {
    /// Returns the room for a restore into a bucket, if the shard's file system tells it.
    pub(crate) async fn room_for_restore(&self, shard: ShardId, bucket: &str) -> Option<RestoreRoom> {
        let (number, path) =
            self.index().lock().bins.get(&shard).map(|bin| (bin.device, bin.beside.clone()))?;
        let space =
            Dir::open_root(&path).await.ok()?.true_space().await.ok().filter(|space| space.total > 0)?;
        let table = self.index().lock();
        let owner = Some((shard, bucket.into()));
        let yielding = table.unprotected(number);
        let free = space.room(Reach::ToReserve).plus(yielding);
        let beside_undoing = match table.bins.get(&shard)?.history.rules(bucket).keep {
            Some(_) => free,
            None => space.free().plus(yielding).less(space.share(table.rules.free_percent)),
        };
        let lasting = table.lasting_room(number, &owner)?;
        let for_undoing = (table.keep_of(&owner) > Nanos(0)).then_some(lasting);
        Some(RestoreRoom { free, for_undoing, beside_undoing })
    }
}

impl TrashIndex {
    /// Keeps all versions of a bucket for a time of at most a day, for a restore into a target. The time 0 ends that.
    /// While the restore runs, the versions from `since` on are the last files that give way to the limit of files.
    pub(crate) fn hold(&self, shard: ShardId, bucket: &str, target: &str, since: UnixNanos, time: Nanos) {
        let (mut table, held_at) = self.lock_now();
        let Some(bin) = table.bins.get_mut(&shard) else { return };
        let until = if time.0 == 0 { 0 } else { held_at.0.saturating_add(time.min(HOLD).0) };
        bin.history.set_sources(bucket, target, Sources { since, held_at });
        bin.history.hold(bucket, target, until);
    }

    /// Returns whether the trash takes the files of a bucket.
    pub(crate) fn keeps_bucket(&self, shard: ShardId, bucket: &str) -> bool {
        self.lock().keep_of(&Some((shard, bucket.into()))) > Nanos(0)
    }

    /// Returns the era of a shard's notes, and the ranges in which a bucket lacks none.
    pub(crate) fn ranges_of(&self, shard: ShardId, bucket: &str) -> (u64, Vec<NotedRange>) {
        let table = self.lock();
        let history = table.bins.get(&shard).map(|bin| &bin.history);
        history.map(|history| (history.noted.era, history.ranges_of(bucket).collect())).unwrap_or_default()
    }

    /// Returns the buckets of a shard that have notes or rules. Any other bucket is whole in all ranges.
    pub(crate) fn buckets(&self, shard: ShardId) -> Vec<BucketTrash> {
        let table = self.lock();
        let Some(bin) = table.bins.get(&shard) else { return Vec::new() };
        let groups = table.devices[&bin.device].groups.range(Some((shard, Box::default()))..);
        let groups = groups
            .map_while(|(owner, group)| Some((&owner.as_ref().filter(|of| of.0 == shard)?.1, Some(group))));
        let all = BTreeMap::from_iter(bin.history.buckets.keys().map(|name| (name, None)).chain(groups));
        Vec::from_iter(all.into_iter().map(|(name, group)| {
            let lost = group.and_then(|group| group.last_lost(bin.history.noted.era)).unwrap_or_default();
            let oldest =
                group.into_iter().flat_map(|group| Class::ALL.map(|class| group.of_class(class).next()));
            let lives = oldest.flatten().filter_map(|(.., version)| bin.items[&version].0.past.life());
            BucketTrash {
                existed_at: lives.map(|life| life.began).min(),
                bucket: name.to_string(),
                keep: bin.history.rules(name).keep,
                room: group.map(|group| group.room).unwrap_or_default(),
                whole: bin.history.ranges_of(name).filter_map(|range| range.after(lost)).collect(),
            }
        }))
    }
}

impl Table {
    /// Returns whether the note of a version has gone, or one of a later removal from its bucket.
    fn has_forgotten(&self, shard: ShardId, note: &TrashNote) -> bool {
        let (Some(bin), Some(bucket), Some(life)) = (self.bins.get(&shard), note.bucket(), note.past.life())
        else {
            return false;
        };
        life.era == bin.history.noted.era && life.ended <= bin.history.rules(bucket).forgotten
    }

    fn wants(&self, shard: ShardId, note: &TrashNote) -> bool {
        let owner = owner_of(shard, note);
        let keep = self.keep_of(&owner);
        let is_old = note.past.life().is_some_and(|life| life.ended.time < self.clock.lowest_within(keep).0);
        if self.has_forgotten(shard, note) || is_old || keep == Nanos(0) {
            return false;
        }
        match self.item(shard, note.version) {
            None | Some((_, TrashState::Expected)) => true,
            Some((_, TrashState::Kept)) => false,
            // A group gives its oldest files up first. A crash has come before a newer one got its file.
            Some((known, TrashState::Dropped)) => {
                let group = self.devices[&self.bins[&shard].device].groups.get(&owner);
                let first = group.and_then(|group| group.of_class(Class::OF_BUCKET).next());
                first.is_none_or(|(_, at, ..)| at <= known.at)
            }
        }
    }
}
