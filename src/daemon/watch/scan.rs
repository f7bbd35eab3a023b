//! Lists a watched directory, and tells when that is worth doing again. Whatever a listing leaves out is a problem.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, mem};

use super::BARRIER_TIMEOUT;
use super::deletions::Directory;
use super::mounts::{MountPoints, Mounts};
use super::notifications::Notifications;
use super::problems::{EXCLUDE, not_registered, nothing_registered};
use crate::base::problems::{Action, Problem, ProblemKind, advice};
use crate::flows::cuts::{At, Changes, Kind, Listing, LocalDisk, Source, Stat};
use crate::flows::directory::path_filter::PathFilter;
use crate::flows::directory::walk::Facts;
use crate::handles::shard::Shard;
use crate::state::growing_rules::is_log_file;
use crate::store::blocking::outline::Shape;
use crate::store::blocking::paths::{entries_below, folders, with_folders};
use crate::store::segment::FolderModes;

/// Interval between two walks of an idle directory. These walks find the changes that send no notification.
const WALK_INTERVAL_MIN: Duration = Duration::from_secs(10);
/// Further interval for each file, which is some hundred times the cost of its check.
const WALK_INTERVAL_PER_FILE: Duration = Duration::from_millis(8);
const WALK_INTERVAL_MAX: Duration = Duration::from_secs(1800);

/// Size, inode and modification time of each file, as of its registration or its arrival.
pub(super) type Known = BTreeMap<String, (u64, u64, i128)>;
/// Permission bits of files, by size, inode and time.
pub(super) type Modes = BTreeMap<(u64, u64, i128), u32>;

/// Files of the directory at one check.
#[derive(Default)]
pub(super) struct Scan {
    /// Files that the filter selects.
    pub(super) files: BTreeMap<String, Facts>,
    /// Files that were written to since the previous scan, whatever their size and time say.
    pub(super) written: BTreeSet<String>,
    /// Files that were created or renamed since then.
    pub(super) arrived: BTreeSet<String>,
    /// Permission bits of the files.
    pub(super) modes: Modes,
    /// Permission bits of the folders.
    pub(super) folder_modes: BTreeMap<String, u32>,
    /// Whether notifications were lost since the previous scan.
    pub(super) has_overflow: bool,
    /// First entry with content that the scan lacks.
    pub(super) lacking: Option<String>,
    /// Folders and links that an outline can have.
    pub(super) shapes: BTreeMap<String, Shape>,
    /// Folders with a selected file below them.
    pub(super) filled: BTreeSet<String>,
    /// Entries whose content is unknown: other links, growing files, displaced folders, and unreadable entries.
    opaque: BTreeSet<String>,
}

impl Scan {
    /// Returns the modes of the folders above a file.
    pub(super) fn modes_above(&self, path: &str) -> Option<FolderModes> {
        FolderModes::new(folders(path).map(|folder| self.folder_modes.get(folder).copied().unwrap_or(0o700)))
    }

    /// Returns the names of the selected files and folders at the top.
    pub(super) fn top_names(&self) -> Vec<&str> {
        let paths = self.files.keys().chain(self.shapes.keys()).chain(&self.filled);
        paths.map(String::as_str).filter(|path| !path.contains('/')).collect()
    }

    /// Returns whether the scan shows that no file has the path.
    pub(super) fn lacks(&self, path: &str) -> bool {
        !self.files.contains_key(path) && !with_folders(path).any(|part| self.opaque.contains(part))
    }
}

/// Source of the scans of one directory.
pub(super) struct Scanner {
    shard: Shard,
    directory: Arc<Directory>,
    source: WatchedSource,
    listing: Listing,
    mounts: Mounts,
    /// Device and inode of the directory that the node has open.
    root: Option<(u64, u64)>,
    /// Time of the last walk, and the interval until the next one.
    walked: Option<(Instant, Duration)>,
    /// Whether the last scan holds until then, unless a notification comes.
    is_valid: bool,
}

impl Scanner {
    /// Creates a scanner that keeps the mount points of the directory in the file `record`.
    pub(super) fn new(shard: Shard, directory: Arc<Directory>, record: PathBuf) -> Self {
        let source = WatchedSource {
            shard: shard.id().0,
            disk: LocalDisk::new(shard.directory(), (None, None)),
            notifications: Notifications::default(),
            must_walk: true,
            has_walked: false,
            has_overflow: false,
            written: BTreeSet::new(),
            arrived: BTreeSet::new(),
        };
        let listing = Listing::default();
        let mounts = Mounts::open(record);
        Self { shard, directory, source, listing, mounts, root: None, walked: None, is_valid: false }
    }

    /// Returns whether a scan may find anything else than the last one.
    pub(super) fn is_due(&mut self) -> bool {
        self.source.notifications.receive(self.directory.rules.filter()) || !self.is_valid || self.must_walk()
    }

    /// Makes the next scan read the whole directory, which finds the writes without a notification.
    pub(super) fn walk_next(&mut self) {
        self.walked = None;
    }

    fn must_walk(&self) -> bool {
        // No watch tells of a rename above the directory.
        self.walked.is_none_or(|(at, interval)| at.elapsed() >= interval) || self.root != self.find_root()
    }

    fn find_root(&self) -> Option<(u64, u64)> {
        fs::metadata(self.shard.directory()).ok().map(|found| (found.dev(), found.ino()))
    }

    /// Lists the directory. Returns `None` if its files say nothing about the shard now.
    pub(super) fn scan(&mut self, known: &Known, problems: &mut Vec<Problem>) -> Option<Scan> {
        let root = self.find_root();
        self.is_valid = false;
        self.refresh(root.is_some(), problems)?;
        let (mut scan, mounts) = self.read_listing(problems);
        // A failing disk or a lack of descriptors ends without a notification.
        let mut is_lasting = !self.listing.has_unreadable();
        is_lasting &= self.leave_growing(&mut scan, problems)? == 0;
        self.leave_displaced(&mut scan, &mounts, known, problems)?;
        scan.shapes.retain(|path, _| !with_folders(path).any(|part| scan.opaque.contains(part)));
        is_lasting &= self.mounts.is_stored();
        // The node opens a directory that was removed and made again.
        if root.is_some()
            && self.root != root
            && self.shard.admin().restore_missing_files(Vec::new(), BARRIER_TIMEOUT).wait().is_ok()
        {
            self.root = root;
        }
        (scan.written, scan.arrived) =
            (mem::take(&mut self.source.written), mem::take(&mut self.source.arrived));
        scan.has_overflow = mem::take(&mut self.source.has_overflow);
        let interval = (WALK_INTERVAL_MIN + WALK_INTERVAL_PER_FILE.mul_f64(scan.files.len() as f64))
            .min(WALK_INTERVAL_MAX);
        let walked = self.walked.map(|(at, _)| at).filter(|_| !mem::take(&mut self.source.has_walked));
        self.walked = Some((
            walked.unwrap_or_else(Instant::now),
            if is_lasting { interval } else { WALK_INTERVAL_MIN },
        ));
        self.is_valid = true;
        Some(scan)
    }

    /// Brings the listing up to date. A missing directory counts as empty.
    fn refresh(&mut self, exists: bool, problems: &mut Vec<Problem>) -> Option<()> {
        let had_gap = self.source.notifications.gap().is_some();
        self.source.must_walk = self.must_walk();
        let refreshed = self.listing.refresh(&mut self.source, &self.directory.rules);
        self.source.notifications.end_walk();
        if let Some(why) = self.source.notifications.gap().filter(|_| !had_gap) {
            tracing::warn!(shard = self.shard.id().0, why, "the watched directory is read every second");
        }
        if let Some(why) =
            refreshed.as_ref().err().map(String::as_str).or((!exists).then_some("it does not exist"))
        {
            let remedy = "mount its disk, create it, or let the node's user read it";
            problems.push(not_registered(&format!("the directory cannot be read: {why}"), remedy));
        }
        refreshed.ok()
    }

    /// Returns the entries of the listing, and its mount points.
    fn read_listing(&self, problems: &mut Vec<Problem>) -> (Scan, MountPoints) {
        let lacking = self.listing.lacking().next().map(|(path, _)| path.clone());
        let mut scan = Scan { lacking, ..Scan::default() };
        let mut mounts = MountPoints::default();
        let mut filled = BTreeSet::new();
        let mut left_out = Vec::from_iter(self.listing.skipped());
        let mut points = vec![""];
        for (path, &Stat { ref kind, bytes, inode, modified, mode }) in self.listing.entries() {
            let shape = match kind {
                Kind::File => {
                    filled.extend(folders(path));
                    if !is_log_file(path) {
                        scan.modes.insert((bytes, inode, modified), mode);
                        scan.files.insert(path.clone(), Facts { bytes, inode, modified });
                    }
                    None
                }
                Kind::Folder { is_mount } => {
                    scan.folder_modes.insert(path.clone(), mode);
                    points.extend(is_mount.then_some(path.as_str()));
                    self.directory.rules.filter().selects(path).then_some(Shape::Folder(mode | 0o700))
                }
                Kind::Link(_) | Kind::Special => self.link(path).or_else(|| {
                    let why = "it is a symbolic link that may leave the directory, or is not included";
                    left_out.push((path, path.clone(), why));
                    None
                }),
            };
            scan.shapes.extend(shape.map(|shape| (path.clone(), shape)));
        }
        scan.filled = filled.into_iter().map(str::to_owned).collect();
        for (path, shown, why) in left_out {
            problems.push(not_registered(why, EXCLUDE).at_path(shown));
            scan.opaque.insert(path.to_owned());
        }
        for path in points {
            if let Err(error) = self
                .source
                .disk
                .open_folder(At::Directory(path))
                .and_then(|folder| mounts.note(path, &folder))
            {
                tracing::debug!(%error, path, "the folder counts as one without a disk of its own");
            }
        }
        (scan, mounts)
    }

    /// Returns a link that is selected, and stays inside of the directory both by its text and on this disk.
    fn link(&self, path: &str) -> Option<Shape> {
        let root = fs::canonicalize(self.shard.directory()).ok()?;
        let link = Shape::Link(fs::read_link(root.join(path)).ok()?.into_os_string().into_string().ok()?);
        let leaves = fs::canonicalize(root.join(path)).is_ok_and(|end| !end.starts_with(&root));
        (self.directory.rules.filter().selects(path) && link.is_allowed_at(path) && !leaves).then_some(link)
    }

    /// Takes the paths of growing files out of a scan, and returns their number. Only a seal registers such a path. A
    /// file under it is a writer's, a former writer's, or a stranger, and says nothing about deletions.
    fn leave_growing(&self, scan: &mut Scan, problems: &mut Vec<Problem>) -> Option<usize> {
        let growing = self.shard.admin().tails().wait();
        let growing = growing.map_err(|why| problems.push(nothing_registered(&why.into()))).ok()?;
        let before = scan.files.len();
        for tail in growing.tails {
            if scan.files.remove(&tail.path).is_none() {
                continue;
            }
            let remedy = advice!("let its engine seal it; if it is abandoned, run {}", Action::RemoveTail);
            problems.push(not_registered("a growing file has the path", remedy).at_path(&tail.path));
            scan.opaque.insert(tail.path);
        }
        Some(before - scan.files.len())
    }

    /// Takes the folders out of a scan that show another disk than the one of their registered files. Returns `None` if
    /// the directory itself does.
    fn leave_displaced(
        &mut self,
        scan: &mut Scan,
        points: &MountPoints,
        known: &Known,
        problems: &mut Vec<Problem>,
    ) -> Option<()> {
        let found = |path: &str, (bytes, _, modified): (u64, u64, i128)| {
            scan.files.get(path).is_some_and(|now| (now.bytes, now.modified) == (bytes, modified))
        };
        let displaced = self.mounts.displaced(points, |folder| {
            let selected =
                entries_below(known, folder).filter(|(path, _)| self.directory.rules.filter().selects(path));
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
            problems.push(not_registered(why, remedy.as_str()).at_path(&folder));
            scan.files.retain(|path, _| !folders(path).any(|above| above == folder));
            scan.lacking.get_or_insert_with(|| folder.clone());
            scan.opaque.insert(folder);
        }
        Some(())
    }
}

/// Returns the entry of a file in `Known`.
pub(super) fn facts(of: Facts) -> (u64, u64, i128) {
    (of.bytes, of.inode, of.modified)
}

/// Returns the time of the last change of a file's content or metadata, in nanoseconds since 1970.
pub(super) fn changed_at(shard: &Shard, path: &str) -> Option<i128> {
    let found = fs::symlink_metadata(shard.directory().join(path)).ok()?;
    Some(i128::from(found.ctime()) * 1_000_000_000 + i128::from(found.ctime_nsec()))
}

/// Watched directory with its notifications, as a listing reads it.
struct WatchedSource {
    shard: u32,
    disk: LocalDisk,
    notifications: Notifications,
    /// Whether the next scan has to read the whole directory, and whether one has done so.
    must_walk: bool,
    has_walked: bool,
    /// Whether notifications were lost since this was last cleared.
    has_overflow: bool,
    /// Files that were written to since these were last taken, and those that have got their names.
    written: BTreeSet<String>,
    arrived: BTreeSet<String>,
}

impl Source for WatchedSource {
    type Disk = LocalDisk;

    fn disk(&mut self) -> &mut LocalDisk {
        &mut self.disk
    }

    fn watch(&mut self, folder: &str) {
        if folder.is_empty() {
            tracing::debug!(shard = self.shard, "reads the directory");
            self.notifications.begin_walk();
            self.has_walked = true;
        }
        // The listing reports a folder that cannot be opened.
        if let Ok(opened) = self.disk.open_folder(At::Directory(folder)) {
            self.notifications.watch(folder, &opened);
        }
    }

    fn take_changes(&mut self, filter: &PathFilter) -> Changes {
        self.notifications.receive(filter);
        let mut changes = self.notifications.take_changes();
        self.has_overflow |= self.notifications.take_overflow();
        changes.is_unknown |= mem::take(&mut self.must_walk);
        self.written.extend(changes.written.iter().cloned());
        self.arrived.extend(changes.arrived.iter().cloned());
        changes
    }
}
