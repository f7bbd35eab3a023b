//! Scanner of a served directory: digests new and changed files, on as many threads as there are processors.

use std::num::NonZero;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io, thread};

use parking_lot::Mutex;

use super::catalog::Catalog;
use super::digest_cache::{self, Magic};
use super::digesting::{FileDigest, digest_file};
use super::known_file::{KnownFile, position};
use super::serve::ServeError;
use crate::base::log_target;
use crate::flows::directory::entry::{Entries, attributes_of};
use crate::flows::directory::left_out::{LeftOutReason, Omitted};
use crate::flows::directory::survey::{Rules, Survey, survey};
use crate::net::transfer::{Served, ServedFiles, Stamp};
use crate::store::segment::is_inside_link;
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
    /// Files of the last scan, in the order of their paths.
    known: Arc<Vec<KnownFile>>,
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

/// Survey, compared with the known files. Each pull causes one, so an unchanged file takes only a flag.
#[derive(Default)]
pub(super) struct Findings {
    survey: Survey,
    /// Whether each known file was found with the metadata of its digests.
    is_same: Vec<bool>,
    /// Whether a file is new, or has other metadata.
    has_news: bool,
    unread: Unread,
    progress: DigestProgress,
}

/// Paths and sizes of the files to digest, in blocks that are not empty. One vector would be copied as it grows, and
/// would keep its memory until the last file is digested.
type Unread = Vec<Vec<(Box<str>, u64)>>;

/// Number of files in a block of `Unread`.
const BLOCK_FILES: usize = 2048;

/// Result of the threads that digest.
struct Done {
    known: Vec<KnownFile>,
    left_out: Vec<Omitted>,
    progress: DigestProgress,
}

impl Scanner {
    /// Opens a directory. Digests of unchanged files come from the cache file.
    pub(crate) fn new(root: &Path, cache_path: Option<&Path>) -> Result<Self, ServeError> {
        let given = std::path::absolute(root).map_err(|why| unreadable(root, &why))?;
        let (root, identity) = resolve(&given).map_err(|why| unreadable(root, &why))?;
        let magic = Magic::of(&root);
        let known = Arc::new(cache_path.map(|path| digest_cache::load(path, magic)).unwrap_or_default());
        let cache_path = cache_path.map(Path::to_owned);
        let entries = Entries::new();
        let left_out = Vec::new();
        Ok(Self { given, root, identity, has_moved: false, cache_path, magic, known, entries, left_out })
    }

    /// Digests every file that is new or changed. Returns `None` if `is_over` ended the scan.
    pub(crate) fn scan(
        &mut self,
        is_over: &(dyn Fn() -> bool + Sync),
        tell: Tell<'_>,
    ) -> Result<Option<Scan>, ServeError> {
        let findings = self.survey()?;
        Ok(self.rescan(findings, is_over, tell).map(|_| self.publish()))
    }

    /// Completes a scan that began with a survey. The inner option is `None` if nothing has changed.
    pub(super) fn scan_changes(
        &mut self,
        findings: Findings,
        is_over: &(dyn Fn() -> bool + Sync),
        tell: Tell<'_>,
    ) -> Option<Option<Scan>> {
        if self.looks_unchanged(&findings) && findings.unread.is_empty() {
            return Some(None);
        }
        self.rescan(findings, is_over, tell).map(|is_new| is_new.then(|| self.publish()))
    }

    /// Surveys the directory that the given path leads to now.
    pub(super) fn survey(&mut self) -> Result<Findings, ServeError> {
        let (root, identity) = resolve(&self.given).map_err(|why| unreadable(&self.given, &why))?;
        if (&root, identity) != (&self.root, self.identity) {
            (self.magic, self.has_moved) = (Magic::of(&root), true);
            (self.root, self.identity) = (root, identity);
        }
        let mut findings = Findings { is_same: vec![false; self.known.len()], ..Findings::default() };
        let mut take = |path, facts: &fs::Metadata| findings.note(&mut self.known, &self.root, path, facts);
        let surveyed = survey(&self.root, Rules::Served, &mut take);
        findings.survey = surveyed.map_err(|why| ServeError::Directory { why: why.to_string() })?;
        findings.survey.left_out.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(findings)
    }

    /// Returns whether a survey has found the same names and metadata as the previous scan.
    fn looks_unchanged(&self, findings: &Findings) -> bool {
        let Findings { survey, is_same, has_news, .. } = findings;
        !(self.has_moved || *has_news || is_same.contains(&false))
            && (&survey.left_out, &survey.entries) == (&self.left_out, &self.entries)
    }

    /// Digests new and changed files, and takes all other digests from the previous scan. Returns whether the list has
    /// changed.
    fn rescan(
        &mut self,
        findings: Findings,
        is_over: &(dyn Fn() -> bool + Sync),
        tell: Tell<'_>,
    ) -> Option<bool> {
        let Findings { survey, is_same, unread, progress, .. } = findings;
        let kept = self.known.iter().zip(is_same).filter(|(file, is_same)| *is_same && file.lasts);
        let mut known = Vec::with_capacity(usize::try_from(progress.segments).unwrap_or_default());
        known.extend(kept.map(|(file, _)| file.clone()));
        let done = Done { known, left_out: survey.left_out, progress };
        let Done { mut known, mut left_out, .. } = self.digest(unread, done, is_over, tell);
        known.sort_unstable_by(|one, other| one.path().cmp(other.path()));
        // A folder that changes while it is read may show a name twice.
        known.dedup_by(|later, kept| later.path() == kept.path());
        let has_other_files = known != *self.known;
        if has_other_files {
            self.known = Arc::new(known);
        }
        if is_over() {
            // The digests so far are kept for the next start.
            self.save();
            return None;
        }
        left_out.sort_by(|one, other| one.path.cmp(&other.path));
        let is_new = has_other_files
            || self.has_moved
            || (&left_out, &survey.entries) != (&self.left_out, &self.entries);
        self.entries = survey.entries;
        self.warn_of_new(&left_out);
        (self.left_out, self.has_moved) = (left_out, false);
        Some(is_new)
    }

    /// Digests files until all are done or `is_over` returns true, and adds them to `done`.
    fn digest(
        &self,
        unread: Unread,
        done: Done,
        is_over: &(dyn Fn() -> bool + Sync),
        tell: Tell<'_>,
    ) -> Done {
        tell(done.progress);
        let count = unread.iter().map(Vec::len).sum();
        let threads = thread::available_parallelism().map_or(1, NonZero::get).min(count);
        let unread = Mutex::new(unread.into_iter().flatten());
        let done = Mutex::new(done);
        let work = || {
            while !is_over() {
                let Some((path, bytes)) = unread.lock().next() else { return };
                let digested = digest_file(&self.root, &path, is_over);
                let before = position(&self.known, path.as_bytes()).map(|at| &self.known[at]);
                let mut done = done.lock();
                done.note(path, digested, before);
                done.progress.count_done(bytes);
                tell(done.progress);
            }
        };
        thread::scope(|scope| {
            for _ in 0..threads {
                scope.spawn(work);
            }
        });
        done.into_inner()
    }

    /// Logs the entries that the previous scan has not left out for the same reason.
    fn warn_of_new(&self, left_out: &[Omitted]) {
        let before = |omitted: &Omitted| {
            let at = self.left_out.binary_search_by(|other| other.path.cmp(&omitted.path)).ok()?;
            Some(self.left_out[at].reason)
        };
        for omitted in left_out.iter().filter(|omitted| before(omitted) != Some(omitted.reason)) {
            let path = omitted.shown();
            match self.entries.get(&path).and_then(|link| link.target.as_ref()) {
                Some(target) if is_inside_link(&path, target) => {
                    tracing::warn!(
                        target: log_target::COPY,
                        %path,
                        why = %omitted.reason,
                        "it is not served, except to `pull --archive`"
                    );
                }
                Some(_) | None => tracing::warn!(
                    target: log_target::COPY, %path, why = %omitted.reason, "it is not served"
                ),
            }
        }
    }

    /// Creates a new list, and keeps the digests for the next start.
    fn publish(&self) -> Scan {
        self.save();
        let catalog = Catalog::new(Arc::clone(&self.known), self.entries.clone(), self.left_out.clone());
        let listed = self.known.iter().filter(|file| file.is_listed());
        Scan {
            root: self.root.clone(),
            catalog,
            files: listed.map(|file| Arc::clone(&file.served)).collect(),
        }
    }

    fn save(&self) {
        if let Some(path) = &self.cache_path
            && let Err(error) = digest_cache::save(&self.known, path, self.magic)
        {
            tracing::warn!(
                target: log_target::COPY,
                %error,
                path = %path.display(),
                "the digests cannot be kept for the next start"
            );
        }
    }
}

impl Findings {
    /// Compares a file of the survey with the known ones. A file whose digests are still valid is listed.
    fn note(&mut self, known: &mut Arc<Vec<KnownFile>>, root: &Path, path: String, facts: &fs::Metadata) {
        let stamp = Stamp::from(facts);
        self.progress.segments += 1;
        self.progress.bytes += stamp.bytes;
        let same = position(known, path.as_bytes()).filter(|at| known[*at].served.stamp == stamp);
        match same {
            Some(at) => self.is_same[at] = true,
            None => self.has_news = true,
        }
        let Some(at) = same.filter(|at| known[*at].lasts) else {
            let file = (path.into_boxed_str(), stamp.bytes);
            return match self.unread.last_mut().filter(|block| block.len() < BLOCK_FILES) {
                Some(block) => block.push(file),
                None => self.unread.push(vec![file]),
            };
        };
        if !known[at].is_listed() {
            let mut attributes = attributes_of(facts);
            attributes.mode &= !Acl::denied_to_group(Acl::at(&root.join(path)));
            // No catalog shares a table from the cache file. Any other one left this file out, so that the list is new.
            Arc::make_mut(known)[at].list(attributes);
        }
        self.progress.count_done(stamp.bytes);
    }
}

impl Done {
    /// Records the result of one file. `before` is the file of the previous scan.
    fn note(
        &mut self,
        path: Box<str>,
        digested: Result<Option<FileDigest>, LeftOutReason>,
        before: Option<&KnownFile>,
    ) {
        match digested {
            Ok(Some(FileDigest { stamp, chunks, lasts, attributes })) => {
                let served = Served::new(path, &chunks, stamp);
                let same = before.map(|before| &before.served).filter(|before| ***before == served);
                let mut file = KnownFile::unlisted(same.cloned().unwrap_or_else(|| Arc::new(served)), lasts);
                file.list(attributes);
                self.known.push(file);
            }
            Ok(None) => {}
            Err(reason) => {
                self.left_out.push(Omitted { path: path.as_bytes().to_vec(), reason });
                self.known
                    .extend(before.map(|file| KnownFile::unlisted(Arc::clone(&file.served), file.lasts)));
            }
        }
    }
}

impl DigestProgress {
    fn count_done(&mut self, bytes: u64) {
        self.segments_done += 1;
        self.bytes_done += bytes;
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
        let before = again.known[0].clone();
        let old = fs::metadata(root.join("changed")).and_then(|facts| facts.modified()).expect("there");
        fs::write(root.join("changed"), "CHANGED").expect("written");
        let file = File::options().write(true).open(root.join("changed")).expect("there");
        file.set_modified(old).expect("ours");
        assert!(scan(&mut again), "the content is another");
        assert_ne!(again.known[0].served.root(), before.served.root());
        fs::remove_file(root.join("same")).expect("removed");
        assert!(scan(&mut again), "one is gone");
    }

    /// The scanner, the catalog and the source of the transfers each had a copy of every file, and each scan made more.
    #[test]
    fn all_tables_and_scans_share_one_copy_of_an_unchanged_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut scanner = Scanner::new(dir.path(), None).expect("there");
        let mut scan_with = |name: &str| {
            fs::write(dir.path().join(name), name).expect("written");
            let scan = scanner.scan(&|| false, &|_| {}).expect("readable").expect("it is not interrupted");
            assert_eq!(Arc::strong_count(&scanner.known), 2, "the catalog has the scanner's table");
            (scan, Arc::clone(&scanner.known[0].served))
        };
        let (first, before) = scan_with("a");
        assert_eq!(Arc::strong_count(&before), 3, "the table, the source and this test have it");
        let (second, after) = scan_with("b");
        assert!(Arc::ptr_eq(&before, &after));
        drop((first, second));
    }

    #[test]
    fn a_scan_digests_the_files_of_all_blocks() {
        let dir = tempfile::tempdir().expect("a directory");
        for number in 0..=BLOCK_FILES {
            File::create(dir.path().join(number.to_string())).expect("made");
        }
        let mut scanner = Scanner::new(dir.path(), None).expect("there");
        let findings = scanner.survey().expect("readable");
        assert_eq!(Vec::from_iter(findings.unread.iter().map(Vec::len)), [BLOCK_FILES, 1]);
        assert!(scanner.scan_changes(findings, &|| false, &|_| {}).is_some());
        assert_eq!(scanner.known.len(), BLOCK_FILES + 1);
    }
}
