//! Clusters of whole nodes in simulation, mostly of three and five. They run the product's own code from the embedder's
//! handle to the disk, through its public API and under every kind of fault.
//!
//! `cluster.rs` drives a cluster in slices of time. `host.rs` starts and ends the nodes' processes. `workload.rs` and
//! `ledger.rs` play the storage engines, and `checks.rs` feeds the checkers of `simulator::check`. `settle.rs` ends a
//! run and compares all nodes. `campaign` mixes all features, faults and commands. The other files are scenes.
//!
//! `support::seeds` selects the seeds of each tier. `scripts/simulate.sh --seeds N` runs many more.

mod answers;
mod asleep;
pub mod broken;
pub mod bursts;
mod campaign;
mod cases;
mod checks;
mod churn;
mod clocks;
mod cluster;
mod compacted;
mod cut_leases;
mod drafts;
mod duties;
mod elsewhere;
#[cfg(feature = "all-tests")]
mod erased;
mod fetched;
mod first_rules;
mod follow;
mod hidden;
mod history;
mod history_broken;
mod host;
mod impostor;
mod inline;
mod kept;
mod last_copy;
mod leases;
mod ledger;
mod lend;
mod linked;
mod load;
mod losing;
mod losses;
#[cfg(feature = "all-tests")]
mod majority;
mod markers;
mod moving;
mod object_bursts;
mod object_reads;
mod object_times;
mod one_way;
mod parted;
mod past;
mod paused_writes;
mod placed;
mod polled_events;
mod prompt;
mod ranges;
#[cfg(feature = "all-tests")]
mod read_turns;
mod readers;
mod recovered;
mod registrar;
mod regressions;
mod removing;
mod renamed;
mod repeated;
#[cfg(feature = "all-tests")]
mod restores;
mod returning;
mod rot;
mod rotten_logs;
mod rotten_marks;
mod seeds;
mod settle;
mod shard_leases;
mod shares;
mod slow_disks;
mod spread;
mod steered;
mod streams;
mod stuck;
mod synced;
mod tails;
mod transfers;
mod unopened;
mod updates;
mod upgrade;
mod uploads;
mod versions;
mod workload;

use ringway::Nanos;

pub const fn secs(count: u64) -> Nanos {
    Nanos::from_secs(count)
}

pub const fn millis(count: u64) -> Nanos {
    Nanos::from_millis(count)
}
