//! Trash of a node (decision D34). `segment/trash/` has the files; this module runs it and restores from it.
//!
//! - `keeper` runs on every core, and keeps the trash within its limits.
//! - `answer` lists and reads the trash, for this node and for other members. `question` has their messages.
//! - `calls` has the calls of [`Engine`](crate::engine::Engine), and `source` what tools share with them.
//! - `selection` chooses the version of each path, and `restore` brings it back into its shard.

mod calls;
mod restore;
mod selection;
mod source;

pub use selection::TrashSelection;
pub use source::TrashSource;
