//! Nodes of a test, their starts and their faults.

use std::net::SocketAddr;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, fs, io, thread};

use tempfile::TempDir;

use super::faulty_ring::Faults;
use super::port::Port;
use crate::base::config::{CoreConfig, NodeConfig};
use crate::base::ids::{ClusterId, NodeId, ShardId};
use crate::base::limits::NODES_MAX;
use crate::embed::builder::Builder;
use crate::handles::engine::Engine;
use crate::handles::shard::Shard;
use crate::shard::types::error::BootstrapError;
use crate::shard::types::status::{MemberStatus, NodeStatus};
use crate::store::segment::TrashRules;
use crate::uring::Reserve;

/// Time after which a wait counts as a hang.
const PATIENCE: Duration = Duration::from_secs(120);
/// Interval between two looks at a condition.
const LOOK: Duration = Duration::from_millis(5);
/// Buffers of a node, of 1 MiB each.
const SLAB_BUFFERS: u16 = 8;

/// Cluster of real nodes in this process. The nodes count from 1. Dropping the value ends them and removes their files.
///
/// ```
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let mut cluster = ringway::testing::TestCluster::new(3);
/// cluster.shard(1).put("greeting", "hello").wait()?;
/// cluster.wipe(1);
/// let object = cluster.shard(2).get("greeting").wait()?;
/// assert_eq!(object.read(..).wait()?, b"hello");
/// cluster.restart(1);
/// # Ok(())
/// # }
/// ```
///
/// The methods block until they are done. An asynchronous test may call them too, because the nodes have threads of
/// their own.
///
/// # Panics
/// Each method panics if it fails, if it waits for two minutes, or if there is no node with the given number.
pub struct TestCluster {
    nodes: Vec<Node>,
    /// Settings that all nodes share.
    common: Builder,
    /// Number of nodes that found the cluster.
    founders: usize,
    dir: TempDir,
}

struct Node {
    /// Handle of the node while it runs.
    engine: Option<Engine>,
    /// Settings of the node's last start.
    opened_as: Option<Builder>,
    faults: Arc<Faults>,
    port: Port,
}

impl TestCluster {
    /// Id of every test cluster.
    pub const ID: ClusterId = ClusterId([7; 16]);
    /// Secret of every test cluster.
    pub const SECRET: &'static str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

    /// Starts a cluster with one shard. The cluster is founded, has the newest level, and is ready.
    #[must_use]
    pub fn new(count: usize) -> Self {
        Self::with(count, |builder| builder)
    }

    /// Starts a cluster like [`new`](Self::new), with other settings for all nodes.
    #[must_use]
    pub fn with(count: usize, change: impl FnOnce(Builder) -> Builder) -> Self {
        let mut cluster = Self::unfounded(count, 1);
        cluster.common = change(cluster.common.clone());
        for node in 1..=count {
            cluster.open(node);
        }
        cluster.found();
        cluster.wait_ready();
        cluster
    }

    /// Prepares nodes without starting any. Call [`open_as`](Self::open_as) to give each node its own settings, and
    /// then [`found`](Self::found).
    #[must_use]
    pub fn unfounded(count: usize, shards: u32) -> Self {
        assert!((1..=NODES_MAX).contains(&count), "a cluster has 1 to {NODES_MAX} nodes, not {count}");
        let cores = CoreConfig { slab_buffers: SLAB_BUFFERS, ..CoreConfig::default() };
        let common = Engine::builder().cluster(Self::ID).secret(Self::SECRET).shards(shards).cores(cores);
        // On a machine whose disk is nearly full, the trash would otherwise keep nothing and report that.
        let common = common.trash(TrashRules { free_percent: 0, ..TrashRules::default() });
        let dir = tempfile::tempdir().unwrap_or_else(|error| panic!("cannot create a directory: {error}"));
        Self { nodes: (0..count).map(|_| Node::new()).collect(), common, founders: count, dir }
    }

    /// Prepares further nodes, which do not run yet and are no members. Each of them knows the nodes before it.
    /// A single node that runs is restarted with [`Builder::never_found`], without which its cluster cannot grow.
    #[must_use]
    pub fn and_spares(mut self, count: usize) -> Self {
        if self.founders == 1 && self.node(1).engine.is_some() {
            self.common = self.common.clone().never_found();
            let first = &mut self.nodes[0];
            first.opened_as = first.opened_as.take().map(Builder::never_found);
            self.restart(1);
            self.wait_ready();
        }
        self.nodes.extend((0..count).map(|_| Node::new()));
        self
    }

    /// Founds the cluster from node 1, and waits until the running nodes know the newest level.
    pub fn found(&self) {
        match self.engine(1).admin().bootstrap_within(PATIENCE).wait() {
            Ok(()) | Err(BootstrapError::AlreadyFounded) => {}
            Err(error) => panic!("cannot found the cluster: {error}"),
        }
        let is_raised =
            |engine: &Engine| engine.admin().level().wait().is_ok_and(|of| of.level == of.supported);
        self.until("the newest level", || self.connected().all(is_raised).then_some(()));
    }

    /// Starts a node that does not run, with the settings that all nodes share.
    pub fn open(&mut self, node: usize) -> &Engine {
        self.open_as(node, |builder| builder)
    }

    /// Starts a node that does not run, with changed settings.
    pub fn open_as(&mut self, node: usize, change: impl FnOnce(Builder) -> Builder) -> &Engine {
        assert!(self.node(node).engine.is_none(), "node {node} runs already; stop it first");
        let builder = change(self.builder(node));
        let own = &mut self.nodes[node - 1];
        own.opened_as = Some(builder.clone());
        let faults = Arc::clone(&own.faults);
        let opened = builder.open_wrapped(Arc::new(move |ring| faults.wrap(ring)));
        own.engine.insert(opened.unwrap_or_else(|error| panic!("cannot open node {node}: {error}")))
    }

    /// Starts a node again with its last settings. A running node is [stopped](Self::stop) first. The node then catches
    /// up by itself. Its earlier handles stay stopped: call [`shard`](Self::shard) again.
    pub fn restart(&mut self, node: usize) {
        self.stop(node);
        let last = self.node(node).opened_as.clone();
        self.open_as(node, |builder| last.unwrap_or(builder));
    }

    /// Stops a node in good order, if it runs.
    pub fn stop(&mut self, node: usize) {
        self.end(node, |engine, _| engine.shut_down());
    }

    /// Ends a node as `kill -9` ends a process, if it runs.
    ///
    /// The node begins no further operation on its disk or its sockets. So it flushes nothing, cleans nothing up, and
    /// tells its peers nothing. Operations that have begun may complete. The peers see closed connections. Calls that
    /// wait at the node fail, although their changes may have been committed.
    ///
    /// A crash is no power cut: written bytes stay in the page cache, flushed or not. The threads of the embedder go on
    /// too, and so do their writes to files.
    pub fn crash(&mut self, node: usize) {
        self.end(node, crash);
    }

    /// [Crashes](Self::crash) a node and removes its data root. After [`restart`](Self::restart), the node returns with
    /// an empty disk. Directories that the test has put outside of the root stay.
    pub fn wipe(&mut self, node: usize) {
        self.crash(node);
        if let Err(error) = fs::remove_dir_all(self.root(node)) {
            assert!(error.kind() == io::ErrorKind::NotFound, "cannot wipe node {node}: {error}");
        }
    }

    /// Cuts a node off until [`heal`](Self::heal), also across restarts. The node runs and takes calls, but sends and
    /// receives no byte. Both sides see silence and run into their time-outs, as with a pulled cable.
    ///
    /// A send that has begun may complete. The kernel still accepts connections, and tells a peer of a closed one.
    pub fn cut_off(&self, node: usize) {
        self.node(node).faults.set_cut_off(true);
    }

    /// Connects all nodes again. Connections that have outlasted the cut deliver their bytes late, as TCP does.
    pub fn heal(&self) {
        self.nodes.iter().for_each(|node| node.faults.set_cut_off(false));
    }

    /// Flips a byte in a node's copy of a path of shard 0, as a bad disk does: the file keeps its size and its time.
    /// The call first waits until the node has the file.
    pub fn damage(&self, node: usize, path: &str, offset: u64) {
        let shard = self.shard(node).within(PATIENCE);
        let pinned = shard.get(path).wait().and_then(|object| object.pin().wait());
        let pinned = pinned.unwrap_or_else(|error| panic!("node {node} has no file {path:?}: {error}"));
        let flip = || {
            let file = fs::File::options().read(true).write(true).open(&pinned.file)?;
            let mut byte = [0];
            let modified = file.metadata()?.modified()?;
            file.read_exact_at(&mut byte, offset)?;
            file.write_all_at(&[!byte[0]], offset)?;
            file.set_modified(modified)?;
            file.sync_all()
        };
        flip().unwrap_or_else(|error| {
            panic!("cannot damage byte {offset} of {path:?} on node {node}: {error}")
        });
    }

    /// Fills a node's disk except for so many bytes, as another program would, until [`empty_disk`](Self::empty_disk).
    /// Files that the node deletes below its root give their space back. The last 4 MiB are the node's reserve.
    ///
    /// The call takes a second, after which the node sees that free space, and cannot create or allocate files beyond
    /// it. The test's own writes go on.
    pub fn fill_disk(&self, node: usize, free_bytes: u64) {
        self.node(node).faults.disk.fill(self.root(node), free_bytes);
        thread::sleep(Reserve::LOOK_LASTS.into());
    }

    /// Gives a node the space back that [`fill_disk`](Self::fill_disk) has taken.
    pub fn empty_disk(&self, node: usize) {
        self.node(node).faults.disk.empty();
    }

    /// Waits until each node that runs and is not cut off is ready, and has the votes that it is meant to have. Call
    /// this after the return of a wiped node, before the next fault.
    pub fn wait_ready(&self) {
        let is_ready = |engine: &Engine| engine.status().wait().is_ok_and(|status| is_settled(&status));
        self.until("ready nodes", || self.connected().all(is_ready).then_some(()));
    }

    /// Waits until a node that is not cut off leads shard 0, and returns that node.
    pub fn leader(&self) -> usize {
        let leads = |status: &NodeStatus| status.groups.iter().any(|of| of.group == 1 && of.role == "leader");
        self.until("a leader", || usize::try_from(self.statuses().find(leads)?.node).ok())
    }

    /// Returns a running node.
    #[must_use]
    pub fn engine(&self, node: usize) -> &Engine {
        self.node(node).engine.as_ref().unwrap_or_else(|| panic!("node {node} does not run; restart it"))
    }

    /// Returns shard 0 of a running node.
    #[must_use]
    pub fn shard(&self, node: usize) -> Shard {
        self.engine(node).shard(ShardId(0)).expect("a cluster has at least one shard")
    }

    /// Returns the address of a node. No other test gets the port, also while the node is down.
    #[must_use]
    pub fn address(&self, node: usize) -> SocketAddr {
        self.node(node).port.address
    }

    /// Returns the data root of a node.
    #[must_use]
    pub fn root(&self, node: usize) -> PathBuf {
        self.dir.path().join(format!("node-{node}"))
    }

    /// Returns the builder that [`open`](Self::open) uses. Faults do not reach a node that the test opens from it.
    #[must_use]
    pub fn builder(&self, node: usize) -> Builder {
        if self.node(node).engine.is_none() {
            self.wait_for_port(node);
        }
        self.settings(node)
    }

    /// Returns the configuration that [`open`](Self::open) gives to a node.
    #[must_use]
    pub fn config(&self, node: usize) -> NodeConfig {
        self.settings(node).into_config()
    }

    fn settings(&self, node: usize) -> Builder {
        let own = self.common.clone().root(self.root(node)).node(NodeId(node as u64), self.address(node));
        let members = 1..=self.founders.max(node);
        members.fold(own, |builder, member| builder.member(NodeId(member as u64), self.address(member)))
    }

    fn node(&self, node: usize) -> &Node {
        let count = self.nodes.len();
        assert!((1..=count).contains(&node), "there is no node {node}; the nodes count from 1 to {count}");
        &self.nodes[node - 1]
    }

    fn end(&mut self, node: usize, end: fn(Engine, &Faults)) {
        let faults = Arc::clone(&self.node(node).faults);
        if let Some(engine) = self.nodes[node - 1].engine.take() {
            end(engine, &faults);
            faults.forget_cores();
            self.wait_for_port(node);
        }
    }

    fn wait_for_port(&self, node: usize) {
        self.until("a free port", || self.node(node).port.is_free().then_some(()));
    }

    fn connected(&self) -> impl Iterator<Item = &Engine> {
        self.nodes.iter().filter(|node| !node.faults.is_cut_off()).filter_map(|node| node.engine.as_ref())
    }

    fn statuses(&self) -> impl Iterator<Item = NodeStatus> {
        self.connected().filter_map(|engine| engine.status().wait().ok())
    }

    fn until<T>(&self, what: &str, find: impl Fn() -> Option<T>) -> T {
        let began = Instant::now();
        while began.elapsed() < PATIENCE {
            if let Some(found) = find() {
                return found;
            }
            thread::sleep(LOOK);
        }
        let reasons = Vec::from_iter(self.statuses().map(|status| (status.node, status.not_ready)));
        panic!("the test has waited {PATIENCE:?} for {what}; the nodes report {reasons:?}");
    }
}

impl Node {
    fn new() -> Self {
        let port = Port::reserve().unwrap_or_else(|error| panic!("cannot reserve a port: {error}"));
        Self { engine: None, opened_as: None, faults: Arc::default(), port }
    }
}

fn crash(engine: Engine, faults: &Faults) {
    faults.crash();
    engine.end_cores();
}

fn is_settled(status: &NodeStatus) -> bool {
    let own = status.members.iter().find(|member| member.incarnation == status.incarnation);
    // A group's role changes earlier than the seat: while decisions still need a majority of the old voters.
    let votes = |own: &MemberStatus| {
        status.groups.iter().all(|of| own.seats.iter().any(|seat| seat.group == of.group && seat.voter))
    };
    status.ready && own.is_some_and(|own| own.role == "non_voter" || votes(own))
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        // A clone of an engine must not keep its node running in a removed directory.
        for engine in self.nodes.iter_mut().filter_map(|node| node.engine.take()) {
            engine.duties().stay_at_stop();
            engine.shut_down();
        }
    }
}

impl fmt::Debug for TestCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TestCluster({} nodes in {})", self.nodes.len(), self.dir.path().display())
    }
}
