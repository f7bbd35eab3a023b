//! Deterministic simulator of disks, a network and clocks on one thread. The product runs on it through the trait
//! `ringway::uring::Ring`, which also has an implementation for the kernel.
//!
//! ```ignore
//! for seed in Seeds::two_of(1..=100) {
//!     let mut sim = Sim::new(seed, SimOptions::default());
//!     let node = sim.node(1);                             // a host with an empty /data, address 10.0.0.1
//!     let core = sim.core(node, 0);                       // a core of its process, over a simulated ring
//!     sim.later(Nanos::from_millis(5), move |sim| sim.power_cut(node));
//!     let done = sim.try_block_on(&core, write_something());  // None: the node went down first
//!     sim.restart(node);                                  // the old core is dead: get a new one
//!     let core = sim.core(node, 0);
//!     assert_eq!(sim.block_on(&core, read_it_back()), done);
//! }
//! ```
//!
//! `support::seeds` selects the seeds that run, and prints the command that replays a failing one. `TRACE=1` prints the
//! event log.
//!
//! - **Disk** (`disk/`): a sync covers the writes that were complete when the sync was submitted. At a power cut every
//!   unsynced block is kept, lost or torn by sectors. File sizes and the names of a directory survive in the order of
//!   their changes. A sync of a file makes no name durable. After a rename between directories a power cut may leave
//!   both names, but never none. A failing sync marks its pages clean and loses them. Inode numbers are reused, and
//!   time stamps have a resolution of 4 ms.
//! - **Network** (`net/`): streams keep their order but are cut into random segments. There are windows,
//!   acknowledgements, retried dials, resets, one-way and full partitions, connections that break after a number of
//!   bytes, and corrupted bytes. Two concurrent sends on one connection panic.
//! - **Processes**: a kill drops tasks without running them again. Locks and ports may outlive the process by
//!   milliseconds. Each node's monotonic clock begins at a random time. A new descriptor gets the lowest free number
//!   and belongs to one core.
//! - **Fault plans** (`faults.rs`): `sim.fault(node, Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Sync).path("raft"))`
//!   fails the first sync on a path with "raft" in it. `Fault::Crash` with `on_durable_steps().skip(n)` ends a node
//!   before or after the nth step that changes its disk.
//! - **Invariants** (`check/`): one checker in each file. Tests feed the checkers with plain facts.
#![expect(clippy::wildcard_enum_match_arm, reason = "operations are matched family by family")]
#![allow(dead_code, unused_imports, reason = "the tests take what they need of this toolbox")]

pub mod check;
pub mod disk;
mod disk_jobs;
pub mod faults;
pub mod harness;
pub mod job;
pub mod net;
pub mod node;
pub mod options;
mod processes;
pub mod ring;
pub mod rng;
mod shared_flush;
pub mod trace;
pub mod world;

pub use disk::Loss;
pub use faults::{Crash, Fault, How, Rule};
pub use harness::{Ended, Sim, twice};
pub use job::OpKind;
pub use net::{Link, Wall};
pub use node::WALL_START_SECONDS;
pub use options::{DiskOptions, NetOptions, SimOptions};
pub use rng::{Chance, Rng};
