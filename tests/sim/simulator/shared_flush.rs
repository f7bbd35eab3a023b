//! Shared flushes with the least that they promise: only the named files become durable, each at its own time and with
//! its own faults. Some files are left to their own flush, as those of another file system are.

use ringway::uring::{Completion, Outcome, Synced};

/// Token of the first file's flush. No core has so many operations.
const FIRST: u64 = 1 << 31;

/// Shared flush of one core.
pub struct SharedFlush {
    token: u64,
    results: Vec<Synced>,
    left: usize,
}

impl SharedFlush {
    /// Returns the flush, and the token of each file that it takes.
    pub fn new(token: u64, files: usize) -> (Self, Vec<Option<u64>>) {
        let tokens = Vec::from_iter((0..files as u64).map(|at| (at % 7 != 2).then_some(FIRST + at)));
        (Self { token, results: vec![None; files], left: tokens.iter().flatten().count() }, tokens)
    }

    /// Takes a completion. Returns the one that the core gets in its place.
    pub fn pass(shared: &mut Option<Self>, done: Completion) -> Option<Completion> {
        let Some(flush) = shared.as_mut().filter(|_| (FIRST..2 * FIRST).contains(&done.token)) else {
            return Some(done);
        };
        flush.results[(done.token - FIRST) as usize] = Some(done.result.map(drop));
        flush.left -= 1;
        let Self { token, results, .. } = shared.take_if(|flush| flush.left == 0)?;
        Some(Completion { token, result: Ok(Outcome::Synced(results)), buffer: None, more: false })
    }
}
