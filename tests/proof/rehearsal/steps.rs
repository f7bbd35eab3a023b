//! Maintenance and faults of the rehearsal. A step lasts for a number of calls, so a slow machine does the same work.

use std::fs;
use std::sync::mpsc::SyncSender;
use std::time::Instant;

use support::chance::Chance;

use super::backups::Backups;
use super::directories::is_behind;
use super::nodes::{Done, Nodes};
use super::options::Options;
use super::restores::Restores;
use crate::endpoints::SUCCEEDED;
use crate::history::Shared;
use crate::notes::now;
use crate::s3::{CHORES, KINDS, LARGE_CALLS};

/// Least number of calls between two steps, and while a node is away.
const CALLS: u64 = 100;
/// Most large objects during which the first kill of all nodes waits for a node that is behind. Later ones take one.
const AMBUSH_OBJECTS: u64 = 8;
const RESTARTS: &str = "restarts";

/// Steps of the first round. Later rounds have them in a random order.
pub const ROUND: [Step; 7] =
    [Step::KillAll, Step::KillTwice, Step::Kill, Step::Freeze, Step::Stop, Step::Drain, Step::Wipe];

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Step {
    KillAll,
    /// Kills a node, and again while it starts or catches up.
    KillTwice,
    Kill,
    Freeze,
    /// Stops a node by SIGTERM alone, as systemd does.
    Stop,
    Drain,
    /// Kills a node, and starts it without its root.
    Wipe,
    /// Drains a node of the last release, and starts it with the program under test.
    Upgrade,
}

impl Step {
    pub fn name(self) -> &'static str {
        match self {
            Self::KillAll => "kill-all",
            Self::KillTwice => "kill-twice",
            Self::Kill => "kill",
            Self::Freeze => "freeze",
            Self::Stop => "stop",
            Self::Drain => "drain",
            Self::Wipe => "wipe",
            Self::Upgrade => "upgrade",
        }
    }
}

/// Driver of the nodes while the clients work.
pub struct Steps<'a, 'b> {
    pub nodes: &'a mut Nodes<'b>,
    pub options: &'a Options,
    pub history: &'a Shared,
    /// Orders for the client of large objects.
    pub large: SyncSender<()>,
    pub restores: Restores<'a>,
    pub backups: Backups<'a>,
    pub chance: Chance,
    pub began: Instant,
}

impl Steps<'_, '_> {
    /// Takes at least one whole round of steps, and waits until every kind of call has succeeded.
    pub fn run(mut self) -> Done {
        let all = self.options.nodes();
        self.work(None)?;
        if self.options.older.is_some() {
            all.iter().try_for_each(|node| self.take(Step::Upgrade, *node))?;
            self.history.lock().older_until = now();
            self.nodes.insist(all[0], "members raise-level")?;
        }
        let mut round = self.options.round.clone();
        for step in round.drain(..) {
            let node = self.chance.one_of(&all);
            self.take(step, node)?;
        }
        let history = self.history;
        let counted = |row: &str| history.lock().counted(row);
        while counted(RESTARTS) < self.options.restarts
            || self.began.elapsed().as_secs() / 60 < self.options.minutes
        {
            if round.is_empty() {
                round.clone_from(&self.options.round);
            }
            let step = round.swap_remove(self.chance.below(round.len()));
            let node = self.chance.one_of(&all);
            self.take(step, node)?;
        }
        self.tell("the last calls");
        self.under_large_writes("large objects are read", || {
            LARGE_CALLS.into_iter().all(|row| counted(row) > 0)
        })?;
        let kinds = KINDS.map(|kind| format!("{SUCCEEDED}: {kind}"));
        kinds
            .iter()
            .map(String::as_str)
            .chain(CHORES)
            .try_for_each(|row| self.nodes.until(row, || counted(row) > 0))
    }

    fn take(&mut self, step: Step, node: usize) -> Done {
        if matches!(step, Step::Stop | Step::Drain | Step::Wipe | Step::Upgrade) {
            self.nodes.until_healthy()?;
        }
        let nodes = if step == Step::KillAll { self.options.nodes() } else { vec![node] };
        let past = self.restores.spoil()?;
        self.tell(&format!("{} {nodes:?}", step.name()));
        let mut history = self.history.lock();
        history.event(&format!("steps: {}", step.name()), &nodes);
        history.healed_at = u64::MAX;
        drop(history);
        self.disturb(step, node)?;
        nodes.iter().try_for_each(|node| self.nodes.until_readiness(*node, 200))?;
        self.history.lock().healed_at = now();
        self.restores.restore(self.nodes, node, &past)?;
        self.history.lock().count("buckets restored to the second before a step", 1);
        self.backups.check(&format!("the step {}", step.name()))?;
        self.work(None)
    }

    fn disturb(&mut self, step: Step, node: usize) -> Done {
        match step {
            Step::KillAll => {
                let all = self.options.nodes();
                self.backups.create(self.nodes, node)?;
                self.ambush()?;
                self.nodes.end(&all, libc::SIGKILL)?;
                all.into_iter().for_each(|node| self.restart(node));
                self.backups.delete_and_restore(self.nodes, node, None)?;
            }
            Step::KillTwice => {
                self.disturb(Step::Kill, node)?;
                self.chance.sleep(1500);
                self.nodes.end(&[node], libc::SIGKILL)?;
                self.restart(node);
            }
            Step::Kill | Step::Stop => {
                self.do_without(node, if step == Step::Kill { libc::SIGKILL } else { libc::SIGTERM })?;
                self.restart(node);
            }
            Step::Freeze => {
                self.nodes.signal(node, libc::SIGSTOP);
                self.work_without(node)?;
                self.nodes.signal(node, libc::SIGCONT);
            }
            Step::Drain | Step::Upgrade => {
                if step == Step::Drain {
                    let _is_busy = self.large.try_send(());
                    self.work(None)?;
                }
                self.nodes.command(node, "drain --within 120")?;
                self.nodes.until_readiness(node, 503)?;
                self.do_without(node, libc::SIGTERM)?;
                if step == Step::Upgrade {
                    self.nodes.install(node);
                }
                self.restart(node);
                self.nodes.until_healthy()?;
                self.nodes.command(node, "drain --undo --within 120")?;
                if step == Step::Upgrade {
                    self.restore_amid_upgrade(node)?;
                }
            }
            Step::Wipe => {
                self.do_without(node, libc::SIGKILL)?;
                fs::remove_dir_all(self.nodes.root(node)).expect("the root of a node");
                self.restart(node);
                // Until the node has its copies again, a further fault would be the second one.
                self.nodes.until_healthy()?;
            }
        }
        Ok(())
    }

    /// Waits for a moment at which a node's files lag behind its log. A start has most to do after such a moment.
    fn ambush(&mut self) -> Done {
        let roots = Vec::from_iter(self.options.nodes().into_iter().map(|node| self.nodes.root(node)));
        let history = self.history;
        let written = || LARGE_CALLS.into_iter().map(|row| history.lock().counted(row)).sum::<u64>();
        let is_first = history.lock().counted(&format!("steps: {}", Step::KillAll.name())) == 1;
        for _ in 0..if is_first { AMBUSH_OBJECTS } else { 1 } {
            let before = written();
            let is_due = || roots.iter().any(|root| is_behind(root)) || written() > before;
            self.under_large_writes("a large object is read", is_due)?;
            if written() == before {
                break;
            }
        }
        Ok(())
    }

    /// Orders one large object after the other until a condition holds.
    fn under_large_writes(&mut self, what: &str, is_done: impl Fn() -> bool) -> Done {
        self.nodes.until(what, || {
            if is_done() {
                return true;
            }
            let _is_busy = self.large.try_send(());
            false
        })
    }

    fn do_without(&mut self, node: usize, signal: i32) -> Done {
        self.nodes.end(&[node], signal)?;
        self.work_without(node)
    }

    /// Lets the clients work while a node is away. Then makes a backup through another node, and restores it at one.
    fn work_without(&mut self, absent: usize) -> Done {
        self.work(Some(absent))?;
        let others = Vec::from_iter(self.options.nodes().into_iter().filter(|node| *node != absent));
        self.backups.create(self.nodes, self.chance.one_of(&others))?;
        if self.history.lock().older_until == u64::MAX {
            // `restore_amid_upgrade` follows.
            return Ok(());
        }
        self.backups.delete_and_restore(self.nodes, self.chance.one_of(&others), None)
    }

    /// Restores the backup at a node that was just upgraded: by its own command, and by that of the last release. The
    /// cluster still has the older level, and the later nodes have the older program.
    fn restore_amid_upgrade(&mut self, node: usize) -> Done {
        // Both commands need a node that holds the bucket. In the long form, this node may not.
        if self.options.is_long {
            return Ok(());
        }
        self.backups.delete_and_restore(self.nodes, node, None)?;
        self.backups.delete_and_restore(self.nodes, node, self.options.older.as_deref())
    }

    fn restart(&mut self, node: usize) {
        self.history.lock().event(RESTARTS, &[node]);
        self.nodes.start(node);
    }

    /// Waits for further calls, and for a new write through each node but the absent one.
    fn work(&mut self, absent: Option<usize>) -> Done {
        let began = now();
        let due = self.history.lock().calls + CALLS;
        for node in self.options.nodes().into_iter().filter(|node| Some(*node) != absent) {
            let has_written = || self.history.lock().applied_at.get(&node) > Some(&began);
            self.nodes.until(&format!("node {node} is ready, and takes a write"), has_written)?;
        }
        self.nodes.until("calls are answered", || self.history.lock().calls >= due)
    }

    fn tell(&self, what: &str) {
        println!("{:>5} s, {:>6} calls: {what}", self.began.elapsed().as_secs(), self.history.lock().calls);
    }
}
