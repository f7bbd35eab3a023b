//! Tests of the placement by the disks.

use std::collections::BTreeSet;

use super::placement_tests::Model;
use super::spread_tests::draw;
use super::*;
use crate::base::ids::{NodeId, ShardId};

const GIB: u64 = 1 << 30;

/// Cluster whose disks fill and empty with its copies.
struct Hosts {
    model: Model,
    /// Size of each node's disk, from node 1 on.
    totals: Vec<u64>,
    sizes: Vec<u64>,
    /// Percent of each disk that other programs take.
    foreign: Vec<u64>,
}

impl Hosts {
    /// Returns three nodes with 100 GiB each, which hold all shards, and further nodes that have just joined.
    fn grown(sizes_gib: &[u64], new_totals_gib: &[u64]) -> Self {
        let mut model = Model::placed(3, sizes_gib.len() as u32, 3);
        (4..).zip(new_totals_gib).for_each(|(node, _)| model.join(node));
        let totals = [100; 3].iter().chain(new_totals_gib).map(|gib| gib * GIB).collect();
        Self {
            model,
            totals,
            foreign: vec![0; 3 + new_totals_gib.len()],
            sizes: sizes_gib.iter().map(|gib| gib * GIB + 1).collect(),
        }
    }

    fn used(&self, node: NodeId) -> u64 {
        let shards = self.model.state.placements().shards().iter();
        let sizes =
            shards.filter(|(_, all)| all.contains_key(&node)).map(|(shard, _)| self.sizes[shard.0 as usize]);
        let at = node.0 as usize - 1;
        self.totals[at] * self.foreign[at] / 100 + sizes.sum::<u64>()
    }

    fn percents(&self) -> Vec<u64> {
        (1..).zip(&self.totals).map(|(node, total)| 100 * self.used(NodeId(node)) / total).collect()
    }

    /// Tells the leader the disks and the sizes. Returns the relief that it would begin.
    fn survey(&mut self) -> Option<Relief> {
        let disk = |(node, total): (u64, &u64)| {
            (NodeId(node), Disk { total: *total, used: self.used(NodeId(node)), apart: Vec::new() })
        };
        let disks = (1..).zip(&self.totals).map(disk).collect();
        self.model.conditions.spaces = Spaces { disks, sizes: self.sizes.clone() };
        self.model.state.relief(&self.model.conditions, &self.model.moves().targets, |_| true)
    }

    /// Lets the leader survey and plan until nothing moves. Returns the number of copies that were made.
    fn settle(&mut self) -> usize {
        let mut made = BTreeSet::new();
        for _ in 0..1000 {
            let has_moved = match self.survey() {
                Some(relief) => self.model.change(vec![relief.change()]),
                None => self.model.step(),
            };
            for (shard, replicas) in self.model.state.placements().shards().iter() {
                let copying = replicas.iter().filter(|(_, one)| one.state == ReplicaState::Copying);
                made.extend(copying.map(|(node, one)| (*shard, *node, one.since)));
            }
            assert!(self.percents().iter().all(|percent| *percent <= 100), "{:?}", self.percents());
            if !has_moved {
                self.model.is_settled();
                return made.len();
            }
        }
        panic!("the moves never end: {:?}", self.percents());
    }
}

/// Even numbers left a node with the large shard and most others, and so as full as before.
#[test]
fn three_full_nodes_get_room_from_two_more_whichever_shards_are_large() {
    for first in 0..16 {
        let mut sizes = [0; 16];
        [50, 25, 10, 5, 3].into_iter().zip(0..).for_each(|(gib, at)| sizes[(first + 3 * at) % 16] = gib);
        let mut hosts = Hosts::grown(&sizes, &[100, 100]);
        hosts.settle();
        assert!(hosts.percents().iter().all(|percent| *percent < 80), "{first}: {:?}", hosts.percents());
        assert_eq!(hosts.settle(), 0);
    }
}

#[test]
fn one_shard_moves_only_to_a_larger_disk() {
    let mut hosts = Hosts::grown(&[90], &[100, 50]);
    assert_eq!(hosts.settle(), 0);
    hosts.totals[4] = 200 * GIB;
    assert_eq!(hosts.settle(), 1);
    assert!(hosts.model.owners(0).contains(&5));
}

#[test]
fn pins_holds_and_zones_go_before_room_and_so_does_a_missing_copy() {
    let mut hosts = Hosts::grown(&[90], &[400]);
    (1..=3).for_each(|node| _ = hosts.model.assign(0, node, true));
    assert_eq!(hosts.settle(), 0);
    hosts.model.assign(0, 1, false);
    for node in [2, 4] {
        hosts.model.plan(node, NodePlan { zone: "a".to_owned(), ..NodePlan::default() });
    }
    assert_eq!(hosts.settle(), 0);
    hosts.model.assign(0, 2, false);
    hosts.model.rules(|rules| PlacementRules { is_held: true, ..rules });
    assert_eq!(hosts.settle(), 0);
    hosts.model.rules(|rules| PlacementRules { is_held: false, ..rules });
    assert_eq!((hosts.settle(), hosts.model.owners(0)), (1, vec![1, 3, 4]));
    hosts.model.plan(1, NodePlan::default().departing());
    assert_eq!((hosts.settle(), hosts.model.owners(0)), (1, vec![2, 3, 4]));
}

#[test]
fn the_moves_end_and_are_few_for_any_sizes_disks_and_zones() {
    let mut relieved = 0;
    for mut seed in 0..150 {
        let name = seed;
        let mut left = 60 + draw(&mut seed, 40);
        let mut size = |_| {
            let gib = draw(&mut seed, left + 1) >> draw(&mut seed, 4);
            left -= gib;
            gib
        };
        let sizes = Vec::from_iter((0..1 + name % 20).map(&mut size));
        let totals = Vec::from_iter((0..1 + name % 4).map(|_| 20 + draw(&mut seed, 200)));
        let mut hosts = Hosts::grown(&sizes, &totals);
        for node in (1..=hosts.totals.len() as u64).filter(|_| name % 3 == 0) {
            let zone = (node % 3).to_string();
            hosts.model.plan(node, NodePlan { zone, ..NodePlan::default() });
        }
        let before = hosts.percents()[0];
        let made = hosts.settle();
        assert!(made <= 3 * sizes.len(), "seed {name}: {made} copies of {} shards", sizes.len());
        let fullest = hosts.percents().into_iter().max().expect("there are nodes");
        assert!(fullest <= before.max(75), "seed {name}: {:?}", hosts.percents());
        relieved += usize::from(before >= 80 && fullest < 80);
        let shards = (0..sizes.len() as u32).map(ShardId);
        assert!(shards.into_iter().all(|shard| hosts.model.state.owners(shard).count() == 3));
    }
    assert!(relieved > 10, "{relieved}");
}

/// A move for even numbers made the fullest holder give its copy up, which then got another one for even numbers.
#[test]
fn the_moves_end_when_all_nodes_are_about_equally_full() {
    for mut seed in 0..100 {
        let mut hosts = Hosts::grown(&[0; 16], &[100]);
        hosts.sizes.iter_mut().for_each(|size| *size += GIB / 20 * draw(&mut seed, 3));
        let least = 68 + draw(&mut seed, 16);
        hosts.foreign.iter_mut().for_each(|percent| *percent = least + draw(&mut seed, 3));
        assert!(hosts.settle() <= 16);
    }
}

#[test]
fn a_move_outlasts_a_few_deletions_and_waits_for_the_size_of_its_shard() {
    let mut hosts = Hosts::grown(&[79], &[200]);
    hosts.foreign[0] = 2;
    let relief = hosts.survey().expect("node 1 is nearly full");
    hosts.model.change(vec![relief.change()]);
    hosts.foreign[0] = 0;
    hosts.settle();
    assert!(hosts.model.owners(0).contains(&4));

    let mut hosts = Hosts::grown(&[40, 40], &[10]);
    hosts.survey();
    hosts.model.conditions.spaces.sizes.fill(0);
    assert_eq!(hosts.model.moves().changes, []);
}
