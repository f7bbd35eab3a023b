//! Limit of the names in `pins/`. Without its feature `large_dir`, ext4 has an index of two levels for each folder. It
//! then refuses further names although the disk has space: after some five million pins, with blocks of 4 KiB.

use crate::uring::Errno;

use super::state::Pins;

/// Size below which no folder has a full index. With blocks of 1 KiB, an index is full at 8 MiB or later.
const FOLDER_BYTES_MIN: u64 = 4 << 20;
/// Free space with which a disk is not the reason for a refused name.
const SPACE_BYTES_MIN: u64 = 16 << 20;
/// Segments that have to be deleted before the node tries new names.
const RELIEF: usize = 1000;

impl Pins {
    /// Returns whether a full index is the reason why `pins/` has refused a name.
    pub(in crate::store::segment) async fn is_index_full(&self, errno: Errno) -> bool {
        let pins = &self.folder;
        errno == Errno::NO_SPACE
            && pins.stat().await.is_ok_and(|stat| stat.bytes >= FOLDER_BYTES_MIN)
            && pins.space().await.is_ok_and(|space| space.available >= SPACE_BYTES_MIN)
    }

    /// Notes that the index of `pins/` is full. New files are refused from then on.
    pub(in crate::store::segment) fn note_index_full(&self) {
        self.pins_full_at.set(Some(self.base.inventory.table().len()));
    }

    /// Returns whether new files are refused, because too few segments were deleted since the index was full.
    pub(in crate::store::segment) fn refuses_new_files(&self) -> bool {
        self.pins_full_at.get().is_some_and(|count| self.base.inventory.table().len() + RELIEF > count)
    }
}
