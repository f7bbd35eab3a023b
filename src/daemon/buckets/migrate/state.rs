//! Derives the keys at a time from the notes of the trashes, and from the state in which those notes end.

use std::collections::{BTreeMap, BTreeSet};

use super::gather::evidence;
use super::holds::TrashHolds;
use crate::daemon::buckets::manifest::Manifest;
use crate::daemon::buckets::members;
use crate::daemon::buckets::messages::{Phase, Stop};
use crate::daemon::buckets::wanted::{Wanted, When};
use crate::flows::restore::past::{Derivation, LaterInSecond, before, choose};
use crate::shard::types::buckets::{BucketVersion, Horizon, LivePage, VersionId};

/// Returns the keys at a time that precedes the first horizon, or in a shard that has none.
pub(crate) fn noted_state(
    source: &Manifest<'_>,
    trashes: &TrashHolds<'_>,
    when: When,
) -> Result<Wanted, Stop> {
    trashes.take()?;
    let live = source.live()?;
    let (last, kept) = match live.horizon {
        None => (live.clone(), BTreeMap::new()),
        Some(horizon) => before_keeping(source, &live, horizon)?,
    };
    let listed = BTreeSet::from_iter(last.versions.iter().map(|(version, _)| version.id));
    let mut evidence = evidence(source, &trashes.answering(members::all(source.engine)?), last);
    evidence.silent.extend(trashes.silence());
    let ceiling = when.ceiling.min(evidence.live.index);
    let state = evidence.state_at(when.time, when.present, ceiling);
    let mut state = choose(vec![state], when.chosen).map_err(|why| Stop(Phase::Failed, why))?;
    let places = evidence.places_of(&state);
    let mut later = LaterInSecond::new(when.time);
    evidence.births().for_each(|(version, born_at)| later.add(&version.path, born_at));
    let noted = state.versions.values().map(|version| version.id).filter(|id| !listed.contains(id)).collect();
    for version in state.versions.values_mut() {
        if let Some(source) = kept.get(&version.id) {
            version.clone_from(source);
        }
    }
    Ok(Wanted { state, ceiling, later, live: Some(live), noted, places: Some(places), kept })
}

/// Returns the record and the keys just before the manifest has begun to keep versions. Also returns the kept
/// version of each that has gone since, by its former id.
fn before_keeping(
    source: &Manifest<'_>,
    live: &LivePage,
    horizon: Horizon,
) -> Result<(LivePage, BTreeMap<VersionId, BucketVersion>), Stop> {
    let index = horizon.earliest.index.saturating_sub(1);
    let mut derivation = Derivation::after(index);
    live.versions.iter().for_each(|(version, born_at)| derivation.add_live(version, *born_at));
    let horizon = source.kept(0, live.index, |kept| derivation.add_kept(&kept))?;
    if !horizon.is_first {
        return Err(Stop(Phase::Lacking, before(horizon.earliest.time)));
    }
    let mut versions = Vec::new();
    let mut kept = BTreeMap::new();
    for (path, found) in derivation.into_found() {
        versions.push((BucketVersion { path, id: found.born, ..found.source.clone() }, found.born_at));
        if found.source.id != found.born {
            kept.insert(found.born, found.source);
        }
    }
    Ok((LivePage { versions, has_more: false, index, clock: live.clock.clone(), horizon: None }, kept))
}
