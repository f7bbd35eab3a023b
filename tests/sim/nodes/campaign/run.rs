//! One run of the campaign: the cluster, its engines, and the steps in which they go on.

use std::cell::RefCell;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt::{Arguments, Debug};
use std::pin::{Pin, pin};
use std::rc::Rc;

use ringway::admin::duties::{LeaseKind, LeaseMode, LeaseRule, PlanChange};
use ringway::admin::members::PlacementChange;
use ringway::limits::INLINE_FILE_BYTES_MAX;
use ringway::manifest::{Change, State, is_below_puts};
use ringway::status::{Problem, ProblemKind};
use ringway::{Engine, Nanos, NodeId, Shard, ShardId};

use crate::nodes::checks::Found;
use crate::nodes::cluster::{Cluster, poll_call};
use crate::nodes::markers::{Driver, Markers, confirm};
use crate::nodes::tails::found;
use crate::nodes::{millis, secs};
use crate::simulator::Rng;

use super::bucket_clients::check_keys;
use super::buckets::Buckets;
use super::clocks::check_date;
use super::commands::Orders;
use super::copies::Copies;
use super::faults::Span;
use super::growing::engines::{Opening, Writer};
use super::growing::journals::Journals;
use super::growing::ledger::Ledger;
use super::growing::logs::Logs;
use super::growing::readers::Reader;
use super::growing::{PATHS, SHARD};
use super::keys::KeyNotes;
use super::notes::Notes;
use super::objects::entries::{check_parts, check_times};
use super::objects::restores::check_restored;
use super::objects::writes::Objects;
use super::pairs::Overlaps;
use super::pasts::Pasts;
use super::plan::{Item, Plan};
use super::queue::{COMPACTED, Queued};
use super::recoveries::Recovery;
use super::registers::Registers;

pub const FOREVER: Nanos = Nanos(u64::MAX / 2);
/// Time without a fault in which each condition has to hold.
pub const SOON: Nanos = secs(45);

/// Call whose answer no checker needs, with the command that it belongs to.
type Kept = (Option<Item>, Pin<Box<dyn Future<Output = String>>>);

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
    /// Choices of the present event.
    pub choices: RefCell<Rng>,
    pub spans: Vec<Span>,
    /// Node that has lost data since the cluster was whole. The guarantees cover one such node at a time.
    pub victim: Option<NodeId>,
    pub orders: Orders,
    pub recovery: Option<Recovery>,
    pub recoveries: u32,
    pub calls: Vec<Kept>,
    pub copies: Copies,
    pub overlaps: Overlaps,
    pub registers: Registers,
    pub objects: Objects,
    pub buckets: Buckets,
    pub keys: Rc<RefCell<KeyNotes>>,
    pub notes: Notes,
    pub pasts: Pasts,
    pub queued: Queued,
    pub markers: Option<Markers>,
    /// Times until which engines of sealed files work, and work much.
    pub works_until: Nanos,
    pub hurries_until: Nanos,
    /// Time until which no engine works.
    pub rests_until: Nanos,
    pub ledger: Rc<RefCell<Ledger>>,
    pub openings: Vec<Opening>,
    pub writers: Vec<Writer>,
    pub readers: Vec<Reader>,
    pub logs: Logs,
    pub journals: Journals,
    /// Time until which no engine opens a growing file.
    pub abandoned: BTreeMap<&'static str, Nanos>,
    /// Whether engines delete the growing files that they have sealed.
    pub deletes: bool,
    /// Cuts of growing files that their engines have made and their nodes have not confirmed.
    pub unconfirmed_cuts: usize,
    /// Nodes that have lost records. They report the copies that they have set aside.
    pub without_records: Vec<NodeId>,
    is_told: bool,
}

/// Checks that only the holder of the writer lease registers files, and that of the compactor lease compactions.
fn check_writer(shard: ShardId, changes: &[Change], state: &State) -> Result<(), Found> {
    for change in changes {
        let (Change::Registered(entry) | Change::Updated { entry, .. }) = change else { continue };
        let (fence, path) = (state.fence(), entry.path().as_str());
        let right = if path.starts_with(COMPACTED) { fence.compactor } else { fence.writer };
        // A compaction first registers its results under hidden paths.
        let is_result = is_below_puts(path) && fence.compactor.holder == entry.origin;
        if !entry.is_object() && !is_result && ![NodeId(0), entry.origin].contains(&right.holder) {
            let what = format!("node {} registers {path} in shard {shard} under {fence:?}", entry.origin);
            return Err(found("one_writer", what));
        }
    }
    Ok(())
}

impl Run {
    pub fn new(seed: u64, plan: Plan) -> Self {
        let mut cluster = Cluster::new(seed, plan.options(), plan.shape());
        cluster.working = false;
        cluster.ledger.has_bursts = plan.has(Item::SmallFiles);
        cluster.ledger.bytes_min =
            if plan.has(Item::SmallFiles) { 0 } else { INLINE_FILE_BYTES_MAX as usize + 1 };
        for host in &mut cluster.hosts {
            host.is_old = plan.has(Item::Upgrade);
            cluster.sim.host(host.node).deleted = Some(Vec::new());
        }
        let ledger = Rc::new(RefCell::new(Ledger::default()));
        let objects = Objects::default();
        let notes = Notes::default();
        let removals = Rc::clone(&notes.removals);
        let (observer, holders) = (Rc::clone(&ledger), Rc::clone(&objects.holders));
        let has_wrong_clock = plan.has(Item::WrongClock);
        cluster.checks.borrow_mut().reads_versions = plan.has(Item::Views);
        cluster.checks.borrow_mut().observer = Some(Box::new(move |shard, changes, state| {
            check_writer(shard, changes, state)?;
            check_keys(shard, state)?;
            removals.borrow_mut().note(shard, changes, state);
            check_parts(shard, changes, state)?;
            check_times(shard, changes, state)?;
            if has_wrong_clock {
                check_date(shard, state)?;
            }
            check_restored(shard, changes)?;
            holders.borrow_mut().insert((shard, state.applied()), state.fence().writer.holder);
            if shard == SHARD { observer.borrow_mut().applied(state) } else { Ok(()) }
        }));
        let paths = PATHS.into_iter().take(plan.files.len()).filter(|_| plan.has(Item::Growing));
        let reader = |path, node| Reader::new(path, NodeId(node), node == 2);
        let keeps_copies = !plan.items.iter().any(|item| item.weakens() || *item == Item::Replicas);
        Self {
            markers: Markers::new(&cluster, keeps_copies),
            readers: paths.flat_map(|path| [1, 2].map(|node| reader(path, node))).collect(),
            is_told: std::env::var_os("TELL").is_some(),
            choices: RefCell::new(Rng::new(seed)),
            plan,
            cluster,
            ledger,
            spans: Vec::new(),
            victim: None,
            orders: Orders::default(),
            recovery: None,
            recoveries: 0,
            calls: Vec::new(),
            copies: Copies::default(),
            overlaps: Overlaps::default(),
            registers: Registers::default(),
            objects,
            buckets: Buckets::default(),
            keys: Rc::default(),
            notes,
            pasts: Pasts::default(),
            queued: Queued::default(),
            works_until: Nanos(0),
            hurries_until: Nanos(0),
            rests_until: Nanos(0),
            openings: Vec::new(),
            writers: Vec::new(),
            logs: Logs::new(),
            journals: Journals::default(),
            abandoned: BTreeMap::new(),
            deletes: true,
            unconfirmed_cuts: 0,
            without_records: Vec::new(),
        }
    }

    /// Founds the cluster, switches its features on, lets all events happen, and checks the end.
    pub fn play(&mut self) -> Result<(), Found> {
        self.cluster.until(secs(20), |cluster| cluster.is_founded())?;
        self.create_registers()?;
        for (item, kind) in
            [(Item::WriterLease, LeaseKind::Writer), (Item::CompactorLease, LeaseKind::Compactor)]
        {
            let rule = LeaseRule { mode: LeaseMode::Automatic, ..LeaseRule::default() };
            if self.plan.has(item) {
                self.insist("a lease is on", |engine| engine.admin().set_lease(kind, rule, secs(5)))?;
            }
        }
        self.load(millis(300))?;
        self.load(millis(300))?;
        for node in
            self.cluster.nodes().into_iter().filter(|_| self.plan.has(Item::Zones)).collect::<Vec<_>>()
        {
            let zone = || PlanChange::Zone(format!("zone-{}", node.0 % 3));
            self.insist("a node has a zone", |engine| engine.admin().plan_member(node, zone(), secs(5)))?;
        }
        if self.plan.has(Item::Copies) {
            let mut change = PlacementChange::default();
            (change.copies, change.moves, change.replace_after_seconds) =
                (Some(3), Some(self.plan.moves), Some(4));
            self.insist("the shards are placed", |engine| engine.admin().set_placement(change, secs(5)))?;
            self.orders.copies = 3;
        }
        if self.markers.is_some() {
            // Before the first cut, a failover may need an operator's choice.
            confirm(self, |_| true)?;
        }
        for (number, event) in self.plan.events.clone().into_iter().enumerate() {
            match number.cmp(&(self.plan.events.len() / 2)) {
                Ordering::Less if number % 2 == 1 => self.upgrade_node()?,
                Ordering::Equal if self.plan.has(Item::Upgrade) => self.upgrade_amid_puts()?,
                Ordering::Less | Ordering::Equal | Ordering::Greater => {}
            }
            self.event(event)?;
        }
        self.check_progress()?;
        self.settle()
    }

    /// Lets all engines work for this long.
    pub fn load(&mut self, length: Nanos) -> Result<(), Found> {
        (self.works_until, self.hurries_until) =
            (self.now().plus(length), self.now().plus(length.min(millis(60))));
        self.work(length)
    }

    /// Lets the cluster, the calls that are under way and the engines of growing files go on for this long.
    pub fn work(&mut self, length: Nanos) -> Result<(), Found> {
        let end = self.now().plus(length);
        while self.now() < end {
            self.cluster.go_on(millis(4))?;
            self.end_spans(self.now());
            self.step_recovery();
            self.step_copies()?;
            self.step_files();
            self.step_queue();
            self.step_registers()?;
            self.step_objects()?;
            self.step_buckets();
            self.step_pasts()?;
            self.check_notes()?;
            self.step_engines()?;
            self.step_readers()?;
            if self.plan.has(Item::Log) {
                self.step_log()?;
            }
            if self.plan.has(Item::Journal) {
                self.step_journals()?;
            }
            let works = (self.rests_until..self.works_until).contains(&self.now());
            self.markers.iter_mut().try_for_each(|markers| markers.step(&mut self.cluster, works))?;
            for (item, mut call) in std::mem::take(&mut self.calls) {
                match poll_call(Pin::new(&mut call)) {
                    Some(answer) => self.tell(format_args!("a call of {item:?} ends: {answer}")),
                    None => self.calls.push((item, call)),
                }
            }
            self.note_overlaps();
        }
        Ok(())
    }

    /// Goes on until `look` finds nothing. Its finding is a violation when the time is over.
    pub fn soon(&mut self, look: impl FnMut(&mut Self) -> Result<Option<Found>, Found>) -> Result<(), Found> {
        self.within(SOON, look)
    }

    /// Does the same as `soon`, with another time.
    pub fn within(
        &mut self,
        time: Nanos,
        mut look: impl FnMut(&mut Self) -> Result<Option<Found>, Found>,
    ) -> Result<(), Found> {
        let end = self.now().plus(time);
        while let Some(lacks) = look(self)? {
            if self.now() > end {
                let tell = |(node, one): (NodeId, Problem)| {
                    format!("\n  node {node}: {} {:?} {:?}: {}", one.kind, one.shard, one.path, one.message)
                };
                let problems: String = self.problems().into_iter().map(tell).collect();
                return Err(found(lacks.checker, format!("{}{problems}", lacks.what)));
            }
            self.restart_failed();
            self.scrub_unserved();
            self.work(millis(100))?;
        }
        Ok(())
    }

    /// Restarts the nodes whose problems ask for that, after their disks work again.
    fn restart_failed(&mut self) {
        let problems = if self.plan.has(Item::FailingDisk) { self.problems() } else { Vec::new() };
        for (node, _) in
            problems.iter().filter(|(_, one)| one.remedy.ends_with("the disk, and restart the node"))
        {
            self.cluster.kill(*node, millis(20));
        }
    }

    /// Scrubs a shard whose file no node has served for long, as that problem says. Its holders may not know of rot.
    fn scrub_unserved(&mut self) {
        let problems =
            if self.plan.has(Item::Rot) && self.calls.is_empty() { self.problems() } else { Vec::new() };
        let is_old = |one: &Problem| one.kind == ProblemKind::FileUnavailable && one.seconds >= 30;
        let Some(shard) = problems.iter().find_map(|(_, one)| one.shard.filter(|_| is_old(one))) else {
            return;
        };
        for node in self.cluster.nodes() {
            if let Some((_, handle)) = self.handle(node, ShardId(shard)) {
                self.keep(None, handle.admin().scrub(secs(10)));
            }
        }
    }

    /// Goes on until a call is answered.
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
        let mut answer = None;
        self.soon(|run| {
            let call = run.cluster.host(run.any_member(SHARD)).engine().map(&call);
            let refusal = call
                .map(|call| run.answer(call))
                .transpose()?
                .map(|done| done.map(|done| answer = Some(done)));
            Ok(answer
                .is_none()
                .then(|| found("answers", format!("no call achieves that {aim}: {refusal:?}"))))
        })?;
        Ok(answer.expect("the wait has ended with it"))
    }

    /// Keeps a call until it is answered.
    pub fn keep<T: Debug>(&mut self, command: Option<Item>, call: impl Future<Output = T> + 'static) {
        self.calls.push((command, Box::pin(async move { format!("{:?}", call.await) })));
    }

    pub fn now(&self) -> Nanos {
        self.cluster.sim.now()
    }

    pub fn draw(&self, bound: u64) -> u64 {
        self.cluster.sim.draw(bound)
    }

    /// Draws a choice of the present event.
    pub fn choose(&self, bound: u64) -> u64 {
        self.choices.borrow_mut().below(bound)
    }

    /// Returns whether an engine of sealed files begins a call in this step. It does so in one of `odds` steps.
    pub fn is_due(&self, odds: u64) -> bool {
        let (now, odds) = (self.now(), if self.now() < self.hurries_until { odds / 10 } else { odds });
        now < self.works_until && now >= self.rests_until && self.draw(odds) == 0
    }

    pub fn any_shard(&self) -> ShardId {
        ShardId(self.draw(self.cluster.shape.shards.into()) as u32)
    }

    /// Returns whether a shard has cuts. No other engine writes to it.
    pub fn has_cuts(&self, shard: ShardId) -> bool {
        self.cluster.shape.cut_shard() == Some(shard)
    }

    pub fn paths(&self) -> Vec<&'static str> {
        PATHS[..if self.plan.has(Item::Growing) { self.plan.files.len() } else { 0 }].to_vec()
    }

    /// Returns whether the engines want a file or the log to have a writer.
    pub fn is_wanted(&self, path: &str) -> bool {
        self.abandoned.get(path).is_none_or(|until| self.now() >= *until)
    }

    /// Returns whether a node runs a shard, and has not been asked to leave.
    pub fn is_member(&self, node: NodeId, shard: ShardId) -> bool {
        self.orders.away != Some(node) && self.cluster.shard(node, shard).is_some()
    }

    /// Returns a node, which mostly is a member that runs.
    pub fn any_member(&self, shard: ShardId) -> NodeId {
        let draw = || NodeId(1 + self.draw(self.cluster.shape.nodes));
        (0..4).map(|_| draw()).find(|node| self.is_member(*node, shard)).unwrap_or_else(draw)
    }

    /// Returns a node, which mostly believes that it may write.
    pub fn any_writer(&self, shard: ShardId) -> NodeId {
        let holds =
            |node: &NodeId| self.handle(*node, shard).is_some_and(|(_, shard)| shard.writer().is_some());
        let nodes = self
            .cluster
            .nodes()
            .into_iter()
            .filter(|_| self.plan.has(Item::WriterLease) || self.has_cuts(shard));
        let writers: Vec<NodeId> = nodes.filter(holds).collect();
        writers
            .get(self.draw(writers.len().max(1) as u64) as usize)
            .copied()
            .unwrap_or_else(|| self.any_member(shard))
    }

    /// Returns the process of a node and its handle of a shard, if the node runs.
    pub fn handle(&self, node: NodeId, shard: ShardId) -> Option<(Process, Shard)> {
        let host = self.cluster.host(node);
        let power_cuts = u64::from(self.cluster.sim.host(node).power_cuts);
        Some((Process { node, life: host.life, power_cuts }, host.engine()?.shard(shard).ok()?))
    }

    pub fn runs(&self, process: Process) -> bool {
        let host = self.cluster.host(process.node);
        host.life == process.life && host.engine().is_some() && self.cluster.sim.is_up(process.node)
    }

    /// Returns the problems of all nodes that run.
    pub fn problems(&self) -> Vec<(NodeId, Problem)> {
        let of = |node| self.cluster.host(node).engine().map(Engine::problems).unwrap_or_default();
        self.cluster
            .nodes()
            .into_iter()
            .flat_map(|node| of(node).into_iter().map(move |one| (node, one)))
            .collect()
    }

    pub fn tell(&self, what: Arguments<'_>) {
        if self.is_told {
            eprintln!("{} ms: {what}", self.now().0 / 1_000_000);
        }
    }
}

impl Driver for Run {
    fn parts(&mut self) -> (&Cluster, &mut Markers) {
        (&self.cluster, self.markers.as_mut().expect("the plan has the item"))
    }

    fn until(&mut self, time: Nanos, mut look: impl FnMut(&mut Self) -> Option<Found>) -> Result<(), Found> {
        self.within(time, |run| Ok(look(run)))
    }
}
