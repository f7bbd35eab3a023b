//! Disk operations: the time at which they complete, and their effects.

use std::sync::LazyLock;

use ringway::Nanos;
use ringway::limits::IO_ALIGNMENT;
use ringway::status::UnixNanos;
use ringway::uring::{Errno, Mapping, OpenOptions, Outcome, Taken};

use super::disk::{BLOCK_BYTES, Content, Disk};
use super::faults::Fault;
use super::job::{Job, OpKind, Request};
use super::node::{Node, Target};
use super::rng::Rng;
use super::world::{Event, World};

static TRACED_PATH: LazyLock<Option<String>> = LazyLock::new(|| std::env::var("TRACE_PATH").ok());

/// Context of one operation.
struct Run<'a> {
    node: &'a mut Node,
    rng: &'a mut Rng,
    now: UnixNanos,
}

impl World {
    pub(super) fn ask_disk(&mut self, id: u64, mut job: Job, fault: Option<Fault>) {
        let Self { nodes, rng, now, .. } = self;
        let Some(node) = nodes.get_mut(&job.key.node) else { unreachable!("a core has a node") };
        if let Request::Sync { file, promise } = &mut job.request {
            *promise = node.inode(*file).ok().and_then(|inode| node.disk.promise(inode));
        }
        let options = node.disk.options();
        let inline = (rng.happens(options.inline) || *now < node.cached_until)
            && !node.frozen
            && node.slowness == 1
            && fault.is_none();
        let range = match job.kind {
            OpKind::Sync => options.sync_time,
            OpKind::Read | OpKind::Write | OpKind::Map => options.data_time,
            _ => options.name_time,
        };
        let mut delay = rng.time(range).plus(Nanos(job.span.len() as u64 * 1000 / options.rate.max(1)));
        delay = Nanos(delay.0.saturating_mul(node.slowness));
        if let Some(Fault::Slow(more)) = fault {
            delay = delay.plus(more);
        }
        // A close happens within the call. A sync never does, because its content must be fixed when the sync is
        // submitted.
        if job.kind == OpKind::Close || (inline && job.kind != OpKind::Sync) {
            let result = self.run_disk(&mut job, fault);
            self.finish(job, result);
            return;
        }
        self.jobs.insert(id, job);
        self.after(delay, Event::Disk(id, fault));
    }

    pub(super) fn disk_due(&mut self, id: u64, fault: Option<Fault>) {
        let Some(job) = self.jobs.get(&id) else { return };
        let node = job.key.node;
        let host = self.node(node);
        if host.doomed {
            return;
        }
        if host.frozen || fault == Some(Fault::Hang) {
            host.stuck.push(id);
            return;
        }
        let Some(mut job) = self.jobs.remove(&id) else { return };
        let result = self.run_disk(&mut job, fault);
        if let Some(Fault::Crash(crash)) = fault {
            job.swallowed = true;
            self.jobs.insert(id, job);
            self.doom(node, crash.how);
            return;
        }
        self.finish(job, result);
    }

    /// Executes an operation, and prints it if one of its paths contains the text of `TRACE_PATH`.
    pub(super) fn run_disk(&mut self, job: &mut Job, fault: Option<Fault>) -> Result<Outcome, Errno> {
        let Some(text) = TRACED_PATH.as_ref() else { return self.execute(job, fault) };
        let paths = self.node(job.key.node).path_of(job);
        let result = self.execute(job, fault);
        if paths.contains(text) {
            let (millis, node, errno) = (self.now.0 / 1_000_000, job.key.node, result.as_ref().err());
            eprintln!("{millis} ms: n{node} {:?} {paths} {errno:?}", job.kind);
        }
        result
    }

    fn execute(&mut self, job: &mut Job, fault: Option<Fault>) -> Result<Outcome, Errno> {
        let now = self.wall(job.key.node);
        let Self { nodes, rng, .. } = self;
        let Some(node) = nodes.get_mut(&job.key.node) else { unreachable!("a core has a node") };
        if let Some(Fault::Fail(errno)) = fault {
            if let Request::Sync { file, promise } = &mut job.request {
                let inode = node.inode(*file)?;
                node.disk.break_promise(inode, promise.take(), rng);
            }
            return Err(errno);
        }
        let mut run = Run { node, rng, now };
        match job.kind {
            OpKind::Read => run.read(job, fault == Some(Fault::Short)).map(Outcome::Count),
            OpKind::Write => run.write(job, fault).map(Outcome::Count),
            OpKind::Close => Ok(self.close(job)),
            _ => run.other(job),
        }
    }

    fn close(&mut self, job: &Job) -> Outcome {
        let Request::Close { raw } = job.request else { unreachable!("a close") };
        let (id, life) = (job.key.node, job.key.life);
        match self.node(id).descriptors.remove(&raw) {
            Some(descriptor) => self.drop_descriptor(id, life, raw, &descriptor),
            None => panic!("node {id} closes descriptor {raw}, which is not open"),
        }
        Outcome::Done
    }
}

impl Run<'_> {
    fn disk(&mut self) -> &mut Disk {
        &mut self.node.disk
    }

    fn open(&self, file: i32) -> Result<(u64, bool, bool), Errno> {
        match self.node.target(file)? {
            Target::Inode { inode, write, direct } => Ok((inode, write, direct)),
            Target::Listener(_) | Target::Socket(..) => Err(Errno::INVALID),
        }
    }

    /// Returns how many bytes a transfer moves: all of them or, by chance or by plan, a part. It never moves zero
    /// bytes.
    fn part(&mut self, len: usize, direct: bool, short: bool) -> usize {
        let unit = if direct { IO_ALIGNMENT } else { 1 };
        let units = len / unit;
        let chance = self.node.disk.options().short;
        if units < 2 || !(short || self.rng.happens(chance)) {
            return len;
        }
        self.rng.within(1..=units as u64 - 1) as usize * unit
    }

    fn check_alignment(job: &Job, offset: u64) -> Result<(), Errno> {
        // Buffers begin on a page, so the span's start tells the memory's alignment.
        let aligned = [offset, job.span.start as u64, job.span.len() as u64];
        if aligned.iter().any(|number| !number.is_multiple_of(IO_ALIGNMENT as u64)) {
            return Err(Errno::INVALID);
        }
        Ok(())
    }

    fn read(&mut self, job: &mut Job, short: bool) -> Result<usize, Errno> {
        let Request::Read { file, offset } = job.request else { unreachable!("a read") };
        let (inode, _, direct) = self.open(file)?;
        if direct && offset < self.disk().content(inode)?.bytes() {
            Self::check_alignment(job, offset)?;
        }
        let len = self.part(job.span.len(), direct, short);
        self.disk().content(inode)?.read(offset, &mut job.space()[..len], direct)
    }

    fn write(&mut self, job: &Job, fault: Option<Fault>) -> Result<usize, Errno> {
        let Request::Write { file, mut offset } = job.request else { unreachable!("a write") };
        let (inode, write, direct) = self.open(file)?;
        if !write {
            return Err(Errno::BAD_DESCRIPTOR);
        }
        if direct {
            Self::check_alignment(job, offset)?;
        }
        let mut len = self.part(job.span.len(), direct, fault == Some(Fault::Short));
        if fault == Some(Fault::Misdirect) {
            let blocks = self.disk().content(inode)?.bytes() / BLOCK_BYTES as u64;
            offset = self.rng.below(blocks + 2) * BLOCK_BYTES as u64 + offset % BLOCK_BYTES as u64;
        }
        let device = self.disk().meta(inode).device;
        let available = self.disk().available(device);
        while self.disk().content(inode)?.more_room(offset, len) > available {
            len = len
                .saturating_sub(len % IO_ALIGNMENT)
                .saturating_sub(if len.is_multiple_of(IO_ALIGNMENT) { IO_ALIGNMENT } else { 0 });
            if len == 0 {
                return Err(Errno::NO_SPACE);
            }
        }
        let (now, data) = (self.now, &job.data()[..len]);
        let Self { node, rng, .. } = self;
        node.disk.alter(inode, now, |content| {
            content.write(offset, data, direct, rng);
            if fault == Some(Fault::Lose) {
                content.lose(offset, data.len());
            }
        })?;
        Ok(len)
    }

    fn other(&mut self, job: &mut Job) -> Result<Outcome, Errno> {
        match job.kind {
            OpKind::OpenRoot | OpKind::Open => self.opening(job),
            OpKind::Sync | OpKind::Allocate | OpKind::Truncate | OpKind::Reflink | OpKind::Lock => {
                self.content(job).map(|()| Outcome::Done)
            }
            OpKind::Rename | OpKind::Link | OpKind::Unlink | OpKind::RemoveDir | OpKind::MakeDir => {
                self.names(&job.request).map(|()| Outcome::Done)
            }
            _ => self.question(&job.request),
        }
    }

    fn opening(&mut self, job: &Job) -> Result<Outcome, Errno> {
        let (inode, options, path) = match &job.request {
            Request::OpenRoot { path } => {
                let inode = self.disk().absolute(path)?;
                self.disk().names(inode)?;
                (inode, OpenOptions::default(), String::from_utf8_lossy(path).into_owned())
            }
            Request::Open { dir, path, options, room } => {
                let at = self.node.inode(*dir)?;
                let Self { node, rng, now } = self;
                let inode = node.disk.open(at, path, *options, *now, rng)?;
                if let Err(errno) = self.take_room(inode, *room) {
                    let Self { node, rng, .. } = self;
                    node.disk.unlink(at, path, rng)?;
                    return Err(errno);
                }
                (inode, *options, self.node.path_of(job))
            }
            Request::CreateWhole { dir, name } => {
                let (at, Self { node, rng, now }) = (self.node.inode(*dir)?, &mut *self);
                let inode = node.disk.create_whole(at, name.as_deref(), job.data(), *now, rng)?;
                (inode, OpenOptions { write: true, ..OpenOptions::default() }, self.node.path_of(job))
            }
            other => unreachable!("an open: {other:?}"),
        };
        let target = Target::Inode { inode, write: options.write, direct: options.direct };
        Ok(Outcome::Opened(self.node.open(job.key.core, target, path)))
    }

    fn content(&mut self, job: &mut Job) -> Result<(), Errno> {
        let now = self.now;
        match &mut job.request {
            Request::Sync { file, promise } => {
                let inode = self.node.inode(*file)?;
                self.disk().keep(inode, promise.take())
            }
            Request::Allocate { file, offset, bytes } => {
                let (inode, write, _) = self.open(*file)?;
                if !write {
                    return Err(Errno::BAD_DESCRIPTOR);
                }
                let device = self.disk().meta(inode).device;
                if self.disk().options().reserves_whole_ranges && *bytes > self.disk().available(device) {
                    return Err(Errno::NO_SPACE);
                }
                let end = *offset + *bytes;
                self.take_room(inode, end)
            }
            Request::Truncate { file, bytes } => {
                let (inode, write, _) = self.open(*file)?;
                if !write {
                    return Err(Errno::INVALID);
                }
                self.disk().alter(inode, now, |content| content.truncate(*bytes))
            }
            Request::SetAttributes { file, mode, modified } => {
                let inode = self.node.inode(*file)?;
                let meta = self.disk().meta_mut(inode);
                meta.mode = *mode;
                if let Some(time) = *modified {
                    // The product flushes such a file with fsync, which keeps the time too.
                    let time = UnixNanos(u64::try_from(time).unwrap_or_default());
                    meta.modified = (time, time);
                }
                Ok(())
            }
            Request::Reflink { from, to, offset } => {
                let (from, to) = (self.node.inode(*from)?, self.node.inode(*to)?);
                self.reflink(from, to, *offset)
            }
            Request::Lock { file } => {
                let inode = self.node.inode(*file)?;
                let mine = (job.key.life, *file);
                let meta = self.disk().meta_mut(inode);
                if meta.lock.is_some_and(|holder| holder != mine) {
                    return Err(Errno::AGAIN);
                }
                meta.lock = Some(mine);
                Ok(())
            }
            other => unreachable!("an operation on content: {other:?}"),
        }
    }

    /// Allocates up to `end`, or as far as there is space.
    fn take_room(&mut self, inode: u64, end: u64) -> Result<(), Errno> {
        if end == 0 {
            return Ok(());
        }
        let device = self.disk().meta(inode).device;
        let available = self.disk().available(device);
        let reached = self.disk().content(inode)?.reach(end, available);
        let now = self.now;
        self.disk().alter(inode, now, |content| content.allocate(reached))?;
        if reached < end { Err(Errno::NO_SPACE) } else { Ok(()) }
    }

    fn reflink(&mut self, from: u64, to: u64, offset: u64) -> Result<(), Errno> {
        if !self.disk().options().reflink {
            return Err(Errno::NOT_SUPPORTED);
        }
        if self.disk().meta(from).device != self.disk().meta(to).device {
            return Err(Errno::CROSSES);
        }
        let source = self.disk().content(from)?.clone();
        if !self.disk().content(to)?.can_share(&source, offset) {
            return Err(Errno::NOT_SUPPORTED);
        }
        let now = self.now;
        self.disk().alter(to, now, |content| content.share(&source, offset))
    }

    /// Returns the file whose name an operation deletes or replaces, or that it moves to the trash.
    fn victim_of(&mut self, request: &Request) -> Option<(String, Content)> {
        let folder = |raw: &i32| self.node.descriptors.get(raw).map(|descriptor| descriptor.path.as_str());
        let (dir, name) = match request {
            _ if self.node.deleted.is_none() => return None,
            Request::Unlink { dir, name } => (dir, name),
            Request::Rename { from_dir, from, to_dir, .. } if folder(to_dir)?.contains("/trash") => {
                (from_dir, from)
            }
            Request::Rename { to_dir, to, taken: Taken::Replaced, .. } => (to_dir, to),
            _ => return None,
        };
        let path = format!("{}/{}", folder(dir)?, String::from_utf8_lossy(name));
        let inode = self.node.disk.named(self.node.inode(*dir).ok()?, name).ok()?;
        Some((path, self.disk().content(inode).ok()?.clone()))
    }

    fn names(&mut self, request: &Request) -> Result<(), Errno> {
        let victim = self.victim_of(request);
        self.change_names(request)?;
        self.node.deleted.iter_mut().zip(victim).for_each(|(deleted, victim)| deleted.push(victim));
        Ok(())
    }

    fn change_names(&mut self, request: &Request) -> Result<(), Errno> {
        let Self { node, rng, now } = self;
        let at = |raw: i32| node.inode(raw);
        match request {
            Request::Rename { from_dir, from, to_dir, to, taken } => {
                let (from, to) = ((at(*from_dir)?, &from[..]), (at(*to_dir)?, &to[..]));
                match taken {
                    Taken::Replaced => node.disk.rename(from, to, rng),
                    Taken::Kept => node.disk.rename_new(from, to, rng),
                    Taken::Exchanged => node.disk.exchange(from, to, rng),
                }
            }
            Request::Link { from_dir, from, to_dir, to } => {
                let (from, to) = ((at(*from_dir)?, &from[..]), (at(*to_dir)?, &to[..]));
                if from.1.is_empty() {
                    node.disk.link_inode(from.0, to, rng)
                } else {
                    node.disk.link(from, to, rng)
                }
            }
            Request::Unlink { dir, name } => {
                let dir = at(*dir)?;
                node.disk.unlink(dir, name, rng)
            }
            Request::RemoveDir { dir, name } => {
                let dir = at(*dir)?;
                node.disk.remove_dir(dir, name, rng)
            }
            Request::MakeDir { dir, name } => {
                let dir = at(*dir)?;
                node.disk.make_dir(dir, name, *now, rng).map(|_| ())
            }
            other => unreachable!("an operation on names: {other:?}"),
        }
    }

    fn question(&mut self, request: &Request) -> Result<Outcome, Errno> {
        match request {
            Request::Stat { file } => {
                let inode = self.node.inode(*file)?;
                Ok(Outcome::Stat(self.disk().stat(inode)))
            }
            Request::StatName { dir, name } => {
                let dir = self.node.inode(*dir)?;
                let inode = self.disk().named(dir, name)?;
                Ok(Outcome::Stat(self.disk().stat(inode)))
            }
            Request::StatNames { dir, names } => {
                let dir = self.node.inode(*dir)?;
                let stat_of =
                    |name: &Vec<u8>| self.disk().named(dir, name).map(|inode| self.disk().stat(inode));
                Ok(Outcome::Stats(names.iter().map(stat_of).collect()))
            }
            Request::List { dir, filter } => {
                let inode = self.node.inode(*dir)?;
                let mut names = self.disk().list(inode)?;
                if let Some(filter) = filter {
                    names.retain(|name| !filter.take(&name.bytes));
                    filter.end();
                }
                Ok(Outcome::Names(names))
            }
            Request::Space { dir, commits } => {
                let inode = self.node.inode(*dir)?;
                let now = self.now;
                Ok(self.disk().shown_space(inode, *commits, now))
            }
            Request::Resident { .. } | Request::Unwritten { .. } if !self.disk().options().cachestat => {
                Err(Errno::NOT_SUPPORTED)
            }
            Request::Resident { file, offset, bytes } => {
                let inode = self.node.inode(*file)?;
                let resident = self.disk().content(inode)?.resident(*offset, *bytes);
                Ok(Outcome::Count(resident as usize))
            }
            Request::Unwritten { file } => {
                let inode = self.node.inode(*file)?;
                Ok(Outcome::Count(self.disk().content(inode)?.unwritten()))
            }
            Request::Map { file, bytes } => {
                let inode = self.node.inode(*file)?;
                let mut memory = vec![0; *bytes as usize].into_boxed_slice();
                self.disk().content(inode)?.read(0, &mut memory, false)?;
                Ok(Outcome::Mapped(Mapping::owned(memory)))
            }
            other => unreachable!("a question to a disk: {other:?}"),
        }
    }
}
