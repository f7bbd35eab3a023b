//! Derives the changes that give a bucket some keys, and checks the room for them. Pure.

use std::collections::{BTreeMap, BTreeSet};

use indicatif::HumanBytes;

use super::writer::{Step, is_same};
use crate::base::ids::NodeId;
use crate::shard::types::buckets::{BucketRoom, BucketVersion, VersionId};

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
    /// Bytes and files that the changes replace or delete.
    pub(super) displaced: [u64; 2],
}

/// Source of a wanted version's content.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Supply {
    Lacking,
    Readable,
    /// The target's shard has the version itself, as a key or as a kept version.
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
            let supply = match supply(&version) {
                Supply::Lacking if version.bytes == 0 => Supply::Readable,
                known @ (Supply::Lacking | Supply::Readable | Supply::Beside) => known,
            };
            if now.is_some_and(|now| is_same(&now.root, &now.labels, &version)) {
                plan.unchanged += 1;
            } else if supply == Supply::Lacking {
                plan.lacking.push(path);
            } else {
                let is_copy = supply == Supply::Beside;
                now.into_iter().for_each(|now| count(&mut plan.displaced, now.bytes));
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

    /// Takes the changes out whose contents nobody has.
    pub(crate) fn leave_out(&mut self, absent: &BTreeSet<VersionId>) {
        let is_absent = |step: &mut Step| step.wanted.as_ref().is_some_and(|one| absent.contains(&one.id));
        self.lacking.extend(self.steps.extract_if(.., is_absent).map(|step| step.path));
    }

    /// Returns the versions whose contents the changes need.
    pub(crate) fn sources(&self) -> impl Iterator<Item = &BucketVersion> {
        self.steps.iter().filter_map(|step| step.wanted.as_ref())
    }

    /// Returns the bytes and files that the changes write. A copy writes none.
    pub(crate) fn written(&self) -> [u64; 2] {
        let mut written = [0; 2];
        self.steps.iter().filter_map(Step::content).for_each(|version| count(&mut written, version.bytes));
        written
    }

    /// Checks the room that some of so many holders have told.
    ///
    /// # Errors
    /// A majority lacks the room for the contents that the changes write.
    pub(crate) fn check_room(&self, holders: usize, rooms: &[(NodeId, BucketRoom)]) -> Result<(), String> {
        let written = self.written();
        let Some(full) = without_majority(holders, rooms, |room| !holds(room.free, written)) else {
            return Ok(());
        };
        Err(format!("the restore writes {}, and node {full} has no room for that", size(written)))
    }
}

/// Returns the names of the nodes whose rooms fail, if the other holders are no majority.
pub(super) fn without_majority(
    holders: usize,
    rooms: &[(NodeId, BucketRoom)],
    fails: impl Fn(&BucketRoom) -> bool,
) -> Option<String> {
    let failing =
        Vec::from_iter(rooms.iter().filter(|(_, room)| fails(room)).map(|(node, _)| node.to_string()));
    (2 * failing.len() >= holders && !failing.is_empty()).then(|| failing.join(", "))
}

pub(super) fn holds(room: [u64; 2], need: [u64; 2]) -> bool {
    room[0] >= need[0] && room[1] >= need[1]
}

pub(super) fn size(amount: [u64; 2]) -> String {
    let [bytes, files] = amount;
    format!("{} in {files} file{}", HumanBytes(bytes), if files == 1 { "" } else { "s" })
}

fn count(amount: &mut [u64; 2], bytes: u64) {
    amount[0] += bytes.max(1).next_multiple_of(BLOCK_BYTES);
    amount[1] += 1;
}
