//! Files of the trash that are further names of held files. Their removal frees nothing, so each counts as one block.
//!
//! The mark is not stored. A start finds it again by the number of links.

use std::collections::BTreeMap;

use super::index::{Table, TrashState, charge};
use super::note::TrashNote;
use crate::base::broken::{self, Broken};
use crate::base::ids::{LogIndex, SegmentId, ShardId};
use crate::base::limits::PAGE_ENTRIES_MAX;
use crate::store::segment::inventory::Inventory;
use crate::store::segment::private_names::SegmentVersion;
use crate::uring::Dir;

/// Size up to which a file counts in full in any case. A start looks only at the larger ones.
const SMALL_BYTES_MAX: u64 = 64 << 10;
/// Held segments with a root that one removal looks at.
const LOOKS_MAX: usize = 16;

impl Table {
    /// Returns the space with which the file of a note counts.
    pub(super) fn charge_of(&self, shard: ShardId, note: &TrashNote) -> u64 {
        let key = (note.version.root, note.version.id);
        let is_shared = self.bins.get(&shard).is_some_and(|bin| bin.shared.contains(&key));
        charge(if is_shared { 0 } else { note.bytes })
    }

    /// Sets whether a file that the trash has shares its content with a held one.
    pub(super) fn set_shared(&mut self, shard: ShardId, version: SegmentVersion, is_shared: bool) {
        if !matches!(self.item(shard, version), Some((_, TrashState::Kept))) {
            return;
        }
        let Some(note) = self.take(shard, version) else { return };
        if is_shared && !broken::is(Broken::SharedFileCharged) {
            self.bins.entry(shard).and_modify(|bin| _ = bin.shared.insert((version.root, version.id)));
        }
        self.put(shard, note, TrashState::Kept);
    }

    /// Returns whether a removed file is also that of a held segment which stays.
    pub(super) fn is_held_too(&self, shard: ShardId, held: &Inventory, note: &TrashNote, inode: u64) -> bool {
        note.bytes > SMALL_BYTES_MAX && self.staying_inodes(shard, held, note.version).contains(&inode)
    }

    /// Lets the files with a root count in full, if the last held segment with that root goes.
    pub(super) fn note_leaving(&mut self, shard: ShardId, held: &Inventory, version: SegmentVersion) {
        let Some(bin) = self.bins.get(&shard) else { return };
        let root = version.root;
        let last = SegmentId { index: LogIndex(u64::MAX), ordinal: u32::MAX };
        let mut shared = bin.shared.range((root, SegmentId::default())..=(root, last)).peekable();
        if shared.peek().is_some() && self.staying_inodes(shard, held, version).is_empty() {
            for (root, id) in Vec::from_iter(shared.copied()) {
                self.set_shared(shard, SegmentVersion { id, root }, false);
            }
        }
    }

    /// Returns the inodes of some other held segments with the root of a version, for which the trash does not wait.
    fn staying_inodes(&self, shard: ShardId, held: &Inventory, version: SegmentVersion) -> Vec<u64> {
        let held = held.table();
        let others = held.with_root(version.root).filter(|record| record.id != version.id).take(LOOKS_MAX);
        let staying = others.filter(|record| self.item(shard, record.version()).is_none());
        staying.map(|record| record.identity.inode).collect()
    }
}

/// Returns the files in a trash's folder that have names outside of it. A file that cannot be looked at has none.
pub(super) async fn shared_in(folder: &Dir, notes: &[TrashNote]) -> Vec<SegmentVersion> {
    let large = notes.iter().filter(|note| note.bytes > SMALL_BYTES_MAX).map(|note| note.version);
    let mut linked = BTreeMap::<u64, (u32, Vec<SegmentVersion>)>::new();
    for page in Vec::from_iter(large).chunks(PAGE_ENTRIES_MAX) {
        let names = Vec::from_iter(page.iter().map(SegmentVersion::to_string));
        let found = folder.stat_names(&Vec::from_iter(names.iter().map(String::as_str))).await;
        for (version, stat) in page.iter().zip(found.unwrap_or_default()) {
            if let Ok(stat) = stat
                && stat.links > 1
            {
                linked.entry(stat.inode).or_insert((stat.links, Vec::new())).1.push(*version);
            }
        }
    }
    let outside = linked.into_values().filter(|(links, here)| *links as usize > here.len());
    outside.flat_map(|(_, here)| here).collect()
}
