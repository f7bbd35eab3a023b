//! Calls by which a watcher or an adapter learns which missing files the engine has removed.

use std::collections::BTreeSet;

use super::shard::Shard;
use crate::base::ids::NodeId;
use crate::shard::types::reply::Reply;

/// Tells the node that a watcher deletes the removed files of this node and of the `former` watchers, also after a
/// restart. The `active` nodes have watchers of their own.
pub fn watch_files(shard: &Shard, former: &BTreeSet<u64>, active: &BTreeSet<u64>) -> Reply<()> {
    let [former, active] = [former, active].map(|nodes| nodes.iter().copied().map(NodeId).collect());
    shard.ask(async move |shard| {
        shard.replication.watch_files(former, &active).await;
        Ok(())
    })
}

/// Tells the node which files a user may have written to. A repair leaves these under their names.
pub fn doubt_files(shard: &Shard, paths: BTreeSet<String>) -> Reply<()> {
    shard.ask(async move |shard| {
        shard.replication.doubt_files(paths);
        Ok(())
    })
}

/// Tells a former watcher's node that an engine removes the deleted files from now on.
pub fn leave_files_to_engine(shard: &Shard) -> Reply<()> {
    shard.ask(async move |shard| {
        shard.replication.leave_files_to_engine();
        Ok(())
    })
}

/// Tells the node that an adapter has begun, which may never commit.
pub(crate) fn expect_adapter(shard: &Shard) -> Reply<()> {
    shard.ask(async move |shard| {
        shard.replication.expect_adapter().await;
        Ok(())
    })
}

/// Tells the node that an adapter deletes all removed files, also after a restart.
pub(crate) fn adapt_files(shard: &Shard) -> Reply<()> {
    shard.ask(async move |shard| {
        shard.replication.adapt_files().await;
        Ok(())
    })
}

/// Returns those of the paths whose files were durable on this node, and that the engine has removed.
pub fn removed_files(shard: &Shard, paths: Vec<String>) -> Reply<BTreeSet<String>> {
    shard.ask(async move |shard| Ok(shard.replication.removed_files(&paths).await))
}

/// Returns the paths of the files that were removed, and that the node has brought back unasked.
pub fn returned_files(shard: &Shard) -> Reply<Vec<String>> {
    shard.ask(async move |shard| Ok(shard.replication.returned_files()))
}
