//! State of `staging/`: the versions that have data there, and the claims of their landings.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};

use crate::base::ids::{Digest, SegmentId};
use crate::base::log_target;
use crate::store::segment::base::Base;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::inventory::table::RecordState;
use crate::store::segment::locks::{Locked, Locks};
use crate::store::segment::private_names::SegmentVersion;
use crate::store::segment::space::Space;
use crate::store::segment::trash::ShardTrash;
use crate::store::segment::want::Want;
use crate::uring::Dir;

use super::handle::StagingHandle;
use super::staging_file::Staging;

/// Files of the segments that are on their way to a landing.
pub struct StagingArea {
    pub(super) base: Rc<Base>,
    pub(super) trash: Rc<ShardTrash>,
    pub(super) space: Rc<Space>,
    /// The folder `staging/`.
    pub(in crate::store::segment) folder: Dir,
    /// Versions that have data in `staging/`.
    pub(super) staged: RefCell<BTreeSet<SegmentVersion>>,
    /// Staging files that cannot be trusted after a failed fsync, and that could not be removed.
    pub(super) distrusted: RefCell<BTreeSet<SegmentVersion>>,
    /// Locks that allow one landing at a time for each segment.
    pub(super) claims: Locks<SegmentId>,
    /// Landings in progress.
    pub(super) landings: RefCell<BTreeMap<SegmentId, Weak<Staging>>>,
}

impl StagingArea {
    pub(in crate::store::segment) fn new(
        base: &Rc<Base>,
        trash: &Rc<ShardTrash>,
        space: &Rc<Space>,
        folder: Dir,
    ) -> Self {
        Self {
            base: Rc::clone(base),
            trash: Rc::clone(trash),
            space: Rc::clone(space),
            folder,
            staged: RefCell::default(),
            distrusted: RefCell::default(),
            claims: Locks::default(),
            landings: RefCell::default(),
        }
    }

    /// Returns those of `listed` that a start has to settle. The others are held under their paths, and nothing of
    /// them is staged. `listed` ascends by id, and `key` returns the id, the root and the path of each.
    pub fn unsettled_among<T>(
        &self,
        listed: impl Iterator<Item = T>,
        key: impl Fn(&T) -> (SegmentId, Digest, &str),
    ) -> Vec<T> {
        let table = self.base.inventory.table();
        let staged = self.staged.borrow();
        let mut known = table.after(None).peekable();
        let mut is_settled = |(id, root, path): (SegmentId, Digest, &str)| {
            while known.next_if(|(record, _)| record.id < id).is_some() {}
            known.peek().is_some_and(|(record, state)| {
                *state == RecordState::Held
                    && (record.id, record.root, record.path.as_str()) == (id, root, path)
            }) && (staged.is_empty() || staged.range(SegmentVersion::all_of(id)).next().is_none())
        };
        listed.filter(|one| !is_settled(key(one))).collect()
    }

    /// Returns whether any data of this version is staged.
    #[must_use]
    pub fn is_staged(&self, id: SegmentId, root: Digest) -> bool {
        self.staged.borrow().contains(&SegmentVersion { id, root })
    }

    /// Returns the versions that are partly staged and are not being landed now.
    #[must_use]
    pub fn staged(&self) -> Vec<SegmentVersion> {
        let landings = self.landings.borrow();
        self.staged.borrow().iter().filter(|version| !landings.contains_key(&version.id)).copied().collect()
    }

    /// Waits for a landing of a removed segment, and gives what is left staged of it to `want`. A fetch resumes there.
    pub async fn inherit_staged(&self, from: SegmentId, want: &Want) {
        let old = SegmentVersion { id: from, root: want.root };
        let new = want.version();
        let _old = self.claims.lock(from).await;
        let Some(_new) = self.claims.try_lock(&want.id) else { return };
        let staging = &self.folder;
        if !self.is_staged(from, want.root) || self.distrusted.borrow().contains(&old) {
            return;
        }
        let renamed = staging.rename_new(&old.to_string(), staging, &new.to_string()).await;
        if renamed.is_ok() {
            // The old version stays noted, so that its removal unlinks its map and its chunk list.
            self.staged.borrow_mut().insert(new);
        }
    }

    /// Makes new files and folders get their permissions as copies do, by this file mode creation mask.
    pub async fn follow_umask(&self, umask: u32) {
        // Staged files have their final mode, and somebody may have opened the whole destination with `chmod -R`.
        let staging = &self.folder;
        let mode = staging.stat().await.map_or(0, |stat| stat.mode);
        if mode & 0o777 != 0o700
            && let Err(errno) = staging.set_mode(0o700 | (mode & libc::S_ISGID)).await
        {
            tracing::debug!(target: log_target::SEGMENT, %errno, "the file system takes no mode");
        }
        self.base.permissions.set_umask(umask);
    }

    /// Returns whether the store has the file of a version, or is landing it.
    #[must_use]
    pub fn has_file_of(&self, version: SegmentVersion) -> bool {
        let table = self.base.inventory.table();
        table.known(version.id).is_some() || table.is_pinned(&version) || self.claims.is_locked(&version.id)
    }

    /// Removes the data and the map of a staged version.
    pub(in crate::store::segment) async fn unlink_staged(
        &self,
        version: SegmentVersion,
    ) -> Result<(), DiskError> {
        for name in [version.map(), version.to_string()] {
            self.folder.remove(&name).await.map_err(failed(Doing::Unlink, &name))?;
        }
        self.staged.borrow_mut().remove(&version);
        self.distrusted.borrow_mut().remove(&version);
        if self.base.inventory.table().known(version.id).is_none() {
            self.base.digests.unlink_list(version).await?;
        }
        Ok(())
    }

    /// Claims a segment, unless a landing or a removal of it is in progress.
    pub(in crate::store::segment) fn try_claim(&self, id: SegmentId) -> Option<Locked<SegmentId>> {
        self.claims.try_lock(&id)
    }

    /// Lets readers find a staging file, and returns the handle of its owner.
    pub(in crate::store::segment) fn publish(&self, staging: Rc<Staging>) -> StagingHandle {
        self.landings.borrow_mut().insert(staging.want.id, Rc::downgrade(&staging));
        StagingHandle(staging)
    }

    /// Notes that a version has a file in `staging/`.
    pub(in crate::store::segment) fn note_staged(&self, version: SegmentVersion) {
        self.staged.borrow_mut().insert(version);
    }

    /// Notes that the file of a version has left `staging/`.
    pub(in crate::store::segment) fn forget_staged(&self, version: &SegmentVersion) {
        self.staged.borrow_mut().remove(version);
    }

    /// Returns whether a version has a file in `staging/`.
    pub(in crate::store::segment) fn has_staged(&self, version: &SegmentVersion) -> bool {
        self.staged.borrow().contains(version)
    }

    /// Returns whether any version of a segment has a file in `staging/`.
    pub(crate) fn has_any_staged(&self, id: SegmentId) -> bool {
        self.staged.borrow().range(SegmentVersion::all_of(id)).next().is_some()
    }
}
