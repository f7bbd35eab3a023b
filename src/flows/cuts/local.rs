//! File system of this host, by blocking system calls.

use std::ffi::CString;
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::{FileExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{
    self, AtFlags, CWD, Dir, FileType, Mode, OFlags, ResolveFlags, StatxAttributes, StatxFlags,
    StatxTimestamp, Timespec, Timestamps,
};
use rustix::io::Errno;

use super::ballast;
use super::files::present;
use super::host::{At, Disk, Kind, PathError, Stat, Writers, sync_one_by_one};
use super::open_folders::OpenFolders;
use crate::base::log_target;
use crate::node::root::layout::beside;
use crate::store::blocking::paths::split;
use crate::store::segment::PRIVATE_FOLDER;
use crate::uring::{DESCRIPTORS, Inheritance, Owner, flush_mappings, has_writers, sync_together};

const NANOS_PER_SECOND: i128 = 1_000_000_000;
/// Fewest and most paths that share a flush (kernel-notes/syncfs.md). Each takes a descriptor.
const SHARED_FLUSH_MIN: usize = 8;
const SHARED_FLUSH_MAX: usize = 64;

/// Directory of a shard, with its private folder.
#[derive(Debug)]
pub struct LocalDisk {
    directory: PathBuf,
    private: PathBuf,
    /// User and group of the files that get attributes.
    owner: Owner,
    uses_ballast: bool,
    folders: OpenFolders,
}

impl LocalDisk {
    /// Describes a directory. Each call or pass opens it anew, so that it may be removed and made again.
    #[must_use]
    pub fn new(directory: &Path, owner: Owner) -> Self {
        Self {
            directory: directory.to_owned(),
            private: beside(directory).join(PRIVATE_FOLDER),
            owner,
            uses_ballast: false,
            folders: OpenFolders::default(),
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
        let (is_private, path) = parts(at);
        let top = if is_private { &self.private } else { &self.directory };
        let (above, name) = split(path);
        open_at(open_below(top, above)?, if name.is_empty() { "." } else { name }, OFlags::DIRECTORY)
    }

    /// Returns the folder of a path, and the name in it.
    fn resolve<'a>(&mut self, at: At<'a>) -> io::Result<(Arc<OwnedFd>, &'a str)> {
        let (is_private, path) = parts(at);
        let top = if is_private { &self.private } else { &self.directory };
        let (above, name) = split(path);
        let folder = self.folders.get(is_private, above, || open_below(top, above))?;
        Ok((folder, if name.is_empty() { "." } else { name }))
    }

    /// Resolves a path whose entry is about to go.
    fn resolve_leaving<'a>(&mut self, at: At<'a>) -> io::Result<(Arc<OwnedFd>, &'a str)> {
        let (is_private, path) = parts(at);
        self.folders.forget(is_private, path);
        self.resolve(at)
    }

    fn open_with(&mut self, at: At<'_>, flags: OFlags) -> io::Result<File> {
        let (folder, name) = self.resolve(at)?;
        open_at(folder, name, flags)
    }
}

fn open_at(folder: impl AsFd, name: &str, flags: OFlags) -> io::Result<File> {
    let flags = flags | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    match fs::openat(folder, name, flags, Mode::RUSR | Mode::WUSR) {
        // A link or a socket has taken the name.
        Err(Errno::LOOP | Errno::NXIO) => Err(ErrorKind::NotFound.into()),
        opened => Ok(opened?.into()),
    }
}

/// Returns whether a path is private, and its text.
fn parts(at: At<'_>) -> (bool, &str) {
    match at {
        At::Directory(path) => (false, path),
        At::Private(path) => (true, path),
    }
}

/// Opens a folder as a place for further calls. Only `top` may have links (kernel-notes/openat2.md).
fn open_below(top: &Path, path: &str) -> io::Result<OwnedFd> {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    if !path.is_empty() {
        // One call is enough if no part at all is a link. The walk below decides every other case.
        let whole = top.join(path.trim_start_matches('/'));
        if let Ok(folder) = fs::openat2(CWD, whole, flags, Mode::empty(), ResolveFlags::NO_SYMLINKS) {
            return Ok(folder);
        }
    }
    let mut folder = fs::open(top, flags, Mode::empty())?;
    for name in path.split('/').filter(|name| !name.is_empty()) {
        folder = fs::openat(&folder, name, flags | OFlags::NOFOLLOW, Mode::empty())?;
    }
    Ok(folder)
}

fn stat_at(folder: impl AsFd, name: &str) -> io::Result<Stat> {
    stat_with_change_at(folder, name).map(|(stat, _)| stat)
}

fn stat_with_change_at(folder: impl AsFd, name: &str) -> io::Result<(Stat, Option<i128>)> {
    let found =
        fs::statx(&folder, name, AtFlags::SYMLINK_NOFOLLOW | AtFlags::EMPTY_PATH, StatxFlags::BASIC_STATS)?;
    let mode = u32::from(found.stx_mode);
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
    let nanos = |time: StatxTimestamp| i128::from(time.tv_sec) * NANOS_PER_SECOND + i128::from(time.tv_nsec);
    let modified = nanos(found.stx_mtime);
    let stat = Stat { kind, inode: found.stx_ino, bytes: found.stx_size, modified, mode: mode & 0o777 };
    Ok((stat, Some(nanos(found.stx_ctime))))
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

    fn stat_with_change(&mut self, at: At<'_>) -> io::Result<(Stat, Option<i128>)> {
        self.resolve(at).and_then(|(folder, name)| stat_with_change_at(folder, name))
    }

    fn keeps_changes(&self) -> bool {
        true
    }

    fn name_count(&mut self, file: &File) -> io::Result<u64> {
        Ok(std::os::unix::fs::MetadataExt::nlink(&file.metadata()?))
    }

    fn writers(&mut self, file: &File) -> Writers {
        has_writers(file).map_or(Writers::Unknown, |has| if has { Writers::Some } else { Writers::None })
    }

    fn flush_mappings(&mut self, file: &File) -> io::Result<bool> {
        flush_mappings(file)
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
        let open = |disk: &mut Self| disk.open_with(at, OFlags::WRONLY | OFlags::APPEND | OFlags::CREATE);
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
        match fs::linkat(file, "", &folder, name, AtFlags::EMPTY_PATH) {
            // Before Linux 6.10 that flag needs a capability.
            Err(Errno::NOENT) => {
                Ok(fs::linkat(CWD, descriptor_path(file), folder, name, AtFlags::SYMLINK_FOLLOW)?)
            }
            linked => Ok(linked?),
        }
    }

    fn link_path(&mut self, from: At<'_>, to: At<'_>) -> io::Result<()> {
        let (from_folder, from) = self.resolve(from)?;
        let (to_folder, to) = self.resolve(to)?;
        Ok(fs::linkat(from_folder, from, to_folder, to, AtFlags::empty())?)
    }

    fn symlink(&mut self, target: &str, at: At<'_>) -> io::Result<()> {
        self.resolve(at).and_then(|(folder, name)| Ok(fs::symlinkat(target, folder, name)?))
    }

    fn make_folder(&mut self, at: At<'_>) -> io::Result<()> {
        match parts(at) {
            (false, "") => Ok(fs::mkdir(&self.directory, Mode::RWXU)?),
            (true, "") => Ok(fs::mkdir(&self.private, Mode::RWXU)?),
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
        if self.has_owner() { fchown(&file, self.owner.0, self.owner.1) } else { Ok(()) }
    }

    fn rename(&mut self, from: At<'_>, to: At<'_>) -> io::Result<()> {
        let (from_folder, from) = self.resolve_leaving(from)?;
        let (to_folder, to) = self.resolve_leaving(to)?;
        Ok(fs::renameat(from_folder, from, to_folder, to)?)
    }

    fn remove(&mut self, at: At<'_>) -> io::Result<()> {
        let (folder, name) = self.resolve_leaving(at)?;
        match fs::unlinkat(&folder, name, AtFlags::empty()) {
            Err(Errno::ISDIR) => Ok(fs::unlinkat(folder, name, AtFlags::REMOVEDIR)?),
            removed => Ok(removed?),
        }
    }

    fn sync(&mut self, at: At<'_>) -> io::Result<()> {
        self.open_with(at, OFlags::RDONLY)?.sync_all()
    }

    fn sync_all<'a>(&mut self, paths: &'a [String]) -> Result<(), PathError<'a>> {
        paths.chunks(SHARED_FLUSH_MAX).try_for_each(|some| {
            if some.len() < SHARED_FLUSH_MIN {
                return sync_one_by_one(self, some);
            }
            let mut files = Vec::new();
            for path in some {
                let opened = present(self.open_with(At::Directory(path), OFlags::RDONLY));
                files.extend(opened.map_err(|error| (path.as_str(), error))?);
            }
            sync_together(&files).map_err(|error| ("", error))
        })
    }

    fn keep_folders(&mut self, keeps: bool) {
        self.folders.keep(keeps);
    }

    fn has_owner(&self) -> bool {
        self.owner != (None, None)
    }

    fn pass_on_alike(&mut self, one: At<'_>, other: At<'_>) -> bool {
        let [one, other] = [one, other].map(|at| {
            self.open_folder(at).and_then(|folder| Inheritance::of(&descriptor_path(&folder))).ok()
        });
        one.is_some() && one == other
    }

    fn fill_ballast(&mut self) {
        if let Err(error) = ballast::fill(&self.private) {
            tracing::debug!(target: log_target::CUTS, %error, "the ballast of the cuts is not full");
        }
    }

    fn use_ballast(&mut self, is_used: bool) {
        self.uses_ballast = is_used;
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::flows::cuts::files::may_move_folder;

    #[test]
    fn only_the_path_of_the_directory_may_have_a_link() {
        let dir = tempfile::tempdir().expect("a directory");
        let top = dir.path().canonicalize().expect("there");
        std::fs::create_dir_all(top.join("real/a/b/c")).expect("made");
        for (target, link) in [("real", "linked"), ("a", "real/first"), ("b", "real/a/last")] {
            symlink(target, top.join(link)).expect("made");
        }
        for directory in ["real", "linked"] {
            let mut disk = LocalDisk::new(&top.join(directory), (None, None));
            assert!(disk.stat(At::Directory("a/b/c")).expect("there").is_folder());
            for path in ["first/b/c", "a/last/c", "a/none/c"] {
                assert_eq!(present(disk.stat(At::Directory(path))).expect("no failure"), None, "{path}");
            }
        }
    }

    #[test]
    fn a_pass_follows_its_own_changes_of_folders_and_the_next_one_those_of_others() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut disk = LocalDisk::new(dir.path(), (None, None));
        let has = |disk: &mut LocalDisk, path: &str| disk.stat(At::Directory(path)).is_ok();
        std::fs::create_dir_all(dir.path().join("a/b/c")).expect("made");
        disk.keep_folders(true);
        assert!(has(&mut disk, "a/b/c"));
        disk.rename(At::Directory("a"), At::Directory("d")).expect("renamed");
        assert!(!has(&mut disk, "a/b/c") && has(&mut disk, "d/b/c"));
        for path in ["d/b/c", "d/b"] {
            disk.remove(At::Directory(path)).expect("removed");
        }
        for path in ["d/b", "d/b/c"] {
            disk.make_folder(At::Directory(path)).expect("made");
        }
        std::fs::rename(dir.path().join("d"), dir.path().join("e")).expect("renamed");
        assert!(has(&mut disk, "d/b/c"), "the pass has the folder open");
        disk.keep_folders(false);
        assert!(!has(&mut disk, "d/b/c") && has(&mut disk, "e/b/c"));
    }

    #[test]
    fn no_folder_is_moved_to_a_taken_name_or_to_where_it_would_have_got_a_group() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut disk = LocalDisk::new(&dir.path().join("data"), (None, None));
        std::fs::create_dir_all(disk.private().join("new")).expect("made");
        std::fs::create_dir_all(dir.path().join("data/shared")).expect("made");
        for (path, mode) in [(disk.private().to_owned(), 0o700), (dir.path().join("data"), 0o755)] {
            fs::chmod(path, Mode::from_raw_mode(mode)).expect("set");
        }
        fs::chmod(dir.path().join("data/shared"), Mode::from_raw_mode(0o2755)).expect("set");
        let moves = ["free", "shared", "shared/free"].map(|path| may_move_folder(&mut disk, "new", path));
        assert_eq!(moves, [true, false, false]);
    }

    #[test]
    fn a_flush_of_many_paths_passes_over_missing_ones_and_names_one_that_fails() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut disk = LocalDisk::new(dir.path(), (None, None));
        for count in [2, SHARED_FLUSH_MIN, SHARED_FLUSH_MAX + 1] {
            let mut paths = Vec::from_iter((0..count).map(|number| format!("{count}-{number}")));
            paths[1..].iter().for_each(|path| disk.make_folder(At::Directory(path)).expect("made"));
            disk.sync_all(&paths).expect("flushed");
            paths[count - 1] = "long".repeat(100);
            assert_eq!(disk.sync_all(&paths).expect_err("no such name").0, paths[count - 1]);
        }
    }
}
