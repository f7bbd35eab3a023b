//! Durable list of the held segments: `record` is one entry, `file` its bytes on disk, and `table` the list in memory.
//! `questions` reads the table for the other parts.

pub(super) mod file;
mod intents;
pub(super) mod questions;
pub(super) mod record;
pub(super) mod table;
pub(super) mod unsynced;

pub use file::Inventory;
