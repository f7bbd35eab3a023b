//! Asks the members for the notes of the versions that a bucket had.

use std::collections::{BTreeMap, BTreeSet};

use super::reach::last_noted;
use crate::base::buckets::{NotedRange, bucket_of, reach};
use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::daemon::buckets::list::ask_for_figures;
use crate::daemon::buckets::manifest::Manifest;
use crate::daemon::buckets::members::{self, Question, ask, ask_each};
use crate::daemon::http::{Refusal, unavailable};
use crate::flows::restore::migrate::{Evidence, NodeNotes};
use crate::flows::undelete::{TrashSelection, TrashSource};
use crate::handles::engine::Engine;
use crate::shard::types::buckets::{LivePage, NotePage};
use crate::store::segment::TrashCause;

/// Returns all that these members know of the past of a bucket's keys with a prefix.
pub(super) fn evidence(source: &Manifest<'_>, nodes: &[NodeId], live: LivePage) -> Evidence {
    let Manifest { engine, shard, bucket, prefix, .. } = *source;
    let question = |after| Question::Notes {
        shard: shard.0,
        bucket: bucket.to_owned(),
        prefix: prefix.to_owned(),
        after,
    };
    let mut evidence = Evidence::new(live);
    for (node, first) in ask_each::<NotePage>(engine, nodes, &question(None)) {
        let mut page = first;
        let mut told: Option<NodeNotes> = None;
        loop {
            let NotePage { notes, next, era, ranges } = match page {
                Ok(page) => page,
                Err(refusal) => break evidence.silent.push(refusal.to_string()),
            };
            notes.into_iter().for_each(|note| evidence.add_note(node, note));
            let mut so_far = told.take().unwrap_or_else(|| NodeNotes { era, ranges: ranges[0].clone() });
            ranges.iter().for_each(|ranges| so_far.narrow(era, ranges));
            let Some(next) = next else { break evidence.noted.push(so_far) };
            told = Some(so_far);
            page = ask(engine, node, &question(Some(next)));
        }
    }
    evidence
}

/// Returns the selected keys of buckets whose last known deletion is in the notes, and precedes a gap in those of all
/// members or a version that the manifest has forgotten. They may have had a later version.
pub(crate) fn maybe_not_last(
    engine: &Engine,
    shard: ShardId,
    selection: &TrashSelection,
) -> Result<Vec<String>, Refusal> {
    let has_buckets =
        engine.admin().cluster().wait().is_ok_and(|cluster| cluster.bucket_shards.contains(&shard.0));
    if selection.segment.is_some() || !has_buckets {
        return Ok(Vec::new());
    }
    let nodes = ask_for_figures(engine, &members::all(engine)?, &[]).0.remove(&shard.0).unwrap_or_default();
    let Some((applied, era)) = nodes.values().filter_map(|one| one.applied.zip(one.era)).max() else {
        return Ok(Vec::new());
    };
    let ranges = nodes.values().filter(|one| one.noted_era == era).flat_map(|one| one.noted.iter().copied());
    let ranges: Vec<NotedRange> = ranges.collect();
    let pasts = || nodes.values().flat_map(|one| &one.pasts);
    let shortened =
        BTreeSet::from_iter(pasts().filter(|past| !past.horizon.is_first).map(|past| &*past.name));
    let last_noted = pasts().find_map(|past| last_noted(past.horizon)).unwrap_or(applied);
    let gap_ends = reach(ranges.iter().copied(), last_noted)
        .filter(|since| ranges.iter().any(|range| range.to < since.index))
        .map_or(0, |since| since.time / Nanos::SECOND.0);
    let buckets =
        BTreeSet::from_iter(nodes.values().flat_map(|one| &one.trashed).map(|bucket| &*bucket.name));
    if gap_ends == 0 && shortened.is_disjoint(&buckets) {
        return Ok(Vec::new());
    }
    let listed = engine.trashed(shard, selection).map_err(unavailable)?.files;
    let mut last_deletions = BTreeMap::new();
    for file in listed.into_iter().filter(|file| file.cause == TrashCause::Deleted) {
        if bucket_of(&file.path).is_some_and(|bucket| buckets.contains(bucket)) {
            last_deletions.insert(file.path, file.kept_as.is_none().then_some(file.removed_at));
        }
    }
    let is_shortened = |path: &str| bucket_of(path).is_some_and(|bucket| shortened.contains(bucket));
    last_deletions.retain(|path, noted_at| noted_at.is_some_and(|at| at < gap_ends || is_shortened(path)));
    Ok(last_deletions.into_keys().collect())
}
