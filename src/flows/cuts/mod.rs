//! Replicates the directory of an engine that knows nothing of Ringway, as a series of *cuts* (decision D41).
//!
//! The manifest has hidden segments only: pieces of files, records that name them, and one head (`cut_format`). The
//! store never touches a name of the engine. On each node a `keeper` looks after these names:
//!
//! - `listing` follows the directory, `stored` follows the cuts, and `memory` knows which file has which content.
//! - With the writer lease, `tenure` lets `capture` take a cut, `logs` add the ends of deleted logs, and `send` and
//!   `commit` replicate it. `wait` confirms it, `damage` keeps rot out of it, and `torn` what a power cut has left.
//!   `writes` tells a write from rot, and `unreported` finds those without a notification, as of `unclosed` files.
//!   `rocksdb` finds the options that keep commits out of the cuts.
//! - `kept` keeps the last cut before a large `loss`, and `deletions` brings it back. `gone` finds the deletions
//!   of each cut. `garbage` deletes the segments of the other former cuts.
//! - Without the lease, `stage` prepares the files of the last cut, `land` gives them their names in the right `order`,
//!   and `evict` removes the others. `plan` outlasts a crash meanwhile, and `recovery` the loss of a majority.
//!   `spares` serves the readers that hold a marker open. `naming` leads the flushes and renames of these steps
//!   through the blocking landing of the store.
//! - `followed` tells the cluster whether a directory without a section has files of its own.
//!
//! The keeper is one future with blocking calls of the file system (`host`), so the daemon gives it a thread. A pass
//! over many files keeps `open_folders`, and new `folders` of data land by one rename.

mod ballast;
mod capture;
mod commit;
mod control;
mod damage;
mod deletions;
mod evict;
mod files;
mod folders;
mod followed;
mod garbage;
mod gone;
mod host;
mod keeper;
mod kept;
mod land;
mod listing;
mod local;
mod logs;
mod loss;
mod memory;
mod naming;
mod open_folders;
mod order;
mod plan;
mod recovery;
mod rocksdb;
mod rules;
mod send;
mod spares;
mod stage;
mod stored;
mod tenure;
#[cfg(test)]
mod tests;
mod torn;
mod trouble;
mod unclosed;
mod unreported;
mod wait;
mod writes;

pub use crate::flows::cut_format::format::{CutSummary, Patterns};
pub use crate::store::segment::CUTS_FOLDER;
pub use control::{About, CutAnswer, CutControl, CutRequest, CutStatus, KeptCut, Progress, Runner, Shown};
pub use followed::tell_followed;
pub use host::{At, Changes, Disk, Host, Kind, Source, Stat, Writers};
pub use keeper::{Section, keep};
pub use listing::Listing;
pub use local::LocalDisk;
pub use rules::Rules;
