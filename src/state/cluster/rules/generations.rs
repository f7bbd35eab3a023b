//! Rules for the recovery of a single shard.
//!
//! A recovery takes two entries. The first one ends the old group. The chosen node then writes the new group, and
//! opens it only after the second entry. So no node writes the same generation twice, even from an older data root.

use std::sync::Arc;

use super::placement;
use crate::base::ids::{GroupId, LogIndex, Term};
use crate::base::limits::{GENERATION_INDEX_LEAP, GENERATION_TERM_LEAP};
use crate::state::cluster::duty::Unfit;
use crate::state::cluster::level::Level;
use crate::state::cluster::node_record::Role;
use crate::state::cluster::outcome::{Change, Refusal};
use crate::state::cluster::shard_generation::{GenerationCommand, ShardGeneration, TAKEN_MAX};
use crate::state::cluster::state::ClusterState;

/// Number of leaps that a recovery of the whole cluster takes from level 11 on. Its node may have missed recoveries of
/// single shards, which take one leap each.
const CLUSTER_LEAPS: u64 = 16;

pub fn change_generation(
    state: &mut ClusterState,
    index: LogIndex,
    command: GenerationCommand,
) -> Result<Option<Change>, Refusal> {
    let (GenerationCommand::Recover { shard, seen, .. } | GenerationCommand::Begin { shard, id: seen }) =
        command;
    state.check_shard(shard)?;
    if state.generation_of(shard) != seen {
        return Err(Refusal::Stale { changed: state.generation_of(shard) });
    }
    let GenerationCommand::Recover { was_begun, source, taken, recoveries, answering, .. } = command else {
        let generation = Arc::make_mut(&mut state.generations).get_mut(&shard);
        let begins = generation.is_some_and(|one| !std::mem::replace(&mut one.is_begun, true));
        return Ok(begins.then_some(Change::Placement));
    };
    if state.generations.get(&shard).is_none_or(|latest| latest.is_begun) != was_begun {
        return Err(Refusal::Stale { changed: seen });
    }
    let record = state.node(source.node).map(|node| &node.record);
    let unfit = |reason| Refusal::Unfit { node: source.node, reason };
    let record = record.filter(|record| record.incarnation == source.incarnation);
    if record.ok_or(unfit(Unfit::Unknown))?.role == Role::NonVoter {
        return Err(unfit(Unfit::Never));
    }
    let start = start_beyond(state, shard.group(), taken.end, u64::from(recoveries) * CLUSTER_LEAPS, 1);
    debug_assert!(start >= taken.end, "the new log goes on after the one that it takes over");
    let generations = Arc::make_mut(&mut state.generations);
    let mut all = generations.remove(&shard).map(|before| before.taken).unwrap_or_default();
    all.push((index, taken));
    if all.len() > TAKEN_MAX {
        let (_, oldest) = all.remove(0);
        all[0].1 = all[0].1.common(oldest);
    }
    generations.insert(shard, ShardGeneration { id: index, source, start, is_begun: false, taken: all });
    placement::shard_recovered(state, index, shard, source.node, &answering);
    // The first node does not found the group again.
    state.nodes_changed = index;
    Ok(Some(Change::Placement))
}

/// Lets every shard begin with its first generation again, in a new generation of the cluster.
pub fn begin_anew(state: &mut ClusterState) {
    for generation in Arc::make_mut(&mut state.generations).values_mut() {
        (generation.id, generation.is_begun, generation.taken) = (LogIndex(0), true, Vec::new());
    }
}

/// Returns the entry after which a group goes on in a new generation of the cluster, from a log that ends at `end`.
/// The cluster had `recoveries` before.
#[must_use]
pub fn next_start(
    state: &ClusterState,
    group: GroupId,
    end: (Term, LogIndex),
    recoveries: u32,
) -> (Term, LogIndex) {
    let leaps = if state.level() >= Level::SHARDS { CLUSTER_LEAPS } else { 1 };
    start_beyond(state, group, end, u64::from(recoveries) * leaps, leaps)
}

/// Returns an entry that no log of the group has reached, even one that has taken `missed` leaps without this one.
fn start_beyond(
    state: &ClusterState,
    group: GroupId,
    end: (Term, LogIndex),
    missed: u64,
    leaps: u64,
) -> (Term, LogIndex) {
    let last = group.shard().and_then(|shard| state.generations.get(&shard));
    let (term, index) = last.map(|last| last.start).unwrap_or_default();
    let beyond = |end: u64, start: u64, leap: u64| {
        end.max(start.saturating_add(leap.saturating_mul(missed))).saturating_add(leap * leaps)
    };
    let term = beyond(end.0.0, term.0, GENERATION_TERM_LEAP);
    (Term(term), LogIndex(beyond(end.1.0, index.0, GENERATION_INDEX_LEAP)))
}
