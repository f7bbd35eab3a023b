//! Paths below the segments' root. They are relative, do not lead upwards, and contain no name that is reserved for
//! Ringway.
//!
//! The parser of the manifest has checked every path before. The check here is a cheap second one, in the module that
//! passes paths to the kernel. The kernel resolves them beneath the root by itself, as a third check.

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

use crate::base::limits::{PATH_BYTES_MAX, PATH_COMPONENT_BYTES_MAX};

/// Name of the private folder. No segment's path has a component of this name.
pub const PRIVATE_FOLDER: &str = ".ringway";

/// Name of the folder of growing files, inside of the private folder.
pub const TAILS_FOLDER: &str = "tails";
/// Folder at the top of a shard's directory for the segments of its cuts (decision D41).
pub const CUTS_FOLDER: &str = ".ringway-cuts";
/// Reason with which a segment of a cut is deleted that is not worth a place in the trash.
pub const CUT_OUTDATED: &str = "compaction:cut";

/// Returns the folder that contains a path; empty for the root.
#[must_use]
#[inline]
pub fn parent_folder(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(folder, _)| folder)
}

/// Returns the folders that contain a path, from the top down and without the root.
pub fn folders_above(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').map(|(end, _)| &path[..end])
}

/// Returns whether a path is in the folder of the cuts.
#[must_use]
pub fn is_cut_file(path: &str) -> bool {
    path.strip_prefix(CUTS_FOLDER).is_some_and(|rest| rest.starts_with('/'))
}

/// Returns whether a path is the folder of the hidden names of large puts, or is in it.
#[must_use]
pub fn is_put_file(path: &str) -> bool {
    path.strip_prefix(".ringway-puts").is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns whether a path is that of a part of an upload. The upload's record has no dot in its name.
pub(crate) fn is_part_file(path: &str) -> bool {
    path.strip_prefix(".ringway-puts/uploads/").is_some_and(|name| name.contains('.'))
}

/// Returns whether a link at `path` stays inside of its tree, whatever the tree's other such links are. The target may
/// lead upwards only at its beginning: after a name, which may be a link, `..` can be any folder.
#[must_use]
pub fn is_inside_link(path: &str, target: &str) -> bool {
    let parts = target.split('/').filter(|part| !["", "."].contains(part));
    let up = parts.clone().take_while(|part| *part == "..").count();
    (1..PATH_BYTES_MAX).contains(&target.len())
        && !target.starts_with('/')
        && !target.contains('\0')
        && up <= path.matches('/').count()
        && parts.skip(up).all(|part| !["..", PRIVATE_FOLDER, CUTS_FOLDER].contains(&part))
}

/// Path of one file below the segments' root. Clones are cheap.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RelativePath(Arc<str>);

/// Reasons why a path is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PathRefused {
    /// The path or a component is empty. The path then begins or ends with a slash, or has two in a row.
    #[error("the path has an empty component")]
    Empty,
    /// The path or one component is longer than the limits.
    #[error("{bytes} bytes are too long for a path or a component of one")]
    TooLong {
        /// Length in bytes.
        bytes: usize,
    },
    /// A component is `.` or `..`.
    #[error("the path has a component of dots")]
    Dots,
    /// A component is the name of the private folder.
    #[error("the path has the reserved component {PRIVATE_FOLDER}")]
    Reserved,
    /// The path has a NUL byte.
    #[error("the path has a NUL byte")]
    Nul,
}

impl RelativePath {
    /// Parses a path.
    ///
    /// # Errors
    /// The rule that the path breaks.
    pub fn parse(text: &str) -> Result<Self, PathRefused> {
        Self::share(text.into())
    }

    /// Parses a path, and shares its text with the caller.
    ///
    /// # Errors
    /// The rule that the path breaks.
    pub fn share(text: Arc<str>) -> Result<Self, PathRefused> {
        if text.len() > PATH_BYTES_MAX {
            return Err(PathRefused::TooLong { bytes: text.len() });
        }
        if text.as_bytes().contains(&0) {
            return Err(PathRefused::Nul);
        }
        for component in text.as_bytes().split(|byte| *byte == b'/') {
            match component {
                b"" => return Err(PathRefused::Empty),
                b"." | b".." => return Err(PathRefused::Dots),
                ours if ours == PRIVATE_FOLDER.as_bytes() => return Err(PathRefused::Reserved),
                long if long.len() > PATH_COMPONENT_BYTES_MAX => {
                    return Err(PathRefused::TooLong { bytes: long.len() });
                }
                _ => {}
            }
        }
        Ok(Self(text))
    }

    /// Returns the path as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the folder that contains the file; empty for the root.
    #[must_use]
    #[inline]
    pub fn folder(&self) -> &str {
        parent_folder(&self.0)
    }

    /// Returns the file's own name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.0.rsplit_once('/').map_or(&*self.0, |(_, name)| name)
    }
}

/// Lets maps with paths as keys be searched by text.
impl Borrow<str> for RelativePath {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for RelativePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for RelativePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", &*self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_has_a_folder_and_a_name() {
        let path = RelativePath::parse("2026/11/a.seg").unwrap();
        assert_eq!((path.folder(), path.name()), ("2026/11", "a.seg"));
        let path = RelativePath::parse("a.seg").unwrap();
        assert_eq!((path.folder(), path.name()), ("", "a.seg"));
    }

    #[test]
    fn paths_that_leave_the_root_or_enter_our_folder_are_refused() {
        let long = "x".repeat(256);
        for (text, refused) in [
            ("", PathRefused::Empty),
            ("/etc/passwd", PathRefused::Empty),
            ("a//b", PathRefused::Empty),
            ("a/", PathRefused::Empty),
            ("../a", PathRefused::Dots),
            ("a/../../b", PathRefused::Dots),
            ("./a", PathRefused::Dots),
            (".ringway/inventory", PathRefused::Reserved),
            ("a/.ringway", PathRefused::Reserved),
            ("a\0b", PathRefused::Nul),
            (long.as_str(), PathRefused::TooLong { bytes: 256 }),
        ] {
            assert_eq!(RelativePath::parse(text).unwrap_err(), refused, "{text:?}");
        }
        assert!(RelativePath::parse(&"x/".repeat(2100)).is_err());
        assert!(RelativePath::parse("..a/b..").is_ok(), "dots within a name are no way up");
    }
}
