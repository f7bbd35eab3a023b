//! Names in one simulated directory: the visible names, the durable names, and a log of the changes between the two.
//!
//! A change becomes durable together with all earlier changes of its directory. This happens at a sync of the
//! directory, when the file system commits by itself, or by chance at a power cut. A sync of a file makes none of its
//! names durable.

use std::collections::{BTreeMap, VecDeque};

/// Number of an inode.
pub type Inode = u64;
/// Number of a change. The numbers ascend over the whole disk.
pub type ChangeId = u64;

/// One atomic change of a directory.
#[derive(Clone, Debug)]
pub struct Change {
    /// Number of the change.
    pub id: ChangeId,
    /// New inode of each changed name; `None` removes the name.
    pub edits: Vec<(Vec<u8>, Option<Inode>)>,
    /// Change of another directory that becomes durable no later than this one, so that a moved file is never lost.
    pub after: Option<(Inode, ChangeId)>,
}

/// Names in a directory.
#[derive(Clone, Default, Debug)]
pub struct Names {
    seen: BTreeMap<Vec<u8>, Inode>,
    durable: BTreeMap<Vec<u8>, Inode>,
    log: VecDeque<Change>,
}

/// Effect of a persisted change on the durable names of an inode.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect {
    /// The inode has one more durable name.
    Gained(Inode),
    /// The inode has one durable name fewer.
    Lost(Inode),
}

impl Names {
    /// Returns the inode of a name.
    #[must_use]
    pub fn get(&self, name: &[u8]) -> Option<Inode> {
        self.seen.get(name).copied()
    }

    /// Returns all names and their inodes, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&Vec<u8>, Inode)> {
        self.seen.iter().map(|(name, inode)| (name, *inode))
    }

    /// Returns whether the directory has no names.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.seen.is_empty()
    }

    /// Makes a change that is not durable yet.
    pub fn change(&mut self, change: Change) {
        for (name, inode) in &change.edits {
            match inode {
                Some(inode) => self.seen.insert(name.clone(), *inode),
                None => self.seen.remove(name),
            };
        }
        self.log.push_back(change);
    }

    /// Returns the number of the last change that is not durable.
    #[must_use]
    pub fn last(&self) -> Option<ChangeId> {
        self.log.back().map(|change| change.id)
    }

    /// Returns the number of the `count`th change in the log; `None` for 0.
    #[must_use]
    pub fn nth(&self, count: usize) -> Option<ChangeId> {
        Some(self.log.get(count.checked_sub(1)?)?.id)
    }

    /// Returns the number of changes that are not durable.
    #[must_use]
    pub fn pending(&self) -> usize {
        self.log.len()
    }

    /// Takes the first change that is not durable out of the log, if it is not above `id`.
    pub fn next_to(&mut self, id: ChangeId) -> Option<Change> {
        if self.log.front()?.id > id {
            return None;
        }
        self.log.pop_front()
    }

    /// Makes a change of the log durable. Returns its effects on inodes.
    pub fn persist(&mut self, change: &Change) -> Vec<Effect> {
        let mut effects = Vec::new();
        for (name, inode) in &change.edits {
            let before = match inode {
                Some(inode) => {
                    effects.push(Effect::Gained(*inode));
                    self.durable.insert(name.clone(), *inode)
                }
                None => self.durable.remove(name),
            };
            effects.extend(before.map(Effect::Lost));
        }
        effects
    }

    /// Cuts the power: the changes that are still in the log are undone.
    pub fn power_cut(&mut self) {
        self.log.clear();
        self.seen.clone_from(&self.durable);
    }

    /// Returns the last change in the log whose other half is already durable in another directory.
    #[must_use]
    pub fn last_half(&self, is_durable: impl Fn(Inode, ChangeId) -> bool) -> Option<ChangeId> {
        let half = |change: &&Change| change.after.is_some_and(|(dir, id)| is_durable(dir, id));
        self.log.iter().rev().find(half).map(|change| change.id)
    }

    /// Returns the number of the first change that is not durable.
    #[must_use]
    pub fn first(&self) -> Option<ChangeId> {
        self.log.front().map(|change| change.id)
    }
}
