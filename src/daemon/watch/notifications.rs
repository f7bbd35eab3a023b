//! Tells whether a watched directory may have changed since its last walk (kernel-notes/notifications.md).
//!
//! A notification only says where to look. The file system decides what is replicated.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::mem::{self, MaybeUninit};
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::{Duration, Instant};

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use rustix::io::Errno;

use super::mount_table::MountTable;
use crate::flows::cuts::Changes;
use crate::flows::directory::path_filter::PathFilter;
use crate::state::growing_rules::is_log_file;

/// Types in statfs(2) of the file systems that only this host changes: ext4, XFS, btrfs, F2FS, bcachefs, ZFS, tmpfs and
/// overlayfs.
const LOCAL: [u32; 8] =
    [0xef53, 0x5846_5342, 0x9123_683e, 0xf2f5_2010, 0xca45_1a4e, 0x2fc1_2fc1, 0x0102_1994, 0x794c_7630];
/// Events that change what a walk finds. A write through a mapping shows only when the file is closed.
const EVENTS: WatchFlags = WatchFlags::CREATE
    .union(WatchFlags::DELETE)
    .union(WatchFlags::MOVE)
    .union(WatchFlags::MODIFY)
    .union(WatchFlags::CLOSE_WRITE)
    .union(WatchFlags::ATTRIB)
    .union(WatchFlags::EXCL_UNLINK);
/// Events by which a name comes into a folder.
const ARRIVAL: ReadFlags = ReadFlags::CREATE.union(ReadFlags::MOVED_TO);
/// Time after a write for which a file counts as open. No close follows a call that takes a path, such as truncate(2).
const OPEN_TIME: Duration = Duration::from_secs(3);
/// Most events that one call takes. A writer that never pauses would otherwise keep the call from ending.
const EVENTS_MAX: usize = 100_000;

/// Notifications of one directory tree.
#[derive(Default)]
pub(crate) struct Notifications {
    inotify: Option<OwnedFd>,
    mount_table: Option<MountTable>,
    /// Whether the caller has read the directory since the last events were taken.
    was_read: bool,
    /// Path of each watched folder, by the number of its watch.
    folders: BTreeMap<i32, String>,
    /// Watches of the previous walk that the present one has not come to yet.
    unvisited: BTreeSet<i32>,
    /// Reason why some changes send no notification.
    gap: Option<String>,
    /// Whether events were lost.
    has_overflow: bool,
    /// Changes since the last walk.
    changes: Changes,
    /// Files that were not closed since their last write, with the time of that write.
    open: BTreeMap<String, Instant>,
}

impl Notifications {
    /// Prepares a walk, which calls `watch` for each folder.
    pub(crate) fn begin_walk(&mut self) {
        (self.changes.is_unknown, self.changes.paths, self.gap) = (false, BTreeSet::new(), None);
        self.unvisited = self.folders.keys().copied().collect();
        if let Err(error) = self.open() {
            self.gap = Some(format!("notifications cannot be opened: {error}"));
        }
    }

    fn open(&mut self) -> io::Result<()> {
        if self.mount_table.is_none() {
            self.mount_table = Some(MountTable::open()?);
        }
        if self.inotify.is_none() {
            self.inotify = Some(match inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK) {
                // The kernel has one error for both limits, so a file that opens tells them apart.
                Err(Errno::MFILE) if File::open("/proc/self").is_ok() => {
                    return Err(io::Error::other("fs.inotify.max_user_instances is too low"));
                }
                opened => opened?,
            });
        }
        Ok(())
    }

    /// Watches a folder. The call has to come before the folder is listed, so that no change lies between the two.
    pub fn watch(&mut self, path: &str, folder: &File) {
        let Some(inotify) = &self.inotify else { return };
        self.was_read = true;
        if let Some(table) = self.mount_table.as_mut().filter(|_| path.is_empty()) {
            table.note(folder);
        }
        if !rustix::fs::fstatfs(folder).is_ok_and(|of| LOCAL.contains(&(of.f_type as u32))) {
            self.gap.get_or_insert_with(|| "other hosts may change its file system".to_owned());
        }
        match inotify::add_watch(inotify, format!("/proc/self/fd/{}", folder.as_raw_fd()), EVENTS) {
            Ok(number) => {
                self.unvisited.remove(&number);
                self.folders.insert(number, path.to_owned());
            }
            Err(Errno::NOSPC) => self.gap = Some("fs.inotify.max_user_watches is too low".to_owned()),
            Err(error) => self.gap = Some(format!("a folder cannot be watched: {error}")),
        }
    }

    /// Ends the watches of the folders that have left the tree.
    pub(crate) fn end_walk(&mut self) {
        let Some(inotify) = &self.inotify else { return };
        for number in mem::take(&mut self.unvisited) {
            self.folders.remove(&number);
            // The kernel has ended the watch of a removed folder already.
            let _ended = inotify::remove_watch(inotify, number);
        }
    }

    /// Returns the reason why some changes send no notification, as of the last walk.
    pub fn gap(&self) -> Option<&str> {
        self.gap.as_deref()
    }

    /// Takes the waiting events. Returns whether a walk may find anything else than the last one.
    pub fn receive(&mut self, filter: &PathFilter) -> bool {
        let (Some(inotify), Some(mount_table)) = (&self.inotify, &self.mount_table) else { return true };
        let changes = &mut self.changes;
        if [&changes.paths, &changes.written, &changes.arrived, &changes.closed]
            .iter()
            .any(|all| all.len() > EVENTS_MAX)
        {
            // No listing has taken these paths for a long time.
            *changes = Changes { is_unknown: true, ..Changes::default() };
            self.has_overflow = true;
        }
        self.open.retain(|_, written| written.elapsed() < OPEN_TIME);
        changes.is_unknown |= mount_table.is_changed(mem::take(&mut self.was_read));
        let mut buffer = [MaybeUninit::uninit(); 16 << 10];
        let mut reader = inotify::Reader::new(inotify, &mut buffer);
        for count in 0.. {
            if count >= EVENTS_MAX && reader.is_buffer_empty() {
                changes.is_unknown = true;
                break;
            }
            let event = match reader.next() {
                Ok(event) => event,
                Err(error) => {
                    changes.is_unknown |= error != Errno::AGAIN;
                    break;
                }
            };
            let folder = self.folders.get(&event.wd());
            let flags = event.events();
            self.has_overflow |= flags.contains(ReadFlags::QUEUE_OVERFLOW);
            let Some((folder, Ok(name))) = folder.zip(event.file_name().map(|name| name.to_str())) else {
                // The folder above reports the events of a folder itself. Others are an overflow of the queue, events
                // of the root, and names that are no text.
                changes.is_unknown |= event.file_name().is_some() || folder.is_none_or(String::is_empty);
                if flags.contains(ReadFlags::IGNORED) {
                    self.folders.remove(&event.wd());
                }
                continue;
            };
            let path = if folder.is_empty() { name.to_owned() } else { format!("{folder}/{name}") };
            let (is_wanted, is_written) = match flags.intersects(ReadFlags::MODIFY | ReadFlags::CLOSE_WRITE) {
                true => (filter.selects(&path) && !is_log_file(&path), flags.contains(ReadFlags::MODIFY)),
                false => {
                    (!filter.excludes(&path), flags.contains(ReadFlags::ISDIR) && flags.intersects(ARRIVAL))
                }
            };
            if is_wanted {
                if flags.contains(ReadFlags::MODIFY) {
                    self.open.insert(path.clone(), Instant::now());
                } else if !flags.contains(ReadFlags::ATTRIB) {
                    self.open.remove(&path);
                }
                changes.written.extend(is_written.then(|| path.clone()));
                changes.arrived.extend((flags.intersects(ARRIVAL) && !is_written).then(|| path.clone()));
                changes.closed.extend(flags.contains(ReadFlags::CLOSE_WRITE).then(|| path.clone()));
                changes.paths.insert(path);
            }
        }
        self.is_changed() || self.gap.is_some()
    }

    /// Returns whether the received events have outdated the last walk.
    pub(crate) fn is_changed(&self) -> bool {
        self.changes.is_unknown || !self.changes.paths.is_empty()
    }

    /// Returns whether a process has just written to a file, and has not closed it.
    pub fn is_open(&self, path: &str) -> bool {
        self.open.contains_key(path)
    }

    /// Returns whether events were lost since the last call.
    pub(crate) fn take_overflow(&mut self) -> bool {
        mem::take(&mut self.has_overflow)
    }

    /// Returns the descriptor that is readable while events wait.
    pub fn queue(&self) -> Option<&OwnedFd> {
        self.inotify.as_ref()
    }

    /// Takes the received changes, for a caller that reads only these paths again.
    pub(crate) fn take_changes(&mut self) -> Changes {
        self.changes.is_unknown |= self.gap.is_some();
        self.was_read |= self.is_changed();
        mem::take(&mut self.changes)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    type Change<'a> = &'a dyn Fn() -> io::Result<()>;

    /// Walks until the tree is quiet. Other tests may change the table of mounts meanwhile.
    fn settle(notifications: &mut Notifications, root: &Path, filter: &PathFilter) {
        for _ in 0..100 {
            notifications.begin_walk();
            for path in ["", "a", "a/b", "c", "c/b"] {
                File::open(root.join(path)).iter().for_each(|folder| notifications.watch(path, folder));
            }
            notifications.end_walk();
            if !notifications.receive(filter) {
                notifications.take_changes();
                return;
            }
        }
        panic!("an idle tree keeps changing: {:?}", notifications.gap());
    }

    #[test]
    fn each_kind_of_change_asks_for_a_walk_and_a_write_names_its_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let root = dir.path().join("root");
        let outside = dir.path().join("outside");
        fs::create_dir(&root).expect("made");
        let mut notifications = Notifications::default();
        let filter = PathFilter::new(&[], &[]).expect("no pattern");
        let read_only = |path: &Path| {
            let mut permissions = fs::metadata(path)?.permissions();
            permissions.set_readonly(true);
            fs::set_permissions(path, permissions)
        };
        let changes: [(Change<'_>, &[&str]); 8] = [
            (&|| fs::create_dir_all(root.join("a/b")), &["a"]),
            (&|| fs::write(root.join("a/b/file"), "1"), &["a/b/file"]),
            (&|| fs::rename(root.join("a"), root.join("c")), &["c"]),
            (&|| fs::write(root.join("c/b/file"), "2"), &["c/b/file"]),
            (&|| read_only(&root.join("c/b/file")), &[]),
            (&|| fs::hard_link(root.join("c/b/file"), root.join("second")), &[]),
            (&|| fs::remove_file(root.join("second")), &[]),
            (&|| fs::rename(root.join("c"), &outside), &[]),
        ];
        for (number, (change, written)) in changes.into_iter().enumerate() {
            settle(&mut notifications, &root, &filter);
            change().expect("changed");
            assert!(notifications.receive(&filter), "change {number}");
            assert!(notifications.receive(&filter), "change {number} counts until a walk");
            assert_eq!(Vec::from_iter(notifications.take_changes().written), written, "change {number}");
        }
        settle(&mut notifications, &root, &filter);
        assert_eq!(
            Vec::from_iter(notifications.folders.values()),
            [""],
            "folders that have left are not watched"
        );
    }

    #[test]
    fn an_overflow_of_the_queue_asks_for_a_walk() {
        let dir = tempfile::tempdir().expect("a directory");
        let filter = PathFilter::new(&[], &["*.tmp".to_owned()]).expect("a pattern");
        let mut notifications = Notifications::default();
        settle(&mut notifications, dir.path(), &filter);
        let length = fs::read_to_string("/proc/sys/fs/inotify/max_queued_events").expect("readable");
        let files = ["a.tmp", "b.tmp"].map(|name| File::create(dir.path().join(name)).expect("made"));
        for _ in 0..length.trim().parse::<u32>().expect("a number").div_ceil(2) {
            files.iter().for_each(|file| file.set_len(0).expect("cut"));
        }
        fs::write(dir.path().join("unnoticed"), "x").expect("written");
        assert!(notifications.receive(&filter));
        assert_eq!(notifications.take_changes().written, BTreeSet::new(), "the event of the write is lost");
        assert!(notifications.take_overflow() && !notifications.take_overflow());
    }

    #[test]
    fn a_file_system_that_is_not_known_to_be_local_always_asks_for_a_walk() {
        let mut notifications = Notifications::default();
        notifications.begin_walk();
        notifications.watch("", &File::open("/proc/sys/fs/inotify").expect("readable"));
        notifications.end_walk();
        assert!(
            notifications.gap().is_some()
                && notifications.receive(&PathFilter::new(&[], &[]).expect("no pattern"))
        );
    }
}
