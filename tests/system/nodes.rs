//! Runs clusters in one process for the tests of this folder.

use std::fs;
use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;

use ringway::config::NodeConfig;
use ringway::engine::{
    BackupOptions, Backups, BootstrapError, Builder, ChangeOptions, Committed, Durability, Engine,
    NewSegment, Shard, Tail, TailOptions,
};
use ringway::ids::{ClusterId, NodeId, ShardId};
use ringway::limits::INLINE_FILE_BYTES_MAX;
use tempfile::TempDir;

use support::ports;
use support::wait::{PATIENCE, until, until_some};

pub const SECRET: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";
pub const CLUSTER: ClusterId = ClusterId([7; 16]);

/// Size of the smallest file that is fetched from a source. Smaller files travel in the log.
pub const FETCHED_BYTES: usize = INLINE_FILE_BYTES_MAX as usize + 1;

/// Nodes with their roots in one temporary directory. A stopped node has no engine.
pub struct Nodes {
    dir: TempDir,
    addresses: Vec<SocketAddr>,
    /// Number of nodes that found the cluster. The others are added later.
    first: usize,
    shards: u32,
    engines: Vec<Option<Engine>>,
}

impl Nodes {
    /// Starts a cluster of `count` nodes with one shard.
    pub fn new(count: usize) -> Self {
        Self::with_shards(count, 1)
    }

    pub fn with_shards(count: usize, shards: u32) -> Self {
        let mut nodes = Self::unfounded(count, shards);
        for node in 1..=count {
            nodes.open(node);
        }
        nodes.found();
        nodes
    }

    /// Starts a cluster of the first `first` of `count` nodes. The others do not run yet. Each of them knows the
    /// members before it.
    pub fn with_more(first: usize, count: usize, shards: u32) -> Self {
        let mut nodes = Self { first, ..Self::unfounded(count, shards) };
        (1..=first).for_each(|node| drop(nodes.open(node).clone()));
        nodes.found();
        nodes
    }

    /// Prepares nodes without starting any.
    pub fn unfounded(count: usize, shards: u32) -> Self {
        Self {
            dir: tempfile::tempdir().expect("a directory"),
            addresses: ports::addresses(count),
            first: count,
            shards,
            engines: (0..count).map(|_| None).collect(),
        }
    }

    /// Founds the cluster from node 1, and waits until all running nodes know its final level.
    ///
    /// A bootstrap answers before the level has risen. Small files are fetched until then, and travel in the log
    /// afterwards. Without this wait, the speed of the machine would choose what a test sees.
    pub fn found(&self) {
        match self.engine(1).bootstrap_within(PATIENCE).wait() {
            Ok(()) | Err(BootstrapError::AlreadyFounded) => {}
            Err(error) => panic!("{error}"),
        }
        let is_raised = |engine: &Engine| engine.level().wait().is_ok_and(|of| of.level == of.supported);
        until("all know the cluster's level", || self.engines.iter().flatten().all(is_raised));
    }

    pub fn builder(&self, node: usize) -> Builder {
        if self.engines[node - 1].is_none() {
            ports::until_free(self.address(node));
        }
        let mut builder =
            Engine::builder().cluster(CLUSTER).root(self.root(node)).shards(self.shards).secret(SECRET);
        for (number, address) in (1..).zip(&self.addresses[..self.first.max(node)]) {
            builder = builder.member(NodeId(number), *address);
        }
        builder.node(NodeId(node as u64), self.addresses[node - 1])
    }

    /// Returns the configuration that `open` gives to a node.
    pub fn config(&self, node: usize) -> NodeConfig {
        let members = (1..).zip(&self.addresses[..self.first.max(node)]);
        NodeConfig {
            cluster: CLUSTER,
            node: NodeId(node as u64),
            root: self.root(node),
            listen: self.address(node),
            members: members.map(|(number, address)| (NodeId(number), *address)).collect(),
            shards: self.shards,
            segments: Default::default(),
            cores: Default::default(),
            raft: Default::default(),
            transfer: Default::default(),
            digest: Default::default(),
        }
    }

    pub fn open(&mut self, node: usize) -> &Engine {
        self.open_as(node, |builder| builder)
    }

    /// Opens a node with a changed configuration.
    pub fn open_as(&mut self, node: usize, change: impl FnOnce(Builder) -> Builder) -> &Engine {
        let engine = change(self.builder(node)).open();
        self.engines[node - 1].insert(engine.unwrap_or_else(|error| panic!("node {node}: {error}")))
    }

    pub fn stop(&mut self, node: usize) {
        self.engines[node - 1].take().expect("it runs").shut_down();
        ports::until_free(self.address(node));
    }

    pub fn engine(&self, node: usize) -> &Engine {
        self.engines[node - 1].as_ref().expect("it runs")
    }

    /// Returns shard 0 of a node.
    pub fn shard(&self, node: usize) -> Shard {
        self.engine(node).shard(ShardId(0)).expect("there is one")
    }

    pub fn address(&self, node: usize) -> SocketAddr {
        self.addresses[node - 1]
    }

    pub fn root(&self, node: usize) -> std::path::PathBuf {
        self.dir.path().join(format!("node-{node}"))
    }

    /// Waits until shard 0 has a leader, and returns that node.
    pub fn leader(&self) -> usize {
        let leader = until_some("a leader", || {
            self.engines.iter().flatten().find_map(|engine| {
                let status = engine.status().wait().expect("it runs");
                status
                    .groups
                    .iter()
                    .find(|group| group.role == "leader" && group.group == 1)
                    .map(|_| status.node)
            })
        });
        usize::try_from(leader).expect("a few")
    }
}

/// Writer of a growing file, as an engine.
pub struct Appender {
    pub tail: Tail,
    file: fs::File,
}

impl Appender {
    /// Opens a growing file, and appends to it.
    #[track_caller]
    pub fn with(shard: &Shard, path: &str, bytes: &[u8]) -> Self {
        let tail = shard.open_tail(path, TailOptions::default().within(PATIENCE)).wait().expect("a quorum");
        let file = fs::File::options().append(true).open(shard.directory().join(path)).expect("its file");
        let mut appender = Self { tail, file };
        appender.append(bytes);
        appender
    }

    /// Appends bytes, and waits until a majority has them.
    #[track_caller]
    pub fn append(&mut self, bytes: &[u8]) {
        self.file.write_all(bytes).expect("written");
        self.tail.advance(self.file.metadata().expect("there").len());
        self.tail.wait_majority(PATIENCE).wait().expect("acknowledged");
    }

    /// Empties the file.
    pub fn cut(&mut self) {
        self.file.set_len(0).expect("cut");
        self.tail.cut(0).wait().expect("it writes");
    }
}

/// Makes a backup with one growing file, `wal`, in its only shard.
pub fn back_up_growing(dir: &Path, bytes: &[u8]) {
    let nodes = Nodes::new(1);
    Appender::with(&nodes.shard(1), "wal", bytes);
    Backups::create(dir, nodes.engine(1), &BackupOptions::default()).expect("a complete backup");
}

/// Writes a sealed file to a shard's directory as engines do: under another name first, then by rename.
pub fn seal(shard: &Shard, path: &str, content: &[u8]) {
    seal_in(shard.directory(), path, content);
}

pub fn seal_in(directory: &Path, path: &str, content: &[u8]) {
    let (target, new) = (directory.join(path), directory.join(format!("{path}.new")));
    fs::create_dir_all(target.parent().expect("below the directory")).expect("made");
    fs::write(&new, content).expect("written");
    fs::rename(new, target).expect("renamed");
}

/// Seals a file and registers it.
pub fn register(shard: &Shard, path: &str, content: &[u8]) -> Committed {
    seal(shard, path, content);
    shard.register(NewSegment::at(path), patient(Durability::Committed)).wait().expect("it is committed")
}

pub fn patient(durability: Durability) -> ChangeOptions {
    ChangeOptions::durable(durability).within(PATIENCE)
}
