//! Events of the campaign. They begin one after the other and may overlap.

use ringway::cluster::Level;
use ringway::engine::{MemberRole, PlanChange};
use ringway::ids::{Nanos, NodeId};

use crate::nodes::checks::Found;
use crate::nodes::returning::empty_for;
use crate::nodes::tails::{file_at, tails_folder};
use crate::nodes::{millis, secs};
use crate::simulator::{self, Crash, How, Rule};

use super::logs::LOG;
use super::plan::{Call, Command, Event, Fault, Loss};
use super::run::{Run, SHARD};

impl Run {
    /// Draws an event, and lets the engines work until the next one.
    pub fn event(&mut self) -> Result<(), Found> {
        let event = self.plan.kinds[self.draw(self.plan.kinds.len() as u64) as usize];
        let paths = self.paths();
        let path = paths[self.draw(paths.len() as u64) as usize];
        let writer = self.writers.iter().rev().find(|writer| writer.id.file.path == path);
        let node = match (self.draw(4), writer, self.cluster.leader_of(SHARD.group())) {
            (0 | 1, Some(writer), _) => writer.id.node,
            (2, _, Some(leader)) => leader,
            _ => self.any_node(),
        };
        // Below level 10 a file outlives faults only.
        let is_high = self.is_upgraded;
        self.tell(format_args!("{event:?}, node {node}, {path}"));
        match event {
            Event::Fault(fault) => self.fault(fault, node),
            Event::Call(call) if is_high || !matches!(call, Call::Seal | Call::Remove) => {
                self.call(call, path)
            }
            Event::Loss(loss) if is_high => self.lose(loss, node, path)?,
            Event::Command(command) if is_high => self.command(command, node)?,
            Event::Call(_) | Event::Loss(_) | Event::Command(_) => return Ok(()),
        }
        *self.happened.entry(event).or_default() += 1;
        let most = [20, 300, 2000, 4000][self.draw(4) as usize];
        self.work(millis(self.draw(most)))
    }

    /// Returns the length of a fault. Some are longer than a placed shard waits for a node.
    fn length(&self) -> Nanos {
        millis(50 + self.draw(if self.draw(5) == 0 { 12_000 } else { 2500 }))
    }

    fn fault(&mut self, fault: Fault, node: NodeId) {
        let (length, other) = (self.length(), self.any_node());
        let rest = |these: &[NodeId]| -> Vec<NodeId> {
            (1..=self.plan.nodes).map(NodeId).filter(|node| !these.contains(node)).collect()
        };
        let (without_one, without_two) = (rest(&[node]), rest(&[node, other]));
        let place = [".record", ".data", "/tails", ".log", "raft"][self.draw(5) as usize];
        match fault {
            Fault::Kill => self.cluster.kill(node, length),
            Fault::PowerCut => self.cluster.power_cut(node, length),
            Fault::PowerCutOfAll => {
                for node in self.cluster.nodes() {
                    self.cluster.power_cut(node, self.length());
                }
            }
            Fault::CrashAtStep => {
                let how = if self.draw(2) == 0 { How::Kill } else { How::PowerCut };
                let crash = simulator::Fault::Crash(Crash { how, after: self.draw(2) == 0 });
                self.cluster
                    .sim
                    .fault(node, Rule::new(crash).on_durable_steps().path(place).skip(self.draw(8)));
            }
            Fault::Pause => self.cluster.sim.pause(node, length),
            Fault::Partition => self.cluster.sim.partition(&[node], &without_one),
            Fault::Split => {
                self.cluster.sim.heal();
                self.cluster.sim.partition(&[node, other], &without_two);
            }
            Fault::OneWay if self.draw(2) == 0 => {
                without_one.into_iter().for_each(|from| self.cluster.sim.block(from, node));
            }
            Fault::OneWay => self.cluster.sim.block(node, without_one[self.draw(2) as usize]),
            Fault::SlowDisk => {
                let slow = simulator::Fault::Slow(millis(20 + self.draw(1000)));
                self.cluster.sim.fault(node, Rule::new(slow).path(place).times(1 + self.draw(6)));
            }
        }
        if matches!(fault, Fault::Partition | Fault::Split | Fault::OneWay) {
            self.heals_at = Some(self.now().plus(length));
        }
        self.faults_end = self.faults_end.max(self.now().plus(length));
    }

    pub fn call(&mut self, call: Call, path: &'static str) {
        let later = self.now().plus(secs(3 + self.draw(20)));
        match call {
            Call::Race if self.plan.has_log && self.draw(2) == 0 => self.open_log(self.any_writing_node()),
            Call::Abandon if self.plan.has_log && self.draw(2) == 0 => self.abandon(LOG, later),
            Call::Race => (0..=self.draw(2)).for_each(|_| self.open(path, self.any_writing_node(), false)),
            Call::CutAfterOpening => self.open(path, self.any_writing_node(), true),
            Call::Cut | Call::Seal => {
                let mut writers = std::mem::take(&mut self.writers);
                for writer in writers.iter_mut().filter(|writer| writer.id.file.path == path) {
                    if call == Call::Cut { self.cut(writer) } else { self.seal(writer) }
                }
                self.writers = writers;
            }
            Call::Remove if self.ledger.borrow().is_unlisted(path) => {}
            Call::Remove => self.remove(path),
            Call::Abandon => self.abandon(path, later),
            Call::Rest => self.rests_until = later,
        }
    }

    /// Lets no engine have a file until this time.
    pub fn abandon(&mut self, path: &'static str, until: Nanos) {
        self.close_where(|writer| writer.id.file.path == path);
        self.openings.retain(|opening| opening.path != path);
        if path == LOG {
            self.logs.close();
        }
        self.abandoned.insert(path, until);
    }

    /// Waits until the last loss is made good, since the guarantee covers one at a time.
    fn recover(&mut self) -> Result<(), Found> {
        if self.is_weakened {
            self.calm()?;
            self.until_whole()?;
            self.is_weakened = false;
        }
        Ok(())
    }

    /// Lets a bare majority with this node get appends, and then stops the rest of that majority.
    fn leave_few_copies(&mut self, node: NodeId) -> Result<(), Found> {
        let mut others: Vec<NodeId> = self.holders().into_iter().filter(|other| *other != node).collect();
        others.sort_by_key(|other| self.writers.iter().all(|writer| writer.id.node != *other));
        let (ahead, lagging) = others.split_at(others.len().div_ceil(2));
        let length = millis(200 + self.draw(1500));
        lagging.iter().for_each(|other| self.cluster.kill(*other, length));
        self.work(length)?;
        let length = secs(3 + self.draw(5));
        ahead.iter().for_each(|other| self.cluster.kill(*other, length));
        self.faults_end = self.faults_end.max(self.now().plus(length));
        Ok(())
    }

    pub fn lose(&mut self, loss: Loss, node: NodeId, path: &str) -> Result<(), Found> {
        self.recover()?;
        self.is_weakened = true;
        if self.draw(2) == 0 {
            self.leave_few_copies(node)?;
        }
        if matches!(loss, Loss::Folder | Loss::Record | Loss::DamagedRecord) {
            self.ledger.borrow_mut().forgets(node);
            self.without_records.push(node);
        }
        self.tell(format_args!("node {node} loses: {loss:?}"));
        let (length, chance) = (millis(50 + self.draw(2000)), self.draw(1 << 20));
        self.faults_end = self.faults_end.max(self.now().plus(length));
        self.cluster.power_cut(node, length);
        self.close_where(|writer| writer.id.node == node);
        let mut host = self.cluster.sim.host(node);
        let all = host.disk.paths(&tails_folder());
        let ending = |end: &'static str| all.iter().filter(move |name| name.ends_with(end)).cloned();
        let is_growing = self.ledger.borrow().listing(path) != super::ledger::Listing::Sealed;
        let own = Some(file_at(path)).filter(|own| is_growing && host.disk.file(own).is_some());
        match loss {
            Loss::Disk => {
                drop(host);
                empty_for(&mut self.cluster, node, length);
            }
            Loss::Folder if all.is_empty() => {}
            Loss::Folder => host.disk.remove(&tails_folder()),
            Loss::Record => ending(".record").for_each(|name| host.disk.remove(&name)),
            // Damage to the latest slot alone cannot be told from a torn write.
            Loss::DamagedRecord => {
                ending(".record").for_each(|name| host.disk.overwrite(&name, &[0x5a; 16_384]))
            }
            Loss::Copy => ending(".data").chain(own).for_each(|name| host.disk.remove(&name)),
            Loss::ShortCopy => {
                for name in ending(".data").chain(own) {
                    let content = host.disk.file(&name).expect("the file is listed");
                    host.disk.overwrite(&name, &content[..chance as usize % (content.len() + 1)]);
                }
            }
        }
        Ok(())
    }

    fn command(&mut self, command: Command, node: NodeId) -> Result<(), Found> {
        let takes_vote = matches!(command, Command::LeaveOrJoin | Command::Vote);
        if takes_vote && self.away.is_some() {
            self.bring_back();
            return Ok(());
        }
        // Two voters do not outlive a loss.
        if takes_vote && self.plan.nodes == 3 {
            self.recover()?;
            self.is_weakened = true;
        }
        let asked = self.any_node();
        let Some(engine) = self.cluster.host(asked).engine().cloned() else { return Ok(()) };
        match command {
            Command::HandOver => self.keep(engine.transfer_leader(SHARD.group(), node)),
            Command::Drain => {
                if let Some(before) = self.drained.replace(node).filter(|before| *before != node) {
                    self.keep(engine.plan_member(before, PlanChange::Drained(false), secs(5)));
                    self.keep(engine.plan_member(before, PlanChange::Priority(1), secs(5)));
                }
                self.keep(engine.plan_member(node, PlanChange::Drained(true), secs(5)));
                self.keep(engine.plan_member(node, PlanChange::Priority(0), secs(5)));
            }
            Command::LeaveOrJoin => self.keep(engine.remove_member(node, secs(10))),
            Command::Vote => self.keep(engine.set_member_role(node, MemberRole::NonVoter, secs(5))),
        }
        self.away = self.away.or(takes_vote.then_some(node));
        Ok(())
    }

    /// Asks for the return of the node that has left or lost its vote.
    fn bring_back(&mut self) {
        let (Some(node), asked) = (self.away, self.any_node()) else { return };
        let Some(engine) = self.cluster.host(asked).engine().cloned() else { return };
        self.keep(engine.add_member(node, self.cluster.config(node).listen, MemberRole::Voter, secs(3)));
        if self.drained != Some(node) {
            self.keep(engine.plan_member(node, PlanChange::Drained(false), secs(3)));
        }
    }

    /// Replaces the builds one after the other, and raises the level. Some files have a writer then, and some do not.
    pub fn upgrade(&mut self) -> Result<(), Found> {
        for node in self.cluster.nodes() {
            self.cluster.host_mut(node).held_at = None;
            self.cluster.kill(node, millis(50 + self.draw(300)));
            self.work(millis(self.draw(1500)))?;
        }
        self.calm()?;
        self.work(secs(2))?;
        for path in self.paths() {
            if self.draw(2) == 0 {
                self.abandon(path, self.now().plus(secs(5 + self.draw(30))));
            }
        }
        self.tell(format_args!("the level is raised"));
        let level = self.insist("the level rises", |engine| engine.raise_level(secs(5)))?;
        assert_eq!(level, Level::BUILD.0);
        // A loss has to wait until the files are listed.
        (self.is_upgraded, self.is_weakened) = (true, true);
        Ok(())
    }
}
