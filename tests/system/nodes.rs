//! Writes files as an engine does, for the tests whose clusters run in this process.

use std::fs;
use std::io::Write;
use std::path::Path;

use ringway::admin::access::Access;
use ringway::admin::backup::{BackupOptions, Backups};
use ringway::limits::INLINE_FILE_BYTES_MAX;
use ringway::testing::TestCluster;
use ringway::{ChangeOptions, ClusterId, Committed, Durability, NewSegment, Shard, Tail, TailOptions};

use crate::calls::ShortCalls;
use support::wait::PATIENCE;

pub const SECRET: &str = TestCluster::SECRET;
pub const CLUSTER: ClusterId = TestCluster::ID;

/// Size of the smallest file that is fetched from a source. Smaller files travel in the log.
pub const FETCHED_BYTES: usize = INLINE_FILE_BYTES_MAX as usize + 1;

/// Returns the access of the clusters, for the calls that need no running node.
pub fn access() -> Access {
    Access::new(SECRET, None).expect("a valid secret")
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
    let nodes = TestCluster::new(1);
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

/// Returns the number of bytes that a node has fetched for its first shard.
pub fn fetched(nodes: &TestCluster, node: usize) -> u64 {
    nodes.engine(node).status().wait().expect("it runs").shards[0].bytes_fetched
}

/// Asks the leader whether the manifest has a path.
pub fn is_registered(shard: &Shard, path: &str) -> bool {
    shard.are_registered(vec![path.to_owned()], PATIENCE).wait().expect("a leader answers")[0]
}

/// Returns the first thousand paths of a node's manifest.
pub fn paths(shard: &Shard) -> Vec<String> {
    let page = shard.segments(None, 1000).wait().expect("a page");
    page.segments.into_iter().map(|segment| segment.path).collect()
}
