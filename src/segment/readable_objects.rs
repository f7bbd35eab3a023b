//! Lets the configured owner of a shard read the files of its objects, which arrive without a mode.
//!
//! Owner and mode are no part of a file's identity, and get no flush. Each start looks at them again.

use std::cell::{Cell, RefCell};

use crate::ids::SegmentId;
use crate::uring::{Dir, Errno, File, Stat};

use super::disk_error::{DiskError, Doing, failed};
use super::path::RelativePath;
use super::store::{Inner, Store};

/// Failures to give objects or their folders to the owner.
#[derive(Default)]
pub(crate) struct Withheld {
    last: RefCell<Option<DiskError>>,
    count: Cell<u64>,
}

impl Withheld {
    pub(crate) fn note(&self, error: DiskError) {
        self.last.replace(Some(error));
        self.count.set(self.count.get() + 1);
    }

    /// Returns the last failure, unless the owner has got everything since.
    pub(crate) fn last(&self) -> Option<DiskError> {
        self.last.borrow().clone()
    }

    /// Runs a walk through all objects. Earlier failures are forgotten if neither the walk nor a landing adds one.
    pub(crate) async fn mend_by(&self, walk: impl Future<Output = ()>) {
        let before = self.count.get();
        walk.await;
        if self.count.get() == before {
            self.last.take();
        }
    }
}

impl Store {
    pub(crate) fn withheld(&self) -> &Withheld {
        &self.0.attributes.withheld
    }

    /// Sets the function that returns whether a path has an object without attributes. It takes no id, because a
    /// version may land after the next one is committed.
    pub(crate) fn find_plain_objects_by(&self, lookup: impl Fn(&str) -> bool + 'static) {
        self.0.attributes.is_plain_object.replace(Some(Box::new(lookup)));
    }

    /// Returns whether an owner is configured.
    pub(crate) fn gives_files_away(&self) -> bool {
        self.0.attributes.owner.get() != (None, None)
    }

    /// Gives the file of a held segment and its folders to the owner, if the segment is an object.
    pub(crate) async fn give_held_object(&self, id: SegmentId) -> Result<(), DiskError> {
        let Some(record) = self.record(id).filter(|record| self.0.is_for_owner(&record.path)) else {
            return Ok(());
        };
        let path = &record.path;
        let _name = self.0.names.lock(path.clone()).await;
        let Some((file, _)) = self.0.open_named(path, 0, false).await? else { return Ok(()) };
        let stat = file.stat().await.map_err(failed(Doing::Stat, path))?;
        // The owner may have put a link to a file of somebody else there.
        if record.identity != stat.into() {
            return Ok(());
        }
        if !self.0.has_owner(&stat) || stat.mode & self.0.object_mode() != self.0.object_mode() {
            self.0.give_object(&file, path).await?;
        }
        self.0.give_folders(path).await
    }
}

impl Inner {
    /// Returns whether a path has an object that the configured owner is to get.
    pub(super) fn is_for_owner(&self, path: &RelativePath) -> bool {
        self.attributes.owner.get() != (None, None)
            && self.attributes.is_plain_object.borrow().as_ref().is_some_and(|lookup| lookup(path.as_str()))
    }

    /// Gives the file of such an object to the owner.
    pub(super) async fn give_object(&self, file: &File, path: &RelativePath) -> Result<(), DiskError> {
        let given = file.give_to(self.attributes.owner.get(), self.object_mode()).await;
        given.map_err(failed(Doing::SetAttributes, path))
    }

    /// Gives the existing folders of such an object to the owner. Other users gain no right. The name is locked.
    pub(super) async fn give_folders(&self, path: &RelativePath) -> Result<(), DiskError> {
        let owner = self.attributes.owner.get();
        let for_group = if owner.1.is_some() { 0o050 } else { 0 };
        let is_given = |stat: &Stat| self.has_owner(stat) && stat.mode & for_group == for_group;
        let give = async |folder: &Dir| match folder.stat().await? {
            stat if is_given(&stat) => Ok(()),
            stat => folder.set_attributes(owner, (stat.mode & 0o7777) | for_group).await,
        };
        let all = async {
            // The walk goes downwards, so the last folder stands for all.
            if is_given(&self.folder_of(path).await?.stat().await?) {
                return Ok(());
            }
            let mut at = self.segments();
            // The directory of another user is as that user wants it.
            if self.has_owner(&at.stat().await?) {
                give(&at).await?;
            }
            for name in path.folder().split_terminator('/') {
                at = at.open_dir(name).await?;
                give(&at).await?;
            }
            Ok::<_, Errno>(())
        };
        all.await.map_err(failed(Doing::SetAttributes, path.folder()))
    }

    fn object_mode(&self) -> u32 {
        let (_, group) = self.attributes.owner.get();
        if group.is_some() { 0o640 } else { 0o600 }
    }
}
