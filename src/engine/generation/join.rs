//! Brings the data root of a node that was left behind into the present generation, when the node starts.
//!
//! Its logs and votes belong to the generation before, so they are set aside, and the node gets a new incarnation. Its
//! segments stay: they are not fetched again. This happens by itself only if nothing is lost by it.

use std::collections::BTreeSet;
use std::fmt;

use crate::broken::{self, Broken};
use crate::cluster::{Generation, Lineage};
use crate::config::NodeConfig;
use crate::ids::{GroupId, LogIndex, ShardId};
use crate::manifest::{Command, CommandV3, CommandV7, CommandV9, CommandV10, State};
use crate::raft::{CommandBytes, CommandFormat, LogPosition, StoppedGroup, commands_after};
use crate::uring::Dir;

use super::file::{Phase, RootGeneration};
use super::growing::is_further;
use super::taken::{Extent, Taken};
use crate::engine::offline::growing::{StoppedCopy, StoppedShard};
use crate::engine::offline::stopped_root::{RootError, disk, group_aside, open_if_there};
use crate::engine::root::identity::Identity;
use crate::engine::root::layout::group_place;
use crate::engine::types::error::OpenError;

/// Changes of one shard that only this root has.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct OnlyHere {
    pub(super) shard: ShardId,
    /// Index of the first of them, and the changed paths. `None` if a snapshot has taken the place of the entries.
    pub(super) paths: Option<(LogIndex, Vec<String>)>,
}

/// Copy of a growing file with bytes that only this root has.
pub(super) struct AppendsOnlyHere {
    pub(super) shard: ShardId,
    pub(super) copy: StoppedCopy,
    /// Number of bytes that the next generation has taken over, if it has the file and has told.
    pub(super) taken: Option<u64>,
}

/// Returns the identity and the lineage of the root for this start. A node that was left behind joins the present
/// generation before.
pub(in crate::engine) async fn enter(
    config: &NodeConfig,
    root: &Dir,
    identity: Identity,
) -> Result<(Identity, Lineage), OpenError> {
    let refused = |why: &dyn fmt::Display| OpenError::root(&config.root, false, why);
    let stored = match RootGeneration::load(root).await.map_err(|error| refused(&error))? {
        Some(stored) => stored,
        None if identity.is_recovered => {
            return Err(refused(&"the file `generation` is missing; start the node with an empty root"));
        }
        None => return Ok((identity, Lineage::default())),
    };
    match stored.phase {
        Phase::Present => Ok((identity, stored.lineage)),
        Phase::Recovering => {
            Err(refused(&"`ringway recover` was interrupted on this root; run it again, with --yes"))
        }
        Phase::Next => {
            let failed = |error: RootError| OpenError::root(&config.root, error.is_disk_full(), &error);
            let only_here = only_here(config, &stored).await.map_err(failed)?;
            let appends = appends_only_here(config, root, &stored).await.map_err(failed)?;
            let shards = only_here.iter().map(|one| one.shard).chain(appends.iter().map(|one| one.shard));
            let shards: BTreeSet<ShardId> = shards.collect();
            if !shards.is_empty() && !broken::is(Broken::JoinsWithLoss) {
                let shards: Vec<String> = shards.iter().map(ToString::to_string).collect();
                return Err(refused(&format!(
                    "the cluster was recovered without this node, and lacks changes that this root has in shard {}; \
                     `ringway recover --config FILE` lists them and, with --yes, joins the cluster without them",
                    shards.join(", ")
                )));
            }
            join(config, root, identity, stored).await.map_err(failed)
        }
    }
}

/// Returns the shards with changes that the next generation has not taken over.
pub(super) async fn only_here(
    config: &NodeConfig,
    stored: &RootGeneration,
) -> Result<Vec<OnlyHere>, RootError> {
    let mut found = Vec::new();
    for shard in (0..config.shards).map(ShardId) {
        let (above, name) = group_place(config, shard.group());
        let path = above.join(name);
        let Some(dir) = open_if_there(&path).await? else { continue };
        let read = commands_after(&dir, shard.group(), end_of(stored, shard), changed_paths).await;
        let paths = read.map_err(|error| RootError::Group { path, why: error.to_string() })?;
        let paths = match paths {
            None => None,
            Some(paths) => match paths.first().map(|(first, _)| *first) {
                None => continue,
                Some(first) => Some((first, paths.into_iter().flat_map(|(_, paths)| paths).collect())),
            },
        };
        found.push(OnlyHere { shard, paths });
    }
    Ok(found)
}

/// Returns the copies of growing files with bytes that the next generation has not taken over, or may not have.
pub(super) async fn appends_only_here(
    config: &NodeConfig,
    root: &Dir,
    stored: &RootGeneration,
) -> Result<Vec<AppendsOnlyHere>, RootError> {
    let all = Taken::load(root).await.map_err(disk("read the recovered growing files in", &config.root))?;
    let all = next_generation(stored).and_then(|next| all.of(next.id));
    let mut found = Vec::new();
    for shard in (0..config.shards).map(ShardId) {
        let mut copies = StoppedShard::own(config, shard).copies().await?;
        copies.retain(|copy| !copy.history().is_empty());
        if copies.is_empty() {
            continue;
        }
        let (end, of_shard) =
            (end_of(stored, shard), all.into_iter().flatten().filter(|one| one.shard == shard));
        let of_shard: Vec<&Extent> = of_shard.collect();
        let own = own_manifest(config, shard).await?;
        for copy in copies {
            let extent = Extent::of(shard, &copy);
            let taken =
                of_shard.iter().copied().find(|one| one.path == extent.path && one.is_same_file(&extent));
            // The generation's log may end in entries that were never committed, and have other ones than the opening.
            let is_listed = |state: &State| state.growing(&extent.path).map(|file| file.id) == extent.id;
            let is_open = own.as_ref().is_some_and(|(last, state)| *last > end && is_listed(state));
            let known_to = if all.is_none() || is_open { LogIndex(0) } else { end.index };
            if is_further(&extent, taken, known_to, own.as_ref().map(|(_, state)| state)) {
                found.push(AppendsOnlyHere { shard, copy, taken: taken.map(|taken| taken.history.len()) });
            }
        }
    }
    Ok(found)
}

/// Returns the end of this root's log of a shard, and the manifest there.
async fn own_manifest(
    config: &NodeConfig,
    shard: ShardId,
) -> Result<Option<(LogPosition, State)>, RootError> {
    let (above, name) = group_place(config, shard.group());
    let path = above.join(name);
    let Some(dir) = open_if_there(&path).await? else { return Ok(None) };
    let stopped = StoppedGroup::<State>::read(&dir, shard.group()).await;
    let stopped = stopped.map_err(|error| RootError::Group { path, why: error.to_string() })?;
    Ok(Some((stopped.last(), stopped.into_machine())))
}

/// Returns the generation after that of the root's logs.
fn next_generation(stored: &RootGeneration) -> Option<&Generation> {
    stored.lineage.generations.iter().find(|next| next.before == stored.logs)
}

/// Returns the last entry of a shard that the next generation has taken over.
fn end_of(stored: &RootGeneration, shard: ShardId) -> LogPosition {
    let end =
        next_generation(stored).and_then(|next| next.ends.iter().find(|end| end.group == shard.group()));
    end.map_or(LogPosition::START, |end| LogPosition { term: end.term, index: end.index })
}

fn changed_paths(command: &CommandBytes) -> Option<Vec<String>> {
    match command.format() {
        CommandFormat::V1 => Command::changed_paths(command),
        CommandFormat::V2 | CommandFormat::V5 | CommandFormat::V6 | CommandFormat::V11 => None,
        CommandFormat::V3 => CommandV3::changed_paths(command),
        CommandFormat::V7 => CommandV7::changed_paths(command),
        CommandFormat::V9 | CommandFormat::V9Inline => CommandV9::changed_paths(command),
        CommandFormat::V10 => CommandV10::changed_paths(command),
    }
}

/// Sets the logs aside and gives the root a new incarnation. It is safe to repeat after a crash.
pub(super) async fn join(
    config: &NodeConfig,
    root: &Dir,
    identity: Identity,
    stored: RootGeneration,
) -> Result<(Identity, Lineage), RootError> {
    for group in
        std::iter::once(GroupId::CLUSTER).chain((0..config.shards).map(|shard| ShardId(shard).group()))
    {
        group_aside(config, group).await?;
    }
    let identity = Identity { is_recovered: true, ..identity };
    let identity = identity.renew(root).await.map_err(RootError::Identity)?;
    let lineage = stored.lineage;
    let present = RootGeneration {
        phase: Phase::Present,
        incarnation: identity.incarnation,
        logs: lineage.wire_id(config.cluster),
        lineage,
    };
    let failed = disk("store the generation in", &config.root);
    present.store(root).await.map_err(failed)?;
    tracing::warn!(
        generation = present.lineage.number(),
        "the cluster was recovered without this node; the node joins it with its segments"
    );
    Ok((identity, present.lineage))
}
