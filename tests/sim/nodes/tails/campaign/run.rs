//! One run of the campaign, and its tests.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::{Arguments, Debug};
use std::pin::{Pin, pin};
use std::rc::Rc;

use ringway::engine::{Engine, LeaseKind, LeaseMode, LeaseRule, PlacementChange, Shard};
use ringway::ids::{Nanos, NodeId, ShardId};
use support::seeds::Seeds;

use crate::nodes::campaign::three;
use crate::nodes::checks::Found;
use crate::nodes::cluster::{Cluster, poll_call};
use crate::nodes::host::Shape;
use crate::nodes::tails::{UNLISTED, found, founded};
use crate::nodes::{millis, secs, seeds};

use super::engines::{Opening, Writer};
use super::ledger::Ledger;
use super::logs::Logs;
use super::plan::{Event, PATHS, Plan};
use super::readers::Reader;

pub const SHARD: ShardId = ShardId(0);
/// Number of seeds in the long tier.
const SEEDS: u64 = 48;

/// One process of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Process {
    pub node: NodeId,
    life: u32,
    pub power_cuts: u64,
}

pub struct Run {
    pub plan: Plan,
    pub cluster: Cluster,
    pub ledger: Rc<RefCell<Ledger>>,
    pub openings: Vec<Opening>,
    pub writers: Vec<Writer>,
    pub readers: Vec<Reader>,
    pub logs: Logs,
    /// Calls whose answers no checker needs.
    pub calls: Vec<Pin<Box<dyn Future<Output = String>>>>,
    /// Time until which no engine opens a file.
    pub abandoned: BTreeMap<&'static str, Nanos>,
    /// Time until which no engine appends.
    pub rests_until: Nanos,
    /// Whether engines delete sealed files.
    pub deletes: bool,
    pub heals_at: Option<Nanos>,
    pub faults_end: Nanos,
    pub is_upgraded: bool,
    /// Whether another loss could be one too many.
    pub is_weakened: bool,
    /// Node that was asked to leave, or to give its vote up.
    pub away: Option<NodeId>,
    pub drained: Option<NodeId>,
    /// Nodes that have lost records. They report the copies that they have set aside.
    pub without_records: Vec<NodeId>,
    pub happened: BTreeMap<Event, u64>,
    has_slept: bool,
    is_told: bool,
}

impl Run {
    pub fn begin(seed: u64, plan: Plan) -> Result<Self, Found> {
        let Plan { nodes, cores, snapshot_entries, .. } = plan;
        let shape = Shape { nodes, cores, snapshot_entries, ..three() };
        let cluster = founded(shape, plan.upgrade_after.map(|_| UNLISTED), seed)?;
        let ledger = Rc::new(RefCell::new(Ledger::default()));
        let observer = Rc::clone(&ledger);
        cluster.checks.borrow_mut().observer =
            Some(Box::new(move |index, state| observer.borrow_mut().applied(index, state)));
        let paths = PATHS.into_iter().take(plan.files.len());
        let reader = |path, node| Reader::new(path, NodeId(node), node == 2 && plan.upgrade_after.is_none());
        let mut run = Self {
            readers: paths.flat_map(|path| [1, 2].map(|node| reader(path, node))).collect(),
            is_upgraded: plan.upgrade_after.is_none(),
            is_told: std::env::var_os("TELL").is_some(),
            plan,
            cluster,
            ledger,
            openings: Vec::new(),
            writers: Vec::new(),
            logs: Logs::new(),
            calls: Vec::new(),
            abandoned: BTreeMap::new(),
            rests_until: Nanos(0),
            deletes: true,
            heals_at: None,
            faults_end: Nanos(0),
            is_weakened: false,
            away: None,
            drained: None,
            without_records: Vec::new(),
            happened: BTreeMap::new(),
            has_slept: false,
        };
        if run.plan.has_lease {
            let rule = LeaseRule { mode: LeaseMode::Automatic, ..LeaseRule::default() };
            run.insist("the lease is on", |engine| engine.set_lease(LeaseKind::Writer, rule, secs(5)))?;
        }
        Ok(run)
    }

    fn play(&mut self) -> Result<(), Found> {
        self.work(secs(1))?;
        if let Some(events) = self.plan.upgrade_after {
            (0..events).try_for_each(|_| self.event())?;
            self.upgrade()?;
        }
        if self.plan.is_placed {
            let mut change = PlacementChange::default();
            (change.copies, change.replace_after_seconds) = (Some(3), Some(4));
            self.insist("the shard is placed", |engine| engine.set_placement(change, secs(5)))?;
        }
        (0..self.plan.events).try_for_each(|_| self.event())?;
        self.settle()
    }

    /// Lets the engines and the readers work for this long.
    pub fn work(&mut self, length: Nanos) -> Result<(), Found> {
        let end = self.now().plus(length);
        while self.now() < end {
            self.cluster.go_on(millis(4))?;
            let now = self.now();
            if self.heals_at.take_if(|at| *at <= now).is_some() {
                self.tell(format_args!("the network heals"));
                self.cluster.sim.heal();
            }
            self.step_engines()?;
            self.step_readers()?;
            if self.plan.has_log {
                self.step_log()?;
            }
            for mut call in std::mem::take(&mut self.calls) {
                match poll_call(Pin::new(&mut call)) {
                    Some(answer) => self.tell(format_args!("a call ends: {answer}")),
                    None => self.calls.push(call),
                }
            }
        }
        let sleeps = |node| self.cluster.shard(node, SHARD).is_some_and(|shard| shard.group().is_asleep());
        self.has_slept |= self.cluster.nodes().into_iter().any(sleeps);
        Ok(())
    }

    /// Lets the engines work until a call is answered.
    pub fn answer<F: Future>(&mut self, call: F) -> Result<F::Output, Found> {
        let (mut call, end) = (pin!(call), self.now().plus(secs(40)));
        while self.now() < end {
            if let Some(answer) = poll_call(call.as_mut()) {
                return Ok(answer);
            }
            self.work(millis(1))?;
        }
        Err(found("answers", "a call has no answer".to_owned()))
    }

    /// Repeats a call on any nodes until it succeeds.
    pub fn insist<T, E: Debug, F: Future<Output = Result<T, E>>>(
        &mut self,
        aim: &str,
        call: impl Fn(&Engine) -> F,
    ) -> Result<T, Found> {
        let mut last = None;
        for _ in 0..40 {
            if let Some(call) = self.cluster.host(self.any_node()).engine().map(&call) {
                match self.answer(call)? {
                    Ok(answer) => return Ok(answer),
                    Err(error) => last = Some(error),
                }
            }
            self.work(millis(500))?;
        }
        Err(found("answers", format!("no call achieves that {aim}: {last:?}")))
    }

    /// Keeps a call until it is answered.
    pub fn keep<T: Debug>(&mut self, call: impl Future<Output = T> + 'static) {
        self.calls.push(Box::pin(async move { format!("{:?}", call.await) }));
    }

    pub fn now(&self) -> Nanos {
        self.cluster.sim.now()
    }

    pub fn draw(&self, bound: u64) -> u64 {
        self.cluster.sim.draw(bound)
    }

    pub fn paths(&self) -> Vec<&'static str> {
        PATHS[..self.plan.files.len()].to_vec()
    }

    /// Returns whether the engines want a file or the log to have a writer.
    pub fn is_wanted(&self, path: &str) -> bool {
        self.abandoned.get(path).is_none_or(|until| self.now() >= *until)
    }

    /// Returns whether a node runs the shard, and has not been asked to leave.
    pub fn is_member(&self, node: NodeId) -> bool {
        self.away != Some(node) && self.cluster.shard(node, SHARD).is_some()
    }

    /// Returns a node, which mostly is a member that runs.
    pub fn any_node(&self) -> NodeId {
        let draw = || NodeId(1 + self.draw(self.plan.nodes));
        (0..4).map(|_| draw()).find(|node| self.is_member(*node)).unwrap_or_else(draw)
    }

    /// Returns a node, which mostly believes that it may write.
    pub fn any_writing_node(&self) -> NodeId {
        let holds = |node: &NodeId| self.handle(*node).is_some_and(|(_, shard)| shard.writer().is_some());
        let tries = if self.plan.has_lease { 12 } else { 0 };
        (0..tries).map(|_| self.any_node()).find(holds).unwrap_or_else(|| self.any_node())
    }

    /// Returns the process of a node and its handle of the shard, if the node runs.
    pub fn handle(&self, node: NodeId) -> Option<(Process, Shard)> {
        let host = self.cluster.host(node);
        let power_cuts = u64::from(self.cluster.sim.host(node).power_cuts);
        Some((Process { node, life: host.life, power_cuts }, host.engine()?.shard(SHARD).ok()?))
    }

    pub fn runs(&self, process: Process) -> bool {
        let host = self.cluster.host(process.node);
        host.life == process.life && host.engine().is_some()
    }

    pub fn tell(&self, what: Arguments<'_>) {
        if self.is_told {
            eprintln!("{} ms: {what}", self.now().0 / 1_000_000);
        }
    }
}

pub fn run(seed: u64, plan: Plan) -> Result<(), Found> {
    eprintln!("seed {seed}: {plan:?}");
    let mut run = Run::begin(seed, plan)?;
    let played = run.play();
    let (totals, slept) = (run.ledger.borrow().totals(), if run.has_slept { ", slept" } else { "" });
    eprintln!(
        "  after {} s: {totals}, {}{slept}; {:?}",
        run.now().0 / 1_000_000_000,
        run.logs.totals(),
        run.happened
    );
    played
}

#[test]
fn w1_growing_files_keep_every_acknowledged_record_whatever_the_seed_draws() {
    seeds::campaign(Seeds::two_of(1..=SEEDS), |seed| run(seed, Plan::drawn(seed)));
}
