//! Tests of the leases of single shards.

use super::*;
use crate::base::ids::{ClusterId, Incarnation, LogIndex, Nanos, NodeId, ShardId};

const WRITER: LeaseKind = LeaseKind::Writer;
const ANSWERS: LeaseSigns =
    LeaseSigns { is_silent: false, is_leaving: false, is_spared: false, successor_for: Nanos(0) };

fn of(shard: u32) -> LeaseId {
    LeaseId::of_shard(WRITER, ShardId(shard))
}

fn rule(mode: LeaseMode) -> LeaseRule {
    LeaseRule { mode, ..LeaseRule::default() }
}

/// Cluster of four nodes.
struct Model(ClusterState);

impl Model {
    fn new(shard_count: u32, level: u32) -> Self {
        let record = |id: u64| NodeRecord {
            id: NodeId(id),
            name: format!("node-{id}"),
            address: format!("host-{id}:7400"),
            admin_address: None,
            incarnation: Incarnation([id as u8; 16]),
            role: Role::Voter,
        };
        let cluster = ClusterId([1; 16]);
        let nodes = (1..=4).map(record).collect();
        let bootstrap = Bootstrap { cluster, nodes, shard_count, replicas: Replicas::All };
        let mut model = Self(ClusterState::new());
        model.0.apply(LogIndex(1), &Command::Bootstrap(bootstrap).encode());
        model.raise(level);
        model
    }

    fn next(&self) -> LogIndex {
        LogIndex(self.0.applied().0 + 1)
    }

    fn raise(&mut self, level: u32) {
        let command = CommandV2::RaiseLevel { level, seen: self.0.nodes_changed() };
        self.0.apply_v2(self.next(), &command.encode());
    }

    fn request(&mut self, node: u64, shard: u32) {
        let request = AssignmentCommand::Request { node: NodeId(node), shards: vec![ShardId(shard)] };
        let outcome = self.0.apply_v11(self.next(), &CommandV11::Assignments(request).encode()).outcome;
        assert!(!matches!(outcome, Outcome::Refused(_)));
        self.settle();
    }

    fn v5(&mut self, command: &CommandV5) -> Outcome {
        self.0.apply_v5(self.next(), &command.encode()).outcome
    }

    fn v11(&mut self, command: LeaseCommand) -> Outcome {
        self.0.apply_v11(self.next(), &CommandV11::Leases(command).encode()).outcome
    }

    fn switch(&mut self, shard: Option<ShardId>, mode: LeaseMode) -> Outcome {
        match shard {
            None => self.v5(&CommandV5::SetLease { lease: WRITER, rule: rule(mode) }),
            Some(shard) => self.v11(LeaseCommand::SetRule { kind: WRITER, shard, rule: rule(mode) }),
        }
    }

    fn change(&mut self, lease: LeaseId, to: u64, way: Way) -> Outcome {
        let to = NodeId(to);
        let seen = self.0.lease(lease).epoch;
        match (lease.shard, way) {
            (Some(_), _) => self.v11(LeaseCommand::Change(vec![LeaseChange { lease, to, seen, way }])),
            (None, Way::Grant { by_silence }) => {
                self.v5(&CommandV5::Grant { lease: WRITER, to, seen, by_silence })
            }
            (None, Way::HandOver { .. }) => {
                self.v5(&CommandV5::HandOver { lease: WRITER, to: Some(to), seen })
            }
        }
    }

    fn grant(&mut self, lease: LeaseId, to: u64) -> Outcome {
        self.change(lease, to, Way::Grant { by_silence: false })
    }

    /// Places every shard on three nodes: shard 0 lacks node 1, shard 1 node 2, and so on. Or ends the placement.
    fn place(&mut self, is_placed: bool) {
        use ReplicaState::{Deleting, Leaving, Present};
        let rules = PlacementRules { copies: if is_placed { 3 } else { 0 }, ..PlacementRules::default() };
        let command = CommandV6::SetRules { rules, seen: self.0.applied() };
        self.0.apply_v6(self.next(), &command.encode());
        let copying = Some(ReplicaState::Copying);
        let gone = [Some(Leaving), Some(Deleting), None];
        for (step, to) in
            [copying, Some(Present)].into_iter().chain(gone.into_iter().filter(|_| is_placed)).enumerate()
        {
            let mut changes = Vec::new();
            for (&shard, replicas) in self.0.placements().shards().iter() {
                for node in (1..=4).filter(|node| step < 2 || *node == u64::from(shard.0) % 4 + 1).map(NodeId)
                {
                    let seen = replicas.get(&node).map_or(LogIndex(0), |replica| replica.since);
                    changes.push(ReplicaChange { shard, node, seen, to, reason: MoveReason::Balance });
                }
            }
            self.0.apply_v6(self.next(), &CommandV6::Change { changes }.encode());
        }
        assert_eq!(self.0.placements().is_in_use(), is_placed);
    }

    fn holders(&self) -> Vec<u64> {
        self.0.shard_leases(WRITER).map(|id| self.0.holder(id).map_or(0, |node| node.0)).collect()
    }

    /// Takes the steps that are due, as a leader and holders would whose nodes all answer.
    fn settle(&mut self) {
        let candidate = |node| Candidate { node: NodeId(node), installed: 0, is_avoided: false };
        let leases: Vec<LeaseId> = [WRITER.into()].into_iter().chain(self.0.shard_leases(WRITER)).collect();
        for _ in 0..3 {
            for &id in &leases {
                let best =
                    due(&self.0, id, ANSWERS).and_then(|_| choose(&self.0, id, &[1, 2, 3, 4].map(candidate)));
                if let Some(to) = self.0.successor(id).or(best).filter(|_| self.0.is_separate(id)) {
                    assert_eq!(self.grant(id, to.0), Outcome::Applied);
                }
            }
        }
    }
}

#[test]
fn placed_shards_get_writers_of_their_own_at_level_11_and_prefer_the_primary() {
    let mut model = Model::new(4, 10);
    model.place(true);
    model.switch(None, LeaseMode::Manual);
    model.settle();
    assert_eq!(model.holders(), [1; 4], "node 1 lacks shard 0");
    model.raise(11);
    let plan = NodePlan { priority: 200, ..NodePlan::default() };
    model.v5(&CommandV5::SetPlan { node: NodeId(3), plan, seen: LogIndex(0) });
    model.settle();
    assert_eq!(model.holders(), [3, 1, 1, 1]);
    assert_eq!(
        [0, 1].map(|shard| model.0.lease(of(shard)).epoch),
        [2, 1],
        "the other shards are not disturbed"
    );
    assert_eq!(
        model.grant(of(0), 1),
        Outcome::Refused(Refusal::Unfit { node: NodeId(1), reason: Unfit::NoCopy })
    );
    model.change(of(3), 2, Way::HandOver { is_chosen: true });
    model.settle();
    assert_eq!(model.holders(), [3, 1, 1, 2], "the operator's choice stays");
    model.change(WRITER.into(), 3, Way::HandOver { is_chosen: true });
    let successors = [0, 1, 2, 3].map(|shard| model.0.successor(of(shard)).map_or(0, |node| node.0));
    assert_eq!(successors, [0, 3, 0, 3]);
    model.settle();
    assert_eq!(model.holders(), [3, 3, 1, 3]);
    model.place(false);
    model.settle();
    assert_eq!(model.holders(), [3; 4]);
}

/// The lease went to the primary, and the directory that another node watched was no longer replicated.
#[test]
fn a_node_that_has_requested_an_assignment_writes_the_shard_and_not_the_primary() {
    let mut model = Model::new(4, 11);
    model.place(true);
    model.switch(None, LeaseMode::Automatic);
    model.settle();
    model.request(4, 1);
    assert_eq!(model.holders(), [2, 4, 1, 1]);
    model.change(WRITER.into(), 3, Way::HandOver { is_chosen: true });
    assert_eq!(model.0.successor(of(1)), None);
    model.settle();
    assert_eq!(model.holders(), [3, 4, 1, 3]);
}

/// A drain took the cluster's lease from the node that watched a directory, and nothing brought it back.
#[test]
fn the_automatic_lease_of_the_cluster_returns_to_the_only_watcher() {
    let mut model = Model::new(4, 11);
    model.switch(None, LeaseMode::Manual);
    model.settle();
    model.request(3, 1);
    assert_eq!(model.holders(), [1; 4]);
    model.switch(None, LeaseMode::Automatic);
    assert_eq!(due(&model.0, WRITER, LeaseSigns { is_spared: true, ..ANSWERS }), None);
    model.settle();
    assert_eq!(model.holders(), [3; 4]);
    model.request(4, 2);
    assert_eq!(model.holders(), [3; 4], "two watchers would take the lease from each other");
    model.switch(Some(ShardId(1)), LeaseMode::Automatic);
    model.settle();
    assert_eq!(model.holders(), [4, 3, 4, 4]);
}

#[test]
fn the_only_complete_replica_gets_even_a_manual_lease_at_once() {
    let mut model = Model::new(4, 11);
    model.place(true);
    model.switch(None, LeaseMode::Manual);
    model.settle();
    for answering in [&[NodeId(1)][..], &[]] {
        let mut state = model.0.clone();
        state.pass(model.next());
        rules::placement::shard_recovered(&mut state, model.next(), ShardId(1), NodeId(4), answering);
        assert_eq!(due(&state, of(1), ANSWERS), Some(Step::Elect { by_silence: false }));
        let candidates =
            [1, 3, 4].map(|node| Candidate { node: NodeId(node), installed: 0, is_avoided: false });
        assert_eq!(choose(&state, of(1), &candidates), Some(NodeId(4)));
    }
}

#[test]
fn one_entry_grants_the_leases_of_1024_shards_and_the_snapshot_stays_small() {
    let mut model = Model::new(1024, 11);
    model.place(true);
    model.switch(None, LeaseMode::Automatic);
    let before = model.0.snapshot().len();
    let grant = |shard: u32| {
        let to = NodeId(u64::from(shard + 1) % 4 + 1);
        let way = Way::Grant { by_silence: false };
        LeaseChange { lease: of(shard), to, seen: 0, way }
    };
    let command = LeaseCommand::Change((0..1024).map(grant).collect());
    assert!(CommandV11::Leases(command.clone()).encode().len() < 48 << 10);
    assert_eq!(model.v11(command), Outcome::Applied);
    assert!(!model.holders().contains(&0) && model.0.snapshot().len() - before < 128 << 10);
    assert_eq!(model.switch(Some(ShardId(1024)), LeaseMode::Manual), Outcome::Refused(Refusal::Undecodable));
}

/// A shard ignores a fence that is not higher. So whatever changes its holder has to raise its epoch.
#[test]
fn any_commands_give_each_new_holder_of_a_shard_a_higher_epoch_and_then_every_shard_a_writer() {
    for seed in 1..=40_u64 {
        let mut random = seed;
        let mut draw = |below: u64| {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (random >> 33) % below
        };
        let mut model = Model::new(3, 10 + draw(2) as u32);
        for _ in 0..60 {
            let before = [0, 1, 2].map(|shard| *model.0.lease(of(shard)));
            let last = model.0.last_epoch(WRITER);
            let shard = (draw(2) == 0).then(|| ShardId(draw(3) as u32));
            let id = LeaseId { kind: WRITER, shard };
            let modes = [LeaseMode::Off, LeaseMode::Manual, LeaseMode::Automatic];
            match draw(10) {
                0 | 1 => _ = model.switch(shard, modes[draw(3) as usize]),
                2..=4 => _ = model.grant(id, 1 + draw(4)),
                5 | 6 => _ = model.change(id, 1 + draw(4), Way::HandOver { is_chosen: draw(2) == 0 }),
                7 => model.place(draw(2) == 0),
                8 => model.raise(11),
                _ => model.settle(),
            }
            for (shard, before) in (0..).zip(before) {
                let now = model.0.lease(of(shard));
                assert!(
                    now.epoch > last || (now.epoch, now.holder) == (before.epoch, before.holder),
                    "seed {seed}"
                );
            }
            assert_eq!(ClusterState::install(&model.0.snapshot()).as_ref(), Ok(&model.0), "seed {seed}");
        }
        model.raise(11);
        model.settle();
        for id in model.0.shard_leases(WRITER).filter(|id| model.0.lease(*id).is_on()) {
            assert!(model.0.holder(id).is_some_and(|node| model.0.unfit(node, id).is_none()), "seed {seed}");
        }
        let last = model.0.last_epoch(WRITER);
        model.0.begin_anew(model.next(), NodeId(1), Incarnation([9; 16]));
        assert!(last == 0 || model.0.shard_leases(WRITER).all(|id| model.0.lease(id).epoch > last + 1000));
    }
}

/// The sizes are part of the format.
#[test]
fn the_archived_leases_of_shards_keep_their_sizes() {
    let sizes = [
        size_of::<rkyv::Archived<LeaseChange>>(),
        size_of::<rkyv::Archived<(LeaseId, duties::ShardLease)>>(),
    ];
    assert_eq!(sizes, [40, 112]);
}
