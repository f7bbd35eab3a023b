//! Receipts: case by case, at their limit, and against a naive model over snapshots.

use std::collections::BTreeMap;

use super::super::model::{registration, session};
use super::super::state::State;
use super::super::{Batch, BatchName, Command, CommandV7, CommandV9, Condition, Operation, Outcome, Refusal};
use super::snapshots::parts;
use crate::base::ids::{LogIndex, NodeId, UnixNanos};
use crate::base::limits::RECEIPTS_MAX;
use crate::base::wire::chance::Chance;

fn begun() -> State {
    let mut state = State::new();
    state.apply(LogIndex(1), &Command::OpenSession { session: session(1) }.encode());
    state
}

fn apply(state: &mut State, name: BatchName, conditions: &[Condition], operations: &[Operation]) -> Outcome {
    let number = state.applied().0 + 1;
    let operations = operations.to_vec();
    let batch =
        Batch { session: session(1), number, low_water: number, proposed_at: UnixNanos(1), operations };
    let command = CommandV7 { conditions: conditions.to_vec(), batch, files: Vec::new() };
    state.apply_v9(LogIndex(number), &CommandV9 { name, command }.encode()).outcome
}

fn with_token(state: &mut State, token: &str, operation: Operation) -> Outcome {
    let operations = [operation];
    apply(state, BatchName::of_token(token, &operations), &[], &operations)
}

fn delete(path: &str) -> Operation {
    Operation::Delete { path: path.to_owned(), reason: String::new() }
}

fn reloaded(state: &mut State) -> State {
    State::install(parts(state, 1000).iter().map(|part| &**part)).expect("our own")
}

#[test]
fn a_repetition_has_the_same_proposer_and_the_very_files_and_equal_content_is_not_enough() {
    let mut state = begun();
    let absent = [Condition::NotRegistered { path: "a".to_owned() }];
    let register = [Operation::Register(registration("a", 1))];
    let put = |state: &mut State, node, inode, time| {
        let name = BatchName::of_files(NodeId(node), &absent, &register, &[(inode, UnixNanos(time))]);
        apply(state, name, &absent, &register)
    };
    let first = put(&mut state, 1, 7, 9);
    assert_eq!(first, Outcome::Applied { index: LogIndex(2), changed: 1, unchanged: 0 });
    for (node, inode, time) in [(2, 7, 9), (1, 8, 9), (1, 7, 10)] {
        let other = put(&mut state, node, inode, time);
        assert!(matches!(other, Outcome::Refused(Refusal::OtherSegment { .. })), "{other}");
    }
    assert_eq!(put(&mut state, 1, 7, 9), first);
    with_token(&mut state, "gone", delete("a"));
    assert_ne!(put(&mut state, 1, 7, 9), first, "the condition holds again");
    assert!(state.by_path("a").is_some());
}

#[test]
fn the_oldest_receipt_goes_at_the_limit() {
    let mut state = begun();
    for number in 0..=RECEIPTS_MAX {
        with_token(&mut state, &number.to_string(), delete("a"));
    }
    for state in [reloaded(&mut state), state] {
        let has = |token| state.outcome_of_token(token, &[("a", false)]).is_some();
        assert!(!has("0") && has("1"));
    }
}

#[test]
fn a_token_is_applied_once_and_for_one_batch_whatever_snapshots_come_between() {
    for seed in 1..=8 {
        let mut chance = Chance(seed);
        let mut state = begun();
        let mut model = BTreeMap::new();
        for _ in 0..200 {
            let token = chance.below(60).to_string();
            let path = chance.below(2).to_string();
            let operation = match chance.below(2) {
                0 => delete(&path),
                _ => Operation::Register(registration(&path, 1)),
            };
            let before = state.last_change();
            let outcome = with_token(&mut state, &token, operation.clone());
            let (first, at, answer) =
                model.entry(token).or_insert((operation.clone(), state.applied(), outcome));
            assert!(matches!(answer, Outcome::Applied { index, .. } if index == at), "seed {seed}");
            let refused = Outcome::Refused(Refusal::TokenUsed { at: *at });
            assert_eq!(outcome, if *first == operation { *answer } else { refused }, "seed {seed}");
            assert!(*at == state.applied() || state.last_change() == before, "seed {seed}: applied twice");
            if chance.below(10) == 0 {
                state = reloaded(&mut state);
            }
        }
    }
}
