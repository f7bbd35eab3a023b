//! The directory of the segments. `state` locks its names, and `look` finds its files. `folders` and `new_folders` make
//! folders durable, `empty_directory` removes them, and `owner` opens them to readers.

mod empty_directory;
pub(super) mod folders;
pub(super) mod look;
mod new_folders;
mod owner;
mod state;

pub use state::Directory;
