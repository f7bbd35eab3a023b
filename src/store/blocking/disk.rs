//! Calls of a file system that the blocking landing needs. Only the flushes make anything durable.
//!
//! Each trait extends the one before it, so a disk implements only the calls that its users make.

use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use crate::base::error::{Classified, ErrorKind, convertible};
use crate::store::segment::Attributes;
use crate::uring::Errno;

/// Fate of a file that has the final name already.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Existing {
    /// The new file takes its name.
    Replace,
    /// The file stays, and the rename fails with `AlreadyExists`.
    Keep,
}

/// Error of a call, with the path that it is about.
#[derive(Debug, thiserror::Error)]
#[error("{path}: {error}")]
pub struct PathError {
    /// Path of the file or folder. It is empty if the disk names none.
    pub path: PathBuf,
    /// Reason.
    #[source]
    pub error: io::Error,
}

impl Classified for PathError {
    fn kind(&self) -> ErrorKind {
        ErrorKind::of_io(&self.error)
    }

    fn errno(&self) -> Option<i32> {
        Errno::behind(self).map(|errno| errno.0)
    }
}

convertible!(PathError);

/// Entry of a folder.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FoundEntry {
    /// A regular file.
    File,
    /// A folder.
    Folder,
    /// A symbolic link, with its target.
    Link(PathBuf),
    /// A FIFO, socket or device.
    Special,
}

/// Disk that makes staged files durable under their final names.
pub trait NamingDisk {
    /// Handle of a file.
    type File;

    /// Flushes the content and the attributes of files, together where that is cheaper. Returns the result of each.
    fn flush_files(&mut self, files: &[&Self::File]) -> Vec<io::Result<()>>;
    /// Gives a staged file its final name.
    fn rename(&mut self, temporary: &Path, path: &Path, existing: Existing) -> io::Result<()>;
    /// Flushes the names in folders, whose paths are in ascending order.
    fn flush_folders(&mut self, folders: &[&Path]) -> Result<(), PathError>;
}

/// Disk on which the landing also creates and removes the staged files. Each of them keeps a clone for its removal.
pub trait StagingDisk: NamingDisk + Clone {
    /// Creates an empty file. Fails with `AlreadyExists` if the name is taken, also by a link.
    fn create(&mut self, path: &Path, mode: u32) -> io::Result<Self::File>;
    /// Creates a folder and those above it, unless they exist.
    fn have_folders(&mut self, path: &Path) -> io::Result<()>;
    /// Returns the names in a folder.
    fn list(&mut self, folder: &Path) -> io::Result<Vec<OsString>>;
    /// Returns whether a running process still needs a staged file, if the disk can tell.
    fn is_in_use(&self, _path: &Path) -> bool {
        false
    }
    /// Removes a name of a file.
    fn remove(&mut self, path: &Path) -> io::Result<()>;
}

/// Disk that reaches any file by its path.
pub trait PathDisk: StagingDisk<File: Read + Write> {
    /// Creates a file without a name, if the file system can give it one later.
    fn create_unnamed(&mut self, folder: &Path, mode: u32) -> Option<Self::File>;
    /// Gives such a file its first name.
    fn link(&mut self, file: &Self::File, path: &Path) -> io::Result<()>;
    /// Returns the entry at a path, without following a link there.
    fn find(&self, path: &Path) -> io::Result<Option<FoundEntry>>;
    /// Opens a regular file for reading.
    fn open_file(&mut self, path: &Path) -> io::Result<Self::File>;
    /// Opens a folder, for its attributes and its flush.
    fn open_folder(&mut self, path: &Path) -> io::Result<Self::File>;
    /// Sets the mode and the time of a file or a folder.
    fn set_attributes(&mut self, file: &Self::File, attributes: Attributes) -> io::Result<()>;
    /// Creates a symbolic link.
    fn symlink(&mut self, target: &str, path: &Path) -> io::Result<()>;
    /// Removes an empty folder.
    fn remove_folder(&mut self, path: &Path) -> io::Result<()>;
    /// Returns whether one flush can cover the whole file system, and reports the failed writes of closed files.
    fn has_whole_flush(&self) -> bool;
    /// Flushes the whole file system. Returns false if the disk has no such flush, or the host refuses it.
    fn flush_whole(&mut self) -> io::Result<bool>;
}

impl PathError {
    /// Returns a function that adds a path to an error.
    pub fn at(path: &Path) -> impl Fn(io::Error) -> Self + Copy {
        move |error| Self { path: path.to_owned(), error }
    }
}
