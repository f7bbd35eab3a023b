//! One group's log on disk. Entries, votes, commit positions, truncations and purges form one ordered stream of
//! records, so that one flush makes everything durable that is pending.
//!
//! - `record` defines the format, `files` the file names and the steps that create a file.
//! - `recovery` opens a log: `replay` interprets its files, and `tail` classifies an incomplete last write.
//! - `store` holds the state in memory, `writer` writes batches, and `reader` reads entries back.
//! - `keep` keeps entries whose files are not durable yet, and `erase` ends a file early so that it can go.

mod ahead;
mod erase;
mod error;
mod files;
#[cfg(test)]
mod history_tests;
mod index;
mod keep;
mod open;
mod pace;
mod reader;
pub(super) mod record;
mod recovery;
mod replay;
mod shape;
mod shortage;
mod storage;
mod store;
mod tail;
#[cfg(test)]
mod tests;
mod writer;

pub use error::{Fault, LogOpenError, LogStopped};
pub use files::{CREATE, CreateStep};
pub use keep::KeepFrom;
pub use open::{LogSummary, summary};
pub(super) use open::{StoredLog, discard, newest_file};
pub use record::RecordFault;
pub use store::{Log, LogFigures};

pub(super) use shape::{Shape, entry_of};
