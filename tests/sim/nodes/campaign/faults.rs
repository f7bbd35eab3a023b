//! Faults and troubles. Each has a span of time, at whose end it is undone.

use std::any::Any;

use ringway::uring::Errno;
use ringway::{ChangeOptions, Durability, Nanos, NodeId, ShardId};

use crate::nodes::checks::Found;
use crate::nodes::host::Stage;
use crate::nodes::ledger::file;
use crate::nodes::tails::found;
use crate::nodes::workload::content;
use crate::nodes::{millis, secs};
use crate::simulator::{Chance, Crash, Fault, How, OpKind, Rule, SimOptions, Wall};

use super::events::Aim;
use super::plan::{FAULTS, Item};
use super::run::{FOREVER, Run};

/// Parts of paths that select a node's files by their purpose.
const PLACES: [&str; 10] =
    ["staging", "inventory", "segments", "raft", "digests", "pins", "cluster", "/tails", "", ""];

/// Time in which an item is at work on a node.
pub struct Span {
    pub item: Item,
    pub node: NodeId,
    /// Shard that alone has the trouble.
    pub shard: Option<ShardId>,
    pub until: Nanos,
    effect: Effect,
}

enum Effect {
    None,
    Down,
    Paused,
    /// Directions in which packets are lost.
    Blocks(Vec<(NodeId, NodeId)>),
    Wall(Wall),
    /// The links from the node are bad or slow.
    Links,
    Full(&'static str),
    /// Number of a rule of the node's disk.
    Rule(usize),
    Slow,
    Folder(String),
    Held(Box<dyn Any>),
}

impl Span {
    /// Returns whether the span may keep a node from answering.
    pub fn may_silence(&self) -> bool {
        ![Item::SlowLink, Item::Blocked, Item::ReaderPin, Item::LostFiles, Item::Rot].contains(&self.item)
    }

    pub fn is_down(&self) -> bool {
        matches!(self.effect, Effect::Down)
    }
}

impl Run {
    /// Notes that an item is at work for this long.
    pub fn lasts(&mut self, item: Item, node: NodeId, length: Nanos) {
        self.span(item, node, length, Effect::None);
    }

    /// Ends a node's process, or cuts its power. The node starts when nothing keeps it down any more.
    pub fn stop(&mut self, item: Item, node: NodeId, length: Nanos) {
        match item == Item::Kill || item == Item::Upgrade {
            true => self.cluster.kill(node, FOREVER),
            false => self.cluster.power_cut(node, FOREVER),
        }
        self.span(item, node, length, Effect::Down);
    }

    pub fn strike(&mut self, item: Item, aim: Aim, length: Nanos) {
        let Aim { node, other, .. } = aim;
        if self.plan.has(Item::Shortage) && FAULTS.contains(&item) {
            let short = [node, other][self.choose(2) as usize];
            self.run_short(short, length);
        }
        let effect = match (item, self.choose(4)) {
            (Item::PowerCut, 0) => {
                return self.cluster.nodes().into_iter().for_each(|one| self.stop(item, one, length));
            }
            (Item::Outage, 0..3) => {
                return [node, other].into_iter().for_each(|one| self.stop(item, one, length));
            }
            (Item::Kill, 0) => return self.stop(item, node, Nanos(1)),
            (Item::Kill | Item::PowerCut | Item::Outage, _) => return self.stop(item, node, length),
            (Item::Pause, _) => {
                self.cluster.sim.pause(node, length);
                Effect::Paused
            }
            (Item::Partition | Item::OneWay | Item::Wall | Item::BadLink | Item::SlowLink, way) => {
                self.network(item, aim, way)
            }
            (Item::Unopened | Item::Blocked | Item::ReaderPin, _) => {
                let aim = if item == Item::Blocked { self.without_cuts(aim) } else { aim };
                let Some((node, effect)) = self.trouble_shard(item, aim) else { return };
                let until = if item == Item::Blocked && self.recovery.is_some() {
                    FOREVER
                } else {
                    self.now().plus(length)
                };
                return self.spans.push(Span { item, node, shard: Some(aim.shard), until, effect });
            }
            (_, way) => self.disk(item, node, way),
        };
        self.span(item, node, length, effect);
        self.set_network();
    }

    /// Lets a node lack descriptors or memory. No flush fails, because that stops a log on purpose.
    fn run_short(&mut self, node: NodeId, length: Nanos) {
        let rule = match self.choose(3) {
            0 => Rule::new(Fault::Fail(Errno::NO_MEMORY)).on(OpKind::Read).on(OpKind::Write).on(OpKind::Map),
            _ => Rule::new(Fault::Fail(Errno::TOO_MANY_FILES)).on(OpKind::OpenRoot).on(OpKind::List),
        };
        let rule = rule.on(OpKind::Open).skip(self.choose(8)).times(u64::MAX);
        let effect = Effect::Rule(self.cluster.sim.fault(node, rule));
        self.span(Item::Shortage, node, length, effect);
    }

    fn network(&mut self, item: Item, Aim { node, other, .. }: Aim, way: u64) -> Effect {
        let rest: Vec<NodeId> = self.cluster.nodes().into_iter().filter(|one| *one != node).collect();
        let between = |these: &[NodeId], those: &[NodeId]| {
            let pairs = these
                .iter()
                .flat_map(|one| those.iter().filter(|far| !these.contains(far)).map(|far| (*one, *far)));
            Effect::Blocks(pairs.flat_map(|(one, far)| [(one, far), (far, one)]).collect())
        };
        match (item, way) {
            (Item::Partition, 0) => return between(&[node], &[other]),
            (Item::Partition, 1) => return between(&[node, other], &rest),
            (Item::Partition, _) => return between(&[node], &rest),
            (Item::OneWay, 0 | 1) => {
                return Effect::Blocks(rest.into_iter().map(|from| (from, node)).collect());
            }
            (Item::OneWay, _) => return Effect::Blocks(vec![(node, other)]),
            (Item::Wall, _) => {
                return Effect::Wall([Wall::Refuses, Wall::Drops, Wall::Stalls][way as usize % 3]);
            }
            (Item::BadLink, 0 | 1) => self.cluster.sim.link(node, other).corruption = Chance::percent(2),
            (Item::BadLink, _) => {
                self.cluster.sim.cut(node, other);
                let bytes = self.choose(200_000);
                self.cluster.sim.link(node, other).cut_after = Some(bytes);
            }
            _ => rest.into_iter().for_each(|to| self.cluster.sim.link(node, to).rate = 1),
        }
        Effect::Links
    }

    fn disk(&mut self, item: Item, node: NodeId, way: u64) -> Effect {
        let (place, skip) = (PLACES[self.choose(PLACES.len() as u64) as usize], self.choose(8));
        let place = if self.plan.has(Item::Ambush) && self.choose(3) == 0 { "/drafts" } else { place };
        let rule = match (item, way) {
            (Item::DiskFull, _) => {
                let folder = if way == 0 { self.cluster.shape.root() } else { "/data" };
                if !self.leave_room(node, folder, self.choose(400_000)) {
                    return Effect::None;
                }
                return Effect::Full(folder);
            }
            (Item::SlowDisk, 0) => {
                self.cluster.sim.freeze(node);
                return Effect::Slow;
            }
            (Item::SlowDisk, 1) => {
                self.cluster.sim.host(node).slowness = 30;
                return Effect::Slow;
            }
            (Item::SlowDisk, _) => Rule::new(Fault::Slow(millis(20 + self.choose(1000)))),
            (Item::FailingDisk, _) => {
                Rule::new(Fault::Fail(Errno::IO)).on(if way == 0 { OpKind::Write } else { OpKind::Sync })
            }
            _ => {
                let crash = Crash {
                    how: if way < 2 { How::Kill } else { How::PowerCut },
                    after: way.is_multiple_of(2),
                };
                Rule::new(Fault::Crash(crash)).on_durable_steps()
            }
        };
        Effect::Rule(self.cluster.sim.fault(node, rule.path(place).skip(skip).times(1 + self.choose(3))))
    }

    /// Troubles one shard on a node that has it.
    fn trouble_shard(&mut self, item: Item, Aim { node, shard, .. }: Aim) -> Option<(NodeId, Effect)> {
        let mut nodes = [node].into_iter().chain(self.cluster.nodes());
        let writer = self.any_writer(shard);
        let fits = |node: &NodeId| self.is_member(*node, shard) && (item != Item::Blocked || *node != writer);
        // After a recovery only the writer may run. The folder then waits for a lost node.
        let is_lost = |node: &NodeId| item == Item::Blocked && self.recovery.is_some() && *node != writer;
        let node = nodes.find(fits).or_else(|| self.cluster.nodes().into_iter().find(is_lost))?;
        if item == Item::Unopened {
            self.stop(Item::Kill, node, millis(20));
            let rule = Rule::new(Fault::Fail(Errno::NO_MEMORY)).on(OpKind::Open).times(u64::MAX);
            let rule = rule.path(&format!("{}/", shard.group().folder())).skip(self.choose(6));
            return Some((node, Effect::Rule(self.cluster.sim.fault(node, rule))));
        }
        if item == Item::ReaderPin {
            let running = self.cluster.shard(node, shard)?;
            let machine = running.group().machine();
            let held = machine
                .borrow()
                .entries(None)
                .find(|entry| running.store().is_held(entry.id, entry.root))?
                .id;
            // The reply has the pin.
            return Some((node, Effect::Held(Box::new(self.handle(node, shard)?.1.pin_file(held)))));
        }
        let (number, bytes) = self.cluster.drawn_content();
        let (path, options) = (
            format!("blocked-{number}"),
            ChangeOptions { durability: Durability::Committed, timeout: secs(5) },
        );
        self.cluster.sim.host(node).disk.plant_dir(&file(shard, &path));
        self.cluster.sim.host(node).disk.plant_file(&file(shard, &format!("{path}/stray")), b"stray");
        self.cluster.ask(
            writer,
            shard,
            vec![(path.clone(), content(number, 1 + bytes % 20_000).to_vec())],
            options,
        );
        Some((node, Effect::Folder(file(shard, &path))))
    }

    fn span(&mut self, item: Item, node: NodeId, length: Nanos, effect: Effect) {
        self.spans.push(Span { item, node, shard: None, until: self.now().plus(length), effect });
    }

    /// Returns whether a span has had an effect.
    pub fn has_struck(&self, span: &Span) -> bool {
        !matches!(span.effect, Effect::Rule(rule) if self.cluster.sim.hits(span.node, rule) == 0)
            && span.shard.is_none_or(|_| self.cluster.host(span.node).engine().is_some())
    }

    /// Returns whether the latest span is of this item, and has had no effect yet.
    pub fn is_dormant(&self, item: Item) -> bool {
        self.spans.last().is_some_and(|span| span.item == item && !self.has_struck(span))
    }

    /// Undoes the spans that end up to this time.
    pub fn end_spans(&mut self, time: Nanos) {
        self.end_where(|span| span.until <= time);
    }

    pub fn end_where(&mut self, ends: impl Fn(&Span) -> bool) {
        while let Some(at) = self.spans.iter().position(&ends) {
            let Span { item, node, effect, .. } = self.spans.remove(at);
            self.tell(format_args!("{item:?} ends on node {node}"));
            self.undo(node, effect);
        }
    }

    fn undo(&mut self, node: NodeId, effect: Effect) {
        let (now, sound, sim) = (self.now(), SimOptions::default(), &mut self.cluster.sim);
        match effect {
            Effect::None => {}
            Effect::Held(pin) => drop(pin),
            Effect::Down if self.spans.iter().any(|span| span.node == node && span.is_down()) => {}
            Effect::Down => self.cluster.host_mut(node).stage = Stage::Down(now),
            Effect::Paused => sim.pause(node, Nanos(0)),
            Effect::Blocks(_) | Effect::Wall(_) => {
                sim.heal();
                self.set_network();
            }
            Effect::Links => {
                for to in (1..=self.cluster.shape.nodes).map(NodeId) {
                    let mut link = sim.link(node, to);
                    (link.corruption, link.cut_after, link.rate) = (Chance::NEVER, None, sound.net.rate);
                }
            }
            Effect::Full(folder) if sim.host(node).disk.absolute(folder.as_bytes()).is_err() => {}
            Effect::Full(folder) => sim.host(node).disk.set_capacity(folder, sound.disk.capacity),
            Effect::Rule(rule) => sim.host(node).rules[rule].end(),
            Effect::Slow => {
                sim.thaw(node);
                sim.host(node).slowness = 1;
            }
            Effect::Folder(name) if sim.host(node).disk.paths(&name).is_empty() => {}
            Effect::Folder(name) => sim.host(node).disk.remove(&name),
        }
    }

    fn set_network(&mut self) {
        let nodes = self.cluster.nodes();
        for span in &self.spans {
            if let Effect::Blocks(blocks) = &span.effect {
                blocks.iter().for_each(|(from, to)| self.cluster.sim.block(*from, *to));
            } else if let Effect::Wall(wall) = span.effect {
                let others = nodes.iter().filter(|from| **from != span.node);
                others.for_each(|from| self.cluster.sim.set_wall(*from, span.node, wall));
            }
        }
    }

    /// Ends all faults and a recovery, and waits for the nodes and for the calls that are under way.
    pub fn calm(&mut self) -> Result<(), Found> {
        let is_recovering = self.recovery.is_some();
        self.end_where(|span| !(span.item.is_recovery() || (is_recovering && span.item == Item::Blocked)));
        self.end_recovery()?;
        self.until_started()?;
        self.soon(|run| {
            Ok(run.calls.first().map(|(item, _)| found("answers", format!("{item:?} has no answer"))))
        })
    }

    /// Waits until every node runs that no span keeps down.
    pub fn until_started(&mut self) -> Result<(), Found> {
        self.soon(|run| {
            let is_kept = |node| run.spans.iter().any(|span| span.node == node && span.is_down());
            let down = run.cluster.hosts.iter().find(|host| host.engine().is_none() && !is_kept(host.node));
            Ok(down.map(|host| found("starts", format!("node {}: {:?}", host.node, host.refused))))
        })
    }
}
