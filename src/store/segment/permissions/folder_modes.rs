//! Modes of the folders above a segment's file. They travel as a label of that file, so a node knows them before it
//! makes the folders. Older builds store the label and ignore it.

use std::fmt;

use crate::base::ids::SegmentId;

use super::state::Permissions;

/// Most modes that fit into a label. The last one stands for all deeper folders too.
const DEPTH_MAX: usize = 64;

/// Permission bits of the folders above a file, the outermost first.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FolderModes(Vec<u32>);

impl FolderModes {
    /// Name of the label.
    pub const LABEL: &str = "ringway.folders";

    /// Collects the modes. Returns `None` for a file at the top.
    pub fn new(modes: impl IntoIterator<Item = u32>) -> Option<Self> {
        let mut modes = modes.into_iter().map(|mode| mode & 0o777);
        let mut kept = Vec::from_iter(modes.by_ref().take(DEPTH_MAX));
        let last = kept.last_mut()?;
        *last = modes.fold(*last, |common, mode| common & mode);
        Some(Self(kept))
    }

    /// Parses the value of the label.
    #[must_use]
    pub fn parse(value: &str) -> Option<Self> {
        let parse = |mode| u32::from_str_radix(mode, 8).ok().filter(|mode| *mode <= 0o777);
        Self::new(value.split(' ').map(parse).collect::<Option<Vec<_>>>()?)
    }

    /// Returns the modes in a segment's labels.
    #[must_use]
    pub fn among(labels: &[(String, String)]) -> Option<Self> {
        Self::parse(&labels.iter().find(|(name, _)| name == Self::LABEL)?.1)
    }

    /// Returns the mode for the copy of a folder, at a depth from 0. The node has to write to that copy.
    #[must_use]
    pub fn mode_of_copy(&self, depth: usize) -> u32 {
        self.0[depth.min(self.0.len() - 1)] | 0o700
    }
}

/// Writes the value of the label.
impl fmt::Display for FolderModes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.0.iter().map(|mode| format!("{mode:o}"))).join(" "))
    }
}

impl Permissions {
    /// Sets the function that returns the modes of a segment's folders.
    pub(crate) fn find_folder_modes_by(&self, lookup: impl Fn(SegmentId) -> Option<FolderModes> + 'static) {
        self.folder_modes.replace(Some(Box::new(lookup)));
    }

    pub(in crate::store::segment) fn folder_modes_of(&self, id: SegmentId) -> Option<FolderModes> {
        self.folder_modes.borrow().as_ref()?(id)
    }
}
