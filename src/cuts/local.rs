//! File system of this host, by blocking system calls.

use std::ffi::CString;
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::{FileExt, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{
    self, AtFlags, CWD, Dir, FileType, Mode, OFlags, StatxAttributes, StatxFlags, Timespec, Timestamps,
};
use rustix::io::Errno;

use super::ballast;
use super::host::{At, Disk, Kind, Stat};
use crate::host::paths::split;
use crate::root::layout::beside;
use crate::segment::PRIVATE_FOLDER;
use crate::uring::{DESCRIPTORS, Owner};

const NANOS_PER_SECOND: i128 = 1_000_000_000;

/// Directory of a shard, with its private folder.
#[derive(Debug)]
pub struct LocalDisk {
    directory: PathBuf,
    private: PathBuf,
    /// User and group of the files that get attributes.
    owner: Owner,
    uses_ballast: bool,
}

impl LocalDisk {
    /// Describes a directory. Each call opens it anew, so that it may be removed and made again.
    #[must_use]
    pub fn new(directory: &Path, owner: Owner) -> Self {
        Self {
            directory: directory.to_owned(),
            private: beside(directory).join(PRIVATE_FOLDER),
            owner,
            uses_ballast: false,
        }
    }

    /// Returns the path of the private folder.
    #[must_use]
    pub fn private(&self) -> &Path {
        &self.private
    }

    /// Opens a folder for reading.
    ///
    /// # Errors
    /// There is no such folder, or a part of the path is a link.
    pub fn open_folder(&self, at: At<'_>) -> io::Result<File> {
        self.open_with(at, OFlags::DIRECTORY)
    }

    fn split<'a>(&self, at: At<'a>) -> (&Path, &'a str) {
        match at {
            At::Directory(path) => (&self.directory, path),
            At::Private(path) => (&self.private, path),
        }
    }

    /// Returns the folder of a path, and the name in it.
    fn resolve<'a>(&self, at: At<'a>) -> io::Result<(OwnedFd, &'a str)> {
        let ((top, path), flags) = (self.split(at), OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC);
        let (above, name) = split(path);
        let mut folder = fs::open(top, flags, Mode::empty())?;
        for name in above.split('/').filter(|name| !name.is_empty()) {
            folder = fs::openat(&folder, name, flags | OFlags::NOFOLLOW, Mode::empty())?;
        }
        Ok((folder, if name.is_empty() { "." } else { name }))
    }

    fn open_with(&self, at: At<'_>, flags: OFlags) -> io::Result<File> {
        let (folder, name) = self.resolve(at)?;
        let flags = flags | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        match fs::openat(folder, name, flags, Mode::RUSR | Mode::WUSR) {
            // A link or a socket has taken the name.
            Err(Errno::LOOP | Errno::NXIO) => Err(ErrorKind::NotFound.into()),
            opened => Ok(opened?.into()),
        }
    }
}

fn stat_at(folder: impl AsFd, name: &str) -> io::Result<Stat> {
    let found =
        fs::statx(&folder, name, AtFlags::SYMLINK_NOFOLLOW | AtFlags::EMPTY_PATH, StatxFlags::BASIC_STATS)?;
    let (mode, time) = (u32::from(found.stx_mode), found.stx_mtime);
    let kind = match FileType::from_raw_mode(mode) {
        FileType::RegularFile => Kind::File,
        FileType::Directory => {
            Kind::Folder { is_mount: found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT) }
        }
        FileType::Symlink => {
            Kind::Link(fs::readlinkat(folder, name, Vec::new()).map(CString::into_bytes)?.into())
        }
        FileType::Fifo
        | FileType::Socket
        | FileType::CharacterDevice
        | FileType::BlockDevice
        | FileType::Unknown => Kind::Special,
    };
    let modified = i128::from(time.tv_sec) * NANOS_PER_SECOND + i128::from(time.tv_nsec);
    Ok(Stat { kind, inode: found.stx_ino, bytes: found.stx_size, modified, mode: mode & 0o777 })
}

fn regular(file: File) -> io::Result<(File, Stat)> {
    let stat = stat_at(&file, "")?;
    if stat.kind == Kind::File { Ok((file, stat)) } else { Err(ErrorKind::NotFound.into()) }
}

fn descriptor_path(file: &File) -> PathBuf {
    Path::new(DESCRIPTORS).join(file.as_raw_fd().to_string())
}

impl Disk for LocalDisk {
    type File = File;

    fn stat(&mut self, at: At<'_>) -> io::Result<Stat> {
        self.resolve(at).and_then(|(folder, name)| stat_at(folder, name))
    }

    fn list(&mut self, at: At<'_>) -> io::Result<Vec<Vec<u8>>> {
        let names = Dir::new(self.open_folder(at)?)?.map(|entry| Ok(entry?.file_name().to_bytes().to_vec()));
        names.filter(|name: &io::Result<Vec<u8>>| !matches!(name.as_deref(), Ok(b"." | b".."))).collect()
    }

    fn open(&mut self, at: At<'_>) -> io::Result<(File, Stat)> {
        regular(self.open_with(at, OFlags::RDONLY)?)
    }

    fn open_stored(&mut self, path: &Path) -> io::Result<(File, Stat)> {
        // The path may be that of a descriptor, whose number belongs to a socket by now.
        let (found, _) = regular(fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?.into())?;
        regular(File::open(descriptor_path(&found))?)
    }

    fn stat_file(&mut self, file: &File) -> io::Result<Stat> {
        stat_at(file, "")
    }

    fn read(&mut self, file: &File, range: Range<u64>) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; usize::try_from(range.end - range.start).map_err(io::Error::other)?];
        file.read_exact_at(&mut bytes, range.start).map(|()| bytes)
    }

    fn append(&mut self, at: At<'_>, bytes: &[u8]) -> io::Result<()> {
        let open = |disk: &Self| disk.open_with(at, OFlags::WRONLY | OFlags::APPEND | OFlags::CREATE);
        let before = self.uses_ballast.then(|| self.stat(at).map_or(0, |stat| stat.bytes));
        let written = open(self).and_then(|mut file| file.write_all(bytes));
        let is_full =
            |error: &io::Error| matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
        match before.filter(|_| written.as_ref().is_err_and(is_full)) {
            None => written,
            Some(0) => self.rename(At::Private(&ballast::take(&self.private, bytes)?), at),
            Some(before) => {
                let mut file = open(self)?;
                file.set_len(before).and_then(|()| ballast::release(&self.private, bytes.len()))?;
                file.write_all(bytes)
            }
        }
    }

    fn link(&mut self, file: &File, to: At<'_>) -> io::Result<()> {
        let (folder, name) = self.resolve(to)?;
        Ok(fs::linkat(CWD, descriptor_path(file), folder, name, AtFlags::SYMLINK_FOLLOW)?)
    }

    fn symlink(&mut self, target: &str, at: At<'_>) -> io::Result<()> {
        self.resolve(at).and_then(|(folder, name)| Ok(fs::symlinkat(target, folder, name)?))
    }

    fn make_folder(&mut self, at: At<'_>) -> io::Result<()> {
        match self.split(at) {
            (top, "") => Ok(fs::mkdir(top, Mode::RWXU)?),
            _ => self.resolve(at).and_then(|(folder, name)| Ok(fs::mkdirat(folder, name, Mode::RWXU)?)),
        }
    }

    fn set_attributes(&mut self, at: At<'_>, mode: u32, modified: i128) -> io::Result<()> {
        let file = self.open_with(at, OFlags::RDONLY)?;
        let found = stat_at(&file, "")?;
        if found.mode != mode & 0o777 {
            fs::fchmod(&file, Mode::from_raw_mode(mode & 0o777))?;
        }
        if found.modified != modified {
            let tv_sec = i64::try_from(modified.div_euclid(NANOS_PER_SECOND)).map_err(io::Error::other)?;
            let time = Timespec { tv_sec, tv_nsec: modified.rem_euclid(NANOS_PER_SECOND) as _ };
            // With one time alone, inotify would report a write.
            match fs::futimens(&file, &Timestamps { last_access: time, last_modification: time }) {
                // A folder that the engine's user has made keeps its time.
                Err(Errno::PERM) if found.is_folder() => {}
                set => set?,
            }
        }
        if self.owner == (None, None) { Ok(()) } else { fchown(&file, self.owner.0, self.owner.1) }
    }

    fn rename(&mut self, from: At<'_>, to: At<'_>) -> io::Result<()> {
        let ((from_folder, from), (to_folder, to)) = (self.resolve(from)?, self.resolve(to)?);
        Ok(fs::renameat(from_folder, from, to_folder, to)?)
    }

    fn remove(&mut self, at: At<'_>) -> io::Result<()> {
        let (folder, name) = self.resolve(at)?;
        match fs::unlinkat(&folder, name, AtFlags::empty()) {
            Err(Errno::ISDIR) => Ok(fs::unlinkat(folder, name, AtFlags::REMOVEDIR)?),
            removed => Ok(removed?),
        }
    }

    fn sync(&mut self, at: At<'_>) -> io::Result<()> {
        self.open_with(at, OFlags::RDONLY)?.sync_all()
    }

    fn fill_ballast(&mut self) {
        if let Err(error) = ballast::fill(&self.private) {
            tracing::debug!(%error, "the ballast of the cuts is not full");
        }
    }

    fn use_ballast(&mut self, is_used: bool) {
        self.uses_ballast = is_used;
    }
}
