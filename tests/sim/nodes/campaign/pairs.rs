//! Table of the features, faults and commands that were at work at the same moment.
//!
//! A plan that has an item does not count. A feature counts while the cluster uses it, a fault from its first effect to
//! its end, and a command until its answer.

use std::fmt;

use ringway::Nanos;
use ringway::admin::duties::LeaseKind;
use ringway::limits::INLINE_FILE_BYTES_MAX;

use crate::nodes::ledger::{Task, Wish, file};
use crate::nodes::millis;

use super::growing::SHARD;
use super::growing::journals::JOURNAL;
use super::growing::logs::LOG;
use super::plan::{FEATURES, Item, TRUSTING_ONE_CLOCK, event_kinds};
use super::run::Run;

/// Longest time between two looks at the features.
const LOOK: Nanos = millis(20);

/// Items that have overlapped in one run. Bit j of word i stands for the items i and j.
#[derive(Clone, Default)]
pub struct Overlaps {
    rows: Vec<u64>,
    /// Time of the last look at the features, and the events that were at work then.
    last: (Nanos, u64),
}

/// Number of runs in which each pair has overlapped.
pub struct Table(Vec<Vec<u64>>);

fn items() -> Vec<Item> {
    [FEATURES, &event_kinds()].concat()
}

fn bit(item: Item) -> u64 {
    1 << item as u64
}

impl Run {
    pub fn note_overlaps(&mut self) {
        let spans = self.spans.iter().filter(|span| self.has_struck(span)).map(|span| span.item);
        let events =
            spans.chain(self.calls.iter().filter_map(|(item, _)| *item)).fold(0, |all, item| all | bit(item));
        if self.overlaps.last.1 == events && self.now().since(self.overlaps.last.0) < LOOK {
            return;
        }
        let used = FEATURES.iter().filter(|item| self.plan.has(**item) && self.is_in_use(**item));
        let all = used.fold(events, |all, item| all | bit(*item));
        self.overlaps.last = (self.now(), events);
        self.overlaps.rows.resize(64, 0);
        self.overlaps
            .rows
            .iter_mut()
            .enumerate()
            .filter(|(at, _)| all >> at & 1 == 1)
            .for_each(|(_, row)| *row |= all);
    }

    fn is_in_use(&self, feature: Item) -> bool {
        let cluster = &self.cluster;
        let shards = || {
            cluster.hosts.iter().flat_map(|host| cluster.shards().into_iter().filter_map(|id| host.shard(id)))
        };
        let is_leased =
            |kind: LeaseKind| cluster.state().is_some_and(|state| state.borrow().holder(kind).is_some());
        let grows = |is_log: bool| {
            let mut machines =
                shards().filter(|shard| shard.id() == SHARD).map(|shard| shard.group().machine());
            let is_it = |path: &str| path.starts_with(LOG) == is_log && !path.starts_with(JOURNAL);
            machines.any(|state| state.borrow().all_growing().any(|file| is_it(&file.path)))
        };
        let wishes = |is_it: &dyn Fn(&Task, &Wish) -> bool| {
            cluster.ledger.tasks.iter().any(|task| task.wishes.iter().any(|wish| is_it(task, wish)))
        };
        let is_small = |task: &Task, wish: &Wish| {
            let disk = &cluster.sim.host(task.node).disk;
            let bytes =
                disk.absolute(file(task.shard, wish.path()).as_bytes()).map(|inode| disk.stat(inode).bytes);
            matches!(wish, Wish::Put { .. }) && bytes.is_ok_and(|bytes| bytes <= INLINE_FILE_BYTES_MAX)
        };
        let uses: [(Item, &dyn Fn() -> bool); 18] = [
            (Item::Copies, &|| self.is_placed()),
            (Item::Zones, &|| self.is_placed()),
            (Item::WriterLease, &|| is_leased(LeaseKind::Writer)),
            (Item::CompactorLease, &|| is_leased(LeaseKind::Compactor)),
            (Item::Growing, &|| grows(false)),
            (Item::Log, &|| grows(true)),
            (Item::Journal, &|| self.journals.is_written()),
            (Item::SmallFiles, &|| wishes(&is_small)),
            (Item::Updates, &|| wishes(&|_, wish| matches!(wish, Wish::Put { update: true, .. }))),
            (Item::Sleep, &|| shards().any(|shard| shard.group().is_asleep())),
            (Item::Markers, &|| self.markers.as_ref().is_some_and(|markers| markers.writer().is_some())),
            (Item::Objects, &|| self.objects.pending().is_some()),
            (Item::Streams, &|| self.objects.is_writing(Item::Streams)),
            (Item::Uploads, &|| self.objects.is_writing(Item::Uploads)),
            (Item::Ambush, &|| self.objects.is_writing(Item::Ambush)),
            (Item::Restores, &|| self.objects.restores.pending().is_some()),
            (Item::Queue, &|| self.depth().is_some()),
            (Item::Conditions, &|| self.registers.pending().is_some()),
        ];
        // Readers hold views all the time, and the other features are settings of every node.
        uses.iter()
            .find(|(item, _)| *item == feature)
            .map_or_else(|| shards().next().is_some(), |(_, is_used)| is_used())
    }
}

impl Table {
    pub fn new() -> Self {
        Self(vec![vec![0; items().len()]; items().len()])
    }

    pub fn add(&mut self, overlaps: &Overlaps) {
        for (counts, row) in self.0.iter_mut().zip(&overlaps.rows) {
            counts.iter_mut().enumerate().for_each(|(at, count)| *count += row >> at & 1);
        }
    }

    /// Returns the pairs that have never overlapped.
    pub fn empty_cells(&self) -> Vec<(Item, Item)> {
        let pairs = items()
            .into_iter()
            .flat_map(|one| items().into_iter().take(one as usize).map(move |other| (one, other)));
        // A wrong clock need not meet the items with which one clock may decide. A join begins with a leave.
        let trusts = |item| TRUSTING_ONE_CLOCK.contains(&item) || item == Item::Join;
        let excludes = |one, other| one == Item::WrongClock && trusts(other);
        let possible = pairs.filter(|(one, other)| !excludes(*one, *other) && !excludes(*other, *one));
        possible.filter(|(one, other)| self.0[*one as usize][*other as usize] == 0).collect()
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (item, counts)) in items().into_iter().zip(&self.0).enumerate() {
            write!(f, "{at:2} {:15}", format!("{item:?}"))?;
            counts[..at].iter().try_for_each(|count| write!(f, "{count:4}"))?;
            writeln!(f)?;
        }
        write!(f, "{:18}", "")?;
        (0..self.0.len() - 1).try_for_each(|at| write!(f, "{at:4}"))
    }
}

#[test]
fn a_pair_counts_only_while_both_of_its_items_are_at_work() {
    let mut run = Run::new(1, super::plan::Plan::drawn(1).only(|_| false));
    let node = ringway::NodeId(1);
    for (item, length) in [(Item::Pause, 10), (Item::Rot, 30), (Item::Kill, 10)] {
        run.lasts(item, node, millis(length));
        run.work(millis(if item == Item::Rot { 20 } else { 4 })).expect("no checker minds");
    }
    let mut table = Table::new();
    table.add(&run.overlaps);
    let empty = table.empty_cells();
    // Two pairs have overlapped, and seven of a wrong clock need not.
    assert_eq!(empty.len(), items().len() * (items().len() - 1) / 2 - 2 - 7);
    assert!(empty.contains(&(Item::Pause, Item::Kill)) && !empty.contains(&(Item::Rot, Item::Kill)));
}
