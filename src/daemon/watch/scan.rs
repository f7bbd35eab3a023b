//! Lists a watched directory, and tells when that is worth doing again. Whatever a listing leaves out is a problem.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::ops::Bound;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ringway::engine::{Facts, Problem, ProblemKind, Shard, SkipReason, Walk};
use ringway::internal::cuts::CUTS_FOLDER;
use ringway::internal::{Shape, is_cut_file, is_log_file, walk_folders};

use super::deletions::Directory;
use super::mounts::{MountPoints, Mounts};
use super::notifications::Notifications;
use super::problems::{EXCLUDE, not_registered, nothing_registered};
use super::{BARRIER_TIMEOUT, Known, facts, folders};

/// Pause between two walks of an idle directory. These walks find the changes that send no notification.
const PAUSE_MIN: Duration = Duration::from_secs(10);
/// Further pause for each file, which is some hundred times the cost of its check.
const PAUSE_PER_FILE: Duration = Duration::from_millis(8);
const PAUSE_MAX: Duration = Duration::from_secs(1800);

/// Permission bits of files, by size, inode and time.
pub(super) type Modes = BTreeMap<(u64, u64, i128), u32>;

/// Files of the directory at one check.
#[derive(Default)]
pub(super) struct Scan {
    /// Files that the filter selects.
    pub(super) files: BTreeMap<String, Facts>,
    /// Files that were written to since the previous scan, whatever their size and time say.
    pub(super) written: BTreeSet<String>,
    /// Permission bits of the files.
    pub(super) modes: Modes,
    /// Folders and links that an outline can have.
    pub(super) shapes: BTreeMap<String, Shape>,
    /// Folders with a selected file below them.
    pub(super) filled: BTreeSet<String>,
    /// Entries whose content is unknown: other links, growing files, displaced folders, and unreadable entries.
    opaque: BTreeSet<String>,
}

impl Scan {
    /// Returns whether the scan shows that no file has the path.
    pub(super) fn lacks(&self, path: &str) -> bool {
        !self.files.contains_key(path) && !folders(path).chain([path]).any(|part| self.opaque.contains(part))
    }
}

/// Source of the scans of one directory.
pub(super) struct Scanner {
    shard: Shard,
    directory: Arc<Directory>,
    notifications: Notifications,
    mounts: Mounts,
    /// Device and inode of the directory that the node has open.
    root: Option<(u64, u64)>,
    /// Time until which the last scan holds, unless a notification comes.
    valid_until: Option<Instant>,
    /// Whether the level of the cluster allows attributes and outlines.
    pub(super) has_outlines: bool,
}

impl Scanner {
    /// Creates a scanner that keeps the mount points of the directory in the file `record`.
    pub(super) fn new(shard: Shard, directory: Arc<Directory>, record: PathBuf) -> Self {
        let (notifications, mounts) = (Notifications::default(), Mounts::open(record));
        Self { shard, directory, notifications, mounts, root: None, valid_until: None, has_outlines: false }
    }

    /// Returns whether a scan may find anything else than the last one.
    pub(super) fn is_due(&mut self) -> bool {
        self.notifications.receive(&self.directory.filter)
            || self.valid_until.is_none_or(|until| until <= Instant::now())
            // No watch tells of a rename above the directory.
            || self.root != self.find_root()
    }

    fn find_root(&self) -> Option<(u64, u64)> {
        fs::metadata(self.shard.directory()).ok().map(|found| (found.dev(), found.ino()))
    }

    /// Lists the directory. Returns `None` if its files say nothing about the shard now.
    pub(super) fn scan(&mut self, known: &Known, problems: &mut Vec<Problem>) -> Option<Scan> {
        let root = self.find_root();
        self.valid_until = None;
        let mut scan = Scan::default();
        let (mut found, unreadable, mounts) = self.walk(&mut scan, problems)?;
        found.skipped.retain(|one| {
            let link = (one.why == SkipReason::Symlink).then(|| self.link(&one.path)).flatten();
            link.map(|link| scan.shapes.insert(one.path.clone(), link)).is_none()
        });
        let pause = (PAUSE_MIN + PAUSE_PER_FILE.mul_f64(found.files.len() as f64)).min(PAUSE_MAX);
        let filter = &self.directory.filter;
        let skipped = found.skipped.into_iter().filter(|one| match one.why {
            SkipReason::Special => filter.selects(&one.path),
            SkipReason::Symlink | SkipReason::Name => !filter.excludes(&one.path),
        });
        let skipped = skipped.map(|one| match one.why == SkipReason::Symlink && self.has_outlines {
            true => {
                (one.path, "it is a symbolic link that may leave the directory, or is not included".into())
            }
            false => (one.path, format!("it is {}", one.why)),
        });
        let unreadable: Vec<String> = unreadable.into_iter().filter(|path| !filter.excludes(path)).collect();
        // A failing disk or a lack of descriptors ends without a notification.
        let mut is_lasting = unreadable.is_empty();
        for (path, why) in
            skipped.chain(unreadable.into_iter().map(|path| (path, "it cannot be read".into())))
        {
            problems.push(not_registered(&why, EXCLUDE).at_path(&path));
            scan.opaque.insert(path);
        }
        found.files.retain(|file| filter.selects(&file.path) && !is_cut_file(&file.path));
        let mut filled = BTreeSet::new();
        filled.extend(found.files.iter().flat_map(|file| folders(&file.path)));
        scan.filled = filled.into_iter().map(str::to_owned).collect();
        let files = found.files.into_iter().filter(|file| !is_log_file(&file.path));
        scan.files = files.map(|file| (file.path, file.facts)).collect();
        is_lasting &= self.leave_growing(&mut scan, problems)? == 0;
        self.leave_displaced(&mut scan, (&mounts, known), problems)?;
        scan.shapes.retain(|path, _| !folders(path).chain([&**path]).any(|part| scan.opaque.contains(part)));
        is_lasting &= self.mounts.is_stored();
        // The node opens a directory that was removed and made again.
        if root.is_some()
            && self.root != root
            && self.shard.restore_missing_files(Vec::new(), BARRIER_TIMEOUT).wait().is_ok()
        {
            self.root = root;
        }
        // A write that the walk has seen must not count as one after the walk.
        self.notifications.receive(&self.directory.filter);
        scan.written = self.notifications.take_written();
        self.valid_until = Some(Instant::now() + if is_lasting { pause } else { PAUSE_MIN });
        Some(scan)
    }

    /// Returns a link that is selected, and stays inside of the directory both by its text and on this disk.
    fn link(&self, path: &str) -> Option<Shape> {
        let root = fs::canonicalize(self.shard.directory()).ok().filter(|_| self.has_outlines)?;
        let link = Shape::Link(fs::read_link(root.join(path)).ok()?.into_os_string().into_string().ok()?);
        let leaves = fs::canonicalize(root.join(path)).is_ok_and(|end| !end.starts_with(&root));
        (self.directory.filter.selects(path) && link.is_allowed_at(path) && !leaves).then_some(link)
    }

    /// Walks the directory, and watches its folders. Returns the entries, the unreadable paths, and the mount
    /// points. A missing directory counts as empty.
    fn walk(
        &mut self,
        scan: &mut Scan,
        problems: &mut Vec<Problem>,
    ) -> Option<(Walk, Vec<String>, MountPoints)> {
        let (mut mounts, had_gap) = (MountPoints::default(), self.notifications.gap().is_some());
        tracing::debug!(shard = self.shard.id().0, "reads the directory");
        self.notifications.begin_walk();
        let walked = walk_folders(self.shard.directory(), &mut |path, folder| {
            if path == CUTS_FOLDER || is_cut_file(path) {
                return;
            }
            if !path.is_empty()
                && self.directory.filter.selects(path)
                && let Ok(found) = folder.metadata()
            {
                scan.shapes.insert(path.to_owned(), Shape::Folder((found.mode() & 0o777) | 0o700));
            }
            if path.is_empty() || !self.directory.filter.excludes(path) {
                self.notifications.watch(path, folder);
                if let Err(error) = mounts.note(path, folder) {
                    tracing::debug!(%error, path, "the folder counts as one without a disk of its own");
                }
            }
        });
        self.notifications.end_walk();
        if let Some(why) = self.notifications.gap().filter(|_| !had_gap) {
            tracing::warn!(shard = self.shard.id().0, why, "the watched directory is read every second");
        }
        let (found, unreadable, modes) = match walked {
            Ok(found) => found,
            Err(error) => {
                let remedy = "mount its disk, create it, or let the node's user read it";
                problems.push(not_registered(&format!("the directory cannot be read: {error}"), remedy));
                (error.kind() == io::ErrorKind::NotFound).then(Default::default)?
            }
        };
        scan.modes = found.files.iter().map(|file| facts(file.facts)).zip(modes).collect();
        Some((found, unreadable, mounts))
    }

    /// Takes the paths of growing files out of a scan, and returns their number. Only a seal registers such a path. A
    /// file under it is a writer's, a former writer's, or a stranger, and says nothing about deletions.
    fn leave_growing(&self, scan: &mut Scan, problems: &mut Vec<Problem>) -> Option<usize> {
        let growing = self.shard.tails().wait();
        let growing = growing.map_err(|why| problems.push(nothing_registered(&why.into()))).ok()?;
        let before = scan.files.len();
        for tail in growing.tails {
            if scan.files.remove(&tail.path).is_none() {
                continue;
            }
            let remedy = format!(
                "let its engine seal it; if it is abandoned, run `ringway cluster remove-growing --shard {} PATH`",
                tail.shard
            );
            problems.push(not_registered("a growing file has the path", &remedy).at_path(&tail.path));
            scan.opaque.insert(tail.path);
        }
        Some(before - scan.files.len())
    }

    /// Takes the folders out of a scan that show another disk than the one of their registered files. Returns `None` if
    /// the directory itself does.
    fn leave_displaced(
        &mut self,
        scan: &mut Scan,
        (points, known): (&MountPoints, &Known),
        problems: &mut Vec<Problem>,
    ) -> Option<()> {
        let found = |path: &str, (bytes, _, modified): (u64, u64, i128)| {
            scan.files.get(path).is_some_and(|now| (now.bytes, now.modified) == (bytes, modified))
        };
        let displaced = self.mounts.displaced(points, |folder| {
            let selected = below(known, folder).filter(|(path, _)| self.directory.filter.selects(path));
            selected.map(|(path, was)| (path.as_str(), found(path, *was)))
        });
        if let Err(error) = self.mounts.store() {
            let message = format!(
                "cannot write {}, so a restart may take a folder without its disk for an emptied one: {error}",
                self.mounts.record().display()
            );
            problems.push(Problem::new(
                ProblemKind::RecordUnwritable,
                message,
                "repair the disk; the node tries again",
            ));
        }
        if displaced.iter().any(String::is_empty) {
            let why = "the directory is on another file system than its registered files were";
            problems.push(not_registered(why, "mount its disk, or restart the node to use this one"));
            return None;
        }
        let why = "the folder is not on the disk of its registered files, which stay on the other nodes";
        let remedy = format!(
            "mount that disk; to replicate the folder as it is now, stop the node and remove {}",
            self.mounts.record().display()
        );
        for folder in displaced {
            problems.push(not_registered(why, &remedy).at_path(&folder));
            scan.files.retain(|path, _| !folders(path).any(|above| above == folder));
            scan.opaque.insert(folder);
        }
        Some(())
    }
}

/// Returns the files below a folder. The path of the root is empty.
pub(super) fn below<'a>(
    known: &'a Known,
    folder: &str,
) -> impl Iterator<Item = (&'a String, &'a (u64, u64, i128))> + use<'a> {
    let prefix = if folder.is_empty() { String::new() } else { format!("{folder}/") };
    let from = known.range::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded));
    from.take_while(move |(path, _)| path.starts_with(&prefix))
}
