//! Gives restored files and objects to a node on this host, through its admin endpoint.

use std::collections::BTreeMap;
use std::path::Path;

use ringway::admin::backup::{NodeError, RestoreTarget};
use ringway::admin::config::NodeConfig;
use ringway::internal::RestoredFiles;
use ringway::internal::restore::{ObjectsAnswer, ObjectsRequest};
use ringway::status::{ClusterReport, PlacementReport};
use ringway::{Digest, NewSegment, ShardId};

use crate::cli::access::secret;
use crate::cli::client::endpoint::{Endpoint, PAGE, each_segment, repeated};
use crate::cli::process::exit::Failure;
use crate::daemon::{self, ChangeBody, DutyBody, FileFacts, Loaded, TailRestoreBody, TrashListBody, routes};

/// Time limit of one registration. The answer has to come before the client gives the request up.
const WITHIN_MILLIS: u64 = 15_000;

/// Node to restore.
pub(super) struct Target {
    loaded: Loaded,
    endpoint: Endpoint,
}

impl Target {
    pub(super) fn new(config: &Path) -> Result<Self, Failure> {
        let loaded = daemon::load(config)?;
        let (_, token) = secret::read_with_token(&loaded.secret_file)?;
        Ok(Self { endpoint: Endpoint::of_node(&loaded)?.with_token(&token), loaded })
    }
}

impl RestoreTarget for Target {
    fn node_config(&self) -> &NodeConfig {
        &self.loaded.node
    }

    fn placed_shards(&self) -> Result<PlacementReport, NodeError> {
        Ok(self.endpoint.retry::<routes::Placement>(&routes::NoBody)?)
    }

    fn cluster_report(&self) -> Result<Option<ClusterReport>, NodeError> {
        Ok(Some(self.endpoint.retry::<routes::Cluster>(&routes::NoBody)?))
    }

    fn fix_bucket_shards(&self, shards: &[u32]) -> Result<Vec<u32>, NodeError> {
        let configured = self.loaded.s3.as_ref().and_then(|settings| settings.shards.clone());
        let body = DutyBody::BucketShards {
            shards: configured.unwrap_or_else(|| shards.to_vec()),
            timeout_millis: WITHIN_MILLIS,
        };
        self.endpoint.retry::<routes::ChangeDuties>(&body)?;
        Ok(self.cluster_report()?.unwrap_or_default().bucket_shards)
    }

    fn registered(&self, shard: ShardId) -> Result<BTreeMap<String, String>, NodeError> {
        let mut all = BTreeMap::new();
        let page = |after: Option<&str>| repeated(|| self.endpoint.segments(shard.0, after, PAGE));
        each_segment(page, |row| _ = all.insert(row.segment.path, row.segment.root))?;
        Ok(all)
    }

    fn growing(&self, shard: ShardId) -> Result<Vec<String>, NodeError> {
        let tails = self.endpoint.retry::<routes::Status>(&routes::NoBody)?.growing.tails;
        Ok(tails.into_iter().filter(|tail| tail.shard == shard.0).map(|tail| tail.path).collect())
    }

    fn register_restored(&self, shard: ShardId, files: Vec<NewSegment>) -> Result<(), NodeError> {
        let facts = |file: &NewSegment| FileFacts {
            sha256: file.flat.map(|digest| digest.to_string()),
            tier: file.tier,
            labels: file.labels.clone(),
        };
        let paths = files.iter().map(|file| file.path.clone()).collect();
        let mut body = ChangeBody::new(shard.0, "register", paths, WITHIN_MILLIS);
        body.facts = files.iter().map(facts).collect();
        Ok(self.endpoint.retry::<routes::Change>(&body).map(drop)?)
    }

    fn takes_objects(&self) -> bool {
        true
    }

    fn restore_objects(&self, request: &ObjectsRequest) -> Result<ObjectsAnswer, NodeError> {
        match self.endpoint.patient().retry::<routes::RestoreObjects>(&routes::ObjectsBody(request.clone())) {
            // A node of the last release lacks the route.
            Err(error) if error.is_not_found() => Err(NodeError::Refused(
                "this node runs an older version; restore with the program of that version, or upgrade the node"
                    .to_owned(),
            )),
            answer => Ok(answer?),
        }
    }

    fn wait_for_majority(&self, shard: ShardId, paths: Vec<String>) -> Result<(), NodeError> {
        let files = RestoredFiles { shard: shard.0, objects: Vec::new(), registered: paths };
        Ok(self.endpoint.patient().retry::<routes::Restored>(&files).map(drop)?)
    }

    fn watchers(&self, shard: ShardId) -> Vec<u64> {
        let body = TrashListBody { shard: shard.0, after: None, skipped: Vec::new() };
        self.endpoint.call::<routes::Trash>(&body).map(|page| page.watched_by).unwrap_or_default()
    }

    fn reopen_restored(
        &self,
        shard: ShardId,
        path: &str,
        bytes: u64,
        root: Digest,
    ) -> Result<bool, NodeError> {
        let body = TailRestoreBody { shard: shard.0, path: path.to_owned(), bytes, root: root.to_string() };
        Ok(self.endpoint.retry::<routes::RestoreTail>(&body)?.restored)
    }
}
