//! Conditional batches: case by case, against the naive model, and over snapshots.

use super::super::conditional::{CommandV3, Condition};
use super::super::model::{Model, registration, session, some_command};
use super::super::state::State;
use super::super::{Batch, Command, Operation, Outcome, Reason, Refusal};
use super::snapshots::parts;
use crate::base::ids::{LogIndex, NodeId, SegmentId, SessionId, UnixNanos};
use crate::base::wire::chance::Chance;

fn batch(number: u64, operations: Vec<Operation>) -> Batch {
    Batch { session: session(1), number, low_water: number, proposed_at: UnixNanos(1), operations }
}

fn begun() -> State {
    let mut state = State::new();
    state.apply(LogIndex(1), &Command::OpenSession { session: session(1) }.encode());
    state
}

fn outcome(state: &mut State, index: u64, conditions: &[Condition], operation: Operation) -> Outcome {
    let conditions = conditions.to_vec();
    let batch = batch(index, vec![operation]);
    state.apply_v3(LogIndex(index), &CommandV3::Conditional { conditions, batch }.encode()).outcome
}

#[test]
fn of_two_writers_that_compact_the_same_file_the_second_is_told() {
    let mut state = begun();
    let path = || "a".to_owned();
    let register = |content| Operation::Register(registration("a", content));
    let update = |content| Operation::Update(registration("a", content));
    let delete = || Operation::Delete { path: path(), reason: "compaction".to_owned() };
    state.apply(LogIndex(2), &Command::Batch(batch(2, vec![register(1)])).encode());
    let first = SegmentId { index: LogIndex(2), ordinal: 0 };
    let is_first = [Condition::Segment { path: path(), id: first }];
    let applied = |index| Outcome::Applied { index: LogIndex(index), changed: 1, unchanged: 0 };
    assert_eq!(outcome(&mut state, 3, &is_first, update(2)), applied(3));
    let id = SegmentId { index: LogIndex(3), ordinal: 0 };
    let other = Outcome::Refused(Refusal::OtherSegment { condition: 0, id });
    assert_eq!(outcome(&mut state, 4, &is_first, update(3)), other);
    assert_eq!(outcome(&mut state, 5, &[Condition::NotRegistered { path: path() }], delete()), other);
    assert_eq!(outcome(&mut state, 6, &[Condition::Registered { path: path() }], delete()), applied(6));
    let gone = Outcome::Refused(Refusal::NotThere { condition: 0 });
    assert_eq!(outcome(&mut state, 7, &[Condition::Registered { path: path() }], delete()), gone);
    assert_eq!(outcome(&mut state, 8, &is_first, delete()), gone);
    // Entries 7 and 8 changed nothing.
    assert_eq!(
        outcome(&mut state, 9, &[Condition::Unchanged { since: LogIndex(6) }], register(1)),
        applied(9)
    );
    let changed = Outcome::Refused(Refusal::Changed { condition: 1, at: LogIndex(9) });
    let two = [Condition::Registered { path: path() }, Condition::Unchanged { since: LogIndex(8) }];
    assert_eq!(outcome(&mut state, 10, &two, delete()), changed);
}

#[test]
fn the_first_command_of_level_3_counts_as_a_change_and_plain_batches_count_from_then_on() {
    let mut state = begun();
    assert_eq!(state.last_change(), None);
    state.apply_v3(LogIndex(2), &CommandV3::KeepLastChange.encode());
    state.apply_v3(LogIndex(3), &CommandV3::KeepLastChange.encode());
    assert_eq!(state.last_change(), Some(LogIndex(2)));
    let register = Operation::Register(registration("a", 1));
    state.apply(LogIndex(4), &Command::Batch(batch(4, vec![register.clone()])).encode());
    state.apply(LogIndex(5), &Command::Batch(batch(5, vec![register])).encode());
    assert_eq!(state.last_change(), Some(LogIndex(4)), "the repetition changed nothing");
}

#[test]
fn a_conditional_batch_names_its_proposer_and_its_changes() {
    let own = SessionId::of(NodeId(3), [1; 8]);
    let operations = vec![Operation::Register(registration("a", 1))];
    let make = |session| {
        let batch = Batch { session, ..batch(1, operations.clone()) };
        CommandV3::Conditional { conditions: Vec::new(), batch }.encode()
    };
    // The model's segments are of node 1.
    assert_eq!(CommandV3::proposer(&make(own), NodeId(3)), Ok(None));
    assert_eq!(CommandV3::proposer(&make(SessionId::of(NodeId(1), [1; 8])), NodeId(3)), Ok(Some(NodeId(1))));
    assert_eq!(CommandV3::proposer(&CommandV3::KeepLastChange.encode(), NodeId(3)), Ok(Some(NodeId(3))));
    assert_eq!(CommandV3::changed_paths(&make(own)), Some(vec!["a".to_owned()]));
    assert!(CommandV3::proposer(b"no command", NodeId(3)).is_err());
    assert_eq!(begun().apply_v3(LogIndex(2), b"no").outcome, Outcome::Refused(Refusal::Undecodable));
}

fn some_condition(chance: &mut Chance, model: &Model, round: u64) -> Condition {
    let path = match model.notes.len() as u64 {
        0 => "a".to_owned(),
        count => model.notes.keys().nth(chance.below(count) as usize).expect("it is there").clone(),
    };
    let path = if chance.below(4) == 0 { format!("{path}x") } else { path };
    let known = model.notes.get(&path).map(|note| note.id);
    let id = known.filter(|_| chance.below(4) > 0).unwrap_or(SegmentId { index: LogIndex(1), ordinal: 9 });
    match chance.below(4) {
        0 => Condition::Unchanged { since: LogIndex(round.saturating_sub(chance.below(4))) },
        1 => Condition::Segment { path, id },
        2 => Condition::Registered { path },
        _ => Condition::NotRegistered { path },
    }
}

#[test]
fn conditional_batches_do_what_the_naive_model_does_and_snapshots_keep_the_last_change() {
    let mut held = 0;
    let mut failed = 0;
    for seed in 0..10 {
        let mut chance = Chance(seed);
        let mut state = begun();
        let mut model = Model::default();
        model.apply(LogIndex(1), &Command::OpenSession { session: session(1) });
        let mut last_change = LogIndex(2);
        state.apply_v3(LogIndex(2), &CommandV3::KeepLastChange.encode());
        for round in 3..300 {
            let Command::Batch(drawn) = some_command(&mut chance, round) else { continue };
            let batch = batch(round, drawn.operations);
            let conditions: Vec<_> =
                (0..chance.below(3)).map(|_| some_condition(&mut chance, &model, round)).collect();
            let holds = |condition: &Condition| {
                let id = |path: &String| model.notes.get(path).map(|note| note.id);
                match condition {
                    Condition::Unchanged { since } => last_change <= *since,
                    Condition::Segment { path, id: wanted } => id(path) == Some(*wanted),
                    Condition::Registered { path } => id(path).is_some(),
                    Condition::NotRegistered { path } => id(path).is_none(),
                    Condition::Writer { .. } => unreachable!("the tests of growing files have this one"),
                }
            };
            let first_failed = conditions.iter().position(|condition| !holds(condition));
            let before = model.clone();
            let (expected, _) = model.apply(LogIndex(round), &Command::Batch(batch.clone()));
            let command = CommandV3::Conditional { conditions, batch };
            let found = state.apply_v3(LogIndex(round), &command.encode()).outcome;
            let is_malformed = matches!(
                expected,
                Outcome::Refused(Refusal::BatchEmpty | Refusal::Operation { reason: Reason::Path(_), .. })
            );
            if let Some(first) = first_failed.filter(|_| !is_malformed) {
                let Outcome::Refused(
                    Refusal::Changed { condition, .. }
                    | Refusal::OtherSegment { condition, .. }
                    | Refusal::NotThere { condition },
                ) = found
                else {
                    panic!("seed {seed} round {round}: {found:?}")
                };
                assert_eq!(condition as usize, first);
                model = before;
                failed += 1;
            } else {
                let kind = |outcome: &Outcome| format!("{outcome:?}").replace(char::is_numeric, "");
                assert_eq!(kind(&found), kind(&expected), "seed {seed} round {round}");
                if matches!(found, Outcome::Applied { changed: 1.., .. }) {
                    last_change = LogIndex(round);
                    held += 1;
                }
            }
            assert_eq!(state.last_change(), Some(last_change));
            if round % 40 == 0 {
                let written = parts(&mut state, 500);
                state = State::install(written.iter().map(|part| part.as_slice())).expect("our own");
                assert_eq!(state.last_change(), Some(last_change));
                assert_eq!(parts(&mut state, 500), written);
                model.check(&state);
            }
        }
    }
    assert!(held > 300 && failed > 300, "{held} {failed}");
}
