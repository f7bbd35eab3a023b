//! Tests of the commands of level 13.

use super::super::model::{Model, registration, session, some_command};
use super::super::{
    Batch, Command, CommandV5, CommandV7, CommandV13, Fence, NO_ORIGIN, Operation, Outcome, Refusal,
    Registration, Right, State, hidden_path,
};
use super::snapshots::parts;
use crate::base::ids::{LogIndex, NodeId, SessionId, UnixNanos};
use crate::base::wire::ValueBytes;
use crate::base::wire::chance::Chance;

fn encode(batch: Batch) -> ValueBytes {
    let command = CommandV7 { conditions: Vec::new(), batch, files: Vec::new() };
    CommandV13::Batch { name: None, command }.encode()
}

fn update(session: SessionId, number: u64, new: Registration) -> ValueBytes {
    let operations = vec![Operation::Update(new)];
    encode(Batch { session, number, low_water: 0, proposed_at: UnixNanos(1), operations })
}

#[test]
fn objects_among_older_commands_give_what_the_model_gives_also_across_snapshots() {
    let mut overwritten = 0;
    for seed in 0..10 {
        let mut chance = Chance(seed);
        let mut state = State::new();
        let mut model = Model::default();
        for round in 1..400 {
            let index = LogIndex(round);
            let mut command = some_command(&mut chance, round);
            model.is_v13 = chance.below(3) > 0;
            let effect = if let (Command::Batch(batch), true) = (&mut command, model.is_v13) {
                for operation in batch.operations.iter_mut().filter(|_| chance.below(4) > 0) {
                    if let Operation::Register(new) = operation {
                        *operation = Operation::Update(Registration { origin: NO_ORIGIN, ..new.clone() });
                    }
                }
                state.apply_v13(index, &encode(batch.clone()))
            } else {
                state.apply(index, &command.encode())
            };
            // If several segments conflict with a path, the state may name any of them.
            let told = |outcome: Outcome| format!("{outcome:?}").split("by:").next().map(str::to_owned);
            let (outcome, repeated) = model.apply(index, &command);
            assert_eq!(
                (told(effect.outcome), effect.repeated),
                (told(outcome), repeated),
                "seed {seed} round {round}"
            );
            overwritten +=
                effect.changes.came().filter(|entry| entry.is_object() && entry.version > 1).count();
            if round % 40 == 0 {
                state = State::install(parts(&mut state, 700).iter().map(|part| part.as_slice()))
                    .expect("our own");
                model.check(&state);
            }
        }
    }
    assert!(overwritten > 100, "{overwritten}");
}

#[test]
fn hidden_segments_are_no_change_and_only_they_are_discarded_also_past_a_fence() {
    let mut state = State::new();
    state.apply(LogIndex(1), &Command::OpenSession { session: session(1) }.encode());
    for (index, path) in [(2, ".ringway-puts/of an engine".to_owned()), (3, hidden_path([9; 16]))] {
        state.apply_v13(LogIndex(index), &update(session(1), index, registration(&path, 1)));
    }
    assert_eq!((state.len(), state.hidden().count()), (2, 1));
    let fence = Fence { writer: Right { epoch: 1, holder: NodeId(7) }, ..Fence::default() };
    state.apply_v5(LogIndex(4), &CommandV5::Fence(fence).encode());
    let late = state.apply_v13(LogIndex(5), &update(session(1), 5, registration("a", 1)));
    assert_eq!(late.outcome, Outcome::Refused(Refusal::Fenced { epoch: 1, holder: NodeId(7) }));

    let discard = CommandV13::Discard(state.entries(None).map(|entry| entry.id).collect()).encode();
    assert_eq!(
        [6, 7].map(|index| state.apply_v13(LogIndex(index), &discard).changes.of_operations.len()),
        [1, 0]
    );
    assert_eq!((state.len(), state.hidden().count(), state.last_change()), (1, 0, Some(LogIndex(2))));
}

#[test]
fn a_node_proposes_objects_and_its_own_files_and_damaged_bytes_cause_no_panic() {
    let node = NodeId(3);
    let own = SessionId::of(NodeId(3), [1; 8]);
    let of = |origin| update(own, 1, Registration { origin, ..registration("a", 1) });
    let proposers = [NO_ORIGIN, node, NodeId(4)].map(|origin| CommandV13::proposer(&of(origin), node));
    assert_eq!(proposers, [Ok(Some(node)), Ok(Some(node)), Ok(None)]);
    let bytes = of(NO_ORIGIN);
    let mut undecodable = 0;
    for bit in 0..bytes.len() * 8 {
        let mut state = State::new();
        let mut bad = bytes.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        state.apply(LogIndex(1), &Command::OpenSession { session: own }.encode());
        undecodable +=
            usize::from(state.apply_v13(LogIndex(2), &bad).outcome == Outcome::Refused(Refusal::Undecodable));
    }
    assert!(undecodable > 100, "{undecodable}");
}
