//! Outline of a watched directory: its links, and its folders without files (docs/internals/formats.md). A manifest has
//! files only, so an outline is the content of a hidden segment.

use std::collections::BTreeMap;

use super::digests::tree_digest_of;
use crate::base::ids::Digest;
use crate::state::manifest::SafePath;
use crate::store::segment::{CUTS_FOLDER, is_inside_link};

/// First field of an outline.
const MAGIC: &str = "ringway outline 1\0";

/// Entry of a directory that has no content.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Shape {
    /// A folder, with its permission bits.
    Folder(u32),
    /// A symbolic link, with its target.
    Link(String),
}

/// Folders and links by their paths.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Outline(pub BTreeMap<String, Shape>);

impl Shape {
    /// Returns whether a replica may have this entry under a path.
    #[must_use]
    pub fn is_allowed_at(&self, path: &str) -> bool {
        SafePath::parse(path).is_ok()
            && path.split('/').next() != Some(CUTS_FOLDER)
            && match self {
                Self::Folder(mode) => *mode <= 0o777,
                Self::Link(target) => is_inside_link(path, target),
            }
    }
}

impl Outline {
    /// Beginning of the path of each outline.
    pub const PREFIX: &str = ".ringway-cuts/outline-";
    /// Beginning of the path of an outline of deleted entries, which only the trash keeps.
    pub const GONE_PREFIX: &str = ".ringway-cuts/gone-";
    /// Largest size of an outline, which a node holds in memory.
    pub const BYTES_MAX: u64 = 256 << 20;

    /// Decodes the content of a segment with this root. Returns `None` if the content is damaged, or leads out of the
    /// directory.
    #[must_use]
    pub fn decode(bytes: &[u8], root: Digest) -> Option<Self> {
        tree_digest_of(bytes).ok().filter(|(found, _)| *found == root)?;
        let mut rest = str::from_utf8(bytes).ok()?.strip_prefix(MAGIC)?;
        let mut outline = Self::default();
        while !rest.is_empty() {
            let (path, after) = rest.split_once('\0')?;
            let (shape, after) = after.split_once('\0')?;
            let shape = match shape.split_at_checked(1)? {
                ("d", mode) => Shape::Folder(u32::from_str_radix(mode, 8).ok()?),
                ("l", target) => Shape::Link(target.to_owned()),
                _ => return None,
            };
            outline.0.insert(path.to_owned(), shape.is_allowed_at(path).then_some(shape)?);
            rest = after;
        }
        Some(outline)
    }

    /// Returns the content of the segment, and its root.
    #[must_use]
    pub fn encode(&self) -> (Vec<u8>, Digest) {
        let fields = self.0.iter().map(|(path, shape)| match shape {
            Shape::Folder(mode) => format!("{path}\0d{mode:o}\0"),
            Shape::Link(target) => format!("{path}\0l{target}\0"),
        });
        let bytes = [MAGIC.to_owned()].into_iter().chain(fields).collect::<String>().into_bytes();
        let (root, _) = tree_digest_of(&bytes[..]).expect("memory can be read");
        (bytes, root)
    }
}
