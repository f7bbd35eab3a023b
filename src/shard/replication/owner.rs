//! Gives objects to the configured owner: those of earlier processes, and those for which that has failed.

use std::rc::Rc;

use super::state::Replication;
use crate::base::ids::Nanos;
use crate::base::problems::{Problem, ProblemKind};
use crate::uring::{sleep, yield_now};

/// Pause before another walk, and its addition for each file. So a lasting failure costs a large shard little.
const PAUSE: Nanos = Nanos::from_secs(10);
const PAUSE_FOR_A_FILE: Nanos = Nanos::from_millis(1);

impl Replication {
    /// Returns the problem of a shard whose owner lacks an object.
    pub(crate) fn owner_problem(&self) -> Option<Problem> {
        let what = format!(
            "`[owner]` has not got all objects: {}",
            self.replica.store.permissions.withheld().last()?
        );
        let remedy = "let the node's user change the owner and the mode of that path; the node tries again";
        Some(Problem::new(ProblemKind::ConfigNotInForce, what, remedy))
    }

    pub(super) async fn give_objects_forever(self: Rc<Self>) {
        let withheld = self.replica.store.permissions.withheld();
        while !self.replica.is_stopped() {
            withheld.mend_by(self.give_held_objects()).await;
            self.replica.changed.until(|| withheld.last()).await;
            let files = self.replica.store.inventory.last_and_count().map_or(0, |(_, count)| count);
            sleep(PAUSE.plus(Nanos(files * PAUSE_FOR_A_FILE.0))).await;
        }
    }

    async fn give_held_objects(&self) {
        let replica = &self.replica;
        let Some((last, _)) = replica.store.inventory.last_and_count() else { return };
        let mut after = None;
        while let Some(id) = replica.store.inventory.next_held(after).filter(|id| *id <= last) {
            // Files may be ahead of the stored manifest, which tells whether they are objects.
            let is_known = || replica.is_stopped() || replica.manifest().applied() >= id.index;
            replica.changed.until(|| is_known().then_some(())).await;
            if replica.is_stopped() {
                return;
            }
            if let Err(error) = replica.store.directory.give_held_object(id).await {
                replica.store.permissions.withheld().note(error);
            }
            after = Some(id);
            yield_now().await;
        }
    }
}
