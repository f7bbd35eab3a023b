//! A simulated cluster with its hosts, its embedders' engines and the checkers. It runs in slices of simulated time.

use std::cell::RefCell;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use ringway::admin::config::{NodeConfig, Rates};
use ringway::admin::members::BootstrapError;
use ringway::cluster::{ClusterState, ReplicaState};
use ringway::internal::BOOTSTRAP_TIMEOUT;
use ringway::raft::GroupRole;
use ringway::shard::Shard;
use ringway::status::GroupId;
use ringway::{Nanos, NodeId, Reply, ShardId};

use crate::simulator::{Loss, Sim, SimOptions};

use super::checks::{Found, SharedChecks};
use super::churn::Churn;
use super::host::{Host, Shape, Stage, config, poll};
use super::ledger::Ledger;
use super::shares::look_at_limits;
use super::{millis, secs};

/// Length of a slice. Replies and processes are polled after each one.
const SLICE: Nanos = Nanos::from_millis(2);

/// State of the cluster's founding.
enum Founding {
    Not,
    Asked(Reply<(), BootstrapError>),
    /// The cluster exists, and is getting its level. `Builder::start` waits for that too.
    Defined,
    Done,
}

pub struct Cluster {
    pub sim: Sim,
    pub shape: Shape,
    pub checks: SharedChecks,
    pub hosts: Vec<Host>,
    pub ledger: Ledger,
    pub churning: Churn,
    /// Whether engines begin new work.
    pub working: bool,
    founding: Founding,
}

impl Cluster {
    pub fn new(seed: u64, options: SimOptions, shape: Shape) -> Self {
        let mut sim = Sim::new(seed, options);
        let host = |id| Host { is_old: shape.is_old, ..Host::new(id) };
        let hosts = (1..=shape.nodes).map(|id| host(sim.node(id))).collect();
        let (checks, ledger, founding) = (SharedChecks::default(), Ledger::default(), Founding::Not);
        Self { sim, shape, checks, hosts, ledger, churning: Churn::default(), working: true, founding }
    }

    pub fn nodes(&self) -> Vec<NodeId> {
        (1..=self.shape.nodes).map(NodeId).collect()
    }

    pub fn shards(&self) -> Vec<ShardId> {
        (0..self.shape.shards).map(ShardId).collect()
    }

    pub fn host(&self, node: NodeId) -> &Host {
        self.hosts.iter().find(|host| host.node == node).expect("a node of the cluster")
    }

    pub fn host_mut(&mut self, node: NodeId) -> &mut Host {
        self.hosts.iter_mut().find(|host| host.node == node).expect("a node of the cluster")
    }

    /// Returns the configuration with which a node starts next.
    pub fn config(&self, node: NodeId) -> NodeConfig {
        config(&self.sim, &self.shape, node, &self.host(node).ports)
    }

    pub fn shard(&self, node: NodeId, shard: ShardId) -> Option<Shard> {
        self.host(node).shard(shard)
    }

    /// Returns the state of the founding, for messages.
    pub fn founding(&self) -> &'static str {
        match self.founding {
            Founding::Not => "not asked for",
            Founding::Asked(_) => "asked for",
            Founding::Defined => "waiting for its level",
            Founding::Done => "done",
        }
    }

    pub fn is_founded(&self) -> bool {
        matches!(self.founding, Founding::Done)
    }

    /// Returns the leader of a group with the highest term. A paused node may still report an earlier term as its own.
    pub fn leader_of(&self, group: GroupId) -> Option<NodeId> {
        let led_term = |host: &Host| {
            let marks = match group.shard() {
                None => host.probes.borrow().iter().find_map(|probe| Some(probe.cluster()?.watermarks())),
                Some(id) => host.shard(id).map(|shard| shard.group().watermarks()),
            }?;
            (marks.role == GroupRole::Leader).then_some((marks.term, host.node))
        };
        self.hosts.iter().filter_map(led_term).max().map(|(_, node)| node)
    }

    /// Returns the newest state of the cluster that a running node has.
    pub fn state(&self) -> Option<Rc<RefCell<ClusterState>>> {
        let of = |host: &Host| host.probes.borrow().iter().find_map(|probe| Some(probe.cluster()?.machine()));
        self.hosts.iter().filter_map(of).max_by_key(|machine| machine.borrow().applied())
    }

    /// Returns the nodes that are to have a complete copy of a shard.
    pub fn holders(&self, shard: ShardId) -> Vec<NodeId> {
        let state = self.state();
        let holds = |node: &NodeId| {
            state
                .as_ref()
                .is_none_or(|state| state.borrow().copy(*node, shard) == Some(ReplicaState::Present))
        };
        self.nodes().into_iter().filter(holds).collect()
    }

    /// Kills a node's process (SIGKILL). Another process starts after `rest`.
    pub fn kill(&mut self, node: NodeId, rest: Nanos) {
        if self.sim.is_up(node) {
            self.sim.kill(node);
        }
        let again = self.sim.now().plus(rest);
        self.host_mut(node).down(again);
    }

    /// Cuts a node's power, and restores it after `rest`.
    pub fn power_cut(&mut self, node: NodeId, rest: Nanos) {
        self.power_cut_with(node, Loss::Drawn, rest);
    }

    /// Cuts a node's power like `power_cut`. `loss` decides about unsynced data.
    pub fn power_cut_with(&mut self, node: NodeId, loss: Loss, rest: Nanos) {
        self.sim.power_cut_with(node, loss);
        let again = self.sim.now().plus(rest);
        self.host_mut(node).down(again);
    }

    /// Runs the cluster for this long.
    ///
    /// # Errors
    /// The violation that a checker found.
    pub fn go_on(&mut self, length: Nanos) -> Result<(), Found> {
        let end = self.sim.now().plus(length);
        while self.sim.now() < end {
            self.slice()?;
        }
        Ok(())
    }

    /// Runs the cluster until the condition holds. Returns false if it does not hold within the limit.
    ///
    /// # Errors
    /// The violation that a checker found.
    pub fn until(
        &mut self,
        limit: Nanos,
        mut condition: impl FnMut(&mut Self) -> bool,
    ) -> Result<bool, Found> {
        let end = self.sim.now().plus(limit);
        while !condition(self) {
            if self.sim.now() >= end {
                return Ok(false);
            }
            self.slice()?;
        }
        Ok(true)
    }

    /// Runs the cluster until a call of the embedding API is answered.
    ///
    /// # Errors
    /// The violation that a checker found.
    pub fn answer_of<F: Future>(&mut self, call: F) -> Result<F::Output, Found> {
        let (mut call, mut answer) = (pin!(call), None);
        self.until(secs(40), |_| {
            answer = poll_call(call.as_mut());
            answer.is_some()
        })?;
        Ok(answer.expect("it is answered in time"))
    }

    fn slice(&mut self) -> Result<(), Found> {
        self.sim.run_for(SLICE);
        for index in 0..self.hosts.len() {
            let Self { sim, shape, checks, hosts, .. } = self;
            let host = &mut hosts[index];
            if !sim.is_up(host.node) && !matches!(host.stage, Stage::Down(_)) {
                let again = sim.now().plus(millis(50));
                host.down(again);
            }
            host.step(sim, shape, checks);
            if shape.rates != Rates::default() {
                look_at_limits(host, sim.now(), &mut checks.borrow_mut());
            }
        }
        self.found();
        self.churning.poll();
        self.poll_work();
        if self.shape.anyone_updates {
            self.look_around();
        }
        match self.checks.borrow_mut().found.take() {
            Some(found) => Err(found),
            None => Ok(()),
        }
    }

    /// Founds the cluster on the first node, and tries again after a failure.
    fn found(&mut self) {
        let first = NodeId(1);
        match &mut self.founding {
            Founding::Done => {}
            Founding::Defined => {
                if self.state().is_some_and(|state| state.borrow().is_lifted()) {
                    self.founding = Founding::Done;
                }
            }
            Founding::Not => {
                if let Some(engine) = self.host(first).engine() {
                    self.founding = Founding::Asked(engine.admin().bootstrap_within(BOOTSTRAP_TIMEOUT));
                }
            }
            Founding::Asked(reply) => {
                let answer = poll(reply);
                if let (Some(Err(error)), Some(_)) = (&answer, std::env::var_os("TELL")) {
                    eprintln!("{}: bootstrap: {error}", self.sim.now());
                }
                self.founding = match answer {
                    None => return,
                    Some(Ok(()) | Err(BootstrapError::AlreadyFounded)) => Founding::Defined,
                    Some(_) => Founding::Not,
                };
            }
        }
    }

    /// Returns the digest of the event log.
    pub fn digest(&self) -> u64 {
        self.sim.digest()
    }
}

/// Polls a future of the embedding API. The simulator runs between two polls.
pub fn poll_call<T>(call: Pin<&mut impl Future<Output = T>>) -> Option<T> {
    match call.poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(done) => Some(done),
        Poll::Pending => None,
    }
}
