//! File operations as system calls on a helper thread, for hosts that refuse io_uring. See
//! kernel-notes/without-io-uring.md.

use std::ffi::CStr;
use std::os::fd::{BorrowedFd, IntoRawFd};

use rustix::fs::{AtFlags, FallocateFlags, Mode, OFlags, RenameFlags, ResolveFlags};
use rustix::{fs, io};

use crate::uring::buffer::{Buffer, Span};
use crate::uring::errno::Errno;
use crate::uring::op::{CName, Op, OpenOptions, Taken};

use super::blocking::{Job, Reply};
use super::entry::{RESOLVE, open_flags};
use super::finish::{opened, stat};
use super::helper::Work;
use super::{sys, whole_file};

/// System call for a helper thread. It names descriptors by number, because the ring keeps the operation that holds
/// them.
pub(super) enum Call {
    /// Job that io_uring does not support either.
    Job(Job),
    OpenRoot(CName),
    Open(i32, CName, OpenOptions),
    CreateWhole(i32, Option<CName>, u32, Memory),
    Close(i32),
    Read(i32, Memory, u64),
    Write(i32, Source, u64),
    Sync {
        file: i32,
        data_only: bool,
    },
    Allocate {
        file: i32,
        offset: u64,
        bytes: u64,
    },
    StatName(i32, CName),
    Rename {
        from: (i32, CName),
        to: (i32, CName),
        taken: Taken,
    },
    Unlink(i32, CName, AtFlags),
    MakeDir(i32, CName, u32),
}

/// Part of a buffer. The ring keeps the buffer with its operation until the call has completed.
pub(super) struct Memory {
    start: *mut u8,
    bytes: usize,
}

// SAFETY: only the thread that runs the call touches the memory. The ring keeps the buffer, and returns it only after
// the call has completed.
unsafe impl Send for Memory {}

impl Memory {
    fn of(buffer: &mut Buffer, span: &Span) -> Self {
        let part = &mut buffer.memory_mut()[span.clone()];
        Self { start: part.as_mut_ptr(), bytes: part.len() }
    }

    fn bytes(&mut self) -> &mut [u8] {
        // SAFETY: the fields describe a slice of initialised bytes that nothing else touches meanwhile, as stated
        // above.
        unsafe { std::slice::from_raw_parts_mut(self.start, self.bytes) }
    }
}

/// Part of a buffer that a call only reads. Other operations may read it at the same time.
pub(super) struct Source(*const [u8]);

// SAFETY: nothing writes the memory. The ring keeps the buffer, and returns it only after the call has completed.
unsafe impl Send for Source {}

impl Source {
    fn bytes(&self) -> &[u8] {
        // SAFETY: the pointer is that of initialised bytes which stay unchanged, as stated above.
        unsafe { &*self.0 }
    }
}

impl Call {
    /// Returns the call of a file operation. None if the operation waits for a connection.
    pub(super) fn of(op: &mut Op) -> Option<Self> {
        Some(match op {
            Op::OpenRoot { path } => Self::OpenRoot(path.clone()),
            Op::Open { dir, path, options } => Self::Open(dir.raw(), path.clone(), *options),
            Op::CreateWhole { dir, name, mode, buffer } => {
                let content = 0..buffer.filled().len();
                Self::CreateWhole(dir.raw(), name.clone(), *mode, Memory::of(buffer, &content))
            }
            Op::Close { raw, .. } => Self::Close(*raw),
            Op::Read { file, buffer, span, offset } => {
                Self::Read(file.raw(), Memory::of(buffer, span), *offset)
            }
            Op::Write { file, buffer, span, offset, flushed } => {
                assert!(!*flushed, "a ring of threads is not asked to flush in a write");
                Self::Write(file.raw(), Source(&raw const buffer.memory()[span.clone()]), *offset)
            }
            Op::Sync { file, data_only } => Self::Sync { file: file.raw(), data_only: *data_only },
            Op::Allocate { file, offset, bytes } => {
                Self::Allocate { file: file.raw(), offset: *offset, bytes: *bytes }
            }
            Op::StatName { dir, name } => Self::StatName(dir.raw(), name.clone()),
            Op::Rename { from_dir, from, to_dir, to, taken } => {
                let from = (from_dir.raw(), from.clone());
                let to = (to_dir.raw(), to.clone());
                Self::Rename { from, to, taken: *taken }
            }
            Op::Unlink { dir, name } => Self::Unlink(dir.raw(), name.clone(), AtFlags::empty()),
            Op::RemoveDir { dir, name } => Self::Unlink(dir.raw(), name.clone(), AtFlags::REMOVEDIR),
            Op::MakeDir { dir, name, mode } => Self::MakeDir(dir.raw(), name.clone(), *mode),
            Op::Accept { .. }
            | Op::Connect { .. }
            | Op::Receive { .. }
            | Op::Send { .. }
            | Op::SendZeroCopy { .. }
            | Op::Room { .. } => return None,
            Op::Create { .. }
            | Op::Truncate { .. }
            | Op::SetMode { .. }
            | Op::SetAttributes { .. }
            | Op::Stat { .. }
            | Op::StatNames { .. }
            | Op::SyncAll { .. }
            | Op::ReadSmall { .. }
            | Op::Link { .. }
            | Op::List { .. }
            | Op::Space { .. }
            | Op::Lock { .. }
            | Op::Resident { .. }
            | Op::Unwritten { .. }
            | Op::Map { .. }
            | Op::Reflink { .. }
            | Op::Listen { .. }
            | Op::SendFile { .. }
            | Op::Shutdown { .. } => unreachable!("{op:?} never goes to a ring"),
        })
    }
}

/// Returns the descriptor with that number.
pub(super) fn borrowed(raw: i32) -> BorrowedFd<'static> {
    // SAFETY: the operation holds the descriptor open until the call is answered.
    unsafe { BorrowedFd::borrow_raw(raw) }
}

pub(super) fn errno(error: io::Errno) -> Errno {
    Errno(error.raw_os_error())
}

impl Work for Call {
    fn moves_from(&self) -> Option<i32> {
        let Self::Job(Job::RenameNew { from, to }) = self else { return None };
        (from.0 != to.0).then_some(from.0)
    }

    fn run(self) -> Result<Reply, Errno> {
        match self {
            Self::Job(job) => job.run(),
            Self::OpenRoot(path) => {
                let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
                fs::open(&*path, flags, Mode::empty())
                    .map(|fd| Reply::Opened(fd.into_raw_fd()))
                    .map_err(errno)
            }
            Self::Open(dir, path, options) => open(dir, &path, options, 0).map(Reply::Opened),
            Self::CreateWhole(dir, name, mode, mut memory) => {
                whole_file::create(dir, name.as_deref(), mode, memory.bytes()).map(Reply::Opened)
            }
            Self::Close(raw) => {
                sys::close(raw);
                Ok(Reply::Done)
            }
            Self::Read(file, mut memory, offset) => {
                io::pread(borrowed(file), memory.bytes(), offset).map(Reply::Count).map_err(errno)
            }
            Self::Write(file, memory, offset) => {
                io::pwrite(borrowed(file), memory.bytes(), offset).map(Reply::Count).map_err(errno)
            }
            Self::Sync { file, data_only: true } => done(fs::fdatasync(borrowed(file))),
            Self::Sync { file, data_only: false } => done(fs::fsync(borrowed(file))),
            Self::Allocate { file, offset, bytes } => {
                done(fs::fallocate(borrowed(file), FallocateFlags::empty(), offset, bytes))
            }
            Self::StatName(dir, name) => sys::facts_of(dir, &name).map(|facts| Reply::Stat(stat(&facts))),
            Self::Rename { from, to, taken } => {
                let flags = match taken {
                    Taken::Replaced => RenameFlags::empty(),
                    Taken::Kept => RenameFlags::NOREPLACE,
                    Taken::Exchanged => RenameFlags::EXCHANGE,
                };
                done(fs::renameat_with(borrowed(from.0), &*from.1, borrowed(to.0), &*to.1, flags))
            }
            Self::Unlink(dir, name, flags) => done(fs::unlinkat(borrowed(dir), &*name, flags)),
            Self::MakeDir(dir, name, mode) => {
                done(fs::mkdirat(borrowed(dir), &*name, Mode::from_raw_mode(mode)))
            }
        }
    }
}

fn done(result: io::Result<()>) -> Result<Reply, Errno> {
    result.map(|()| Reply::Done).map_err(errno)
}

/// Opens a path below a directory. `resolve` has further flags of openat2(2).
pub(super) fn open(dir: i32, path: &CStr, options: OpenOptions, resolve: u64) -> Result<i32, Errno> {
    let flags = OFlags::from_bits_retain(open_flags(options).cast_unsigned());
    let mode = if options.create { Mode::RUSR | Mode::WUSR } else { Mode::empty() };
    let resolve = ResolveFlags::from_bits_retain(RESOLVE | resolve);
    let found = fs::openat2(borrowed(dir), path, flags, mode, resolve).map_err(errno)?;
    opened(found.into_raw_fd(), options)
}
