//! Read barrier of the routes that tell of a shard's files.

use crate::base::ids::Nanos;
use crate::daemon::http::{Refusal, unavailable};
use crate::handles::shard::Shard;
use crate::shard::types::error::LocateError;

/// Time for a leader to confirm what is current. An election is shorter.
const LEADER_TIME: Nanos = Nanos::from_secs(4);

/// Waits until this node has every acknowledged change of a shard, unless the client takes a stale answer.
pub(super) fn become_current(shard: &Shard, takes_stale: bool) -> Result<(), Refusal> {
    if takes_stale {
        return Ok(());
    }
    shard.within(LEADER_TIME).become_current().wait().map(drop).map_err(|error| {
        let id = shard.id();
        if matches!(error, LocateError::NoLeader) {
            return unavailable(error).reworded(format!(
                "no leader of shard {id} confirms that this node is up to date; start the nodes that are down, ask \
                 another node, or take this node's state with `--allow-stale`"
            ));
        }
        unavailable(error).context(format!("shard {id}"))
    })
}
