//! One clock that is wrong, and jumps before each event.

use ringway::manifest::State;
use ringway::{NodeId, ShardId};

use crate::nodes::checks::Found;
use crate::nodes::tails::found;
use crate::simulator::{Rng, WALL_START_SECONDS};

use super::plan::Item;
use super::run::Run;

const SECOND: u64 = 1_000_000_000;
/// Length of a day. Every run is shorter.
const DAY: u64 = 86_400 * SECOND;

impl Run {
    /// Sets the clock of one node, which is the same for the whole run.
    pub fn set_wrong_clock(&self, seed: u64) {
        if self.plan.has(Item::WrongClock) {
            let node = NodeId(1 + self.cluster.sim.seed() % self.cluster.shape.nodes);
            let days = [-400, -2, 0, 2, 400][Rng::new(seed ^ 0xc10c).index(5)];
            self.cluster.sim.host(node).wall = days * DAY.cast_signed();
        }
    }
}

/// Checks that the time of a log is that of the right clocks.
pub fn check_date(shard: ShardId, state: &State) -> Result<(), Found> {
    let start = WALL_START_SECONDS * SECOND;
    match state.clock().filter(|clock| !(start..start + DAY).contains(&clock.now)) {
        Some(clock) => Err(found("dates", format!("shard {shard} has {clock:?}"))),
        None => Ok(()),
    }
}
