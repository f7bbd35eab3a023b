//! Learns the names in `pins/`. The thread that reads the folder also parses and sorts the names of segments.
//!
//! The kernel needs a second for a million names. A store with many pins therefore opens before it knows them:
//! - A look for one pin asks the file system (`may_be_pinned`).
//! - A search among the drafts of an earlier process waits for the list.
//! - The removal of a pin waits for the list too. So each listed pin still exists when the table gets it.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, MutexGuard};

use super::state::Pins;
use crate::base::limits::INVENTORY_PAGE_RECORDS;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::locks::Locks;
use crate::store::segment::private_names::{SegmentVersion, is_draft};
use crate::uring::{Dir, Errno, Name, NameFilter, yield_now};

/// Progress of the one listing that a store needs.
#[derive(Default)]
pub(super) struct PinListing {
    is_done: Cell<bool>,
    turn: Locks<()>,
}

impl Pins {
    /// Returns whether the store knows all pins and drafts of earlier processes.
    #[must_use]
    pub fn knows_pins(&self) -> bool {
        self.pin_listing.is_done.get()
    }

    /// Waits until the store knows all pins and drafts of earlier processes. The first caller reads the folder.
    ///
    /// # Errors
    /// The folder cannot be read. The next call tries it again.
    pub async fn list_pins(&self) -> Result<(), DiskError> {
        self.list_names().await.map(drop)
    }

    /// Returns false if a version is known to have no pin.
    pub(in crate::store::segment) fn may_be_pinned(&self, version: &SegmentVersion) -> bool {
        !self.pin_listing.is_done.get() || self.base.inventory.is_pinned(version)
    }

    /// Lists `pins/` unless that was done. Returns the names that this call has found and Ringway did not choose.
    pub(in crate::store::segment) async fn list_names(&self) -> Result<Vec<Name>, DiskError> {
        if self.pin_listing.is_done.get() {
            return Ok(Vec::new());
        }
        // Boxed, to keep the futures of all callers small.
        Box::pin(self.list_pins_in_turn()).await
    }

    async fn list_pins_in_turn(&self) -> Result<Vec<Name>, DiskError> {
        let _turn = self.pin_listing.turn.lock(()).await;
        if self.pin_listing.is_done.get() {
            return Ok(Vec::new());
        }
        let (versions, others) = list(&self.folder).await.map_err(failed(Doing::List, "pins"))?;
        let mut strangers = Vec::new();
        for name in others {
            match std::str::from_utf8(&name.bytes) {
                // A draft of this process may have become a pin since it was listed.
                Ok(text) if is_draft(text) => {
                    if !matches!(self.folder.stat_name(text).await, Err(Errno::NOT_FOUND)) {
                        self.note_draft(text, None);
                    }
                }
                Ok(_) | Err(_) => strangers.push(name),
            }
        }
        for (number, page) in versions.chunks(INVENTORY_PAGE_RECORDS).enumerate() {
            if number > 0 {
                yield_now().await;
            }
            self.base.directory.note_engine();
            self.base.inventory.set_pins(page);
        }
        self.pin_listing.is_done.set(true);
        Ok(strangers)
    }
}

/// Returns the versions that have a pin, sorted, and all other names.
async fn list(pins: &Dir) -> Result<(Vec<SegmentVersion>, Vec<Name>), Errno> {
    let versions = Wanted(Arc::default());
    let others = pins.list_rest(Some(Arc::<Versions>::clone(&versions.0))).await?;
    let versions = std::mem::take(&mut *versions.0.lock());
    Ok((versions, others))
}

/// Ends a listing when its task is dropped, so that a stop does not wait for it.
struct Wanted(Arc<Versions>);

impl Drop for Wanted {
    fn drop(&mut self) {
        self.0.is_given_up.store(true, Ordering::Relaxed);
    }
}

#[derive(Debug, Default)]
struct Versions {
    found: Mutex<Vec<SegmentVersion>>,
    is_given_up: AtomicBool,
}

impl Versions {
    fn lock(&self) -> MutexGuard<'_, Vec<SegmentVersion>> {
        self.found.lock()
    }
}

impl NameFilter for Versions {
    fn take(&self, name: &[u8]) -> bool {
        let version = std::str::from_utf8(name).ok().and_then(SegmentVersion::parse);
        self.lock().extend(version);
        version.is_some()
    }

    fn end(&self) {
        self.lock().sort_unstable_by_key(|version| version.id.number());
    }

    fn is_given_up(&self) -> bool {
        self.is_given_up.load(Ordering::Relaxed)
    }
}
