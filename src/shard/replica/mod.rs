//! This node's replica of a shard, as every part of the shard needs it. Nothing here knows those parts.
//!
//! - `context` has the group, the manifest and the store, and tells when something has changed.
//! - `tasks` runs the work of all parts, from the start to the close.
//! - `barrier` waits until the manifest is current.
//! - `reserves` knows whether the disks take new data, and `turns` limits the open files of reads and uploads.
//! - `dates` has the agreed time, and gives entries their dates.
//! - `proposals` is the way into the log.

mod barrier;
mod context;
mod dates;
mod proposals;
mod reserves;
mod tasks;
mod turns;

pub(crate) use context::segment_want;
pub use context::{Addresses, Replica};
pub(crate) use dates::Dates;
pub(crate) use proposals::{
    Answered, Decision, Encoded, FOREIGN_SESSION, FileIdentity, Performed, Prepared, Preparing, Recognition,
    Rules,
};
pub use proposals::{Attempt, ProposalId, Proposals};
pub(crate) use reserves::{FullDisks, Reserves, disk_failure};
pub(crate) use turns::{Turn, Turns};
