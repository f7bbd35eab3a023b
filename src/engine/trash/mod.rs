//! Lists the trashes of a cluster, and restores from them (decision D34). `segment/trash/` has the files.
//!
//! - `calls` has the calls of [`Engine`](crate::engine::Engine), and `source` what tools share with them.
//! - `selection` chooses the version of each path, and `restore` brings it back into its shard.

mod calls;
mod restore;
mod selection;
mod source;

pub use selection::TrashSelection;
pub use source::TrashSource;
