//! Steps that make a verified file durable under its final name. `land` runs them in order. `new_folders` makes the
//! folders, and `rename` and `exchange` give the file its name.

pub(super) mod empty_directory;
pub(super) mod exchange;
pub(super) mod land;
mod new_folders;
pub(super) mod rename;
