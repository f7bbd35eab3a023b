//! Files that are being fetched. `begin` opens a staging file or continues an earlier one, `writer` writes verified
//! chunks, and `bitmap` remembers which chunks are on disk.

mod begin;
mod bitmap;
pub(super) mod error;
pub(super) mod handle;
pub(super) mod read_partial;
pub(super) mod shared_file;
pub(super) mod staging_file;
mod state;
pub(super) mod whole;
pub(super) mod writer;

pub use state::StagingArea;
