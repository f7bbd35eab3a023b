//! Node that a backup reads: an engine in this process, or the admin endpoint of another process.

use std::os::unix::fs::FileExt;

use super::error::NodeError;
use super::latest::record_backup;
use super::settings::Settings;
use crate::base::ids::{Digest, LogIndex, Nanos, SegmentId, ShardId};
use crate::base::limits::CHUNK_BYTES;
use crate::handles::engine::Engine;
use crate::handles::view::{View, append_segments};
use crate::shard::types::duties::ClusterReport;
use crate::shard::types::lookup::SegmentFilter;
use crate::shard::types::placement::PlacementReport;
use crate::shard::types::status::NodeStatus;
use crate::shard::types::tail::{GrowingEnd, TailBytes};
use crate::state::growing_rules::TailPlace;
use crate::uring::block_on;

/// Time in which bytes become readable that the node has. A sealed file has to land first.
pub(super) const FOLLOW_TIME: Nanos = Nanos::from_secs(2);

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

    /// Returns the bytes of a growing file after a place, as [`Follower::next`](crate::Follower::next)
    /// does. Only a source whose versions have [`growing_ends`](SourceVersion::growing_ends) is asked.
    ///
    /// # Errors
    /// The node cannot read the file, or the file no longer has the bytes before the place.
    fn follow(&self, shard: ShardId, path: &str, place: TailPlace) -> Result<TailBytes, NodeError> {
        let _unused = (shard, path, place);
        Err(NodeError::Refused("the source reads no growing files".to_owned()))
    }

    /// Tells the node that the named backup has ended, with all shards complete. Its metrics then have its age.
    ///
    /// # Errors
    /// The node cannot record that. The backup succeeds all the same.
    fn record_complete(&self, _backup: &str) -> Result<(), NodeError> {
        Ok(())
    }
}

/// Version of a shard whose files stay while this value exists.
pub trait HeldShard: Send + Sync {
    /// Returns a chunk of a file. All chunks but the last one have 1 MiB. The caller verifies the content.
    ///
    /// # Errors
    /// The node cannot serve the file.
    fn chunk(&self, file: &SourceFile, chunk: u32) -> Result<Vec<u8>, NodeError>;

    /// Returns the contents of files of one chunk each, one after the other. The answer has the first file, and may end
    /// after any file. The caller verifies the contents.
    ///
    /// # Errors
    /// The node cannot serve the first file.
    #[doc(hidden)]
    fn small_files(&self, files: &[&SourceFile]) -> Result<Vec<u8>, NodeError> {
        files.first().map_or(Ok(Vec::new()), |first| self.chunk(first, 0))
    }

    /// Tells the node that the version is still needed.
    ///
    /// # Errors
    /// The node no longer holds the version.
    fn keep_alive(&self) -> Result<(), NodeError>;

    /// Tells the node that another version takes the place of this one.
    fn release(&self) {}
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
    pub(super) settings: Option<Settings>,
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
    /// Ends up to which the growing files are backed up. A file without an end is left out.
    pub growing_ends: Vec<GrowingEnd>,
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
    /// Time of the put in nanoseconds since 1970, if the file is an object.
    pub put_at: Option<u64>,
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
        Self { cluster: status.cluster, founding, incarnations, shards, settings: None }
    }

    /// Lets the backup record the leases and the pins that these reports have.
    #[must_use]
    pub fn with_settings(self, cluster: &ClusterReport, placement: &PlacementReport) -> Self {
        Self { settings: Some(Settings::new(cluster, placement)), ..self }
    }
}

impl SourceFile {
    /// Returns a file that the node has, without labels and in tier 0.
    #[must_use]
    pub fn new(id: SegmentId, path: String, bytes: u64, root: Digest) -> Self {
        Self { id, path, bytes, root, tier: 0, labels: Vec::new(), put_at: None, absent: None }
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
        let founding = self.admin().founding().wait().map_err(unreachable)?.map(|id| id.to_string());
        let cluster = self.admin().cluster().wait();
        let placement = self.admin().placement().wait();
        let source = SourceCluster::new(status, founding, self.shards().map(|shard| shard.id()).collect());
        Ok(source.with_settings(&cluster.map_err(unreachable)?, &placement.map_err(unreachable)?))
    }

    fn hold(
        &self,
        shard: ShardId,
        stale: bool,
    ) -> Result<(SourceVersion, Box<dyn HeldShard + '_>), NodeError> {
        let shard = self.shard(shard).map_err(|error| NodeError::Refused(error.to_string()))?;
        let (view, growing_ends) = shard.view_for_backup(stale).map_err(unavailable)?;
        let growing = view.growing().to_vec();
        let mut files = Vec::new();
        let mut after = None;
        loop {
            let page = view.find(SegmentFilter::All, after).wait().map_err(unavailable)?;
            files.extend(page.segments.into_iter().map(|found| SourceFile {
                put_at: found.put_at(),
                tier: found.tier,
                labels: found.labels,
                absent: view.absent_reason(&found.path),
                ..SourceFile::new(found.id, found.path, found.bytes, found.root)
            }));
            after = page.next;
            if after.is_none() {
                let version = SourceVersion { index: view.index(), files, growing, growing_ends };
                return Ok((version, Box::new(view)));
            }
        }
    }

    fn follow(&self, shard: ShardId, path: &str, place: TailPlace) -> Result<TailBytes, NodeError> {
        let mut follower = self.shard(shard).map_err(unavailable)?.follow_tail(path).from(place);
        block_on(follower.next(FOLLOW_TIME)).map_err(unavailable)
    }

    fn record_complete(&self, backup: &str) -> Result<(), NodeError> {
        record_backup(self, backup).map_err(unavailable)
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

    #[doc(hidden)]
    fn small_files(&self, files: &[&SourceFile]) -> Result<Vec<u8>, NodeError> {
        let Some((first, further)) = files.split_first() else { return Ok(Vec::new()) };
        let mut content = self.chunk(first, 0)?;
        append_segments(self, further.iter().map(|file| file.id).collect(), &mut content);
        Ok(content)
    }

    fn keep_alive(&self) -> Result<(), NodeError> {
        // No path begins with a slash.
        self.find(SegmentFilter::prefix("/"), None).wait().map(drop).map_err(unavailable)
    }
}
