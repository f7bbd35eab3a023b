//! Checks that the trashes keep what a restore replaces, in a shard whose manifest keeps no versions yet. Pure.

use std::collections::{BTreeMap, BTreeSet};

use super::evidence::Place;
use crate::base::ids::NodeId;
use crate::flows::restore::Step;
use crate::flows::restore::plan::{Plan, holds, size, without_majority};
use crate::shard::types::buckets::BucketRoom;

/// Returns a change whose content is only in versions that other changes remove.
pub(crate) fn loses_source<'p>(plan: &'p Plan, places: &BTreeMap<String, Vec<Place>>) -> Option<&'p Step> {
    let removed = BTreeSet::from_iter(plan.steps.iter().filter_map(|step| step.present));
    plan.steps.iter().find(|step| {
        let goes = |place: &Place| match place {
            Place::Live(id) => removed.contains(id) && step.present != Some(*id),
            Place::Trash(..) => false,
        };
        let read = step.content().filter(|version| version.bytes > 0);
        read.and_then(|version| places.get(&version.root)).is_some_and(|places| places.iter().all(goes))
    })
}

/// Returns whether the trash would keep what the changes replace, on some holder that has told its room.
///
/// # Errors
/// A majority of so many holders has a trash that could not undo the changes.
pub(crate) fn check_undoing(
    plan: &Plan,
    holders: usize,
    rooms: &[(NodeId, BucketRoom)],
) -> Result<bool, String> {
    let written = plan.written();
    let drops = |room: &BucketRoom| {
        let keeps = |limit| holds(limit, plan.displaced) && holds(room.beside_undoing, written);
        plan.displaced[1] > 0 && room.for_undoing.is_some_and(|limit| !keeps(limit))
    };
    if let Some(dropping) = without_majority(holders, rooms, drops) {
        return Err(format!(
            "the restore could not be undone: it replaces {}, and the trash of node {dropping} has no room for that; \
             give the bucket a time with `--keep` of `ringway bucket set`, raise the limits under [trash], or \
             use `--as`",
            size(plan.displaced)
        ));
    }
    Ok(rooms.iter().any(|(_, room)| room.for_undoing.is_some() && !drops(room)))
}
