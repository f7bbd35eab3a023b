//! Checker that verified data is never fetched twice. For each shard a process may receive as many bytes as its missing
//! segments have, counted each time that a segment becomes missing. Damaged and unrequested bytes do not count.

use std::collections::BTreeSet;

use ringway::SegmentId;
use ringway::manifest::Entry;
use ringway::shard::Shard;
use ringway::transfer::Failure;

use crate::simulator::check::{Verdict, Violation};

/// Number of bytes that one process may fetch of a shard.
#[derive(Default)]
pub struct Budget {
    life: u32,
    /// Segments that were missing at the last check.
    lacks: BTreeSet<SegmentId>,
    bytes: u64,
    /// Bytes that were fetched before the first check. The shards of a node may start before the node is open.
    before: Option<u64>,
}

impl Budget {
    fn of(&mut self, life: u32) -> &mut Self {
        if self.life != life {
            *self = Self { life, ..Self::default() };
        }
        self
    }

    fn lacks(&mut self, entry: &Entry) {
        if self.lacks.insert(entry.id) {
            self.bytes += entry.bytes;
        }
    }

    /// Adds an entry of the manifest. Its segment may be missing and land between two checks.
    pub fn came(&mut self, life: u32, entry: &Entry) {
        self.of(life).lacks(entry);
    }

    /// Compares the bytes that a process has fetched with those that it lacked until now.
    pub fn look(&mut self, life: u32, shard: &Shard) -> Verdict {
        let budget = self.of(life);
        let machine = shard.group().machine();
        let state = machine.borrow();
        let is_here = |entry: &Entry| shard.store().is_held(entry.id, entry.root);
        for entry in state.entries(None).filter(|entry| !is_here(entry)) {
            budget.lacks(entry);
        }
        budget.lacks.retain(|id| state.entry(id).is_some_and(|entry| !is_here(entry)));
        let stats = shard.stats();
        // Data that could not be written is fetched again.
        let refused = [Failure::Disk, Failure::DiskFull].map(|failure| stats.failures[failure.place()].get());
        let fetched =
            stats.bytes_fetched.get() - stats.bytes_refetched.get() - shard.streams.bytes_received.get();
        let fetched = fetched - *budget.before.get_or_insert(fetched);
        if refused == [0, 0] && fetched > budget.bytes {
            return Err(Violation(format!(
                "life {life} has fetched {fetched} bytes of {}, and lacked {}",
                shard.id(),
                budget.bytes
            )));
        }
        Ok(())
    }
}
