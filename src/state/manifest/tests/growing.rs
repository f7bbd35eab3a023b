//! Growing files: case by case, and random commands with the rules that must hold after each, also over snapshots.

use std::collections::BTreeMap;

use super::super::model::{registration, session};
use super::super::state::State;
use super::super::{
    Batch, Command, CommandV5, CommandV10, Condition, Fence, GrowingFile, Opener, Opening, Operation,
    Outcome, Reason, Refusal, Right, Ticket, Voters,
};
use super::snapshots::parts;
use crate::base::ids::{Incarnation, LogIndex, NodeId, UnixNanos};
use crate::base::limits::TAILS_MAX;
use crate::base::wire::chance::Chance;

const ENGINE: Opener = Opener::Engine { next_to: None };
const OUTDATED: Outcome = Outcome::Refused(Refusal::Outdated);
const GROWS: Outcome = Outcome::Refused(Refusal::Operation { ordinal: 0, reason: Reason::Growing });

fn begun() -> State {
    let mut state = State::new();
    state.apply(LogIndex(1), &Command::OpenSession { session: session(1) }.encode());
    state
}

fn next(state: &State) -> LogIndex {
    LogIndex(state.applied().0 + 1)
}

fn ticket(state: &State) -> Ticket {
    Ticket { session: session(1), number: next(state).0, low_water: next(state).0 }
}

fn batch(state: &State, operation: Operation) -> Batch {
    let Ticket { session, number, low_water } = ticket(state);
    Batch { session, number, low_water, proposed_at: UnixNanos(1), operations: vec![operation] }
}

fn voters(nodes: &[u64]) -> Voters {
    nodes.iter().map(|node| (NodeId(*node), Incarnation([7; 16]))).collect()
}

fn apply(state: &mut State, command: &CommandV10) -> Outcome {
    state.apply_v10(next(state), &command.encode()).outcome
}

fn opening(state: &State, path: &str, opener: Opener) -> Opening {
    let ticket = (!matches!(opener, Opener::Completion { .. })).then(|| ticket(state));
    let path = path.to_owned();
    let node = session(1).node();
    let voters = voters(&[1, 2, 3]);
    Opening { path, node, opener, ticket, above: 0, voters, is_owned: false }
}

fn open(state: &mut State, path: &str, opener: Opener) -> Outcome {
    apply(state, &CommandV10::Open(opening(state, path, opener)))
}

fn seal(state: &mut State, path: &str, epoch: u64) -> Outcome {
    apply(state, &CommandV10::Seal { epoch, batch: batch(state, Operation::Register(registration(path, 1))) })
}

fn remove(state: &mut State, path: &str) -> Outcome {
    apply(state, &CommandV10::Remove { ticket: ticket(state), path: path.to_owned() })
}

fn change(state: &mut State, operation: Operation) -> Outcome {
    state.apply(next(state), &Command::Batch(batch(state, operation)).encode()).outcome
}

fn delete(path: &str) -> Operation {
    Operation::Delete { path: path.to_owned(), reason: String::new() }
}

fn file(state: &State, path: &str) -> GrowingFile {
    GrowingFile::clone(state.growing(path).expect("it grows"))
}

fn is_applied(outcome: Outcome) -> bool {
    matches!(outcome, Outcome::Applied { .. })
}

#[test]
fn the_condition_on_a_writer_holds_until_another_engine_opens_its_file_or_the_file_ends() {
    let mut state = begun();
    let holds = |state: &State, epoch| match state.check_now(vec![Condition::Writer { epoch }]) {
        Ok(()) => true,
        Err(refusal) => {
            assert_eq!(refusal, Refusal::Outdated);
            false
        }
    };
    open(&mut state, "wal/1", ENGINE);
    let first = file(&state, "wal/1").epoch;
    open(&mut state, "other", ENGINE);
    open(&mut state, "wal/1", Opener::Completion { seen: first });
    assert!(holds(&state, first));
    open(&mut state, "wal/1", ENGINE);
    let second = file(&state, "wal/1").epoch;
    assert!(!holds(&state, first) && holds(&state, second));
    assert!(is_applied(seal(&mut state, "wal/1", second)) && !holds(&state, second));
}

#[test]
fn only_the_last_opening_seals_and_no_other_change_touches_the_path() {
    let mut state = begun();
    open(&mut state, "wal/1", ENGINE);
    let first = file(&state, "wal/1");
    open(&mut state, "wal/1", ENGINE);
    let second = file(&state, "wal/1");
    assert!(second.epoch > first.epoch && second.id == first.id);
    assert_eq!(seal(&mut state, "wal/1", first.epoch), OUTDATED);
    for path in ["wal/1", "wal", "wal/1/below"] {
        assert_eq!(change(&mut state, Operation::Register(registration(path, 1))), GROWS, "{path}");
    }
    assert_eq!(change(&mut state, Operation::Update(registration("wal/1", 1))), GROWS);
    assert_eq!(change(&mut state, delete("wal/1")), GROWS);
    assert!(is_applied(seal(&mut state, "wal/1", second.epoch)));
    assert!(state.growing("wal/1").is_none() && state.by_path("wal/1").is_some());
    assert!(!is_applied(open(&mut state, "wal/1", ENGINE)), "the path is registered");
    change(&mut state, delete("wal/1"));
    assert_eq!(seal(&mut state, "wal/1", second.epoch), OUTDATED, "a late seal brings nothing back");
}

#[test]
fn a_repeated_opening_does_not_bring_a_removed_file_back() {
    let mut state = begun();
    let command = CommandV10::Open(opening(&state, "wal", ENGINE));
    apply(&mut state, &command);
    let seen = file(&state, "wal").epoch;
    remove(&mut state, "wal");
    apply(&mut state, &command);
    assert_eq!(open(&mut state, "wal", Opener::Completion { seen }), OUTDATED);
    assert_eq!(open(&mut state, "next", Opener::Engine { next_to: Some(seen) }), OUTDATED);
    assert_eq!(state.all_growing().count(), 0);
}

#[test]
fn the_writer_lease_fences_an_engine_and_lets_a_completion_pass() {
    let mut state = begun();
    open(&mut state, "wal", ENGINE);
    let first = file(&state, "wal");
    let fence = Fence { writer: Right { epoch: 1, holder: NodeId(77) }, ..Fence::default() };
    state.apply_v5(next(&state), &CommandV5::Fence(fence).encode());
    for outcome in [open(&mut state, "wal", ENGINE), remove(&mut state, "wal")] {
        assert!(matches!(outcome, Outcome::Refused(Refusal::Fenced { .. })), "{outcome}");
    }
    let unnumbered = Opening { ticket: None, ..opening(&state, "wal", ENGINE) };
    assert!(!is_applied(apply(&mut state, &CommandV10::Open(unnumbered))));
    assert!(is_applied(open(&mut state, "wal", Opener::Completion { seen: first.epoch })));
    assert_eq!(file(&state, "wal").engine_epoch, first.epoch);
}

#[test]
fn only_the_last_writer_moves_a_file_and_a_later_opening_finds_it_there() {
    let mut state = begun();
    let first = Opening { above: 5000, ..opening(&state, "wal", ENGINE) };
    apply(&mut state, &CommandV10::Open(first));
    let seen = file(&state, "wal").changed_at;
    open(&mut state, "wal", ENGINE);
    let second = file(&state, "wal");
    assert_eq!(second.epoch, 5002);
    let moved = |seen| CommandV10::Move {
        path: "wal".to_owned(),
        seen,
        voters: voters(&[2, 4]),
        survives_on: Some(1),
    };
    assert_eq!(apply(&mut state, &moved(seen)), OUTDATED);
    assert!(is_applied(apply(&mut state, &moved(second.changed_at))));
    open(&mut state, "wal", ENGINE);
    assert_eq!((file(&state, "wal").survives_on, file(&state, "wal").voters), (Some(1), voters(&[2, 4])));
}

#[test]
fn a_file_beyond_the_limit_is_refused() {
    let mut state = begun();
    assert!((0..TAILS_MAX).all(|number| is_applied(open(&mut state, &number.to_string(), ENGINE))));
    assert_eq!(open(&mut state, "more", ENGINE), Outcome::Refused(Refusal::GrowingFull));
    assert!(is_applied(open(&mut state, "0", ENGINE)));
}

/// Applies the command that a seed chooses.
fn step(state: &mut State, seed: u64) -> Outcome {
    let mut chance = Chance(seed);
    let path = ["a", "a/b", "a.x", "a/b/c", "d"][chance.below(5) as usize];
    let known = state.growing(path).map_or((0, LogIndex(0)), |file| (file.epoch, file.changed_at));
    let (epoch, seen) = if chance.below(4) == 0 { (known.0 + 1, next(state)) } else { known };
    let some = voters([&[1][..], &[1, 2, 3], &[2, 3, 4, 5], &[], &[3, 1]][chance.below(5) as usize]);
    match chance.below(9) {
        0 | 1 => open(state, path, ENGINE),
        2 => open(state, path, Opener::Completion { seen: epoch }),
        3 => seal(state, path, epoch),
        4 => remove(state, path),
        5 => change(state, Operation::Register(registration(path, 1))),
        6 => change(state, delete(path)),
        7 => apply(state, &CommandV10::Move { path: path.to_owned(), seen, voters: some, survives_on: None }),
        _ => apply(state, &CommandV10::Aim(some)),
    }
}

#[test]
fn epochs_rise_paths_never_collide_and_a_snapshot_changes_no_outcome() {
    let mut openings = 0;
    for seed in 0..60 {
        let mut state = begun();
        let mut reloaded = begun();
        let mut chance = Chance(seed);
        let mut highest = 0;
        let mut epochs = BTreeMap::new();
        for _ in 0..80 {
            let drawn = chance.below(u64::MAX);
            assert_eq!(step(&mut state, drawn), step(&mut reloaded, drawn), "seed {seed}");
            reloaded =
                State::install(parts(&mut reloaded, 1000).iter().map(|part| &**part)).expect("our own");
            assert!(
                state.all_growing().eq(reloaded.all_growing()) && state.aim() == reloaded.aim(),
                "seed {seed}"
            );
            for file in state.all_growing() {
                if epochs.insert(file.id, file.epoch) != Some(file.epoch) {
                    assert!(file.epoch > highest, "seed {seed}");
                    (highest, openings) = (file.epoch, openings + 1);
                }
            }
            let segments = state.entries(None).map(|entry| entry.path().as_str());
            let paths: Vec<_> = segments.chain(state.all_growing().map(|file| &*file.path)).collect();
            let below = |one: &str| {
                paths.iter().filter(|other| format!("{other}/").starts_with(&format!("{one}/"))).count()
            };
            assert!(paths.iter().all(|one| below(one) == 1), "seed {seed}: {paths:?}");
        }
    }
    assert!(openings > 300, "{openings}");
}
