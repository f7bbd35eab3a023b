//! Derives the changes that give a bucket some keys, and checks the room for them. Pure.

use std::collections::{BTreeMap, BTreeSet};

use indicatif::HumanBytes;

use super::migrate::Place;
use super::writer::{Step, is_same};
use crate::base::ids::NodeId;
use crate::shard::types::buckets::{BucketRoom, BucketVersion};

/// Space that a file takes at least.
const BLOCK_BYTES: u64 = 4096;

/// Changes of a restore.
#[derive(Default)]
pub(crate) struct Plan {
    /// Deletions come first, because a key may need the name of a folder, or the other way round.
    pub(crate) steps: Vec<Step>,
    pub(crate) unchanged: u64,
    /// Paths of the target whose content nobody has. They stay as they are.
    pub(crate) lacking: Vec<String>,
    /// Bytes and files that the changes write, and those that they move to the trash.
    written: [u64; 2],
    displaced: [u64; 2],
}

/// Source of a wanted version's content.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Supply {
    Lacking,
    Readable,
    /// The target's shard has the version itself.
    Beside,
}

impl Plan {
    /// Plans the way from the `present` keys to the `wanted` ones, which are given by their paths in the target.
    ///
    /// Unless `is_whole`, the wanted keys may lack some, so that no key is known to be surplus.
    pub(crate) fn new(
        wanted: BTreeMap<String, BucketVersion>,
        present: &BTreeMap<&str, &BucketVersion>,
        is_whole: bool,
        supply: impl Fn(&BucketVersion) -> Supply,
    ) -> Self {
        let mut plan = Self::default();
        for (path, now) in present.iter().filter(|(path, _)| is_whole && !wanted.contains_key(**path)) {
            count(&mut plan.displaced, now.bytes);
            plan.steps.push(Step {
                path: (*path).to_owned(),
                present: Some(now.id),
                wanted: None,
                is_copy: false,
                first_put: None,
            });
        }
        for (path, version) in wanted {
            let now = present.get(&*path);
            let supply = if version.bytes == 0 { Supply::Readable } else { supply(&version) };
            if now.is_some_and(|now| is_same(&now.root, &now.labels, &version)) {
                plan.unchanged += 1;
            } else if supply == Supply::Lacking {
                plan.lacking.push(path);
            } else {
                let is_copy = supply == Supply::Beside;
                now.into_iter().for_each(|now| count(&mut plan.displaced, now.bytes));
                count(&mut plan.written, if is_copy { 0 } else { version.bytes });
                plan.steps.push(Step {
                    path,
                    present: now.map(|now| now.id),
                    wanted: Some(version),
                    is_copy,
                    first_put: None,
                });
            }
        }
        plan
    }

    /// Returns a change whose content is only in versions that other changes remove.
    pub(crate) fn loses_source(&self, places: &BTreeMap<String, Vec<Place>>) -> Option<&Step> {
        let removed = BTreeSet::from_iter(self.steps.iter().filter_map(|step| step.present));
        self.steps.iter().find(|step| {
            let goes = |place: &Place| match place {
                Place::Live(id) => removed.contains(id) && step.present != Some(*id),
                Place::Trash(..) => false,
            };
            let read = step.wanted.as_ref().filter(|version| version.bytes > 0);
            read.and_then(|version| places.get(&version.root)).is_some_and(|places| places.iter().all(goes))
        })
    }

    /// Returns whether the trash would keep what the changes replace, on some holder that has told its room.
    ///
    /// # Errors
    /// A majority of so many holders lacks the room for the changes, or has a trash that could not undo them.
    pub(crate) fn check_room(&self, holders: usize, rooms: &[(NodeId, BucketRoom)]) -> Result<bool, String> {
        let holds = |room: [u64; 2], need: [u64; 2]| room[0] >= need[0] && room[1] >= need[1];
        let spoils = |failing: &[&(NodeId, BucketRoom)]| 2 * failing.len() >= holders && !failing.is_empty();
        let names = |failing: &[&(NodeId, BucketRoom)]| {
            Vec::from_iter(failing.iter().map(|(node, _)| node.to_string())).join(", ")
        };
        let size = |amount: [u64; 2]| format!("{} in {} files", HumanBytes(amount[0]), amount[1]);
        let full = Vec::from_iter(rooms.iter().filter(|(_, room)| !holds(room.free, self.written)));
        if spoils(&full) {
            return Err(format!(
                "the restore writes {}, and node {} has no room for that",
                size(self.written),
                names(&full)
            ));
        }
        let drops = |room: &BucketRoom| {
            let keeps = |limit| holds(limit, self.displaced) && holds(room.beside_undoing, self.written);
            self.displaced[1] > 0 && room.for_undoing.is_some_and(|limit| !keeps(limit))
        };
        let dropping = Vec::from_iter(rooms.iter().filter(|(_, room)| drops(room)));
        if spoils(&dropping) {
            return Err(format!(
                "the restore could not be undone: it replaces {}, and the trash of node {} has no room for that; \
                 give the bucket a time with `--keep` of `ringway bucket set`, raise the limits under [trash], or \
                 use `--as`",
                size(self.displaced),
                names(&dropping)
            ));
        }
        Ok(rooms.iter().any(|(_, room)| room.for_undoing.is_some() && !drops(room)))
    }
}

fn count(amount: &mut [u64; 2], bytes: u64) {
    amount[0] += bytes.max(1).next_multiple_of(BLOCK_BYTES);
    amount[1] += 1;
}
