//! Directory of one node on its simulated disk. The calls take no time, and only `sync` makes anything durable.

use std::cell::RefMut;
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;

use ringway::internal::cuts::{self, At, Changes, Kind, Stat};
use ringway::status::UnixNanos;
use ringway::uring::{Errno, OpenOptions};
use ringway::{NodeId, ShardId};

use crate::nodes::host::ROOT;
use crate::simulator::Rng;
use crate::simulator::disk::names::Inode;
use crate::simulator::disk::{Body, Disk};
use crate::simulator::node::Node;
use crate::simulator::world::SharedWorld;

pub struct Files {
    pub world: SharedWorld,
    pub node: NodeId,
    pub rng: Rng,
    pub directory: String,
    private: String,
    /// Folders that send notifications, and the notifications that wait.
    pub watched: BTreeSet<Inode>,
    pub changes: Changes,
}

/// Open file, which keeps its inode until the next power cut.
pub struct Open {
    world: SharedWorld,
    node: NodeId,
    power_cuts: u32,
    inode: Inode,
}

pub fn error(errno: Errno) -> io::Error {
    io::Error::from_raw_os_error(errno.0)
}

impl Files {
    pub fn new(world: SharedWorld, node: NodeId, shard: ShardId, rng: Rng) -> Self {
        let [directory, private] =
            ["segments", ".ringway"].map(|name| format!("{ROOT}/{}/{name}", shard.group().folder()));
        Self { world, node, rng, directory, private, watched: BTreeSet::new(), changes: Changes::default() }
    }

    pub fn host(&self) -> RefMut<'_, Node> {
        RefMut::map(self.world.borrow_mut(), |world| world.node(self.node))
    }

    pub fn path(&self, at: At<'_>) -> String {
        let (top, path) = match at {
            At::Directory(path) => (&self.directory, path),
            At::Private(path) => (&self.private, path),
        };
        if path.is_empty() { top.clone() } else { format!("{top}/{path}") }
    }

    pub fn inode(&self, at: At<'_>) -> io::Result<Inode> {
        let (folder, name) = self.place(at)?;
        self.host().disk.named(folder, &name).map_err(error)
    }

    /// Returns the engine's paths in ascending order. Those of folders end with `/`.
    pub fn paths(&self) -> Vec<String> {
        let (disk, mut all) = (&self.host().disk, Vec::new());
        let top = disk.absolute(self.directory.as_bytes()).and_then(|top| disk.list(top)).unwrap_or_default();
        for name in top.iter().filter(|name| name.bytes != cuts::CUTS_FOLDER.as_bytes()) {
            let path = self.path(At::Directory(&String::from_utf8_lossy(&name.bytes)));
            all.extend(if name.is_dir {
                [vec![format!("{path}/")], disk.paths(&path)].concat()
            } else {
                vec![path]
            });
        }
        all.into_iter().map(|path| path[self.directory.len() + 1..].to_owned()).collect()
    }

    /// Drops the unflushed content of a file, as a failing flush does.
    pub fn fail_sync(&mut self, at: At<'_>) -> io::Result<()> {
        let inode = self.inode(at)?;
        self.change(|disk, _, rng| {
            let promise = disk.promise(inode);
            disk.break_promise(inode, promise, rng);
            Ok(())
        })
    }

    fn place(&self, at: At<'_>) -> io::Result<(Inode, Vec<u8>)> {
        let path = self.path(at);
        let (folder, name) = path.rsplit_once('/').expect("the path is absolute");
        Ok((self.host().disk.absolute(folder.as_bytes()).map_err(error)?, name.into()))
    }

    fn change<T>(
        &mut self,
        call: impl FnOnce(&mut Disk, UnixNanos, &mut Rng) -> Result<T, Errno>,
    ) -> io::Result<T> {
        let mut world = self.world.borrow_mut();
        let now = world.wall(self.node);
        call(&mut world.node(self.node).disk, now, &mut self.rng).map_err(error)
    }

    fn notify(&mut self, at: At<'_>, is_written: bool) -> io::Result<()> {
        if let (At::Directory(path), true) = (at, self.watched.contains(&self.place(at)?.0)) {
            self.changes.paths.insert(path.to_owned());
            self.changes.written.extend(is_written.then(|| path.to_owned()));
        }
        Ok(())
    }

    fn stat_of(&self, inode: Inode) -> Stat {
        let disk = &self.host().disk;
        let kind = match &disk.meta(inode).body {
            Body::File(_) => Kind::File,
            Body::Directory(_) => Kind::Folder { is_mount: false },
            Body::Symlink(target) => Kind::Link(target[..].into()),
            Body::Other => Kind::Special,
        };
        let stat = disk.stat(inode);
        Stat { kind, inode, bytes: stat.bytes, modified: stat.modified.0.into(), mode: stat.mode }
    }

    fn open_inode(&self, inode: Inode) -> io::Result<(Open, Stat)> {
        let stat =
            Some(self.stat_of(inode)).filter(|stat| stat.kind == Kind::File).ok_or(ErrorKind::NotFound)?;
        let mut host = self.host();
        host.disk.opened(inode);
        Ok((
            Open { world: Rc::clone(&self.world), node: self.node, power_cuts: host.power_cuts, inode },
            stat,
        ))
    }
}

impl cuts::Disk for Files {
    type File = Open;

    fn stat(&mut self, at: At<'_>) -> io::Result<Stat> {
        Ok(self.stat_of(self.inode(at)?))
    }

    fn list(&mut self, at: At<'_>) -> io::Result<Vec<Vec<u8>>> {
        let inode = self.inode(at)?;
        let mut names = self.host().disk.list(inode).map_err(error)?;
        names.sort_by_cached_key(|_| self.rng.word());
        Ok(names.into_iter().map(|name| name.bytes).collect())
    }

    fn open(&mut self, at: At<'_>) -> io::Result<(Open, Stat)> {
        self.open_inode(self.inode(at)?)
    }

    fn open_stored(&mut self, path: &Path) -> io::Result<(Open, Stat)> {
        let path = path.to_str().expect("the store's paths are text");
        let inode = match path.split_once("/fd/") {
            Some((_, raw)) => self.host().inode(raw.parse().expect("a descriptor is a number")),
            None => self.host().disk.absolute(path.as_bytes()),
        };
        self.open_inode(inode.map_err(error)?)
    }

    fn stat_file(&mut self, file: &Open) -> io::Result<Stat> {
        Ok(self.stat_of(file.inode))
    }

    fn read(&mut self, file: &Open, range: Range<u64>) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; (range.end - range.start) as usize];
        let count =
            self.change(|disk, _, _| disk.content(file.inode)?.read(range.start, &mut bytes, false))?;
        if count == bytes.len() { Ok(bytes) } else { Err(ErrorKind::UnexpectedEof.into()) }
    }

    fn append(&mut self, at: At<'_>, bytes: &[u8]) -> io::Result<()> {
        let (folder, name) = self.place(at)?;
        self.change(|disk, now, rng| {
            let inode =
                disk.open(folder, &name, OpenOptions { create: true, ..OpenOptions::default() }, now, rng)?;
            match bytes {
                [] => Ok(()),
                _ => disk.alter(inode, now, |content| content.write(content.bytes(), bytes, false, rng)),
            }
        })?;
        self.notify(at, !bytes.is_empty())
    }

    fn link(&mut self, file: &Open, to: At<'_>) -> io::Result<()> {
        let (folder, name) = self.place(to)?;
        self.change(|disk, _, rng| disk.link_inode(file.inode, (folder, &name), rng))?;
        self.notify(to, false)
    }

    fn symlink(&mut self, target: &str, at: At<'_>) -> io::Result<()> {
        let (folder, name) = self.place(at)?;
        self.change(|disk, now, rng| disk.make_named(Body::Symlink(target.into()), folder, &name, now, rng))?;
        self.notify(at, false)
    }

    fn make_folder(&mut self, at: At<'_>) -> io::Result<()> {
        let (folder, name) = self.place(at)?;
        self.change(|disk, now, rng| disk.make_dir(folder, &name, now, rng))?;
        self.notify(at, true)
    }

    fn set_attributes(&mut self, at: At<'_>, mode: u32, modified: i128) -> io::Result<()> {
        let inode = self.inode(at)?;
        self.host().disk.meta_mut(inode).mode = mode;
        self.host().disk.meta_mut(inode).modified.0 =
            UnixNanos(modified.try_into().expect("a simulated time"));
        self.notify(at, false)
    }

    fn rename(&mut self, from: At<'_>, to: At<'_>) -> io::Result<()> {
        let (old, new) = (self.place(from)?, self.place(to)?);
        let is_folder = matches!(self.stat(from)?.kind, Kind::Folder { .. });
        self.change(|disk, _, rng| {
            // No file system leaves a folder with two names after a power cut.
            disk.options().torn_renames &= !is_folder;
            disk.rename((old.0, &old.1), (new.0, &new.1), rng)
        })?;
        self.notify(from, is_folder).and(self.notify(to, is_folder))
    }

    fn remove(&mut self, at: At<'_>) -> io::Result<()> {
        let (folder, name) = self.place(at)?;
        self.change(|disk, _, rng| match disk.unlink(folder, &name, rng) {
            Err(Errno::IS_A_DIRECTORY) => disk.remove_dir(folder, &name, rng),
            removed => removed,
        })?;
        self.notify(at, false)
    }

    fn sync(&mut self, at: At<'_>) -> io::Result<()> {
        let inode = self.inode(at)?;
        self.change(|disk, _, _| {
            let promise = disk.promise(inode);
            disk.keep(inode, promise)
        })
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        let mut world = self.world.borrow_mut();
        let host = world.node(self.node);
        if host.power_cuts == self.power_cuts {
            host.disk.closed(self.inode, (0, 0));
        }
    }
}
