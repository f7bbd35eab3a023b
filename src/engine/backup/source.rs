//! Node that a backup reads: an engine in this process, or the admin endpoint of another process.

use std::os::unix::fs::FileExt;

use crate::engine::handle::{Engine, Shard};
use crate::engine::types::lookup::SegmentFilter;
use crate::engine::types::status::NodeStatus;
use crate::engine::types::view_error::ViewError;
use crate::engine::view::View;
use crate::ids::{Digest, LogIndex, Nanos, SegmentId, ShardId};
use crate::limits::CHUNK_BYTES;

use super::error::NodeError;

/// Time in which a leader has to say what is committed. It covers an election.
const LEADER_TIME: Nanos = Nanos::from_secs(5);
/// Time in which the node gets the files that are on their way.
const CATCH_UP_TIME: Nanos = Nanos::from_secs(20);

/// Node that a backup reads. [`Engine`] is one; the command line has another one for the admin endpoint.
pub trait BackupSource: Sync {
    /// Returns the cluster of the node.
    ///
    /// # Errors
    /// The node does not answer.
    fn describe(&self) -> Result<SourceCluster, NodeError>;

    /// Holds the version of a shard that has every acknowledged change. With `stale`, holds the node's newest version.
    ///
    /// # Errors
    /// The node has no such version.
    fn hold(
        &self,
        shard: ShardId,
        stale: bool,
    ) -> Result<(SourceVersion, Box<dyn HeldShard + '_>), NodeError>;
}

/// Version of a shard whose files stay while this value exists.
pub trait HeldShard: Send + Sync {
    /// Returns a chunk of a file. All chunks but the last one have 1 MiB. The caller verifies the content.
    ///
    /// # Errors
    /// The node cannot serve the file.
    fn chunk(&self, file: &SourceFile, chunk: u32) -> Result<Vec<u8>, NodeError>;

    /// Tells the node that the version is still needed.
    ///
    /// # Errors
    /// The node no longer holds the version.
    fn keep_alive(&self) -> Result<(), NodeError>;
}

/// Cluster that is backed up.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SourceCluster {
    /// Id of the cluster.
    pub cluster: String,
    /// Id of its founding, if the node knows one.
    pub founding: Option<String>,
    /// Incarnations of the members' data roots.
    pub incarnations: Vec<String>,
    /// Shards of the cluster.
    pub shards: Vec<ShardId>,
}

/// Version of a shard.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct SourceVersion {
    /// Log index of the version.
    pub index: LogIndex,
    /// Files of the version.
    pub files: Vec<SourceFile>,
    /// Paths of the shard's growing files.
    pub growing: Vec<String>,
}

/// File of a version.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SourceFile {
    /// Id of the segment.
    pub id: SegmentId,
    /// Path in the shard's directory.
    pub path: String,
    /// Size in bytes.
    pub bytes: u64,
    /// Root of the digest tree.
    pub root: Digest,
    /// Storage tier that the engine chose.
    pub tier: u8,
    /// Labels that the engine gave.
    pub labels: Vec<(String, String)>,
    /// Reason why the node does not have the file, if that is so.
    pub absent: Option<String>,
}

impl SourceCluster {
    /// Returns the cluster of a node with this status.
    #[must_use]
    pub fn new(status: NodeStatus, founding: Option<String>, shards: Vec<ShardId>) -> Self {
        let members = status.members.into_iter().map(|member| member.incarnation);
        let mut incarnations: Vec<String> =
            members.chain([status.incarnation]).filter(|one| !one.is_empty()).collect();
        incarnations.sort();
        incarnations.dedup();
        Self { cluster: status.cluster, founding, incarnations, shards }
    }
}

impl SourceFile {
    /// Returns a file that the node has, without labels and in tier 0.
    #[must_use]
    pub fn new(id: SegmentId, path: String, bytes: u64, root: Digest) -> Self {
        Self { id, path, bytes, root, tier: 0, labels: Vec::new(), absent: None }
    }
}

impl Shard {
    /// Returns the view that [`BackupSource::hold`] reads, and the paths of the growing files. The call blocks.
    ///
    /// # Errors
    /// The node has no such view.
    #[doc(hidden)]
    pub fn view_for_backup(&self, stale: bool) -> Result<(View, Vec<String>), ViewError> {
        // A file that is sealed between the two requests is in the view.
        let growing = self.tails().wait();
        let view = match stale {
            true => self.partial_view_from(LogIndex(0), LEADER_TIME).wait()?,
            false => match self.current_partial_view(LEADER_TIME).wait() {
                Err(ViewError::NotReadable { .. }) => self.current_partial_view(CATCH_UP_TIME).wait()?,
                view => view?,
            },
        };
        Ok((view, growing?.tails.into_iter().map(|tail| tail.path).collect()))
    }
}

impl View {
    /// Returns the reason why a file of the version is not on this node, if that is so.
    #[doc(hidden)]
    #[must_use]
    pub fn absent_reason(&self, path: &str) -> Option<String> {
        let at = self.absent().binary_search_by(|file| file.path.as_str().cmp(path)).ok()?;
        Some(self.absent()[at].why.to_string())
    }
}

pub(super) fn unreachable(error: impl ToString) -> NodeError {
    NodeError::Unreachable(error.to_string())
}

pub(super) fn unavailable(error: impl ToString) -> NodeError {
    NodeError::Unavailable(error.to_string())
}

/// A shard that only other nodes hold is missing in the backup. Name the node's shards in the options.
impl BackupSource for Engine {
    fn describe(&self) -> Result<SourceCluster, NodeError> {
        let status = self.status().wait().map_err(unreachable)?;
        let founding = self.founding().wait().map_err(unreachable)?.map(|id| id.to_string());
        Ok(SourceCluster::new(status, founding, self.shards().map(|shard| shard.id()).collect()))
    }

    fn hold(
        &self,
        shard: ShardId,
        stale: bool,
    ) -> Result<(SourceVersion, Box<dyn HeldShard + '_>), NodeError> {
        let shard = self.shard(shard).map_err(|error| NodeError::Refused(error.to_string()))?;
        let (view, growing) = shard.view_for_backup(stale).map_err(unavailable)?;
        let (mut files, mut after) = (Vec::new(), None);
        loop {
            let page = view.find(SegmentFilter::All, after).wait().map_err(unavailable)?;
            files.extend(page.segments.into_iter().map(|found| SourceFile {
                tier: found.tier,
                labels: found.labels,
                absent: view.absent_reason(&found.path),
                ..SourceFile::new(found.id, found.path, found.bytes, found.root)
            }));
            after = page.next;
            if after.is_none() {
                return Ok((SourceVersion { index: view.index(), files, growing }, Box::new(view)));
            }
        }
    }
}

impl HeldShard for View {
    fn chunk(&self, file: &SourceFile, chunk: u32) -> Result<Vec<u8>, NodeError> {
        let opened = self.open(file.id).wait().map_err(unavailable)?;
        let offset = u64::from(chunk) * CHUNK_BYTES as u64;
        let mut content = vec![0; file.bytes.saturating_sub(offset).min(CHUNK_BYTES as u64) as usize];
        opened.file.read_exact_at(&mut content, offset).map_err(unavailable)?;
        Ok(content)
    }

    fn keep_alive(&self) -> Result<(), NodeError> {
        // No path begins with a slash.
        self.find(SegmentFilter::prefix("/"), None).wait().map(drop).map_err(unavailable)
    }
}
