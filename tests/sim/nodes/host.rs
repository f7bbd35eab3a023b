//! One node of a simulated cluster. Its process is opened, runs, ends and is opened again.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use ringway::admin::config::{CoreConfig, DigestConfig, NodeConfig, RaftConfig, Rates, TransferConfig};
use ringway::admin::trash::TrashRules;
use ringway::internal::{CoreProbe, Opened, Opening};
use ringway::limits::{APPEND_ENTRIES_MAX, LOG_FILE_BYTES};
use ringway::raft::GroupRole;
use ringway::segment::Sabotage;
use ringway::shard::Shard;
use ringway::{ClusterId, Engine, Nanos, NoAnswer, NodeId, OpenError, Reply, ShardId};

use crate::simulator::Sim;

use super::checks::{SharedChecks, Watcher, begins};
use super::ledger::KERNEL;

pub const ROOT: &str = "/data/node";
/// Data root of a node whose segments have `ROOT` for themselves.
const OTHER_ROOT: &str = "/system";
pub const PORT: u16 = 7400;

/// Shape of a cluster and of its workload.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    pub nodes: u64,
    pub shards: u32,
    pub cores: u16,
    pub snapshot_entries: u64,
    pub sabotage: Sabotage,
    /// Whether engines update any segment on their node, including those that another node's engine sealed.
    pub anyone_updates: bool,
    /// Whether the holders of a shard change. An engine then gives a request up that its node can no longer take.
    pub churn: bool,
    /// Limits of bytes per second of every node.
    pub rates: Rates,
    /// Whether node 1 founds the cluster alone. Its configuration then names no other node.
    pub grows: bool,
    /// Size of a log file in bytes.
    pub log_file_bytes: u64,
    /// Most entries that a leader sends at once.
    pub append_entries: usize,
    /// Whether the nodes begin as the last release.
    pub is_old: bool,
    /// Whether the data root is on another file system than the segments.
    pub has_other_disk: bool,
    pub has_trash: bool,
    /// Whether a further shard, after those of the workload, has the cuts of an engine with markers.
    pub has_cuts: bool,
}

impl Shape {
    pub fn cut_shard(&self) -> Option<ShardId> {
        self.has_cuts.then_some(ShardId(self.shards))
    }

    /// Returns the number of shards, with that of the cuts.
    pub fn all_shards(&self) -> u32 {
        self.shards + u32::from(self.has_cuts)
    }

    /// Returns the data root of each node.
    pub fn root(&self) -> &'static str {
        if self.has_other_disk { OTHER_ROOT } else { ROOT }
    }
}

/// Returns the shape from which scenes derive theirs.
pub fn three() -> Shape {
    Shape {
        nodes: 3,
        shards: 1,
        cores: 1,
        snapshot_entries: 1000,
        sabotage: Sabotage::None,
        anyone_updates: false,
        churn: false,
        rates: Rates::default(),
        grows: false,
        log_file_bytes: LOG_FILE_BYTES,
        append_entries: APPEND_ENTRIES_MAX,
        is_old: false,
        has_other_disk: false,
        has_trash: false,
        has_cuts: false,
    }
}

/// State of a node's process.
pub enum Stage {
    /// There is no process. One starts at this time.
    Down(Nanos),
    /// The process opens its cores.
    Opening { opening: Box<Opening>, waiting: Reply<Opened, OpenError>, first: Option<Opened> },
    /// The process runs.
    Up(Engine),
}

/// One node.
pub struct Host {
    pub node: NodeId,
    pub stage: Stage,
    pub probes: Rc<RefCell<Vec<CoreProbe>>>,
    /// Reason for which the last start was refused.
    pub refused: Option<String>,
    pub life: u32,
    /// Whether the next process acts as the last release.
    pub is_old: bool,
    /// Shards for which the next process has a section.
    pub sections: Vec<ShardId>,
    /// Number of copies in the configuration of the next process. 0 means none.
    pub copies: u32,
    /// Limits of the next process's trash, if the shape has one.
    pub trash: TrashRules,
    /// Ports in the node's configuration that differ from `PORT`.
    pub ports: BTreeMap<NodeId, u16>,
}

/// Returns the answer of a reply, if there is one by now.
pub fn poll<T, E: From<NoAnswer>>(reply: &mut Reply<T, E>) -> Option<Result<T, E>> {
    match Future::poll(Pin::new(reply), &mut Context::from_waker(Waker::noop())) {
        Poll::Ready(answer) => Some(answer),
        Poll::Pending => None,
    }
}

/// Returns the configuration of a node. `ports` are those of nodes that do not use `PORT`.
pub fn config(sim: &Sim, shape: &Shape, node: NodeId, ports: &BTreeMap<NodeId, u16>) -> NodeConfig {
    let address = |node| sim.address(node, ports.get(&node).copied().unwrap_or(PORT));
    let known = if shape.grows && node == NodeId(1) { 1 } else { shape.nodes };
    let members: BTreeMap<_, _> = (1..=known).map(NodeId).map(|node| (node, address(node))).collect();
    let segments = |shard| (ShardId(shard), format!("{ROOT}/shard-{shard:04}/segments").into());
    NodeConfig {
        cluster: ClusterId([5; 16]),
        node,
        root: shape.root().into(),
        listen: address(node),
        members,
        shards: shape.all_shards(),
        segments: (0..shape.all_shards()).filter(|_| shape.has_other_disk).map(segments).collect(),
        cores: CoreConfig { count: shape.cores, ..CoreConfig::default() },
        raft: RaftConfig { snapshot_entries: shape.snapshot_entries, ..RaftConfig::default() },
        transfer: TransferConfig { rates: shape.rates, ..TransferConfig::default() },
        digest: DigestConfig { kernel: Some(KERNEL.name()) },
    }
}

pub fn secret() -> String {
    let mut random: [u8; 32] = std::array::from_fn(|place| place as u8 ^ 9);
    ringway::auth::Secret::generate(&mut random).expect("not weak").text().to_string()
}

impl Host {
    /// Returns a host with an empty disk. Its process starts at once.
    pub fn new(node: NodeId) -> Self {
        Self {
            node,
            stage: Stage::Down(Nanos(0)),
            probes: Rc::default(),
            refused: None,
            life: 0,
            is_old: false,
            sections: Vec::new(),
            copies: 0,
            trash: TrashRules::default(),
            ports: BTreeMap::new(),
        }
    }

    /// Returns the handle of the node's engine, while the node runs.
    pub fn engine(&self) -> Option<&Engine> {
        match &self.stage {
            Stage::Up(engine) => Some(engine),
            Stage::Down(_) | Stage::Opening { .. } => None,
        }
    }

    /// Returns the running part of a shard on this node.
    pub fn shard(&self, id: ShardId) -> Option<Shard> {
        self.probes.borrow().iter().flat_map(CoreProbe::shards).find(|shard| shard.id() == id)
    }

    /// Returns whether a group has stopped because its log failed. The process is then useless.
    pub fn has_stopped(&self) -> bool {
        let stopped = |probe: &CoreProbe| {
            probe.cluster().is_some_and(|group| group.watermarks().role == GroupRole::Stopped)
                || probe.shards().iter().any(|shard| shard.group().watermarks().role == GroupRole::Stopped)
        };
        self.probes.borrow().iter().any(stopped)
    }

    /// Records that the process has ended or is about to. Another one starts at `again`.
    pub fn down(&mut self, again: Nanos) {
        self.probes.borrow_mut().clear();
        self.stage = Stage::Down(again);
    }

    /// Continues the start of the node, or replaces a process whose log has failed.
    pub fn step(&mut self, sim: &mut Sim, shape: &Shape, checks: &SharedChecks) {
        let has_stopped = self.has_stopped();
        match &mut self.stage {
            Stage::Down(at) if *at <= sim.now() => self.begin(sim, shape, checks),
            Stage::Down(_) => {}
            Stage::Opening { waiting, .. } => {
                if let Some(answer) = poll(waiting) {
                    self.opened(sim, answer);
                }
            }
            Stage::Up(_) if has_stopped => {
                sim.kill(self.node);
                let again = sim.now().plus(Nanos::from_millis(50));
                self.down(again);
            }
            Stage::Up(_) => {}
        }
    }

    fn begin(&mut self, sim: &mut Sim, shape: &Shape, checks: &SharedChecks) {
        if !sim.is_up(self.node) {
            sim.restart(self.node);
        }
        self.life += 1;
        if shape.has_other_disk && sim.host(self.node).disk.absolute(OTHER_ROOT.as_bytes()).is_err() {
            sim.host(self.node).disk.plant_mount(OTHER_ROOT, 1 << 40);
        }
        for shard in 0..shape.all_shards() {
            sim.host(self.node).disk.plant_dir(&format!("{ROOT}/shard-{shard:04}/segments"));
            begins(checks, self.node, ShardId(shard));
        }
        self.probes = Rc::default();
        let watcher = Watcher {
            node: self.node,
            life: self.life,
            checks: Rc::clone(checks),
            world: sim.shared_world(),
            probes: Rc::clone(&self.probes),
            sabotage: shape.sabotage,
            log: (shape.log_file_bytes, shape.append_entries),
            is_old: self.is_old,
            cut_shard: shape.cut_shard(),
        };
        let config = config(sim, shape, self.node, &self.ports);
        // Each power cut makes a new boot id, so files that were staged before belong to another boot.
        let boot = [sim.host(self.node).power_cuts.to_le_bytes(); 4].concat();
        let boot = boot.try_into().expect("sixteen bytes");
        let opening = Opening::new(config, &secret(), boot, Rc::new(watcher));
        let mut opening = Box::new(opening.expect("a sound configuration"));
        if let Some(shard) = shape.cut_shard() {
            opening.cut_shards([shard]);
        }
        if shape.has_trash {
            opening.use_trash(self.trash.clone());
        }
        opening.cut_shards(self.sections.clone());
        opening.copies(self.copies);
        let waiting = opening.start(&sim.core(self.node, 0)).expect("a node has a core");
        self.stage = Stage::Opening { opening, waiting, first: None };
    }

    fn opened(&mut self, sim: &mut Sim, answer: Result<Opened, OpenError>) {
        let stage = std::mem::replace(&mut self.stage, Stage::Down(Nanos(0)));
        let Stage::Opening { mut opening, first, .. } = stage else { unreachable!("it was being opened") };
        let opened = match answer {
            Ok(opened) => opened,
            Err(error) => {
                self.refused = Some(error.to_string());
                sim.note(self.node, "open refused", &[]);
                sim.kill(self.node);
                return self.down(sim.now().plus(Nanos::from_millis(100)));
            }
        };
        let first = first.unwrap_or(opened);
        let next = opening.next_core();
        self.stage = match next.and_then(|index| opening.start(&sim.core(self.node, index))) {
            Some(waiting) => Stage::Opening { opening, waiting, first: Some(first) },
            None => {
                self.refused = None;
                sim.note(self.node, "open", &[]);
                Stage::Up(opening.engine(first))
            }
        };
    }
}
