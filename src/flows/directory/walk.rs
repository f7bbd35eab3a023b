//! Directory walk: lists the regular files that a manifest can name, and the entries that it leaves out, with the
//! reason.

use std::fs::{File, Metadata, OpenOptions};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::{fmt, io};

use super::left_out::{LeftOutReason, Omitted};
use super::survey::{Rules, Survey, is_swapped, survey};

pub use crate::store::records::Facts;

/// Regular file with a path that a manifest takes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Found {
    /// Path relative to the walk's root, with `/` between components.
    pub path: String,
    /// Metadata by which a change of the file is noticed.
    pub facts: Facts,
}

/// Directory entry that is not replicated.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Skipped {
    /// Path of the entry, unprintable bytes escaped.
    pub path: String,
    /// Reason.
    pub why: SkipReason,
}

/// Reason why a directory entry is not replicated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SkipReason {
    /// A symbolic link.
    Symlink,
    /// A FIFO, socket or device.
    Special,
    /// The name is refused by manifests: it is not UTF-8, or it has control characters.
    Name,
}

/// Result of a walk.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Walk {
    /// Files, sorted by path.
    pub files: Vec<Found>,
    /// Entries that are not replicated, in the order of the walk, without directories and `.ringway` at the root.
    pub skipped: Vec<Skipped>,
}

/// Walks all of `root`. The walk does not follow links, and omits `.ringway` at the root and every file that is removed
/// during the walk.
///
/// # Errors
/// A directory cannot be read.
pub fn walk(root: &Path) -> io::Result<Walk> {
    let (files, mut survey) = sorted_survey(root)?;
    survey.first_error.take().map_or_else(|| Ok(readable(files, &survey).0), Err)
}

/// Walks like [`walk`], and goes on past the entries that cannot be read. Also returns their paths.
///
/// # Errors
/// The root cannot be read.
pub fn walk_readable(root: &Path) -> io::Result<(Walk, Vec<String>)> {
    sorted_survey(root).map(|(files, survey)| readable(files, &survey))
}

fn sorted_survey(root: &Path) -> io::Result<(Vec<Found>, Survey)> {
    let mut files = Vec::new();
    let mut take = |path, facts: &Metadata| files.push(Found { path, facts: Facts::of(facts) });
    let survey = survey(root, Rules::Manifest, &mut take)?;
    files.sort_by(|one, other| one.path.cmp(&other.path));
    Ok((files, survey))
}

fn readable(files: Vec<Found>, survey: &Survey) -> (Walk, Vec<String>) {
    let is_unreadable = |one: &&Omitted| one.reason == LeftOutReason::Unreadable;
    let skipped = survey.left_out.iter().filter(|one| !is_unreadable(one)).map(Skipped::from).collect();
    (Walk { files, skipped }, survey.left_out.iter().filter(is_unreadable).map(Omitted::shown).collect())
}

impl From<&Omitted> for Skipped {
    fn from(omitted: &Omitted) -> Self {
        let why = match omitted.reason {
            LeftOutReason::Symlink | LeftOutReason::OutsideLink => SkipReason::Symlink,
            LeftOutReason::Special => SkipReason::Special,
            LeftOutReason::Name
            | LeftOutReason::Unreadable
            | LeftOutReason::Changing
            | LeftOutReason::Replica
            | LeftOutReason::Other => SkipReason::Name,
        };
        Self { path: omitted.shown(), why }
    }
}

impl Found {
    /// Opens the file below the walk's root. Returns `None` if another file has the name now. The open does not follow
    /// a link and does not block on a FIFO.
    ///
    /// # Errors
    /// The file exists and cannot be opened.
    pub fn open(&self, root: &Path) -> io::Result<Option<File>> {
        let flags = libc::O_NOFOLLOW | libc::O_NONBLOCK;
        let file = match OpenOptions::new().read(true).custom_flags(flags).open(root.join(&self.path)) {
            Ok(file) => file,
            Err(error) if is_swapped(&error) => return Ok(None),
            Err(error) => return Err(error),
        };
        Ok(self.is(&file.metadata()?).then_some(file))
    }

    /// Returns whether this metadata is that of the file that the walk found.
    #[must_use]
    pub fn is(&self, facts: &Metadata) -> bool {
        facts.is_file() && Facts::of(facts) == self.facts
    }
}

impl fmt::Display for SkipReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Symlink => "a symbolic link",
            Self::Special => "neither a regular file nor a directory",
            Self::Name => "a name that a manifest does not take",
        })
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::fs;
    use std::os::unix::ffi::OsStrExt;
    use std::os::unix::fs::symlink;
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    #[test]
    fn a_walk_finds_files_in_order_and_says_what_it_leaves_out() {
        let dir = tempfile::tempdir().expect("a directory");
        let root = dir.path();
        fs::create_dir_all(root.join("b/c")).expect("made");
        fs::create_dir_all(root.join(".ringway")).expect("made");
        for name in ["a", "b/z", "b/c/d", ".ringway/state"] {
            fs::write(root.join(name), name).expect("written");
        }
        symlink("a", root.join("link")).expect("made");
        let _socket = std::os::unix::net::UnixListener::bind(root.join("socket")).expect("made");
        fs::write(root.join("new\nline"), "x").expect("written");
        fs::write(root.join(OsStr::from_bytes(b"not-utf8-\xff")), "x").expect("written");
        let walk = walk(root).expect("readable");
        let paths: Vec<_> = walk.files.iter().map(|found| found.path.as_str()).collect();
        assert_eq!(paths, ["a", "b/c/d", "b/z"]);
        let skipped: Vec<_> =
            walk.skipped.iter().map(|skipped| (skipped.path.as_str(), skipped.why)).collect();
        let expected = [
            ("link", SkipReason::Symlink),
            ("new\\nline", SkipReason::Name),
            ("not-utf8-\\xff", SkipReason::Name),
            ("socket", SkipReason::Special),
        ];
        assert_eq!(skipped, expected);
    }

    #[test]
    fn the_time_of_change_is_the_files_own_also_before_the_epoch() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = File::create(dir.path().join("old")).expect("made");
        for seconds in [-5_i64, 0, 1_700_000_000] {
            let offset = Duration::from_secs(seconds.unsigned_abs()) + Duration::from_nanos(7);
            let at = if seconds < 0 { UNIX_EPOCH - offset } else { UNIX_EPOCH + offset };
            file.set_modified(at).expect("ours");
            let found = walk(dir.path()).expect("readable").files.remove(0);
            assert_eq!(found.facts.modified_at(), at);
        }
    }

    #[test]
    fn a_root_that_is_not_there_is_an_error_with_its_name() {
        let error = walk(Path::new("/nonexistent/root")).expect_err("not there");
        assert!(error.to_string().contains("/nonexistent/root"), "{error}");
    }
}
