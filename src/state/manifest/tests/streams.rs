//! Tests of the commands of level 16.

use std::collections::BTreeMap;

use super::super::model::{registration, session};
use super::super::{
    Batch, BatchName, CallAttempt, Command, CommandV5, CommandV7, CommandV16, Condition, Fence, NO_ORIGIN,
    Operation, Outcome, Refusal, Registration, Right, State, Terms,
};
use super::snapshots::parts;
use crate::base::ids::{LogIndex, NodeId, UnixNanos};
use crate::base::limits::{BATCH_OPERATIONS_MAX, REPEATED_CALLS_MAX};
use crate::base::wire::chance::Chance;

/// Put of one object, under drawn terms.
struct Put {
    path: &'static str,
    time: u64,
    token: Option<String>,
    since: Option<u64>,
    attempt: (String, u32),
    restores: bool,
}

/// Naive form of the rules.
#[derive(Default)]
struct Model {
    floor: Option<u64>,
    times: BTreeMap<&'static str, u64>,
    tokens: BTreeMap<String, u64>,
    attempts: Vec<(String, u32)>,
}

impl Put {
    fn drawn(chance: &mut Chance, index: u64) -> Self {
        let path = ["a", "b", "c"][chance.below(3) as usize];
        Self {
            path,
            time: index + chance.below(20),
            token: (chance.below(3) == 0).then(|| format!("{path}{}", index / 20)),
            since: (chance.below(2) == 0).then(|| index.saturating_sub(chance.below(8))),
            attempt: ((index / 4 + chance.below(3)).to_string(), 1 + chance.below(3) as u32),
            restores: chance.below(5) == 0,
        }
    }

    fn command(&self, state: &State) -> CommandV16 {
        let command = update(state, self.path, self.time);
        let name = self.token.as_ref().map(|token| BatchName::of_token(token, &command.batch.operations));
        let attempts = vec![CallAttempt::new(&self.attempt.0, self.attempt.1)];
        let terms = Terms { since: self.since.map(LogIndex), attempts, restores: self.restores };
        CommandV16::Batch { name, terms, command }
    }
}

impl Model {
    fn put(&mut self, index: u64, put: Put) -> Result<u64, Refusal> {
        let floor = *self.floor.get_or_insert(index);
        if let Some(earlier) = put.token.as_ref().and_then(|token| self.tokens.get(token)) {
            return Ok(*earlier);
        }
        if self.attempts.iter().any(|(call, number)| *call == put.attempt.0 && *number > put.attempt.1) {
            return Err(Refusal::Superseded);
        }
        self.attempts.push(put.attempt);
        if put.since.is_some_and(|since| since < floor || since >= index) {
            return Err(Refusal::BelowFloor { floor: LogIndex(floor) });
        }
        let time = self.times.entry(put.path).or_default();
        *time = if put.restores { put.time } else { put.time.max(*time) };
        self.tokens.extend(put.token.map(|token| (token, index)));
        Ok(index)
    }
}

fn opened() -> State {
    let mut state = State::new();
    state.apply(LogIndex(1), &Command::OpenSession { session: session(1) }.encode());
    state
}

fn next(state: &State) -> LogIndex {
    LogIndex(state.applied().0 + 1)
}

fn update(state: &State, path: &str, time: u64) -> CommandV7 {
    let new = Registration { origin: NO_ORIGIN, sealed_at: UnixNanos(time), ..registration(path, 1) };
    let number = next(state).0;
    let operations = vec![Operation::Update(new)];
    let batch =
        Batch { session: session(1), number, low_water: number, proposed_at: UnixNanos(1), operations };
    CommandV7 { conditions: Vec::new(), batch, files: Vec::new() }
}

/// Returns the index of the command's success.
fn apply(state: &mut State, command: &CommandV16) -> Result<u64, Refusal> {
    match state.apply_v16(next(state), &command.encode()).outcome {
        Outcome::Applied { index, .. } => Ok(index.0),
        Outcome::Refused(refusal) => Err(refusal),
        Outcome::SessionOpened | Outcome::SessionRetired => panic!("the command names no session"),
    }
}

fn put(state: &mut State, path: &str, attempts: &[CallAttempt]) -> Result<u64, Refusal> {
    let terms = Terms { attempts: attempts.to_vec(), ..Terms::default() };
    let command = update(state, path, 1);
    apply(state, &CommandV16::Batch { name: None, terms, command })
}

fn reinstalled(state: &mut State) -> State {
    let installed = State::install(parts(state, 700).iter().map(Vec::as_slice)).expect("our own");
    assert_eq!(installed.mark(), state.mark());
    installed
}

#[test]
fn floors_attempts_tokens_and_times_give_what_the_model_gives_also_across_snapshots() {
    let mut outcomes = Vec::new();
    for seed in 0..12 {
        let mut chance = Chance(seed);
        let mut state = opened();
        let mut model = Model::default();
        for index in 2..200 {
            let put = Put::drawn(&mut chance, index);
            let before = (state.floor(), state.mark().digest);
            match chance.below(if index < 5 { 4 } else { 16 }) {
                0 => {
                    state.pass(LogIndex(index));
                    state.change_members();
                    model.floor = model.floor.map(|_| index);
                    assert_eq!(
                        before.0.is_none(),
                        state.mark().digest == before.1,
                        "the digest has the floor"
                    );
                }
                1 => model.floor = apply(&mut state, &CommandV16::Sweep).ok(),
                2 => {
                    let attempt = CallAttempt::new(&put.attempt.0, put.attempt.1);
                    assert_eq!(apply(&mut state, &CommandV16::Supersede(attempt)), Ok(index));
                    assert!(state.refuses_before(attempt));
                    model.floor.get_or_insert(index);
                    model.attempts.push(put.attempt);
                }
                _ => {
                    let command = put.command(&state);
                    let outcome = apply(&mut state, &command);
                    assert_eq!(outcome, model.put(index, put), "seed {seed}, entry {index}");
                    outcomes.push(outcome.map(|at| at == index).map_err(|why| why == Refusal::Superseded));
                }
            }
            if chance.below(10) == 0 {
                state = reinstalled(&mut state);
            }
            let times = state.after_path(None).map(|entry| (entry.path().as_str(), entry.sealed_at.0));
            assert_eq!(BTreeMap::from_iter(times), model.times, "seed {seed}, entry {index}");
            assert_eq!(state.floor(), model.floor.map(LogIndex), "seed {seed}, entry {index}");
        }
    }
    for kind in [Ok(true), Ok(false), Err(true), Err(false)] {
        assert!(outcomes.iter().filter(|outcome| **outcome == kind).count() > 50, "{kind:?}");
    }
}

#[test]
fn only_repeated_calls_take_room_and_the_one_that_was_named_longest_ago_gives_way() {
    let mut state = opened();
    for (call, number) in [("renewed", 2), ("oldest", 2), ("renewed", 3), ("never repeated", 1)] {
        put(&mut state, "a", &[CallAttempt::new(call, number)]).expect("in order");
    }
    let others = Vec::from_iter((2..REPEATED_CALLS_MAX).map(|call| CallAttempt::new(&call.to_string(), 2)));
    for some in others.chunks(BATCH_OPERATIONS_MAX) {
        put(&mut state, "a", some).expect("new calls");
    }
    state = reinstalled(&mut state);
    let late = |state: &mut State| {
        ["oldest", "renewed"].map(|call| put(state, "a", &[CallAttempt::new(call, 1)]).err())
    };
    assert_eq!(late(&mut state), [Some(Refusal::Superseded); 2]);
    put(&mut state, "a", &[CallAttempt::new("one more", 2)]).expect("a new call");
    assert_eq!(late(&mut state), [None, Some(Refusal::Superseded)]);
    assert!(!state.has_receipts());
}

#[test]
fn parts_are_no_change_and_only_they_are_discarded_if_the_conditions_hold_also_past_a_fence() {
    let mut state = opened();
    for path in ["a", ".ringway-puts-of-an-engine/b", ".ringway-puts/upload/1", ".ringway-puts/record"] {
        put(&mut state, path, &[]).expect("a free path");
    }
    let fence = Fence { writer: Right { epoch: 1, holder: NodeId(7) }, ..Fence::default() };
    state.apply_v5(next(&state), &CommandV5::Fence(fence).encode());
    assert_eq!(put(&mut state, "a", &[]), Err(Refusal::Fenced { epoch: 1, holder: NodeId(7) }));
    let ids = Vec::from_iter(state.entries(None).map(|entry| entry.id));
    let discard_if = |path: &str| CommandV16::Discard {
        conditions: vec![Condition::Registered { path: path.to_owned() }],
        ids: ids.clone(),
    };
    assert_eq!(apply(&mut state, &discard_if("absent")), Err(Refusal::NotThere { condition: 0 }));
    assert_eq!(state.len(), 4);
    for command in [discard_if("a"), discard_if("a"), CommandV16::Sweep] {
        apply(&mut state, &command).expect("it needs no right");
    }
    assert!(state.entries(None).map(|entry| &entry.id).eq(&ids[..2]));
    assert_eq!(state.last_change(), Some(ids[1].index));
}

#[test]
fn a_batch_belongs_to_the_node_of_its_session_and_damaged_bytes_cause_no_panic() {
    let sender = NodeId(4);
    let bytes = Put::drawn(&mut Chance(1), 2).command(&opened()).encode();
    assert_eq!(CommandV16::proposer(&bytes, sender), Ok(Some(session(1).node())));
    assert_eq!(CommandV16::proposer(&CommandV16::Sweep.encode(), sender), Ok(Some(sender)));
    let mut undecodable = 0;
    for bit in 0..bytes.len() * 8 {
        let mut state = opened();
        let mut bad = bytes.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        let is_undecodable =
            state.apply_v16(LogIndex(2), &bad).outcome == Outcome::Refused(Refusal::Undecodable);
        assert_eq!(state.floor().is_none(), is_undecodable, "bit {bit}");
        undecodable += usize::from(is_undecodable);
    }
    assert!(undecodable > 100, "{undecodable}");
}
