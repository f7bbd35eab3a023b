//! Operations on the names below a folder. None of them follows a symbolic link, in any component of a path.

use std::fs::{File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use rustix::fs::{self, AtFlags, Mode, OFlags, ResolveFlags, Timespec, Timestamps};
use rustix::io::Errno;

use crate::flows::directory::entry::{Entry, MODE_BITS, ROOT, SECOND, attributes_of};
use crate::store::segment::PRIVATE_FOLDER;
use crate::uring::beside;

/// Name of a link that is about to replace another one.
const NEW_LINK: &str = ".ringway-link.new";

/// Open folder to which all paths are relative.
pub(super) struct Beneath(File);

impl Beneath {
    pub(super) fn new(root: &Path) -> io::Result<Self> {
        File::open(root).map(Self)
    }

    pub(super) fn make_folder(&self, path: &str, mode: u32) -> io::Result<()> {
        let (folder, name) = self.parent(path)?;
        Ok(fs::mkdirat(folder, name, Mode::from_raw_mode(mode))?)
    }

    /// Creates a link, or replaces one atomically.
    pub(super) fn put_link(&self, path: &str, target: &str) -> io::Result<()> {
        let (folder, name) = self.parent(path)?;
        match fs::symlinkat(target, &folder, name) {
            Err(Errno::EXIST) => {}
            made => return Ok(made?),
        }
        let replace_from = |first: &File| {
            // An interrupted pull may have left the name. If it stays, the next call fails.
            let _is_absent = fs::unlinkat(first, NEW_LINK, AtFlags::empty());
            fs::symlinkat(target, first, NEW_LINK)?;
            fs::renameat(first, NEW_LINK, &folder, name)
        };
        match replace_from(&self.folder(PRIVATE_FOLDER)?) {
            // The folder has a project quota of its own.
            Err(Errno::XDEV) => Ok(replace_from(&folder)?),
            replaced => Ok(replaced?),
        }
    }

    /// Removes a link or an empty folder.
    pub(super) fn remove(&self, path: &str, entry: &Entry) -> io::Result<()> {
        let (folder, name) = self.parent(path)?;
        Ok(fs::unlinkat(folder, name, if entry.is_folder() { AtFlags::REMOVEDIR } else { AtFlags::empty() })?)
    }

    /// Sets the permissions of a folder, if they differ. The folder keeps its setgid bit.
    pub(super) fn set_folder_mode(&self, path: &str, mode: u32) -> io::Result<()> {
        let folder = self.folder(path)?;
        match folder.metadata()?.mode() {
            old if old & MODE_BITS == mode => Ok(()),
            old => folder.set_permissions(Permissions::from_mode((old & !MODE_BITS) | mode)),
        }
    }

    /// Sets the mtime of a folder or link, if it differs.
    pub(super) fn set_modified(&self, path: &str, modified: i128) -> io::Result<()> {
        if attributes_of(&self.metadata(path)?).modified == modified {
            return Ok(());
        }
        let tv_sec = modified.div_euclid(SECOND).try_into().map_err(io::Error::other)?;
        let tv_nsec = modified.rem_euclid(SECOND).try_into().map_err(io::Error::other)?;
        let times = Timestamps {
            last_access: Timespec { tv_sec: 0, tv_nsec: fs::UTIME_OMIT },
            last_modification: Timespec { tv_sec, tv_nsec },
        };
        let (folder, name) = self.parent(path)?;
        Ok(fs::utimensat(folder, name, &times, AtFlags::SYMLINK_NOFOLLOW)?)
    }

    /// Makes all changes durable. This takes syncfs(2), because a link cannot be opened for an fsync. The fsync follows
    /// since ext4 without a journal writes inodes after it has flushed the device.
    pub(super) async fn sync(&self) -> io::Result<()> {
        let root = self.0.try_clone()?;
        beside(move || fs::syncfs(&root).map_err(io::Error::from).and_then(|()| root.sync_all())).await
    }

    pub(super) fn metadata(&self, path: &str) -> io::Result<Metadata> {
        self.open(path, OFlags::PATH)?.metadata()
    }

    /// Returns the folder or link that has a path.
    pub(super) fn entry(&self, path: &str) -> Option<Entry> {
        let found = self.open(path, OFlags::PATH).ok()?;
        let facts = found.metadata().ok()?;
        let target = match facts.is_dir() {
            true => None,
            false => Some(fs::readlinkat(found, "", Vec::new()).ok()?.into_string().ok()?),
        };
        Some(Entry { target, attributes: attributes_of(&facts) })
    }

    fn parent<'p>(&self, path: &'p str) -> io::Result<(File, &'p str)> {
        let (folder, name) = path.rsplit_once('/').unwrap_or((ROOT, path));
        Ok((self.folder(folder)?, name))
    }

    fn folder(&self, path: &str) -> io::Result<File> {
        self.open(path, OFlags::DIRECTORY)
    }

    fn open(&self, path: &str, flags: OFlags) -> io::Result<File> {
        let flags = flags | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
        Ok(fs::openat2(&self.0, path, flags, Mode::empty(), resolve)?.into())
    }
}
