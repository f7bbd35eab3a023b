//! The store's place on its file system: the lock, the private folder, and the fallbacks for refused calls.

use std::cell::Cell;
use std::rc::Rc;

use crate::base::digest::Kernel;
use crate::base::ids::UnixNanos;
use crate::base::limits::SEGMENT_BYTES_DIRECT_MIN;
use crate::base::log_target;
use crate::store::segment::disk_error::{DiskError, Doing};
use crate::store::segment::hooks::Hooks;
#[cfg(feature = "sim")]
use crate::store::segment::hooks::{Edge, Sabotage, Verdict};
use crate::store::segment::options::{Ownership, StoreOptions};
#[cfg(feature = "sim")]
use crate::store::segment::step::Step;
use crate::uring::{Dir, Errno, File, OpenOptions};

use super::chunked::is_resident;
use super::look::absent;

/// Ways in which file content moves on this node. The status reports them, so that no fallback is silent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Paths {
    /// Whether direct I/O was requested.
    pub direct_asked: bool,
    /// Whether direct I/O is in use. This is false once the file system has refused it.
    pub direct: bool,
    /// Whether hard links to the engine's files can be made. This is false once the file system has refused one.
    pub links: bool,
}

/// Options, lock and private folder, and the calls that the file system may refuse.
pub struct Disk {
    pub(in crate::store::segment) options: StoreOptions,
    /// The folder `.ringway`.
    pub(in crate::store::segment) private: Dir,
    /// Time at which the private folders were opened, unless they are new. An earlier process may have used them.
    pub(in crate::store::segment) reopened_at: Option<UnixNanos>,
    pub(in crate::store::segment) hooks: Hooks,
    direct_refused: Cell<bool>,
    links_refused: Cell<bool>,
    rename_flags_refused: Cell<bool>,
    /// Lock file. The parts hold the disk, so the lock lasts as long as their work.
    _lock: Rc<File>,
}

impl Disk {
    pub(in crate::store::segment) fn new(
        options: StoreOptions,
        private: Dir,
        reopened_at: Option<UnixNanos>,
        hooks: Hooks,
        lock: Rc<File>,
    ) -> Self {
        Self {
            options,
            private,
            reopened_at,
            hooks,
            direct_refused: Cell::default(),
            links_refused: Cell::default(),
            rename_flags_refused: Cell::default(),
            _lock: lock,
        }
    }

    /// Returns the owner of the names that new files get.
    #[must_use]
    pub fn ownership(&self) -> Ownership {
        self.options.ownership
    }

    /// Returns the digest kernel in use.
    #[must_use]
    pub fn kernel(&self) -> Kernel {
        self.options.kernel
    }

    /// Returns how file content moves on this node.
    #[must_use]
    pub fn paths(&self) -> Paths {
        let direct_asked = self.options.direct;
        let direct = direct_asked && !self.direct_refused.get();
        Paths { direct_asked, direct, links: !self.links_refused.get() }
    }

    /// Calls `watch` before and after every step of landing. A step that `watch` stops never continues.
    #[cfg(feature = "sim")]
    pub fn watch(&self, watch: impl Fn(Step, Edge) -> Verdict + 'static) {
        self.hooks.watch(watch);
    }

    /// Injects a fault.
    #[cfg(feature = "sim")]
    pub fn sabotage(&self, sabotage: Sabotage) {
        self.hooks.sabotage(sabotage);
    }

    /// Returns whether a file of `len` bytes is written and read with direct I/O.
    pub(in crate::store::segment) fn goes_direct(&self, len: u64) -> bool {
        self.options.direct && !self.direct_refused.get() && len >= SEGMENT_BYTES_DIRECT_MIN
    }

    /// Disables direct I/O. From now on all content goes through the page cache.
    pub(in crate::store::segment) fn note_direct_refused(&self) {
        if !self.direct_refused.replace(true) {
            let root = &self.options.segments_root;
            tracing::warn!(
                target: log_target::SEGMENT,
                root,
                "the file system refuses O_DIRECT: content goes through the page cache; \
                ext4 and XFS take it, and `direct = false` under [transfer] says not to ask"
            );
        }
    }

    /// Opens a file of `len` bytes, with direct I/O if that is enabled and worthwhile. Returns whether it uses direct
    /// I/O.
    pub(in crate::store::segment) async fn open_direct(
        &self,
        folder: &Dir,
        path: &str,
        len: u64,
        options: OpenOptions,
    ) -> Result<(File, bool), Errno> {
        if self.goes_direct(len) {
            match folder.open(path, OpenOptions { direct: true, ..options }).await {
                Ok(file) => return Ok((file, true)),
                // EINVAL is also the error for a file that is not regular. The second attempt tells the two apart.
                Err(Errno::INVALID) => {}
                Err(errno) => return Err(errno),
            }
            let file = folder.open(path, options).await?;
            self.note_direct_refused();
            return Ok((file, false));
        }
        Ok((folder.open(path, options).await?, false))
    }

    /// Opens a file as `open_direct` does, unless the page cache has its content.
    pub(in crate::store::segment) async fn open_to_read(
        &self,
        folder: &Dir,
        path: &str,
        len: u64,
        may_be_resident: bool,
    ) -> Result<(File, bool), Errno> {
        // The second open falls to the file that waits for the disk anyway.
        if may_be_resident && self.goes_direct(len) {
            let file = folder.open(path, OpenOptions::default()).await?;
            if is_resident(&file, len).await {
                return Ok((file, false));
            }
        }
        self.open_direct(folder, path, len, OpenOptions::default()).await
    }

    /// Opens a file with direct I/O, unless it may be in the page cache and most of it is there.
    pub(in crate::store::segment) async fn open_best(
        &self,
        folder: &Dir,
        name: &str,
        len: u64,
        may_be_resident: bool,
    ) -> Result<Option<(File, bool)>, DiskError> {
        match self.open_to_read(folder, name, len, may_be_resident).await {
            Ok(opened) => Ok(Some(opened)),
            // The name does not belong to a regular file.
            Err(Errno::INVALID) => Ok(None),
            Err(errno) => absent(errno, Doing::Open, name),
        }
    }

    /// Renames a file to a free name. Returns `EXISTS` if the name is taken.
    pub(in crate::store::segment) async fn rename_to_free(
        &self,
        from_dir: &Dir,
        from: &str,
        to_dir: &Dir,
        to: &str,
    ) -> Result<(), Errno> {
        if !self.rename_flags_refused.get() {
            match from_dir.rename_new(from, to_dir, to).await {
                Err(Errno::INVALID) => self.note_flags_refused(),
                named => return named,
            }
        }
        match to_dir.stat_name(to).await {
            Ok(_) => Err(Errno::EXISTS),
            Err(Errno::NOT_FOUND) => from_dir.rename(from, to_dir, to).await,
            Err(errno) => Err(errno),
        }
    }

    /// Notes that the file system does not support the flags of renameat2(2).
    pub(in crate::store::segment) fn note_flags_refused(&self) {
        if !self.rename_flags_refused.replace(true) {
            tracing::warn!(
                target: log_target::SEGMENT,
                "this file system renames without flags: what comes under a name meanwhile is replaced"
            );
        }
    }

    /// Returns whether the file system has refused a hard link.
    pub(in crate::store::segment) fn are_links_refused(&self) -> bool {
        self.links_refused.get()
    }

    /// Notes that the file system has refused a hard link. `paths` reports that.
    pub(in crate::store::segment) fn note_links_refused(&self) {
        self.links_refused.set(true);
    }

    /// Returns whether the file system has refused the flags of renameat2(2).
    pub(in crate::store::segment) fn are_rename_flags_refused(&self) -> bool {
        self.rename_flags_refused.get()
    }
}
