//! Seals a growing file, and decides whether this node may append to one.

use std::rc::Rc;
use std::sync::Arc;

use super::change::{admit_change, spawn_change};
use crate::node::state::core_node::CoreNode;
use crate::node::state::duty_board::DutyBoard;
use crate::shard::Shard;
use crate::shard::growing::{Advanced, MayWrite};
use crate::shard::types::change::{ChangeError, ChangeOptions, Committed, NewSegment};
use crate::shard::types::reply::reply;
use crate::shard::types::tail::TailError;
use crate::state::cluster::{Capability, LeaseId, LeaseKind};
use crate::uring::Core;

/// Seals a growing file. Its registration needs the same leases and placement as every other change.
pub(crate) async fn seal(
    node: &CoreNode,
    shard: &Shard,
    epoch: u64,
    writer: &Arc<Advanced>,
    new: NewSegment,
    options: ChangeOptions,
) -> Result<Committed, ChangeError> {
    let until = Core::current().now().plus(options.timeout);
    loop {
        let sealing = Rc::new(shard.tails.prepare_seal(new.clone(), epoch, writer, options.timeout).await?);
        let (replier, registered) = reply();
        let own = Rc::clone(&sealing);
        spawn_change(admit_change(node, shard.id(), false), replier, async move |shard| {
            shard.commits.seal(&own, options).await
        });
        match registered.await {
            // If the later opening has added nothing, the writer opens the file again.
            Err(ChangeError::Refused { .. }) if sealing.is_outdated(until).await => {}
            done => return done,
        }
    }
}

/// Returns the callback that tells whether this node may append: its duty includes writing, and it holds the shard's
/// writer lease unless that is off.
pub(crate) fn may_write(duties: Arc<DutyBoard>, shard: &Shard) -> MayWrite {
    let node = shard.group().node();
    let lease = LeaseId::of_shard(LeaseKind::Writer, shard.id());
    Arc::new(move || {
        let duty = duties.duty();
        let tenure = duties.tenure(lease);
        match tenure.is_on && duties.held(lease).is_none() {
            _ if !duty.can(Capability::Ingest) => Err(TailError::Duty { duty }),
            // This node may be about to get the lease, or have lost it a moment ago.
            true => Err(TailError::NotHolder { holder: tenure.holder.filter(|holder| *holder != node) }),
            false => Ok(()),
        }
    })
}
