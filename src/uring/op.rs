//! Requests that a core sends to its [`Ring`](super::ring::Ring), and the answers. All implementations of the trait
//! answer exactly these requests.

use std::ffi::CStr;
use std::fmt;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use crate::base::ids::UnixNanos;
use crate::base::limits::SEGMENT_BYTES_DIRECT_MIN;

use super::buffer::{Buffer, Span};
use super::errno::Errno;
use super::handle::Handle;
use super::map::Mapping;

/// Name or path for the kernel. A helper thread shares it, so that the core both allocates and frees it.
pub type CName = Arc<CStr>;

/// Options for opening a file below a directory. The call is openat2(2), always with RESOLVE_BENEATH,
/// RESOLVE_NO_SYMLINKS, RESOLVE_NO_MAGICLINKS and O_CLOEXEC.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct OpenOptions {
    /// Open for writing too.
    pub write: bool,
    /// Create the file, mode 0600, if it is absent.
    pub create: bool,
    /// Fail if the file exists (O_EXCL). Only valid with `create`.
    pub exclusive: bool,
    /// Use direct I/O (O_DIRECT): offsets, lengths and memory are aligned to `IO_ALIGNMENT`. EINVAL where the file
    /// system refuses it.
    pub direct: bool,
    /// Fail if the path is not a directory.
    pub directory: bool,
}

/// Ids of the user and the group that a file gets. `None` leaves that id as it is.
pub type Owner = (Option<u32>, Option<u32>);

/// Result of a shared flush for one file. `None` if the file still needs its own flush.
pub type Synced = Option<Result<(), Errno>>;

/// One request. A variant that names a file holds the file's handle, so that the file stays open until the completion.
///
/// The arrow in a variant's comment names the `Outcome` of success. "buffer" means that the completion returns the
/// buffer.
#[derive(Debug)]
pub enum Op {
    /// Opens a directory by absolute path and follows links. Only the configured roots are opened this way. -> `Opened`
    OpenRoot { path: CName },
    /// Opens a path below `dir`. -> `Opened`
    Open { dir: Rc<Handle>, path: CName, options: OpenOptions },
    /// Opens a path below `dir`, and reads all of a regular file that has 1 to `most` bytes in the page cache. A ring
    /// may refuse it with any error. -> `Small`
    ReadSmall { dir: Rc<Handle>, path: CName, most: u64 },
    /// Creates a file with a mode, to read and write, if the name is free. Where the file system preallocates, the
    /// file gets blocks for `room` bytes, which become its size. A failed request leaves no name. -> `Opened`
    Create { dir: Rc<Handle>, name: CName, direct: bool, room: u64, mode: u32 },
    /// Creates a file that has the buffer's content, with a free name or with none. A failure may leave the name.
    /// -> `Opened`, buffer
    CreateWhole { dir: Rc<Handle>, name: Option<CName>, mode: u32, buffer: Buffer },
    /// Closes a descriptor that nothing else refers to. With `aside`, a kernel thread does it, as it may take long.
    /// -> `Done`
    Close { raw: i32, aside: bool },
    /// Reads into `buffer[span]` at `offset`. The read is short at the end of the file. -> `Count`, buffer
    Read { file: Rc<Handle>, buffer: Buffer, span: Span, offset: u64 },
    /// Writes `buffer[span]` at `offset`. The write may be short. With `flushed`, the written bytes are durable
    /// (RWF_DSYNC); only a ring that `flushes_writes` is asked for that. -> `Count`, buffer
    Write { file: Rc<Handle>, buffer: Buffer, span: Span, offset: u64, flushed: bool },
    /// Flushes a file or directory with fdatasync (`data_only`) or fsync. -> `Done`
    Sync { file: Rc<Handle>, data_only: bool },
    /// Flushes files and directories together, each as by fsync, unless the host has more than `unwritten_max` bytes to
    /// write. Only a ring that shares flushes is asked for that. -> `Synced`
    SyncAll { files: Vec<Rc<Handle>>, unwritten_max: u64 },
    /// Allocates blocks and extends the size (fallocate(2) mode 0). -> `Done`
    Allocate { file: Rc<Handle>, offset: u64, bytes: u64 },
    /// Sets the size. -> `Done`
    Truncate { file: Rc<Handle>, bytes: u64 },
    /// Sets the permission bits of an open file or directory, after its owner and group if they are given. The old
    /// owner stays if the process may not change it. -> `Done`
    SetMode { file: Rc<Handle>, mode: u32, owner: Option<(u32, u32)> },
    /// Sets user and group, the permission bits, and the modification time in nanoseconds since 1970. Values that are
    /// not given stay. The first refusal ends the request. -> `Done`
    SetAttributes { file: Rc<Handle>, owner: Owner, mode: u32, modified: Option<i128> },
    /// Reads the metadata of an open file. -> `Stat`
    Stat { file: Rc<Handle> },
    /// Reads the metadata of a name in a directory and does not follow links. -> `Stat`
    StatName { dir: Rc<Handle>, name: CName },
    /// Reads the metadata of many names, in their order. One request replaces many, each of which a ring would hand to
    /// a worker. May block. -> `Stats`
    StatNames { dir: Rc<Handle>, names: Arc<[CName]> },
    /// Renames one component to another. -> `Done`; `Errno::INVALID` where the file system has only `Taken::Replaced`
    Rename { from_dir: Rc<Handle>, from: CName, to_dir: Rc<Handle>, to: CName, taken: Taken },
    /// Creates a second name for a file. With an empty `from`, `from_dir` is the file itself. `Errno::EXISTS` if the
    /// name is taken. -> `Done`
    Link { from_dir: Rc<Handle>, from: CName, to_dir: Rc<Handle>, to: CName },
    /// Removes a name of a file. -> `Done`
    Unlink { dir: Rc<Handle>, name: CName },
    /// Removes an empty directory. -> `Done`
    RemoveDir { dir: Rc<Handle>, name: CName },
    /// Creates a directory with these permission bits less the umask. -> `Done`
    MakeDir { dir: Rc<Handle>, name: CName, mode: u32 },
    /// Lists the names in a directory, sorted, without `.` and `..`. May block, and so runs on a helper thread.
    /// The names that `filter` takes are left out. -> `Names`
    List { dir: Rc<Handle>, filter: Option<Arc<dyn NameFilter>> },
    /// Reads the size and the free space of the file system. With `commits`, one that shows changes late commits first.
    /// May block. -> `Space` or `LateSpace`
    Space { dir: Rc<Handle>, commits: bool },
    /// Takes the exclusive advisory lock of an open file without waiting. `Errno::AGAIN` if another process holds it.
    /// -> `Done`
    Lock { file: Rc<Handle> },
    /// Counts the bytes of the range that are in the page cache (cachestat(2)). -> `Count`; `Errno::NOT_SUPPORTED` on
    /// kernels without the call
    Resident { file: Rc<Handle>, offset: u64, bytes: u64 },
    /// Counts the pages of a file that the page cache has yet to write to the disk. -> as `Resident`
    Unwritten { file: Rc<Handle> },
    /// Maps the whole of a sealed file for reading, after reading its pages in. May block. -> `Mapped`
    Map { file: Rc<Handle>, bytes: u64 },
    /// Shares the content of `from` with `to`, at an offset there (FICLONERANGE). -> `Done`; `NOT_SUPPORTED` or
    /// `CROSSES` where that is not possible
    Reflink { from: Rc<Handle>, to: Rc<Handle>, offset: u64 },
    /// Listens on an address, with address reuse. Accepted connections inherit the options. -> `Listening`
    Listen { address: SocketAddr, backlog: u32, options: SocketOptions },
    /// Accepts one connection. -> `Accepted`
    Accept { listener: Rc<Handle> },
    /// Opens a connection, with Nagle's algorithm off. -> `Opened`
    Connect { address: SocketAddr, options: SocketOptions },
    /// Receives into `buffer[span]`: some bytes or, with `all`, the whole span unless the peer closes. 0 bytes mean
    /// that the peer has closed. -> `Count`, buffer
    Receive { socket: Rc<Handle>, buffer: Buffer, span: Span, all: bool },
    /// Sends the whole of `buffer[span]` unless the connection breaks. -> `Count`, buffer
    Send { socket: Rc<Handle>, buffer: Buffer, span: Span, more: bool },
    /// Sends from a registered buffer without copying. -> `Count` (`more`), then the buffer with `Notified`
    SendZeroCopy { socket: Rc<Handle>, buffer: Buffer, span: Span },
    /// Sends from a file's pages in the page cache without copying them (sendfile(2)), and never waits for the
    /// connection. It sends some bytes, 0 at the end of the file, or fails with `Errno::AGAIN` if the send buffer is
    /// full.
    ///
    /// Pages that are not in the cache are read first, which may block. Callers therefore send only ranges that are
    /// `Resident`. -> `Count`
    SendFile { socket: Rc<Handle>, file: Rc<Handle>, offset: u64, bytes: usize },
    /// Waits until a connection can take more bytes, or is closed. -> `Done`
    Room { socket: Rc<Handle> },
    /// Shuts a connection down in both directions. Pending receives complete. -> `Done`
    Shutdown { socket: Rc<Handle> },
}

/// Effect of a rename on a file that already has the new name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Taken {
    /// The existing file is replaced.
    Replaced,
    /// The existing file stays, and the rename fails with `Errno::EXISTS`.
    Kept,
    /// The existing file gets the old name. `Errno::NOT_FOUND` if there is no existing file.
    Exchanged,
}

/// Options of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SocketOptions {
    /// Congestion control, by the kernel's name for it. None means the system's default.
    pub congestion: Option<Congestion>,
}

/// Congestion controls that a connection can request (tcp(7), TCP_CONGESTION).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Congestion {
    /// Loss-based congestion control, for local networks.
    Cubic,
    /// Model-based congestion control. It paces packets, on loopback too.
    Bbr,
}

impl Congestion {
    /// All variants.
    pub const ALL: [Self; 2] = [Self::Cubic, Self::Bbr];

    /// Returns the kernel's name for the congestion control.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Cubic => "cubic",
            Self::Bbr => "bbr",
        }
    }

    /// Returns the congestion control with that name in the kernel.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|congestion| congestion.name() == name)
    }
}

/// Value of a successful operation.
#[derive(Debug)]
pub enum Outcome {
    /// Success without a value.
    Done,
    /// Number of bytes read, written, received, sent or resident.
    Count(usize),
    /// New descriptor.
    Opened(i32),
    /// New descriptor of a small file, with its content.
    Small(i32, Box<SmallRead>),
    /// Listening descriptor and the address that it is bound to.
    Listening(i32, SocketAddr),
    /// Accepted connection and the address of its peer.
    Accepted(i32, SocketAddr),
    /// Metadata of a file.
    Stat(Stat),
    /// Metadata of several names, or the error for each name that has none.
    Stats(Vec<Result<Stat, Errno>>),
    /// Result for each file of a shared flush.
    Synced(Vec<Synced>),
    /// Names in a directory.
    Names(Vec<Name>),
    /// Size and free space of a file system.
    Space(Space),
    /// Size and free space of a file system as of its last commit. Later writes and removals may not show.
    LateSpace(Space),
    /// Mapping of a file.
    Mapped(Mapping),
    /// Completed zero-copy send. The core makes it from the send's `Count` and `Notified`; a ring never returns it.
    Sent {
        /// Number of bytes sent.
        bytes: usize,
        /// Whether the kernel copied the bytes after all.
        copied: bool,
    },
    /// Second answer of a zero-copy send: the kernel no longer uses the buffer.
    Notified {
        /// Whether the kernel copied the bytes after all, by its usage report.
        copied: bool,
    },
}

impl Outcome {
    /// Returns the descriptor that the operation has opened.
    pub(super) fn descriptor(&self) -> Option<i32> {
        let (Self::Opened(raw) | Self::Small(raw, _) | Self::Accepted(raw, _) | Self::Listening(raw, _)) =
            self
        else {
            return None;
        };
        Some(*raw)
    }
}

/// Whole content of a file that did not change while it was read.
#[derive(Debug)]
pub struct SmallRead {
    /// Metadata of the file.
    pub stat: Stat,
    /// Content of the file.
    pub content: Vec<u8>,
    /// Whether the page cache had written the file to the disk before the read.
    pub was_written: bool,
}

/// Kind of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileKind {
    /// A regular file.
    Regular,
    /// A directory.
    Directory,
    /// A symbolic link.
    Symlink,
    /// A FIFO, socket or device.
    Other,
}

/// Metadata of a file (statx(2)).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stat {
    /// Kind of the file.
    pub kind: FileKind,
    /// Size in bytes.
    pub bytes: u64,
    /// Device of the file system: major << 32 | minor.
    pub device: u64,
    /// Inode number.
    pub inode: u64,
    /// Time of the last change of the content.
    pub modified: UnixNanos,
    /// Time of the last change of the content or the metadata. No call can set it.
    pub changed: UnixNanos,
    /// Time at which the inode was created, if the file system stores it. Only the stat of an open file asks for it.
    pub born: Option<UnixNanos>,
    /// Number of hard links.
    pub links: u32,
    /// Permission bits.
    pub mode: u32,
    /// User id of the owner.
    pub owner: u32,
    /// Group id.
    pub group: u32,
}

/// Converts a time to the form in `Stat`. Times before 1970 and after 2554 do not fit: they become one of the first or
/// the last nanoseconds that do.
#[must_use]
pub fn unix_nanos(seconds: i64, nanos: u32) -> UnixNanos {
    let seconds = u64::try_from(seconds).unwrap_or(0);
    UnixNanos(seconds.saturating_mul(1_000_000_000).saturating_add(nanos.into()))
}

/// One name in a directory.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Name {
    /// Bytes of the name. They contain neither NUL nor `/`.
    pub bytes: Vec<u8>,
    /// Whether the name is a directory. Links are not followed.
    pub is_dir: bool,
    /// Whether the name is neither a regular file nor a directory.
    pub is_special: bool,
}

/// Space on a file system, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Space {
    /// Size of the file system.
    pub total: u64,
    /// Free space that this process may use.
    pub available: u64,
    /// Number of inodes, or 0 if the file system has no limit.
    pub inodes: u64,
    /// Number of free inodes.
    pub free_inodes: u64,
}

/// Answer to an operation. A zero-copy send has two.
pub struct Completion {
    /// Token of the operation, chosen by the core.
    pub token: u64,
    /// Value or error of the operation.
    pub result: Result<Outcome, Errno>,
    /// Buffer of the operation, once the kernel no longer uses it.
    pub buffer: Option<Buffer>,
    /// Whether another completion of the same operation follows.
    pub more: bool,
}

/// Receiver of names on the thread that lists a directory. A million names then need no allocation each.
pub trait NameFilter: fmt::Debug + Send + Sync {
    /// Returns whether the filter has taken this name. The names come in any order.
    fn take(&self, name: &[u8]) -> bool;

    /// Ends the listing.
    fn end(&self);

    /// Returns whether the names are no longer needed. The listing may then fail with `CANCELED`.
    fn is_given_up(&self) -> bool;
}

impl fmt::Debug for Completion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Completion({}: {:?}{})", self.token, self.result, if self.more { ", more" } else { "" })
    }
}

impl Op {
    /// Whether the operation may stay pending for ever. The core cancels such an operation when its caller gives it up.
    #[must_use]
    pub fn waits_for_a_peer(&self) -> bool {
        matches!(
            self,
            Self::Accept { .. }
                | Self::Connect { .. }
                | Self::Receive { .. }
                | Self::Send { .. }
                | Self::SendZeroCopy { .. }
                | Self::Room { .. }
        )
    }

    /// Whether the operation is one of the short steps that each small file takes. One thread does them for many files
    /// in a row (kernel-notes/directory-changes.md).
    #[expect(clippy::wildcard_enum_match_arm, reason = "the short steps are few")]
    #[inline]
    pub(super) fn is_short_step(&self) -> bool {
        match self {
            Self::Create { .. }
            | Self::Link { .. }
            | Self::CreateWhole { .. }
            | Self::MakeDir { .. }
            | Self::ReadSmall { .. }
            | Self::Rename { taken: Taken::Kept, .. } => true,
            Self::SetMode { file, .. } | Self::SetAttributes { file, .. } => file.is_created.get(),
            Self::Write { file, span, offset: 0, flushed: false, .. } => {
                file.is_created.get() && !file.direct.get() && (span.len() as u64) < SEGMENT_BYTES_DIRECT_MIN
            }
            _ => false,
        }
    }

    /// Returns the operation's buffer, if it has one, and drops the rest.
    #[must_use]
    #[inline]
    pub fn into_buffer(self) -> Option<Buffer> {
        match self {
            Self::Read { buffer, .. }
            | Self::Write { buffer, .. }
            | Self::CreateWhole { buffer, .. }
            | Self::Receive { buffer, .. }
            | Self::Send { buffer, .. }
            | Self::SendZeroCopy { buffer, .. } => Some(buffer),
            Self::OpenRoot { .. }
            | Self::Open { .. }
            | Self::Create { .. }
            | Self::Close { .. }
            | Self::Sync { .. }
            | Self::SyncAll { .. }
            | Self::ReadSmall { .. }
            | Self::Allocate { .. }
            | Self::Truncate { .. }
            | Self::SetMode { .. }
            | Self::SetAttributes { .. }
            | Self::Stat { .. }
            | Self::StatName { .. }
            | Self::StatNames { .. }
            | Self::Rename { .. }
            | Self::Link { .. }
            | Self::Unlink { .. }
            | Self::RemoveDir { .. }
            | Self::MakeDir { .. }
            | Self::List { .. }
            | Self::Space { .. }
            | Self::Lock { .. }
            | Self::Resident { .. }
            | Self::Unwritten { .. }
            | Self::Map { .. }
            | Self::Reflink { .. }
            | Self::Listen { .. }
            | Self::Accept { .. }
            | Self::Connect { .. }
            | Self::SendFile { .. }
            | Self::Room { .. }
            | Self::Shutdown { .. } => None,
        }
    }
}
