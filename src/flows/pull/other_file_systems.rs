//! Folders of a destination that lie on another file system: links to a folder elsewhere, and mount points.
//!
//! A file gets its final name by a rename, which works within one file system only. So each such folder is a place of
//! its own, with its own `.ringway`. So is a folder with another project quota than a `.ringway` that has one.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::listing::Boxed;
use crate::flows::directory::entry::{Entries, Entry, ROOT};
use crate::flows::directory::survey::PART;
use crate::flows::pull::archive::record::Record;
use crate::store::blocking::mounts;
use crate::store::segment::{PRIVATE_FOLDER, is_inside_link};
use crate::uring::project_of;

/// A folder that is on one file system.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Place {
    /// Absolute path, without links.
    pub(crate) root: PathBuf,
    /// Path relative to the destination, with a `/` at its end; empty for the destination itself.
    pub(crate) prefix: String,
}

/// The places of a destination, and the links that cannot be used.
pub(crate) struct Places {
    /// The destination itself comes first.
    pub(crate) found: Vec<Place>,
    /// Path of each unusable link, with a `/` at its end, and the reason. No file below it is pulled.
    pub(crate) refused: Vec<(String, String)>,
}

/// Finds all places of a destination. `listed` are the source's files, sorted by path, and `entries` its folders.
pub(crate) fn places(dest: &Path, listed: &[Boxed], entries: &Entries) -> Places {
    let root = Place { root: dest.to_owned(), prefix: String::new() };
    let places = Places { found: vec![root], refused: Vec::new() };
    let user = fs::metadata("/proc/self").map(|facts| facts.uid()).ok();
    let mut finder = Finder { listed, entries, record: None, mounts: mounts_below(dest), user, places };
    let mut next = 0;
    while let Some(place) = finder.places.found.get(next).cloned() {
        let device = fs::metadata(&place.root).map(|facts| facts.dev()).unwrap_or_default();
        let record = Record::load(&place.root).or_else(|| (!entries.is_empty()).then(Record::default));
        finder.record = record.map(|record| (record, place.prefix.len()));
        // A `.ringway` without a project takes the files of all projects (kernel-notes/inheritance.md).
        let private = place.root.join(PRIVATE_FOLDER);
        let project = project(if private.exists() { &private } else { &place.root });
        finder.search(&place.root, &place.prefix, device, project);
        next += 1;
    }
    finder.places
}

fn project(folder: &Path) -> Option<u32> {
    project_of(&fs::File::open(folder).ok()?)
}

/// Mount points below a directory. A rename between two mounts fails, even if both are of one file system.
fn mounts_below(dest: &Path) -> Vec<PathBuf> {
    let points = mounts::read().unwrap_or_default().into_iter().map(|mount| mount.point);
    points.filter(|point| point != dest && point.starts_with(dest)).collect()
}

struct Finder<'a> {
    listed: &'a [Boxed],
    entries: &'a Entries,
    /// Record of the searched place and the length of its prefix, if the place may have links of a source.
    record: Option<(Record, usize)>,
    mounts: Vec<PathBuf>,
    /// User of this process.
    user: Option<u32>,
    places: Places,
}

impl Finder<'_> {
    /// Searches a folder and those below it on the same file system. A folder that cannot be read has no place: its
    /// files fail one by one, with the reason.
    fn search(&mut self, dir: &Path, prefix: &str, device: u64, quota: Option<u32>) {
        for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
            let (Ok(kind), Ok(name)) = (entry.file_type(), entry.file_name().into_string()) else { continue };
            let at = dir.join(&name);
            let inner = format!("{prefix}{name}/");
            if name == PRIVATE_FOLDER || !(kind.is_dir() || kind.is_symlink()) {
                continue;
            }
            if kind.is_symlink() {
                if let Err(why) = self.visit_link(&at, &inner) {
                    self.places.refused.push((inner, format!("{}: {why}", at.display())));
                }
                continue;
            }
            let is_other = fs::metadata(&at).is_ok_and(|facts| facts.dev() != device)
                || (quota.is_some() && project(&at) != quota);
            if !is_other && !self.mounts.contains(&at) {
                self.search(&at, &inner, device, quota);
            } else if self.is_needed(&at, &inner) {
                self.places.found.push(Place { root: at, prefix: inner });
            }
        }
    }

    /// Returns whether the source has files there, or an earlier pull created some.
    fn is_needed(&self, at: &Path, prefix: &str) -> bool {
        self.is_listed(prefix) || at.join(PRIVATE_FOLDER).join(PART).exists()
    }

    fn is_listed(&self, prefix: &str) -> bool {
        let from = self.listed.partition_point(|file| file.path.as_str() < prefix);
        self.listed.get(from).is_some_and(|file| file.path.starts_with(prefix))
            || self.entries.get(prefix.trim_end_matches('/')).is_some_and(Entry::is_folder)
    }

    /// Follows a link of the user if it is needed. A link that a source could have sent is not followed even if the
    /// record lacks it: the link may have been renamed, or the record lost.
    fn visit_link(&mut self, at: &Path, prefix: &str) -> Result<(), String> {
        let path = prefix.trim_end_matches('/');
        if let Some((record, start)) = &self.record {
            let target = fs::read_link(at).map_err(|error| error.to_string())?.to_string_lossy().into_owned();
            if is_inside_link(path, &target) {
                let is_ours = record.entries.contains(&(path[*start..].to_owned(), Some(target)));
                let why = "the link may be from a source and is not followed; remove it, or make it absolute";
                return if is_ours || !self.is_listed(prefix) { Ok(()) } else { Err(why.to_owned()) };
            }
        }
        if self.is_needed(at, prefix) { self.add_link(at, prefix) } else { Ok(()) }
    }

    /// Adds the folder that a link leads to. A link of another user is not followed: it could lead anywhere that this
    /// process may write.
    fn add_link(&mut self, at: &Path, prefix: &str) -> Result<(), String> {
        let owner = fs::symlink_metadata(at).map_err(|error| error.to_string())?.uid();
        if owner != 0 && Some(owner) != self.user {
            return Err(format!(
                "the link belongs to user {owner} and is not followed; make it anew, or remove it"
            ));
        }
        let root = match fs::canonicalize(at) {
            Ok(root) => root,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err("the link leads nowhere; mount its disk, or remove the link".to_owned());
            }
            Err(error) => return Err(error.to_string()),
        };
        if !root.is_dir() {
            return Err("the link leads to a file where the source has a folder; remove the link".to_owned());
        }
        let mut others = self.places.found.iter();
        if others.any(|other| root.starts_with(&other.root) || other.root.starts_with(&root)) {
            let why = "the link leads to a folder that the pull fills under another name; remove the link";
            return Err(why.to_owned());
        }
        self.places.found.push(Place { root, prefix: prefix.to_owned() });
        Ok(())
    }
}

/// Splits the files by the place that each belongs to, and makes their paths relative to it.
pub(crate) fn split(places: &[Place], mut listed: Vec<Boxed>) -> Vec<(Place, Vec<Boxed>)> {
    let (dest, inner) = places.split_first().expect("the destination itself is a place");
    let mut parts = Vec::new();
    for place in inner {
        let is_own = |file: &mut Boxed| place_of(places, &file.path) == place;
        let mut files = Vec::from_iter(listed.extract_if(.., is_own));
        files.iter_mut().for_each(|file| drop(file.path.drain(..place.prefix.len())));
        parts.push((place.clone(), files));
    }
    parts.insert(0, (dest.clone(), listed));
    parts
}

/// Returns the innermost place that contains a path.
pub(crate) fn place_of<'p>(places: &'p [Place], path: &str) -> &'p Place {
    let holding = places.iter().filter(|place| path.starts_with(&place.prefix));
    holding.max_by_key(|place| place.prefix.len()).expect("the destination's own prefix is empty")
}

/// Returns the folders and links of one place, with paths relative to it.
pub(crate) fn entries_of(place: &Place, places: &[Place], entries: &Entries) -> Entries {
    let own = entries.iter().filter(|(path, entry)| place_of(places, &entry.marked(path)) == place);
    own.map(|(path, entry)| (path.strip_prefix(&place.prefix).unwrap_or(ROOT).to_owned(), entry.clone()))
        .collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::base::ids::Digest;
    use crate::flows::pull::listing::Listed;

    fn listed(paths: &[&str]) -> Vec<Boxed> {
        let file = |path: &&str| Listed {
            path: (*path).to_owned(),
            bytes: 1,
            root: Digest([1; 32]),
            attributes: crate::store::segment::Attributes { mode: 0o600, modified: 0 },
        };
        paths.iter().map(file).map(Box::new).collect()
    }

    #[test]
    fn a_link_to_an_outside_folder_is_a_destination_and_one_to_an_inside_folder_is_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        let base = fs::canonicalize(dir.path()).expect("there");
        let dest = base.join("dest");
        let fast = base.join("fast");
        fs::create_dir_all(dest.join("a/b")).expect("made");
        fs::create_dir_all(fast.join("deep")).expect("made");
        symlink(&fast, dest.join("a/wal")).expect("made");
        symlink(&fast, dest.join("not-needed")).expect("made");
        let files = listed(&["a/b/1", "a/wal/2", "a/wal/deep/3", "b"]);
        let parts = split(&places(&dest, &files, &Entries::new()).found, files.clone());
        let shown: Vec<_> = parts
            .iter()
            .map(|(place, files)| {
                let paths: Vec<_> = files.iter().map(|file| file.path.as_str()).collect();
                (place.root.as_path(), place.prefix.as_str(), paths)
            })
            .collect();
        assert_eq!(
            shown,
            [(dest.as_path(), "", vec!["a/b/1", "b"]), (fast.as_path(), "a/wal/", vec!["2", "deep/3"])]
        );
        symlink(dest.join("a"), dest.join("loop")).expect("made");
        symlink(base.join("nowhere"), dest.join("lost")).expect("made");
        let of = places(&dest, &listed(&["loop/x", "lost/x", "x"]), &Entries::new());
        let refused: BTreeSet<_> = of.refused.iter().map(|(prefix, _)| prefix.as_str()).collect();
        assert_eq!((of.found.len(), refused), (1, ["loop/", "lost/"].into()));
        let unneeded = places(&dest, &listed(&["x"]), &Entries::new());
        assert_eq!((unneeded.found.len(), unneeded.refused), (1, vec![]));
    }
}
