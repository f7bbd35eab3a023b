//! Commits the id of the cluster's founding, as soon as the cluster's level allows it (decision D35).

use crate::cluster::{ClusterState, CommandV9, Level};
use crate::ids::{ClusterId, Nanos};
use crate::node::control::question::commit_as;
use crate::raft::{CommandFormat, Group, GroupRole};
use crate::uring::{Core, sleep};

/// Pause before a proposal is repeated. It fails only without a quorum, which is a problem of its own.
const RETRY: Nanos = Nanos::from_millis(200);

/// Proposes a random id whenever this node leads a cluster without one. Ends when the cluster has an id.
pub(crate) async fn name_founding(group: Group<ClusterState>) {
    loop {
        let changed = group.changed().notified();
        let (level, founding) = {
            let machine = group.machine();
            let state = machine.borrow();
            (state.level(), state.founding())
        };
        let role = group.watermarks().role;
        if founding.is_some() || role == GroupRole::Stopped {
            return;
        }
        if role != GroupRole::Leader || level < Level::FOUNDING {
            changed.await;
            continue;
        }
        let command = CommandV9::SetFounding { id: ClusterId(Core::current().random()) };
        let attempt = commit_as(&group, CommandFormat::V9, &command.encode()).await;
        tracing::debug!(?attempt, "an id of the cluster's founding was proposed");
        sleep(RETRY).await;
    }
}
