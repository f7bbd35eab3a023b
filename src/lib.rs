//! Ringway replicates the sealed, immutable segment files of a storage engine to several Linux hosts. Raft commits a
//! manifest that lists the segments. io_uring moves their bytes, and SHA-256 verifies each of them in flight. A segment
//! counts only when it is durable under its final name.
//!
//! A storage engine opens a node in its own process. It can call the node from any thread, with or without an
//! asynchronous runtime: every call returns a [`engine::Reply`], which is a future and has a method `wait`.
//!
//! # One node
//!
//! ```
//! use std::io::Read;
//! use std::time::Duration;
//!
//! use ringway::engine::{BootstrapError, Durability, Engine, block_on};
//! use ringway::ids::{ClusterId, NodeId};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! let engine = Engine::builder()
//!     .cluster(ClusterId::from_hex("5d2fc2f1b0e44a3c9a5e6b7081c2d3e4").expect("32 digits, drawn at random once"))
//!     .node(NodeId(1), "127.0.0.1:0".parse()?)
//!     .root(dir.path()) // an absolute path
//!     .secret("b94d27b9934d3e08a52e52d7da7dabfac484efe37a5380ee9088f7ace2efcde9")
//!     .open()?;
//! match engine.bootstrap().wait() {
//!     Ok(()) | Err(BootstrapError::AlreadyFounded) => {} // the cluster is founded once; later starts find it
//!     Err(error) => return Err(error.into()),
//! }
//!
//! // The engine writes and closes a file in the shard's directory, then registers it.
//! let shard = engine.shards().next().expect("a node has one shard by default");
//! std::fs::write(shard.directory().join("000017.seg"), b"content of the segment")?;
//! let done = shard.register_file("000017.seg", Durability::LandedQuorum).wait()?;
//!
//! // Every node receives the file and opens it by its path.
//! shard.wait_installed(done.index, Duration::from_secs(10)).wait()?;
//! let mut segment = block_on(shard.open_file("000017.seg"))?;
//! let mut content = String::new();
//! segment.file.read_to_string(&mut content)?;
//! assert_eq!(content, "content of the segment");
//!
//! engine.shut_down();
//! # Ok(())
//! # }
//! ```
//!
//! # Three nodes
//!
//! Each process names the other two nodes with [`engine::Builder::member`]. All else is as above. `bootstrap` may be
//! called on each of them: the cluster is founded once.
//!
//! ```no_run
//! use ringway::engine::{Engine, OpenError};
//! use ringway::ids::{ClusterId, NodeId};
//!
//! /// Opens node 1, 2 or 3, on the host with that address.
//! fn open(node: u64, secret: &str) -> Result<Engine, OpenError> {
//!     let address = |node: u64| std::net::SocketAddr::from(([10, 0, 0, node as u8], 7400));
//!     let builder = Engine::builder()
//!         .cluster(ClusterId::from_hex("5d2fc2f1b0e44a3c9a5e6b7081c2d3e4").expect("32 digits"))
//!         .node(NodeId(node), address(node))
//!         .root("/var/lib/engine/ringway")
//!         .secret(secret);
//!     let others = (1..=3).filter(|other| *other != node);
//!     others.fold(builder, |builder, other| builder.member(NodeId(other), address(other))).open()
//! }
//! # let _engine = open(1, "");
//! ```
//!
//! # More
//!
//! - [`engine::Shard`] updates and deletes segments, one by one or in atomic batches, finds them by path or label, and
//!   reports events in order.
//! - [`engine::DirectoryAdapter`] registers the files of an engine that does not call Ringway itself.
//! - [`engine::pull`] and [`engine::serve`] copy a directory between two hosts without a cluster.
//!
//! # Features
//!
//! | feature | effect |
//! |---|---|
//! | `daemon`, on by default | builds the program `ringway`; an embedder does not need it |
//! | `tokio-uring`, `glommio` | run a node's cores inside an executor of the embedder ([`engine::GuestCore`]) |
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
    Builder, Change, ChangeError, ChangeOptions, CheckedFile, Committed, Condition, Durability, Engine,
    EnqueueError, Event, EventCursor, EventKind, EventSegment, EventsError, FollowError, Follower,
    LocateError, Log, LogError, LogOptions, LogPosition, LogReader, LogRecord, NewSegment, NoAnswer,
    NoSuchShard, OpenError, PinnedSegment, Reply, Segment, SegmentFilter, SegmentInfo, SegmentRef, Shard,
    Tail, TailBytes, TailError, TailOptions, TailPlace, Ticket, View, ViewError, block_on,
};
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

// The modules, from the lowest layer to the highest. A module imports only from layers above it in this list
// (docs/architecture.md, checked by tests/tidy). The feature `sim` opens the modules to the crate's own tests and
// benches. Each one is declared twice, because rustfmt does not follow a `mod` in a macro.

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

// Row 6: one shard on its core.
#[cfg(not(feature = "sim"))]
mod shard;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub mod shard;

// Rows 7 to 9: the values of the API, and work that needs no running node.
mod copy;
mod host;
mod offline;
mod root;
mod types;
pub use types::batch::Batch;
pub use types::content::{Content, NewFile};

// Rows 10 and 11: the running node, and its handles.
mod handles;
mod node;

// Rows 12 and 13: work on top of the handles.
#[cfg(feature = "backup")]
mod backup;
mod cuts;

// Row 14: the embedding API.
#[doc(hidden)]
pub mod engine;
pub use handles::listing::Listing;
pub use handles::object::Object;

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
