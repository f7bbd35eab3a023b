//! Runs a keeper in each process, and an engine where the keeper permits one, as `ringway run` does.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;

use ringway::internal::cuts::{
    At, CUTS_FOLDER, Changes, CutAnswer, CutControl, CutRequest, Rules, Runner, Section, keep,
};
use ringway::limits::INLINE_FILE_BYTES_MAX;
use ringway::{Nanos, NodeId, Reply, Shard, ShardId};

use crate::nodes::checks::Found;
use crate::nodes::cluster::{Cluster, poll_call};
use crate::nodes::host::poll;
use crate::nodes::tails::found;
use crate::simulator::{How, Rng};

use super::engine::Engine;
use super::files::Files;
use super::history::{History, Layout, State};
use super::site::{Role, SimHost, Site};
use super::stops::{Stop, Stops};

/// Time for which a cut is kept after a large loss.
const KEPT_TIME: Nanos = Nanos::from_secs(1200);

pub struct Markers {
    pub shard: ShardId,
    /// Whether a majority always has two nodes or more, and none of them loses its disk.
    keeps_copies: bool,
    /// Whether the engine works, whatever the caller of `step` says.
    pub(super) is_urged: bool,
    pub(super) sites: BTreeMap<NodeId, Rc<RefCell<Site>>>,
    pub(super) processes: BTreeMap<NodeId, Process>,
    /// Node of each engine so far, with its first state and the last one that is known.
    pub(super) engines: Vec<(NodeId, State, State)>,
    /// Number of the last cut at the start of each engine.
    first_cuts: Vec<Option<u64>>,
    /// States that no failover may lose, each with the position of its engine.
    pub(super) confirmed: Vec<(usize, State)>,
    pub(super) history: Rc<RefCell<History>>,
    /// Request of an operator to end the kept cuts.
    pub(super) confirmation: Option<Reply<CutAnswer>>,
    power_cuts: BTreeMap<NodeId, u32>,
    holds_deletions: bool,
    pub(super) stops: Stops,
    rng: Rng,
}

pub(super) struct Process {
    life: u32,
    shard: Shard,
    pub(super) control: CutControl,
    _runner: Runner,
    keeper: Pin<Box<dyn Future<Output = ()>>>,
    sleeps_until: Nanos,
    /// Permission of the last engine, and its position among all engines.
    permit: Option<u64>,
    engine: usize,
    /// Epoch of the lease in which the engine has stopped for a hand-over.
    hands_over: Option<u64>,
    wait: Option<Wait>,
    stop: Option<Stop>,
}

struct Wait {
    reply: Reply<CutAnswer>,
    engine: usize,
    state: State,
    files: BTreeMap<String, Rc<[u8]>>,
}

impl Markers {
    /// Returns the model for a cluster that has a shard of cuts. Eight successive seeds have each layout with and
    /// without notifications.
    pub fn new(cluster: &Cluster, keeps_copies: bool) -> Option<Self> {
        let (seed, shard) = (cluster.sim.seed(), cluster.shape.cut_shard()?);
        let layout =
            [Layout::Replaced, Layout::Appended, Layout::Numbered, Layout::Folders][seed as usize % 4];
        let (history, mut rng) = (Rc::new(RefCell::new(History::new(layout))), Rng::new(seed ^ 0xe61e));
        let mut site = |node| Site {
            files: Files::new(cluster.sim.shared_world(), node, shard, Rng::new(rng.word())),
            history: Rc::clone(&history),
            has_notifications: seed % 8 < 4,
            is_large: seed % 5 == 2,
            engine: None,
            may_commit: false,
            role: Role::Replica,
            seen: 0,
            crash: None,
            has_failed: false,
            delay: Nanos(0),
            skipped: Nanos(0),
            found: None,
        };
        Some(Self {
            shard,
            keeps_copies,
            is_urged: false,
            sites: cluster
                .nodes()
                .into_iter()
                .map(|node| (node, Rc::new(RefCell::new(site(node)))))
                .collect(),
            processes: BTreeMap::new(),
            engines: Vec::new(),
            first_cuts: Vec::new(),
            confirmed: Vec::new(),
            history,
            confirmation: None,
            power_cuts: BTreeMap::new(),
            holds_deletions: rng.coin(),
            stops: Stops::new(seed),
            rng,
        })
    }

    /// Lets the keepers and the engines go on. Without `works`, an engine only ends the commit that it has begun.
    pub fn step(&mut self, cluster: &mut Cluster, works: bool) -> Result<(), Found> {
        for (node, site) in self.sites.clone() {
            let Some(mut process) = self.process(cluster, node)? else { continue };
            let (now, host) = (cluster.sim.now(), cluster.sim.host(node));
            let runs = !host.doomed && !host.frozen && now >= host.stopped_until;
            drop(host);
            site.borrow_mut().may_commit = works || self.is_urged;
            if runs && now >= process.sleeps_until {
                assert!(poll_call(Pin::new(&mut process.keeper)).is_none(), "a keeper never ends");
                site.borrow_mut().check_rest()?;
                process.sleeps_until = now.plus(std::mem::take(&mut site.borrow_mut().delay));
            }
            let site = &mut *site.borrow_mut();
            match site.crash {
                Some(How::Kill) => cluster.sim.kill(node),
                Some(How::PowerCut) => cluster.sim.power_cut(node),
                None if runs => {
                    let (own, now) =
                        (cluster.host(node).engine().expect("the process runs"), works.then_some(now));
                    process.stop =
                        self.stops.step(process.stop, own, &process.control, site.engine.is_some(), now);
                    self.supervise(cluster, site, &mut process)?;
                    self.wait(cluster, site, &mut process)?;
                }
                None => {}
            }
            self.processes.insert(node, process);
            site.found.take().map_or(Ok(()), Err)?;
        }
        Ok(())
    }

    /// Lets each directory be set back once. After a recovery, a keeper treats its files like those of a former writer.
    pub fn expect_recovery(&mut self) {
        for (node, site) in self.sites.iter().filter(|(_, site)| site.borrow().role == Role::Replica) {
            site.borrow_mut().role = Role::Written(
                self.processes.get(node).and_then(|one| Some(one.control.status().landed?.number)),
            );
        }
    }

    /// Returns the node of the latest engine, while that runs.
    pub fn writer(&self) -> Option<NodeId> {
        self.engines.last().map(|(node, ..)| *node).filter(|node| self.sites[node].borrow().engine.is_some())
    }

    /// Takes the process of a node, or begins one. Checks the directory after a power cut.
    fn process(&mut self, cluster: &Cluster, node: NodeId) -> Result<Option<Process>, Found> {
        let host = cluster.host(node);
        let engine = host.engine().filter(|_| cluster.sim.is_up(node));
        if let Some(process) =
            self.processes.remove(&node).filter(|one| one.life == host.life && engine.is_some())
        {
            return Ok(Some(process));
        }
        let (mut site, power_cuts) = (self.sites[&node].borrow_mut(), cluster.sim.host(node).power_cuts);
        (site.engine, site.crash, site.files.changes) = (None, None, Changes::default());
        site.files.watched.clear();
        if self.power_cuts.insert(node, power_cuts) != Some(power_cuts) {
            site.seen = 0;
            if !matches!(site.role, Role::SetBack(_)) && !site.has_plan() {
                site.read()?;
            }
        }
        let Some(engine) = engine else { return Ok(None) };
        let shard = engine.shard(self.shard).expect("the cluster has the shard");
        let rules = Rules::new(self.history.borrow().layout.patterns()).expect("the patterns are valid");
        let (section, control) = (
            Section {
                rules,
                in_last_cut: Vec::new(),
                holds_deletions: self.holds_deletions,
                keeps_for: KEPT_TIME,
            },
            CutControl::new(shard.clone()),
        );
        Ok(Some(Process {
            life: host.life,
            shard,
            keeper: Box::pin(keep(
                engine.clone(),
                control.clone(),
                Some(section),
                SimHost(Rc::clone(&self.sites[&node])),
            )),
            _runner: control.attach(),
            control,
            sleeps_until: Nanos(0),
            permit: None,
            engine: 0,
            hands_over: None,
            wait: None,
            stop: None,
        }))
    }

    /// Starts, runs and stops the engine of a node. An engine goes on for some steps after its permission has ended.
    fn supervise(&mut self, cluster: &Cluster, site: &mut Site, process: &mut Process) -> Result<(), Found> {
        let (node, status) = (site.files.node, process.control.status());
        let permit =
            process.control.permit().filter(|_| !process.stop.as_ref().is_some_and(Stop::is_planned));
        if let Role::Written(from) | Role::SetBack(from) = site.role
            && status.landed.is_some_and(|cut| cut.node != node && Some(cut.number) != from)
            && !site.has_plan()
        {
            site.role = Role::Replica;
            site.read()?;
        }
        // The keeper ends its tenure after the last cut, and before the lease goes.
        if process
            .hands_over
            .take_if(|_| !status.is_writer)
            .is_some_and(|epoch| process.shard.writer() == Some(epoch))
        {
            self.confirmed.push((process.engine, self.engines[process.engine].2));
            self.check_confirmed()?;
        }
        if site.engine.is_none() && permit.is_some() {
            let state = site.read()?;
            tracing::info!(%node, state, "an engine starts");
            (site.engine, site.role) = (Some(Engine::default()), Role::Written(self.last_cut(cluster, node)));
            (process.permit, process.engine, process.hands_over) = (permit, self.engines.len(), None);
            self.engines.push((node, state, state));
            self.first_cuts.push(self.last_cut(cluster, node));
            self.check_confirmed()?;
        }
        site.engine.iter_mut().filter(|_| permit != process.permit).for_each(Engine::wake);
        site.run_engine(4);
        if site.engine.is_some() && permit != process.permit && self.rng.below(8) == 0 {
            (site.engine, self.engines[process.engine].2) = (None, site.read()?);
            tracing::info!(%node, state = site.seen, "an engine stops");
            process.hands_over = process.shard.writer().filter(|_| permit.is_none() && status.is_writer);
        }
        Ok(())
    }

    /// Returns the number of the head in a node's manifest. The keeper's status may still have an earlier one.
    fn last_cut(&self, cluster: &Cluster, node: NodeId) -> Option<u64> {
        let machine = cluster.shard(node, self.shard)?.group().machine();
        machine
            .borrow()
            .entries(None)
            .find_map(|one| one.path().as_str().split_once("/head-")?.1[..20].parse().ok())
    }

    /// Asks now and then to wait for the engine's commits, and notes what the answers confirm.
    fn wait(&mut self, cluster: &Cluster, site: &mut Site, process: &mut Process) -> Result<(), Found> {
        let needs = |site: &Site| {
            let history = site.history.borrow();
            let opened = history.open(&site.files.host().disk, &site.files.directory);
            opened.map(|(version, _)| version.needs.clone()).unwrap_or_default()
        };
        let is_last = matches!(process.stop, Some(Stop::Waiting(_))) && process.control.permit().is_some();
        if process.wait.is_none()
            && (is_last || (site.engine.is_some() && site.may_commit && self.rng.below(40) == 0))
        {
            let (state, reply) = (site.read()?, process.control.ask(CutRequest::Wait));
            process.wait = Some(Wait { reply, engine: process.engine, state, files: needs(site) });
        }
        let Some(answer) = process.wait.as_mut().and_then(|wait| poll(&mut wait.reply)) else {
            return Ok(());
        };
        let (Some(Wait { engine, state, files, .. }), Ok(Ok(cut))) = (process.wait.take(), answer) else {
            return Ok(());
        };
        tracing::info!(node = %site.files.node, state, ?cut, "a wait ends");
        // A wait outlasts the tenures of other nodes that make no cut. Their engines began before this confirmation.
        let is_excused = |later: &usize| {
            let (node, first, _) = self.engines[*later];
            self.first_cuts[*later] < cut.map(|cut| cut.number)
                && (node != site.files.node || self.history.borrow().includes(first, state))
        };
        let engine = (engine + 1..self.engines.len()).take_while(is_excused).last().unwrap_or(engine);
        self.confirmed.extend((state > 0).then_some((engine, state)));
        let (folder, present) = (site.files.path(At::Directory(CUTS_FOLDER)), needs(site));
        // The cut may be a later one, without the files that a compaction has replaced since.
        for (path, bytes) in files.iter().filter(|(path, _)| self.keeps_copies && present.contains_key(*path))
        {
            let end = format!(".{}~", path.replace('/', "%2F"));
            let has = |node: &&NodeId| {
                let disk = &cluster.sim.host(**node).disk;
                let mut names = disk
                    .absolute(folder.as_bytes())
                    .and_then(|at| disk.names(at))
                    .into_iter()
                    .flat_map(|all| all.iter());
                names.any(|(name, inode)| {
                    name.ends_with(end.as_bytes()) && disk.stat(inode).bytes == bytes.len() as u64
                })
            };
            if bytes.len() as u64 > INLINE_FILE_BYTES_MAX && self.sites.keys().filter(has).count() < 2 {
                return Err(found("confirmed", format!("{cut:?} is confirmed, and no majority has {path}")));
            }
        }
        self.check_confirmed()
    }

    /// Checks that each engine has begun with all that was confirmed before, and that confirmed states never fork.
    fn check_confirmed(&self) -> Result<(), Found> {
        let history = self.history.borrow();
        for (engine, state) in &self.confirmed {
            let (_, last) = self.confirmed[self.confirmed.len() - 1];
            if !history.includes(last, *state) && !history.includes(*state, last) {
                return Err(found(
                    "confirmed",
                    format!("neither of the confirmed states {state} and {last} has the other"),
                ));
            }
            let mut later = self.engines[engine + 1..].iter();
            if let Some((node, first, _)) = later.find(|(_, first, _)| !history.includes(*first, *state)) {
                let of = self.engines[*engine].0;
                return Err(found(
                    "confirmed",
                    format!("node {node} begins at state {first}, without {state} of node {of}"),
                ));
            }
        }
        Ok(())
    }
}
