//! Finds the keys that a restore is to give: those that its source had at a time.

use std::collections::{BTreeMap, BTreeSet};

use super::hold::PastHold;
use super::manifest::Manifest;
use super::messages::{Phase, Stop};
use super::migrate::{TrashHolds, noted_state};
use crate::base::buckets::Moment;
use crate::flows::restore::migrate::Places;
use crate::flows::restore::past::{Derivation, LaterInSecond, PastState, choose};
use crate::s3::record_of;
use crate::shard::types::buckets::{BucketVersion, Horizon, LivePage, VersionId};

/// Time of a state. The times are in nanoseconds since 1970.
#[derive(Clone, Copy)]
pub(super) struct When {
    pub(super) time: u64,
    /// Agreed time of the cluster.
    pub(super) present: u64,
    /// Entry that the operator has chosen, if the log has passed the time twice.
    pub(super) chosen: Option<u64>,
    /// Last entry that may be part of the state. A resumed restore has that of its first run.
    pub(super) ceiling: u64,
}

/// Keys that the target is to get.
#[derive(Default)]
pub(super) struct Wanted {
    pub(super) state: PastState,
    /// Last entry that may be part of the state.
    pub(super) ceiling: u64,
    pub(super) later: LaterInSecond,
    /// Versions that the source has now. `None` for a backup.
    pub(super) live: Option<LivePage>,
    /// Versions of the state that only the trashes know.
    pub(super) noted: BTreeSet<VersionId>,
    /// Places of each content, if the trashes have told the state.
    pub(super) places: Option<Places>,
    /// Kept versions that those places name by their former ids.
    pub(super) kept: BTreeMap<VersionId, BucketVersion>,
}

impl Wanted {
    /// Returns the keys of a backup.
    pub(super) fn of_backup(keys: Vec<BucketVersion>) -> Self {
        let versions = keys.into_iter().map(|key| (key.path.clone(), key)).collect();
        Self { state: PastState { versions, ..PastState::default() }, ..Self::default() }
    }

    /// Returns the keys at a time. `head` is the first page after the hold was taken.
    pub(super) fn at(
        source: &Manifest<'_>,
        head: &LivePage,
        hold: &PastHold<'_>,
        trashes: &TrashHolds<'_>,
        when: When,
    ) -> Result<Self, Stop> {
        let when = When { ceiling: when.ceiling.min(head.index), ..when };
        let Some(horizon) = head.horizon else { return noted_state(source, trashes, when) };
        let moments = match &head.clock {
            Some(clock) => clock.moments(when.time),
            None => vec![Moment::by_time(when.time)],
        };
        let moments = Vec::from_iter(moments.into_iter().map(|moment| moment.at_most(when.ceiling)));
        if horizon.is_first && !moments.iter().any(|moment| moment.follows(horizon.earliest)) {
            return noted_state(source, trashes, when);
        }
        let wanted = Self::in_manifest(source, &moments, horizon, when)?;
        // Earlier versions may go while the plan waits. A refusal shows after the confirmation.
        if wanted.state.gap.is_none() {
            hold.move_to(wanted.state.index)?;
        }
        Ok(wanted)
    }

    /// Refuses a state that has a gap, unless the restore is partial, and a state without the bucket.
    pub(super) fn check(&self, bucket: &str, is_partial: bool) -> Result<(), Stop> {
        let versions = &self.state.versions;
        match &self.state.gap {
            Some(gap) if !is_partial => {
                Err(Stop(Phase::Lacking, format!("{gap}; choose another time, a backup, or `--partial`")))
            }
            None if !versions.contains_key(&record_of(bucket)) => {
                Err(Stop(Phase::Failed, format!("there was no bucket {bucket} at that time")))
            }
            Some(_) if versions.is_empty() => {
                Err(Stop(Phase::Lacking, format!("no node knows of a bucket {bucket} at that time")))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn in_manifest(
        source: &Manifest<'_>,
        moments: &[Moment],
        horizon: Horizon,
        when: When,
    ) -> Result<Self, Stop> {
        let mut derivations = Vec::from_iter(moments.iter().map(|moment| Derivation::new(*moment, horizon)));
        let mut later = LaterInSecond::new(when.time);
        let live = source.live()?;
        for (version, born_at) in &live.versions {
            later.add(&version.path, *born_at);
            derivations.iter_mut().for_each(|one| one.add_live(version, *born_at));
        }
        let horizon = source.kept(0, live.index, |kept| {
            later.add(&kept.key, kept.born_at);
            derivations.iter_mut().for_each(|one| one.add_kept(&kept));
        })?;
        let mut states = Vec::from_iter(derivations.into_iter().map(|one| one.finish(horizon)));
        // Of a time that occurs twice, a place before the bucket's creation is no choice.
        let record = record_of(source.bucket);
        let first =
            states.iter().position(|state| state.gap.is_some() || state.versions.contains_key(&record));
        states.drain(..first.unwrap_or(0));
        let state = choose(states, when.chosen).map_err(|why| Stop(Phase::Failed, why))?;
        Ok(Self { state, ceiling: when.ceiling, later, live: Some(live), ..Self::default() })
    }
}
