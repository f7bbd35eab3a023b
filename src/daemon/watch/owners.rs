//! Finds the nodes whose files a watcher takes over, because they no longer watch the directory.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use crate::base::ids::ShardId;
use crate::flows::undelete::watchers;
use crate::handles::engine::Engine;

/// Interval between two questions to the members.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Owners {
    /// Other nodes that have registered files of a directory, or an outline.
    pub(super) others: BTreeSet<u64>,
    /// Those of them that have left the cluster, or that say that they have no section.
    pub(super) former: BTreeSet<u64>,
    /// The rest of them, as of the last answer.
    pub(super) active: BTreeSet<u64>,
    ask_at: Option<Instant>,
}

impl Owners {
    /// Asks the members if that is due. Returns whether `former` has changed. A silent member stays what it was.
    pub(super) fn follow(&mut self, engine: &Engine, shard: ShardId) -> bool {
        if self.others.is_empty() || self.ask_at.is_some_and(|at| Instant::now() < at) {
            return false;
        }
        let began = Instant::now();
        let answer = watchers(engine, shard);
        // A silent member delays the answer, and the watcher with it.
        self.ask_at = Some(Instant::now() + POLL_INTERVAL.max(began.elapsed() * 10));
        let Ok((watching, silent)) = answer else { return false };
        let is_former = |node: &u64| {
            if silent.contains(node) { self.former.contains(node) } else { !watching.contains(node) }
        };
        let former: BTreeSet<u64> = self.others.iter().copied().filter(is_former).collect();
        self.active = &self.others - &former;
        std::mem::replace(&mut self.former, former) != self.former
    }
}
