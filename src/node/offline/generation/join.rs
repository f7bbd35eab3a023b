//! Brings the data root of a node that was left behind into the present generation, when the node starts.
//!
//! Its logs and votes belong to the generation before, so they are set aside, and the node gets a new incarnation. Its
//! segments stay: they are not fetched again. This happens by itself only if nothing is lost by it.

use std::collections::{BTreeMap, BTreeSet};

use super::growing::is_further;
use super::query::asking_transport;
use super::rewrite::{mark_drafts, open_store, stopped_store_options};
use super::taken::{Extent, Taken};
use crate::base::broken::{self, Broken};
use crate::base::config::NodeConfig;
use crate::base::ids::{GroupId, LogIndex, ShardId};
use crate::base::log_target;
use crate::net::auth::SecretSet;
use crate::node::offline::growing::{StoppedCopy, StoppedShard};
use crate::node::offline::stopped_root::{RootError, disk, group_aside, group_error, open_if_there};
use crate::node::root::generation::{Phase, RootGeneration};
use crate::node::root::identity::Identity;
use crate::node::root::layout::group_folder;
use crate::raft::{CommandBytes, CommandFormat, LogPosition, StoppedGroup, commands_after};
use crate::shard::land_logged_files;
use crate::shard::types::error::OpenError;
use crate::state::cluster::{Generation, Lineage, TakenLog};
use crate::state::manifest::{
    Command, CommandV3, CommandV7, CommandV9, CommandV10, CommandV13, CommandV16, State,
};
use crate::store::records::LogMark;
use crate::uring::{Dir, File};

/// Changes of one shard that only this root has.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct OnlyHere {
    pub(crate) shard: ShardId,
    /// Index of the first of them, and the changed paths. `None` if a snapshot has taken the place of the entries.
    pub(crate) paths: Option<(LogIndex, Vec<String>)>,
}

/// Copy of a growing file with bytes that only this root has.
pub(super) struct AppendsOnlyHere {
    pub(crate) shard: ShardId,
    pub(crate) copy: StoppedCopy,
    /// Number of bytes that the next generation has taken over, if it has the file and has told.
    pub(crate) taken: Option<u64>,
}

/// Returns the identity and the lineage of the root for this start. A node that was left behind joins the present
/// generation before.
pub(crate) async fn enter(
    config: &NodeConfig,
    root: &Dir,
    identity: Identity,
) -> Result<(Identity, Lineage), OpenError> {
    let refused = |why: &str| OpenError::Root { root: config.root.clone(), why: why.to_owned() };
    let stored =
        match RootGeneration::load(root).await.map_err(|error| OpenError::root(&config.root, error))? {
            Some(stored) => stored,
            None if identity.is_recovered => {
                return Err(refused("the file `generation` is missing; start the node with an empty root"));
            }
            None => return Ok((identity, Lineage::default())),
        };
    match stored.phase {
        Phase::Present => Ok((identity, stored.lineage)),
        Phase::Recovering => {
            Err(refused("`ringway recover` was interrupted on this root; run it again, with --yes"))
        }
        Phase::Next => {
            let failed = |error: RootError| OpenError::root(&config.root, error);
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
    for (shard, end) in taken_shards(config, stored) {
        let path = group_folder(config, shard.group());
        let Some(dir) = open_if_there(&path).await? else { continue };
        let read = commands_after(&dir, shard.group(), end, &|_, command| changed_paths(command)).await;
        let (paths, is_complete) = read.map_err(|error| group_error(&path, error))?;
        let is_comparable =
            own_manifest(config, shard).await?.is_none_or(|(last, _)| is_comparable(last, end));
        let paths = match (is_complete && is_comparable).then_some(paths) {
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

/// Gives the objects of such shards their files, before the logs are set aside. No engine has a file of them.
pub(super) async fn land_objects(
    config: &NodeConfig,
    root: &Dir,
    stored: &RootGeneration,
    secrets: SecretSet,
    locks: &mut Vec<File>,
) -> Result<(), RootError> {
    for OnlyHere { shard, .. } in only_here(config, stored).await? {
        let own = own_manifest(config, shard).await?.map(|(_, state)| state);
        let Some(state) = own.filter(|state| state.entries(None).any(|entry| entry.is_object())) else {
            continue;
        };
        let path = group_folder(config, shard.group());
        let Some(log) = open_if_there(&path).await? else { continue };
        // The store takes its own lock. The last lock is that of the root, and stays.
        *locks = Vec::from_iter(locks.pop());
        let store = open_store(config, root, shard, stopped_store_options(config, shard)?, None).await?;
        let transport = asking_transport(secrets.clone());
        let landed =
            land_logged_files(shard, config.node, &store, &transport, &log, LogPosition::START, &state).await;
        transport.shut_down();
        landed.map_err(|why| RootError::Group { path, why })?;
    }
    Ok(())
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
    for (shard, end) in taken_shards(config, stored) {
        let mut copies = StoppedShard::own(config, shard).copies().await?;
        copies.retain(|copy| !copy.history().is_empty());
        if copies.is_empty() {
            continue;
        }
        let of_shard: Vec<&Extent> = all.into_iter().flatten().filter(|one| one.shard == shard).collect();
        let own = own_manifest(config, shard).await?;
        for copy in copies {
            let extent = Extent::of(shard, &copy);
            let taken =
                of_shard.iter().copied().find(|one| one.path == extent.path && one.is_same_file(&extent));
            // The generation's log may end in entries that were never committed, and have other ones than the opening.
            let is_listed = |state: &State| state.growing(&extent.path).map(|file| file.id) == extent.id;
            let is_open = own.as_ref().is_some_and(|(last, state)| *last > end && is_listed(state));
            let is_apart = own.as_ref().is_some_and(|(last, _)| !is_comparable(*last, end));
            let known_to = if all.is_none() || is_open || is_apart { LogIndex(0) } else { end.index };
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
    let path = group_folder(config, shard.group());
    let Some(dir) = open_if_there(&path).await? else { return Ok(None) };
    let stopped = StoppedGroup::<State>::read(&dir, shard.group()).await;
    let stopped = stopped.map_err(|error| group_error(&path, error))?;
    Ok(Some((stopped.last(), stopped.into_machine())))
}

/// Returns the generation after that of the root's logs.
fn next_generation(stored: &RootGeneration) -> Option<&Generation> {
    stored.lineage.generations.iter().find(|next| next.before == stored.logs)
}

/// Returns the shards that a later generation has taken over, each with the last entry that the first of them took. The
/// other shards wait for a recovery of their own, which may continue from this root's log.
fn taken_shards(config: &NodeConfig, stored: &RootGeneration) -> BTreeMap<ShardId, LogPosition> {
    let generations = &stored.lineage.generations;
    let Some(next) = generations.iter().position(|next| next.before == stored.logs) else {
        return (0..config.shards).map(|shard| (ShardId(shard), LogPosition::START)).collect();
    };
    let ends = generations[next..].iter().rev().flat_map(|later| &later.ends);
    ends.filter_map(|end| Some((end.group.shard()?, LogPosition { term: end.term, index: end.index })))
        .collect()
}

/// Returns whether no recovery of a single shard lies between the end of a log and the end that was taken over.
fn is_comparable(last: LogPosition, end: LogPosition) -> bool {
    let taken = TakenLog { end: (end.term, end.index), ..TakenLog::default() };
    last == LogPosition::START || end == LogPosition::START || taken.is_comparable(last.term)
}

fn changed_paths(command: &CommandBytes) -> Option<Vec<String>> {
    match command.format() {
        CommandFormat::V1 => Command::changed_paths(command),
        CommandFormat::V2
        | CommandFormat::V5
        | CommandFormat::V6
        | CommandFormat::V11
        | CommandFormat::V20 => None,
        CommandFormat::V3 => CommandV3::changed_paths(command),
        CommandFormat::V7 => CommandV7::changed_paths(command),
        CommandFormat::V9 | CommandFormat::V9Inline => CommandV9::changed_paths(command),
        CommandFormat::V10 => CommandV10::changed_paths(command),
        CommandFormat::V13 | CommandFormat::V13Inline => CommandV13::changed_paths(command),
        CommandFormat::V16 | CommandFormat::V16Inline => CommandV16::changed_paths(command),
    }
}

/// Sets the logs aside and gives the root a new incarnation. It is safe to repeat after a crash.
pub(crate) async fn join(
    config: &NodeConfig,
    root: &Dir,
    identity: Identity,
    stored: RootGeneration,
) -> Result<(Identity, Lineage), RootError> {
    let taken = taken_shards(config, &stored);
    for group in std::iter::once(GroupId::CLUSTER).chain(taken.keys().map(|shard| shard.group())) {
        mark_drafts(config, group).await?;
        group_aside(config, group).await?;
    }
    let identity = Identity { is_recovered: true, ..identity };
    let identity = identity.renew(root).await.map_err(RootError::Identity)?;
    // With this mark, the members in a log that stays mean the node's earlier incarnation.
    let mark = LogMark { incarnation: identity.incarnation, ..LogMark::default() };
    for shard in (0..config.shards).map(ShardId).filter(|shard| !taken.contains_key(shard)) {
        mark.store(root, shard.group()).await.map_err(disk("mark a log in", &config.root))?;
    }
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
        target: log_target::OFFLINE,
        generation = present.lineage.number(),
        "the cluster was recovered without this node; the node joins it with its segments"
    );
    Ok((identity, present.lineage))
}
