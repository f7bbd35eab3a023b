//! Tests of Raft groups in simulation: one, three and five nodes on simulated disks and networks, under faults.

mod barriers;
mod cluster;
mod crash;
mod faults;
mod members;
mod openraft;
mod problems;
mod reopened;
mod single;
mod snapshots;
mod tape;

pub use single::log_entries;

use ringway::Nanos;

pub fn secs(count: u64) -> Nanos {
    Nanos::from_secs(count)
}
