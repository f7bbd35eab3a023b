//! Steps that make a verified file durable under its final name. `land` runs them in order. `rename` and `exchange`
//! give the file its name.

pub(super) mod empty_directory;
pub(super) mod exchange;
pub(super) mod land;
pub(super) mod rename;
