//! The store, which is the sum of its parts, and the few calls that concern several of them or that most callers need.
//!
//! The modules above hold clones of one `Store`, and all clones live on one core. The store guarantees:
//! - Every file under a segment's final name was verified.
//! - Every held segment has a durable record.
//! - Only one process uses the store at a time.

use std::fmt;
use std::ops::Deref;
use std::rc::Rc;

use crate::base::digest::Kernel;
use crate::base::ids::{Digest, SegmentId};
use crate::uring::Errno;

use super::base::Base;
use super::custody::Custody;
use super::directory::look::Folders;
use super::disk_error::DiskError;
use super::drafts::Drafts;
use super::files::Files;
use super::inventory::record::Record;
use super::landing::Lander;
use super::path::is_put_file;
use super::pins::Pins;
use super::private_files::PrivateFiles;
use super::quarantine::Quarantine;
use super::registration::Registration;
use super::removal::Removal;
use super::space::Space;
use super::staging::StagingArea;
use super::trash::ShardTrash;

/// One shard's segments on this disk. Clones are the same store.
#[derive(Clone)]
pub struct Store(pub(super) Rc<Parts>);

/// Parts of a store, from the lowest to the highest. Each one holds and calls only parts that stand before it.
pub struct Parts {
    /// Five lowest parts. A caller names them like the others, as in `store.inventory`.
    pub(super) base: Rc<Base>,
    /// Way of removed files into the node's trash.
    pub trash: Rc<ShardTrash>,
    /// Room for new data.
    pub space: Rc<Space>,
    /// Files that are damaged or unknown.
    pub quarantine: Rc<Quarantine>,
    /// Second names and descriptors that keep the content of files.
    pub pins: Rc<Pins>,
    /// Reads of held segments, and the damage that they find.
    pub files: Rc<Files>,
    /// Knowledge of which free names are an engine's deletions.
    pub custody: Rc<Custody>,
    /// Files of puts and checkpoints that no segment has yet.
    pub private_files: Rc<PrivateFiles>,
    /// Files of the segments that are on their way to a landing.
    pub staging: Rc<StagingArea>,
    /// Drafts of streamed puts.
    pub drafts: Rc<Drafts>,
    /// Steps that give a file its final name.
    pub lander: Rc<Lander>,
    /// Digests of an engine's files, and their way to a pin.
    pub registration: Rc<Registration>,
    /// Removal of segments.
    pub removal: Rc<Removal>,
}

impl Store {
    /// Removes every segment, the files of unfinished landings, the versions that have only a pin, the drafts, and the
    /// empty folders of disowned objects.
    ///
    /// # Errors
    /// A disk operation fails. If only the inventory lacks space, the files are removed all the same.
    pub async fn remove_all(&self) -> Result<(), DiskError> {
        let mut recorded = Ok(());
        // A landing that has no record may have given its file the name all the same.
        for id in self.inventory.unfinished() {
            match self.removal.remove(id).await {
                Err(error) if error.is_disk_full() => recorded = Err(error),
                removed => drop(removed?),
            }
        }
        while let Some(id) = self.inventory.next_held(None) {
            match self.removal.remove(id).await {
                // The file is gone. A full disk may get room for the records only by the next removals.
                Err(error) if error.is_disk_full() && self.inventory.next_held(None) != Some(id) => {
                    recorded = Err(error);
                }
                removed => drop(removed?),
            }
        }
        for id in self.removal.unheld_objects() {
            // A file that has changed, or cannot be examined, may be somebody's work, unless it is hidden.
            let suspect = self.inventory.table().known(id).map(|(record, _)| record.clone());
            if let Some(record) = suspect.filter(|record| !is_put_file(record.path.as_str()))
                && self.directory.look_at_path(&record.path, &Folders::default()).await != Ok(None)
            {
                continue;
            }
            match self.removal.remove(id).await {
                Err(error) if error.is_disk_full() => recorded = Err(error),
                removed => drop(removed?),
            }
        }
        self.remove_kept().await?;
        // No later start looks for folders that a power cut brings back.
        self.directory.sync_folder("").await?;
        recorded
    }

    /// Removes the versions that have a pin and no record, and the drafts.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn remove_kept(&self) -> Result<(), DiskError> {
        self.pins.list_pins().await?;
        for id in self.inventory.kept() {
            self.removal.remove(id).await?;
        }
        self.drafts.remove_all_drafts().await
    }

    /// Makes the removals of private files durable. Other callers leave that to the next start, which repeats them.
    pub(crate) async fn sync_private_removals(&self) -> Result<(), Errno> {
        let folders =
            [&self.staging.folder, &self.pins.folder, &self.private_files.folder, &self.digests.folder];
        for folder in folders.into_iter().cloned().chain(self.drafts.dir().ok()) {
            folder.sync().await?;
        }
        Ok(())
    }

    /// Returns whether this version of the segment is held and verified.
    #[must_use]
    pub fn is_held(&self, id: SegmentId, root: Digest) -> bool {
        self.inventory.is_held(id, root)
    }

    /// Returns the record of a segment that is held.
    #[must_use]
    pub fn record(&self, id: SegmentId) -> Option<Record> {
        self.inventory.record(id)
    }

    /// Returns the digest kernel in use.
    #[must_use]
    pub fn kernel(&self) -> Kernel {
        self.disk.kernel()
    }
}

impl Deref for Store {
    type Target = Parts;

    fn deref(&self) -> &Parts {
        &self.0
    }
}

impl Deref for Parts {
    type Target = Base;

    fn deref(&self) -> &Base {
        &self.base
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Store({}, {} records)", self.disk.options.segments_root, self.inventory.table().len())
    }
}
