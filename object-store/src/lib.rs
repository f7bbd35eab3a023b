//! A shard of Ringway as an [`ObjectStore`](object_store::ObjectStore).
//!
//! A write succeeds when a majority of the shard's nodes has it on disk. Raft decides the conditions. Reads and lists
//! are current on every node, and lists are sorted. `docs/reference/library.md` has the rules.
//!
//! ```no_run
//! use ringway_object_store::RingwayStore;
//! use ringway_object_store::object_store::{ObjectStore, PutMode, Result};
//!
//! async fn commit(shard: ringway::Shard) -> Result<()> {
//!     let store = RingwayStore::new(shard);
//!     store.put_opts(&"log/7.json".into(), "{}".into(), PutMode::Create.into()).await?;
//!     Ok(())
//! }
//! ```

mod errors;
mod list;
mod metadata;
mod multipart;
mod ordered;
mod read;
mod store;
mod write;

/// The version of `object_store` whose traits this crate implements.
pub use object_store;
pub use store::RingwayStore;
