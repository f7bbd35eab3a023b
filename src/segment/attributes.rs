//! Mode and time that a segment's file has on every node. They travel as a label, which older builds store and ignore.
//!
//! The time is a part of a file's identity. So a staged file gets its attributes before its intent is written, and is
//! flushed with them. A segment without the label causes no operation here.

use std::cell::{Cell, RefCell};
use std::fmt;

use crate::ids::{Nanos, SegmentId};
use crate::uring::{Dir, Errno, File, Owner, Stat};

use super::disk::identity::Identity;
use super::disk_error::{DiskError, Doing, failed};
use super::file::hash::identity_of;
use super::path::{RelativePath, is_cut_file};
use super::readable_objects::Withheld;
use super::store::{Inner, Store};

/// Name of the label with a segment's [`Attributes`].
pub const ATTRIBUTES_LABEL: &str = "ringway.file";

/// Permissions and modification time of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Attributes {
    /// Permission bits, at most 0o777.
    pub mode: u32,
    /// Nanoseconds since 1970.
    pub modified: i128,
}

type Lookup = Box<dyn Fn(SegmentId) -> Option<Attributes>>;
type PathTest = Box<dyn Fn(&str) -> bool>;

/// Source of a store's attributes.
#[derive(Default)]
pub(super) struct AttributeSource {
    lookup: RefCell<Option<Lookup>>,
    pub(super) is_plain_object: RefCell<Option<PathTest>>,
    pub(super) owner: Cell<Owner>,
    pub(super) withheld: Withheld,
    is_refused: Cell<bool>,
}

impl Attributes {
    /// Parses the value of the label.
    #[must_use]
    pub fn parse(value: &str) -> Option<Self> {
        let (mode, modified) = value.split_once(' ')?;
        let (mode, modified) = (u32::from_str_radix(mode, 8).ok()?, modified.parse::<i128>().ok()?);
        let is_time = i64::try_from(modified.div_euclid(Nanos::SECOND.0.into())).is_ok();
        (mode <= 0o777 && is_time).then_some(Self { mode, modified })
    }

    /// Returns the attributes in a segment's labels.
    #[must_use]
    pub fn among(labels: &[(String, String)]) -> Option<Self> {
        Self::parse(&labels.iter().find(|(name, _)| name == ATTRIBUTES_LABEL)?.1)
    }

    /// Returns the mode of a copy. The node has to read the copy, whoever could read the original.
    #[must_use]
    pub fn mode_of_copy(self) -> u32 {
        self.mode | 0o400
    }
}

/// Writes the value of the label.
impl fmt::Display for Attributes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:o} {}", self.mode, self.modified)
    }
}

impl Store {
    /// Sets the function that returns the attributes of a segment.
    pub fn find_attributes_by(&self, lookup: impl Fn(SegmentId) -> Option<Attributes> + 'static) {
        self.0.attributes.lookup.replace(Some(Box::new(lookup)));
    }

    /// Sets the owner of objects and of files with attributes, and of their folders.
    pub fn give_files_to(&self, owner: Owner) {
        self.0.attributes.owner.set(owner);
    }
}

impl Inner {
    pub(super) fn attributes_of(&self, id: SegmentId) -> Option<Attributes> {
        self.attributes.lookup.borrow().as_ref()?(id)
    }

    /// Returns whether a file has these attributes and the configured owner.
    pub(super) fn has_attributes(&self, stat: &Stat, wanted: Attributes) -> bool {
        (stat.mode & 0o7777, i128::from(stat.modified.0)) == (wanted.mode_of_copy(), wanted.modified)
            && self.has_owner(stat)
    }

    /// Gives a file its attributes, and returns its new identity.
    pub(super) async fn set_attributes(
        &self,
        file: &File,
        wanted: Attributes,
        path: &RelativePath,
    ) -> Result<Identity, DiskError> {
        let set =
            file.set_attributes(self.attributes.owner.get(), wanted.mode_of_copy(), wanted.modified).await;
        self.unless_unsupported(set).map_err(failed(Doing::SetAttributes, path))?;
        identity_of(file, path.as_str()).await
    }

    /// Gives a file that was recognised by its content its attributes, and returns its identity if that was necessary.
    /// A file that may be an engine's stays as it is, and so does a file with further names.
    pub(super) async fn restore_attributes(
        &self,
        file: &File,
        id: SegmentId,
        path: &RelativePath,
    ) -> Result<Option<Identity>, DiskError> {
        if self.is_for_owner(path) && file.stat().await.is_ok_and(|stat| stat.links == 1) {
            self.give_object(file, path).await?;
        }
        let Some(wanted) = self.attributes_of(id).filter(|_| !self.may_have_engine()) else {
            return Ok(None);
        };
        let stat = file.stat().await.map_err(failed(Doing::Stat, path))?;
        if stat.links > 1 || self.has_attributes(&stat, wanted) {
            return Ok(None);
        }
        let identity = self.set_attributes(file, wanted, path).await?;
        file.sync_with_attributes().await.map_err(failed(Doing::SyncData, path))?;
        Ok(Some(identity))
    }

    /// Makes the folders of a file with attributes, so that the shard's directory and the file's own mode decide who
    /// reads it. On a node without an engine, the folders of earlier files are opened too. The name is locked.
    pub(super) async fn make_open_folders(&self, path: &RelativePath) -> Result<(), DiskError> {
        let folder = path.folder();
        if folder.is_empty() || is_cut_file(path.as_str()) || self.leaves_folders.get() {
            return Ok(());
        }
        drop(self.folder_removal.lock(()).await);
        let is_closed = async |dir: &Dir| {
            let is_private = |stat: Stat| stat.mode & 0o777 == 0o700 || !self.has_owner(&stat);
            Ok::<_, Errno>(!self.may_have_engine() && is_private(dir.stat().await?))
        };
        let make = async {
            let mut at = self.segments();
            match at.open_dir(folder).await {
                Ok(last) if !is_closed(&last).await? => return Ok(()),
                Ok(_) | Err(_) => self.forget_durable(folder),
            }
            // A group that may write to the directory may write to its folders.
            let mode = 0o755 | (at.stat().await?.mode & 0o2020);
            for name in folder.split('/') {
                let (next, is_new) = match at.open_dir(name).await {
                    Err(Errno::NOT_FOUND) => (at.make_dir(name).await?, true),
                    opened => (opened?, false),
                };
                if is_new || is_closed(&next).await? {
                    self.unless_unsupported(next.set_attributes(self.attributes.owner.get(), mode).await)?;
                }
                at = next;
            }
            Ok(())
        };
        make.await.map_err(failed(Doing::Create, folder))
    }

    pub(super) fn has_owner(&self, stat: &Stat) -> bool {
        let (user, group) = self.attributes.owner.get();
        user.is_none_or(|user| user == stat.owner) && group.is_none_or(|group| group == stat.group)
    }

    /// Accepts the refusal of a file system without modes, which can still hold copies. An owner has to be set.
    fn unless_unsupported(&self, set: Result<(), Errno>) -> Result<(), Errno> {
        match set {
            Err(errno @ (Errno(libc::EPERM) | Errno::NOT_SUPPORTED))
                if self.attributes.owner.get() == (None, None) =>
            {
                if !self.attributes.is_refused.replace(true) {
                    let root = &self.options.segments_root;
                    tracing::warn!(root, %errno, "modes and times cannot be set; files land without them");
                }
                Ok(())
            }
            set => set,
        }
    }
}
