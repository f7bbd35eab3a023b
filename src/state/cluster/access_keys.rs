//! Access keys of S3 that the whole cluster knows, from level 19 on (decision D48).

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use rkyv::{Archive, Deserialize, Serialize};

use super::outcome::Refusal;
use crate::base::ids::LogIndex;

/// Access key with its rights.
#[derive(Clone, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AccessKey {
    /// Name by which requests name the key.
    pub id: String,
    /// Secret with which they are signed.
    pub secret: String,
    /// Whether the key may only read.
    pub read_only: bool,
    /// Buckets that the key may use. `None` means all.
    pub buckets: Option<Vec<String>>,
}

/// Change of one key.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum KeyChange {
    /// Adds a key whose id is free.
    Add(AccessKey),
    /// Removes the key with this id.
    Remove(String),
}

/// Command that changes a key.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct KeyCommand {
    /// The change.
    pub change: KeyChange,
    /// `AccessKeys::changed` as the proposer saw it. So a late command brings no removed key back.
    pub seen: LogIndex,
}

/// All keys of a cluster. A clone shares them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AccessKeys {
    /// Log index of the latest change.
    pub changed: LogIndex,
    /// Keys by their ids.
    pub by_id: Arc<BTreeMap<String, AccessKey>>,
}

impl AccessKey {
    /// Most bytes of an id, a secret and the name of a bucket.
    pub const TEXT_BYTES_MAX: usize = 128;
    /// Most buckets that a key names.
    pub const BUCKETS_MAX: usize = 100;

    fn is_valid(&self) -> bool {
        let buckets = self.buckets.as_deref().unwrap_or_default();
        let mut texts = [&self.id, &self.secret].into_iter().chain(buckets);
        buckets.len() <= Self::BUCKETS_MAX
            && texts.all(|text| (1..=Self::TEXT_BYTES_MAX).contains(&text.len()))
    }
}

impl AccessKeys {
    /// Most keys of a cluster. They have to fit into one snapshot.
    pub const KEYS_MAX: usize = 4096;

    /// Applies the command of an entry. Returns whether the keys have changed.
    pub(super) fn apply(&mut self, index: LogIndex, command: KeyCommand) -> Result<bool, Refusal> {
        let is_done = match &command.change {
            KeyChange::Add(key) => self.by_id.get(&key.id) == Some(key),
            KeyChange::Remove(id) => !self.by_id.contains_key(id),
        };
        if is_done {
            return Ok(false);
        } else if command.seen < self.changed {
            return Err(Refusal::Stale { changed: self.changed });
        }
        match command.change {
            KeyChange::Add(key) if !key.is_valid() => return Err(Refusal::Undecodable),
            KeyChange::Add(key) if self.by_id.contains_key(&key.id) => return Err(Refusal::KeyExists),
            KeyChange::Add(_) if self.by_id.len() >= Self::KEYS_MAX => return Err(Refusal::KeysFull),
            KeyChange::Add(key) => Arc::make_mut(&mut self.by_id).insert(key.id.clone(), key),
            KeyChange::Remove(id) => Arc::make_mut(&mut self.by_id).remove(&id),
        };
        self.changed = index;
        Ok(true)
    }

    /// Returns the keys of a snapshot, or the rule that they break.
    pub(super) fn restore(
        changed: LogIndex,
        keys: Vec<AccessKey>,
        applied: LogIndex,
    ) -> Result<Self, &'static str> {
        let are_valid = keys.len() <= Self::KEYS_MAX && keys.iter().all(AccessKey::is_valid);
        if !are_valid || !keys.is_sorted_by(|less, more| less.id < more.id) || changed > applied {
            return Err("access keys ascend, are bounded, and did not change after the snapshot");
        }
        Ok(Self { changed, by_id: Arc::new(keys.into_iter().map(|key| (key.id.clone(), key)).collect()) })
    }
}

impl fmt::Debug for AccessKey {
    /// Leaves the secret out.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::wire::chance::Chance;

    /// Each command arrives any number of times, and at any later moment.
    #[test]
    fn no_repeated_command_brings_a_removed_key_back_or_removes_a_later_one() {
        let mut removals = 0;
        for seed in 0..50 {
            let mut chance = Chance(seed);
            let mut keys = AccessKeys::default();
            let mut applied = Vec::<KeyCommand>::new();
            for index in (1..100).map(LogIndex) {
                let before = keys.clone();
                if !applied.is_empty() && chance.below(2) == 0 {
                    let late = applied[chance.below(applied.len() as u64) as usize].clone();
                    assert_ne!(keys.apply(index, late), Ok(true), "seed {seed}");
                    assert_eq!(keys, before);
                    continue;
                }
                let id = chance.below(3).to_string();
                let key =
                    AccessKey { id: id.clone(), secret: index.to_string(), read_only: false, buckets: None };
                let adds = chance.below(2) == 0;
                let change = if adds { KeyChange::Add(key.clone()) } else { KeyChange::Remove(id.clone()) };
                let command = KeyCommand { change, seen: keys.changed };
                let outcome = keys.apply(index, command.clone());
                let expected = adds.then(|| before.by_id.get(&id).unwrap_or(&key));
                assert_eq!(keys.by_id.get(&id), expected, "seed {seed}");
                removals += usize::from(!adds && outcome == Ok(true));
                applied.extend((outcome == Ok(true)).then_some(command));
                let listed = keys.by_id.values().cloned().collect();
                assert_eq!(AccessKeys::restore(keys.changed, listed, index).as_ref(), Ok(&keys));
            }
        }
        assert!(removals > 100, "{removals}");
    }
}
