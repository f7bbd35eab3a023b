//! Replicates the directory of an engine that knows nothing of Ringway, as a series of *cuts* (decision D41).
//!
//! The manifest has hidden segments only: pieces of files, records that name them, and one head (`format`). The store
//! never touches a name of the engine. On each node a `keeper` looks after these names:
//!
//! - `listing` follows the directory, `tree` follows the cuts, and `memory` knows which file has which content.
//! - With the writer lease, `tenure` lets `capture` take a cut, and `commit` replicate it. `hold` keeps a mass deletion
//!   out of the cut, and `garbage` deletes the segments of former cuts.
//! - Without the lease, `land` gives the files of the last cut their names in order, and `evict` removes the others.
//!
//! The keeper is one future with blocking calls of the file system (`host`), so the daemon gives it a thread.

mod capture;
mod commit;
mod control;
mod evict;
mod files;
mod format;
mod garbage;
mod hold;
mod host;
mod keeper;
mod land;
mod listing;
mod local;
mod memory;
mod paths;
mod rules;
pub(crate) mod saved;
mod stored;
mod tenure;
#[cfg(test)]
mod tests;
mod tree;
mod trouble;

pub use crate::segment::CUTS_FOLDER;
pub use control::{CutAnswer, CutControl, CutRequest, CutStatus, CutSummary, Runner};
pub use host::{At, Changes, Disk, Host, Kind, Stat};
pub use keeper::{Section, keep};
pub use local::LocalDisk;
pub use rules::{Patterns, Rules};
pub use saved::has_cuts;
