//! Readers of complete versions of the manifest. A compaction registers a merged file and deletes its sources in one
//! log entry. On a replica the merged file arrives later, and until then the sources have to stay readable.
//!
//! - `versions` knows which version of the manifest is complete here, and which removed segments readers still need. It
//!   is pure.
//! - `kept_files` keeps the files of these segments, and gives them up when they are needed no longer.
//! - `view` answers look-ups in one version.
//! - `partial` holds versions that pass the files which are stuck.
//! - `record` stores the readable version, so that it survives a restart while this node is behind.
//!
//! Readers of single objects need no complete version:
//! - `barrier` makes their reads current, and `listings` keeps the version of a listing.
//! - `object` reads and verifies the bytes, within the limit of `turns`, and `chunk_cache` keeps verified chunks.
//! - `remote` has other nodes keep a version that a reader on this one has begun to read, and does the same for them.
//! - `state` has the values that these readers share.

mod barrier;
pub(super) mod chunk_cache;
pub(super) mod kept_files;
mod listings;
pub(super) mod object;
pub(super) mod partial;
pub(super) mod record;
mod remote;
pub(super) mod state;
pub(super) mod turns;
pub(super) mod versions;
pub(super) mod view;
