//! Runs the clusters that `scripts/released-cluster.py` has stored, as processes with their unchanged configurations.
//!
//! Each has five nodes and two shards, and was killed with unequal logs. The release's reports are beside its roots.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::ops::Deref;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde_json::Value;

use super::make::content;
use super::unpacked::Unpacked;
use crate::cluster::asked::Asked;
use support::binary::{Running, appending, chmod, files, json, ringway, write};
use support::ports;
use support::wait::{PATIENCE, until_or_tell};

/// Level of a stored cluster, and its archive.
pub type Fixture = (u8, &'static [u8]);

/// Clusters of the releases whose roots are lifted.
pub const LIFTED: [Fixture; 4] = [
    (1, include_bytes!("roots/1/killed.roots")),
    (8, include_bytes!("roots/8/killed.roots")),
    (13, include_bytes!("roots/13/killed.roots")),
    (15, include_bytes!("roots/15/killed.roots")),
];
/// Cluster of the last release.
pub const LAST: Fixture = (19, include_bytes!("roots/19/killed.roots"));
/// Cluster that the last release has run at an older level. The writer has promised level 19, and no other node has.
pub const ONE_PROMISED: Fixture = (8, include_bytes!("roots/8/raising.roots"));
/// Such a cluster in which every node has promised level 19. No log has the entry that raises the level.
pub const ALL_PROMISED: Fixture = (15, include_bytes!("roots/15/raising.roots"));
/// Cluster whose second shard is an engine's directory on the writer. The deletion of its folder `data` is held.
pub const HOLDING: Fixture = (13, include_bytes!("roots/13/holding.roots"));

pub const NODES: [u64; 5] = [1, 2, 3, 4, 5];
pub const SHARDS: [usize; 2] = [0, 1];
/// Path of the last entry in the writer's log, which no other node has. The next leader decides about it.
pub const UNCOMMITTED: &str = "uncommitted";

/// Fields that every release reports, and that are the same on every node.
const SEGMENT_FIELDS: [&str; 8] =
    ["segment", "path", "bytes", "root", "sha256", "origin", "version", "labels"];
const LEASE_FIELDS: [&str; 7] =
    ["lease", "mode", "holder", "epoch", "silence_millis", "cool_down_millis", "hand_over_millis"];

/// Stored cluster on this disk, with those of its nodes that run.
pub struct Killed {
    // The processes end before their folder and their addresses are given up.
    processes: BTreeMap<u64, Running>,
    asked: Asked,
    scene: Unpacked,
    reported: Value,
    /// Segments that each shard has to have.
    segments: [Vec<Value>; 2],
    pub level: u8,
    /// Node that holds both shards and the writer lease, if the release has leases.
    pub writer: u64,
    /// Holder of the first shard that was killed before the later changes.
    pub lagging: u64,
}

impl Deref for Killed {
    type Target = Asked;

    fn deref(&self) -> &Asked {
        &self.asked
    }
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Returns some fields of each object of a list.
fn picked(objects: &Value, fields: &[&str]) -> Vec<Value> {
    let pick = |object: &Value| fields.iter().map(|field| (*field, object[*field].clone())).collect();
    list(objects).iter().map(pick).collect()
}

fn committed(segments: &Value) -> Vec<Value> {
    picked(segments, &SEGMENT_FIELDS).into_iter().filter(|segment| segment["path"] != UNCOMMITTED).collect()
}

fn address(level: u8, node: u64, port: u16) -> SocketAddr {
    SocketAddr::from(([127, 82, 100 + level, u8::try_from(node).expect("a few")], port))
}

impl Killed {
    /// Unpacks a cluster, and starts no node.
    pub fn new((level, packed): Fixture) -> Self {
        println!("the cluster of level {level}");
        let scene = Unpacked::new(packed, 100 + level);
        let secret = scene.path().join("secret");
        chmod(&secret, 0o600);
        let admin = NODES.map(|node| address(level, node, 7401)).to_vec();
        let reported: Value = serde_json::from_str(&scene.noted("expected.json")).expect("JSON");
        Self {
            processes: BTreeMap::new(),
            asked: Asked::new(scene.path(), secret, admin, Vec::new()),
            segments: SHARDS.map(|shard| committed(&reported["segments"][shard])),
            writer: reported["writer"].as_u64().expect("a node"),
            lagging: reported["lagging"].as_u64().expect("a node"),
            level,
            reported,
            scene,
        }
    }

    /// Starts those of these nodes that do not run.
    pub fn start(&mut self, nodes: impl IntoIterator<Item = u64>) {
        for node in nodes {
            if !self.processes.contains_key(&node) {
                self.start_with(node, |_| ());
            }
        }
    }

    /// Starts a node with a changed command.
    pub fn start_with(&mut self, node: u64, change: impl FnOnce(&mut Command)) {
        [7400, 7401].into_iter().for_each(|port| ports::until_free(address(self.level, node, port)));
        let mut command = ringway();
        command.args(["node", "-v", "--config"]).arg(self.config(node));
        command.stdout(Stdio::null()).stderr(appending(self.root.join(format!("node-{node}/log"))));
        change(&mut command);
        let before = self.processes.insert(node, Running::spawn(&mut command));
        assert!(before.is_none(), "node {node} runs already");
    }

    /// Kills those of these nodes that run, at one moment.
    pub fn kill(&mut self, nodes: impl IntoIterator<Item = u64>) {
        let killed: Vec<Running> =
            nodes.into_iter().filter_map(|node| self.processes.remove(&node)).collect();
        killed.iter().for_each(|process| process.signal(libc::SIGKILL));
    }

    /// Registers a file of the first shard at the writer. `version` is 1 for a new path.
    #[track_caller]
    pub fn put(&self, path: &str, version: u32) {
        let (new, target) = (self.root.join("new"), self.directory(self.writer, 0).join(path));
        write(&self.root, "new", &content(&format!("{path} {version}"), 20_000));
        fs::rename(new, target).expect("renamed");
        let timeout = PATIENCE.as_secs().to_string();
        let update = (version > 1).then_some("--update");
        let words = Vec::from_iter(["register", "--timeout", &timeout, path].into_iter().chain(update));
        self.told(self.writer, &words);
    }

    /// Expects the writer's present segments from now on.
    #[track_caller]
    pub fn expect_present_segments(&mut self) {
        self.segments = SHARDS.map(|shard| {
            self.wait_some("the writer lists its segments", |_| self.listed(self.writer, shard))
        });
    }

    pub fn listen(&self, node: u64) -> SocketAddr {
        address(self.level, node, 7400)
    }

    pub fn data_root(&self, node: u64) -> PathBuf {
        self.scene.path().join(format!("node-{node}/root"))
    }

    pub fn directory(&self, node: u64, shard: usize) -> PathBuf {
        self.data_root(node).join(format!("shard-{shard:04}/segments"))
    }

    /// Returns the level that a root has promised (docs/internals/formats.md, 10).
    pub fn promise(&self, node: u64) -> u8 {
        fs::read(self.data_root(node).join("identity")).expect("readable")[8]
    }

    /// Returns the files that a shard has to have, with their contents.
    pub fn expected_files(&self, shard: usize) -> BTreeMap<String, Vec<u8>> {
        let file = |segment: &Value| {
            let path = segment["path"].as_str().expect("a path");
            let bytes = usize::try_from(segment["bytes"].as_u64().expect("a size")).expect("small");
            (path.to_owned(), content(&format!("{path} {}", segment["version"]), bytes))
        };
        self.segments[shard].iter().map(file).collect()
    }

    /// Waits until every node that runs is ready, and knows that the cluster has this level.
    #[track_caller]
    pub fn until_ready_at(&self, level: u8) {
        let has_level = |node| self.status(node).is_some_and(|status| status["level"]["level"] == level);
        self.wait(&format!("the nodes are ready at level {level}"), |_| {
            self.processes.keys().all(|node| has_level(*node) && self.is_ready(*node))
        });
    }

    /// Waits until every holder that runs lists the expected segments, and has their files. Copies may move meanwhile.
    #[track_caller]
    pub fn until_whole(&self) {
        let logs =
            || self.processes.keys().map(|node| format!("node {node}:\n{}", self.log(*node))).collect();
        let seen = || [self.lack().unwrap_or_default(), logs()].join("\n");
        until_or_tell("every holder has every file", || self.lack().is_none(), seen);
    }

    /// Checks that the leases and the priorities are those that the release has reported.
    #[track_caller]
    pub fn has_leases(&self) {
        let Some(leases) = self.reported.get("leases") else { return };
        let cluster = self.wait_some("a node shows the cluster", |_| self.report(self.any(), &["cluster"]));
        assert_eq!(picked(&cluster["leases"], &LEASE_FIELDS), picked(leases, &LEASE_FIELDS));
        let priorities = list(&cluster["members"]).iter().map(|member| member["priority"].clone());
        assert_eq!(Value::from_iter(priorities), self.reported["priorities"]);
    }

    /// Checks that each shard is on the nodes that the release has reported, and that no copy moves.
    #[track_caller]
    pub fn has_placement(&self) {
        let holders = self.wait_some("a node shows the shards", |_| self.holders());
        assert_eq!(Value::from(holders), self.reported["holders"]);
    }

    fn any(&self) -> u64 {
        *self.processes.keys().next().expect("a node runs")
    }

    fn report(&self, node: u64, words: &[&str]) -> Option<Value> {
        let output = self.run_json(node, words);
        output.status.success().then(|| json(&output))
    }

    fn listed(&self, node: u64, shard: usize) -> Option<Vec<Value>> {
        Some(committed(&self.report(node, &["segments", "--shard", &shard.to_string()])?["segments"]))
    }

    /// Returns the nodes that have, get or give up a copy, for each shard.
    fn holders(&self) -> Option<Vec<Vec<u64>>> {
        let nodes = |shard: &Value| {
            let mut nodes =
                Vec::from_iter(list(&shard["replicas"]).iter().filter_map(|it| it["node"].as_u64()));
            nodes.sort_unstable();
            nodes
        };
        Some(list(&self.report(self.any(), &["cluster", "shards"])?["shards"]).iter().map(nodes).collect())
    }

    /// Describes the first difference between a holder that runs and the expected segments.
    fn lack(&self) -> Option<String> {
        let Some(holders) = self.holders() else { return Some("no node shows the shards".to_owned()) };
        for shard in SHARDS {
            let running =
                Vec::from_iter(holders[shard].iter().filter(|node| self.processes.contains_key(node)));
            if running.is_empty() {
                return Some(format!("no holder of shard {shard} runs: {holders:?}"));
            }
            if let Some(lack) = running.into_iter().find_map(|node| self.lack_of(*node, shard)) {
                return Some(lack);
            }
        }
        None
    }

    fn lack_of(&self, node: u64, shard: usize) -> Option<String> {
        let listed = self.listed(node, shard);
        if listed.as_ref() != Some(&self.segments[shard]) {
            return Some(format!("node {node} lists {listed:?}, and not {:?}", self.segments[shard]));
        }
        let expected = self.expected_files(shard);
        let mut found = files(&self.directory(node, shard));
        // A deleted file stays on the node that has registered it.
        found.retain(|path, _| path != UNCOMMITTED && (node != self.writer || expected.contains_key(path)));
        (found != expected)
            .then(|| format!("shard {shard} of node {node} has other files: {:?}", found.keys()))
    }
}
