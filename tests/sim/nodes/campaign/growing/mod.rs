//! Growing files and a log in the campaign's first shard.
//!
//! - `engines` open, append to, cut, seal, remove and delete files. Several race for each file.
//! - `readers` follow the files.
//! - `logs` has the engines, the readers and the checker of a `Log`, and `journals` those of a `Journal`.
//! - `ledger` knows which bytes each file must have. It has the checkers of safety.
//! - `settle` has the checkers for the time after the last fault.

pub mod engines;
pub mod journals;
pub mod ledger;
pub mod logs;
pub mod readers;
mod settle;

use ringway::ShardId;

pub const SHARD: ShardId = ShardId(0);
/// Paths of the files.
pub const PATHS: [&str; 3] = ["wal/1.log", "wal/2.log", "journal"];
