//! File system, clock and notifications of the host, as the cuts use them. The daemon and the simulator each have one.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::Path;

use super::files::present;
use crate::base::ids::Nanos;
use crate::flows::directory::path_filter::PathFilter;

/// Fewest files that share a call of the core, or the rename of their folder. Either has a cost of its own, and a small
/// cut would often ask for pieces that are still on their way.
const MANY: usize = 32;

/// Path below one of the two folders of a shard. The empty path is the folder itself. No call follows a link in it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum At<'a> {
    /// Path in the shard's directory.
    Directory(&'a str),
    /// Path in the shard's `.ringway`, which is on the same file system.
    Private(&'a str),
}

/// Kind of an entry of a folder.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Kind {
    /// A regular file.
    File,
    /// A folder.
    Folder {
        /// Whether a file system is mounted on the folder.
        is_mount: bool,
    },
    /// A symbolic link, with its target.
    Link(Box<[u8]>),
    /// A FIFO, socket or device.
    Special,
}

/// Metadata of an entry of a folder.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Stat {
    /// Kind of the entry.
    pub kind: Kind,
    /// Number of the inode.
    pub inode: u64,
    /// Size in bytes.
    pub bytes: u64,
    /// Time of the last modification, in nanoseconds since 1970.
    pub modified: i128,
    /// Bits of the permissions, at most 0o777.
    pub mode: u32,
}

/// Processes that have a file open or mapped for writing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Writers {
    /// There is none.
    None,
    /// There is at least one.
    Some,
    /// The kernel does not tell.
    Unknown,
}

/// Error of a call, after the path that it is about.
pub(super) type PathError<'a> = (&'a str, io::Error);

/// Blocking calls of a file system. Only the flushes make anything durable. Each call fails as its system call does.
pub trait Disk {
    /// Regular file that is open for reading.
    type File;

    /// Returns the metadata of a path.
    fn stat(&mut self, at: At<'_>) -> io::Result<Stat>;
    /// Returns the metadata of a path with the time of its inode's last change, if the disk keeps that.
    fn stat_with_change(&mut self, at: At<'_>) -> io::Result<(Stat, Option<i128>)> {
        Ok((self.stat(at)?, None))
    }
    /// Returns whether the disk keeps that time, which no program can set back.
    fn keeps_changes(&self) -> bool {
        false
    }
    /// Returns the number of names that an open file has.
    fn name_count(&mut self, _file: &Self::File) -> io::Result<u64> {
        Ok(1)
    }
    /// Returns whether an open file has writers.
    fn writers(&mut self, _file: &Self::File) -> Writers {
        Writers::None
    }
    /// Flushes the mapped pages of a file. Returns whether the next write through a mapping changes the file's time.
    fn flush_mappings(&mut self, _file: &Self::File) -> io::Result<bool> {
        Ok(true)
    }
    /// Returns the names in a folder.
    fn list(&mut self, at: At<'_>) -> io::Result<Vec<Vec<u8>>>;
    /// Opens a regular file.
    fn open(&mut self, at: At<'_>) -> io::Result<(Self::File, Stat)>;
    /// Opens a file of the shard's store by its whole path.
    fn open_stored(&mut self, path: &Path) -> io::Result<(Self::File, Stat)>;
    /// Returns the metadata of an open file, which may have lost its name.
    fn stat_file(&mut self, file: &Self::File) -> io::Result<Stat>;
    /// Reads a range. Fails with `UnexpectedEof` if the file is shorter.
    fn read(&mut self, file: &Self::File, range: Range<u64>) -> io::Result<Vec<u8>>;
    /// Appends bytes to a file, and creates it if there is none.
    fn append(&mut self, at: At<'_>, bytes: &[u8]) -> io::Result<()>;
    /// Gives an open file a further name.
    fn link(&mut self, file: &Self::File, to: At<'_>) -> io::Result<()>;
    /// Gives a file a further name. The caller checks afterwards what has got it.
    fn link_path(&mut self, from: At<'_>, to: At<'_>) -> io::Result<()> {
        let (file, _) = self.open(from)?;
        self.link(&file, to)
    }
    /// Creates a symbolic link.
    fn symlink(&mut self, target: &str, at: At<'_>) -> io::Result<()>;
    /// Creates one folder.
    fn make_folder(&mut self, at: At<'_>) -> io::Result<()>;
    /// Sets mode and time of a file or a folder, and the configured owner.
    fn set_attributes(&mut self, at: At<'_>, mode: u32, modified: i128) -> io::Result<()>;
    /// Renames a path, and replaces a file that has the new name.
    fn rename(&mut self, from: At<'_>, to: At<'_>) -> io::Result<()>;
    /// Removes a file, a link or an empty folder.
    fn remove(&mut self, at: At<'_>) -> io::Result<()>;
    /// Flushes a file or a folder.
    fn sync(&mut self, at: At<'_>) -> io::Result<()>;
    /// Flushes the files and folders of the directory that still exist at these paths, in any order. An error has
    /// its path, which is empty if the disk names none.
    fn sync_all<'a>(&mut self, paths: &'a [String]) -> Result<(), PathError<'a>> {
        sync_one_by_one(self, paths)
    }
    /// Begins or ends a pass over many files. In a pass, a call may reach a folder that another process has moved since
    /// an earlier call. So a pass waits for nothing, and begins after the changes were taken that it has to see. The
    /// beginning of a pass ends the one before.
    fn keep_folders(&mut self, _keeps: bool) {}
    /// Returns the number of files from which on they share their steps.
    fn many(&self) -> usize {
        MANY
    }
    /// Returns whether `set_attributes` also sets an owner.
    fn has_owner(&self) -> bool {
        false
    }
    /// Returns whether two folders pass the same properties on to new entries (kernel-notes/inheritance.md).
    fn pass_on_alike(&mut self, _one: At<'_>, _other: At<'_>) -> bool {
        true
    }
    /// Sets space aside for a full disk, if there is room.
    fn fill_ballast(&mut self) {}
    /// Says whether `append` may use that space.
    fn use_ballast(&mut self, _is_used: bool) {}
}

/// Implements `Disk::sync_all` with one flush for each path.
pub(super) fn sync_one_by_one<'a>(
    disk: &mut (impl Disk + ?Sized),
    paths: &'a [String],
) -> Result<(), PathError<'a>> {
    for path in paths {
        present(disk.sync(At::Directory(path))).map_err(|error| (path.as_str(), error))?;
    }
    Ok(())
}

/// Changes of a directory since the last question.
#[derive(Default, Debug)]
pub struct Changes {
    /// Whether anything may have changed, so that the whole directory has to be read.
    pub is_unknown: bool,
    /// Paths that were created, removed, renamed, written to, or given other metadata.
    pub paths: BTreeSet<String>,
    /// Files that were written to, and folders that were created or renamed.
    pub written: BTreeSet<String>,
    /// Files that were created or renamed. Only a watcher needs these.
    pub arrived: BTreeSet<String>,
    /// Files that a writer has closed. Only a keeper needs these.
    pub closed: BTreeSet<String>,
}

/// Directory with its notifications.
pub trait Source {
    /// File system of the directory.
    type Disk: Disk;

    /// Returns the file system.
    fn disk(&mut self) -> &mut Self::Disk;
    /// Asks for the changes of a folder from now on. The call comes before the folder is listed.
    fn watch(&mut self, folder: &str);
    /// Takes the changes, with every one whose system call has returned.
    fn take_changes(&mut self, filter: &PathFilter) -> Changes;
}

/// Surroundings of one shard's directory.
pub trait Host: Source {
    /// Returns whether `take_changes` has anything. Changes of paths that the filter excludes need not count.
    fn has_changes(&mut self, filter: &PathFilter) -> bool;
    /// Returns whether a process has just written to a file and has not closed it, if the host can tell.
    fn is_open(&self, _path: &str) -> bool {
        false
    }
    /// Returns whether a process of an engine that `ringway run` has started still exists.
    fn has_engine(&mut self) -> bool;
    /// Returns the time of a clock that never goes back.
    fn now(&self) -> Nanos;
    /// Returns the nanoseconds since 1970.
    fn wall(&self) -> i128;
    /// Returns the time of the host's start in nanoseconds since 1970, if the host can tell.
    fn booted(&self) -> Option<i128> {
        None
    }
    /// Returns a random number.
    fn random(&mut self) -> u64;
    /// Asks the host to poll the keeper again at this time, or with `on_change` when the directory changes before it.
    fn wake_at(&mut self, time: Nanos, on_change: bool);
}
