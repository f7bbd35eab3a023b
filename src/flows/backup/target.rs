//! Node that a restore fills: an engine in this process, or another process on this host.

use std::collections::BTreeMap;

use super::error::NodeError;
use super::source::{unavailable, unreachable};
use crate::base::config::NodeConfig;
use crate::base::error::{Classified, ErrorKind};
use crate::base::ids::{Digest, Nanos, ShardId};
use crate::base::problems::Tools;
use crate::flows::restore::{ObjectsAnswer, ObjectsRequest, restore_objects};
use crate::handles::engine::Engine;
use crate::shard::types::change::{Change, ChangeError, ChangeOptions, Durability, NewSegment};
use crate::shard::types::duties::ClusterReport;
use crate::shard::types::lookup::SegmentFilter;
use crate::shard::types::placement::PlacementReport;
use crate::uring::block_on;

/// Time-out of one registration.
const REGISTER_TIME: Nanos = Nanos::from_secs(60);

/// Running node whose shards' directories this process can write. [`Engine`] is one; the command line has another one
/// for the admin endpoint.
pub trait RestoreTarget {
    /// Returns the configuration of the node.
    fn node_config(&self) -> &NodeConfig;

    /// Returns whether the node has an admin endpoint, so that a report may advise commands.
    #[doc(hidden)]
    fn has_endpoint(&self) -> bool {
        true
    }

    /// Returns the placement of the shards.
    ///
    /// # Errors
    /// The node does not answer.
    fn placed_shards(&self) -> Result<PlacementReport, NodeError>;

    /// Returns the paths of a shard, each with the root of its digest tree in hexadecimal.
    ///
    /// # Errors
    /// The node cannot read the shard.
    fn registered(&self, shard: ShardId) -> Result<BTreeMap<String, String>, NodeError>;

    /// Returns the paths of a shard's growing files. A restore puts no file at these paths.
    ///
    /// # Errors
    /// The node cannot read the shard.
    fn growing(&self, shard: ShardId) -> Result<Vec<String>, NodeError>;

    /// Registers files of a shard's directory: all of them, or none.
    ///
    /// # Errors
    /// The node refuses the files, or cannot commit them now. A message about one file names that file.
    fn register_restored(&self, shard: ShardId, files: Vec<NewSegment>) -> Result<(), NodeError>;

    /// Makes a file of a shard's directory a growing file that is durable on a majority, and has no writer. If the path
    /// has a growing file already, returns whether that one begins with this content.
    ///
    /// # Errors
    /// The node refuses the file, or no majority has it yet.
    fn reopen_restored(
        &self,
        shard: ShardId,
        path: &str,
        bytes: u64,
        root: Digest,
    ) -> Result<bool, NodeError> {
        let _unused = (shard, path, bytes, root);
        Err(NodeError::Refused("the target restores no growing files".to_owned()))
    }

    /// Returns the report with the cluster's leases. Without one, a restore compares no leases and pins.
    ///
    /// # Errors
    /// The node does not answer.
    fn cluster_report(&self) -> Result<Option<ClusterReport>, NodeError> {
        Ok(None)
    }

    /// Fixes the shards for buckets, as `EngineAdmin::fix_bucket_shards` does. Returns those of the cluster.
    ///
    /// # Errors
    /// The node does not answer, or refuses these shards.
    fn fix_bucket_shards(&self, _shards: &[u32]) -> Result<Vec<u32>, NodeError> {
        Err(NodeError::Refused("the target restores no buckets".to_owned()))
    }

    /// Returns whether the target takes transfers of objects. Otherwise objects become registered files.
    #[doc(hidden)]
    fn takes_objects(&self) -> bool {
        false
    }

    /// Answers a request of a transfer of objects, on the node or by one that may write their shard.
    #[doc(hidden)]
    fn restore_objects(&self, _request: &ObjectsRequest) -> Result<ObjectsAnswer, NodeError> {
        Err(NodeError::Refused("the target restores no objects".to_owned()))
    }

    /// Waits until a majority has the files of these paths.
    #[doc(hidden)]
    fn wait_for_majority(&self, _shard: ShardId, _paths: Vec<String>) -> Result<(), NodeError> {
        Ok(())
    }

    /// Returns the nodes that watch a shard's directory, as far as the target knows them.
    #[doc(hidden)]
    fn watchers(&self, shard: ShardId) -> Vec<u64> {
        let _unused = shard;
        Vec::new()
    }
}

impl RestoreTarget for Engine {
    fn node_config(&self) -> &NodeConfig {
        self.config()
    }

    #[doc(hidden)]
    fn has_endpoint(&self) -> bool {
        self.tools() == Tools::Commands
    }

    fn placed_shards(&self) -> Result<PlacementReport, NodeError> {
        self.admin().placement().wait().map_err(unreachable)
    }

    fn cluster_report(&self) -> Result<Option<ClusterReport>, NodeError> {
        self.admin().cluster().wait().map(Some).map_err(unreachable)
    }

    fn fix_bucket_shards(&self, shards: &[u32]) -> Result<Vec<u32>, NodeError> {
        let fixed = self
            .admin()
            .fix_bucket_shards(Some(shards.iter().copied().map(ShardId).collect()), Nanos::from_secs(15));
        let fixed = fixed.wait().map_err(|why| {
            if why.is_retryable() { unavailable(why) } else { NodeError::Refused(why.to_string()) }
        })?;
        Ok(fixed.into_iter().map(|shard| shard.0).collect())
    }

    fn registered(&self, shard: ShardId) -> Result<BTreeMap<String, String>, NodeError> {
        let shard = self.shard(shard).map_err(unavailable)?;
        let mut all = BTreeMap::new();
        let mut after = None;
        loop {
            let page = shard.find(SegmentFilter::All, after).wait().map_err(unavailable)?;
            all.extend(page.segments.into_iter().map(|found| (found.path, found.root.to_string())));
            after = page.next;
            if after.is_none() {
                return Ok(all);
            }
        }
    }

    fn growing(&self, shard: ShardId) -> Result<Vec<String>, NodeError> {
        let tails = self.shard(shard).map_err(unavailable)?.admin().tails().wait().map_err(unavailable)?;
        Ok(tails.tails.into_iter().map(|tail| tail.path).collect())
    }

    fn register_restored(&self, shard: ShardId, files: Vec<NewSegment>) -> Result<(), NodeError> {
        let shard = self.shard(shard).map_err(unavailable)?;
        // `wait_for_majority` follows.
        let options = ChangeOptions::durable(Durability::Committed).within(REGISTER_TIME);
        let applied = shard.batch(files.iter().cloned().map(Change::Register), options).wait();
        applied.map(drop).map_err(|error| node_error(error, &|at| files.get(at).map(|file| &*file.path)))
    }

    #[doc(hidden)]
    fn takes_objects(&self) -> bool {
        true
    }

    #[doc(hidden)]
    fn restore_objects(&self, request: &ObjectsRequest) -> Result<ObjectsAnswer, NodeError> {
        Ok(block_on(restore_objects(self, request)))
    }

    #[doc(hidden)]
    fn wait_for_majority(&self, shard: ShardId, paths: Vec<String>) -> Result<(), NodeError> {
        let reached = self.shard(shard).map_err(unavailable)?.wait_for_majority(paths).wait();
        reached.map_err(|error| node_error(error, &|_| None))
    }

    #[doc(hidden)]
    fn watchers(&self, shard: ShardId) -> Vec<u64> {
        let (pages, _unasked) = self.trash_pages(shard, None, &[]).unwrap_or_default();
        pages.into_iter().filter(|(_, page)| page.is_watched).map(|(node, _)| node).collect()
    }

    fn reopen_restored(
        &self,
        shard: ShardId,
        path: &str,
        bytes: u64,
        root: Digest,
    ) -> Result<bool, NodeError> {
        self.shard(shard).map_err(unavailable)?.reopen_restored(path, bytes, root)
    }
}

/// Returns the error of a change. `path` returns the path of the file at a position.
fn node_error<'a>(error: ChangeError, path: &dyn Fn(usize) -> Option<&'a str>) -> NodeError {
    if let ChangeError::Refused { ordinal: Some(at), why } = &error {
        return NodeError::Refused(format!("{}: {why}", path(*at as usize).unwrap_or_default()));
    }
    if error.kind() == ErrorKind::DiskFull {
        return NodeError::DiskFull(error.to_string());
    }
    let is_passing = error.is_retryable() || error == ChangeError::Stopped;
    if is_passing { unavailable(error) } else { NodeError::Refused(error.to_string()) }
}
