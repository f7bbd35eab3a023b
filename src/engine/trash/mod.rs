//! Trash of a node (decision D34). `segment/trash/` has the files; this module runs it and restores from it.
//!
//! - `keeper` runs on every core, and keeps the trash within its limits.
//! - `answer` lists and reads the trash, for this node and for other members. `question` has their messages.
//! - `calls` has the calls of [`Engine`](crate::engine::Engine), and `source` what tools share with them.
//! - `selection` chooses the version of each path, and `restore` brings it back into its shard.

mod answer;
mod calls;
mod keeper;
mod question;
mod restore;
mod selection;
mod source;
mod types;

pub(crate) use answer::TrashRequest;
pub(super) use answer::answer_trash;
pub(super) use keeper::{keep_trash, open_trash};
pub use selection::TrashSelection;
pub use source::TrashSource;
pub use types::{NotRestored, TrashError, TrashListing, TrashRestored, TrashedFile, UnaskedNode};
