//! Survey of a directory tree: finds every regular file in it, and every entry that it leaves out, with the reason.
//!
//! [`super::walk::walk`] and `serve` share it. They differ in the names that they take ([`Rules`]).

use std::ffi::OsStr;
use std::fs::{self, File, Metadata, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use super::entry::{self, Entries, ROOT, attributes_of};
use super::left_out::{LeftOutReason, Omitted};
use crate::base::log_target;
use crate::state::manifest::{PathError, RESERVED_COMPONENT, SafePath};
use crate::store::blocking::cut_folder::holds_cuts;
use crate::store::segment::{Attributes, CUTS_FOLDER, RelativePath, is_put_file};
use crate::uring::Acl;

/// Depth at which a folder is left out. It is deeper than any path that a manifest takes (4096 bytes, two a level).
/// Each level holds a descriptor open, so the limit on descriptors usually comes first.
const DEPTH_MAX: usize = 2048;
/// File in the `.ringway` of a place that belongs to a larger destination (docs/internals/formats.md, section 18).
pub(crate) const PART: &str = "part";

/// Rule for the names that a survey takes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Rules {
    /// Names that a manifest takes. Below the root only the entry `.ringway` itself is left out.
    Manifest,
    /// Names that `serve` lists. A folder below the root that holds a `.ringway` is left out as a whole, because it is
    /// a pull's destination or a node's root. A folder on another disk that belongs to the surveyed destination is not
    /// left out. A folder with cuts is. The folder of the cuts at the root is omitted, like `.ringway`.
    Served,
}

/// Function that gets each regular file: its path relative to the root, with `/` between components, and its metadata
/// when its folder was read.
pub(crate) type TakeFile<'a> = &'a mut dyn FnMut(String, &Metadata);

/// Result of a survey, apart from the regular files.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// Folders and links, for [`Rules::Served`]. The links are also among the entries that were left out.
    pub(crate) entries: Entries,
    /// Entries that were left out, in the order of the walk.
    pub(crate) left_out: Vec<Omitted>,
    /// First error of a folder or file below the root. Its entry is among those left out.
    pub(crate) first_error: Option<io::Error>,
}

/// Surveys all of `root`. The survey does not follow links, and omits `.ringway` at the root and every file that is
/// removed meanwhile. The files come in the order of the walk, which is not quite that of their paths.
///
/// # Errors
/// The root cannot be read.
pub(crate) fn survey(root: &Path, rules: Rules, take: TakeFile<'_>) -> io::Result<Survey> {
    let folder = File::open(root).map(Folder).map_err(|error| at(root, &error))?;
    let entries = folder.entries().map_err(|error| at(root, &error))?;
    let mut surveyor = Surveyor { rules, take, found: Survey::default() };
    surveyor.note_folder(ROOT, &folder)?;
    surveyor.visit_all(&folder, entries, root, "", 0);
    Ok(surveyor.found)
}

/// An open directory. Its entries stay those of this directory when its name is given to another one.
pub(crate) struct Folder(File);

type Entry = (std::ffi::OsString, io::Result<Metadata>);

impl Folder {
    /// Opens a directory. Returns `None` if the path is no longer a directory. A link to a directory is not one.
    pub(crate) fn open(path: &Path) -> io::Result<Option<Self>> {
        let flags = libc::O_DIRECTORY | libc::O_NOFOLLOW;
        match OpenOptions::new().read(true).custom_flags(flags).open(path) {
            Ok(file) => Ok(Some(Self(file))),
            Err(error) if is_swapped(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns a path of the open directory that no rename changes.
    fn path(&self) -> PathBuf {
        PathBuf::from(format!("/proc/self/fd/{}", self.0.as_raw_fd()))
    }

    /// Returns the entries of the directory, sorted by name.
    fn entries(&self) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(self.path())? {
            let entry = entry?;
            entries.push((entry.file_name(), entry.metadata()));
        }
        entries.sort_by(|(one, _), (other, _)| one.cmp(other));
        Ok(entries)
    }
}

/// Returns whether `serve` lists a path: every relative UTF-8 path without control characters. Manifests also refuse a
/// path that begins with a letter and a colon.
pub(crate) fn is_carried(path: &str) -> bool {
    match SafePath::parse(path) {
        Ok(_) => true,
        Err(PathError::DriveLetter) => {
            RelativePath::parse(path).is_ok() && !path.chars().any(char::is_control)
        }
        Err(_) => false,
    }
}

/// Returns whether an open failed because another kind of entry, or none, has the name now.
pub(crate) fn is_swapped(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ELOOP | libc::ENOTDIR | libc::ENXIO))
}

fn at(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Returns whether a folder with a `.ringway` belongs to the destination that is surveyed: it is on another disk.
fn is_part(folder: &Folder) -> bool {
    folder.path().join(RESERVED_COMPONENT).join(PART).exists()
}

/// Survey in progress.
struct Surveyor<'a> {
    rules: Rules,
    take: TakeFile<'a>,
    found: Survey,
}

impl Surveyor<'_> {
    fn visit_all(&mut self, folder: &Folder, entries: Vec<Entry>, dir: &Path, prefix: &str, depth: usize) {
        for (name, facts) in entries {
            let raw = [prefix.as_bytes(), name.as_bytes()].concat();
            match facts {
                Ok(_) if name == RESERVED_COMPONENT && (depth == 0 || self.rules == Rules::Served) => {}
                Ok(_) if name == CUTS_FOLDER && depth == 0 && self.rules == Rules::Served => {}
                Ok(_) if depth == 0 && name.to_str().is_some_and(is_put_file) => {}
                Ok(facts) => self.visit(folder, dir, raw, &name, &facts, depth),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => self.fail(&dir.join(&name), raw, &error),
            }
        }
    }

    fn visit(
        &mut self,
        folder: &Folder,
        dir: &Path,
        raw: Vec<u8>,
        name: &OsStr,
        facts: &Metadata,
        depth: usize,
    ) {
        let kind = facts.file_type();
        if kind.is_symlink() {
            if let Ok(path) = std::str::from_utf8(&raw)
                && self.takes(path)
                && let Ok(target) = fs::read_link(folder.path().join(name))
                && let Some(target) = target.to_str()
            {
                self.note(path, Some(target), attributes_of(facts));
            }
            return self.leave_out(raw, LeftOutReason::Symlink);
        }
        if !kind.is_file() && !kind.is_dir() {
            return self.leave_out(raw, LeftOutReason::Special);
        }
        let path = match String::from_utf8(raw) {
            Ok(path) if self.takes(&path) => path,
            Ok(path) => return self.leave_out(path.into_bytes(), LeftOutReason::Name),
            Err(error) => return self.leave_out(error.into_bytes(), LeftOutReason::Name),
        };
        if kind.is_file() {
            return (self.take)(path, facts);
        }
        let at_path = dir.join(name);
        match Folder::open(&folder.path().join(name)) {
            Ok(Some(inner)) => self.descend(&inner, &at_path, path, depth + 1),
            Ok(None) => {}
            Err(error) => self.fail(&at_path, path.into_bytes(), &error),
        }
    }

    fn descend(&mut self, folder: &Folder, dir: &Path, path: String, depth: usize) {
        if depth > DEPTH_MAX {
            let error = io::Error::new(io::ErrorKind::InvalidInput, "nested too deeply");
            return self.fail(dir, path.into_bytes(), &error);
        }
        let entries = match folder.entries() {
            Ok(entries) => entries,
            Err(error) => return self.fail(dir, path.into_bytes(), &error),
        };
        let has_state = entries.iter().any(|(name, _)| name == RESERVED_COMPONENT);
        let has_cuts = entries.iter().any(|(name, _)| name == CUTS_FOLDER) && holds_cuts(&folder.path());
        if self.rules == Rules::Served && (has_cuts || (has_state && !is_part(folder))) {
            return self.leave_out(path.into_bytes(), LeftOutReason::Replica);
        }
        if let Err(error) = self.note_folder(&path, folder) {
            return self.fail(dir, path.into_bytes(), &error);
        }
        self.visit_all(folder, entries, dir, &format!("{path}/"), depth);
    }

    fn note_folder(&mut self, path: &str, folder: &Folder) -> io::Result<()> {
        let mut attributes = attributes_of(&folder.0.metadata()?);
        if self.rules == Rules::Served {
            attributes.mode &= !Acl::denied_to_group(Acl::of(&folder.0));
        }
        self.note(path, None, attributes);
        Ok(())
    }

    /// Notes a folder, or a link with its target.
    fn note(&mut self, path: &str, target: Option<&str>, attributes: Attributes) {
        if self.rules == Rules::Served {
            let entry = entry::Entry { target: target.map(str::to_owned), attributes };
            self.found.entries.insert(path.to_owned(), entry);
        }
    }

    fn takes(&self, path: &str) -> bool {
        match self.rules {
            Rules::Manifest => SafePath::parse(path).is_ok(),
            Rules::Served => is_carried(path),
        }
    }

    fn leave_out(&mut self, path: Vec<u8>, reason: LeftOutReason) {
        self.found.left_out.push(Omitted { path, reason });
    }

    /// Leaves out an entry that cannot be read.
    fn fail(&mut self, dir: &Path, path: Vec<u8>, error: &io::Error) {
        tracing::debug!(target: log_target::COPY, path = %dir.display(), %error, "cannot be read");
        self.found.first_error.get_or_insert_with(|| at(dir, error));
        self.leave_out(path, LeftOutReason::Unreadable);
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    /// A link that replaced a directory during the walk used to lead the walk out of the root.
    #[test]
    fn a_survey_stays_in_the_directories_that_it_found() {
        let dir = tempfile::tempdir().expect("a directory");
        let inner = dir.path().join("inner");
        let outside = dir.path().join("outside");
        for (folder, name) in [(&inner, "ours"), (&outside, "theirs")] {
            fs::create_dir(folder).expect("made");
            fs::write(folder.join(name), name).expect("written");
        }
        let folder = Folder::open(&inner).expect("readable").expect("there");
        fs::rename(&inner, dir.path().join("moved")).expect("moved");
        symlink(&outside, &inner).expect("made");
        assert!(Folder::open(&inner).expect("no error").is_none(), "a link");
        let mut paths = Vec::new();
        let mut take = |path: String, _: &Metadata| paths.push(path);
        let mut surveyor = Surveyor { rules: Rules::Manifest, take: &mut take, found: Survey::default() };
        surveyor.descend(&folder, &inner, "inner".to_owned(), 1);
        assert_eq!(paths, ["inner/ours"]);
    }

    /// The pull of the folder above an engine's directory took each file from another cut.
    #[test]
    fn a_folder_with_cuts_is_not_served() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::create_dir_all(dir.path().join("engine").join(CUTS_FOLDER)).expect("made");
        for name in ["engine/table", "engine/.ringway-cuts/record-1"] {
            fs::write(dir.path().join(name), name).expect("written");
        }
        let found = survey(dir.path(), Rules::Served, &mut |path, _| panic!("{path}")).expect("readable");
        assert_eq!(Vec::from_iter(found.left_out.iter().map(Omitted::shown)), ["engine"]);
    }

    #[test]
    fn a_folder_that_is_a_destination_of_a_pull_is_left_out_as_a_whole() {
        let dir = tempfile::tempdir().expect("a directory");
        let names = [
            ".ringway/inventory",
            "a",
            "backup/.ringway/inventory",
            "backup/a",
            "disk/.ringway/part",
            "disk/a",
            "x:1",
        ];
        for name in names {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().expect("it has one")).expect("made");
            fs::write(path, name).expect("written");
        }
        let of = |rules| {
            let mut files: Vec<String> = Vec::new();
            let found = survey(dir.path(), rules, &mut |path, _| files.push(path)).expect("readable");
            let left_out: Vec<_> = found.left_out.into_iter().map(|one| (one.shown(), one.reason)).collect();
            (files, left_out)
        };
        let (files, left_out) = of(Rules::Served);
        assert_eq!(files, ["a", "disk/a", "x:1"]);
        assert_eq!(left_out, [("backup".to_owned(), LeftOutReason::Replica)]);
        let (files, left_out) = of(Rules::Manifest);
        assert_eq!(files, ["a", "backup/a", "disk/a"]);
        let names =
            ["backup/.ringway", "disk/.ringway", "x:1"].map(|name| (name.to_owned(), LeftOutReason::Name));
        assert_eq!(left_out, names);
    }
}
