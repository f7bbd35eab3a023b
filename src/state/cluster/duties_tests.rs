//! Tests of the plans, the leases and the choice of their holders.

use super::*;
use crate::base::ids::{ClusterId, Incarnation, LogIndex, Nanos, NodeId};

fn record(id: u64, role: Role) -> NodeRecord {
    NodeRecord {
        id: NodeId(id),
        name: format!("node-{id}"),
        address: format!("host-{id}:7400"),
        admin_address: None,
        incarnation: Incarnation([id as u8; 16]),
        role,
    }
}

fn next(state: &ClusterState) -> LogIndex {
    LogIndex(state.applied().0 + 1)
}

fn founded() -> ClusterState {
    let mut state = ClusterState::new();
    let nodes = (1..=3).map(|id| record(id, Role::Voter)).collect();
    let bootstrap = Bootstrap { cluster: ClusterId([1; 16]), nodes, shard_count: 2, replicas: Replicas::All };
    state.apply(LogIndex(1), &Command::Bootstrap(bootstrap).encode());
    let seen = state.nodes_changed();
    state.apply_v2(LogIndex(2), &CommandV2::RaiseLevel { level: 5, seen }.encode());
    state
}

fn apply(state: &mut ClusterState, command: &CommandV5) -> Outcome {
    state.apply_v5(next(state), &command.encode()).outcome
}

fn plan(state: &mut ClusterState, node: u64, plan: NodePlan) {
    let node = NodeId(node);
    let seen = state.duties().plan(node).1;
    assert_eq!(apply(state, &CommandV5::SetPlan { node, plan, seen }), Outcome::Applied);
}

fn switch(state: &mut ClusterState, lease: LeaseKind, mode: LeaseMode) -> Outcome {
    apply(state, &CommandV5::SetLease { lease, rule: LeaseRule { mode, ..LeaseRule::default() } })
}

fn grant(state: &mut ClusterState, to: u64, seen: u64) -> Outcome {
    let lease = LeaseKind::Writer;
    apply(state, &CommandV5::Grant { lease, to: NodeId(to), seen, by_silence: true })
}

const ANSWERS: LeaseSigns =
    LeaseSigns { is_silent: false, is_leaving: false, is_spared: false, successor_for: Nanos(0) };
const SILENT: LeaseSigns = LeaseSigns { is_silent: true, ..ANSWERS };

fn candidates(installed: [u64; 3]) -> Vec<Candidate> {
    let one = |(node, installed)| Candidate { node: NodeId(node), installed, is_avoided: false };
    (1..).zip(installed).map(one).collect()
}

#[test]
fn each_duty_has_its_capabilities_and_no_other_text_is_a_duty() {
    let can = |duty: Duty| {
        [Capability::Ingest, Capability::Query, Capability::Compact, Capability::Coordinate]
            .map(|work| duty.can(work))
    };
    assert_eq!(can(Duty::Standalone), [true; 4]);
    assert_eq!(can(Duty::Writer), [true, true, false, true]);
    assert_eq!(can(Duty::Reader), [false, true, false, false]);
    assert_eq!(can(Duty::Compactor), [false, false, true, false]);
    assert!(Duty::ALL.into_iter().all(|duty| Duty::parse(&duty.to_string()) == Some(duty)));
    assert_eq!((Duty::parse(""), Duty::parse("Writer")), (None, None));
}

#[test]
fn a_lease_has_one_holder_and_each_grant_a_new_epoch() {
    let mut state = founded();
    assert_eq!(grant(&mut state, 1, 0), Outcome::Refused(Refusal::LeaseOff));
    assert_eq!(switch(&mut state, LeaseKind::Writer, LeaseMode::Automatic), Outcome::Applied);
    assert_eq!(grant(&mut state, 1, 0), Outcome::Applied);
    assert_eq!(grant(&mut state, 2, 0), Outcome::Refused(Refusal::LeaseMoved { epoch: 1 }));
    assert_eq!(grant(&mut state, 1, 1), Outcome::Unchanged, "it holds the lease");
    assert_eq!(grant(&mut state, 2, 1), Outcome::Applied);
    let lease = *state.duties().lease(LeaseKind::Writer);
    assert_eq!(
        (lease.epoch, lease.lost_by, state.holder(LeaseKind::Writer)),
        (2, Some(NodeId(1)), Some(NodeId(2)))
    );
    assert_eq!(state.holder(LeaseKind::Compactor), None);
    assert_eq!(switch(&mut state, LeaseKind::Writer, LeaseMode::Off), Outcome::Applied);
    assert_eq!((state.duties().lease(LeaseKind::Writer).epoch, state.holder(LeaseKind::Writer)), (3, None));
}

#[test]
fn nodes_that_cannot_or_must_not_hold_a_lease_never_get_it() {
    let mut state = founded();
    switch(&mut state, LeaseKind::Writer, LeaseMode::Automatic);
    let seen = state.nodes_changed();
    let learner = Command::SetNode { record: record(4, Role::Promotable), seen };
    state.apply(next(&state), &learner.encode());
    plan(&mut state, 1, NodePlan { duty: Duty::Reader, ..NodePlan::default() });
    plan(&mut state, 2, NodePlan { priority: 0, ..NodePlan::default() });
    plan(&mut state, 3, NodePlan { is_drained: true, ..NodePlan::default() });
    for (node, reason) in
        [(1, Unfit::Duty), (2, Unfit::Never), (3, Unfit::Drained), (4, Unfit::Learning), (5, Unfit::Unknown)]
    {
        let refused = Outcome::Refused(Refusal::Unfit { node: NodeId(node), reason });
        assert_eq!(grant(&mut state, node, 0), refused);
    }
    assert_eq!(choose(&state, LeaseKind::Writer, &candidates([9, 9, 9])), None);
}

#[test]
fn a_holder_that_was_removed_or_lost_its_disk_holds_nothing_any_more() {
    for is_removed in [true, false] {
        let mut state = founded();
        switch(&mut state, LeaseKind::Writer, LeaseMode::Manual);
        grant(&mut state, 3, 0);
        let seen = state.nodes_changed();
        let emptied = NodeRecord { incarnation: Incarnation([9; 16]), ..record(3, Role::Promotable) };
        let command = match is_removed {
            true => Command::RemoveNode { node: NodeId(3), seen },
            false => Command::SetNode { record: emptied, seen },
        };
        assert_eq!(state.apply(next(&state), &command.encode()).outcome, Outcome::Applied);
        assert_eq!(state.holder(LeaseKind::Writer), None);
        let step = due(&state, LeaseKind::Writer, ANSWERS);
        assert_eq!(step, Some(Step::Elect { by_silence: false }), "also without automatic failover");
    }
}

#[test]
fn only_an_automatic_lease_leaves_a_silent_holder() {
    for (mode, expected) in
        [(LeaseMode::Manual, None), (LeaseMode::Automatic, Some(Step::Elect { by_silence: true }))]
    {
        let mut state = founded();
        assert_eq!(due(&state, LeaseKind::Writer, SILENT), None, "the lease is off");
        switch(&mut state, LeaseKind::Writer, mode);
        assert_eq!(due(&state, LeaseKind::Writer, ANSWERS), Some(Step::Elect { by_silence: false }));
        grant(&mut state, 1, 0);
        assert_eq!(due(&state, LeaseKind::Writer, ANSWERS), None);
        assert_eq!(due(&state, LeaseKind::Writer, SILENT), expected);
    }
}

#[test]
fn a_switchover_waits_for_the_holder_and_not_for_ever() {
    let mut state = founded();
    switch(&mut state, LeaseKind::Writer, LeaseMode::Manual);
    grant(&mut state, 1, 0);
    let lease = LeaseKind::Writer;
    let to = NodeId(2);
    let hand_over = |to, seen| CommandV5::HandOver { lease, to, seen };
    assert_eq!(apply(&mut state, &hand_over(Some(to), 1)), Outcome::Applied);
    assert_eq!(due(&state, lease, ANSWERS), None, "the holder completes its work");
    let late = LeaseSigns { successor_for: Nanos::from_secs(5), ..ANSWERS };
    assert_eq!(due(&state, lease, late), Some(Step::Force { to, by_silence: false }));
    assert_eq!(due(&state, lease, SILENT), Some(Step::Force { to, by_silence: true }));
    assert_eq!(apply(&mut state, &hand_over(None, 1)), Outcome::Applied);
    assert_eq!(due(&state, lease, late), None, "it was withdrawn");
}

#[test]
fn a_drained_holder_is_replaced_and_finishes_its_work_first() {
    let mut state = founded();
    switch(&mut state, LeaseKind::Writer, LeaseMode::Manual);
    grant(&mut state, 1, 0);
    plan(&mut state, 1, NodePlan { is_drained: true, ..NodePlan::default() });
    assert_eq!(due(&state, LeaseKind::Writer, ANSWERS), Some(Step::Replace));
}

#[test]
fn priority_decides_first_and_then_the_installed_data() {
    let mut state = founded();
    switch(&mut state, LeaseKind::Writer, LeaseMode::Automatic);
    let chosen = |state: &ClusterState, candidates: &[Candidate]| {
        choose(state, LeaseKind::Writer, candidates).map(|node| node.0)
    };
    assert_eq!(chosen(&state, &candidates([5, 7, 7])), Some(2), "the lowest number of the equals");
    plan(&mut state, 1, NodePlan { priority: 200, ..NodePlan::default() });
    assert_eq!(chosen(&state, &candidates([5, 7, 7])), Some(1));
    let mut avoided = candidates([5, 7, 7]);
    avoided[0].is_avoided = true;
    assert_eq!(chosen(&state, &avoided), Some(2));
    assert_eq!(chosen(&state, &avoided[..1]), Some(1), "there is no other");
    grant(&mut state, 1, 0);
    assert_eq!(chosen(&state, &candidates([5, 7, 8])), Some(3), "the holder is no successor");
}

#[test]
fn compaction_avoids_the_primary_writer() {
    let mut state = founded();
    switch(&mut state, LeaseKind::Writer, LeaseMode::Automatic);
    switch(&mut state, LeaseKind::Compactor, LeaseMode::Automatic);
    grant(&mut state, 1, 0);
    assert_eq!(choose(&state, LeaseKind::Compactor, &candidates([9, 1, 2])), Some(NodeId(3)));
    assert_eq!(choose(&state, LeaseKind::Compactor, &candidates([9, 1, 2])[..1]), Some(NodeId(1)));
}

#[test]
fn a_late_plan_or_an_invalid_one_changes_nothing() {
    let mut state = founded();
    let node = NodeId(1);
    let drained = NodePlan { is_drained: true, ..NodePlan::default() };
    plan(&mut state, 1, drained.clone());
    let changed = state.duties().plan(node).1;
    let mut set = |plan, seen| apply(&mut state, &CommandV5::SetPlan { node, plan, seen });
    assert_eq!(set(NodePlan::default(), LogIndex(0)), Outcome::Refused(Refusal::Stale { changed }));
    assert_eq!(set(drained, LogIndex(0)), Outcome::Unchanged);
    for bad in [
        NodePlan { zone: "a b".to_owned(), ..NodePlan::default() },
        NodePlan { zone: "z".repeat(256), ..NodePlan::default() },
        NodePlan { shards: vec![2, 1], ..NodePlan::default() },
        NodePlan { shards: vec![5000], ..NodePlan::default() },
    ] {
        assert_eq!(set(bad, changed), Outcome::Refused(Refusal::Plan { node }));
    }
    let rule = LeaseRule { silence_millis: 499, mode: LeaseMode::Manual, ..LeaseRule::default() };
    let refused = apply(&mut state, &CommandV5::SetLease { lease: LeaseKind::Writer, rule });
    assert_eq!(refused, Outcome::Refused(Refusal::LeaseRule));
}

#[test]
fn a_snapshot_has_the_duties_only_once_there_are_any() {
    let mut state = founded();
    let version = |state: &ClusterState| u16::from_le_bytes([state.snapshot()[8], state.snapshot()[9]]);
    assert_eq!(version(&state), 2);
    plan(&mut state, 2, NodePlan { zone: "east".to_owned(), shards: vec![0, 1], ..NodePlan::default() });
    switch(&mut state, LeaseKind::Writer, LeaseMode::Automatic);
    grant(&mut state, 2, 0);
    let bytes = state.snapshot();
    assert_eq!((version(&state), ClusterState::install(&bytes)), (3, Ok(state.clone())));
    for bit in 0..bytes.len() * 8 {
        let mut bad = bytes.to_vec();
        bad[bit / 8] ^= 1 << (bit % 8);
        assert!(ClusterState::install(&bad).is_err(), "bit {bit}");
    }
    let seen = state.nodes_changed();
    state.apply(next(&state), &Command::RemoveNode { node: NodeId(2), seen }.encode());
    assert_eq!(state.duties().plan(NodeId(2)), (NodePlan::default(), LogIndex(0)));
}

/// The sizes are part of the format: an archived value is found from the end of its bytes by the size of its type.
#[test]
fn the_archived_types_of_level_5_keep_their_sizes() {
    let sizes =
        [size_of::<rkyv::Archived<CommandV5>>(), size_of::<rkyv::Archived<snapshot::StateRecordV3>>()];
    assert_eq!(sizes, [56, 256]);
}
