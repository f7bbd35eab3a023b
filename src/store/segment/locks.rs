//! Locks by key, which allow one operation at a time. Examples are operations on one name, and checkpoints of one
//! landing.

use std::cell::RefCell;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::Rc;

use crate::uring::Notify;

/// Locks by key, for tasks of one core.
#[derive(Debug)]
pub(super) struct Locks<K: Ord + Clone>(Rc<Table<K>>);

/// Keys that are taken, each with the notification of the tasks that wait for it.
type Table<K> = RefCell<BTreeMap<K, Option<Rc<Notify>>>>;

/// Lock that is held. Dropping it frees the key.
pub(super) struct Locked<K: Ord + Clone> {
    table: Rc<Table<K>>,
    key: K,
}

impl<K: Ord + Clone> Default for Locks<K> {
    fn default() -> Self {
        Self(Rc::default())
    }
}

impl<K: Ord + Clone> Locks<K> {
    /// Waits until the key is free and takes it.
    pub(super) async fn lock(&self, key: K) -> Locked<K> {
        loop {
            let freed = match self.0.borrow_mut().entry(key.clone()) {
                Entry::Occupied(taken) => Rc::clone(taken.into_mut().get_or_insert_default()),
                Entry::Vacant(free) => {
                    free.insert(None);
                    return Locked { table: Rc::clone(&self.0), key };
                }
            };
            freed.notified().await;
        }
    }

    /// Takes all keys, in their order, so that two tasks that want several keys never deadlock.
    pub(super) async fn lock_all(&self, keys: BTreeSet<K>) -> Vec<Locked<K>> {
        let mut locked = Vec::with_capacity(keys.len());
        for key in keys {
            locked.push(self.lock(key).await);
        }
        locked
    }

    /// Takes the key if it is free.
    pub(super) fn try_lock(&self, key: &K) -> Option<Locked<K>> {
        let mut taken = self.0.borrow_mut();
        let Entry::Vacant(free) = taken.entry(key.clone()) else { return None };
        free.insert(None);
        Some(Locked { table: Rc::clone(&self.0), key: key.clone() })
    }

    /// Returns the number of keys that are taken.
    pub(super) fn len(&self) -> usize {
        self.0.borrow().len()
    }

    /// Returns whether any taken key fulfils a condition.
    pub(super) fn any_locked(&self, is_meant: impl FnMut(&K) -> bool) -> bool {
        self.0.borrow().keys().any(is_meant)
    }

    /// Returns whether the key is taken.
    pub(super) fn is_locked(&self, key: &K) -> bool {
        self.0.borrow().contains_key(key)
    }
}

impl<K: Ord + Clone> Drop for Locked<K> {
    fn drop(&mut self) {
        let waiting = self.table.borrow_mut().remove(&self.key).flatten();
        if let Some(freed) = waiting {
            freed.notify();
        }
    }
}

impl<K: Ord + Clone + fmt::Debug> fmt::Debug for Locked<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Locked({:?})", self.key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_taken_once_until_it_is_freed() {
        let locks = Locks::default();
        let first = locks.try_lock(&1).unwrap();
        assert!(locks.try_lock(&1).is_none());
        assert!(locks.try_lock(&2).is_some(), "another key is free");
        drop(first);
        assert!(!locks.is_locked(&1));
        assert!(locks.try_lock(&1).is_some());
    }
}
