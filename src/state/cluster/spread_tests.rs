//! Tests of the placement: even numbers, assignments, and moves that hold no slot.

use std::collections::BTreeSet;

use super::placement_tests::Model;
use super::spread::{BARRED, Item, spread};
use super::*;
use crate::base::ids::{NodeId, ShardId};

pub(super) fn draw(seed: &mut u64, below: u64) -> u64 {
    *seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
    (*seed >> 33) % below
}

impl Model {
    pub(super) fn placed(nodes: u64, shards: u32, copies: u32) -> Self {
        let mut model = Self::new(nodes, shards);
        model.raise(Level::SHARDS);
        model.rules(|rules| PlacementRules { copies, ..rules });
        model.settle();
        model
    }

    pub(super) fn raise(&mut self, level: Level) {
        let command = CommandV2::RaiseLevel { level: level.0, seen: self.state.nodes_changed() };
        assert_eq!(self.state.apply_v2(self.next(), &command.encode()).outcome, Outcome::Applied);
    }

    fn change_assignments(&mut self, command: AssignmentCommand) -> Outcome {
        self.state.apply_v11(self.next(), &CommandV11::Assignments(command).encode()).outcome
    }

    pub(super) fn assign(&mut self, shard: u32, node: u64, is_assigned: bool) -> Outcome {
        self.change_assignments(AssignmentCommand::Set {
            shard: ShardId(shard),
            node: NodeId(node),
            is_assigned,
        })
    }

    fn request(&mut self, node: u64, shards: &[u32]) -> Outcome {
        self.change_assignments(AssignmentCommand::Request {
            node: NodeId(node),
            shards: shards.iter().copied().map(ShardId).collect(),
        })
    }

    pub(super) fn plan(&mut self, node: u64, plan: NodePlan) {
        let node = NodeId(node);
        let seen = self.state.duties().plan(node).1;
        self.state.apply_v5(self.next(), &CommandV5::SetPlan { node, plan, seen }.encode());
    }

    pub(super) fn moves(&self) -> MovePlan {
        self.state.plan_moves(&self.conditions)
    }

    pub(super) fn owners(&self, shard: u32) -> Vec<u64> {
        self.state.owners(ShardId(shard)).map(|node| node.0).collect()
    }

    fn loads(&self) -> Vec<usize> {
        self.state.nodes().map(|node| self.state.shards_of(node.record.id).count()).collect()
    }

    /// Returns the number of copies that the targets still need to be begun.
    fn missing(&self) -> usize {
        let has = |shard: ShardId, node: NodeId| {
            let replica = self.state.placements().shards()[&shard].get(&node);
            replica.is_some_and(|one| matches!(one.state, ReplicaState::Copying | ReplicaState::Present))
        };
        let targets = self.moves().targets.nodes;
        let lacks = |shard: ShardId, nodes: &BTreeSet<NodeId>| {
            nodes.iter().filter(|node| !has(shard, **node)).count()
        };
        targets.iter().map(|(shard, nodes)| lacks(*shard, nodes)).sum()
    }

    /// Commits the planned changes, and lets some replicas advance. Returns the number of begun copies, or `None`
    /// if nothing is left to do.
    fn stumble(&mut self, seed: &mut u64) -> Option<usize> {
        let mut changes = self.moves().changes;
        let begun = changes.iter().filter(|change| change.to == Some(ReplicaState::Copying)).count();
        let mut is_left = !changes.is_empty();
        for (shard, replicas) in self.state.placements().shards().iter() {
            for (node, replica) in replicas {
                let to = match replica.state {
                    ReplicaState::Leaving => Some(ReplicaState::Deleting),
                    _ if self.conditions.is_silent(*node) => continue,
                    ReplicaState::Present => continue,
                    ReplicaState::Copying => Some(ReplicaState::Present),
                    ReplicaState::Deleting => None,
                };
                is_left = true;
                let shard = *shard;
                let node = *node;
                let seen = replica.since;
                let reason = replica.reason;
                changes.extend((draw(seed, 3) == 0).then_some(ReplicaChange {
                    shard,
                    node,
                    seen,
                    to,
                    reason,
                }));
            }
        }
        self.change(changes);
        is_left.then_some(begun)
    }
}

#[track_caller]
fn assert_even(loads: &[usize]) {
    assert!(loads.iter().max().copied() <= loads.iter().min().map(|least| least + 1), "{loads:?}");
}

/// Returns how bad a choice is: crowded zones, uneven nodes, and costs. Each choice is a mask of nodes.
fn badness(nodes: &[(NodeId, &str)], costs: &[Vec<u8>], masks: &[u32]) -> (usize, usize, usize) {
    let chosen = |mask: u32| (0..nodes.len()).filter(move |at| mask >> at & 1 == 1);
    let shares = |one: usize, other: usize| !nodes[one].1.is_empty() && nodes[one].1 == nodes[other].1;
    let pairs = |mask: &u32| -> usize {
        chosen(*mask)
            .map(|one| chosen(*mask).filter(|other| one < *other && shares(one, *other)).count())
            .sum()
    };
    let load = |at: usize| masks.iter().filter(|mask| *mask >> at & 1 == 1).count().pow(2);
    let cost =
        |(mask, costs): (&u32, &Vec<u8>)| chosen(*mask).map(|at| usize::from(costs[at])).sum::<usize>();
    (masks.iter().map(pairs).sum(), (0..nodes.len()).map(load).sum(), masks.iter().zip(costs).map(cost).sum())
}

#[test]
fn no_choice_is_better_than_the_one_that_is_found() {
    for first in 0..600 {
        let seed = &mut { first };
        let zones = ["", "a", "a", "b"];
        let nodes: Vec<_> =
            (1..=4 + draw(seed, 2)).map(|id| (NodeId(id), zones[draw(seed, 4) as usize])).collect();
        let count = 1 + draw(seed, 3) as usize;
        let mut items = Vec::new();
        let mut allowed = Vec::new();
        for number in 0..4 {
            let costs: Vec<u8> =
                nodes.iter().map(|_| [0, 0, 1, 4, 4, BARRED][draw(seed, 6) as usize]).collect();
            let able: Vec<usize> = (0..nodes.len()).filter(|at| costs[*at] != BARRED).collect();
            let fixed: Vec<usize> = able.iter().copied().filter(|_| draw(seed, 7) == 0).take(count).collect();
            let mask = |nodes: &[usize]| nodes.iter().map(|at| 1_u32 << at).sum::<u32>();
            let is_allowed = |one: &u32| {
                let is_full = one.count_ones() as usize == count.min(able.len());
                is_full && one & !mask(&able) == 0 && one & mask(&fixed) == mask(&fixed)
            };
            allowed.push((0..1 << nodes.len()).filter(is_allowed).collect::<Vec<u32>>());
            items.push(Item { number, costs, fixed });
        }
        let costs: Vec<Vec<u8>> = items.iter().map(|item| item.costs.clone()).collect();
        let mask = |chosen: Vec<NodeId>| chosen.iter().map(|node| 1_u32 << (node.0 - 1)).sum();
        let found: Vec<u32> = spread(&nodes, items, count).into_iter().map(mask).collect();
        assert!(found.iter().zip(&allowed).all(|(mask, allowed)| allowed.contains(mask)), "seed {first}");
        let choice = |mut number: usize| {
            let digit = |allowed: &Vec<u32>| {
                let mask = allowed[number % allowed.len()];
                number /= allowed.len();
                mask
            };
            badness(&nodes, &costs, &allowed.iter().map(digit).collect::<Vec<u32>>())
        };
        let best = (0..allowed.iter().map(Vec::len).product()).map(choice).min();
        assert_eq!(Some(badness(&nodes, &costs, &found)), best, "seed {first}");
    }
}

/// Three shards with two copies left one of three nodes empty.
#[test]
fn the_numbers_of_copies_on_two_nodes_differ_by_at_most_one() {
    for (nodes, shards, copies) in
        [(3, 3, 2), (3, 4, 2), (4, 8, 3), (5, 8, 3), (5, 16, 3), (7, 5, 1), (9, 40, 5)]
    {
        let model = Model::placed(nodes, shards, copies);
        model.is_settled();
        assert_even(&model.loads());
    }
}

#[test]
fn whatever_happens_the_moves_end_and_begin_no_more_copies_than_were_planned() {
    for first in 0..60 {
        let seed = &mut { first };
        let mut nodes = 3 + draw(seed, 4);
        let shards = 1 + draw(seed, 16) as u32;
        let mut model = Model::placed(nodes, shards, 1 + draw(seed, 3) as u32);
        let is_plain = first % 2 == 0;
        for _ in 0..12 {
            let node = 1 + draw(seed, nodes);
            match draw(seed, if is_plain { 5 } else { 8 }) {
                0 => {
                    nodes += 1;
                    model.join(nodes);
                }
                1 => model.conditions.away = vec![NodeId(node)],
                2 => model.conditions.silent = vec![NodeId(node)],
                3 => model.conditions = Conditions::default(),
                4 => {
                    let copies = 1 + (model.state.placements().rules().0.copies + draw(seed, 2) as u32) % 3;
                    model.rules(|rules| PlacementRules { copies, ..rules });
                }
                5 => {
                    model.plan(node, NodePlan { zone: format!("z{}", draw(seed, 3)), ..NodePlan::default() })
                }
                _ => drop(model.assign(draw(seed, shards.into()) as u32, node, draw(seed, 4) > 0)),
            }
            // Some changes come in the middle of the moves.
            let planned = model.missing();
            let steps = if draw(seed, 2) == 0 { 3 } else { 2000 };
            let begun: Vec<usize> = (0..steps).map_while(|_| model.stumble(seed)).collect();
            assert!(begun.len() < 2000 && begun.iter().sum::<usize>() <= planned, "seed {first}: {begun:?}");
        }
        model.conditions = Conditions::default();
        assert!((0..2000).any(|_| model.stumble(seed).is_none()), "seed {first}");
        model.is_settled();
        if is_plain {
            assert_even(&model.loads());
        }
        assert_eq!(ClusterState::install(&model.state.snapshot()), Ok(model.state), "seed {first}");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_with_1024_shards_on_64_nodes_a_join_or_a_loss_moves_one_share() {
    let mut model = Model::placed(63, 1024, 3);
    model.rules(|rules| PlacementRules { moves: 1024, ..rules });
    assert_even(&model.loads());
    model.join(64);
    assert_eq!(model.missing(), 48);
    model.settle();
    assert_eq!(model.loads(), [48; 64]);
    model.conditions.silent.push(NodeId(7));
    assert_eq!(model.moves().changes, [], "a restart moves nothing");
    model.conditions.away.push(NodeId(7));
    assert_eq!(model.missing(), 48);
    model.settle();
    assert_eq!(model.remove(7), Outcome::Applied);
    assert_even(&model.loads());
}

#[test]
fn an_assignment_keeps_its_shard_and_every_assignment_that_is_not_obeyed_has_a_reason() {
    let mut model = Model::placed(4, 1, 2);
    let obstacles = |model: &mut Model| {
        model.settle();
        model.moves().targets.obstacles.iter().map(|(_, node, why)| (node.0, *why)).collect::<Vec<_>>()
    };
    for node in [1, 2, 3] {
        assert_eq!(model.request(node, &[0, 0]), Outcome::Applied);
        model.settle();
    }
    assert_eq!(
        (obstacles(&mut model), model.owners(0)),
        (vec![(3, AssignmentObstacle::TooMany)], vec![1, 2])
    );
    for node in [3, 4] {
        model.assign(0, node, true);
        model.request(node, &[]);
    }
    assert_eq!((obstacles(&mut model).len(), model.owners(0)), (2, vec![3, 4]), "the operator comes first");
    for node in [1, 2] {
        model.request(node, &[]);
    }
    let in_zone = || NodePlan { zone: "a".to_owned(), ..NodePlan::default() };
    [3, 4].into_iter().for_each(|node| model.plan(node, in_zone()));
    assert!(matches!(obstacles(&mut model)[..], [(_, AssignmentObstacle::SharesZone)]));
    model.rules(|rules| PlacementRules { copies: 3, ..rules });
    model.plan(3, NodePlan::default().drained(true));
    assert_eq!(obstacles(&mut model), [], "a drained node keeps its shard");
    model.conditions.away.push(NodeId(4));
    assert_eq!(
        (obstacles(&mut model), model.owners(0)),
        (vec![(4, AssignmentObstacle::Replaced)], vec![1, 2, 3])
    );
    model.conditions.away.clear();
    model.plan(3, NodePlan::default().departing());
    assert_eq!(
        (obstacles(&mut model), model.owners(0)),
        (vec![(3, AssignmentObstacle::Drained)], vec![1, 2, 4])
    );
    assert_eq!(model.remove(3), Outcome::Applied);
    assert_eq!(
        model.state.assignments(),
        [Assignment { shard: ShardId(0), node: NodeId(4), is_requested: false }]
    );
    assert_eq!(model.assign(0, 4, true), Outcome::Unchanged);
    assert_eq!(model.assign(1, 4, true), Outcome::Refused(Refusal::ShardCount { shards: 1 }));
    assert!(matches!(model.assign(0, 3, true), Outcome::Refused(Refusal::Unfit { .. })));
}

#[test]
fn the_number_of_assignments_is_bounded() {
    let mut model = Model::new(17, 1024);
    model.raise(Level::SHARDS);
    let all: Vec<u32> = (0..1024).collect();
    assert!((1..=16).all(|node| model.request(node, &all) == Outcome::Applied));
    assert_eq!(model.assign(0, 17, true), Outcome::Refused(Refusal::AssignmentsFull));
    assert_eq!(ClusterState::install(&model.state.snapshot()), Ok(model.state));
}

/// Shards without a majority began copies that could never end, and no other shard was repaired.
#[test]
fn a_shard_without_a_majority_begins_no_move_and_delays_no_other() {
    let mut model = Model::placed(5, 16, 3);
    model.rules(|rules| PlacementRules { moves: 1, ..rules });
    let lost: Vec<NodeId> = model.state.owners(ShardId(0)).take(2).collect();
    let stuck: Vec<ShardId> = model
        .state
        .shards_of(lost[0])
        .filter(|shard| model.state.owners(*shard).any(|node| node == lost[1]))
        .collect();
    let before = model.state.placements().shards().clone();
    model.conditions.away.clone_from(&lost);
    model.settle();
    for shard in model.state.shards() {
        if stuck.contains(&shard) {
            assert_eq!(model.moves().waits[&shard], Wait::NoMajority(lost.clone()));
            assert_eq!(model.state.placements().shards()[&shard], before[&shard]);
        } else {
            assert_eq!(model.state.owners(shard).filter(|node| !lost.contains(node)).count(), 3);
        }
    }
}

#[test]
fn a_move_without_progress_holds_no_slot_keeps_its_copy_and_reports_why() {
    for case in 0..3 {
        let mut model = Model::placed(3, 12, 2);
        model.rules(|rules| PlacementRules { moves: 1, ..rules });
        [4, 5].into_iter().for_each(|node| model.join(node));
        let [ReplicaChange { shard, node, .. }] = model.moves().changes[..] else {
            panic!("one move begins")
        };
        model.change(model.moves().changes);
        let others = |model: &Model| model.moves().changes.iter().filter(|one| one.shard != shard).count();
        assert_eq!((others(&model), &model.moves().waits[&shard]), (0, &Wait::Copying(node)));
        let conditions = &mut model.conditions;
        let why = match case {
            0 => {
                conditions.silent.push(node);
                Wait::Away(node)
            }
            1 => {
                conditions.full.push(node);
                conditions.stalls.push((shard, node, Stall::DiskFull));
                Wait::Stalled(node, Stall::DiskFull)
            }
            _ => {
                conditions.leaderless.push(shard);
                Wait::NoMajority(Vec::new())
            }
        };
        let plan = model.moves();
        assert!(others(&model) > 0 && plan.waits[&shard] == why, "{plan:?}");
        assert!(plan.changes.iter().all(|one| one.to == Some(ReplicaState::Copying)));
        assert!(case == 2 || plan.changes.iter().all(|one| one.node != node), "{plan:?}");
    }
}

#[test]
fn a_recovered_shard_gets_its_copies_on_living_nodes_at_once() {
    let mut model = Model::placed(5, 4, 3);
    let owners: Vec<NodeId> = model.state.owners(ShardId(0)).collect();
    let survivor = owners[0];
    let lost = &owners[1..];
    model.conditions.silent = lost.to_vec();
    let source =
        Holder { node: survivor, incarnation: model.state.node(survivor).expect("known").record.incarnation };
    let shard = ShardId(0);
    let seen = model.state.generation_of(ShardId(0));
    let taken = TakenLog::default();
    let recover = GenerationCommand::Recover {
        shard,
        seen,
        was_begun: true,
        source,
        taken,
        recoveries: 0,
        answering: vec![survivor],
    };
    model.state.apply_v11(model.next(), &CommandV11::Generation(recover).encode());
    model.settle();
    assert_eq!(model.state.owners(shard).filter(|node| !lost.contains(node)).count(), 3);
    assert_eq!(model.moves().waits[&shard], Wait::Away(lost[0]), "the old copies are not deleted yet");
}

#[test]
fn leaders_become_even_by_the_fewest_changes_and_a_group_without_a_choice_stays() {
    let nodes = [1, 2, 3].map(NodeId);
    let group = |shard| LedGroup { shard: ShardId(shard), leader: nodes[0], able: nodes.to_vec() };
    let mut groups: Vec<LedGroup> = (0..7).map(group).collect();
    groups[..3].iter_mut().for_each(|group| group.able.clear());
    let changes = spread_leaders(&nodes, &groups);
    assert_eq!(changes.iter().map(|(shard, ..)| shard.0).collect::<Vec<_>>(), [3, 4, 5, 6]);
    changes.iter().for_each(|(shard, _, to)| groups[shard.0 as usize].leader = *to);
    assert_even(&nodes.map(|node| groups.iter().filter(|group| group.leader == node).count()));
    assert_eq!(spread_leaders(&nodes, &groups), []);
}

/// A new leader took a replaced node for merely silent, and gave the copy up that was to replace it.
#[test]
fn no_living_copy_goes_in_favour_of_a_silent_one() {
    let mut model = Model::placed(4, 1, 3);
    let lost = NodeId(model.owners(0)[0]);
    model.assign(0, lost.0, true);
    model.conditions.away.push(lost);
    model.change(model.moves().changes);
    model.conditions = Conditions { silent: vec![lost], ..Conditions::default() };
    assert_eq!(model.moves().changes, []);

    let mut model = Model::placed(3, 6, 3);
    model.conditions.silent.push(NodeId(3));
    model.rules(|rules| PlacementRules { copies: 1, ..rules });
    model.settle();
    assert!((0..6).all(|shard| model.owners(shard) != [3]));
    assert!(model.moves().waits.values().all(|wait| *wait == Wait::Away(NodeId(3))));
}

#[test]
fn a_repair_passes_a_node_that_cannot_delete_its_old_copy() {
    let mut model = Model::placed(4, 4, 3);
    let shard = ShardId(0);
    let old = NodeId(model.owners(0)[0]);
    let free = NodeId((1..=4).find(|node| !model.owners(0).contains(node)).expect("one"));
    let answering: Vec<NodeId> = model.state.owners(shard).filter(|node| *node != old).collect();
    let incarnation = model.state.node(answering[0]).expect("known").record.incarnation;
    let source = Holder { node: answering[0], incarnation };
    let seen = model.state.generation_of(shard);
    let recover = GenerationCommand::Recover {
        shard,
        seen,
        was_begun: true,
        source,
        taken: TakenLog::default(),
        recoveries: 0,
        answering,
    };
    model.state.apply_v11(model.next(), &CommandV11::Generation(recover).encode());
    assert!(model.moves().targets.nodes[&shard].contains(&old));
    model.conditions.stalls.push((shard, old, Stall::Blocked));
    assert!(model.moves().changes.iter().any(|one| (one.shard, one.node) == (shard, free)));
}
