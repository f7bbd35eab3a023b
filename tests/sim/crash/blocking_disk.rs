//! Simulated disk for the blocking landing, which interrupts a run after a number of operations.

use std::cell::{RefCell, RefMut};
use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use ringway::admin::host::PlaceError;
use ringway::internal::Attributes;
use ringway::internal::landing::{
    Append, Existing, FoundEntry, NamingDisk, PathDisk, PathError, PlacingDisk, StagingDisk,
};
use ringway::status::UnixNanos;
use ringway::uring::Errno;

use crate::simulator::disk::names::Inode;
use crate::simulator::disk::{Body, Disk};
use crate::simulator::{DiskOptions, Loss, Rng};

const NOW: UnixNanos = UnixNanos(1);

/// Limit on the operations that change the disk.
#[derive(Clone, Copy, Debug)]
pub enum Limit {
    /// After this number of operations, none has any effect.
    Ends(u64),
    /// The operation with this index fails, and the later ones work.
    FailsOnce(u64),
}

/// Disk of one host, with the state of the present run.
pub struct Machine {
    pub disk: Disk,
    pub rng: Rng,
    pub limit: Option<Limit>,
    /// Number of operations that the run has asked for.
    pub operations: u64,
    /// Whether the file system has syncfs(2) and O_TMPFILE.
    is_local: bool,
}

/// Handle of a machine. Relative paths begin at `top`.
#[derive(Clone)]
pub struct SimDisk {
    machine: Rc<RefCell<Machine>>,
    top: PathBuf,
}

/// Open file or folder.
pub struct SimFile {
    disk: SimDisk,
    inode: Inode,
    /// Offset of the next read.
    offset: u64,
}

impl SimDisk {
    pub fn new(seed: u64, is_local: bool) -> Self {
        let disk = Disk::new(&DiskOptions::default());
        let machine = Machine { disk, rng: Rng::new(seed), limit: None, operations: 0, is_local };
        Self { machine: Rc::new(RefCell::new(machine)), top: "/".into() }
    }

    /// Returns a handle for the paths below a directory.
    pub fn below(&self, top: &Path) -> Self {
        Self { top: top.to_owned(), ..self.clone() }
    }

    pub fn machine(&self) -> RefMut<'_, Machine> {
        self.machine.borrow_mut()
    }

    pub fn cut_power(&self, loss: Loss) {
        let Machine { disk, rng, .. } = &mut *self.machine();
        disk.power_cut(loss, rng);
    }

    /// Performs one operation that changes the disk, if the limit allows it.
    fn change<T>(&self, call: impl FnOnce(&mut Disk, &mut Rng) -> Result<T, Errno>) -> io::Result<T> {
        let Machine { disk, rng, limit, operations, .. } = &mut *self.machine();
        let index = *operations;
        *operations += 1;
        match *limit {
            Some(Limit::Ends(count)) if index >= count => Err(error(Errno::IO)),
            Some(Limit::FailsOnce(failing)) if index == failing => Err(error(Errno::NO_SPACE)),
            Some(Limit::Ends(_) | Limit::FailsOnce(_)) | None => call(disk, rng).map_err(error),
        }
    }

    fn whole_path(&self, path: &Path) -> PathBuf {
        self.top.join(path).components().collect()
    }

    fn inode(&self, path: &Path) -> io::Result<Inode> {
        self.machine().disk.absolute(self.whole_path(path).as_os_str().as_encoded_bytes()).map_err(error)
    }

    /// Returns the folder of a path, and the name in it.
    fn place(&self, path: &Path) -> io::Result<(Inode, Vec<u8>)> {
        let path = self.whole_path(path);
        let name = path.file_name().expect("the root is no entry").as_encoded_bytes().to_vec();
        Ok((self.inode(path.parent().expect("the root is no entry"))?, name))
    }

    fn opened(&self, inode: Inode) -> SimFile {
        self.machine().disk.opened(inode);
        SimFile { disk: self.clone(), inode, offset: 0 }
    }

    fn flush(&self, inode: Inode) -> io::Result<()> {
        self.change(|disk, _| flush(disk, inode))
    }
}

impl NamingDisk for SimDisk {
    type File = SimFile;

    fn flush_files(&mut self, files: &[&SimFile]) -> Vec<io::Result<()>> {
        files.iter().map(|file| self.flush(file.inode)).collect()
    }

    fn rename(&mut self, temporary: &Path, path: &Path, existing: Existing) -> io::Result<()> {
        let from = self.place(temporary)?;
        let to = self.place(path)?;
        self.change(|disk, rng| match existing {
            Existing::Replace => disk.rename((from.0, &from.1), (to.0, &to.1), rng),
            Existing::Keep => disk.rename_new((from.0, &from.1), (to.0, &to.1), rng),
        })
    }

    fn flush_folders(&mut self, folders: &[&Path]) -> Result<(), PathError> {
        for path in folders.iter().rev() {
            self.inode(path).and_then(|inode| self.flush(inode)).map_err(PathError::at(path))?;
        }
        Ok(())
    }
}

impl StagingDisk for SimDisk {
    fn create(&mut self, path: &Path, _mode: u32) -> io::Result<SimFile> {
        // Only a placer has relative paths, and its disk makes the folder.
        if path.is_relative() {
            self.have_folders(path.parent().expect("a staged file has a folder"))?;
        }
        let (folder, name) = self.place(path)?;
        let inode = self.change(|disk, rng| disk.create_whole(folder, Some(&name), &[], NOW, rng))?;
        Ok(self.opened(inode))
    }

    fn have_folders(&mut self, path: &Path) -> io::Result<()> {
        if self.inode(path).is_ok() {
            return Ok(());
        }
        self.have_folders(path.parent().expect("the root exists"))?;
        let (folder, name) = self.place(path)?;
        self.change(|disk, rng| disk.make_dir(folder, &name, NOW, rng)).map(drop)
    }

    fn list(&mut self, folder: &Path) -> io::Result<Vec<OsString>> {
        let inode = self.inode(folder)?;
        let names = self.machine().disk.list(inode).map_err(error)?;
        Ok(names.into_iter().map(|name| OsString::from_vec(name.bytes)).collect())
    }

    fn remove(&mut self, path: &Path) -> io::Result<()> {
        let (folder, name) = self.place(path)?;
        self.change(|disk, rng| disk.unlink(folder, &name, rng))
    }
}

impl PathDisk for SimDisk {
    fn create_unnamed(&mut self, folder: &Path, _mode: u32) -> Option<SimFile> {
        if !self.machine().is_local {
            return None;
        }
        let folder = self.inode(folder).ok()?;
        let inode = self.change(|disk, rng| disk.create_whole(folder, None, &[], NOW, rng)).ok()?;
        Some(self.opened(inode))
    }

    fn link(&mut self, file: &SimFile, path: &Path) -> io::Result<()> {
        let (folder, name) = self.place(path)?;
        self.change(|disk, rng| disk.link_inode(file.inode, (folder, &name), rng))
    }

    fn find(&self, path: &Path) -> io::Result<Option<FoundEntry>> {
        if path.parent().is_none() {
            return Ok(Some(FoundEntry::Folder));
        }
        let Ok((folder, name)) = self.place(path) else { return Ok(None) };
        let disk = &self.machine().disk;
        Ok(disk.named(folder, &name).ok().map(|inode| match &disk.meta(inode).body {
            Body::File(_) => FoundEntry::File,
            Body::Directory(_) => FoundEntry::Folder,
            Body::Symlink(target) => FoundEntry::Link(OsString::from_vec(target.clone()).into()),
            Body::Other => FoundEntry::Special,
        }))
    }

    fn open_file(&mut self, path: &Path) -> io::Result<SimFile> {
        Ok(self.opened(self.inode(path)?))
    }

    fn open_folder(&mut self, path: &Path) -> io::Result<SimFile> {
        self.open_file(path)
    }

    fn set_attributes(&mut self, file: &SimFile, attributes: Attributes) -> io::Result<()> {
        self.give_attributes(file, Some(attributes))
    }

    fn symlink(&mut self, target: &str, path: &Path) -> io::Result<()> {
        let (folder, name) = self.place(path)?;
        self.change(|disk, rng| disk.make_named(Body::Symlink(target.into()), folder, &name, NOW, rng))
            .map(drop)
    }

    fn remove_folder(&mut self, path: &Path) -> io::Result<()> {
        let (folder, name) = self.place(path)?;
        self.change(|disk, rng| disk.remove_dir(folder, &name, rng))
    }

    fn has_whole_flush(&self) -> bool {
        self.machine().is_local
    }

    fn flush_whole(&mut self) -> io::Result<bool> {
        if !self.has_whole_flush() {
            return Ok(false);
        }
        self.change(|disk, _| {
            for path in disk.paths("/").into_iter().chain(["/".to_owned()]) {
                let inode = disk.absolute(path.as_bytes())?;
                flush(disk, inode)?;
            }
            Ok(true)
        })
    }
}

impl PlacingDisk for SimDisk {
    fn open_regular(&mut self, path: &Path) -> io::Result<Option<SimFile>> {
        let file = self.open_file(path)?;
        let is_regular = matches!(self.machine().disk.meta(file.inode).body, Body::File(_));
        Ok(is_regular.then_some(file))
    }

    fn new_id(&mut self) -> String {
        format!("{:x}", self.machine().rng.word())
    }

    fn fill<T>(
        file: &SimFile,
        _expected_bytes: u64,
        write: impl FnOnce(&mut Append<'_>) -> Result<T, PlaceError>,
    ) -> Result<T, PlaceError> {
        write(&mut |bytes| file.append(bytes))
    }

    fn mode_of(&self, attributes: Option<Attributes>) -> u32 {
        attributes.map_or(0o644, Attributes::mode_of_copy)
    }

    fn give_attributes(&self, file: &SimFile, attributes: Option<Attributes>) -> io::Result<()> {
        self.change(|disk, _| {
            disk.meta_mut(file.inode).mode = self.mode_of(attributes);
            Ok(())
        })
    }
}

impl SimFile {
    fn append(&self, bytes: &[u8]) -> io::Result<()> {
        if bytes.is_empty() {
            return Ok(());
        }
        self.disk.change(|disk, rng| {
            disk.alter(self.inode, NOW, |content| content.write(content.bytes(), bytes, false, rng))
        })
    }
}

impl Write for SimFile {
    /// Takes only a part of a large content, so that a run can end in the middle of a file.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let part = &bytes[..bytes.len().min(5000)];
        self.append(part).map(|()| part.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Read for SimFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let disk = &mut self.disk.machine().disk;
        let read = disk.content(self.inode).and_then(|content| content.read(self.offset, buffer, false));
        let count = read.map_err(error)?;
        self.offset += count as u64;
        Ok(count)
    }
}

impl Drop for SimFile {
    fn drop(&mut self) {
        self.disk.machine().disk.closed(self.inode, (0, 0));
    }
}

fn flush(disk: &mut Disk, inode: Inode) -> Result<(), Errno> {
    let promise = disk.promise(inode);
    disk.keep(inode, promise)
}

fn error(errno: Errno) -> io::Error {
    io::Error::from_raw_os_error(errno.0)
}
