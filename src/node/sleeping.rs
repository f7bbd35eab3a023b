//! Lets the idle groups of a core sleep, and notes that the core runs.

use std::rc::Rc;
use std::sync::Arc;

use crate::node::state::core_node::CoreNode;
use crate::uring::{Core, Priority, sleep};

/// Number of looks at a sleeping group for each look at one that is awake.
const ROUNDS: u64 = 10;

/// Looks after the sleep of the shards' groups until the node stops. The cluster group never sleeps.
pub(crate) async fn look_after_sleep(node: Rc<CoreNode>) {
    let signs = Arc::clone(&node.parts.signs);
    if let Some(control) = &node.control {
        let exchange = control.group.clone().exchange_signs(Arc::clone(&signs));
        drop(Core::current().spawn(Priority::Urgent, exchange));
    }
    for round in 1_u64.. {
        sleep(signs.interval()).await;
        if node.is_stopping() {
            return;
        }
        signs.core_runs(node.parts.index, Core::current().now());
        if !node.admission.placement().is_some_and(|placement| placement.is_lifted) {
            continue;
        }
        signs.switch_on();
        for shard in node.shards.values() {
            shard.group().look_after_sleep(&signs, round.is_multiple_of(ROUNDS));
        }
    }
}
