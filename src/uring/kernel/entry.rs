//! Converts operations to requests of io_uring, and decides where each one runs.
//!
//! Every address in a request points into the request's flight: into the buffer's pages, a C string, or a box of
//! `Kept`. None of them moves when the table of flights grows. The flight stays in its slot until its last completion.

#![expect(clippy::wildcard_enum_match_arm, reason = "another operation here is a bug of `entry`")]

use std::ffi::CStr;

use io_uring::types::{Fd, FsyncFlags, OpenHow};
use io_uring::{opcode, squeue};

use crate::base::broken::{self, Broken};

use crate::uring::buffer::{Buffer, Span};
use crate::uring::errno::Errno;
use crate::uring::op::{Op, OpenOptions, Outcome, Taken};

use super::address::Address;
use super::at_once::answer;
use super::blocking::Job;
use super::finish::stat;
use super::flight::{Flight, Kept};
use super::registration::Registration;
use super::send_file::send_file;
use super::setup::Abilities;
use super::sys;

/// Place where an operation runs.
pub(super) enum Route {
    /// The kernel's ring. `Kept` is the memory that the request needs.
    Ring(Kept),
    /// A helper thread.
    Beside(Job),
    /// The calling thread, at once, because the operation cannot block.
    Now(Result<Outcome, Errno>),
}

/// Flag of a zero-copy send: its notification reports whether the kernel copied (IORING_SEND_ZC_REPORT_USAGE, 6.2).
const REPORT_USAGE: u16 = 1 << 3;

const SEND_FLAGS: i32 = libc::MSG_NOSIGNAL | libc::MSG_WAITALL;

/// Decides where `op` runs. An operation that runs at once is executed here.
pub(super) fn route(op: &Op, abilities: Abilities) -> Route {
    match op {
        // For io_uring, an offset of -1 means the file's own position.
        Op::Read { offset, .. } | Op::Write { offset, .. } if i64::try_from(*offset).is_err() => {
            Route::Now(Err(Errno::INVALID))
        }
        // See kernel-notes/directory-changes.md.
        Op::Create { .. } => Route::Beside(job(op)),
        Op::Rename { from_dir, from, to_dir, to, taken: Taken::Kept } => {
            let from = (from_dir.raw(), from.clone());
            let to = (to_dir.raw(), to.clone());
            Route::Beside(Job::RenameNew { from, to })
        }
        // See kernel-notes/many-names.md.
        Op::Link { .. }
        | Op::StatNames { .. }
        | Op::SyncAll { .. }
        | Op::ReadSmall { .. }
        | Op::List { .. }
        | Op::Space { .. }
        | Op::Lock { .. }
        | Op::Map { .. }
        | Op::Reflink { .. }
        | Op::SetMode { .. }
        | Op::SetAttributes { .. } => Route::Beside(job(op)),
        Op::Truncate { file, bytes } if !abilities.truncate => {
            Route::Beside(Job::Truncate { file: file.raw(), bytes: *bytes })
        }
        Op::SendFile { socket, file, offset, bytes } => {
            Route::Now(send_file(socket.raw(), file.raw(), *offset, *bytes).map(Outcome::Count))
        }
        Op::Listen { address, backlog, options } => {
            Route::Now(sys::listen(*address, *backlog, *options).map(|(raw, at)| Outcome::Listening(raw, at)))
        }
        // The ring would hand the shutdown to a worker, where it would queue up after flushes that wait for the disk.
        Op::Shutdown { socket } => Route::Now(sys::shut_down(socket.raw()).map(|()| Outcome::Done)),
        Op::Connect { address, options } => match sys::tcp_socket(*address, *options) {
            Ok(raw) => Route::Ring(Kept::To(raw, Box::new(Address::of(*address)))),
            Err(errno) => Route::Now(Err(errno)),
        },
        Op::Receive { .. } => Route::Ring(Kept::Received(0, false)),
        Op::Accept { .. } => Route::Ring(Kept::From(Box::new(Address::empty()))),
        Op::Open { options, .. } => Route::Ring(Kept::How(Box::new(how(*options)))),
        // The ring would hand each request to a worker thread, also for an open file or a name that is in memory.
        Op::Stat { .. } | Op::Resident { .. } | Op::Unwritten { .. } => {
            Route::Now(answer(op).expect("a question about an open file"))
        }
        Op::StatName { dir, name } => match sys::facts_in_memory(dir.raw(), name) {
            Ok(facts) => Route::Now(Ok(Outcome::Stat(stat(&facts)))),
            Err(Errno::NOT_FOUND) => Route::Now(Err(Errno::NOT_FOUND)),
            // SAFETY: a statx consists of integers, for which zeroes are valid.
            Err(_) => Route::Ring(Kept::Facts(Box::new(unsafe { std::mem::zeroed() }))),
        },
        Op::OpenRoot { .. }
        | Op::Close { .. }
        | Op::CreateWhole { .. }
        | Op::Read { .. }
        | Op::Write { .. }
        | Op::Sync { .. }
        | Op::Allocate { .. }
        | Op::Truncate { .. }
        | Op::Rename { .. }
        | Op::Unlink { .. }
        | Op::RemoveDir { .. }
        | Op::MakeDir { .. }
        | Op::Send { .. }
        | Op::SendZeroCopy { .. }
        | Op::Room { .. } => Route::Ring(Kept::Nothing),
    }
}

/// Returns the job of an operation that io_uring does not support.
fn job(op: &Op) -> Job {
    match op {
        Op::Link { from_dir, from, to_dir, to } => {
            let from = (from_dir.raw(), from.clone());
            let to = (to_dir.raw(), to.clone());
            Job::Link { from, to }
        }
        Op::Create { dir, name, direct, room, mode } => {
            Job::Create { dir: dir.raw(), name: name.clone(), direct: *direct, room: *room, mode: *mode }
        }
        Op::StatNames { dir, names } => Job::Stats { dir: dir.raw(), names: names.clone() },
        Op::List { dir, filter } => Job::List { dir: dir.raw(), filter: filter.clone() },
        Op::SyncAll { files, unwritten_max } => Job::SyncAll {
            files: files.iter().map(|file| (file.raw(), file.device.get())).collect(),
            unwritten_max: *unwritten_max,
        },
        Op::ReadSmall { dir, path, most } => {
            Job::ReadSmall { dir: dir.raw(), path: path.clone(), most: *most }
        }
        Op::Space { dir, commits } => Job::Space { dir: dir.raw(), commits: *commits },
        Op::Lock { file } => Job::Lock { file: file.raw() },
        Op::Map { file, bytes } => Job::Map { file: file.raw(), bytes: *bytes },
        Op::Reflink { from, to, offset } => Job::Reflink { from: from.raw(), to: to.raw(), offset: *offset },
        Op::SetMode { file, mode, owner } => Job::SetMode { file: file.raw(), mode: *mode, owner: *owner },
        Op::SetAttributes { file, owner, mode, modified } => {
            Job::SetAttributes { file: file.raw(), owner: *owner, mode: *mode, modified: *modified }
        }
        other => unreachable!("{other:?} has no job"),
    }
}

/// Restrictions on the path of an open below a directory. See kernel-notes/openat2.md.
pub(super) const RESOLVE: u64 =
    libc::RESOLVE_BENEATH | libc::RESOLVE_NO_SYMLINKS | libc::RESOLVE_NO_MAGICLINKS;

/// Returns the flags of an open. O_NONBLOCK keeps a planted FIFO from blocking it, and is cleared after the completion.
/// O_DIRECTORY refuses a FIFO before it is opened.
pub(super) fn open_flags(options: OpenOptions) -> i32 {
    let mut flags = libc::O_CLOEXEC;
    flags |= if options.write { libc::O_RDWR } else { libc::O_RDONLY };
    for (wanted, flag) in [
        (options.create, libc::O_CREAT),
        (options.create && options.exclusive, libc::O_EXCL),
        (options.direct, libc::O_DIRECT),
        (options.directory, libc::O_DIRECTORY),
        (!options.directory, libc::O_NONBLOCK),
    ] {
        flags |= if wanted { flag } else { 0 };
    }
    flags
}

fn how(options: OpenOptions) -> OpenHow {
    let mode = if options.create { 0o600 } else { 0 };
    OpenHow::new().flags(open_flags(options) as u64).mode(mode).resolve(RESOLVE)
}

fn path(text: &CStr) -> *const libc::c_char {
    text.as_ptr()
}

/// Returns the address and the length of a span, as a request needs them.
fn place(buffer: &mut Buffer, span: &Span) -> (*mut u8, u32) {
    let bytes = &mut buffer.memory_mut()[span.clone()];
    (bytes.as_mut_ptr(), u32::try_from(bytes.len()).expect("a buffer is smaller than 4 GiB"))
}

/// Returns the same as `place`, for a request that only reads the span. Others may read it at the same time.
fn source(buffer: &Buffer, span: &Span) -> (*const u8, u32) {
    let bytes = &buffer.memory()[span.clone()];
    (bytes.as_ptr(), u32::try_from(bytes.len()).expect("a buffer is smaller than 4 GiB"))
}

/// Returns the request for a flight that goes to the ring.
pub(super) fn entry(flight: &mut Flight, registered: &Registration, abilities: Abilities) -> squeue::Entry {
    let Flight { op, kept, .. } = flight;
    match op {
        Op::Read { .. } | Op::Write { .. } | Op::Sync { .. } | Op::Allocate { .. } | Op::Truncate { .. } => {
            content(op, registered)
        }
        Op::Receive { .. } => receive(op, kept),
        Op::Send { .. } | Op::SendZeroCopy { .. } => send(op, registered, abilities),
        Op::Accept { .. } | Op::Connect { .. } | Op::Room { .. } => connection(op, kept),
        Op::OpenRoot { .. }
        | Op::Open { .. }
        | Op::Close { .. }
        | Op::StatName { .. }
        | Op::Rename { .. }
        | Op::Unlink { .. }
        | Op::RemoveDir { .. } => names(op, kept),
        Op::Create { .. }
        | Op::MakeDir { .. }
        | Op::Link { .. }
        | Op::CreateWhole { .. }
        | Op::SyncAll { .. }
        | Op::ReadSmall { .. }
        | Op::SetMode { .. }
        | Op::SetAttributes { .. }
        | Op::StatNames { .. }
        | Op::List { .. }
        | Op::Stat { .. }
        | Op::Space { .. }
        | Op::Lock { .. }
        | Op::Resident { .. }
        | Op::Unwritten { .. }
        | Op::Map { .. }
        | Op::Reflink { .. }
        | Op::SendFile { .. }
        | Op::Shutdown { .. }
        | Op::Listen { .. } => unreachable!("{op:?} does not go to the ring"),
    }
}

/// Returns the request of an operation on a file's content. See kernel-notes/direct-io.md and
/// kernel-notes/fsync-and-rename.md.
fn content(op: &mut Op, registered: &Registration) -> squeue::Entry {
    match op {
        Op::Read { file, buffer, span, offset } => {
            let slot = registered.index(buffer);
            let (start, bytes) = place(buffer, span);
            match slot {
                Some(slot) => {
                    opcode::ReadFixed::new(Fd(file.raw()), start, bytes, slot).offset(*offset).build()
                }
                None => opcode::Read::new(Fd(file.raw()), start, bytes).offset(*offset).build(),
            }
        }
        Op::Write { file, buffer, span, offset, flushed } => {
            let slot = registered.index(buffer);
            let (start, bytes) = source(buffer, span);
            let flushed = *flushed && !broken::is(Broken::FlushesSkipped);
            let file = Fd(file.raw());
            let flags = if flushed { libc::RWF_DSYNC } else { 0 };
            match slot {
                Some(slot) => {
                    opcode::WriteFixed::new(file, start, bytes, slot).offset(*offset).rw_flags(flags).build()
                }
                None => opcode::Write::new(file, start, bytes).offset(*offset).rw_flags(flags).build(),
            }
        }
        Op::Sync { file, data_only } => {
            let flags = if *data_only { FsyncFlags::DATASYNC } else { FsyncFlags::empty() };
            opcode::Fsync::new(Fd(file.raw())).flags(flags).build()
        }
        Op::Allocate { file, offset, bytes } => {
            opcode::Fallocate::new(Fd(file.raw()), *bytes).offset(*offset).build()
        }
        Op::Truncate { file, bytes } => opcode::Ftruncate::new(Fd(file.raw()), *bytes).build(),
        other => unreachable!("{other:?} is not about content"),
    }
}

/// Returns the request of a receive. It takes the bytes that have arrived, and puts them after those of earlier
/// receives of the same operation. MSG_WAITALL is not used; see kernel-notes/receive-path.md.
fn receive(op: &mut Op, kept: &Kept) -> squeue::Entry {
    match (op, kept) {
        (Op::Receive { socket, buffer, span, .. }, Kept::Received(before, _)) => {
            let (start, bytes) = place(buffer, &(span.start + before..span.end));
            opcode::Recv::new(Fd(socket.raw()), start, bytes).build()
        }
        (other, _) => unreachable!("{other:?} receives nothing, or came without its count"),
    }
}

/// Returns the request of a send. See kernel-notes/send-zerocopy.md.
fn send(op: &mut Op, registered: &Registration, abilities: Abilities) -> squeue::Entry {
    match op {
        Op::Send { socket, buffer, span, more } => {
            let (start, bytes) = source(buffer, span);
            let flags = SEND_FLAGS | if *more { libc::MSG_MORE } else { 0 };
            opcode::Send::new(Fd(socket.raw()), start, bytes).flags(flags).build()
        }
        Op::SendZeroCopy { socket, buffer, span } => {
            let slot = registered.index(buffer);
            let (start, bytes) = source(buffer, span);
            if !abilities.zero_copy {
                return opcode::Send::new(Fd(socket.raw()), start, bytes).flags(SEND_FLAGS).build();
            }
            let send = opcode::SendZc::new(Fd(socket.raw()), start, bytes).buf_index(slot);
            send.flags(SEND_FLAGS).zc_flags(REPORT_USAGE).build()
        }
        other => unreachable!("{other:?} sends nothing"),
    }
}

fn connection(op: &Op, kept: &mut Kept) -> squeue::Entry {
    match (op, kept) {
        (Op::Accept { listener }, Kept::From(from)) => {
            let (address, bytes) = from.pointers_mut();
            opcode::Accept::new(Fd(listener.raw()), address, bytes).flags(libc::SOCK_CLOEXEC).build()
        }
        (Op::Connect { .. }, Kept::To(raw, to)) => {
            opcode::Connect::new(Fd(*raw), to.pointer(), to.bytes()).build()
        }
        (Op::Room { socket }, _) => opcode::PollAdd::new(Fd(socket.raw()), libc::POLLOUT as u32).build(),
        (other, _) => unreachable!("{other:?} is not about a connection, or came without its address"),
    }
}

const FACTS: u32 = libc::STATX_BASIC_STATS;

fn names(op: &Op, kept: &mut Kept) -> squeue::Entry {
    match (op, kept) {
        (Op::OpenRoot { path: root }, _) => {
            let flags = libc::O_RDONLY | libc::O_DIRECTORY | libc::O_CLOEXEC;
            opcode::OpenAt::new(Fd(libc::AT_FDCWD), path(root)).flags(flags).build()
        }
        (Op::Open { dir, path: below, .. }, Kept::How(how)) => {
            opcode::OpenAt2::new(Fd(dir.raw()), path(below), &raw const **how).build()
        }
        (Op::Close { raw, aside }, _) => {
            let close = opcode::Close::new(Fd(*raw)).build();
            if *aside { close.flags(squeue::Flags::ASYNC) } else { close }
        }
        (Op::StatName { dir, name }, Kept::Facts(facts)) => {
            let facts = (&raw mut **facts).cast();
            let flags = libc::AT_SYMLINK_NOFOLLOW | libc::AT_NO_AUTOMOUNT;
            opcode::Statx::new(Fd(dir.raw()), path(name), facts).flags(flags).mask(FACTS).build()
        }
        (Op::Rename { from_dir, from, to_dir, to, taken }, _) => {
            let flags = match taken {
                Taken::Replaced => 0,
                Taken::Kept => libc::RENAME_NOREPLACE,
                Taken::Exchanged => libc::RENAME_EXCHANGE,
            };
            let from_dir = Fd(from_dir.raw());
            let to_dir = Fd(to_dir.raw());
            opcode::RenameAt::new(from_dir, path(from), to_dir, path(to)).flags(flags).build()
        }
        (Op::Unlink { dir, name }, _) => opcode::UnlinkAt::new(Fd(dir.raw()), path(name)).build(),
        (Op::RemoveDir { dir, name }, _) => {
            opcode::UnlinkAt::new(Fd(dir.raw()), path(name)).flags(libc::AT_REMOVEDIR).build()
        }
        (other, _) => unreachable!("{other:?} is not about names, or came without its memory"),
    }
}
