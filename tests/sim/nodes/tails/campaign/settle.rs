//! Checkers for the time after the last fault.

use ringway::engine::{Engine, MemberRole, PlanChange, Problem, TailStatus};
use ringway::ids::{GroupId, Nanos, NodeId};
use ringway::raft::GroupRole;

use crate::nodes::checks::Found;
use crate::nodes::tails::{file_at, found, tails_folder};
use crate::nodes::{millis, secs};

use super::ledger::{Listing, bytes_of};
use super::logs::LOG;
use super::run::{Run, SHARD};

/// Time after the last fault in which each condition has to hold.
const SOON: Nanos = secs(45);

impl Run {
    /// Ends all faults, and waits for the nodes and for the calls that are under way.
    pub fn calm(&mut self) -> Result<(), Found> {
        self.cluster.sim.heal();
        self.cluster.nodes().into_iter().for_each(|node| self.cluster.sim.clear_faults(node));
        self.work(self.faults_end.max(self.now()).since(self.now()))?;
        self.soon(|run| {
            let down = run.cluster.hosts.iter().find(|host| host.engine().is_none());
            Ok(down.map(|host| found("starts", format!("node {}: {:?}", host.node, host.refused))))
        })
    }

    /// Ends the run. First no engine writes, and then the engines seal all files.
    pub fn settle(&mut self) -> Result<(), Found> {
        self.tell(format_args!("the last fault ends"));
        (self.deletes, self.rests_until) = (false, Nanos(0));
        self.paths().into_iter().chain([LOG]).for_each(|path| self.abandon(path, Nanos(u64::MAX)));
        self.calm()?;
        // A fault may have kept an earlier drain from being undone.
        let (drained, away) = (self.drained, self.away);
        for node in self.cluster.nodes() {
            if self.plan.is_placed && drained.is_some_and(|last| last != node) && away != Some(node) {
                self.insist("a node is not drained", |engine| {
                    engine.plan_member(node, PlanChange::Drained(false), secs(3))
                })?;
            }
        }
        self.until_whole()?;
        self.soon(|run| Ok(run.ended_copy()?.or_else(|| run.problem())))?;
        self.soon(|run| {
            Ok(run.logs.unread().map(|last| found("readers", format!("no reader comes to {last}"))))
        })?;
        self.tell(format_args!("the engines seal all files"));
        self.abandoned.clear();
        let last = self.logs.last();
        self.soon(|run| {
            let mut writers = std::mem::take(&mut run.writers);
            writers.iter_mut().for_each(|writer| run.seal(writer));
            run.writers = writers;
            let open =
                run.paths().into_iter().find(|path| run.ledger.borrow().listing(path) != Listing::Sealed);
            let open = open.or((run.plan.has_log && run.logs.last() == last).then_some(LOG));
            Ok(open.map(|path| found("opens", format!("no engine can open {path} and go on"))))
        })?;
        self.abandon(LOG, Nanos(u64::MAX));
        self.soon(|run| Ok(run.other_content()?.or(run.ended_copy()?).or_else(|| run.problem())))
    }

    /// Waits until all nodes vote, and each holder of the shard has each file.
    pub fn until_whole(&mut self) -> Result<(), Found> {
        self.soon(|run| Ok(run.calls.first().map(|_| found("answers", "a call has no answer".to_owned()))))?;
        if let Some(node) = self.away {
            let address = self.cluster.config(node).listen;
            let add = |engine: &Engine| engine.add_member(node, address, MemberRole::Voter, secs(3));
            self.insist("a node returns", add)?;
            if self.drained != Some(node) {
                self.insist("a node is not drained", |engine| {
                    engine.plan_member(node, PlanChange::Drained(false), secs(3))
                })?;
            }
            // A removal that was under way may have ended only now.
            self.work(secs(2))?;
            self.insist("a node returns", add)?;
            self.away = None;
        }
        // A copy is complete a moment before its node counts on it.
        for _ in 0..2 {
            self.soon(|run| match run.changing_voters()? {
                None => run.lacking_copy(),
                changing => Ok(changing),
            })?;
            self.work(millis(600))?;
        }
        Ok(())
    }

    /// Lets the engines work until `look` finds nothing. Its finding is a violation when the time is over.
    fn soon(&mut self, look: impl Fn(&mut Self) -> Result<Option<Found>, Found>) -> Result<(), Found> {
        let end = self.now().plus(SOON);
        while let Some(lacks) = look(self)? {
            if self.now() > end {
                let problem = self.problem().map(|problem| problem.what).unwrap_or_default();
                return Err(found(
                    lacks.checker,
                    format!("{}; {}", lacks.what, if problem == lacks.what { "" } else { &problem }),
                ));
            }
            self.work(millis(250))?;
        }
        Ok(())
    }

    fn all_vote_in_cluster(&self, node: NodeId) -> bool {
        self.cluster.view(node, GroupId::CLUSTER).is_some_and(|view| {
            view.role != GroupRole::Learner && view.sets.iter().all(|set| set.len() as u64 == self.plan.nodes)
        })
    }

    /// Returns the nodes that run the shard.
    pub fn holders(&self) -> Vec<NodeId> {
        self.placed_nodes().filter(|node| self.cluster.shard(*node, SHARD).is_some()).collect()
    }

    /// Returns the nodes except those that have left, have returned with segments, and have not got the shard again.
    /// Such a node keeps its files for the operator, and says so.
    fn placed_nodes(&self) -> impl Iterator<Item = NodeId> {
        let keeps =
            |engine: &Engine| engine.problems().iter().any(|one| one.message.contains("files of its own"));
        self.cluster
            .nodes()
            .into_iter()
            .filter(move |node| !self.cluster.host(*node).engine().is_some_and(keeps))
    }

    fn changing_voters(&mut self) -> Result<Option<Found>, Found> {
        let unsettled = |what: String| Ok(Some(found("voters", what)));
        if let Some(node) = self.cluster.nodes().into_iter().find(|node| !self.all_vote_in_cluster(*node)) {
            return unsettled(format!("node {node} has {:?}", self.cluster.view(node, GroupId::CLUSTER)));
        }
        if self.plan.is_placed {
            let report = self.insist("placement is reported", Engine::placement)?;
            let placed = &report.shards[0];
            if placed.waits_for.is_some() || placed.replicas.iter().any(|replica| replica.state != "present")
            {
                return unsettled(format!("{placed:?}"));
            }
        }
        let holders = self.holders();
        if holders.len() as u64 != if self.plan.is_placed { 3 } else { self.plan.nodes } {
            return unsettled(format!("{holders:?} hold the shard"));
        }
        for node in &holders {
            let shard = self.cluster.shard(*node, SHARD).expect("it is a holder");
            let (group, voters) = (shard.group(), shard.group().voters());
            if group.is_changing()
                || group.watermarks().role == GroupRole::Learner
                || !voters.keys().eq(&holders)
            {
                return unsettled(format!("node {node} has {:?}", self.cluster.view(*node, SHARD.group())));
            }
            let machine = group.machine();
            let state = machine.borrow();
            if let Some(file) =
                state.all_growing().find(|file| !file.voters.iter().copied().eq(voters.clone()))
            {
                return unsettled(format!("node {node} has {file:?}, and the voters {voters:?}"));
            }
        }
        Ok(None)
    }

    /// Finds a holder that lacks acknowledged bytes of a growing file.
    fn lacking_copy(&mut self) -> Result<Option<Found>, Found> {
        for path in self.growing().into_iter().filter(|path| path.starts_with(LOG)) {
            let due = self.logs.due(&path);
            for node in self.holders().into_iter().filter(|_| due > 0) {
                let listed = self.listed_on(node)?.into_iter().find(|tail| tail.path == path);
                if listed.as_ref().is_none_or(|tail| tail.durable < due) {
                    return Ok(Some(found(
                        "copies",
                        format!("node {node} lacks some of {due} bytes: {listed:?}"),
                    )));
                }
            }
        }
        for path in self.paths() {
            if self.ledger.borrow().is_unlisted(path) {
                return Ok(Some(found("copies", format!("the manifest does not list {path}"))));
            }
            if !matches!(self.ledger.borrow().listing(path), Listing::Growing(_)) {
                continue;
            }
            let due = bytes_of(self.ledger.borrow().due(self.ledger.borrow().present(path))?);
            for node in self.holders().into_iter().filter(|_| !due.is_empty()) {
                let listed = self.listed_on(node)?.into_iter().find(|tail| tail.path == path);
                let host = self.cluster.sim.host(node);
                let mut names = host.disk.paths(&tails_folder()).into_iter().chain([file_at(path)]);
                let has = names.any(|name| host.disk.file(&name).is_some_and(|copy| copy.starts_with(&due)));
                if !has || listed.as_ref().is_none_or(|tail| tail.durable < due.len() as u64) {
                    let what = format!("node {node} lacks some of {} bytes of {path}: {listed:?}", due.len());
                    return Ok(Some(found("copies", what)));
                }
            }
        }
        Ok(None)
    }

    /// Returns the paths of the growing files that the shard's leader knows.
    fn growing(&self) -> Vec<String> {
        let leader = self.cluster.leader_of(SHARD.group()).and_then(|node| self.cluster.shard(node, SHARD));
        let machine = leader.map(|shard| shard.group().machine());
        machine.map_or_else(Vec::new, |state| {
            state.borrow().all_growing().map(|file| file.path.clone()).collect()
        })
    }

    fn listed_on(&mut self, node: NodeId) -> Result<Vec<TailStatus>, Found> {
        let Some((_, shard)) = self.handle(node) else { return Ok(Vec::new()) };
        Ok(self.answer(shard.tails())?.map(|listed| listed.tails).unwrap_or_default())
    }

    /// Finds a copy or a record of a file that has ended.
    fn ended_copy(&mut self) -> Result<Option<Found>, Found> {
        for node in self.placed_nodes().collect::<Vec<_>>() {
            let listed = self.listed_on(node)?;
            let growing = self.growing();
            let names = self.cluster.sim.host(node).disk.paths(&tails_folder());
            let count = |end| names.iter().filter(|name| name.ends_with(end)).count();
            if listed.iter().any(|tail| !growing.contains(&tail.path))
                || count(".data").max(count(".record")).max(count(".engine")) > listed.len()
            {
                return Ok(Some(found("ended_copies", format!("node {node} has {listed:?} and {names:?}"))));
            }
        }
        Ok(None)
    }

    fn problem(&self) -> Option<Found> {
        let of = |node| self.cluster.host(node).engine().map(Engine::problems).unwrap_or_default();
        let all = self.placed_nodes().flat_map(|node| of(node).into_iter().map(move |one| (node, one)));
        let is_due = |(node, problem): &(NodeId, Problem)| {
            let is_copy = problem.path.as_ref().is_some_and(|path| path.rsplit('.').next() == Some("data"));
            problem.kind.name() == "appends_set_aside" && is_copy && self.without_records.contains(node)
        };
        let problems: Vec<_> = all.filter(|problem| !is_due(problem)).collect();
        (!problems.is_empty()).then(|| found("problems", format!("{problems:?}")))
    }

    /// Finds a holder or a reader that does not have the sealed bytes.
    fn other_content(&self) -> Result<Option<Found>, Found> {
        for path in self.paths() {
            let ledger = self.ledger.borrow();
            let sealed = bytes_of(ledger.due(ledger.present(path))?);
            let differs = |node: &NodeId| {
                self.cluster.sim.host(*node).disk.file(&file_at(path)).as_ref() != Some(&sealed)
            };
            if let Some(node) = self.holders().into_iter().find(differs) {
                return Ok(Some(found("one_content", format!("node {node} has other bytes under {path}"))));
            }
            let mut readers = self.readers.iter().filter(|reader| reader.path == path);
            if let Some(reader) = readers.find(|reader| !reader.is_at_end || reader.content != sealed) {
                let (node, place, all) = (reader.node, reader.place, sealed.len());
                return Ok(Some(found(
                    "readers",
                    format!("the reader of {path} on {node} is at {place} of {all}"),
                )));
            }
        }
        Ok(None)
    }
}
