//! Events of the campaign. They begin one after the other and may overlap.

use ringway::cluster::Level;
use ringway::{Nanos, NodeId, ShardId};

use crate::nodes::checks::Found;
use crate::nodes::tails::found;
use crate::nodes::{millis, secs};
use crate::simulator::Rng;

use super::growing::logs::LOG;
use super::growing::{PATHS, SHARD};
use super::plan::{CALLS, COMMANDS, Event, Item, LOSSES};
use super::run::Run;

/// Place of an event.
#[derive(Clone, Copy, Debug)]
pub struct Aim {
    pub node: NodeId,
    pub other: NodeId,
    pub shard: ShardId,
    /// One of the growing files.
    pub path: &'static str,
    /// Whether the event has to happen at once, because it is to overlap with another one.
    pub is_urgent: bool,
}

impl Run {
    /// Lets an event happen, and the engines work until the next one.
    pub fn event(&mut self, Event { first, second, seed }: Event) -> Result<(), Found> {
        self.choices.replace(Rng::new(seed));
        let is_possible = |item: &Item| self.plan.has(*item);
        let mut items: Vec<Item> = [Some(first), second].into_iter().flatten().filter(is_possible).collect();
        // What lasts longer comes first. A node joins after it has left.
        items.sort_by_key(|item| {
            let is_early = [*item == Item::RecoverCluster, item.is_recovery(), CALLS.contains(item)];
            (is_early.map(|is_early| !is_early), COMMANDS.contains(item), *item == Item::Join)
        });
        if items.is_empty() {
            return Ok(());
        }
        if self.plan.has(Item::Sleep) && self.choose(3) == 0 {
            self.rests_until = self.now().plus(millis(1500 + self.choose(1000)));
            self.work(millis(1500))?;
        }
        let _views = self.overwrite_beside_readers()?;
        self.load(millis(60))?;
        if items.len() > 1 && self.cluster.hosts.iter().all(|host| host.engine().is_none()) {
            // A pair needs a node to happen on.
            self.end_where(|span| span.is_down() && !span.item.is_recovery());
            self.work(millis(100))?;
        }
        self.set_wrong_clock(seed);
        self.race_for_buckets(seed);
        self.change_keys(seed);
        let mut aim = self.aim();
        self.restore_before_event(self.without_cuts(aim).shard)?;
        if self.plan.has(Item::Ambush) && self.choose(3) > 0 {
            self.ambush(self.without_cuts(aim));
        }
        for (place, item) in items.iter().enumerate() {
            aim.is_urgent = place > 0;
            self.tell(format_args!("{item:?}: {aim:?}"));
            self.begin(*item, aim)?;
            self.note_overlaps();
            // A fault of a disk takes effect with the next operation.
            for _ in 0..if place + 1 < items.len() && self.is_dormant(*item) { 100 } else { 0 } {
                if self.is_dormant(*item) {
                    self.load(millis(4))?;
                }
            }
            if CALLS.contains(item) {
                // The fault hits the engine in the middle of its call.
                aim.node = self.appender(aim.path).unwrap_or(aim.node);
                aim.other = if aim.other == aim.node { NodeId(1 + aim.node.0 % 3) } else { aim.other };
                self.cluster.sim.run_for(Nanos(self.choose(if *item == Item::Seal {
                    5_000_000
                } else {
                    1_500_000
                })));
            } else if self.choose(2) == 0 {
                aim = self.aim();
            }
        }
        let most = [20, 300, 2000, 4000][self.choose(4) as usize];
        self.load(millis(self.choose(most)))
    }

    /// Chooses the place of an event. Writers and leaders are hit more often than other nodes.
    pub fn aim(&self) -> Aim {
        let Self { cluster, plan, .. } = self;
        let (nodes, shard) =
            (cluster.shape.nodes, ShardId(self.choose(cluster.shape.all_shards().into()) as u32));
        let (path, any) =
            (PATHS[self.choose(plan.files.len() as u64) as usize], NodeId(1 + self.choose(nodes)));

        let writer = || (plan.has(Item::WriterLease) || self.has_cuts(shard)).then(|| self.any_writer(shard));
        let node = match self.choose(5) {
            0 | 1 => self.appender(path).or_else(writer),
            2 => cluster.leader_of(shard.group()),
            3 => writer(),
            _ => None,
        };
        let node = node.unwrap_or(any);
        Aim {
            node,
            other: NodeId(1 + (node.0 + self.choose(nodes - 1)) % nodes),
            shard,
            path,
            is_urgent: false,
        }
    }

    /// Moves an event that needs registered files away from the shard of cuts.
    pub fn without_cuts(&self, aim: Aim) -> Aim {
        if self.has_cuts(aim.shard) { Aim { shard: SHARD, ..aim } } else { aim }
    }

    /// Returns the node of a growing file's latest writer.
    fn appender(&self, path: &str) -> Option<NodeId> {
        self.writers.iter().rev().find(|writer| writer.id.file.path == path).map(|writer| writer.id.node)
    }

    fn begin(&mut self, item: Item, aim: Aim) -> Result<(), Found> {
        if item.is_recovery() {
            return self.begin_recovery(item, aim);
        } else if COMMANDS.contains(&item) {
            return self.command(item, aim);
        } else if LOSSES.contains(&item) {
            return self.lose(item, self.without_cuts(aim));
        } else if CALLS.contains(&item) {
            self.call(item, aim.path);
            return Ok(());
        }
        // Some faults are longer than a placed shard waits for a node.
        let length = millis(50 + self.choose(if self.choose(4) == 0 { 10_000 } else { 2500 }));
        self.strike(item, aim, length);
        if self.appender(aim.path) == Some(aim.node) && self.plan.has(Item::Race) && self.choose(4) > 0 {
            self.open(aim.path, aim.other, false);
        }
        Ok(())
    }

    fn call(&mut self, call: Item, path: &'static str) {
        let (later, is_log) =
            (self.now().plus(secs(3 + self.choose(20))), self.plan.has(Item::Log) && self.choose(2) == 0);
        if call == Item::Abandon {
            self.abandon(if is_log { LOG } else { path }, later);
        } else if call == Item::Race && is_log {
            self.open_log(self.any_writer(SHARD));
        } else if call == Item::Race {
            (0..=self.choose(2)).for_each(|_| self.open(path, self.any_writer(SHARD), false));
        } else if call == Item::CutAfterOpening {
            self.open(path, self.any_writer(SHARD), true);
        } else if call != Item::Remove {
            let mut writers = std::mem::take(&mut self.writers);
            for writer in writers.iter_mut().filter(|writer| writer.id.file.path == path) {
                if call == Item::Cut {
                    // Answers to an append are on their way during the cut.
                    self.append(writer);
                    self.cluster.sim.run_for(Nanos(self.choose(1_500_000)));
                    self.cut(writer);
                } else {
                    self.seal(writer)
                }
            }
            self.writers = writers;
        } else if !self.ledger.borrow().is_unlisted(path) {
            self.remove(path);
        }
    }

    /// Lets no engine have a file until this time.
    pub fn abandon(&mut self, path: &'static str, until: Nanos) {
        self.close_where(|writer| writer.id.file.path == path);
        self.openings.retain(|opening| opening.path != path);
        if path == LOG {
            self.logs.close();
            self.journals.close();
        }
        self.abandoned.insert(path, until);
    }

    /// Replaces the build of one more node.
    pub fn upgrade_node(&mut self) -> Result<(), Found> {
        let Some(host) = self.cluster.hosts.iter_mut().find(|host| host.is_old) else { return Ok(()) };
        host.is_old = false;
        let node = host.node;
        self.stop(Item::Upgrade, node, millis(50 + self.choose(300)));
        self.load(millis(self.choose(800)))
    }

    /// Replaces the remaining builds. The level rises while puts are under way.
    pub fn upgrade_amid_puts(&mut self) -> Result<(), Found> {
        self.make_whole()?;
        for _ in self.cluster.nodes() {
            self.upgrade_node()?;
        }
        self.calm()?;
        self.tell(format_args!("the level is raised"));
        self.soon(|run| {
            let raised =
                run.cluster.host(run.any_member(SHARD)).engine().map(|one| one.admin().raise_level(secs(5)));
            let shard = run.any_shard();
            if run.plan.has(Item::Objects) {
                run.begin_large_puts(run.any_writer(shard), shard);
            }
            run.load(millis(500))?;
            let answer = raised.map(|call| run.answer(call)).transpose()?;
            let is_raised = matches!(answer, Some(Ok(level)) if level == Level::BUILD.0);
            Ok((!is_raised).then(|| found("answers", format!("the level does not rise: {answer:?}"))))
        })
    }
}
