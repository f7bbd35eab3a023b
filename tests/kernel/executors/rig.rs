//! Directories and addresses of the nodes of a cluster, with the segments that they have to hold.

use std::fs;
use std::io::Read;
use std::net::SocketAddr;
use std::path::PathBuf;

use crate::calls::ShortCalls;
use ringway::admin::config::CoreConfig;
use ringway::admin::members::BootstrapError;
use ringway::internal::BOOTSTRAP_TIMEOUT;
use ringway::{
    Builder, ChangeOptions, ClusterId, Committed, Durability, Engine, LogIndex, NewSegment, NodeId,
    SegmentRef, Shard, block_on,
};
use support::binary::content;
use support::ports;
use support::wait::PATIENCE;
use tempfile::TempDir;

const SECRET: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

/// Directories and addresses of nodes. None of them runs yet.
pub struct Places {
    dir: TempDir,
    addresses: Vec<SocketAddr>,
}

impl Places {
    pub fn new(count: usize) -> Self {
        Self { dir: tempfile::tempdir().expect("a directory"), addresses: ports::addresses(count) }
    }

    pub fn root(&self, node: usize) -> PathBuf {
        self.dir.path().join(format!("node-{node}"))
    }

    /// Returns the builder of a node with two cores and two shards.
    pub fn builder(&self, node: usize) -> Builder {
        let cores = CoreConfig { count: 2, slab_buffers: 16, ..CoreConfig::default() };
        let builder =
            Engine::builder().cluster(ClusterId([7; 16])).root(self.root(node)).shards(2).secret(SECRET);
        let members = (1..).zip(&self.addresses);
        let builder = members.fold(builder.cores(cores), |builder, (number, address)| {
            builder.member(NodeId(number), *address)
        });
        builder.node(NodeId(node as u64), self.addresses[node - 1])
    }
}

/// Bootstraps the cluster on this node, unless it exists already.
pub fn found(engine: &Engine) {
    match engine.admin().bootstrap_within(BOOTSTRAP_TIMEOUT).wait() {
        Ok(()) | Err(BootstrapError::AlreadyFounded) => {}
        Err(error) => panic!("{error}"),
    }
}

/// Seals files in a shard and registers each. Returns the highest log index.
pub fn register(shard: &Shard, numbers: std::ops::Range<usize>, bytes: usize) -> LogIndex {
    let options = ChangeOptions::durable(Durability::Committed).within(PATIENCE);
    let asked = numbers.map(|number| {
        let path = format!("segment-{number:03}");
        fs::write(shard.directory().join(&path), content(number as u64, bytes)).expect("written");
        shard.register(NewSegment::at(path), options)
    });
    let committed: Vec<Committed> =
        asked.collect::<Vec<_>>().into_iter().map(|asked| asked.wait().expect("committed")).collect();
    committed.iter().map(|done| done.index).max().expect("one at least")
}

/// Waits until the shard has installed everything up to `index`, then reads the segments and compares them.
pub fn verify(shard: &Shard, index: LogIndex, numbers: std::ops::Range<usize>, bytes: usize) {
    shard.wait_installed(index, PATIENCE).wait().expect("it lands");
    for number in numbers {
        let which = SegmentRef::Path(format!("segment-{number:03}"));
        let mut segment = block_on(shard.open_file(which)).expect("here");
        let mut found = Vec::new();
        segment.file.read_to_end(&mut found).expect("read");
        assert!(found == content(number as u64, bytes), "segment {number} of shard {}", shard.id());
    }
}
