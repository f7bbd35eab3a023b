//! State of a growing file that is replicated while an engine appends to it: its places, and who has which of its
//! bytes.
//!
//! A writer begins an *epoch* when it opens the tail, and a *generation* each time that its engine truncates the file.
//! Both together are a [`Term`]. Only one writer ever appends in a term, so two replicas with the same term at a byte
//! have the same bytes up to there. [`History`] builds on that: it compares two copies without reading them.
//!
//! - [`Copy`] is one replica. It refuses a writer once it has promised a later epoch.
//! - [`Election`] finds the bytes that a new writer has to begin with.
//! - [`Progress`] is the writer's view of its replicas. It tells what is durable, and on how many.
//! - [`Records`] verifies the records in a file of a log.
//! - [`Spread`] tells whether the copies are safe after a change of the voters.
//! - [`TailRecord`] is what a replica stores beside its copy. Its [`RedoLog`] takes the [`Unflushed`] bytes.
//!
//! The rules are those of Raft's log, with bytes for entries: an append that a quorum has made durable is in the tail
//! of every later writer.

mod copy;
mod election;
mod history;
mod log_format;
#[cfg(test)]
mod move_tests;
mod progress;
mod record;
mod redo;
#[cfg(test)]
mod redo_tests;
mod spread;
#[cfg(test)]
mod tests;
mod unconfirmed;
mod unflushed;

pub use copy::{Ballot, Copy};
pub use election::{Election, fewest_copies, listed_quorum, quorum};
pub use history::{History, HistoryError, ParsePlaceError, Resumed, TailPlace, Term};
pub use log_format::{
    LOG_HEADER_BYTES, LOG_TRIMMED, Records, RecordsStop, encode_log_end, encode_log_record, first_log_record,
    is_log_file, log_path, log_prefix, parse_log_path,
};
pub use progress::{Progress, VoterSet};
pub use record::{Listing, TailRecord};
pub use redo::{REDO_START, RedoEntry, RedoLog};
pub use spread::{Reach, Spread};
pub use unconfirmed::Unconfirmed;
pub use unflushed::Unflushed;
