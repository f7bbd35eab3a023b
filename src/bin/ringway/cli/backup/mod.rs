//! Backups and restores of a node in another process, which `source` reads and `target` fills.

mod command;
mod source;
mod target;

pub(super) use command::{BackupCommand, run};
