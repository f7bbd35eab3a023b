//! Driver of a simulation test: hosts, cores over simulated rings, the world's time, and faults.
//!
//! One thread runs everything. In a step one core takes one turn. The seed chooses it among the cores that have work.
//! When no core has work, time advances to the next event or deadline. The same seed gives the same run.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use ringway::uring::{Core, Priority, Turn};
use ringway::{Nanos, NodeId};

use super::disk::Loss;
use super::faults::{How, Rule};
use super::job::CoreKey;
use super::net::Link;
use super::node::{Node, State};
use super::options::SimOptions;
use super::ring::{Flag, SimRing};
use super::world::{SharedWorld, World};

/// Most turns in a row without a pause. A core that takes more is considered stuck.
const BUSY_TURNS_MAX: u64 = 20_000;

struct Driven {
    core: Core,
    flag: Arc<Flag>,
    again: bool,
    deadline: Option<Nanos>,
    busy: u64,
}

type Plan = Box<dyn FnOnce(&mut Sim)>;

/// One simulated world with its hosts, cores and plans.
pub struct Sim {
    seed: u64,
    world: SharedWorld,
    cores: BTreeMap<CoreKey, Driven>,
    plans: BTreeMap<(Nanos, u64), Plan>,
    steps: u64,
}

/// Reason for which `try_until` ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ended {
    /// The condition is met.
    Met,
    /// The time ran out first.
    TimedOut,
    /// No work, event or plan is left.
    Idle,
}

/// Runs `test` twice and asserts that the seed alone decides the run. Returns the digest of the event log.
///
/// # Panics
/// If the two runs differ.
pub fn twice(seed: u64, test: impl Fn(u64) -> u64) -> u64 {
    let first = test(seed);
    let second = test(seed);
    assert_eq!(first, second, "two runs of seed {seed} differ; compare their traces (TRACE=1)");
    first
}

impl Sim {
    /// Returns an empty world.
    #[must_use]
    pub fn new(seed: u64, options: SimOptions) -> Self {
        let world = Rc::new(RefCell::new(World::new(seed, options)));
        Self { seed, world, cores: BTreeMap::new(), plans: BTreeMap::new(), steps: 0 }
    }

    /// Boots a new host with an empty directory `/data`. Its address is `address(id)`.
    pub fn node(&mut self, id: u64) -> NodeId {
        self.world.borrow_mut().boot(NodeId(id));
        NodeId(id)
    }

    /// Returns a core of a host's running process. The core is created if it does not exist.
    pub fn core(&mut self, node: NodeId, index: u16) -> Core {
        let here = |(key, driven): (&CoreKey, &Driven)| {
            (key.node == node && key.core == index).then(|| driven.core.clone())
        };
        if let Some(core) = self.cores.iter().find_map(here) {
            return core;
        }
        let key = self.world.borrow_mut().start_core(node, index);
        let (ring, flag) = SimRing::new(Rc::clone(&self.world), key);
        let (count, bytes) = {
            let world = self.world.borrow();
            (world.options.slab_buffers, world.options.buffer_bytes)
        };
        let core = Core::new(Box::new(ring), count, bytes);
        let driven = Driven { core: core.clone(), flag, again: true, deadline: None, busy: 0 };
        self.cores.insert(key, driven);
        core
    }

    /// Returns the world itself, for calls that have no function here.
    #[must_use]
    pub fn world(&self) -> std::cell::RefMut<'_, World> {
        self.world.borrow_mut()
    }

    /// Returns the world for a thread of a process that blocks in its calls, and so has no ring.
    #[must_use]
    pub fn shared_world(&self) -> SharedWorld {
        Rc::clone(&self.world)
    }

    /// Returns a host, to read or to change its disk, clocks and fault plan.
    #[must_use]
    pub fn host(&self, id: NodeId) -> std::cell::RefMut<'_, Node> {
        std::cell::RefMut::map(self.world.borrow_mut(), |world| world.node(id))
    }

    /// Returns the world's time.
    #[must_use]
    pub fn now(&self) -> Nanos {
        self.world.borrow().now
    }

    /// Returns the digest of the event log so far.
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.world.borrow().trace.digest()
    }

    /// Returns the seed.
    #[must_use]
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Adds an event of the test or the product to the log.
    pub fn note(&self, node: NodeId, what: &str, numbers: &[u64]) {
        self.world.borrow_mut().note(node, what, numbers);
    }

    /// Returns a number from 0 to `bound` - 1, drawn from the seed.
    #[must_use]
    pub fn draw(&self, bound: u64) -> u64 {
        self.world.borrow_mut().rng.below(bound)
    }

    /// Runs a plan between two steps, once `delay` has passed.
    pub fn later(&mut self, delay: Nanos, plan: impl FnOnce(&mut Self) + 'static) {
        let mut world = self.world.borrow_mut();
        let at = world.now.plus(delay);
        let sequence = world.sequence();
        drop(world);
        self.plans.insert((at, sequence), Box::new(plan));
    }

    /// Returns a host's address with this port.
    #[must_use]
    pub fn address(&self, node: NodeId, port: u16) -> SocketAddr {
        SocketAddr::new(Node::address(node), port)
    }

    /// Blocks all traffic between `these` hosts and `those`, in both directions, until `heal`.
    pub fn partition(&mut self, these: &[NodeId], those: &[NodeId]) {
        self.world.borrow_mut().partition(these, those);
    }

    /// Blocks all traffic from one host to another. The other direction stays open.
    pub fn block(&mut self, from: NodeId, to: NodeId) {
        self.world.borrow_mut().block(from, to);
    }

    /// Sets a rule against the connections that `from` dials to `to`.
    pub fn set_wall(&mut self, from: NodeId, to: NodeId, wall: super::Wall) {
        self.world.borrow_mut().set_wall(from, to, wall);
    }

    /// Opens all directions again. Senders notice it at their next attempt.
    pub fn heal(&mut self) {
        self.world.borrow_mut().heal();
    }

    /// Resets all connections between two hosts.
    pub fn cut(&mut self, one: NodeId, other: NodeId) {
        self.world.borrow_mut().cut(one, other);
    }

    /// Returns one direction between two hosts, to change its delay, rate or corruption, or to plan a cut.
    #[must_use]
    pub fn link(&self, from: NodeId, to: NodeId) -> std::cell::RefMut<'_, Link> {
        std::cell::RefMut::map(self.world.borrow_mut(), |world| world.link(from, to))
    }

    /// Adds a fault to a host's plan. Returns its number for `hits`.
    pub fn fault(&mut self, node: NodeId, rule: Rule) -> usize {
        let mut host = self.host(node);
        host.rules.push(rule);
        host.rules.len() - 1
    }

    /// Returns how often a fault has been applied.
    #[must_use]
    pub fn hits(&self, node: NodeId, fault: usize) -> u64 {
        self.host(node).rules[fault].hits()
    }

    /// Removes all faults from a host's plan.
    pub fn clear_faults(&mut self, node: NodeId) {
        self.host(node).rules.clear();
    }

    /// Runs until the condition holds, or for at most `limit` of the world's time. The condition is checked between
    /// steps.
    pub fn try_until(&mut self, mut condition: impl FnMut() -> bool, limit: Nanos) -> Ended {
        let end = self.now().plus(limit);
        // Work that a test gives to a core outside of the core's turn does not wake the core.
        self.cores.values_mut().for_each(|driven| driven.again = true);
        loop {
            if condition() {
                return Ended::Met;
            }
            if self.now() >= end {
                return Ended::TimedOut;
            }
            if !self.step(end) {
                return if condition() { Ended::Met } else { Ended::Idle };
            }
        }
    }

    /// Runs until the condition holds.
    ///
    /// # Panics
    /// If the condition does not hold within `limit` of the world's time.
    pub fn run_until(&mut self, condition: impl FnMut() -> bool, limit: Nanos) {
        let ended = self.try_until(condition, limit);
        assert_eq!(ended, Ended::Met, "seed {}: the condition does not hold at {}", self.seed, self.now());
    }

    /// Runs for `length` of the world's time.
    pub fn run_for(&mut self, length: Nanos) {
        let end = self.now().plus(length);
        if self.try_until(|| false, length) == Ended::Idle {
            let mut world = self.world.borrow_mut();
            world.now = world.now.max(end);
        }
    }

    /// Runs until a future on a core has ended. Returns `None` if the core's node went down first.
    ///
    /// # Panics
    /// If the future does not end within the options' patience.
    pub fn try_block_on<T: 'static>(
        &mut self,
        core: &Core,
        future: impl Future<Output = T> + 'static,
    ) -> Option<T> {
        let place = Rc::new(RefCell::new(None));
        let theirs = Rc::clone(&place);
        let task = core.spawn(Priority::Urgent, async move {
            let output = future.await;
            theirs.replace(Some(output));
        });
        let patience = self.world.borrow().options.patience;
        self.run_until(|| task.is_ended(), patience);
        place.take()
    }

    /// Runs until a future on a core has ended.
    ///
    /// # Panics
    /// If the core's node goes down first, or if the future does not end within the options' patience.
    pub fn block_on<T: 'static>(&mut self, core: &Core, future: impl Future<Output = T> + 'static) -> T {
        let output = self.try_block_on(core, future);
        output.unwrap_or_else(|| panic!("seed {}: the node went down under a task", self.seed))
    }

    /// Runs one plan, one event or one turn of a core, or advances the time. Returns false if nothing is left to run.
    fn step(&mut self, end: Nanos) -> bool {
        self.steps += 1;
        let steps_max = self.world.borrow().options.steps_max;
        assert!(
            self.steps < steps_max,
            "seed {}: stuck after {} steps at {}",
            self.seed,
            self.steps,
            self.now()
        );
        if self.carry_out() {
            return true;
        }
        if self.world.borrow_mut().fire() {
            return true;
        }
        let (ready, next) = self.look();
        if let Some(key) = self.draw_core(&ready) {
            self.turn(key);
            return true;
        }
        let mut world = self.world.borrow_mut();
        let events = world.next_event();
        let plans = self.plans.keys().next().map(|(at, _)| *at);
        let Some(next) = [next, events, plans].into_iter().flatten().min() else { return false };
        world.now = world.now.max(next.min(end));
        true
    }

    /// Carries out one crash of a fault plan or one plan of the test that is due. Returns false if there is none.
    fn carry_out(&mut self) -> bool {
        let crash = self.world.borrow_mut().crash.take();
        if let Some((node, how)) = crash {
            match how {
                How::Kill => self.kill(node),
                How::PowerCut => self.power_cut(node),
            }
            return true;
        }
        let now = self.now();
        match self.plans.first_entry() {
            Some(first) if first.key().0 <= now => {
                let plan = first.remove();
                plan(self);
                true
            }
            _ => false,
        }
    }

    /// Returns the cores that have work, and the earliest time at which another core will have some.
    fn look(&self) -> (Vec<CoreKey>, Option<Nanos>) {
        let world = self.world.borrow();
        let mut ready = Vec::new();
        let mut next = None;
        for (key, driven) in &self.cores {
            let Some(node) = world.nodes.get(&key.node) else { continue };
            // A core's deadline is in the time of its host's clock.
            let deadline = driven.deadline.map(|at| Nanos(at.0.saturating_sub(node.clock)));
            let works = driven.again || driven.flag.is_set() || world.has_ready(*key);
            let wants = if works { Some(world.now) } else { deadline };
            let Some(at) = wants.map(|at| at.max(node.stopped_until)) else { continue };
            if at <= world.now {
                ready.push(*key);
            } else {
                next = Some(next.map_or(at, |next: Nanos| next.min(at)));
            }
        }
        (ready, next)
    }

    fn draw_core(&self, ready: &[CoreKey]) -> Option<CoreKey> {
        match ready {
            [] => None,
            [only] => Some(*only),
            several => Some(several[self.world.borrow_mut().rng.index(several.len())]),
        }
    }

    fn turn(&mut self, key: CoreKey) {
        let Some(driven) = self.cores.get_mut(&key) else { return };
        driven.flag.take();
        let turn = driven.core.turn();
        driven.again = turn == Turn::Again;
        driven.deadline = match turn {
            Turn::Again => None,
            Turn::Park(deadline) => deadline,
        };
        driven.busy = if driven.again { driven.busy + 1 } else { 0 };
        assert!(driven.busy < BUSY_TURNS_MAX, "seed {}: core {key:?} never rests", self.seed);
        // A turn takes time, so that a task that polls in a loop sees time pass.
        let mut world = self.world.borrow_mut();
        let cost = world.rng.within(500..=3000);
        world.now = world.now.plus(Nanos(cost));
    }

    /// Kills a host's process (SIGKILL). Its memory is lost, its writes stay, and its descriptors are closed.
    pub fn kill(&mut self, node: NodeId) {
        self.world.borrow_mut().kill(node);
        self.bury(node);
    }

    /// Cuts a host's power. The seed decides which unsynced data is kept, lost or torn.
    pub fn power_cut(&mut self, node: NodeId) {
        self.power_cut_with(node, Loss::Drawn);
    }

    /// Cuts a host's power. `loss` decides about unsynced data.
    pub fn power_cut_with(&mut self, node: NodeId, loss: Loss) {
        self.world.borrow_mut().power_cut(node, loss);
        self.bury(node);
    }

    /// Drops a process's cores. Their rings are dead by now and swallow the operations that destructors still submit.
    fn bury(&mut self, node: NodeId) {
        let keys: Vec<CoreKey> = self.cores.keys().filter(|key| key.node == node).copied().collect();
        for key in keys {
            if let Some(driven) = self.cores.remove(&key) {
                driven.core.shut_down();
            }
        }
    }

    /// Ends a host's process in good order, as the product's own exit does.
    pub fn exit(&mut self, node: NodeId) {
        let keys: Vec<CoreKey> = self.cores.keys().filter(|key| key.node == node).copied().collect();
        for key in keys {
            if let Some(driven) = self.cores.remove(&key) {
                driven.core.shut_down();
            }
        }
        self.world.borrow_mut().kill(node);
    }

    /// Restarts a host that went down. The old cores are dead: `core` returns new ones.
    pub fn restart(&mut self, node: NodeId) {
        self.world.borrow_mut().restart(node);
    }

    /// Returns whether a host's process runs.
    #[must_use]
    pub fn is_up(&self, node: NodeId) -> bool {
        self.host(node).state == State::Up
    }

    /// Stops a host's cores for a while (SIGSTOP and SIGCONT).
    pub fn pause(&mut self, node: NodeId, length: Nanos) {
        let until = self.now().plus(length);
        self.host(node).stopped_until = until;
        self.note(node, "pause", &[length.0]);
    }

    /// Freezes a host's disk: no operation completes until `thaw`.
    pub fn freeze(&mut self, node: NodeId) {
        self.world.borrow_mut().freeze(node);
    }

    /// Lets a host's disk complete operations again.
    pub fn thaw(&mut self, node: NodeId) {
        self.world.borrow_mut().thaw(node);
    }
}

impl Drop for Sim {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let now = self.world.try_borrow().map_or(Nanos(0), |world| world.now);
            eprintln!("the world of seed {} failed at {now}", self.seed);
            // Destructors of half-run tasks could panic again, so the remaining cores are leaked.
            self.cores.values().for_each(|driven| std::mem::forget(driven.core.clone()));
            return;
        }
        let nodes: Vec<NodeId> = self.world.borrow().nodes.keys().copied().collect();
        for node in nodes {
            if self.is_up(node) {
                self.kill(node);
            }
        }
    }
}
