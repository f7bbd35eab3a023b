//! Readers of complete versions of the manifest. A compaction registers a merged file and deletes its sources in one
//! log entry. On a replica the merged file arrives later, and until then the sources have to stay readable.
//!
//! - `versions` knows which version of the manifest is complete here, and which removed segments readers still need. It
//!   is pure.
//! - `kept_files` keeps the files of these segments, and removes them when they are needed no longer.
//! - `give_up` ends the oldest readers when these files exceed a limit.
//! - `view` answers look-ups in one version.
//! - `partial` holds versions that pass the files which are stuck.
//! - `record` stores the readable version, so that it survives a restart while this node is behind.
//!
//! Readers of single objects need no complete version:
//! - `listings` keeps the version of a listing.
//! - `object` finds the bytes, `file_read` verifies those of a file, and `chunk_cache` keeps verified ones.
//! - `helper` reads the files of shards that run on other cores.
//! - `remote` has other nodes keep a version that a reader on this one has begun to read, and does the same for them.
//! - `state` has the values that these readers share.

mod chunk_cache;
mod file_read;
mod give_up;
mod helper;
mod kept_files;
mod listings;
mod object;
mod partial;
mod record;
mod remote;
mod state;
mod versions;
mod view;

pub use chunk_cache::ChunkCache;
pub(crate) use helper::ReadHelper;
pub use object::{ObjectVersion, Unread};
pub(crate) use record::open_readable;
pub use record::{decode_readable, encode_readable};
pub use state::Readers;
pub use versions::HeldVersion;
pub use view::VersionPage;
