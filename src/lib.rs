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
//! | start a node from `node.toml`, for the commands of `ringway` | `start` (feature `server`) |
//! | build a storage engine from a log and files | [`Engine::journal`] |
//! | write a file | [`Shard::put`], with bytes, a [`PutStream`] or a file from [`Shard::create`] |
//! | delete, rename, copy or register files; change several at once, or on a condition | [`Shard::commit`] |
//! | register a file without waiting for other nodes | [`Shard::enqueue`] |
//! | read a file or a range of it | [`Shard::get`] |
//! | list files | [`Shard::list`] |
//! | read several files of one version | [`Shard::current_view`], [`Shard::view_from`] |
//! | follow the changes | [`Shard::follow`] |
//! | keep a write-ahead log | [`Shard::open_log`], [`Log::commit`], [`Shard::follow_log`] |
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
//! [`Builder::start`], [`Builder::open`], [`Engine::shut_down`] and dropping the last [`Engine`] block. So do `start`
//! and the end of a `Node`. In a runtime, call them on a thread that may block, such as tokio's `spawn_blocking`.
//!
//! # Features
//!
//! | feature | effect |
//! |---|---|
//! | `daemon`, on by default | builds the program `ringway`; an embedder does not need it |
//! | `server` | `start` and `Node`: the configuration file, the admin endpoint, the page, the metrics and S3 |
//! | `tokio-uring`, `glommio` | run a node's cores inside an executor of the embedder ([`admin::guest`]) |
//! | `testing` | `TestCluster`, for the tests of an embedder |
//! | `serde` | serialises status types, ids and cursors |
//! | `backup` | backups and restores as calls of the library |
//! | `pull` | copies of a directory without a cluster, as calls of the library (`admin::copy`) |
//! | `capi` | the C interface with `server`, for `cargo cbuild` (`docs/embedding.md` in the source) |
//! | `sim` | opens the inside of the crate to its own tests, without any promise of stability |
#![cfg_attr(
    not(all(feature = "sim", feature = "daemon")),
    allow(
        dead_code,
        unused_imports,
        unreachable_pub,
        reason = "only the tests and the program together use every item"
    )
)]

/// Compiles the blocks of the page.
#[cfg(doctest)]
#[doc = include_str!("../docs/embedding.md")]
pub struct EmbeddingPage;

// The names of an embedder. tests/tidy/public_api limits their number.
pub use base::error::{Error, ErrorKind};
pub use base::ids::{ClusterId, Digest, LogIndex, Nanos, NodeId, SegmentId, ShardId};
#[cfg(feature = "server")]
pub use daemon::node::{Node, start};
pub use embed::builder::Builder;
pub use embed::journal::{Journal, JournalFiles, JournalReader, JournalStep, JournalWriter};
pub use embed::log::{Log, LogReader};
pub use handles::checked_file::CheckedFile;
pub use handles::engine::Engine;
pub use handles::follower::Follower;
pub use handles::listing::Listed;
pub use handles::listing::Listing;
pub use handles::object::Object;
pub use handles::put_stream::PutStream;
pub use handles::repeat::{Repeatable, repeat};
pub use handles::shard::{PinnedSegment, Segment, Shard};
pub use handles::tail::Tail;
pub use handles::upload::Upload;
pub use handles::view::View;
pub use shard::types::batch::Batch;
pub use shard::types::change::{Change, ChangeError, ChangeOptions, Committed, Durability, NewSegment};
pub use shard::types::condition::Condition;
pub use shard::types::content::{Content, NewFile};
pub use shard::types::error::{EventsError, LocateError, NoSuchShard, OpenError, ViewError};
pub use shard::types::event::{Event, EventCursor, EventKind, EventSegment};
pub use shard::types::log::{LogError, LogOptions, LogPosition, LogRecord};
pub use shard::types::lookup::{SegmentFilter, SegmentInfo, SegmentRef};
pub use shard::types::registrar::{EnqueueError, Ticket};
pub use shard::types::reply::{NoAnswer, Reply};
pub use shard::types::tail::{FollowError, TailBytes, TailError, TailOptions};
pub use state::growing_rules::TailPlace;
pub use uring::block_on;

// The public modules.
#[cfg(all(feature = "capi", not(test)))]
#[doc(inline)]
pub use api::capi;
#[cfg(feature = "testing")]
#[doc(inline)]
pub use api::testing;
#[doc(inline)]
pub use api::{admin, status};
#[doc(hidden)]
pub use api::{internal, old_examples::engine};

// The feature `sim` opens the inside to the crate's own tests and benches.
#[cfg(feature = "sim")]
#[doc(hidden)]
pub use {
    base::{broken, digest, limits, stats, wire},
    net::{auth, transfer, transport},
    state::{cluster, growing_rules, health_rules, manifest},
    store::{records, segment},
};

// The folders, from the lowest layer to the highest. Each one imports only from those before it
// (docs/internals/architecture.md). Three are declared twice, because a private module cannot be exported.
mod base;

#[cfg(not(feature = "sim"))]
#[expect(unsafe_code, reason = "the one door to the kernel")]
mod uring;
#[cfg(feature = "sim")]
#[doc(hidden)]
#[expect(unsafe_code, reason = "the one door to the kernel")]
pub mod uring;

mod state;

mod store;

mod net;

#[cfg(not(feature = "sim"))]
mod raft;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub mod raft;

#[cfg(not(feature = "sim"))]
mod shard;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub mod shard;

mod node;

mod handles;

mod flows;

mod embed;

#[cfg(feature = "server")]
#[allow(missing_docs, reason = "`internal` exports what the commands need")]
mod s3;

#[cfg(feature = "server")]
#[allow(missing_docs, reason = "`internal` exports what the commands need")]
mod daemon;

mod api;
