//! Tests of the choice of nodes, of the commands of level 6, and of the moves that follow from both.

use std::collections::{BTreeMap, BTreeSet};

use super::placement::{Place, choose};
use super::*;
use crate::base::ids::{ClusterId, Incarnation, LogIndex, NodeId, ShardId};

const SHARDS: u32 = 1024;

fn places<'a>(nodes: impl Iterator<Item = u64>, zone: impl Fn(u64) -> &'a str) -> Vec<Place<'a>> {
    nodes.map(|node| Place { node: NodeId(node), zone: zone(node), is_preferred: false }).collect()
}

fn all(places: &[Place<'_>], copies: usize) -> Vec<BTreeSet<NodeId>> {
    (0..u64::from(SHARDS)).map(|shard| choose(shard, places, copies)).collect()
}

/// Returns the number of copies that are in `now` and not in `before`.
fn moved(before: &[BTreeSet<NodeId>], now: &[BTreeSet<NodeId>]) -> usize {
    before.iter().zip(now).map(|(before, now)| now.difference(before).count()).sum()
}

/// Lets nodes join one by one, or many at once, and leave again. Returns the copies that are moved in both directions,
/// and the least number that any placement has to move for an equal share of each node.
fn moves(sizes: &[u64], copies: usize) -> (usize, usize, f64) {
    let of = |count: u64| all(&places(1..count + 1, |_| ""), copies);
    let mut before = of(sizes[0]);
    let mut joined = 0;
    let mut left = 0;
    let mut ideal = 0.0;
    for pair in sizes.windows(2) {
        let now = of(pair[1]);
        joined += moved(&before, &now);
        left += moved(&now, &before);
        ideal += f64::from(SHARDS) * copies as f64 * (pair[1] - pair[0]) as f64 / pair[1] as f64;
        before = now;
    }
    (joined, left, ideal)
}

#[test]
fn joins_and_leaves_move_what_an_equal_share_takes_and_not_a_tenth_more() {
    let one_by_one = |range: std::ops::Range<u64>| range.collect::<Vec<u64>>();
    for (sizes, copies) in [(one_by_one(3..30), 3), (one_by_one(5..20), 5), (vec![600, 800, 1000], 3)] {
        let (joined, left, ideal) = moves(&sizes, copies);
        for moved in [joined, left] {
            let rate = moved as f64 / ideal;
            assert!((0.9..=1.1).contains(&rate), "{sizes:?}: {moved} of {ideal:.0}");
        }
    }
}

#[test]
fn copies_are_in_different_zones_as_long_as_there_are_enough() {
    let zones = ["a", "b", "c"];
    let places = places(1..13, |node| zones[node as usize % 3]);
    let zone_of = |node: &NodeId| zones[node.0 as usize % 3];
    for copies in [3, 5] {
        for chosen in all(&places, copies) {
            assert_eq!(chosen.len(), copies);
            for zone in zones {
                let here = chosen.iter().filter(|node| zone_of(node) == zone).count();
                assert!((copies / 3..=copies.div_ceil(3)).contains(&here), "{chosen:?}");
            }
        }
    }
    assert_eq!(choose(0, &places[..2], 3).len(), 2, "there are no more nodes");
}

fn record(id: u64, role: Role) -> NodeRecord {
    NodeRecord {
        id: NodeId(id),
        name: format!("node-{id}"),
        address: format!("host-{id}:7400"),
        admin_address: None,
        incarnation: Incarnation([
            (id % 250) as u8 + 1,
            (id / 250) as u8,
            1,
            0,
            0,
            0,
            0,
            0,
            0,
            0,
            0,
            0,
            0,
            0,
            0,
            0,
        ]),
        role,
    }
}

/// A cluster, and nodes that carry out what the state demands of them.
pub(super) struct Model {
    pub(super) state: ClusterState,
    pub(super) conditions: Conditions,
}

impl Model {
    pub(super) fn new(nodes: u64, shards: u32) -> Self {
        let mut state = ClusterState::new();
        let nodes = (1..=nodes).map(|id| record(id, Role::Voter)).collect();
        let bootstrap =
            Bootstrap { cluster: ClusterId([1; 16]), nodes, shard_count: shards, replicas: Replicas::All };
        state.apply(LogIndex(1), &Command::Bootstrap(bootstrap).encode());
        let seen = state.nodes_changed();
        state.apply_v2(LogIndex(2), &CommandV2::RaiseLevel { level: 6, seen }.encode());
        Self { state, conditions: Conditions::default() }
    }

    pub(super) fn next(&self) -> LogIndex {
        LogIndex(self.state.applied().0 + 1)
    }

    pub(super) fn rules(&mut self, change: impl Fn(PlacementRules) -> PlacementRules) {
        let (rules, seen) = self.state.placements().rules();
        let command = CommandV6::SetRules { rules: change(rules), seen };
        assert_eq!(self.state.apply_v6(self.next(), &command.encode()).outcome, Outcome::Applied);
    }

    pub(super) fn join(&mut self, node: u64) {
        let seen = self.state.nodes_changed();
        let command = Command::SetNode { record: record(node, Role::Promotable), seen };
        assert_eq!(self.state.apply(self.next(), &command.encode()).outcome, Outcome::Applied);
    }

    pub(super) fn remove(&mut self, node: u64) -> Outcome {
        let command = Command::RemoveNode { node: NodeId(node), seen: self.state.nodes_changed() };
        self.state.apply(self.next(), &command.encode()).outcome
    }

    pub(super) fn change(&mut self, changes: Vec<ReplicaChange>) -> bool {
        let command = CommandV6::Change { changes };
        self.state.apply_v6(self.next(), &command.encode()).outcome == Outcome::Applied
    }

    /// Lets every node that answers do one step, and the leader plan the next ones. Returns whether anything changed.
    pub(super) fn step(&mut self) -> bool {
        let mut changes = self.state.plan_moves(&self.conditions).changes;
        let rules = self.state.placements().rules().0;
        let is_copied = |replicas: &&ShardReplicas| {
            let is_move = |one: &Replica| one.reason != MoveReason::Rules;
            replicas.values().any(|one| one.state == ReplicaState::Copying && is_move(one))
        };
        for (shard, replicas) in self.state.placements().shards().iter() {
            for (node, replica) in replicas {
                let to = match replica.state {
                    ReplicaState::Copying if !self.conditions.is_silent(*node) => Some(ReplicaState::Present),
                    ReplicaState::Leaving => Some(ReplicaState::Deleting),
                    ReplicaState::Deleting if !self.conditions.is_silent(*node) => None,
                    ReplicaState::Copying | ReplicaState::Present | ReplicaState::Deleting => continue,
                };
                let shard = *shard;
                let node = *node;
                let seen = replica.since;
                let reason = replica.reason;
                changes.push(ReplicaChange { shard, node, seen, to, reason });
            }
        }
        let before = self.copies();
        let changed = self.change(changes);
        let copied = self.state.placements().shards().values().filter(is_copied).count();
        assert!(copied <= rules.moves.max(1) as usize || rules.copies == 0, "{copied} at a time");
        for (shard, count) in self.copies() {
            let least = before.get(&shard).copied().unwrap_or(0).min(rules.copies as usize);
            assert!(count >= least, "shard {shard} has {count} copies, and had more");
        }
        changed
    }

    pub(super) fn copies(&self) -> BTreeMap<ShardId, usize> {
        let present = |replicas: &ShardReplicas| {
            replicas.values().filter(|replica| replica.state == ReplicaState::Present).count()
        };
        self.state.placements().shards().iter().map(|(shard, all)| (*shard, present(all))).collect()
    }

    #[track_caller]
    pub(super) fn settle(&mut self) {
        for _ in 0..10_000 {
            if !self.step() {
                return;
            }
        }
        panic!("the moves never end: {:?}", self.state.plan_moves(&self.conditions));
    }

    #[track_caller]
    pub(super) fn is_settled(&self) {
        assert_eq!(self.state.plan_moves(&self.conditions).waits, BTreeMap::new());
        for (shard, target) in self.state.targets(&self.conditions).nodes {
            let owners: BTreeSet<NodeId> = self.state.owners(shard).collect();
            assert_eq!(owners, target, "shard {shard}");
        }
    }
}

#[test]
fn a_running_cluster_gets_a_number_of_copies_grows_loses_a_node_and_returns_to_all() {
    let mut model = Model::new(3, 16);
    let snapshot = model.state.snapshot();
    model.rules(|rules| PlacementRules { copies: 3, ..rules });
    assert!(!model.state.is_as_founded(), "each group is founded once");
    model.settle();
    assert!(model.copies().values().all(|copies| *copies == 3));
    for node in 4..=7 {
        model.join(node);
        model.settle();
        model.is_settled();
        assert!(model.state.shards_of(NodeId(node)).count() > 0);
    }
    let lost = NodeId(2);
    let shards: Vec<ShardId> = model.state.shards_of(lost).collect();
    model.conditions.away.push(lost);
    model.settle();
    assert!(
        shards
            .iter()
            .all(|shard| model.copies()[shard] == 3 && !model.state.owners(*shard).any(|node| node == lost))
    );
    // The node returns, deletes its old copies, and is a holder again.
    model.conditions.away.clear();
    model.settle();
    model.is_settled();
    assert!((6..=7).contains(&model.state.shards_of(lost).count()), "its share of 48 copies on 7 nodes");
    assert_eq!(model.remove(5), Outcome::Applied);
    model.settle();
    model.is_settled();
    let restored = ClusterState::install(&model.state.snapshot()).expect("a sound snapshot");
    assert_eq!(restored, model.state);
    model.rules(|rules| PlacementRules { copies: 0, ..rules });
    model.settle();
    assert!(!model.state.placements().is_in_use(), "every node holds every shard");
    assert_eq!(model.state.owners(ShardId(0)).count(), 3, "the others are to be promoted as ever");
    let untouched = Model::new(3, 16).state.snapshot();
    assert_eq!(&snapshot[..], &untouched[..]);
}

#[test]
fn nothing_moves_while_moves_are_held_and_the_reason_is_reported() {
    let mut model = Model::new(3, 8);
    model.rules(|rules| PlacementRules { copies: 2, is_held: true, ..rules });
    model.settle();
    assert!(model.copies().values().all(|copies| *copies == 3));
    let waits = model.state.plan_moves(&model.conditions).waits;
    assert_eq!(waits.values().collect::<Vec<_>>(), vec![&Wait::Held; 8]);
    model.rules(|rules| PlacementRules { is_held: false, ..rules });
    model.settle();
    model.is_settled();
    // A third copy has no place while one of three nodes is away.
    model.rules(|rules| PlacementRules { copies: 3, ..rules });
    model.conditions.away.push(NodeId(1));
    model.settle();
    let waits = model.state.plan_moves(&model.conditions).waits;
    for (shard, wait) in &waits {
        let needs_it = model.state.owners(*shard).any(|node| node == NodeId(1));
        assert_eq!(*wait, if needs_it { Wait::NoMajority(vec![NodeId(1)]) } else { Wait::NoNode });
    }
    assert_eq!(waits.len(), 8);
}

#[test]
fn a_drained_node_keeps_its_shards_and_one_that_is_to_go_gives_them_up() {
    let mut model = Model::new(4, 8);
    model.rules(|rules| PlacementRules { copies: 3, ..rules });
    model.settle();
    let shards = |model: &Model| model.state.shards_of(NodeId(2)).count();
    let before = shards(&model);
    for (priority, expected) in [(PRIORITY_DEFAULT, before), (0, 0)] {
        let plan = NodePlan { is_drained: true, priority, ..NodePlan::default() };
        let seen = model.state.duties().plan(NodeId(2)).1;
        let command = CommandV5::SetPlan { node: NodeId(2), plan, seen };
        model.state.apply_v5(model.next(), &command.encode());
        model.settle();
        assert_eq!(shards(&model), expected);
    }
    assert!(before > 0 && model.copies().values().all(|copies| *copies == 3));
}

#[test]
fn the_sizes_of_archived_types_never_change() {
    let sizes = [
        size_of::<rkyv::Archived<CommandV6>>(),
        size_of::<rkyv::Archived<ReplicaChange>>(),
        size_of::<rkyv::Archived<Replica>>(),
    ];
    assert_eq!(sizes, [32, 32, 24]);
}

#[test]
fn late_changes_do_nothing_and_the_last_copy_never_goes() {
    let mut model = Model::new(2, 1);
    model.rules(|rules| PlacementRules { copies: 1, ..rules });
    model.settle();
    let holder = model.state.owners(ShardId(0)).next().expect("one copy");
    let since = model.state.placements().shards()[&ShardId(0)][&holder].since;
    let change = |seen, to| ReplicaChange {
        shard: ShardId(0),
        node: holder,
        seen,
        to: Some(to),
        reason: MoveReason::Balance,
    };
    assert!(!model.change(vec![change(since, ReplicaState::Leaving)]), "it is the last one");
    assert!(!model.change(vec![change(LogIndex(1), ReplicaState::Deleting)]));
    assert_eq!(model.remove(holder.0), Outcome::Refused(Refusal::LastVoter));
}

#[test]
fn the_cluster_group_has_five_voters_in_different_zones_and_three_of_few_nodes() {
    let mut model = Model::new(4, 4);
    let voting = |nodes: &[u64]| nodes.iter().copied().map(NodeId).collect::<BTreeSet<_>>();
    let none = BTreeSet::new();
    assert_eq!(model.state.cluster_voters(&voting(&[1, 2, 3, 4]), &none), None);
    model.rules(|rules| PlacementRules { copies: 3, ..rules });
    let three = model.state.cluster_voters(&voting(&[2, 3, 4]), &none).expect("a choice");
    assert_eq!(three, voting(&[2, 3, 4]), "those that vote stay");
    let mut model = Model::new(12, 4);
    for node in 1..=12_u64 {
        let plan = NodePlan { zone: format!("zone-{}", node % 6), ..NodePlan::default() };
        let command = CommandV5::SetPlan { node: NodeId(node), plan, seen: LogIndex(0) };
        model.state.apply_v5(model.next(), &command.encode());
    }
    model.rules(|rules| PlacementRules { copies: 3, ..rules });
    let all: BTreeSet<NodeId> = (1..=12).map(NodeId).collect();
    let five = model.state.cluster_voters(&all, &none).expect("a choice");
    let zones: BTreeSet<u64> = five.iter().map(|node| node.0 % 6).collect();
    assert_eq!((five.len(), zones.len()), (5, 5));
    assert_eq!(model.state.cluster_voters(&five, &none), Some(five.clone()));
    let lost = *five.first().expect("five");
    let next = model.state.cluster_voters(&five, &BTreeSet::from([lost])).expect("a choice");
    assert_eq!((next.len(), next.intersection(&five).count()), (5, 4), "only the lost one is replaced");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_a_thousand_nodes_lose_a_zone_and_every_shard_has_its_copies_again() {
    let mut model = Model::new(3, 256);
    model.rules(|rules| PlacementRules { copies: 3, moves: 64, ..rules });
    (4..=1000).for_each(|node| model.join(node));
    for node in 1..=1000_u64 {
        let plan = NodePlan { zone: format!("zone-{}", node % 5), ..NodePlan::default() };
        let command = CommandV5::SetPlan { node: NodeId(node), plan, seen: LogIndex(0) };
        model.state.apply_v5(model.next(), &command.encode());
    }
    model.settle();
    model.is_settled();
    let before: BTreeMap<ShardId, BTreeSet<NodeId>> = model.state.targets(&model.conditions).nodes;
    let away: BTreeSet<NodeId> = (1..=1000).filter(|node| node % 5 == 2).map(NodeId).collect();
    model.conditions.away.extend(&away);
    model.settle();
    for (shard, nodes) in before {
        let now: BTreeSet<NodeId> = model.state.owners(shard).collect();
        assert!(now.len() == 3 && now.is_disjoint(&away));
        assert!(nodes.difference(&away).all(|node| now.contains(node)), "only lost copies move");
    }
}
