//! Scanner of a served directory: digests new and changed files, on as many threads as there are processors.

use std::num::NonZero;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::{fs, io, thread};

use super::catalog::Catalog;
use super::digest_cache::{Cache, Magic};
use super::digesting::{FileDigest, digest_file};
use super::left_out::{LeftOutReason, Omitted};
use super::serve::ServeError;
use super::survey::{Rules, Seen, Survey, survey};
use crate::copy::archive::entry::{Entries, attributes_of};
use crate::segment::{Attributes, is_inside_link};
use crate::transfer::{Served, ServedFiles};
use crate::uring::{Acl, Dir};

/// Progress of digesting a directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DigestProgress {
    /// Number of files.
    pub segments: u64,
    /// Number of files whose digest is known.
    pub segments_done: u64,
    /// Number of bytes.
    pub bytes: u64,
    /// Number of bytes whose digest is known.
    pub bytes_done: u64,
}

/// Function that is called on all progress.
pub(crate) type Tell<'a> = &'a (dyn Fn(DigestProgress) + Sync);

/// Served directory with the digests of its files.
#[derive(Debug)]
pub(crate) struct Scanner {
    /// Absolute path of the directory, with its links. Each scan follows them again.
    given: PathBuf,
    /// Path of the directory without links, at the last scan.
    root: PathBuf,
    /// Device and inode of that directory.
    identity: (u64, u64),
    /// Whether the last list is of another directory, whose files may have the same metadata.
    has_moved: bool,
    cache_path: Option<PathBuf>,
    magic: Magic,
    known: Cache,
    entries: Entries,
    left_out: Vec<Omitted>,
}

/// Result of a scan.
#[derive(Debug)]
pub(crate) struct Scan {
    /// Absolute path of the directory, without links.
    pub(crate) root: PathBuf,
    pub(crate) catalog: Catalog,
    pub(crate) files: ServedFiles,
}

impl Scan {
    /// Opens the scanned directory. The error is a text that names it.
    pub(crate) async fn open_root(&self) -> Result<Dir, String> {
        let shown = self.root.display();
        let path = self.root.to_str().ok_or_else(|| format!("{shown}: the path is not UTF-8"))?;
        Dir::open_root(path).await.map_err(|error| format!("{shown}: {error}"))
    }
}

/// Result of the threads that digest.
#[derive(Default)]
struct Done {
    known: Cache,
    files: Vec<(Served, Attributes)>,
    left_out: Vec<Omitted>,
    progress: DigestProgress,
    /// Whether a file is new, or has another content or other metadata than at the scan before.
    is_new: bool,
}

impl Scanner {
    /// Opens a directory. Digests of unchanged files come from the cache file.
    pub(crate) fn new(root: &Path, cache_path: Option<&Path>) -> Result<Self, ServeError> {
        let given = std::path::absolute(root).map_err(|why| unreadable(root, &why))?;
        let (root, identity) = resolve(&given).map_err(|why| unreadable(root, &why))?;
        let magic = Magic::of(&root);
        let known = cache_path.map(|path| Cache::load(path, magic)).unwrap_or_default();
        let (cache_path, entries, left_out) = (cache_path.map(Path::to_owned), Entries::new(), Vec::new());
        Ok(Self { given, root, identity, has_moved: false, cache_path, magic, known, entries, left_out })
    }

    /// Digests every file that is new or changed. Returns `None` if `is_over` ended the scan.
    pub(crate) fn scan(
        &mut self,
        is_over: &(dyn Fn() -> bool + Sync),
        tell: Tell<'_>,
    ) -> Result<Option<Scan>, ServeError> {
        let survey = self.survey()?;
        Ok(self.rescan(survey, is_over, tell).map(|done| self.publish(done)))
    }

    /// Completes a scan that began with a survey. The inner option is `None` if nothing has changed.
    pub(super) fn scan_changes(
        &mut self,
        survey: Survey,
        is_over: &(dyn Fn() -> bool + Sync),
        tell: Tell<'_>,
    ) -> Option<Option<Scan>> {
        if self.looks_unchanged(&survey) && self.known.lasts() {
            return Some(None);
        }
        self.rescan(survey, is_over, tell).map(|done| done.is_new.then(|| self.publish(done)))
    }

    /// Surveys the directory that the given path leads to now.
    pub(super) fn survey(&mut self) -> Result<Survey, ServeError> {
        let (root, identity) = resolve(&self.given).map_err(|why| unreadable(&self.given, &why))?;
        if (&root, identity) != (&self.root, self.identity) {
            (self.magic, self.has_moved) = (Magic::of(&root), true);
            (self.root, self.identity) = (root, identity);
        }
        let surveyed = survey(&self.root, Rules::Served);
        let mut survey = surveyed.map_err(|why| ServeError::Directory { why: why.to_string() })?;
        survey.left_out.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(survey)
    }

    /// Returns whether a survey has found the same names and metadata as the previous scan.
    pub(super) fn looks_unchanged(&self, survey: &Survey) -> bool {
        !self.has_moved
            && self.known.has_exactly(&survey.files)
            && (&survey.left_out, &survey.entries) == (&self.left_out, &self.entries)
    }

    /// Digests new and changed files, and takes all other digests from the previous scan.
    fn rescan(
        &mut self,
        survey: Survey,
        is_over: &(dyn Fn() -> bool + Sync),
        tell: Tell<'_>,
    ) -> Option<Done> {
        let old = Mutex::new(std::mem::take(&mut self.known));
        let done = Mutex::new(Done { progress: progress(&survey.files), ..Done::default() });
        let next = AtomicUsize::new(0);
        let work = || {
            while !is_over() {
                let Some(seen) = survey.files.get(next.fetch_add(1, Ordering::Relaxed)) else { return };
                let known = lock(&old).remove(&seen.path);
                let mut digested = match &known {
                    Some(known) if known.lasts && known.stamp == seen.stamp => Ok(Some(known.clone())),
                    _ => digest_file(&self.root, &seen.path, is_over),
                };
                if let Ok(Some(digest)) = &mut digested {
                    let same = known.as_ref().filter(|known| known.stamp == digest.stamp);
                    let read = || Some(Acl::denied_to_group(Acl::at(&self.root.join(&seen.path))));
                    digest.denied_to_group = same.and_then(|known| known.denied_to_group).or_else(read);
                }
                lock(&done).note(&self.root, seen, digested, known, tell);
            }
        };
        thread::scope(|scope| {
            for _ in 0..thread::available_parallelism().map_or(1, NonZero::get) {
                scope.spawn(work);
            }
        });
        let mut done = done.into_inner().unwrap_or_else(PoisonError::into_inner);
        let mut gone = old.into_inner().unwrap_or_else(PoisonError::into_inner);
        if is_over() {
            // The new digests are kept for the next start, and so are those of files that were not looked at.
            gone.extend(std::mem::take(&mut done.known));
            self.known = gone;
            self.save();
            return None;
        }
        done.left_out.extend(survey.left_out);
        done.left_out.sort_by(|one, other| one.path.cmp(&other.path));
        done.is_new |= self.has_moved
            || !gone.is_empty()
            || done.left_out != self.left_out
            || survey.entries != self.entries;
        self.entries = survey.entries;
        self.known = std::mem::take(&mut done.known);
        Some(done)
    }

    /// Creates a new list, and keeps the digests for the next start.
    fn publish(&mut self, done: Done) -> Scan {
        let before = |omitted: &Omitted| {
            let at = self.left_out.binary_search_by(|other| other.path.cmp(&omitted.path)).ok()?;
            Some(self.left_out[at].reason)
        };
        for omitted in done.left_out.iter().filter(|omitted| before(omitted) != Some(omitted.reason)) {
            let path = omitted.shown();
            match self.entries.get(&path).and_then(|link| link.target.as_ref()) {
                Some(target) if is_inside_link(&path, target) => {
                    tracing::warn!(%path, why = %omitted.reason, "it is not served, except to `pull --archive`");
                }
                Some(_) | None => tracing::warn!(%path, why = %omitted.reason, "it is not served"),
            }
        }
        (self.left_out, self.has_moved) = (done.left_out, false);
        self.save();
        let catalog = Catalog::new(&done.files, self.entries.clone(), self.left_out.clone());
        let files = done.files.into_iter().map(|(served, _)| served).collect();
        Scan { root: self.root.clone(), catalog, files }
    }

    fn save(&self) {
        if let Some(path) = &self.cache_path
            && let Err(error) = self.known.save(path, self.magic)
        {
            tracing::warn!(%error, path = %path.display(), "the digests cannot be kept for the next start");
        }
    }
}

impl Done {
    /// Records the result of one file. `known` is the file's digest from the previous scan.
    fn note(
        &mut self,
        root: &Path,
        seen: &Seen,
        digested: Result<Option<FileDigest>, LeftOutReason>,
        known: Option<FileDigest>,
        tell: Tell<'_>,
    ) {
        self.progress.segments_done += 1;
        self.progress.bytes_done += seen.stamp.bytes;
        match digested {
            Ok(Some(digest)) => {
                let is_same = |known: &FileDigest| {
                    (known.stamp, known.chunks.root()) == (digest.stamp, digest.chunks.root())
                };
                self.is_new |= !known.as_ref().is_some_and(is_same);
                let (path, chunks, stamp) = (seen.path.clone(), digest.chunks.clone(), digest.stamp);
                // The file may have changed between the survey and its digest.
                let newer = (stamp != seen.stamp).then(|| fs::symlink_metadata(root.join(&path)).ok());
                let mut attributes = newer.flatten().map_or(seen.attributes, |facts| attributes_of(&facts));
                attributes.mode &= !digest.denied_to_group.unwrap_or_default();
                self.files.push((Served { path, chunks, stamp }, attributes));
                self.known.put(&seen.path, digest);
            }
            Ok(None) => self.is_new = true,
            Err(reason) => {
                let last = known.as_ref().map(|known| (known.chunks.len(), known.chunks.root()));
                let last = last.filter(|_| reason == LeftOutReason::Changing);
                self.left_out.push(Omitted { path: seen.path.clone().into_bytes(), reason, last });
                if let Some(known) = known {
                    self.known.put(&seen.path, known);
                }
            }
        }
        tell(self.progress);
    }
}

/// Returns a path without links, and the device and inode of its directory.
fn resolve(path: &Path) -> io::Result<(PathBuf, (u64, u64))> {
    let root = fs::canonicalize(path)?;
    let facts = fs::metadata(&root)?;
    // The survey would block on a FIFO.
    if facts.is_dir() {
        Ok((root, (facts.dev(), facts.ino())))
    } else {
        Err(io::Error::from_raw_os_error(libc::ENOTDIR))
    }
}

fn unreadable(root: &Path, why: &io::Error) -> ServeError {
    ServeError::Directory { why: format!("{}: {why}", root.display()) }
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn progress(files: &[Seen]) -> DigestProgress {
    let bytes = files.iter().map(|seen| seen.stamp.bytes).sum();
    DigestProgress { segments: files.len() as u64, bytes, ..DigestProgress::default() }
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    /// The changed file keeps its size, its inode and its old mtime. Only the ctime shows the change.
    #[test]
    fn a_scan_digests_what_changed_and_nothing_else() {
        let dir = tempfile::tempdir().expect("a directory");
        let root = dir.path().join("served");
        fs::create_dir(&root).expect("made");
        for name in ["changed", "same"] {
            fs::write(root.join(name), name).expect("written");
        }
        let cache = dir.path().join("cache/digests");
        let scan = |scanner: &mut Scanner| {
            let survey = scanner.survey().expect("readable");
            let changes = scanner.scan_changes(survey, &|| false, &|_| {});
            changes.expect("the scan is not interrupted").is_some()
        };
        let mut scanner = Scanner::new(&root, Some(&cache)).expect("there");
        assert!(scan(&mut scanner), "all is new");
        for _ in 0..2 {
            assert!(!scan(&mut scanner), "nothing is");
            assert!(!scanner.known.is_empty(), "a scan without news keeps the digests");
        }
        let mut again = Scanner::new(&root, Some(&cache)).expect("there");
        let before = again.known.remove("changed").expect("kept");
        again.known.put("changed", before.clone());
        let old = fs::metadata(root.join("changed")).and_then(|facts| facts.modified()).expect("there");
        fs::write(root.join("changed"), "CHANGED").expect("written");
        let file = File::options().write(true).open(root.join("changed")).expect("there");
        file.set_modified(old).expect("ours");
        assert!(scan(&mut again), "the content is another");
        let after = again.known.remove("changed").expect("digested");
        assert_ne!(after.chunks.root(), before.chunks.root());
        fs::remove_file(root.join("same")).expect("removed");
        assert!(scan(&mut again), "one is gone");
    }
}
