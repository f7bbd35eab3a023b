//! Mode and time that a segment's file has on every node. They travel as a label, which older builds store and ignore.
//!
//! The time is a part of a file's identity. So a staged file gets its attributes before its intent is written, and is
//! flushed with them. A segment without the label causes no operation here.

use std::fmt;

use crate::base::ids::{Nanos, SegmentId};
use crate::base::log_target;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk::look::identity_of;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::path::RelativePath;
use crate::uring::{Errno, File, Owner, Stat};

use super::state::Permissions;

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

impl Attributes {
    /// Parses the value of the label.
    #[must_use]
    pub fn parse(value: &str) -> Option<Self> {
        let (mode, modified) = value.split_once(' ')?;
        let mode = u32::from_str_radix(mode, 8).ok()?;
        let modified = modified.parse::<i128>().ok()?;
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

impl Permissions {
    /// Sets the function that returns the attributes of a segment.
    pub fn find_attributes_by(&self, lookup: impl Fn(SegmentId) -> Option<Attributes> + 'static) {
        self.lookup.replace(Some(Box::new(lookup)));
    }

    /// Sets the owner of objects and of files with attributes, and of their folders.
    pub fn give_files_to(&self, owner: Owner) {
        self.owner.set(owner);
    }

    pub(in crate::store::segment) fn attributes_of(&self, id: SegmentId) -> Option<Attributes> {
        self.lookup.borrow().as_ref()?(id)
    }

    /// Returns whether a file has these attributes and the configured owner.
    pub(in crate::store::segment) fn has_attributes(&self, stat: &Stat, wanted: Attributes) -> bool {
        (stat.mode & 0o7777, i128::from(stat.modified.0)) == (wanted.mode_of_copy(), wanted.modified)
            && self.has_owner(stat)
    }

    /// Gives a file its attributes, and returns its new identity.
    pub(in crate::store::segment) async fn set_attributes(
        &self,
        file: &File,
        wanted: Attributes,
        path: &RelativePath,
    ) -> Result<Identity, DiskError> {
        let set = file.set_attributes(self.owner.get(), wanted.mode_of_copy(), wanted.modified).await;
        self.accept_unsupported(set).map_err(failed(Doing::SetAttributes, path))?;
        identity_of(file, path.as_str()).await
    }

    pub(in crate::store::segment) fn has_owner(&self, stat: &Stat) -> bool {
        let (user, group) = self.owner.get();
        user.is_none_or(|user| user == stat.owner) && group.is_none_or(|group| group == stat.group)
    }

    /// Accepts the refusal of a file system without modes, which can still hold copies. An owner has to be set.
    pub(in crate::store::segment) fn accept_unsupported(&self, set: Result<(), Errno>) -> Result<(), Errno> {
        match set {
            Err(errno @ (Errno(libc::EPERM) | Errno::NOT_SUPPORTED)) if self.owner.get() == (None, None) => {
                if !self.is_refused.replace(true) {
                    let root = &self.disk.options.segments_root;
                    tracing::warn!(
                        target: log_target::SEGMENT,
                        root,
                        %errno,
                        "modes and times cannot be set; files land without them"
                    );
                }
                Ok(())
            }
            set => set,
        }
    }
}
