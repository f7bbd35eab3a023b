//! Limit of the names in `pins/`. Without its feature `large_dir`, ext4 has an index of two levels for each folder. It
//! then refuses further names although the disk has space: after some five million pins, with blocks of 4 KiB.

use crate::uring::Errno;

use crate::segment::pins::table::DigestError;
use crate::segment::store::{Inner, Store};

/// Size below which no folder has a full index. With blocks of 1 KiB, an index is full at 8 MiB or later.
const FOLDER_BYTES_MIN: u64 = 4 << 20;
/// Free space with which a disk is not the reason for a refused name.
const SPACE_BYTES_MIN: u64 = 16 << 20;
/// Segments that have to be deleted before the node tries new names.
const RELIEF: usize = 1000;

impl Store {
    /// Checks that the engine's next file can be pinned.
    ///
    /// # Errors
    /// The file system takes no more names in `pins/`.
    pub fn check_pins_have_room(&self) -> Result<(), DigestError> {
        match self.0.pins_full_at.get() {
            Some(count) if self.0.inventory.table().len() + RELIEF > count => Err(DigestError::PinsFull),
            Some(_) | None => Ok(()),
        }
    }
}

impl Inner {
    /// Returns whether a full index is the reason why `pins/` has refused a name. New files are refused from then on.
    pub(super) async fn are_pins_full(&self, errno: Errno) -> bool {
        let pins = &self.folders.pins;
        let is_full = errno == Errno::NO_SPACE
            && pins.stat().await.is_ok_and(|stat| stat.bytes >= FOLDER_BYTES_MIN)
            && pins.space().await.is_ok_and(|space| space.available >= SPACE_BYTES_MIN);
        if is_full {
            self.pins_full_at.set(Some(self.inventory.table().len()));
        }
        is_full
    }
}
