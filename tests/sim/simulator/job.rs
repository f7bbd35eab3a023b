//! An operation in the simulated world: its request, the core that submitted it, and its buffer.

use std::net::SocketAddr;
use std::rc::Rc;

use ringway::NodeId;
use ringway::uring::{Buffer, Handle, Op, OpenOptions, Span, Taken};

use super::disk::SyncPoint;
use super::disk::names::ChangeId;

/// One core in one process of a node. After a restart the same core has another key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct CoreKey {
    /// Node of the core.
    pub node: NodeId,
    /// Number of the core on its node, from 0.
    pub core: u16,
    /// Number of the node's process.
    pub life: u32,
}

/// A name or path as the kernel receives it.
pub type Path = Vec<u8>;

/// A request with its handles as numbers.
#[derive(Debug)]
pub enum Request {
    OpenRoot { path: Path },
    Open { dir: i32, path: Path, options: OpenOptions, room: u64 },
    CreateWhole { dir: i32, name: Option<Path> },
    Close { raw: i32 },
    Read { file: i32, offset: u64 },
    Write { file: i32, offset: u64 },
    Sync { file: i32, promise: Option<Promise> },
    Allocate { file: i32, offset: u64, bytes: u64 },
    Truncate { file: i32, bytes: u64 },
    SetAttributes { file: i32, mode: u32, modified: Option<i128> },
    Stat { file: i32 },
    StatName { dir: i32, name: Path },
    StatNames { dir: i32, names: Vec<Path> },
    Rename { from_dir: i32, from: Path, to_dir: i32, to: Path, taken: Taken },
    Link { from_dir: i32, from: Path, to_dir: i32, to: Path },
    Unlink { dir: i32, name: Path },
    RemoveDir { dir: i32, name: Path },
    MakeDir { dir: i32, name: Path },
    List { dir: i32, filter: Option<std::sync::Arc<dyn ringway::uring::NameFilter>> },
    Space { dir: i32, commits: bool },
    Lock { file: i32 },
    Resident { file: i32, offset: u64, bytes: u64 },
    Unwritten { file: i32 },
    Map { file: i32, bytes: u64 },
    Reflink { from: i32, to: i32, offset: u64 },
    Listen { address: SocketAddr, backlog: u32 },
    Accept { listener: i32 },
    Connect { address: SocketAddr },
    Receive { socket: i32, all: bool },
    Send { socket: i32 },
    SendZeroCopy { socket: i32, loopback: bool },
    SendFile { socket: i32, file: i32, offset: u64, bytes: usize },
    Room { socket: i32 },
    Shutdown { socket: i32 },
}

/// State that a sync covers: the state at its submission.
#[derive(Debug)]
pub enum Promise {
    /// Content of a file.
    Content(SyncPoint),
    /// Changes of a directory, up to this one.
    Names(Option<ChangeId>),
}

/// Kind of an operation, for fault plans.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum OpKind {
    OpenRoot,
    Open,
    Close,
    Read,
    Write,
    Sync,
    Allocate,
    Truncate,
    Stat,
    StatName,
    StatNames,
    Rename,
    Link,
    Unlink,
    RemoveDir,
    MakeDir,
    List,
    Space,
    Lock,
    Resident,
    Map,
    Reflink,
    Listen,
    Accept,
    Connect,
    Receive,
    Send,
    SendZeroCopy,
    SendFile,
    Room,
    Shutdown,
}

impl OpKind {
    /// Returns whether the operation concerns a disk.
    #[must_use]
    pub fn is_disk(self) -> bool {
        self < Self::Listen
    }

    /// Returns whether the operation can change the data that a disk holds or promises to keep. The points before and
    /// after such an operation are crash points.
    #[must_use]
    pub fn is_durable_step(self) -> bool {
        use OpKind::{
            Allocate, Link, MakeDir, Open, Reflink, RemoveDir, Rename, Sync, Truncate, Unlink, Write,
        };
        let steps =
            [Open, Write, Sync, Allocate, Truncate, Rename, Link, Unlink, RemoveDir, MakeDir, Reflink];
        steps.contains(&self)
    }
}

/// An operation that was submitted and is not completed.
#[derive(Debug)]
pub struct Job {
    /// Core that submitted it.
    pub key: CoreKey,
    /// Token by which the core knows it.
    pub token: u64,
    /// Request.
    pub request: Request,
    /// Kind of the request.
    pub kind: OpKind,
    /// Handles that keep the files open. They are dropped outside of the world, because the drop may submit a close.
    pub handles: Vec<Rc<Handle>>,
    /// Buffer of a transfer.
    pub buffer: Option<Buffer>,
    /// Range of the buffer to transfer.
    pub span: Span,
    /// Number of bytes transferred so far.
    pub moved: usize,
    /// Digest of a sent buffer's content at the submission.
    pub sum: u64,
    /// Whether the operation never takes effect, because a fault plan has ended the process that submitted it.
    pub swallowed: bool,
}

type Parts = (OpKind, Request, Vec<Rc<Handle>>, Option<(Buffer, Span)>);

fn names(op: Op) -> Parts {
    let bytes = |name: std::sync::Arc<std::ffi::CStr>| name.to_bytes().to_vec();
    match op {
        Op::Rename { from_dir, from, to_dir, to, taken } => {
            let (from, to) = (bytes(from), bytes(to));
            let request = Request::Rename { from_dir: from_dir.raw(), from, to_dir: to_dir.raw(), to, taken };
            (OpKind::Rename, request, vec![from_dir, to_dir], None)
        }
        Op::Link { from_dir, from, to_dir, to } => {
            let (from, to) = (bytes(from), bytes(to));
            let request = Request::Link { from_dir: from_dir.raw(), from, to_dir: to_dir.raw(), to };
            (OpKind::Link, request, vec![from_dir, to_dir], None)
        }
        Op::OpenRoot { path } => (OpKind::OpenRoot, Request::OpenRoot { path: bytes(path) }, vec![], None),
        Op::Open { dir, path, options } => {
            let request = Request::Open { dir: dir.raw(), path: bytes(path), options, room: 0 };
            (OpKind::Open, request, vec![dir], None)
        }
        Op::Create { dir, name, direct, room, mode: _ } => {
            let options =
                OpenOptions { write: true, create: true, exclusive: true, direct, ..OpenOptions::default() };
            let request = Request::Open { dir: dir.raw(), path: bytes(name), options, room };
            (OpKind::Open, request, vec![dir], None)
        }
        Op::CreateWhole { dir, name, mode: _, buffer } => {
            let (request, span) =
                (Request::CreateWhole { dir: dir.raw(), name: name.map(bytes) }, 0..buffer.filled().len());
            (OpKind::Open, request, vec![dir], Some((buffer, span)))
        }
        Op::StatName { dir, name } => {
            (OpKind::StatName, Request::StatName { dir: dir.raw(), name: bytes(name) }, vec![dir], None)
        }
        Op::StatNames { dir, names } => {
            let names = names.iter().cloned().map(bytes).collect();
            (OpKind::StatNames, Request::StatNames { dir: dir.raw(), names }, vec![dir], None)
        }
        Op::Unlink { dir, name } => {
            (OpKind::Unlink, Request::Unlink { dir: dir.raw(), name: bytes(name) }, vec![dir], None)
        }
        Op::RemoveDir { dir, name } => {
            (OpKind::RemoveDir, Request::RemoveDir { dir: dir.raw(), name: bytes(name) }, vec![dir], None)
        }
        Op::MakeDir { dir, name, mode: _ } => {
            (OpKind::MakeDir, Request::MakeDir { dir: dir.raw(), name: bytes(name) }, vec![dir], None)
        }
        other => files(other),
    }
}

fn files(op: Op) -> Parts {
    match op {
        Op::Close { raw, .. } => (OpKind::Close, Request::Close { raw }, vec![], None),
        Op::Read { file, buffer, span, offset } => {
            (OpKind::Read, Request::Read { file: file.raw(), offset }, vec![file], Some((buffer, span)))
        }
        Op::Write { file, buffer, span, offset, flushed } => {
            assert!(
                !flushed,
                "the write and its flush are two requests here, so that a fault can meet either"
            );
            (OpKind::Write, Request::Write { file: file.raw(), offset }, vec![file], Some((buffer, span)))
        }
        Op::Sync { file, data_only: _ } => {
            (OpKind::Sync, Request::Sync { file: file.raw(), promise: None }, vec![file], None)
        }
        Op::Allocate { file, offset, bytes } => {
            (OpKind::Allocate, Request::Allocate { file: file.raw(), offset, bytes }, vec![file], None)
        }
        Op::Truncate { file, bytes } => {
            (OpKind::Truncate, Request::Truncate { file: file.raw(), bytes }, vec![file], None)
        }
        // Fault plans treat every change of an inode's metadata alike.
        Op::SetAttributes { file, mode, modified, owner: _ } => {
            (OpKind::Truncate, Request::SetAttributes { file: file.raw(), mode, modified }, vec![file], None)
        }
        Op::Stat { file } => (OpKind::Stat, Request::Stat { file: file.raw() }, vec![file], None),
        Op::List { dir, filter } => (OpKind::List, Request::List { dir: dir.raw(), filter }, vec![dir], None),
        Op::Space { dir, commits } => {
            (OpKind::Space, Request::Space { dir: dir.raw(), commits }, vec![dir], None)
        }
        Op::Lock { file } => (OpKind::Lock, Request::Lock { file: file.raw() }, vec![file], None),
        Op::Resident { file, offset, bytes } => {
            (OpKind::Resident, Request::Resident { file: file.raw(), offset, bytes }, vec![file], None)
        }
        Op::Unwritten { file } => {
            (OpKind::Resident, Request::Unwritten { file: file.raw() }, vec![file], None)
        }
        Op::Map { file, bytes } => (OpKind::Map, Request::Map { file: file.raw(), bytes }, vec![file], None),
        Op::Reflink { from, to, offset } => (
            OpKind::Reflink,
            Request::Reflink { from: from.raw(), to: to.raw(), offset },
            vec![from, to],
            None,
        ),
        other => sockets(other),
    }
}

fn sockets(op: Op) -> Parts {
    match op {
        Op::Listen { address, backlog, .. } => {
            (OpKind::Listen, Request::Listen { address, backlog }, vec![], None)
        }
        Op::Accept { listener } => {
            (OpKind::Accept, Request::Accept { listener: listener.raw() }, vec![listener], None)
        }
        Op::Connect { address, options: _ } => (OpKind::Connect, Request::Connect { address }, vec![], None),
        Op::Receive { socket, buffer, span, all } => (
            OpKind::Receive,
            Request::Receive { socket: socket.raw(), all },
            vec![socket],
            Some((buffer, span)),
        ),
        Op::Send { socket, buffer, span, more: _ } => {
            (OpKind::Send, Request::Send { socket: socket.raw() }, vec![socket], Some((buffer, span)))
        }
        Op::SendZeroCopy { socket, buffer, span } => {
            let request = Request::SendZeroCopy { socket: socket.raw(), loopback: false };
            (OpKind::SendZeroCopy, request, vec![socket], Some((buffer, span)))
        }
        Op::SendFile { socket, file, offset, bytes } => {
            let request = Request::SendFile { socket: socket.raw(), file: file.raw(), offset, bytes };
            (OpKind::SendFile, request, vec![socket, file], None)
        }
        Op::Room { socket } => (OpKind::Room, Request::Room { socket: socket.raw() }, vec![socket], None),
        Op::Shutdown { socket } => {
            (OpKind::Shutdown, Request::Shutdown { socket: socket.raw() }, vec![socket], None)
        }
        other => unreachable!("an operation that the simulator does not know: {other:?}"),
    }
}

impl Job {
    /// Converts an operation of the product into a job.
    ///
    /// # Panics
    /// If the span lies outside of the buffer.
    #[must_use]
    pub fn new(key: CoreKey, token: u64, op: Op) -> Self {
        let (kind, request, handles, transfer) = names(op);
        let (buffer, span) = transfer.map_or((None, 0..0), |(buffer, span)| (Some(buffer), span));
        if let Some(buffer) = &buffer {
            let fits = span.start <= span.end && span.end <= buffer.capacity();
            assert!(fits, "{kind:?} of {span:?} in a buffer of {} bytes", buffer.capacity());
        }
        Self { key, token, request, kind, handles, buffer, span, moved: 0, sum: 0, swallowed: false }
    }

    /// Returns the range of the buffer that is not transferred yet.
    #[must_use]
    pub fn rest(&self) -> Span {
        self.span.start + self.moved..self.span.end
    }

    /// Returns the bytes to send or write.
    ///
    /// # Panics
    /// If the operation has no buffer.
    #[must_use]
    pub fn data(&self) -> &[u8] {
        let buffer = self.buffer.as_ref().expect("a transfer has a buffer");
        &buffer.memory()[self.rest()]
    }

    /// Returns the memory for received bytes.
    ///
    /// # Panics
    /// If the operation has no buffer.
    pub fn space(&mut self) -> &mut [u8] {
        let rest = self.rest();
        &mut self.buffer.as_mut().expect("a transfer has a buffer").memory_mut()[rest]
    }
}
