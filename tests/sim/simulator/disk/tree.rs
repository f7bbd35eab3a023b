//! Inodes, and the resolution of paths as openat2(2) does it with RESOLVE_BENEATH | RESOLVE_NO_SYMLINKS.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

use ringway::status::UnixNanos;
use ringway::uring::{Errno, FileKind, Name, Outcome, Space, Stat};

use super::super::options::DiskOptions;
use super::super::rng::Rng;
use super::content::Content;
use super::names::{ChangeId, Inode, Names};

/// Inode of the root directory.
pub const ROOT: Inode = 2;
/// Most bytes of a name (Linux `NAME_MAX`).
pub const NAME_BYTES_MAX: usize = 255;
/// Most bytes of a path, including its NUL (Linux `PATH_MAX`).
const PATH_BYTES_MAX: usize = 4096;
/// Resolution of file time stamps in nanoseconds. Two changes within one tick get the same stamp.
const STAMP: u64 = 4_000_000;
/// Interval between the commits of a file system that shows its space late, in nanoseconds.
const COMMIT_INTERVAL: u64 = 30_000_000_000;

/// Kind and content of an inode.
#[derive(Clone, Debug)]
pub enum Body {
    /// A regular file.
    File(Content),
    /// A directory.
    Directory(Names),
    /// A symbolic link and its target.
    Symlink(Vec<u8>),
    /// A FIFO, socket or device.
    Other,
}

/// An inode.
#[derive(Clone, Debug)]
pub struct Meta {
    /// Kind and content.
    pub body: Body,
    /// Unique among all files of all disks. Its value differs from run to run.
    pub serial: u64,
    /// Number of the file system that has the inode. One disk may have several.
    pub device: u64,
    /// Number of visible names.
    pub links: u32,
    /// Number of durable names.
    pub durable_links: u32,
    /// Number of names in changes that are not durable.
    pub pending_links: u32,
    /// Number of open descriptors.
    pub opens: u32,
    /// Times of the last change of the content and of the last durable change.
    pub modified: (UnixNanos, UnixNanos),
    /// Permission bits.
    pub mode: u32,
    /// Whether the inode's blocks count as used space.
    pub takes_room: bool,
    /// Whether the file was created without a name, and has had none since.
    pub(super) is_linkable: bool,
    /// Holder of the lock: the number of a process and its descriptor.
    pub lock: Option<(u32, i32)>,
}

/// A node's file system.
#[derive(Clone, Debug)]
pub struct Disk {
    pub(super) inodes: BTreeMap<Inode, Meta>,
    pub(super) free: BTreeSet<Inode>,
    pub(super) next_inode: Inode,
    pub(super) next_change: ChangeId,
    pub(super) used: BTreeMap<u64, u64>,
    pub(super) capacity: BTreeMap<u64, u64>,
    /// Time of the last commit of each file system, and its free bytes then.
    pub(super) committed: BTreeMap<u64, (UnixNanos, u64)>,
    /// Number of power cuts so far. The devices get new numbers at each start.
    pub(super) starts: u64,
    pub options: DiskOptions,
}

/// Result of a path's resolution.
#[derive(Debug)]
pub struct Place {
    /// Directory of the path's last name.
    pub dir: Inode,
    /// Last name of the path; empty if the path ends where it began.
    pub name: Vec<u8>,
    /// Inode of the name, if the name exists.
    pub inode: Option<Inode>,
}

impl Disk {
    /// Returns an empty disk.
    #[must_use]
    pub fn new(options: &DiskOptions) -> Self {
        let mut disk = Self {
            inodes: BTreeMap::new(),
            free: BTreeSet::new(),
            next_inode: ROOT + 1,
            next_change: 1,
            used: BTreeMap::new(),
            capacity: BTreeMap::from([(1, options.capacity)]),
            committed: BTreeMap::new(),
            starts: 0,
            options: options.clone(),
        };
        let mut root = Meta::new(Body::Directory(Names::default()), 1, UnixNanos(0));
        (root.links, root.durable_links) = (1, 1);
        disk.inodes.insert(ROOT, root);
        disk
    }

    /// Returns the options of this disk, for changing.
    pub fn options(&mut self) -> &mut DiskOptions {
        &mut self.options
    }

    pub(super) fn make(&mut self, body: Body, device: u64, now: UnixNanos, rng: &mut Rng) -> Inode {
        // File systems reuse the numbers of deleted files.
        let used = if rng.coin() { self.free.pop_first() } else { None };
        let inode = used.unwrap_or_else(|| {
            self.next_inode += 1;
            self.next_inode
        });
        self.inodes.insert(inode, Meta::new(body, device, now));
        inode
    }

    /// Returns an inode.
    ///
    /// # Panics
    /// If there is no such inode. An inode exists as long as a descriptor or a name refers to it.
    #[must_use]
    pub fn meta(&self, inode: Inode) -> &Meta {
        self.inodes.get(&inode).expect("what is named or open exists")
    }

    /// Returns an inode, for changing.
    ///
    /// # Panics
    /// Those of `meta`.
    pub fn meta_mut(&mut self, inode: Inode) -> &mut Meta {
        self.inodes.get_mut(&inode).expect("what is named or open exists")
    }

    /// Returns the content of a regular file.
    ///
    /// # Errors
    /// `IS_A_DIRECTORY` or `INVALID` for anything else.
    pub fn content(&mut self, inode: Inode) -> Result<&mut Content, Errno> {
        match &mut self.meta_mut(inode).body {
            Body::File(content) => Ok(content),
            Body::Directory(_) => Err(Errno::IS_A_DIRECTORY),
            Body::Symlink(_) | Body::Other => Err(Errno::INVALID),
        }
    }

    /// Returns the names in a directory.
    ///
    /// # Errors
    /// `NOT_A_DIRECTORY`.
    pub fn names(&self, inode: Inode) -> Result<&Names, Errno> {
        match &self.meta(inode).body {
            Body::Directory(names) => Ok(names),
            Body::File(_) | Body::Symlink(_) | Body::Other => Err(Errno::NOT_A_DIRECTORY),
        }
    }

    pub(super) fn names_mut(&mut self, inode: Inode) -> &mut Names {
        match &mut self.meta_mut(inode).body {
            Body::Directory(names) => names,
            Body::File(_) | Body::Symlink(_) | Body::Other => unreachable!("{inode} is a directory"),
        }
    }

    /// Changes a file's content, and updates its time stamp and the space that it occupies.
    ///
    /// # Errors
    /// Those of `content`.
    pub fn alter<T>(
        &mut self,
        inode: Inode,
        now: UnixNanos,
        change: impl FnOnce(&mut Content) -> T,
    ) -> Result<T, Errno> {
        let content = self.content(inode)?;
        let before = content.room();
        let out = change(content);
        let after = content.room();
        let meta = self.meta_mut(inode);
        meta.modified.0 = UnixNanos(now.0 - now.0 % STAMP);
        let device = meta.device;
        let used = self.used.entry(device).or_default();
        *used = *used + after - before;
        Ok(out)
    }

    /// Returns the free bytes of a file system.
    #[must_use]
    pub fn available(&self, device: u64) -> u64 {
        let capacity = self.capacity.get(&device).copied().unwrap_or_default();
        capacity.saturating_sub(self.used.get(&device).copied().unwrap_or_default())
    }

    /// Returns the total and free bytes of an inode's file system.
    #[must_use]
    pub fn space(&self, inode: Inode) -> Space {
        let device = self.meta(inode).device;
        let total = self.capacity.get(&device).copied().unwrap_or_default();
        Space { total, available: self.available(device), inodes: 0, free_inodes: 0 }
    }

    /// Returns the space that an inode's file system tells a program, which may ask for a commit first.
    pub fn shown_space(&mut self, inode: Inode, commits: bool, now: UnixNanos) -> Outcome {
        let space = self.space(inode);
        if !self.options.shows_space_late {
            return Outcome::Space(space);
        }
        let device = self.meta(inode).device;
        let last = self.committed.entry(device).or_insert((now, space.available));
        if commits || now.0.abs_diff(last.0.0) >= COMMIT_INTERVAL {
            *last = (now, space.available);
        }
        if commits { Outcome::Space(space) } else { Outcome::LateSpace(Space { available: last.1, ..space }) }
    }

    /// Resolves a path beneath a directory.
    ///
    /// # Errors
    /// `CROSSES` if the path leaves the directory, `LOOP` at a symbolic link, `NOT_FOUND`, `NOT_A_DIRECTORY`, or
    /// `ENAMETOOLONG`.
    pub fn beneath(&self, dir: Inode, path: &[u8]) -> Result<Place, Errno> {
        if path.is_empty() {
            return Err(Errno::NOT_FOUND);
        }
        if path.len() >= PATH_BYTES_MAX {
            return Err(Errno(libc::ENAMETOOLONG));
        }
        if path[0] == b'/' {
            return Err(Errno::CROSSES);
        }
        let mut trail = vec![(dir, Vec::new())];
        let mut found = Some(dir);
        let parts = path.split(|byte| *byte == b'/').filter(|part| !part.is_empty() && *part != b".");
        for part in parts {
            let here = found.ok_or(Errno::NOT_FOUND)?;
            match &self.meta(here).body {
                Body::Directory(_) => {}
                Body::Symlink(_) => return Err(Errno::LOOP),
                Body::File(_) | Body::Other => return Err(Errno::NOT_A_DIRECTORY),
            }
            if part.len() > NAME_BYTES_MAX {
                return Err(Errno(libc::ENAMETOOLONG));
            }
            if part == b".." {
                trail.pop();
                found = Some(trail.last().ok_or(Errno::CROSSES)?.0);
                continue;
            }
            found = self.names(here)?.get(part);
            trail.push((found.unwrap_or(0), part.to_vec()));
        }
        let (_, name) = trail.pop().expect("the start was never popped");
        let dir = trail.last().map_or(dir, |(inode, _)| *inode);
        if path.ends_with(b"/") && found.is_some_and(|inode| self.names(inode).is_err()) {
            return Err(Errno::NOT_A_DIRECTORY);
        }
        Ok(Place { dir, name, inode: found })
    }

    /// Resolves an absolute path and follows symbolic links.
    ///
    /// # Errors
    /// `NOT_FOUND`, `NOT_A_DIRECTORY`, `LOOP` after too many links.
    pub fn absolute(&self, path: &[u8]) -> Result<Inode, Errno> {
        let mut rest: Vec<Vec<u8>> = path.split(|byte| *byte == b'/').rev().map(<[u8]>::to_vec).collect();
        let mut trail = vec![ROOT];
        let mut links = 0;
        while let Some(part) = rest.pop() {
            match &part[..] {
                b"" | b"." => continue,
                b".." => {
                    trail.truncate(trail.len().saturating_sub(1).max(1));
                    continue;
                }
                _ => {}
            }
            let here = *trail.last().expect("the root is never popped");
            let inode = self.names(here)?.get(&part).ok_or(Errno::NOT_FOUND)?;
            let Body::Symlink(target) = &self.meta(inode).body else {
                trail.push(inode);
                continue;
            };
            links += 1;
            if links > 40 {
                return Err(Errno::LOOP);
            }
            if target.starts_with(b"/") {
                trail.truncate(1);
            }
            rest.extend(target.split(|byte| *byte == b'/').rev().map(<[u8]>::to_vec));
        }
        Ok(*trail.last().expect("the root is never popped"))
    }

    /// Returns the metadata of an inode.
    #[must_use]
    pub fn stat(&self, inode: Inode) -> Stat {
        let meta = self.meta(inode);
        let (kind, bytes) = match &meta.body {
            Body::File(content) => (FileKind::Regular, content.bytes()),
            Body::Directory(_) => (FileKind::Directory, 4096),
            Body::Symlink(target) => (FileKind::Symlink, target.len() as u64),
            Body::Other => (FileKind::Other, 0),
        };
        Stat {
            kind,
            bytes,
            device: self.starts << 32 | meta.device,
            inode,
            modified: meta.modified.0,
            changed: meta.modified.0,
            born: None,
            links: meta.links,
            mode: meta.mode,
            owner: 0,
            group: 0,
        }
    }

    /// Returns the names in a directory, sorted.
    ///
    /// # Errors
    /// `NOT_A_DIRECTORY`.
    pub fn list(&self, dir: Inode) -> Result<Vec<Name>, Errno> {
        let entry = |(name, inode): (&Vec<u8>, Inode)| {
            let body = &self.meta(inode).body;
            let is_dir = matches!(body, Body::Directory(_));
            Name { bytes: name.clone(), is_dir, is_special: !is_dir && !matches!(body, Body::File(_)) }
        };
        Ok(self.names(dir)?.iter().map(entry).collect())
    }

    /// Counts one more open descriptor.
    pub fn opened(&mut self, inode: Inode) {
        self.meta_mut(inode).opens += 1;
    }

    /// Closes a descriptor. Its lock ends, and a file without names and descriptors is removed.
    pub fn closed(&mut self, inode: Inode, holder: (u32, i32)) {
        let meta = self.meta_mut(inode);
        meta.opens -= 1;
        if meta.lock == Some(holder) {
            meta.lock = None;
        }
        self.release(inode);
    }

    /// Frees the space of a file that has neither names nor descriptors. Frees its inode too if no power cut can
    /// restore a name.
    pub(super) fn release(&mut self, inode: Inode) {
        let Some(meta) = self.inodes.get_mut(&inode) else { return };
        let Body::File(content) = &meta.body else { return };
        if meta.links > 0 || meta.opens > 0 {
            return;
        }
        if std::mem::replace(&mut meta.takes_room, false) {
            *self.used.entry(meta.device).or_default() -= content.room();
        }
        if meta.durable_links == 0 && meta.pending_links == 0 {
            self.inodes.remove(&inode);
            self.free.insert(inode);
        }
    }
}

impl Meta {
    pub(super) fn new(body: Body, device: u64, now: UnixNanos) -> Self {
        static CREATED: AtomicU64 = AtomicU64::new(0);
        let mode = if matches!(body, Body::Directory(_)) { 0o700 } else { 0o600 };
        let modified = (now, now);
        let (links, durable_links, pending_links, opens) = (0, 0, 0, 0);
        let (takes_room, is_linkable, lock) = (true, false, None);
        Self {
            serial: CREATED.fetch_add(1, Ordering::Relaxed),
            body,
            device,
            links,
            durable_links,
            pending_links,
            opens,
            modified,
            mode,
            takes_room,
            is_linkable,
            lock,
        }
    }
}
