//! Journal: the log, the checkpoint, the files and the writer lease of a storage engine, as one series of steps
//! (decision D51).
//!
//! - `open` switches the lease on.
//! - `steps` has the handle. It orders the records, the sets of files and the openings of the log.
//! - `files` opens the files of one commit, and `watch` waits for the next commit or for the lease. `work` repeats
//!   such calls.
//! - `writer` appends and commits. `reader` waits until the engine has applied all that was acknowledged.

mod files;
mod open;
mod reader;
mod steps;
mod watch;
mod work;
mod writer;

pub use files::JournalFiles;
pub use reader::JournalReader;
pub use steps::{Journal, JournalStep};
pub use writer::JournalWriter;
