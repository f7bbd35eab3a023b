//! Store of a shard that is not open: its options, its lock, and the deletion of its segments.

use crate::base::ids::ShardId;
use crate::node::root::layout::{beside, text};
use crate::node::state::core_node::CoreNode;
use crate::node::state::core_parts::CoreParts;
use crate::node::state::test_hooks::Hooks;
use crate::node::state::unopened::ShardOpenError;
use crate::shard::types::error::OpenError;
use crate::store::segment::{LockedStore, OpenError as StoreError, Ownership, Store, StoreOptions};
use crate::uring::FirstName;

/// Returns the options of the store with a shard's segments.
pub(super) fn store_options(
    parts: &CoreParts,
    id: ShardId,
    hooks: &Hooks,
) -> Result<StoreOptions, OpenError> {
    let segments = &parts.config.segments_dir(id);
    Ok(StoreOptions {
        private: text(beside(segments))?,
        segments_root: text(segments)?,
        ownership: Ownership::Ours,
        direct: parts.config.transfer.direct,
        kernel: parts.kernel,
        boot: parts.boot,
        scheduler: parts.scheduler.clone(),
        removes_engine_files: parts.removes_deleted || was_watched(parts, id),
        is_owned: |path| {
            crate::state::growing_rules::is_log_file(path) || crate::store::segment::is_cut_file(path)
        },
        looks_first: hooks.looks_first(),
        may_have_engine: parts.may_have_engine,
        keeps_replaced: true,
        whole_files: Some(FirstName::Temporary),
    })
}

fn was_watched(parts: &CoreParts, id: ShardId) -> bool {
    parts.formerly_watched.get(&id).is_some_and(|record| record.exists())
}

pub(super) async fn lock_store(
    parts: &CoreParts,
    id: ShardId,
    hooks: &Hooks,
) -> Result<LockedStore, ShardOpenError> {
    let options = store_options(parts, id, hooks)?;
    hooks.lock_store(options).await.map_err(|why| {
        let is_foreign = matches!(why, StoreError::Locked { .. } | StoreError::TwoFileSystems { .. });
        let failure = ShardOpenError::from(OpenError::files(&parts.config.shard_dir(id), why));
        ShardOpenError { concerns_node: is_foreign || failure.concerns_node, ..failure }
    })
}

/// Gives an open store its owner, and the custody of its watcher or adapter if the node can still have one.
pub(super) async fn prepare_store(parts: &CoreParts, id: ShardId, store: &Store) -> Result<(), OpenError> {
    store.permissions.give_files_to(parts.owners.of(id));
    if parts.watched.contains(&id) {
        store.directory.doubt_all_files();
    }
    if !parts.has_handles {
        return Ok(());
    }
    let loaded = Box::pin(store.custody.load_custody(parts.may_have_engine && !was_watched(parts, id))).await;
    loaded.map_err(|why| OpenError::files(&parts.config.shard_dir(id), why))
}

/// Deletes the segments of a shard that is not open.
pub(super) async fn delete_stored(node: &CoreNode, id: ShardId) -> Result<(), String> {
    let options = store_options(&node.parts, id, &node.hooks);
    let locked = node.hooks.lock_store(options.map_err(|error| error.to_string())?).await;
    let opened = locked.map_err(|error| error.to_string())?.with_trash(node.trash.as_ref(), id).open().await;
    let (store, _) = opened.map_err(|error| error.to_string())?;
    if node.parts.has_handles {
        store.custody.load_custody(false).await.map_err(|error| error.to_string())?;
    }
    store.trash.expect_all_in_trash().await;
    store.remove_all().await.map_err(|error| error.to_string())
}
