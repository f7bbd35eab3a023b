//! Tells the cluster for which shards this node can run an unchanged engine. Its configuration has a *section* for each
//! of them: a table `[register.N]` with `engine` or `markers`. A section that the cluster does not know is a problem.

use std::rc::Rc;

use crate::base::ids::{Nanos, ShardId};
use crate::base::limits::PROPOSE_TIMEOUT;
use crate::base::problems::{Problem, ProblemKind};
use crate::node::control::question::propose_v11;
use crate::node::state::duty_keeper::DutyKeeper;
use crate::state::cluster::{CommandV11, Outcome, WRITER_PATIENCE};
use crate::uring::{Core, Priority, sleep};

/// Pause after this node has told its sections.
const RETRY: Nanos = Nanos::from_millis(500);

/// Begins to tell the cluster this node's sections, if it knows other ones.
pub(super) fn tell_sections(keeper: &Rc<DutyKeeper>) {
    let node = keeper.group.node();
    let machine = keeper.group.machine();
    let state = machine.borrow();
    let mut shards = keeper.board.sections();
    shards.retain(|shard| {
        shard.0 < keeper.parts.config.shards && state.bucket_shards().binary_search(shard).is_err()
    });
    let known = state.cut_shards().filter(|shard| state.sections(*shard).contains(&node));
    let is_due = state.node(node).is_some() && !known.eq(shards.iter().copied());
    if !is_due || keeper.tells_sections.replace(true) {
        return;
    }
    let keeper = Rc::clone(keeper);
    let command = CommandV11::Sections { node, shards };
    drop(Core::current().spawn(Priority::Urgent, async move {
        let until = Core::current().now().plus(PROPOSE_TIMEOUT);
        if let Ok(Outcome::Refused(why)) = Box::pin(propose_v11(&keeper.group, &command, until)).await {
            tracing::warn!(%why, "the cluster refuses the sections of this node");
            sleep(WRITER_PATIENCE).await;
        }
        sleep(RETRY).await;
        keeper.tells_sections.set(false);
    }));
}

/// Returns a problem for each section of this node that the cluster does not know.
pub(super) fn untold_sections(keeper: &DutyKeeper) -> Vec<Problem> {
    let node = keeper.group.node();
    let machine = keeper.group.machine();
    let state = machine.borrow();
    let mut shards = keeper.board.sections();
    shards.retain(|shard| state.node(node).is_some() && !state.sections(*shard).contains(&node));
    let problem = |shard: ShardId| {
        let (why, remedy) = if shard.0 >= keeper.parts.config.shards {
            ("the shard does not exist", "correct the number")
        } else if state.bucket_shards().contains(&shard) {
            ("the shard holds buckets", "give the section another shard")
        } else {
            ("the cluster has not noted its section", "the node asks again by itself; see its log")
        };
        let what = format!("this node cannot get the writer lease: {why}");
        Problem::new(ProblemKind::LeaseVacant, what, remedy).in_shard(shard)
    };
    shards.into_iter().map(problem).collect()
}
