//! Partial versions: the present manifest, as soon as each of its files is here or is stuck.

use std::sync::Arc;

use super::state::Readers;
use super::versions::HeldVersion;
use crate::base::ids::{LogIndex, Nanos, SegmentId};
use crate::shard::types::absence::AbsentFile;
use crate::uring::{Core, sleep};

/// Interval between two looks at the missing files. A look after each landing would take quadratic time.
const LOOK: Nanos = Nanos::from_millis(25);

impl Readers {
    /// Returns a version whose log index is at least `from`, as soon as each of its files is here or is stuck.
    ///
    /// # Errors
    /// The time runs out, or the shard stops. The error is the log index of the readable version.
    pub async fn hold_partial_version(
        &self,
        from: LogIndex,
        until: Nanos,
    ) -> Result<Arc<HeldVersion>, Option<LogIndex>> {
        let _impatience = self.replication.hurry_here();
        let mut held: Option<Arc<HeldVersion>> = None;
        while !self.replica.is_stopped() {
            if let Some(applied) = self.offered_index().filter(|applied| *applied >= from) {
                // A version ends if one of its files is deleted before it has come.
                let version = held.take().filter(|version| !version.has_ended());
                let version = version.unwrap_or_else(|| self.versions.borrow_mut().hold_partial(applied));
                if let Some(absent) = self.absent_to(version.index()) {
                    version.lack(absent);
                    return Ok(version);
                }
                // Under constant compaction, a later version may be the first that becomes complete.
                let is_sound = self.replication.installed().damaged().is_empty();
                if is_sound && self.readable() >= Some(version.index()) {
                    return self.hold_version(from, until).await;
                }
                held = Some(version);
            }
            if Core::current().now() >= until {
                break;
            }
            sleep(LOOK).await;
        }
        Err(self.readable())
    }

    /// Returns the index of the manifest, if readers may see it and its missing segments are known. A node that has
    /// just started may still apply its log again, or may have an empty disk.
    fn offered_index(&self) -> Option<LogIndex> {
        let applied = self.replica.manifest().applied();
        let readable = self.versions.borrow().index();
        let is_caught_up =
            readable.map_or(self.replication.readiness_target().is_some(), |index| applied >= index);
        (is_caught_up && !self.replication.is_deriving()).then_some(applied)
    }

    /// Returns the files up to a log index that are not here. `None` if one of them is on its way.
    fn absent_to(&self, index: LogIndex) -> Option<Vec<AbsentFile>> {
        let machine = self.replica.group().machine();
        let installed = self.replication.installed();
        let is_listed = |id: &SegmentId| id.index <= index;
        let missing = || installed.missing().map(|(id, _)| id).take_while(is_listed);
        let damaged = || installed.damaged().iter().copied().take_while(is_listed);
        let state = machine.borrow();
        let is_seen = |id: &SegmentId| state.entry(id).is_none_or(|entry| !entry.is_interim());
        let lacked = || missing().chain(damaged().filter(|id| !installed.lacks_now(*id))).filter(is_seen);
        if lacked().any(|id| self.replication.absence(id).is_none()) {
            return None;
        }
        let file = |id| {
            let entry = state.entry(&id)?;
            let path = entry.path().as_str().to_owned();
            let bytes = entry.bytes;
            Some(AbsentFile { id, path, bytes, why: self.replication.absence(id)? })
        };
        Some(lacked().filter_map(file).collect())
    }
}
