//! Steps of a recovery on the files of one stopped group, for the whole cluster and for a single shard.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use crate::base::config::NodeConfig;
use crate::base::ids::{GroupId, LogIndex, ShardId};
use crate::node::offline::growing::StoppedShard;
use crate::node::offline::stopped_root::{
    RootError, disk, group_error, open, open_if_there, private_folder, set_aside,
};
use crate::node::root::layout::{beside, folder, group_place};
use crate::raft::{LogPosition, Machine, Member, StoppedGroup, begin_anew};
use crate::state::manifest::State;
use crate::store::blocking::digests::kernel;
use crate::store::segment::{Ownership, Store, StoreOptions, Trash, forget, mark_drafts_recovered};
use crate::uring::{Dir, Errno, WriteScheduler};

/// Reads the group in a folder to the end of its log.
pub(crate) async fn read_group<M: Machine>(
    path: &Path,
    group: GroupId,
) -> Result<StoppedGroup<M>, RootError> {
    StoppedGroup::read(&open(path).await?, group).await.map_err(|error| group_error(path, error))
}

/// Writes a group that goes on after `at` with this node alone. It takes the place of the old one only if it opens.
pub(crate) async fn write_group<M: Machine>(
    config: &NodeConfig,
    group: GroupId,
    at: LogPosition,
    machine: M,
    own: &Member,
) -> Result<(), RootError> {
    let (above, name) = group_place(config, group);
    let path = above.join(new_name(name));
    let failed = disk("write the new log in", &above);
    let to = folder(&open(&above).await?, &new_name(name)).await.map_err(&failed)?;
    for left in to.list().await.map_err(&failed)? {
        to.remove(&String::from_utf8_lossy(&left.bytes)).await.map_err(&failed)?;
    }
    let written = begin_anew(machine, &to, group, at, config.node, own.clone()).await;
    written.map_err(|error| group_error(&path, error))?;
    to.sync().await.map_err(disk("flush the new log in", &above))?;
    read_group::<M>(&path, group).await?;
    mark_drafts(config, group).await?;
    set_aside(&above, name).await?;
    finish_rename(&above, name).await
}

/// Keeps the drafts of a group's shard from being deleted after its log is replaced.
pub(crate) async fn mark_drafts(config: &NodeConfig, group: GroupId) -> Result<(), RootError> {
    let Some(path) = group.shard().map(|shard| private_folder(config, shard)) else { return Ok(()) };
    let Some(private) = open_if_there(&path).await? else { return Ok(()) };
    mark_drafts_recovered(&private).await.map_err(|error| group_error(&path, error))
}

/// Copies the drafts of a manifest's missing objects from the copies of other roots.
pub(super) async fn import_drafts(
    store: &Store,
    shard: ShardId,
    roots: &[PathBuf],
    state: &State,
) -> Result<(), RootError> {
    let missing =
        state.entries(None).filter(|entry| entry.is_object() && !store.is_held(entry.id, entry.root));
    let wanted = missing.map(|entry| (entry.bytes, entry.root)).collect();
    for path in roots.iter().map(|root| StoppedShard::copied(root, shard).private()) {
        if let Some(private) = open_if_there(&path).await? {
            Box::pin(store.drafts.import_drafts(&private, &wanted))
                .await
                .map_err(|error| group_error(&path, error))?;
        }
    }
    Ok(())
}

/// Returns the name of a group's folder while it is being written.
pub(crate) fn new_name(name: &str) -> String {
    format!("{name}.recovered")
}

/// Gives the new group its name, if the old one was set aside already.
pub(crate) async fn finish_rename(above: &Path, name: &str) -> Result<(), RootError> {
    let Some(dir) = open_if_there(above).await? else { return Ok(()) };
    let failed = disk("name the new log in", above);
    let names = dir.list().await.map_err(&failed)?;
    let has = |name: &str| names.iter().any(|found| found.bytes == name.as_bytes());
    if has(name) || !has(&new_name(name)) {
        return Ok(());
    }
    dir.rename(&new_name(name), &dir, name).await.map_err(&failed)?;
    dir.sync().await.map_err(&failed)
}

/// Returns the options of a shard's segments on the root of a stopped node.
pub(super) fn stopped_store_options(config: &NodeConfig, shard: ShardId) -> Result<StoreOptions, RootError> {
    let segments = config.segments_dir(shard);
    let text = |path: &Path| path.to_str().map(str::to_owned).ok_or(disk("open", path)(Errno::INVALID));
    Ok(StoreOptions {
        segments_root: text(&segments)?,
        private: text(beside(&segments))?,
        ownership: Ownership::Ours,
        direct: false,
        kernel: kernel(),
        scheduler: WriteScheduler::new(),
        // No boot has this id, so the next start hashes what is staged.
        boot: [0; 16],
        removes_engine_files: false,
        is_owned: crate::state::growing_rules::is_log_file,
        looks_first: usize::MAX,
        may_have_engine: true,
        keeps_replaced: true,
        whole_files: None,
    })
}

/// Opens the segments of a shard that does not run.
pub(crate) async fn open_store(
    config: &NodeConfig,
    root: &Dir,
    shard: ShardId,
    options: StoreOptions,
    trash: Option<&Trash>,
) -> Result<Rc<Store>, RootError> {
    let failed = disk("create the folder of", &config.shard_dir(shard));
    let dir = folder(root, &shard.group().folder()).await.map_err(&failed)?;
    // A directory of `[segments]` is not created: its disk may be unmounted.
    match config.segments.get(&shard) {
        Some(segments) => open(segments).await?,
        None => folder(&dir, "segments").await.map_err(&failed)?,
    };
    let path = PathBuf::from(&options.private);
    let opened = async { Store::lock(options).await?.with_trash(trash, shard).open().await };
    let (store, _) = opened.await.map_err(|error| group_error(&path, error))?;
    Ok(Rc::new(store))
}

/// Forgets the segments that were registered at these log indexes. Their files stay.
pub(crate) async fn forget_segments(
    config: &NodeConfig,
    shard: ShardId,
    indexes: Range<LogIndex>,
) -> Result<(), RootError> {
    let path = private_folder(config, shard);
    let private = open_if_there(&path).await?;
    let segments = open_if_there(&config.segments_dir(shard)).await?;
    let (Some(private), Some(segments)) = (private, segments) else { return Ok(()) };
    let forgotten = forget(&private, &segments, indexes).await;
    forgotten.map_err(|error| group_error(&path, error))
}
