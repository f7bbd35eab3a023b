//! Opens the shards of a core: all of them at a start, and single ones while the node runs.
//!
//! A shard that cannot be opened is left out, and `follow` tries it again.

use std::collections::BTreeSet;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::join;

use super::delete::{is_elsewhere, is_here};
use super::place::{found_group, obey};
use super::store::{lock_store, prepare_store};
use crate::base::broken::{self, Broken};
use crate::base::config::{Direction, Work};
use crate::base::ids::ShardId;
use crate::net::transfer::ServeLimiter;
use crate::net::transport::Transport;
use crate::node::control::membership::reconcile::reconcile_shard;
use crate::node::links::{helpers, neighbours, stream_cores};
use crate::node::root::identity::Identity;
use crate::node::root::layout::{beside, folder, group_place, text};
use crate::node::state::admission::PeerAdmission;
use crate::node::state::core_node::CoreNode;
use crate::node::state::core_parts::{CoreParts, resolver, shard_times};
use crate::node::state::open_shards::OpenShards;
use crate::node::state::request::Request;
use crate::node::state::test_hooks::Hooks;
use crate::node::state::unopened::ShardOpenError;
use crate::raft::{Group, GroupOptions, StoredGroup};
use crate::shard::replica::Addresses;
use crate::shard::types::error::OpenError;
use crate::shard::{HealthOptions, Shard, ShardOptions};
use crate::state::manifest::State;
use crate::store::records::{LogMark, LogMarkError};
use crate::store::segment::Trash;
use crate::uring::{Core, Dir, Priority, release_freed_memory};

/// Segments of a core from which the memory is released that its start has freed. That is about 40 bytes a segment.
const LARGE_START_SEGMENTS: u64 = 100_000;

/// Parts of a core that all of its shards use.
#[derive(Clone, Copy)]
pub(crate) struct Shared<'a> {
    pub(crate) transport: &'a Transport,
    pub(crate) addresses: &'a Addresses,
    pub(crate) serve_limiter: &'a Rc<ServeLimiter>,
    pub(crate) trash: Option<&'a Trash>,
    pub(crate) shards: &'a OpenShards,
}

/// Opens the core's shards at a start, and records those that cannot be opened.
pub(crate) async fn open_shards(
    parts: &CoreParts,
    root: &Dir,
    identity: &Identity,
    admission: &Rc<PeerAdmission>,
    shared @ Shared { shards, .. }: Shared<'_>,
    hooks: &Hooks,
) -> Result<(), OpenError> {
    let all = (0..parts.config.shards).map(ShardId);
    let mut first = None;
    for id in all.clone().filter(|id| parts.config.core_of(id.group()) == parts.index) {
        if is_elsewhere(root, id).await {
            continue;
        }
        let begun = Core::current().now();
        match open_shard(parts, root, id, identity, shared, hooks).await {
            Ok(shard) => {
                begin_shard(parts, admission, &shard);
                shards.guard.admit(&shard, None);
                shards.insert(parts, shard);
            }
            Err(failure) if failure.concerns_node || broken::is(Broken::ShardStopsNode) => {
                return Err(failure.error);
            }
            Err(failure) => {
                shards.fail(parts, id, &failure, begun);
                tell_founded(parts, root, id).await;
                first.get_or_insert(failure.error);
            }
        }
    }
    // The cores open one after the other, so the last one with a shard knows about all.
    first.filter(|_| all.clone().all(|id| parts.presences.is_unopened(id))).map_or(Ok(()), Err)
}

/// Tells the first core that the group of an unopened shard exists, if this node has taken part in it. Changes of the
/// members and of the level wait until all groups exist.
async fn tell_founded(parts: &CoreParts, root: &Dir, id: ShardId) {
    let has_taken_part = match LogMark::load(root, id.group()).await {
        Ok(mark) => mark.is_some_and(|mark| mark.newest_file > 0 || mark.is_lost),
        Err(error) => error == LogMarkError::Damaged,
    };
    if has_taken_part {
        let first = parts.cores[0].clone();
        let unknown = Request::call(move |node| node.admission.has_voters(id.group(), BTreeSet::new()));
        drop(Core::current().spawn(Priority::Urgent, async move {
            let _node_has_stopped = first.send(unknown).await;
        }));
    }
}

/// Releases the memory that a start with many segments has freed.
pub(crate) fn release_after_large_start(shards: &OpenShards) {
    let counts = shards.values().filter_map(|shard| shard.store().inventory.last_and_count());
    if counts.map(|(_, count)| count).sum::<u64>() >= LARGE_START_SEGMENTS {
        release_freed_memory();
    }
}

/// Opens a shard while the node runs, unless the pause after a failed attempt still lasts. Returns whether the
/// shard is open. A failure is recorded and reported.
pub(crate) async fn open_placed(node: &CoreNode, id: ShardId) -> bool {
    if node.shards.rests(id) {
        return false;
    }
    let begun = Core::current().now();
    let shard = match Box::pin(try_open(node, id)).await {
        Ok(shard) => shard,
        Err(failure) => {
            node.shards.fail(&node.parts, id, &failure, begun);
            return false;
        }
    };
    if node.is_stopping() {
        shard.stop().await;
        return false;
    }
    begin_shard(&node.parts, &node.admission, &shard);
    let placement = node.admission.placement();
    node.shards.guard.admit(&shard, placement.as_ref().map(|now| &now.generations));
    if let Some(placement) = placement {
        obey(&shard, &placement);
        if node.shards.is_unopened(id) {
            found_group(node, &placement, shard.clone());
        }
    }
    node.hooks.opened_shard(&shard);
    node.shards.insert(&node.parts, shard);
    true
}

async fn try_open(node: &CoreNode, id: ShardId) -> Result<Shard, ShardOpenError> {
    let config = &node.parts.config;
    let path = node.parts.config.shard_dir(id);
    is_here(&node.root, id).await.map_err(OpenError::disk(&path))?;
    // Only a start creates a directory of `[segments]`. Its disk may be unmounted for a repair now.
    if !config.segments.contains_key(&id) {
        let dir = folder(&node.root, &id.group().folder()).await.map_err(OpenError::disk(&path))?;
        folder(&dir, "segments").await.map_err(OpenError::disk(&config.segments_dir(id)))?;
    }
    let shared = Shared {
        transport: &node.transport,
        addresses: &node.addresses,
        serve_limiter: &node.serve_limiter,
        trash: node.trash.as_ref(),
        shards: &node.shards,
    };
    node.hooks.opens_shard(id);
    open_shard(&node.parts, &node.root, id, &node.identity, shared, &node.hooks).await
}

/// Connects an open shard with the leases and with the members of the cluster.
fn begin_shard(parts: &CoreParts, admission: &Rc<PeerAdmission>, shard: &Shard) {
    let id = shard.id();
    let duties = Arc::clone(&parts.duties);
    duties.opened(id);
    shard.proposals.on_fence(Rc::new(move |fence| duties.applied(id, fence)));
    let known = Rc::clone(admission);
    let own = parts.config.node;
    shard.serve_holdings(Box::new(move || known.placement().is_some_and(|now| now.refuses_changes(own, id))));
    let reconciling = reconcile_shard(shard.clone(), Rc::clone(admission), parts.cores[0].clone());
    shard.spawn_call(reconciling);
}

/// Opens one shard. After a failure, no task runs and no file is open.
async fn open_shard(
    parts: &CoreParts,
    root: &Dir,
    id: ShardId,
    identity: &Identity,
    Shared { transport, addresses, serve_limiter, trash, shards }: Shared<'_>,
    hooks: &Hooks,
) -> Result<Shard, ShardOpenError> {
    let config = &parts.config;
    let path = config.shard_dir(id);
    let dir = folder(root, &id.group().folder()).await.map_err(OpenError::disk(&path))?;
    let transport = shards.guard.transport(transport, id).await.map_err(OpenError::disk(&config.root))?;
    let locked = lock_store(parts, id, hooks).await?;
    load_late_trash(parts, id, trash, shards.is_unopened(id)).await?;
    // `ringway rejoin` renames this folder under the store's lock.
    let raft = folder(&dir, group_place(config, id.group()).1).await.map_err(OpenError::disk(&path))?;
    let incarnation = transport.incarnation();
    let scheduler = Some(parts.scheduler.clone());
    let reading =
        StoredGroup::read(Some(root.clone()), &raft, id.group(), config.node, incarnation, scheduler);
    let (opened, stored) = Box::pin(join(locked.with_trash(trash, id).open(), reading)).await;
    let (store, recovery) = opened.map_err(|error| OpenError::files(&path, error))?;
    if let Some(cut) = &recovery.inventory_damage {
        tracing::warn!(shard = %id, %cut, "the inventory is damaged; what it lost is hashed again");
    }
    tracing::debug!(shard = %id, ?recovery, "the shard's files are recovered");
    prepare_store(parts, id, &store).await?;
    let stored = stored.map_err(OpenError::group(&path))?;
    let opened = Shard::open(ShardOptions {
        id,
        node: config.node,
        incarnation: identity.incarnation,
        manifest: stored.machine(),
        store: Rc::new(store),
        transport: transport.clone(),
        addresses: Rc::clone(addresses),
        serve_limiter: Rc::clone(serve_limiter),
        chunk_cache: Rc::clone(&shards.read_helper.cache),
        journal: dir,
        scheduler: parts.scheduler.clone(),
        spread: config.transfer.spread,
        delete_grace: config.transfer.delete_grace,
        helpers: helpers(parts),
        neighbours: neighbours(parts, id),
        resolver: parts.resolver.clone(),
        pacer: parts.limits.pacer(id, Direction::Receive),
        serving: parts.limits.pacer(id, Direction::Serve),
        health: health_options(parts, id),
        derive_page: hooks.derive_page(),
        problems: parts.problems.clone(),
        clocks: parts.clocks.clone(),
        pasts: parts.pasts.clone(),
        past_rules: parts.trash.as_ref().map(|trash| trash.rules()).unwrap_or_default(),
    });
    let shard = opened.await.map_err(|error| OpenError::files(&path, error))?;
    shard.streams.spread_to(stream_cores(parts));
    let options = GroupOptions {
        group: id.group(),
        node: config.node,
        root: Some(root.clone()),
        dir: raft,
        scheduler: Some(parts.scheduler.clone()),
        transport: transport.clone(),
        resolve: Some(resolver(addresses)),
        hook: Some(hooks.on_apply(id, shard.hook())),
        config: hooks.group_config(&shard_times(config)),
    };
    shards.return_pins(&shard);
    start_shard(&shard, options, stored, &path).await?;
    Ok(shard)
}

fn health_options(parts: &CoreParts, id: ShardId) -> HealthOptions {
    HealthOptions {
        period: parts.scrub_period,
        pace: parts.limits.pacer(id, Direction::Serve).of(Work::Scrub),
        own_data: parts.own_data.clone(),
    }
}

/// Reads the trash of a shard whose store is locked, so that its disk is there. The disk may have come after the start
/// has looked for the trash.
async fn load_late_trash(
    parts: &CoreParts,
    id: ShardId,
    trash: Option<&Trash>,
    was_unopened: bool,
) -> Result<(), OpenError> {
    if let Some(trash) = trash {
        let segments = parts.config.segments_dir(id);
        let loaded = trash.load_late(id, &text(beside(&segments))?, was_unopened).await;
        loaded.map_err(|errno| OpenError::files(&segments, errno))?;
    }
    Ok(())
}

/// Opens a shard's group and starts the shard. After a failure, both are stopped.
async fn start_shard(
    shard: &Shard,
    options: GroupOptions<State>,
    stored: StoredGroup<State>,
    path: &Path,
) -> Result<(), OpenError> {
    let error = match Group::open_stored(options, stored).await {
        Ok(group) => {
            let Err(error) = shard.start(group.clone()).await else { return Ok(()) };
            let _failed_already = Box::pin(group.shut_down()).await;
            OpenError::files(path, error)
        }
        Err(error) => OpenError::group(path)(error),
    };
    Box::pin(shard.close()).await;
    Err(error)
}
