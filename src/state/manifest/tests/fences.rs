//! Tests of the fence: which nodes may change a manifest.

use super::super::fence::{CommandV5, Fence, Right};
use super::super::model::registration;
use super::super::{Batch, Command, Operation, Outcome, Refusal, State};
use crate::base::ids::{LogIndex, NodeId, SessionId, UnixNanos};

/// Returns a session of a node.
fn session(node: u64, chance: u8) -> SessionId {
    SessionId::of(NodeId(node), [chance; 8])
}

fn next(state: &State) -> LogIndex {
    LogIndex(state.applied().0 + 1)
}

fn open(state: &mut State, session: SessionId) -> Outcome {
    state.apply(next(state), &Command::OpenSession { session }.encode()).outcome
}

fn write(state: &mut State, session: SessionId, number: u64) -> Outcome {
    let path = format!("{session}-{number}");
    let operations = vec![Operation::Register(registration(&path, 1))];
    let batch = Batch { session, number, low_water: 0, proposed_at: UnixNanos(9), operations };
    state.apply(next(state), &Command::Batch(batch).encode()).outcome
}

fn right(epoch: u64, holder: u64) -> Right {
    Right { epoch, holder: NodeId(holder) }
}

fn fence(state: &mut State, writer: Right, compactor: Right) -> Outcome {
    state.apply_v5(next(state), &CommandV5::Fence(Fence { writer, compactor }).encode()).outcome
}

fn is_fenced(outcome: Outcome, epoch: u64, holder: u64) -> bool {
    outcome == Outcome::Refused(Refusal::Fenced { epoch, holder: NodeId(holder) })
}

fn is_applied(outcome: Outcome) -> bool {
    matches!(outcome, Outcome::Applied { changed: 1, .. })
}

const NOBODY: Right = Right { epoch: 0, holder: NodeId(0) };

#[test]
fn a_fence_ends_the_sessions_of_all_but_the_primary() {
    let mut state = State::new();
    let one = session(1, 1);
    let two = session(2, 1);
    for session in [one, two] {
        open(&mut state, session);
        assert!(is_applied(write(&mut state, session, 1)));
    }
    assert!(is_applied(fence(&mut state, right(1, 2), NOBODY)));
    assert!(is_applied(write(&mut state, two, 2)), "it had the right all the time");
    assert!(is_fenced(write(&mut state, one, 2), 1, 2), "an old call is refused");
    assert!(is_fenced(open(&mut state, session(1, 2)), 1, 2), "and so is a new session");
}

#[test]
fn the_outcomes_of_an_ended_session_can_be_looked_up() {
    let mut state = State::new();
    let one = session(1, 1);
    open(&mut state, one);
    let applied = write(&mut state, one, 1);
    assert!(state.fenced_session(one).is_none());
    fence(&mut state, right(1, 2), NOBODY);
    assert!(is_fenced(write(&mut state, one, 2), 1, 2));
    let ended = state.fenced_session(one).expect("the fence has ended it");
    assert_eq!((ended.outcome(1), ended.outcome(2)), (Some(applied), None));
}

#[test]
fn an_older_fence_does_nothing() {
    let mut state = State::new();
    fence(&mut state, right(3, 2), NOBODY);
    let before = state.fence();
    for epoch in [1, 2, 3] {
        let outcome = fence(&mut state, right(epoch, 1), NOBODY);
        assert!(matches!(outcome, Outcome::Applied { changed: 0, unchanged: 1, .. }));
        assert_eq!(state.fence(), before);
    }
    assert_eq!(open(&mut state, session(2, 1)), Outcome::SessionOpened);
}

/// A call from before the pause must not count in the node's next epoch, although the node is the primary again.
#[test]
fn a_node_that_gets_the_lease_back_proposes_in_a_new_session_only() {
    let mut state = State::new();
    fence(&mut state, right(1, 1), NOBODY);
    let old = session(1, 1);
    let new = session(1, 2);
    open(&mut state, old);
    fence(&mut state, right(2, 2), NOBODY);
    fence(&mut state, right(3, 1), NOBODY);
    assert!(is_fenced(write(&mut state, old, 1), 3, 1));
    assert_eq!(open(&mut state, new), Outcome::SessionOpened);
    assert!(is_applied(write(&mut state, new, 1)));
    state.apply(next(&state), &Command::RetireSession { session: new }.encode());
    let refused = write(&mut state, new, 2);
    assert_eq!(refused, Outcome::Refused(Refusal::SessionRetired), "no fence ended this one");
}

#[test]
fn the_compactor_may_write_too_and_loses_its_session_with_its_lease() {
    let mut state = State::new();
    fence(&mut state, right(1, 1), right(1, 3));
    let writer = session(1, 1);
    let compactor = session(3, 1);
    assert_eq!([writer, compactor].map(|one| open(&mut state, one)), [Outcome::SessionOpened; 2]);
    assert!(is_applied(write(&mut state, compactor, 1)));
    fence(&mut state, right(1, 1), right(2, 2));
    assert!(is_fenced(write(&mut state, compactor, 2), 1, 1));
    assert!(is_applied(write(&mut state, writer, 1)), "its lease is another one");
}

#[test]
fn without_a_lease_every_node_writes_again() {
    let mut state = State::new();
    let old = session(2, 1);
    open(&mut state, old);
    fence(&mut state, right(1, 1), NOBODY);
    fence(&mut state, right(2, 0), NOBODY);
    assert_eq!(open(&mut state, session(2, 2)), Outcome::SessionOpened);
    assert!(is_fenced(write(&mut state, old, 1), 2, 0));
}

#[test]
fn a_snapshot_has_the_fence() {
    let mut state = State::new();
    open(&mut state, session(1, 1));
    fence(&mut state, right(7, 2), right(4, 3));
    open(&mut state, session(2, 1));
    let mut writer = state.freeze();
    let mut parts = Vec::new();
    while let Some(part) = writer.next_part(&state).expect("the same state") {
        parts.push(part);
    }
    let mut copy = State::install(parts.iter().map(|part| &part[..])).expect("whole");
    assert_eq!((copy.fence(), copy.fenced_at()), (state.fence(), state.fenced_at()));
    assert!(is_fenced(write(&mut copy, session(1, 1), 1), 7, 2));
    assert!(is_applied(write(&mut copy, session(2, 1), 1)));
}
