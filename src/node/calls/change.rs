//! Admits the changes of a shard by placement and leases, and runs them as its tasks.

use std::rc::Rc;

use crate::base::broken::{self, Broken};
use crate::base::ids::ShardId;
use crate::node::state::core_node::CoreNode;
use crate::node::state::duty_board::Tenure;
use crate::node::state::request::Need;
use crate::shard::Shard;
use crate::shard::replica::Recognition;
use crate::shard::types::change::{BatchRequest, ChangeError, Committed};
use crate::shard::types::checkpoint::CheckpointError;
use crate::shard::types::condition::Condition;
use crate::shard::types::presence::ShardFailure;
use crate::shard::types::registrar::EnqueueError;
use crate::shard::types::reply::Replier;

/// Applies a batch. Many of these tasks run at the same time, so their future should stay small.
pub(crate) fn perform(
    node: &CoreNode,
    id: ShardId,
    batch: BatchRequest,
    token: Option<String>,
    replier: Replier<Result<Committed, ChangeError>>,
) {
    match admit_change(node, id, batch.compacts) {
        Ok((shard, guards)) => shard.clone().spawn_call(async move {
            let _until_answered = guards;
            let recognition = recognition(token, &batch.conditions, &replier);
            replier.answer(match batch.compacts {
                true => Box::pin(shard.objects.compact(batch, recognition)).await,
                false => shard.commits.register(batch, recognition).await,
            });
        }),
        Err(error) => replier.answer(Err(error)),
    }
}

/// Runs an admitted change as a task of its shard, or answers with the refusal.
pub(crate) fn spawn_change<T: 'static, E: 'static>(
    admitted: Result<(Shard, impl Sized + 'static), E>,
    replier: Replier<Result<T, E>>,
    work: impl AsyncFnOnce(&Shard) -> Result<T, E> + 'static,
) {
    match admitted {
        Ok((shard, guards)) => shard.clone().spawn_call(async move {
            let _until_answered = guards;
            replier.answer(work(&shard).await);
        }),
        Err(error) => replier.answer(Err(error)),
    }
}

/// Returns the shard if this node may change it, with guards for as long as the change is under way. A change needs
/// the shard's lease for its work if that is on.
pub(crate) fn admit_change(
    node: &CoreNode,
    id: ShardId,
    compacts: bool,
) -> Result<(Shard, impl Sized + use<>), ChangeError> {
    let shard = node.shard_for(id, Need::Change).map_err(ChangeError::Elsewhere)?;
    let not_holder = |Tenure { epoch, holder, .. }| ChangeError::NotHolder { epoch, holder };
    let guards = (node.parts.duties.admit(id, compacts).map_err(not_holder)?, shard.copies.begin_change());
    Ok((shard, guards))
}

/// Admits a change to the registrar's queue, as `admit_change` does.
pub(crate) fn admit_queued(
    node: &CoreNode,
    id: ShardId,
) -> Result<(Shard, impl Sized + use<>), EnqueueError> {
    let shard = node.shard_for(id, Need::Change).map_err(|holders| match holders.is_away() {
        // Released programs match this error for a shard that is away.
        true => EnqueueError::Invalid { why: holders.to_string() },
        false => EnqueueError::Elsewhere(holders),
    })?;
    let duties = &node.parts.duties;
    let mut lease = None;
    if !broken::is(Broken::QueueUnleased) {
        lease =
            duties.admit(id, false).map_err(|Tenure { holder, .. }| EnqueueError::NotHolder { holder })?;
        if duties.has_queue_ended(id) {
            return Err(EnqueueError::NotHolder { holder: None });
        }
    }
    let guards = (lease, shard.copies.begin_change());
    Ok((shard, guards))
}

/// Admits the beginning of a checkpoint, which needs no lease yet.
pub(crate) fn admit_capture(
    node: &CoreNode,
    id: ShardId,
) -> Result<(Shard, impl Sized + use<>), CheckpointError> {
    let shard = node.shard_for(id, Need::Change).map_err(CheckpointError::absent)?;
    let guard = shard.copies.begin_change();
    Ok((shard, guard))
}

/// Returns the means by which the repetition of a change is recognised.
fn recognition<T: 'static>(
    token: Option<String>,
    conditions: &[Condition],
    replier: &Replier<T>,
) -> Recognition {
    match token {
        Some(token) => Recognition::Token(token),
        None if conditions.is_empty() => Recognition::Results,
        None => Recognition::Files(Rc::new(replier.watch())),
    }
}
