//! Durable list of the held segments: `record` is one entry, `file` its bytes on disk, and `table` the list in memory.

pub(super) mod file;
pub(super) mod record;
pub(super) mod table;
pub(super) mod unsynced;
