//! Reads a node for a backup through its admin endpoint. The node passes requests on for shards that others hold.

use ringway::admin::backup::{BackupSource, HeldShard, NodeError, SourceCluster, SourceFile, SourceVersion};
use ringway::{LogIndex, ShardId, TailBytes, TailPlace};

use crate::cli::client::args::WriteArgs;
use crate::cli::client::endpoint::{Endpoint, RequestError, cluster_client};
use crate::cli::process::exit::Failure;
use crate::daemon::{BackupBody, ContentBody, StatusReport, TailBody, ViewBody, ViewPage, ViewRow, routes};

/// Time in which bytes become readable that the node has. A sealed file has to land first.
const FOLLOW_MILLIS: u64 = 2000;

/// Node to copy from.
pub(super) struct Source {
    endpoint: Endpoint,
}

/// View that the node holds.
struct HeldView<'a> {
    source: &'a Source,
    shard: u32,
    view: String,
    /// Last path of the view. The page after it is empty.
    last: Option<String>,
}

impl Source {
    pub(super) fn new(node: &WriteArgs) -> Result<Self, Failure> {
        Ok(Self { endpoint: cluster_client(node)? })
    }

    fn page(&self, body: &ViewBody) -> Result<ViewPage, RequestError> {
        self.endpoint.retry::<routes::View>(body)
    }
}

impl BackupSource for Source {
    fn describe(&self) -> Result<SourceCluster, NodeError> {
        let StatusReport { status, founding, .. } = self.endpoint.get::<routes::Status>()?;
        let placed = self.endpoint.get::<routes::Placement>()?;
        let shards = match placed.shards.is_empty() {
            true => self.endpoint.shards()?.into_iter().map(ShardId).collect(),
            false => placed.shards.iter().map(|shard| ShardId(shard.shard)).collect(),
        };
        Ok(SourceCluster::new(status, founding, shards)
            .with_settings(&self.endpoint.get::<routes::Cluster>()?, &placed))
    }

    fn hold(
        &self,
        shard: ShardId,
        stale: bool,
    ) -> Result<(SourceVersion, Box<dyn HeldShard + '_>), NodeError> {
        let ViewPage { view, index, mut segments, mut next, growing, growing_ends } =
            self.page(&ViewBody { shard: shard.0, view: None, after: None, stale, last: false })?;
        while next.is_some() {
            let page = self.page(&ViewBody {
                shard: shard.0,
                view: Some(view.clone()),
                after: next,
                stale,
                last: false,
            })?;
            segments.extend(page.segments);
            next = page.next;
        }
        let last = segments.last().map(|row| row.path.clone());
        let mut version = SourceVersion::default();
        (version.index, version.growing) = (LogIndex(index), growing.unwrap_or_default());
        version.growing_ends = growing_ends;
        version.files = segments.into_iter().map(file_of).collect::<Result<_, _>>()?;
        Ok((version, Box::new(HeldView { source: self, shard: shard.0, view, last })))
    }

    fn follow(&self, shard: ShardId, path: &str, place: TailPlace) -> Result<TailBytes, NodeError> {
        let path = path.to_owned();
        let place = Some(place.to_string());
        // The view has fixed the content.
        let body =
            TailBody { shard: shard.0, path, place, reader: None, wait_millis: FOLLOW_MILLIS, stale: true };
        let answer = self.endpoint.retry::<routes::Tail>(&body)?;
        // The answer to a gap has no bytes.
        let mut found = TailBytes::default();
        found.place = answer
            .head
            .place
            .parse()
            .map_err(|_| NodeError::Refused("the node's answer has no place".to_owned()))?;
        found.bytes = answer.bytes;
        Ok(found)
    }

    fn record_complete(&self, backup: &str) -> Result<(), NodeError> {
        match self.endpoint.retry::<routes::RecordBackup>(&BackupBody { backup: backup.to_owned() }) {
            Err(error) if error.is_not_found() => {
                Err(NodeError::Refused("it runs an older version".to_owned()))
            }
            recorded => Ok(recorded.map(drop)?),
        }
    }
}

fn file_of(row: ViewRow) -> Result<SourceFile, NodeError> {
    let (Ok(id), Ok(root)) = (row.segment.parse(), row.root.parse()) else {
        return Err(NodeError::Refused(format!(
            "the node lists {:?} without a valid id and digest",
            row.path
        )));
    };
    let mut file = SourceFile::new(id, row.path, row.bytes, root);
    (file.tier, file.labels, file.put_at, file.absent) = (row.tier, row.labels, row.put_at, row.absent);
    Ok(file)
}

impl HeldShard for HeldView<'_> {
    fn chunk(&self, file: &SourceFile, chunk: u32) -> Result<Vec<u8>, NodeError> {
        self.content(file, chunk, &[])
    }

    fn small_files(&self, files: &[&SourceFile]) -> Result<Vec<u8>, NodeError> {
        files.split_first().map_or(Ok(Vec::new()), |(first, further)| self.content(first, 0, further))
    }

    fn keep_alive(&self) -> Result<(), NodeError> {
        Ok(self.source.page(&self.after_last(false)).map(drop)?)
    }
}

/// The node would keep deleted files for another minute.
impl Drop for HeldView<'_> {
    fn drop(&mut self) {
        let _ends_by_itself = self.source.endpoint.call::<routes::View>(&self.after_last(true));
    }
}

impl HeldView<'_> {
    /// Returns a chunk of a file, followed by some of the further files.
    fn content(&self, file: &SourceFile, chunk: u32, further: &[&SourceFile]) -> Result<Vec<u8>, NodeError> {
        let body = ContentBody {
            shard: self.shard,
            segment: file.id.to_string(),
            chunk,
            view: Some(self.view.clone()),
            further: further.iter().map(|file| file.id.to_string()).collect(),
        };
        Ok(self.source.endpoint.retry::<routes::Content>(&body)?.bytes)
    }

    /// Returns the request for the empty page after the last path.
    fn after_last(&self, last: bool) -> ViewBody {
        let view = Some(self.view.clone());
        let after = self.last.clone();
        ViewBody { shard: self.shard, view, after, stale: false, last }
    }
}
