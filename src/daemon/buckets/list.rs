//! Joins what the members know of each bucket into one row.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::members::{self, Question, WITHIN, ask, ask_each};
use super::migrate::{last_noted, noted_past};
use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::daemon::http::{Refusal, unavailable};
use crate::handles::buckets::LocalBuckets;
use crate::handles::engine::Engine;
use crate::shard::types::buckets::{KeptPast, LiveBucket, ShardBuckets, TrashedBucket};

/// Buckets of which a member tells at a time. They fit one message.
const PAGE_BUCKETS: usize = 2000;

/// Time for the leaders to confirm what is current. The member that asks waits a second longer.
const LEADER_TIME: Nanos = Nanos::from_secs(4);

/// Buckets of the cluster.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BucketList {
    /// Buckets in the order of their names, with the deleted ones that still have a past.
    pub buckets: Vec<BucketRow>,
    /// Shards of which no holder has told a current state, so that their buckets are missing.
    pub silent_shards: Vec<u32>,
    /// Members that have not answered.
    pub silent_nodes: Vec<u64>,
}

/// One bucket.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BucketRow {
    /// Name of the bucket.
    pub name: String,
    /// Whether the bucket is deleted, and versions of it are still kept.
    pub is_deleted: bool,
    /// Whether a restore into the bucket runs, or was interrupted.
    pub is_restoring: bool,
    /// Number of keys.
    pub objects: u64,
    /// Size of the keys.
    pub bytes: u64,
    /// Number of open uploads in parts.
    pub uploads: u64,
    /// Size of the parts of those uploads. It counts for the quota too.
    pub upload_bytes: u64,
    /// Space that is charged for the versions that `keep_seconds` promises. It counts for the quota too.
    #[serde(default)]
    pub promised_bytes: u64,
    /// Most bytes of the keys, parts and promised versions.
    #[serde(default)]
    pub quota_bytes: Option<u64>,
    /// Number of the rules of expiry that are enabled.
    pub expiry_rules: u64,
    /// Number of the deleted and replaced versions that are kept.
    pub trash_files: u64,
    /// Space that is charged for these versions.
    pub trash_bytes: u64,
    /// Time for which the versions are promised. 0 keeps nothing, and `None` leaves it to `[trash]` of the holders.
    pub keep_seconds: Option<u64>,
    /// Earliest time to which the bucket can be restored, in seconds since 1970.
    pub restorable_since: Option<u64>,
    /// Shard of the bucket.
    pub shard: u32,
    /// Holders of the shard that have answered.
    pub holders: Vec<u64>,
    /// Folder of the keys on the node that answers, if that is a holder.
    pub folder: Option<String>,
}

/// Figures of some buckets, and the name after which further ones follow.
#[derive(Serialize, Deserialize)]
pub(super) struct FiguresPage {
    pub(super) shards: Vec<ShardBuckets>,
    pub(super) next: Option<String>,
}

/// Figures of each shard, by the nodes that have told them.
pub(super) type Told = BTreeMap<u32, BTreeMap<u64, ShardBuckets>>;

/// Returns the buckets as all members know them.
pub fn list(engine: &Engine) -> Result<BucketList, Refusal> {
    let shards = engine.admin().bucket_shards(WITHIN).wait().map_err(unavailable)?;
    let shards = Vec::from_iter(shards.iter().map(|shard| shard.0));
    let (told, silent_nodes) = ask_for_figures(engine, &members::all(engine)?, &shards);
    let is_told =
        |shard: &u32| told.get(shard).is_some_and(|nodes| nodes.values().any(|one| one.applied.is_some()));
    let silent_shards = shards.into_iter().filter(|shard| !is_told(shard)).collect();
    Ok(BucketList { buckets: with_folders(engine, rows(&told)), silent_shards, silent_nodes })
}

/// Returns the second to which a bucket goes back by the list, as these members know it.
pub(super) fn restorable_since(engine: &Engine, nodes: &[NodeId], bucket: &str) -> Option<u64> {
    of_members(engine, nodes).into_iter().find(|row| row.name == bucket)?.restorable_since
}

/// Returns the buckets as these members know them.
pub(crate) fn of_members(engine: &Engine, nodes: &[NodeId]) -> Vec<BucketRow> {
    with_folders(engine, rows(&ask_for_figures(engine, nodes, &[]).0))
}

/// Returns the buckets of this node's shards, as it knows them alone.
pub(crate) fn of_this_node(engine: &Engine) -> Result<Vec<BucketRow>, Refusal> {
    let figures = LocalBuckets(engine).figures().map_err(unavailable)?;
    let own = engine.config().node.0;
    Ok(rows(&figures.into_iter().map(|one| (one.shard, BTreeMap::from([(own, one)]))).collect()))
}

/// Returns this node's figures. Of the shards in `current`, a manifest counts only if a leader has confirmed it.
pub(super) fn figures(engine: &Engine, current: &[u32]) -> Result<Vec<ShardBuckets>, Refusal> {
    let barrier =
        |id: &u32| Some((*id, engine.shard(ShardId(*id)).ok()?.within(LEADER_TIME).become_current()));
    let barriers = Vec::from_iter(current.iter().filter_map(barrier));
    let stale =
        BTreeSet::from_iter(barriers.into_iter().filter_map(|(id, passed)| passed.wait().err().map(|_| id)));
    let mut shards = LocalBuckets(engine).figures().map_err(unavailable)?;
    for one in shards.iter_mut().filter(|one| stale.contains(&one.shard)) {
        one.applied = None;
        one.live.clear();
        one.pasts.clear();
    }
    Ok(shards)
}

/// Returns the part of a node's figures that is about the first buckets after a name.
pub(super) fn page_after(mut shards: Vec<ShardBuckets>, after: &str) -> FiguresPage {
    let names = shards.iter().flat_map(|one| {
        let live = one.live.iter().map(|bucket| &bucket.name);
        let pasts = one.pasts.iter().map(|past| &past.name);
        live.chain(pasts).chain(one.trashed.iter().map(|bucket| &bucket.name))
    });
    let later = BTreeSet::from_iter(names.filter(|name| name.as_str() > after));
    let next = later.into_iter().nth(PAGE_BUCKETS).cloned();
    let is_in = |name: &String| name.as_str() > after && next.as_ref().is_none_or(|last| name <= last);
    for one in &mut shards {
        one.live.retain(|bucket| is_in(&bucket.name));
        one.pasts.retain(|past| is_in(&past.name));
        one.trashed.retain(|bucket| is_in(&bucket.name));
    }
    FiguresPage { shards, next }
}

/// Returns the figures of the members that answer, and the other members. The shards in `current` are not stale.
pub(super) fn ask_for_figures(engine: &Engine, nodes: &[NodeId], current: &[u32]) -> (Told, Vec<u64>) {
    let mut told = Told::new();
    let mut silent = Vec::new();
    for (node, first) in
        ask_each(engine, nodes, &Question::Figures { after: String::new(), current: current.to_vec() })
    {
        match first.and_then(|first| with_further_pages(engine, node, first)) {
            Ok(shards) => shards
                .into_iter()
                .for_each(|one| drop(told.entry(one.shard).or_default().insert(node.0, one))),
            Err(_) => silent.push(node.0),
        }
    }
    (told, silent)
}

fn with_further_pages(
    engine: &Engine,
    node: NodeId,
    mut all: FiguresPage,
) -> Result<Vec<ShardBuckets>, Refusal> {
    while let Some(after) = all.next.take() {
        let page: FiguresPage = ask(engine, node, &Question::Figures { after, current: Vec::new() })?;
        for more in page.shards {
            if let Some(known) = all.shards.iter_mut().find(|known| known.shard == more.shard) {
                known.live.extend(more.live);
                known.pasts.extend(more.pasts);
                known.trashed.extend(more.trashed);
            }
        }
        all.next = page.next;
    }
    Ok(all.shards)
}

/// Returns the rows of all shards whose manifest some node has told. The furthest manifest counts.
pub(super) fn rows(told: &Told) -> Vec<BucketRow> {
    let mut rows = Vec::new();
    for nodes in told.values() {
        let furthest = nodes.values().filter(|one| one.applied.is_some()).max_by_key(|one| one.applied);
        let Some(manifest) = furthest else { continue };
        let live = BTreeMap::from_iter(manifest.live.iter().map(|bucket| (&*bucket.name, bucket)));
        let trashes =
            Vec::from_iter(nodes.values().map(|one| {
                (one, BTreeMap::from_iter(one.trashed.iter().map(|bucket| (&*bucket.name, bucket))))
            }));
        let with_files = nodes.values().flat_map(|one| &one.trashed).filter(|bucket| bucket.files > 0);
        // A bucket whose versions are all in trashes has its horizon told only by the nodes with such a trash.
        let empty = nodes.values().flat_map(|one| &one.pasts).filter(|past| past.versions == 0);
        let pasts = BTreeMap::from_iter(empty.chain(&manifest.pasts).map(|past| (&*past.name, past)));
        let with_versions = manifest.pasts.iter().filter(|past| past.versions > 0).map(|past| &*past.name);
        let deleted = with_versions.chain(with_files.map(|bucket| &*bucket.name));
        let names = BTreeSet::from_iter(live.keys().copied().chain(deleted));
        let holders =
            Vec::from_iter(nodes.iter().filter(|(_, one)| one.applied.is_some()).map(|(node, _)| *node));
        rows.extend(names.into_iter().map(|name| {
            let parts =
                Vec::from_iter(trashes.iter().map(|(one, by_name)| (*one, by_name.get(name).copied())));
            BucketRow {
                holders: holders.clone(),
                ..row(name, manifest, live.get(name).copied(), pasts.get(name).copied(), &parts)
            }
        }));
    }
    rows.sort_by(|one, other| one.name.cmp(&other.name));
    rows
}

fn row(
    name: &str,
    manifest: &ShardBuckets,
    live: Option<&LiveBucket>,
    past: Option<&KeptPast>,
    trashes: &[(&ShardBuckets, Option<&TrashedBucket>)],
) -> BucketRow {
    let noted = noted_past(manifest, past.map_or(manifest.applied, |past| last_noted(past.horizon)), trashes);
    let created = past.map(|past| past.created).or(live.map(|live| live.created));
    let existed_at = noted.existed_at.into_iter().chain(created).min().unwrap_or_default();
    let noted_since = noted.since.map(|since| since.max(existed_at));
    let noted_since = noted_since.filter(|since| past.is_none_or(|past| *since < past.horizon.earliest.time));
    let since = noted_since.into_iter().chain(past.map(|past| past.since)).min();
    let present = live.cloned().unwrap_or_default();
    BucketRow {
        name: name.to_owned(),
        is_deleted: live.is_none(),
        is_restoring: present.is_restoring,
        objects: present.objects,
        bytes: present.bytes,
        uploads: present.uploads,
        upload_bytes: present.upload_bytes,
        promised_bytes: past.filter(|_| present.keep_seconds > Some(0)).map_or(0, |past| past.bytes),
        quota_bytes: present.quota_bytes,
        expiry_rules: present.expiry_rules,
        trash_files: past.map_or(0, |past| past.versions) + noted.fullest.map_or(0, |one| one.files),
        trash_bytes: past.map_or(0, |past| past.bytes) + noted.fullest.map_or(0, |one| one.bytes),
        keep_seconds: match (live, past) {
            (Some(live), _) => live.keep_seconds,
            (None, Some(past)) if past.versions > 0 => past.keep_seconds,
            (None, _) => noted.fullest.and_then(|one| one.keep_seconds),
        },
        restorable_since: since.map(|time| time.div_ceil(Nanos::SECOND.0)),
        shard: manifest.shard,
        ..BucketRow::default()
    }
}

fn with_folders(engine: &Engine, mut rows: Vec<BucketRow>) -> Vec<BucketRow> {
    let config = engine.config();
    for row in rows.iter_mut().filter(|row| !row.is_deleted && row.holders.contains(&config.node.0)) {
        let folder = config.segments_dir(ShardId(row.shard)).join(&row.name);
        row.folder = Some(std::path::absolute(&folder).unwrap_or(folder).display().to_string());
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pages_of_a_member_have_each_bucket_once_and_the_furthest_manifest_counts() {
        let live = Vec::from_iter(
            (0..5000).map(|number| LiveBucket { name: format!("b{number:04}"), ..LiveBucket::default() }),
        );
        let all = ShardBuckets { applied: Some(9), live, ..ShardBuckets::default() };
        let mut after = Some(String::new());
        let mut paged = Vec::new();
        while let Some(name) = after {
            let page = page_after(vec![all.clone()], &name);
            paged.extend(page.shards[0].live.clone());
            after = page.next;
        }
        assert_eq!(paged, all.live);
        let lagging = ShardBuckets { applied: Some(8), ..ShardBuckets::default() };
        let rows = rows(&BTreeMap::from([(0, BTreeMap::from([(1, all), (2, lagging)]))]));
        assert_eq!((rows.len(), &rows[0].holders), (5000, &vec![1, 2]));
    }
}
