//! The simulated world: hosts, time, and pending operations and events. The seed decides their order.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use ringway::status::UnixNanos;
use ringway::uring::{Completion, Errno, Handle, Op, Outcome};
use ringway::{Nanos, NodeId};

use super::faults::{Fault, How, Rule};
use super::job::{CoreKey, Job, OpKind, Request};
use super::net::{Net, NetEvent};
use super::node::{Node, State, WALL_START_SECONDS};
use super::options::SimOptions;
use super::rng::Rng;
use super::trace::{Trace, hash};

/// The world, shared by the rings of all cores.
pub type SharedWorld = Rc<RefCell<World>>;

/// An event that is due at a certain time.
#[derive(Debug)]
pub enum Event {
    /// An operation on a disk completes.
    Disk(u64, Option<Fault>),
    /// The last descriptors of a killed process close.
    Ghosts(NodeId, u32),
    /// An event on the network.
    Net(NetEvent),
}

/// A completion that its core has not taken yet, with the handles that it frees.
pub struct Ready {
    /// Completion for the core.
    pub completion: Completion,
    /// Handles of the operation. They are dropped outside of the world, because the last handle of a file submits a
    /// close.
    pub handles: Vec<Rc<Handle>>,
}

/// State that the world keeps for a core.
#[derive(Default)]
pub struct CoreSide {
    /// Completions that the core has not taken yet.
    pub ready: Vec<Ready>,
    /// Whether the core's process is gone. The operations that the core submits are then swallowed.
    pub dead: bool,
}

/// State of the simulated world.
pub struct World {
    pub options: SimOptions,
    pub(super) rng: Rng,
    pub(super) trace: Trace,
    pub(super) now: Nanos,
    pub(super) nodes: BTreeMap<NodeId, Node>,
    pub(super) cores: BTreeMap<CoreKey, CoreSide>,
    pub(super) net: Net,
    pub(super) jobs: BTreeMap<u64, Job>,
    pub(super) tokens: BTreeMap<(CoreKey, u64), u64>,
    pub(super) crash: Option<(NodeId, How)>,
    events: BTreeMap<(Nanos, u64), Event>,
    sequence: u64,
}

impl World {
    /// Returns an empty world.
    #[must_use]
    pub fn new(seed: u64, options: SimOptions) -> Self {
        Self {
            options,
            rng: Rng::new(seed),
            trace: Trace::new(seed),
            now: Nanos(0),
            nodes: BTreeMap::new(),
            cores: BTreeMap::new(),
            net: Net::default(),
            jobs: BTreeMap::new(),
            tokens: BTreeMap::new(),
            crash: None,
            events: BTreeMap::new(),
            sequence: 0,
        }
    }

    /// Returns a host.
    ///
    /// # Panics
    /// If there is no such host.
    pub fn node(&mut self, id: NodeId) -> &mut Node {
        self.nodes.get_mut(&id).unwrap_or_else(|| panic!("no node {id} in this world"))
    }

    /// Returns the time of a host's monotonic clock.
    #[must_use]
    pub fn clock(&self, id: NodeId) -> Nanos {
        Nanos(self.now.0 + self.nodes.get(&id).map_or(0, |node| node.clock))
    }

    /// Returns the time of a clock that is right.
    #[must_use]
    pub fn true_time(&self) -> UnixNanos {
        UnixNanos(WALL_START_SECONDS * 1_000_000_000 + self.now.0)
    }

    /// Returns the time of a host's wall clock.
    #[must_use]
    pub fn wall(&self, id: NodeId) -> UnixNanos {
        let offset = self.nodes.get(&id).map_or(0, |node| node.wall);
        UnixNanos(self.true_time().0.saturating_add_signed(offset))
    }

    pub(super) fn note(&mut self, node: NodeId, what: &str, numbers: &[u64]) {
        self.trace.note(self.now, node, what, numbers);
    }

    pub(super) fn sequence(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }

    pub(super) fn after(&mut self, delay: Nanos, event: Event) {
        self.at(self.now.plus(delay), event);
    }

    pub(super) fn at(&mut self, time: Nanos, event: Event) {
        let sequence = self.sequence();
        self.events.insert((time.max(self.now), sequence), event);
    }

    /// Returns the time at which the next event is due.
    #[must_use]
    pub fn next_event(&self) -> Option<Nanos> {
        self.events.keys().next().map(|(time, _)| *time)
    }

    /// Runs the next event if it is due. Returns false if none is.
    pub fn fire(&mut self) -> bool {
        let Some(first) = self.events.first_entry() else { return false };
        if first.key().0 > self.now {
            return false;
        }
        match first.remove() {
            Event::Disk(id, fault) => self.disk_due(id, fault),
            Event::Ghosts(node, life) => self.lay_ghosts(node, life),
            Event::Net(event) => self.net_due(event),
        }
        true
    }

    /// Submits an operation of a core.
    ///
    /// # Panics
    /// If the operation uses a descriptor of another core.
    pub fn submit(&mut self, key: CoreKey, token: u64, op: Op) {
        let mut job = Job::new(key, token, op);
        let side = self.cores.entry(key).or_default();
        if side.dead {
            self.finish(job, Err(Errno::CANCELED));
            return;
        }
        let outgoing = job.buffer.is_some() && !matches!(job.kind, OpKind::Read | OpKind::Receive);
        let data = if outgoing { hash(job.data()) } else { 0 };
        let about = [u64::from(key.core), job.kind as u64, job.span.len() as u64, data];
        self.note(key.node, "ask", &about);
        self.check_owner(&job);
        let id = self.sequence();
        self.tokens.insert((key, token), id);
        let mut fault = None;
        if !self.node(key.node).doomed {
            fault = self.strike(&job);
            if let Some(Fault::Crash(crash)) = fault
                && (!crash.after || !job.kind.is_disk())
            {
                self.doom(key.node, crash.how);
            }
        }
        if self.node(key.node).doomed {
            job.swallowed = true;
            self.jobs.insert(id, job);
            return;
        }
        if job.kind.is_disk() {
            self.ask_disk(id, job, fault);
        } else {
            self.ask_net(id, job, fault);
        }
    }

    fn check_owner(&mut self, job: &Job) {
        let node = self.node(job.key.node);
        let raws = job.handles.iter().map(|handle| handle.raw());
        for raw in raws {
            let owner = node.descriptors.get(&raw).and_then(|descriptor| descriptor.core);
            let mine = Some(job.key.core);
            assert_eq!(owner, mine, "{:?} of node {} on descriptor {raw}", job.kind, job.key.node);
        }
    }

    fn strike(&mut self, job: &Job) -> Option<Fault> {
        let node = self.node(job.key.node);
        if job.kind.is_disk() {
            node.asked.0 += 1;
            node.asked.1 += u64::from(job.kind.is_durable_step());
        }
        let named = node.rules.iter().any(Rule::needs_path);
        let path = if named { node.path_of(job) } else { String::new() };
        // The job that creates a file with its content also meets the faults of writes.
        let writes = matches!(job.request, Request::CreateWhole { .. });
        let fault = node.rules.iter_mut().find_map(|rule| {
            let kind = if writes && rule.is_on(OpKind::Write) { OpKind::Write } else { job.kind };
            rule.strike(kind, &path)
        })?;
        self.note(job.key.node, "fault", &[job.kind as u64]);
        Some(fault)
    }

    /// Ends a node by plan. Operations that its process submits from now on have no effect, and the harness takes the
    /// node down after this step.
    pub(super) fn doom(&mut self, id: NodeId, how: How) {
        self.node(id).doomed = true;
        self.crash = Some((id, how));
    }

    /// Completes an operation.
    pub(super) fn finish(&mut self, job: Job, result: Result<Outcome, Errno>) {
        let Job { key, token, buffer, handles, kind, .. } = job;
        self.tokens.remove(&(key, token));
        let code = match &result {
            Ok(Outcome::Count(count)) => *count as u64,
            Ok(_) => 0,
            Err(errno) => u64::MAX - errno.0 as u64,
        };
        self.note(key.node, "done", &[u64::from(key.core), kind as u64, code]);
        let completion = Completion { token, result, buffer, more: false };
        self.cores.entry(key).or_default().ready.push(Ready { completion, handles });
    }

    /// Cancels an operation of a core.
    pub fn cancel(&mut self, key: CoreKey, token: u64) {
        let Some(id) = self.tokens.get(&(key, token)).copied() else { return };
        let Some(kind) = self.jobs.get(&id).map(|job| job.kind) else { return };
        self.note(key.node, "cancel", &[u64::from(key.core), kind as u64]);
        // A disk completes each operation that it has begun.
        if !kind.is_disk() && !self.node(key.node).doomed {
            self.cancel_net(id);
        }
    }

    /// Returns the completions of a core.
    pub fn take_ready(&mut self, key: CoreKey) -> Vec<Ready> {
        self.cores.get_mut(&key).map(|side| std::mem::take(&mut side.ready)).unwrap_or_default()
    }

    /// Returns whether a core has completions to take.
    #[must_use]
    pub fn has_ready(&self, key: CoreKey) -> bool {
        self.cores.get(&key).is_some_and(|side| !side.ready.is_empty())
    }

    /// Ends a node's process. The operations of its cores complete as cancelled, and may have taken effect or not.
    pub(super) fn end_process(&mut self, id: NodeId, state: State) {
        for (key, side) in &mut self.cores {
            side.dead |= key.node == id;
        }
        let mine = |(key, id): (&u64, &Job), node: NodeId| (id.key.node == node).then_some(*key);
        let jobs: Vec<u64> = self.jobs.iter().filter_map(|entry| mine(entry, id)).collect();
        for job in jobs {
            let Some(mut job) = self.jobs.remove(&job) else { continue };
            if job.kind.is_disk() && !job.swallowed && self.rng.coin() {
                let _unseen = self.run_disk(&mut job, None);
            }
            self.finish(job, Err(Errno::CANCELED));
        }
        let node = self.node(id);
        node.state = state;
        node.doomed = false;
        node.life += 1;
        node.stuck.clear();
    }
}
