//! Lets the configured owner of a shard read the files of its objects, which arrive without a mode.
//!
//! Owner and mode are no part of a file's identity, and get no flush. Each start looks at them again.

use std::cell::{Cell, RefCell};

use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::path::RelativePath;
use crate::uring::File;

use super::state::Permissions;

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

impl Permissions {
    pub(crate) fn withheld(&self) -> &Withheld {
        &self.withheld
    }

    /// Sets the function that returns whether a path has an object without attributes. It takes no id, because a
    /// version may land after the next one is committed.
    pub(crate) fn find_plain_objects_by(&self, lookup: impl Fn(&str) -> bool + 'static) {
        self.is_plain_object.replace(Some(Box::new(lookup)));
    }

    /// Returns whether an owner is configured.
    pub(crate) fn gives_files_away(&self) -> bool {
        self.owner.get() != (None, None)
    }

    /// Returns whether a path has an object that the configured owner is to get.
    pub(in crate::store::segment) fn is_for_owner(&self, path: &RelativePath) -> bool {
        self.gives_files_away() && self.has_plain_object(path)
    }

    /// Returns whether a path has an object without attributes.
    pub(in crate::store::segment) fn has_plain_object(&self, path: &RelativePath) -> bool {
        self.is_plain_object.borrow().as_ref().is_some_and(|lookup| lookup(path.as_str()))
    }

    /// Gives the file of an object its mode, and the owner if one is configured.
    pub(in crate::store::segment) async fn give_object(
        &self,
        file: &File,
        path: &RelativePath,
    ) -> Result<(), DiskError> {
        let given = file.give_to(self.owner.get(), self.object_mode()).await;
        self.accept_unsupported(given).map_err(failed(Doing::SetAttributes, path))
    }

    /// Returns the mode of objects. Equal objects may be one file, so a write to one would change all of them.
    pub(in crate::store::segment) fn object_mode(&self) -> u32 {
        let (_, group) = self.owner.get();
        if group.is_some() { 0o440 } else { 0o400 }
    }
}
