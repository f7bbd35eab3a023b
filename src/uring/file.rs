//! Files and directories. Every file is opened through the handle of a directory. A name is a single component, or a
//! path that the kernel resolves beneath the directory without following links (kernel-notes/openat2.md).

#![expect(clippy::wildcard_enum_match_arm, reason = "an answer of another kind is a bug of the ring")]

use std::ffi::{CStr, CString};
use std::fmt;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use super::buffer::{Buffer, Span};
use super::core::Core;
use super::errno::Errno;
use super::handle::Handle;
use super::map::Mapping;
use super::op::{
    CName, FileKind, Name, NameFilter, Op, OpenOptions, Outcome, Owner, SmallRead, Space, Stat, Taken,
};
use super::operation::Operation;
use crate::base::broken::{self, Broken};

/// Folder with a link for each open descriptor of this process (proc(5)).
pub const DESCRIPTORS: &str = "/proc/self/fd/";

/// An open regular file. Clones share the descriptor.
#[derive(Clone)]
pub struct File(Rc<Handle>);

/// An open directory. Clones share the descriptor.
#[derive(Clone)]
pub struct Dir(Rc<Handle>);

pub(crate) fn submit(op: Op) -> Operation {
    Core::current().submit(op)
}

fn c_string(name: &str) -> Result<CName, Errno> {
    let mut short = [0; 128];
    let Some(ended) = short.get_mut(..=name.len()) else {
        return CString::new(name).map(CName::from).map_err(|_| Errno::INVALID);
    };
    ended[..name.len()].copy_from_slice(name.as_bytes());
    CStr::from_bytes_with_nul(ended).map(CName::from).map_err(|_| Errno::INVALID)
}

/// Returns a name as one path component, as rename, link and unlink require it.
fn component(name: &str) -> Result<CName, Errno> {
    if name.is_empty() || name == "." || name == ".." || name.contains('/') {
        return Err(Errno::INVALID);
    }
    c_string(name)
}

async fn done(op: Op) -> Result<(), Errno> {
    submit(op).await.0.map(|_| ())
}

pub(super) async fn flush(file: &Rc<Handle>, data_only: bool) -> Result<(), Errno> {
    if broken::is(Broken::FlushesSkipped) {
        return Ok(());
    }
    done(Op::Sync { file: Rc::clone(file), data_only }).await
}

async fn flush_with_others(file: &Rc<Handle>, data_only: bool) -> Result<(), Errno> {
    let flushes = Core::current().flushes();
    flushes.flush(file, data_only).await
}

async fn opened(op: Op) -> Result<Rc<Handle>, Errno> {
    match ask(op).await? {
        Outcome::Opened(raw) => Ok(Rc::new(Handle::new(&Core::current(), raw))),
        other => unreachable!("an open completed with {other:?}"),
    }
}

/// Performs an operation without a buffer. The task goes on at once if the ring answers within the call.
async fn ask(mut op: Op) -> Result<Outcome, Errno> {
    let answer = Core::current().answer(&mut op);
    match answer {
        Some(answer) => answer,
        None => submit(op).await.0,
    }
}

fn stat(answer: Result<Outcome, Errno>) -> Result<Stat, Errno> {
    match answer? {
        Outcome::Stat(stat) => Ok(stat),
        other => unreachable!("a stat completed with {other:?}"),
    }
}

pub(crate) async fn counted(mut op: Op) -> (Result<usize, Errno>, Buffer) {
    let answer = if matches!(op, Op::Read { .. }) { Core::current().answer(&mut op) } else { None };
    let (result, buffer) = match answer {
        Some(answer) => (answer, op.into_buffer()),
        None => submit(op).await,
    };
    let buffer = buffer.expect("the ring gives the buffer back with the last completion");
    let count = result.map(|outcome| match outcome {
        Outcome::Count(count) => count,
        other => unreachable!("a transfer completed with {other:?}"),
    });
    (count, buffer)
}

/// Byte range of a file.
#[derive(Clone, Debug)]
pub struct Extent {
    /// The file.
    pub file: File,
    /// Offset of the range, in bytes.
    pub offset: u64,
    /// Length of the range, in bytes.
    pub bytes: usize,
}

impl File {
    fn new(handle: Rc<Handle>, direct: bool) -> Self {
        handle.direct.set(direct);
        Self(handle)
    }

    /// Returns whether the file was opened for direct I/O, so that its reads have to be aligned.
    #[must_use]
    pub fn is_direct(&self) -> bool {
        self.0.direct.get()
    }

    /// Returns a path by which other threads can reach the file while it is open here, also if it has no name.
    #[must_use]
    pub fn descriptor_path(&self) -> String {
        format!("{DESCRIPTORS}{}", self.0.raw())
    }

    /// Returns another descriptor of the file, for blocking calls. A simulated file has none.
    pub(crate) fn duplicate(&self) -> Result<std::fs::File, Errno> {
        Ok(super::kernel::duplicate(self.0.raw())?)
    }

    /// Returns the range if all of it is in the page cache, so that it can be sent from there.
    pub async fn cached(&self, offset: u64, bytes: usize) -> Option<Extent> {
        let resident = self.resident(offset, bytes as u64).await.ok()?;
        (resident >= bytes as u64).then(|| Extent { file: self.clone(), offset, bytes })
    }

    /// Returns whether the page cache is known to have written all of the file. The disk may not have flushed it.
    pub async fn is_written(&self) -> bool {
        matches!(ask(Op::Unwritten { file: Rc::clone(&self.0) }).await, Ok(Outcome::Count(0)))
    }

    /// Returns whether every read of this descriptor is known to reach the disk.
    pub(crate) fn bypasses_cache(&self) -> bool {
        self.is_direct() && Core::current().has_true_direct_io(self.0.raw())
    }

    /// Lets the next reads of the first `bytes` reach the disk. Without direct I/O, it flushes the file and drops its
    /// pages from the page cache.
    pub(crate) async fn leave_cache(&self, bytes: u64) {
        /// Bytes that the core drops in one turn. A larger page than that would stay.
        const STEP_BYTES: usize = 32 << 20;
        if self.bypasses_cache() {
            return;
        }
        let _the_reads_show_a_loss = self.sync_segment().await;
        for offset in (0..bytes).step_by(STEP_BYTES) {
            Core::current().drop_cached(self.0.raw(), offset, STEP_BYTES as u64);
            super::yield_now().await;
        }
    }

    pub(super) fn handle(&self) -> &Rc<Handle> {
        &self.0
    }

    /// Leaves the last close of the file to a kernel thread, so that this core does not wait for it. The last close of
    /// an unlinked file frees its page cache and its blocks (kernel-notes/cancellation.md).
    pub fn close_aside(&self) {
        self.0.close_aside();
    }

    /// Reads into `buffer[span]` at `offset`. Returns fewer bytes only at the end of the file. The call does not change
    /// how many bytes of the buffer count as filled.
    pub async fn read_at(
        &self,
        mut buffer: Buffer,
        span: Span,
        offset: u64,
    ) -> (Result<usize, Errno>, Buffer) {
        let mut count = 0;
        while count < span.len() {
            let rest = span.start + count..span.end;
            let op = Op::Read { file: Rc::clone(&self.0), buffer, span: rest, offset: offset + count as u64 };
            let (result, back) = counted(op).await;
            buffer = back;
            match result {
                Ok(0) => break,
                Ok(more) => count += more,
                Err(Errno::INTERRUPTED) => {}
                Err(errno) => return (Err(errno), buffer),
            }
        }
        (Ok(count), buffer)
    }

    /// Writes the whole of `buffer[span]` at `offset`.
    pub async fn write_at(&self, buffer: Buffer, span: Span, offset: u64) -> (Result<(), Errno>, Buffer) {
        self.write(buffer, span, offset, false).await
    }

    /// Writes as `write_at` does, and makes these bytes durable. Earlier writes need not become durable. Where the ring
    /// can, this is one request, which needs no worker (kernel-notes/direct-io.md). After an error the file's content
    /// must not be trusted again.
    pub async fn write_durably(
        &self,
        buffer: Buffer,
        span: Span,
        offset: u64,
    ) -> (Result<(), Errno>, Buffer) {
        let flushed = Core::current().flushes_writes();
        match self.write(buffer, span, offset, flushed).await {
            (Ok(()), buffer) if !flushed => (self.sync_data().await, buffer),
            ended => ended,
        }
    }

    async fn write(
        &self,
        mut buffer: Buffer,
        span: Span,
        offset: u64,
        flushed: bool,
    ) -> (Result<(), Errno>, Buffer) {
        let mut count = 0;
        while count < span.len() {
            let rest = span.start + count..span.end;
            let file = Rc::clone(&self.0);
            let offset = offset + count as u64;
            let op = Op::Write { file, buffer, span: rest, offset, flushed };
            let (result, back) = counted(op).await;
            buffer = back;
            match result {
                Ok(0) => return (Err(Errno::IO), buffer),
                Ok(more) => count += more,
                Err(Errno::INTERRUPTED) => {}
                Err(errno) => return (Err(errno), buffer),
            }
        }
        (Ok(()), buffer)
    }

    /// Makes the content durable (fdatasync). After an error the file's content must not be trusted again.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn sync_data(&self) -> Result<(), Errno> {
        flush(&self.0, true).await
    }

    /// Flushes a segment, together with others that wait. The log's flush waits for none of them.
    ///
    /// # Errors
    /// The errors of `sync_data`.
    pub async fn sync_segment(&self) -> Result<(), Errno> {
        flush_with_others(&self.0, true).await
    }

    /// Flushes a segment as `sync_segment` does, with its owner, mode and time (fsync).
    ///
    /// # Errors
    /// The errors of `sync_data`.
    pub async fn sync_with_attributes(&self) -> Result<(), Errno> {
        flush_with_others(&self.0, false).await
    }

    /// Allocates blocks for a range, and extends the size to its end. On a full disk the file may keep the blocks that
    /// were free; `take_room` returns them.
    ///
    /// The range should have no blocks yet: XFS needs free space for all of it. See kernel-notes/direct-io.md.
    ///
    /// # Errors
    /// `Errno::NO_SPACE` if the disk is full; `NOT_SUPPORTED` where the file system cannot.
    pub async fn allocate(&self, range: Range<u64>) -> Result<(), Errno> {
        if range.is_empty() {
            return Ok(());
        }
        done(Op::Allocate { file: Rc::clone(&self.0), offset: range.start, bytes: range.end - range.start })
            .await
    }

    /// Grows a file of `before` bytes to `bytes`, with all blocks or none. On a full disk the file shrinks back, so
    /// that a file that waits for space takes none from others. See kernel-notes/direct-io.md.
    ///
    /// # Errors
    /// The errors of `allocate`, or the error of giving the blocks back.
    pub async fn take_room(&self, bytes: u64, before: u64) -> Result<(), Errno> {
        let taken = self.allocate(before..bytes).await;
        if taken.is_err_and(Errno::is_disk_full) {
            self.truncate(before).await?;
        }
        taken
    }

    /// Sets the size.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn truncate(&self, bytes: u64) -> Result<(), Errno> {
        done(Op::Truncate { file: Rc::clone(&self.0), bytes }).await
    }

    /// Sets the permission bits, after the owner and the group if they are given and the process may set them.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn set_mode(&self, mode: u32, owner: Option<(u32, u32)>) -> Result<(), Errno> {
        done(Op::SetMode { file: Rc::clone(&self.0), mode, owner }).await
    }

    /// Sets the owner and the permission bits.
    pub(crate) async fn give_to(&self, owner: Owner, mode: u32) -> Result<(), Errno> {
        done(Op::SetAttributes { file: Rc::clone(&self.0), owner, mode, modified: None }).await
    }

    /// Sets the owner, the permission bits, and the modification time in nanoseconds since 1970.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn set_attributes(&self, owner: Owner, mode: u32, modified: i128) -> Result<(), Errno> {
        done(Op::SetAttributes { file: Rc::clone(&self.0), owner, mode, modified: Some(modified) }).await
    }

    /// Returns the metadata of the file.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn stat(&self) -> Result<Stat, Errno> {
        stat(ask(Op::Stat { file: Rc::clone(&self.0) }).await)
            .inspect(|stat| self.0.device.set(Some(stat.device)))
    }

    /// Returns the metadata that the file had when `Dir::open` opened it, or else the present one.
    pub(crate) async fn stat_at_open(&self) -> Result<Stat, Errno> {
        match self.0.opened_as.get() {
            Some(stat) => Ok(stat),
            None => self.stat().await,
        }
    }

    /// Gives the file a further name.
    ///
    /// # Errors
    /// The errors of `Dir::link`. `NOT_FOUND` if the file has no name any more.
    pub async fn link(&self, to_dir: &Dir, to: &str) -> Result<(), Errno> {
        let from = CName::default();
        let to = component(to)?;
        done(Op::Link { from_dir: Rc::clone(&self.0), from, to_dir: Rc::clone(&to_dir.0), to }).await
    }

    /// Takes the exclusive advisory lock without waiting.
    ///
    /// # Errors
    /// `Errno::AGAIN` if another process has it.
    pub async fn lock(&self) -> Result<(), Errno> {
        done(Op::Lock { file: Rc::clone(&self.0) }).await
    }

    /// Returns the number of bytes of the range that are in the page cache.
    ///
    /// # Errors
    /// `Errno::NOT_SUPPORTED` where the kernel cannot tell.
    pub async fn resident(&self, offset: u64, bytes: u64) -> Result<u64, Errno> {
        match ask(Op::Resident { file: Rc::clone(&self.0), offset, bytes }).await? {
            Outcome::Count(count) => Ok(count as u64),
            other => unreachable!("a residency query completed with {other:?}"),
        }
    }

    /// Maps the whole of a sealed file.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn map(&self) -> Result<Mapping, Errno> {
        let bytes = self.stat().await?.bytes;
        match submit(Op::Map { file: Rc::clone(&self.0), bytes }).await.0? {
            Outcome::Mapped(mapping) => Ok(mapping),
            other => unreachable!("a mapping completed with {other:?}"),
        }
    }

    /// Shares the content of `self` with the empty file `to`, copy on write.
    ///
    /// # Errors
    /// `NOT_SUPPORTED` where the file system cannot, `CROSSES` between file systems.
    pub async fn reflink_to(&self, to: &Self) -> Result<(), Errno> {
        self.reflink_at(to, 0).await
    }

    /// Shares the whole content with the end of another file, at an offset of whole blocks.
    ///
    /// # Errors
    /// Those of [`reflink_to`](Self::reflink_to).
    pub async fn reflink_at(&self, to: &Self, offset: u64) -> Result<(), Errno> {
        done(Op::Reflink { from: Rc::clone(&self.0), to: Rc::clone(&to.0), offset }).await
    }
}

impl Dir {
    /// Opens a configured root by absolute path.
    ///
    /// # Errors
    /// `NOT_A_DIRECTORY` for a file, or the kernel's error.
    pub async fn open_root(path: &str) -> Result<Self, Errno> {
        opened(Op::OpenRoot { path: c_string(path)? }).await.map(Self)
    }

    /// Opens a file beneath this directory by relative path.
    ///
    /// # Errors
    /// `CROSSES` for a path that leaves the directory. `LOOP` for a path with a symbolic link. `INVALID` for a FIFO,
    /// device or directory. Otherwise the kernel's error.
    pub async fn open(&self, path: &str, options: OpenOptions) -> Result<File, Errno> {
        Ok(self.open_with_stat(path, options).await?.0)
    }

    /// Opens a file as `open` does, and returns its metadata too.
    ///
    /// # Errors
    /// The errors of `open`.
    pub async fn open_with_stat(&self, path: &str, options: OpenOptions) -> Result<(File, Stat), Errno> {
        let op = Op::Open { dir: Rc::clone(&self.0), path: c_string(path)?, options };
        let file = File::new(opened(op).await?, options.direct);
        let stat = file.stat().await?;
        if stat.kind != FileKind::Regular {
            return Err(Errno::INVALID);
        }
        file.0.opened_as.set(Some(stat));
        Ok((file, stat))
    }

    /// Opens and reads a regular file of 1 to `most` bytes. Returns `None` for any other file, for a changing one, and
    /// after an error. With `beside`, a helper thread does what it can, which takes longer and less of the core's time.
    pub async fn read_small(&self, path: &str, most: u64, beside: bool) -> Option<(File, SmallRead)> {
        if beside
            && let Ok(Outcome::Small(raw, read)) =
                ask(Op::ReadSmall { dir: Rc::clone(&self.0), path: c_string(path).ok()?, most }).await
        {
            let handle = Handle::new(&Core::current(), raw);
            handle.device.set(Some(read.stat.device));
            return Some((File(Rc::new(handle)), *read));
        }
        Box::pin(self.read_small_here(path, most)).await
    }

    async fn read_small_here(&self, path: &str, most: u64) -> Option<(File, SmallRead)> {
        let (file, stat) = self.open_with_stat(path, OpenOptions::default()).await.ok()?;
        let bytes = usize::try_from(stat.bytes).ok().filter(|_| (1..=most).contains(&stat.bytes))?;
        // A file that was written past the page cache would look like a flushed one after the read.
        let was_written = file.is_written().await;
        let (count, buffer) = file.read_at(Buffer::heap(bytes), 0..bytes, 0).await;
        let after = file.stat().await.ok()?;
        (count == Ok(bytes) && (after.bytes, after.modified) == (stat.bytes, stat.modified))
            .then(|| (file, SmallRead { stat, content: buffer.memory()[..bytes].to_vec(), was_written }))
    }

    /// Creates a file if its name, a single component, is free, and opens it for reading and writing. Where the file
    /// system preallocates, the file gets blocks for `room` bytes, which become its size. With `direct`, it is opened
    /// for direct I/O. The name is durable only after `sync`.
    ///
    /// # Errors
    /// `EXISTS`; `NO_SPACE` if the disk has too few blocks; `INVALID` where direct I/O is refused; or the kernel's
    /// error. After every error but `EXISTS` the name is removed again, unless the disk refuses that too.
    pub async fn create(&self, name: &str, direct: bool, room: u64) -> Result<File, Errno> {
        self.create_with_mode(name, direct, room, 0o600).await
    }

    /// Creates a file as `create` does, with these permission bits less the umask.
    ///
    /// # Errors
    /// The errors of `create`.
    pub async fn create_with_mode(
        &self,
        name: &str,
        direct: bool,
        room: u64,
        mode: u32,
    ) -> Result<File, Errno> {
        let op = Op::Create { dir: Rc::clone(&self.0), name: component(name)?, direct, room, mode };
        let handle = opened(op).await?;
        handle.is_created.set(true);
        Ok(File::new(handle, direct))
    }

    /// Creates a file that has the buffer's content, and these permission bits less the umask. A failed call may leave
    /// the name. A file without a name ends with its last descriptor, unless `File::link` has given it one.
    pub async fn create_whole(
        &self,
        name: Option<&str>,
        mode: u32,
        buffer: Buffer,
    ) -> (Result<File, Errno>, Buffer) {
        let Ok(name) = name.map(component).transpose() else { return (Err(Errno::INVALID), buffer) };
        let (result, buffer) = submit(Op::CreateWhole { dir: Rc::clone(&self.0), name, mode, buffer }).await;
        let file = result.map(|outcome| {
            let handle = Handle::new(&Core::current(), outcome.descriptor().expect("a new file has one"));
            handle.is_created.set(true);
            File(Rc::new(handle))
        });
        (file, buffer.expect("the ring gives the buffer back with the last completion"))
    }

    /// Opens a directory beneath this one by relative path.
    ///
    /// # Errors
    /// The errors of `open`.
    pub async fn open_dir(&self, path: &str) -> Result<Self, Errno> {
        let options = OpenOptions { directory: true, ..OpenOptions::default() };
        opened(Op::Open { dir: Rc::clone(&self.0), path: c_string(path)?, options }).await.map(Self)
    }

    /// Creates a directory, named by a single component, or opens the one that exists. The name is durable only after
    /// `sync`.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn make_dir(&self, name: &str) -> Result<Self, Errno> {
        self.make_dir_with_mode(name, 0o700).await
    }

    /// Creates a directory as `make_dir` does. Also returns whether it is new.
    pub(crate) async fn make_dir_and_tell(&self, name: &str) -> Result<(Self, bool), Errno> {
        match done(Op::MakeDir { dir: Rc::clone(&self.0), name: component(name)?, mode: 0o700 }).await {
            made @ (Ok(()) | Err(Errno::EXISTS)) => Ok((self.open_dir(name).await?, made.is_ok())),
            Err(errno) => Err(errno),
        }
    }

    /// Creates a directory as `make_dir` does, with these permission bits less the umask.
    pub(crate) async fn make_dir_with_mode(&self, name: &str, mode: u32) -> Result<Self, Errno> {
        match done(Op::MakeDir { dir: Rc::clone(&self.0), name: component(name)?, mode }).await {
            Ok(()) | Err(Errno::EXISTS) => self.open_dir(name).await,
            Err(errno) => Err(errno),
        }
    }

    /// Sets the permission bits of the directory.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn set_mode(&self, mode: u32) -> Result<(), Errno> {
        done(Op::SetMode { file: Rc::clone(&self.0), mode, owner: None }).await
    }

    /// Sets the owner and the permission bits of the directory.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn set_attributes(&self, owner: Owner, mode: u32) -> Result<(), Errno> {
        done(Op::SetAttributes { file: Rc::clone(&self.0), owner, mode, modified: None }).await
    }

    /// Makes the names in the directory durable (fsync).
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn sync(&self) -> Result<(), Errno> {
        flush(&self.0, false).await
    }

    /// Makes the names in a folder of segments durable, as `File::sync_segment` does for a file.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn sync_segments(&self) -> Result<(), Errno> {
        flush_with_others(&self.0, false).await
    }

    /// Renames a file to a name in `to_dir` and replaces the file there. The rename is durable only after a `sync` of
    /// both directories.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn rename(&self, from: &str, to_dir: &Self, to: &str) -> Result<(), Errno> {
        self.rename_as(from, to_dir, to, Taken::Replaced).await
    }

    /// Renames a file if the new name is free.
    ///
    /// # Errors
    /// `EXISTS`; `INVALID` where the file system cannot do it; or the kernel's error.
    pub async fn rename_new(&self, from: &str, to_dir: &Self, to: &str) -> Result<(), Errno> {
        self.rename_as(from, to_dir, to, Taken::Kept).await
    }

    /// Exchanges the files of two names.
    ///
    /// # Errors
    /// `NOT_FOUND` if either name is absent; `INVALID` where the file system cannot do it; or the kernel's error.
    pub async fn exchange(&self, one: &str, other_dir: &Self, other: &str) -> Result<(), Errno> {
        self.rename_as(one, other_dir, other, Taken::Exchanged).await
    }

    async fn rename_as(&self, from: &str, to_dir: &Self, to: &str, taken: Taken) -> Result<(), Errno> {
        let from = component(from)?;
        let to = component(to)?;
        done(Op::Rename { from_dir: Rc::clone(&self.0), from, to_dir: Rc::clone(&to_dir.0), to, taken }).await
    }

    /// Creates a second name for a file.
    ///
    /// # Errors
    /// `EXISTS`, `CROSSES`, `TOO_MANY_LINKS`, or the kernel's error.
    pub async fn link(&self, from: &str, to_dir: &Self, to: &str) -> Result<(), Errno> {
        let from = component(from)?;
        let to = component(to)?;
        done(Op::Link { from_dir: Rc::clone(&self.0), from, to_dir: Rc::clone(&to_dir.0), to }).await
    }

    /// Removes a name of a file.
    ///
    /// # Errors
    /// `NOT_FOUND`, or the kernel's error.
    pub async fn unlink(&self, name: &str) -> Result<(), Errno> {
        done(Op::Unlink { dir: Rc::clone(&self.0), name: component(name)? }).await
    }

    /// Removes a name of a file. Succeeds if the name is absent.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn remove(&self, name: &str) -> Result<(), Errno> {
        match self.unlink(name).await {
            Err(Errno::NOT_FOUND) => Ok(()),
            done => done,
        }
    }

    /// Removes an empty directory.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn remove_dir(&self, name: &str) -> Result<(), Errno> {
        done(Op::RemoveDir { dir: Rc::clone(&self.0), name: component(name)? }).await
    }

    /// Returns the metadata of a name. Links are not followed.
    ///
    /// # Errors
    /// `NOT_FOUND`, or the kernel's error.
    pub async fn stat_name(&self, name: &str) -> Result<Stat, Errno> {
        stat(submit(Op::StatName { dir: Rc::clone(&self.0), name: component(name)? }).await.0)
    }

    /// Returns the metadata of many names, in their order. Links are not followed.
    ///
    /// # Errors
    /// The error of the whole operation. Each name has its own result, like that of `stat_name`.
    pub async fn stat_names(&self, names: &[&str]) -> Result<Vec<Result<Stat, Errno>>, Errno> {
        let names = names.iter().map(|name| component(name)).collect::<Result<_, _>>()?;
        match submit(Op::StatNames { dir: Rc::clone(&self.0), names }).await.0? {
            Outcome::Stats(stats) => Ok(stats),
            other => unreachable!("stats completed with {other:?}"),
        }
    }

    /// Returns the metadata of the directory.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn stat(&self) -> Result<Stat, Errno> {
        stat(ask(Op::Stat { file: Rc::clone(&self.0) }).await)
    }

    /// Returns all names in the directory, sorted by their bytes.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn list(&self) -> Result<Vec<Name>, Errno> {
        self.list_rest(None).await
    }

    /// Lists the names that `filter` does not take.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn list_rest(&self, filter: Option<Arc<dyn NameFilter>>) -> Result<Vec<Name>, Errno> {
        match submit(Op::List { dir: Rc::clone(&self.0), filter }).await.0? {
            Outcome::Names(names) => Ok(names),
            other => unreachable!("a listing completed with {other:?}"),
        }
    }

    /// Returns the size and the free space of the file system. On btrfs, the latest changes may not show.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn space(&self) -> Result<Space, Errno> {
        Ok(self.look_at_space(false).await?.0)
    }

    /// Returns the space with all changes so far. That takes a commit on btrfs.
    pub(crate) async fn true_space(&self) -> Result<Space, Errno> {
        Ok(self.look_at_space(true).await?.0)
    }

    /// Returns the space, and whether it may lack the latest changes.
    pub(super) async fn look_at_space(&self, commits: bool) -> Result<(Space, bool), Errno> {
        let is_late_ignored = broken::is(Broken::LateSpaceTrusted);
        match submit(Op::Space { dir: Rc::clone(&self.0), commits: commits && !is_late_ignored }).await.0? {
            Outcome::Space(space) => Ok((space, false)),
            Outcome::LateSpace(space) => Ok((space, !is_late_ignored)),
            other => unreachable!("a space query completed with {other:?}"),
        }
    }
}

impl fmt::Debug for File {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "File({:?})", self.0)
    }
}

impl fmt::Debug for Dir {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Dir({:?})", self.0)
    }
}
