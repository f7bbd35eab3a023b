//! Checks what the trashes know of the past of the buckets, on which a restore to a time before level 20 relies.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use ringway::internal::buckets::{Life, NotedRange, Stamp, bucket_of};
use ringway::manifest::{Change, State};
use ringway::{NodeId, SegmentId, ShardId};

use crate::nodes::checks::{BUCKET, Found};
use crate::nodes::tails::found;

use super::plan::Item;
use super::run::Run;

/// Events after which a node may lack notes that it had, or could not write them.
const FORGETTING: [Item; 11] = [
    Item::DiskFull,
    Item::FailingDisk,
    Item::Unopened,
    Item::Store,
    Item::LostDisk,
    Item::LostFolder,
    Item::LostFiles,
    Item::Rot,
    Item::Leave,
    Item::RecoverShard,
    Item::RecoverCluster,
];
/// Steps of the run between two checks.
const STEPS: u32 = 10;

/// Removals from the bucket of each shard, and the ranges that no node may forget.
#[derive(Default)]
pub struct Notes {
    pub removals: Rc<RefCell<Removals>>,
    /// Era and ranges up to the last snapshot of each node.
    durable: BTreeMap<(NodeId, ShardId), (u64, Vec<NotedRange>)>,
    /// Shards whose bucket was given so short a `keep` that its notes may have aged out.
    pub aged: BTreeSet<ShardId>,
    steps: u32,
}

/// Life of each version that has left a bucket, by its shard, its era and the entry that removed it.
#[derive(Default)]
pub struct Removals(BTreeMap<(ShardId, u64, u64, SegmentId), Life>);

impl Removals {
    /// Notes the changes of the entry that has led to a state.
    pub fn note(&mut self, shard: ShardId, changes: &[Change], state: &State) {
        let Some(clock) = state.clock().filter(|_| state.switched().is_none()) else { return };
        let ended = Stamp { index: state.applied().0, time: clock.now };
        for change in changes {
            let (Change::Updated { previous: entry, .. } | Change::Deleted { entry, .. }) = change else {
                continue;
            };
            if bucket_of(entry.path().as_str()) == Some(BUCKET) && entry.id.index != state.applied() {
                let life = Life { era: clock.era.time, began: entry.dated_at.0, ended };
                self.0.insert((shard, life.era, ended.index, entry.id), life);
            }
        }
    }
}

impl Run {
    /// Checks that each node has the note of every removal in its ranges, and keeps the ranges that a snapshot covers.
    pub fn check_notes(&mut self) -> Result<(), Found> {
        self.notes.steps += 1;
        if !self.plan.has(Item::Buckets)
            || !self.plan.has(Item::Trash)
            || !self.plan.has(Item::Upgrade)
            || !self.notes.steps.is_multiple_of(STEPS)
        {
            return Ok(());
        }
        for node in self.cluster.nodes() {
            self.cluster.shards().into_iter().try_for_each(|shard| self.check_notes_of(node, shard))?;
        }
        Ok(())
    }

    fn check_notes_of(&mut self, node: NodeId, id: ShardId) -> Result<(), Found> {
        let Some(shard) = self.cluster.shard(node, id) else { return Ok(()) };
        let Some((era, ranges, notes)) = shard.store().trash.notes_of_bucket(BUCKET) else { return Ok(()) };
        let noted = BTreeSet::from_iter(notes.iter().filter_map(|note| {
            let life = note.past.life()?;
            Some((note.version.id, life.era, life.began, life.ended))
        }));
        let removals = self.notes.removals.borrow();
        for range in &ranges {
            let later = removals.0.range((id, era, range.from.index + 1, SegmentId::default())..);
            let mut inside = later.take_while(|(key, _)| (key.0, key.1, key.2) <= (id, era, range.to));
            if let Some(one) =
                inside.find(|(key, life)| !noted.contains(&(key.3, era, life.began, life.ended)))
            {
                return Err(found(
                    "bucket_notes",
                    format!("node {node} has {range:?} without the note of {one:?}"),
                ));
            }
        }
        if FORGETTING.iter().any(|item| self.plan.has(*item)) || self.notes.aged.contains(&id) {
            return Ok(());
        }
        let covers = |earlier: &NotedRange| {
            ranges.iter().any(|range| range.from.index <= earlier.from.index && earlier.to <= range.to)
        };
        let earlier = self.notes.durable.get(&(node, id)).filter(|(of, _)| *of == era || ranges.is_empty());
        if let Some(lost) = earlier.and_then(|(_, earlier)| earlier.iter().find(|range| !covers(range))) {
            return Err(found(
                "bucket_ranges",
                format!("node {node} had {lost:?} of shard {id}, and has {ranges:?}"),
            ));
        }
        let snapshot = shard.group().figures().snapshot.map_or(0, |(at, _)| at.index.0);
        let durable = ranges.iter().map(|range| NotedRange { to: range.to.min(snapshot), ..*range });
        self.notes
            .durable
            .insert((node, id), (era, durable.filter(|range| range.from.index < range.to).collect()));
        Ok(())
    }
}
