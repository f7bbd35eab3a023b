//! Files that a scrub has just found sound. The kept versions with one root are names of one file, which a pass would
//! otherwise read for each of them.

use std::collections::BTreeMap;

use crate::base::ids::Digest;
use crate::store::segment::Identity;

/// Files that are remembered. Any further one is read again for each name.
const FILES_MAX: usize = 1 << 16;
/// Seconds for which a reading stands for the other names.
const READING_LASTS: u64 = 24 * 3600;

/// Beginning of the reading of a file.
#[derive(Clone, Copy)]
pub(super) struct Reading {
    /// Number of segments that had been requested. A later request wants a later reading.
    pub(super) asked: u64,
    /// Seconds since 1970.
    pub(super) at: u64,
}

/// Latest sound reading of each root that a kept version has.
#[derive(Default)]
pub(super) struct Readings(BTreeMap<Digest, (Identity, Reading)>);

impl Readings {
    pub(super) fn note_sound(&mut self, root: Digest, identity: Identity, reading: Reading) {
        if self.0.len() >= FILES_MAX {
            self.0.clear();
        }
        self.0.insert(root, (identity, reading));
    }

    /// Returns an earlier reading of a file that stands for one that would begin `now`.
    pub(super) fn reading_of(&self, root: Digest, identity: Identity, now: Reading) -> Option<Reading> {
        let (read, reading) = *self.0.get(&root)?;
        let is_recent = now.at.checked_sub(reading.at).is_some_and(|age| age < READING_LASTS);
        (read == identity && reading.asked == now.asked && is_recent).then_some(reading)
    }
}
