//! Layout of a cluster's root: the secret, and the directory, configuration and addresses of each node.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use crate::cli::process::exit::{Exit, Failure};
use crate::daemon::{self, Loaded};

/// Name of a node's configuration file in the node's root.
pub(crate) const CONFIG: &str = "node.toml";

/// Cluster of a root.
pub(super) struct Plan {
    /// Absolute path of the root.
    pub(super) root: PathBuf,
    /// File with the cluster's secret.
    pub(super) secret_file: PathBuf,
    /// Nodes of the cluster, from 1.
    pub(super) nodes: Vec<LocalNode>,
    /// Number of shards.
    pub(super) shards: u32,
    /// Number of copies in the configuration, or 0.
    pub(super) copies: u32,
    /// Whether this start created the cluster.
    pub(super) is_new: bool,
    /// Whether node 1 replicates shard 0 as cuts.
    pub(super) is_live: bool,
}

/// Files and addresses of one node.
pub(super) struct LocalNode {
    /// Number of the node.
    pub(super) node: u64,
    /// Root of the node.
    pub(super) dir: PathBuf,
    /// Configuration file of the node.
    pub(super) config: PathBuf,
    /// Address that peers connect to.
    pub(super) listen: SocketAddr,
    /// Address of the admin endpoint.
    pub(super) admin: SocketAddr,
    /// Address of the endpoint for S3.
    pub(super) s3: Option<SocketAddr>,
}

impl Plan {
    /// Reads the cluster of a root. `check` may refuse the configuration of node 1, before the others are read.
    pub(super) fn read(
        root: &Path,
        secret_file: PathBuf,
        check: impl Fn(&Loaded) -> Result<(), Failure>,
    ) -> Result<Self, Failure> {
        let load = |node: u64| -> Result<_, Failure> {
            let dir = node_dir(root, node);
            let config = dir.join(CONFIG);
            let loaded = daemon::load(&config)?;
            let none =
                || Failure::new(Exit::Config, format!("{}: there is no admin address", config.display()));
            let admin = loaded.admin.ok_or_else(none)?;
            let local = LocalNode {
                node,
                dir,
                config,
                listen: loaded.node.listen,
                admin,
                s3: loaded.s3.as_ref().map(|s3| s3.listen),
            };
            Ok((local, loaded))
        };
        let (first, loaded) = load(1)?;
        check(&loaded)?;
        let count = loaded.node.members.len();
        let shards = loaded.node.shards;
        let is_live = loaded.cuts.iter().any(|(shard, _)| *shard == 0);
        let mut nodes = vec![first];
        for node in 2..=count as u64 {
            nodes.push(load(node)?.0);
        }
        Ok(Self {
            root: root.to_owned(),
            secret_file,
            nodes,
            shards,
            copies: loaded.copies,
            is_new: false,
            is_live,
        })
    }

    /// Directory of a shard's segments on node 1.
    pub(super) fn segments(&self, shard: u32) -> PathBuf {
        self.nodes[0].segments(shard)
    }
}

impl LocalNode {
    /// Directory of a shard's segments in the node's root.
    pub(super) fn segments(&self, shard: u32) -> PathBuf {
        self.dir.join(ringway::ShardId(shard).group().folder()).join("segments")
    }
}

/// Returns the root of a node.
pub(super) fn node_dir(root: &Path, node: u64) -> PathBuf {
    root.join(format!("node-{node}"))
}
