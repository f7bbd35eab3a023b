//! Transfer of segments between nodes: planning, fetching by verified chunk, serving, and landing in batches.
//!
//! The segments to fetch are always the difference between the applied manifest and the verified inventory. The plan
//! holds a bounded part of this difference, and asks for the rest when it has space again (decision D11).
//!
//! A segment arrives in these steps:
//! 1. [`Plan`] chooses the next segment and its source among the replicas ([`Sources`]). The plan does no I/O.
//!    [`Driver`] starts the fetches that the plan allows, and reports their results to it.
//! 2. The driver first looks for the content on this node, and links it if it is there (`reuse_content.rs`).
//! 3. Otherwise [`Fetcher`] requests the chunks over a stream that stays open (`session.rs`), verifies each chunk and
//!    writes it to a staging file. Small segments are fetched together (`small_segments.rs`). A large segment comes
//!    from several nodes at once (`spread.rs`, `share.rs`), and free cores of this node help to receive it
//!    (`lend_to_cores.rs`, `helper.rs`).
//! 4. Complete segments become durable under their final paths in batches (`group_landing.rs`).
//!
//! [`serve()`] answers the requests of other nodes from a shard's store or from a plain [`Directory`]. [`Limits`]
//! bounds the bytes per second in both directions (`pace.rs`, `bucket.rs`).

mod bucket;
mod circuit_breaker;
mod content_queue;
mod directory;
mod driver;
mod failure;
mod fetch;
mod group_landing;
mod helper;
mod helpers;
mod lend_to_cores;
mod pace;
mod pieces;
mod plan;
mod resolve;
mod reuse_content;
mod serve;
mod session;
mod share;
mod single_chunk;
mod small_segments;
mod source;
mod spread;

pub use bucket::Passed;
pub use directory::{Directory, Served, ServedFiles, Stamp};
pub use driver::{Driver, Hook};
pub use failure::{Failure, Fetched};
pub use fetch::{Fetcher, Route};
pub use helper::{HelpRequest, Helper};
pub use helpers::Helpers;
pub use pace::{LimitFigures, Limits, Pace, Pacer};
pub use plan::{Plan, Start, Trouble, Unavailable, Want};
pub use resolve::Resolver;
pub use reuse_content::{ContentLookup, LocalShards};
pub use serve::{Holdings, Page, Pages, ServeLimiter, serve};
pub use share::{Share, Told};
pub use single_chunk::SingleChunk;
pub use source::{Announced, Sources};
pub use spread::Part;
