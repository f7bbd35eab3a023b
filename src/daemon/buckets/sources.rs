//! Follows the sources of a restore in their shard: it keeps them held, and finds a key that has become a kept version.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use super::hold::PastHold;
use super::manifest::Manifest;
use super::messages::{Phase, Stop};
use crate::flows::restore::migrate::Places;
use crate::shard::types::buckets::{BucketVersion, VersionId};

/// Sources of one plan.
pub(super) struct Sources<'a> {
    pub(super) manifest: &'a Manifest<'a>,
    pub(super) hold: &'a PastHold<'a>,
    /// Places of each content, if the trashes have told the state. Otherwise each version names its own place.
    pub(super) places: Option<Places>,
    /// Oldest kept version that the plan reads. Without one, the plan does not depend on the horizon.
    pub(super) oldest: Option<VersionId>,
    /// Kept versions of the keys that have gone, by their former ids.
    pub(super) kept: RefCell<BTreeMap<VersionId, BucketVersion>>,
    /// Entry up to which `kept` is complete.
    pub(super) seen: Cell<u64>,
}

impl Sources<'_> {
    /// Repeats the hold, and ends the restore if its sources are forgotten.
    pub(super) fn renew(&self) -> Result<(), Stop> {
        let is_held = self.hold.renew()?;
        let Some(oldest) = self.oldest else { return Ok(()) };
        // A deleted bucket has no horizon once its last version has gone, so the hold alone tells too little.
        let mut exists = false;
        self.manifest.kept(oldest.0 - 1, oldest.0, |kept| exists |= kept.version.id == oldest)?;
        if is_held && exists {
            return Ok(());
        }
        let why = "the past of that time was forgotten since the plan; see `ringway bucket list`";
        Err(Stop(Phase::Lacking, why.to_owned()))
    }

    pub(super) fn renew_if_due(&self) -> Result<(), Stop> {
        if self.hold.is_due() { self.renew() } else { Ok(()) }
    }

    /// Learns which keys have become kept versions since the last call.
    pub(super) fn refresh(&self) -> Result<(), Stop> {
        // The shard may have begun to keep versions since the plan.
        let head = if self.hold.is_taken() { self.manifest.head()? } else { self.hold.take()? };
        if head.horizon.is_some() && head.index > self.seen.get() {
            let mut kept = self.kept.borrow_mut();
            self.manifest
                .kept(self.seen.get(), head.index, |one| drop(kept.insert(one.born, one.version)))?;
            self.seen.set(head.index);
        }
        Ok(())
    }

    /// Returns the kept version that a key has become.
    pub(super) fn kept_as(&self, id: VersionId) -> Option<BucketVersion> {
        self.kept.borrow().get(&id).cloned()
    }
}
