//! Ringway replicates the sealed, immutable segment files of a storage engine to several Linux hosts. Raft commits a
//! manifest that lists the segments. io_uring moves their bytes, and SHA-256 verifies each of them in flight. A segment
//! counts only when it is durable under its final name.
//!
//! A storage engine starts a node in its own process. This is a complete program:
//!
//! ```no_run
#![doc = include_str!("../examples/minimal.rs")]
//! ```
//!
//! # One way for each task
//!
//! | task | call |
//! |---|---|
//! | start a node, and get a shard of it | [`Builder::start`], [`Engine::shard`] |
//! | write a file | [`Shard::put`], with bytes or with a file from [`Shard::create`] |
//! | delete, rename, copy or register files; change several at once, or on a condition | [`Shard::commit`] |
//! | register a file without waiting for other nodes | [`Shard::enqueue`] |
//! | read a file or a range of it | [`Shard::get`] |
//! | list files | [`Shard::list`] |
//! | read several files of one version | [`Shard::current_view`], [`Shard::view_from`] |
//! | follow the changes | [`Shard::follow`] |
//! | keep a write-ahead log | [`Shard::open_log`], [`Shard::follow_log`] |
//! | replicate a growing file in the engine's own format | [`Shard::open_tail`], [`Shard::follow_tail`] |
//! | see what is wrong | [`Engine::problems`], and the types in [`status`] |
//! | configure and operate a cluster | [`Engine::admin`], [`Shard::admin`], and the module [`admin`] |
//! | test an engine on three nodes | `testing::TestCluster` |
//!
//! `docs/embedding.md` in the source is the guide, with examples of these tasks.
//!
//! # Threads
//!
//! A node runs on threads of its own. Its handles work on any thread, with or without an asynchronous runtime. A call
//! returns a [`Reply`], which is a future and has a method [`wait`](Reply::wait).
//!
//! [`Builder::start`], [`Builder::open`], [`Engine::shut_down`] and dropping the last [`Engine`] block. In a runtime,
//! call them on a thread that may block, such as tokio's `spawn_blocking`.
//!
//! # Features
//!
//! | feature | effect |
//! |---|---|
//! | `daemon`, on by default | builds the program `ringway`; an embedder does not need it |
//! | `tokio-uring`, `glommio` | run a node's cores inside an executor of the embedder ([`admin::guest`]) |
//! | `testing` | `TestCluster`, for the tests of an embedder |
//! | `serde` | serialises status types, ids and cursors |
//! | `backup` | backups and restores as calls of the library |
//! | `capi` | the C interface, for `cargo cbuild` (`docs/embedding.md` in the source) |
//! | `sim` | opens the inside of the crate to its own tests, without any promise of stability |
#![cfg_attr(
    not(feature = "sim"),
    allow(
        dead_code,
        unused_imports,
        unreachable_pub,
        reason = "`sim` opens whole modules to the tests, which use all of them"
    )
)]

/// Compiles the blocks of the page.
#[cfg(doctest)]
#[doc = include_str!("../docs/embedding.md")]
pub struct EmbeddingPage;

// The names of an embedder. tests/tidy/public_api limits their number.
#[doc(inline)]
pub use engine::{
    Batch, Builder, Change, ChangeError, ChangeOptions, CheckedFile, Committed, Condition, Content,
    Durability, Engine, EnqueueError, Event, EventCursor, EventKind, EventSegment, EventsError, FollowError,
    Follower, Listing, LocateError, Log, LogError, LogOptions, LogPosition, LogReader, LogRecord, NewFile,
    NewSegment, NoAnswer, NoSuchShard, Object, OpenError, PinnedSegment, Reply, Segment, SegmentFilter,
    SegmentInfo, SegmentRef, Shard, Tail, TailBytes, TailError, TailOptions, TailPlace, Ticket, View,
    ViewError, block_on,
};
pub use handles::listing::Listed;
pub use handles::repeat::{Repeatable, repeat};
pub use handles::upload::Upload;
#[doc(inline)]
pub use ids::{ClusterId, Digest, LogIndex, Nanos, NodeId, SegmentId, ShardId};

// Row 0: plain values, in use everywhere.
#[cfg(not(feature = "sim"))]
mod broken;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub mod broken;
#[doc(hidden)]
pub mod config;
mod heap;
#[doc(hidden)]
pub mod ids;
// Public in the first release, and not meant to be: programs that use them keep compiling.
#[doc(hidden)]
pub mod limits;
mod problems;
#[doc(hidden)]
pub mod stats;

// The last module of row 0.
mod buckets;

// The modules, from the lowest layer to the highest. A module imports only from layers above it in this list
// (docs/internals/architecture.md, checked by tests/tidy). The feature `sim` opens the modules to the crate's own tests
// and benches. Each one is declared twice, because rustfmt does not follow a `mod` in a macro.

// Row 1: bytes, the outside, digests.
#[cfg(not(feature = "sim"))]
mod digest;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub mod digest;
#[cfg(not(feature = "sim"))]
#[expect(unsafe_code, reason = "the one door to the kernel")]
mod uring;
#[cfg(feature = "sim")]
#[doc(hidden)]
#[expect(unsafe_code, reason = "the one door to the kernel")]
pub mod uring;
#[cfg(not(feature = "sim"))]
mod wire;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub mod wire;

// Row 2: what is agreed, what is on disk, who a peer is.
#[cfg(not(feature = "sim"))]
mod auth;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub mod auth;
#[cfg(not(feature = "sim"))]
mod cluster;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub mod cluster;
#[cfg(not(feature = "sim"))]
mod journal;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub mod journal;
#[cfg(not(feature = "sim"))]
mod manifest;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub mod manifest;
#[cfg(not(feature = "sim"))]
mod segment;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub mod segment;
#[cfg(not(feature = "sim"))]
mod tail;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub mod tail;

// Row 3: connections between nodes.
#[cfg(not(feature = "sim"))]
mod transport;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub mod transport;

// Row 4: consensus, and the movement of segments.
#[cfg(not(feature = "sim"))]
mod raft;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub mod raft;
#[cfg(not(feature = "sim"))]
mod transfer;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub mod transfer;

// Row 5: decisions about the health of replicas.
#[cfg(not(feature = "sim"))]
mod repair;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub mod repair;

// Rows 5 to 7: the values of the API, this node's replica of a shard, and its growing files.
mod growing;
mod replica;
mod types;

// Row 8: one shard on its core.
#[cfg(not(feature = "sim"))]
mod shard;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub mod shard;

// Rows 8 and 9: work that needs no running node.
mod copy;
mod host;
mod offline;
mod root;
mod trash;

// Rows 10 and 11: the running node, and its handles.
mod handles;
mod node;

// Rows 12 and 13: work on top of the handles.
#[cfg(feature = "backup")]
mod backup;
mod cuts;

// Row 14: the embedding API, and the names that only the program and the tests need.
#[doc(hidden)]
pub mod engine;
#[doc(hidden)]
pub mod internal;

// Row 15: the documented paths of all other names.
pub mod admin;
pub mod status;

// Row 15: the embedding API for C. Its exported symbols would make the unit tests compile code for the whole engine.
#[cfg(all(feature = "capi", not(test)))]
#[expect(unsafe_code, reason = "callers pass pointers")]
pub mod capi;

// Row 16: clusters for tests.
#[cfg(feature = "testing")]
pub mod testing;
