//! Stored form of cuts. Backups and the trash read it without the keeper of `cuts`.
//!
//! `format` has the names and the records of the hidden segments. `tree` applies a chain of records, and `saved` reads
//! a whole cut.

pub(crate) mod format;
pub(crate) mod saved;
pub(crate) mod tree;
