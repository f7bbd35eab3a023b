//! Lists the trashes of a cluster, and restores from them (decision D34). `store/segment/trash/` has the files.
//!
//! - `calls` has the calls of [`Engine`](crate::Engine), and `source` what tools share with them.
//! - `kept` lists the kept versions of keys, which are in the manifest and in no trash.
//! - `selection` chooses the version of each path, and `restore` brings it back into its shard.
//! - `shapes` brings the folders and links back.

mod calls;
mod kept;
mod restore;
mod selection;
mod shapes;
mod source;

pub use calls::watchers;
pub use selection::TrashSelection;
pub use shapes::restore_folders;
pub use source::TrashSource;
