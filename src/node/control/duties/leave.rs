//! Hands the leases of a stopping node to others, so that no writer waits for a failover.

use futures_util::future::join_all;

use super::change::change_duties;
use crate::base::ids::Nanos;
use crate::node::state::control::Control;
use crate::node::state::duty_board::lease_at;
use crate::shard::types::duties::DutyChange;
use crate::state::cluster::{ClusterState, LeaseId, LeaseKind, LeaseMode};

/// Time for another node to get a lease. It gets the lease of a silent node in any case.
const HAND_OVER_TIMEOUT: Nanos = Nanos::from_secs(3);

/// Leases that a stopping node hands over.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Handed {
    /// All leases, but for those of a directory with cuts, which follow its last cut.
    All,
    /// The leases under which buckets are written.
    OfBuckets,
}

/// Hands those of these leases over that are automatic and this node's. Returns whether the cluster has any lease.
pub(crate) async fn hand_leases_over(control: &Control, which: Handed) -> bool {
    let leases = own_leases(control, &control.group.state(), which);
    let asked = leases
        .into_iter()
        .map(|id| change_duties(control, DutyChange::HandOver(id, None), HAND_OVER_TIMEOUT));
    for error in join_all(asked).await.into_iter().filter_map(Result::err) {
        tracing::info!("the next holder gets the lease when this node is silent: {error}");
    }
    control.group.state().duties().has_leases()
}

fn own_leases(control: &Control, state: &ClusterState, which: Handed) -> Vec<LeaseId> {
    let board = &control.parts.duties;
    let held = board.all_held();
    // A node that has lost its majority could only wait in vain.
    if held.iter().all(Option::is_none) {
        return Vec::new();
    }
    let sections = board.sections();
    let granted = |id: LeaseId| if state.is_separate(id) { id } else { id.kind.into() };
    let mut leases: Vec<LeaseId> = match which {
        Handed::All => (0..held.len()).map(lease_at).map(granted).collect(),
        Handed::OfBuckets => {
            let of_shard = |shard| granted(LeaseId::of_shard(LeaseKind::Writer, shard));
            state.bucket_shards().iter().copied().map(of_shard).collect()
        }
    };
    leases.retain(|id| {
        let is_own = state.holder(*id) == Some(control.group.node());
        let has_cuts = id.shard.is_some_and(|shard| sections.contains(&shard));
        is_own && !has_cuts && state.lease(*id).rule.mode == LeaseMode::Automatic
    });
    leases.sort_unstable();
    leases.dedup();
    leases
}
