//! Checks the calls that clients made on one register for linearizability.
//!
//! The register begins with the value 0. Each swap writes a value that no other swap has, and expects one that its
//! client has seen. So a swap without an answer has taken effect only if a read has seen its value, or a swap expects
//! that value. Other such swaps are left out, which keeps the search short. A history has to end with a read.
//!
//! A write without a condition breaks this chain, and so do a deletion, which writes 0, and a second swap to the same
//! value. Such a history keeps all changes without an answer. Each of them takes effect in its place, or after the end
//! of the history.

use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action, History};
use todc_utils::specifications::Specification;

/// Most steps of one search, for each call of the history.
const STEPS_PER_CALL: u64 = 20_000;
/// Time after all answers, and the value that the register gets then.
const END: u64 = u64::MAX - 1;

/// Call with its answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Op {
    Read(u64),
    /// Replaces the value `from`. `is_applied` is `None` if the client never learned the outcome.
    Swap {
        from: u64,
        to: u64,
        is_applied: Option<bool>,
    },
    /// Replaces any value. `is_certain` is false if the client never learned the outcome.
    Write {
        to: u64,
        is_certain: bool,
    },
}

/// Call with the times of its first attempt and of its answer, on a clock that all clients share.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Call {
    pub began: u64,
    pub ended: u64,
    pub op: Op,
}

thread_local! {
    /// Number of steps that the search may still take. The library has no limit of its own.
    static STEPS_LEFT: Cell<u64> = const { Cell::new(0) };
}

struct Register;

impl Specification for Register {
    type State = u64;
    type Operation = Op;

    fn init() -> u64 {
        0
    }

    fn apply(op: &Op, value: &u64) -> (bool, u64) {
        let left = STEPS_LEFT.replace(STEPS_LEFT.get().saturating_sub(1));
        let (is_valid, next) = match *op {
            Op::Read(seen) => (seen == *value, *value),
            Op::Swap { from, is_applied: Some(false), .. } => (from != *value, *value),
            Op::Swap { is_applied: None, .. } | Op::Write { is_certain: false, .. } if *value == END => {
                (true, END)
            }
            Op::Swap { from, to, .. } => (from == *value, to),
            Op::Write { to, .. } => (true, to),
        };
        (is_valid && left > 0, next)
    }
}

/// Checks that the calls have one order that agrees with their answers and their times.
///
/// # Errors
/// No such order exists, or the search was too long. The text lists the calls around the first one without a place.
pub fn check(calls: &[Call]) -> Result<(), String> {
    let seen = |call: &Call| match call.op {
        Op::Read(value) | Op::Swap { from: value, .. } => Some(value),
        Op::Write { .. } => None,
    };
    let seen: BTreeSet<u64> = calls.iter().filter_map(seen).collect();
    let is_chain = is_chain(calls);
    let effective = |call: &Call| match call.op {
        Op::Swap { to, is_applied: None, .. } => {
            (!is_chain || seen.contains(&to)).then_some(Call { ended: u64::MAX, ..*call })
        }
        Op::Write { is_certain: false, .. } => Some(Call { ended: u64::MAX, ..*call }),
        Op::Read(_) | Op::Swap { .. } | Op::Write { .. } => Some(*call),
    };
    let end =
        (!is_chain).then_some(Call { began: END, ended: END, op: Op::Write { to: END, is_certain: true } });
    let mut calls: Vec<Call> = calls.iter().filter_map(effective).chain(end).collect();
    calls.sort_by_key(|call| (call.began, Reverse(call.ended)));
    // A call that changes nothing can take the place of a like call within its time. Each such call doubles the search.
    let mut ends = BTreeMap::new();
    calls.reverse();
    calls.retain(|call| {
        let (Op::Read(value) | Op::Swap { from: value, is_applied: Some(false), .. }) = call.op else {
            return true;
        };
        let end = ends.entry((matches!(call.op, Op::Read(_)), value)).or_insert(u64::MAX);
        let first = call.ended.min(*end);
        call.ended < std::mem::replace(end, first)
    });
    calls.reverse();
    if has_order(&calls) {
        return Ok(());
    }
    if STEPS_LEFT.get() == 0 {
        return Err(format!("the search through {} calls does not end", calls.len()));
    }
    let ends: Vec<u64> = calls.iter().map(|call| call.ended).collect::<BTreeSet<_>>().into_iter().collect();
    let time = ends[ends.partition_point(|time| has_order(&known_at(&calls, *time))).min(ends.len() - 1)];
    let before = &calls[..calls.partition_point(|call| call.began <= time)];
    let is_near = |(index, call): &(usize, &Call)| index + 10 >= before.len() || call.ended == time;
    let near: Vec<String> =
        before.iter().enumerate().filter(is_near).map(|(_, call)| format!("{call:?}")).collect();
    Err(format!("no order explains the answer at {time}:\n  {}", near.join("\n  ")))
}

/// Returns whether each change is a swap to a value of its own.
fn is_chain(calls: &[Call]) -> bool {
    let mut values = BTreeSet::from([0]);
    calls.iter().all(|call| match call.op {
        Op::Read(_) => true,
        Op::Swap { to, .. } => values.insert(to),
        Op::Write { .. } => false,
    })
}

/// Returns the calls that were answered by this time, the changes that may have taken effect by then, and the end.
fn known_at(calls: &[Call], time: u64) -> Vec<Call> {
    let writes = |call: &Call| !matches!(call.op, Op::Read(_) | Op::Swap { is_applied: Some(false), .. });
    let is_known =
        |call: &&Call| call.ended <= time || (call.began <= time && writes(call)) || call.began == END;
    calls.iter().filter(is_known).copied().collect()
}

fn has_order(calls: &[Call]) -> bool {
    STEPS_LEFT.set(STEPS_PER_CALL * (calls.len() as u64 + 1));
    // Calls come before answers of the same time, so that the two overlap.
    let times = |(index, call): (usize, &Call)| [(call.began, false, index), (call.ended, true, index)];
    let mut events: Vec<_> = calls.iter().enumerate().flat_map(times).collect();
    events.sort_unstable();
    let action = |(_, is_answer, index): (u64, bool, usize)| match is_answer {
        false => (index, Action::Call(calls[index].op)),
        true => (index, Action::Response(calls[index].op)),
    };
    calls.is_empty()
        || WGLChecker::<Register>::is_linearizable(History::from_actions(
            events.into_iter().map(action).collect(),
        ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::seeds::Seeds;

    fn read(began: u64, ended: u64, value: u64) -> Call {
        Call { began, ended, op: Op::Read(value) }
    }

    fn swap(began: u64, ended: u64, from: u64, to: u64, is_applied: Option<bool>) -> Call {
        Call { began, ended, op: Op::Swap { from, to, is_applied } }
    }

    #[test]
    fn histories_that_are_known_to_be_bad_are_refused() {
        let (won, lost) = (swap(1, 2, 0, 1, Some(true)), swap(1, 2, 0, 1, Some(false)));
        let bad = [
            ("a stale read", vec![won, read(3, 4, 0)]),
            ("a lost write", vec![won, read(3, 4, 1), read(5, 6, 0)]),
            ("two winners", vec![won, swap(1, 2, 0, 2, Some(true)), read(3, 4, 2)]),
            ("a failure that took effect", vec![lost, read(3, 4, 1)]),
            ("a failure without a rival", vec![lost, read(3, 4, 0)]),
            ("a value before its swap", vec![read(1, 2, 1), swap(3, 4, 0, 1, None)]),
            ("a value that comes and goes", vec![swap(1, 2, 0, 1, None), read(3, 4, 1), read(5, 6, 0)]),
        ];
        for (name, calls) in bad {
            assert!(check(&calls).is_err_and(|why| why.starts_with("no order")), "{name}");
        }
    }

    #[test]
    fn a_swap_without_an_answer_may_take_effect_late_or_never() {
        let unknown = swap(1, 2, 0, 1, None);
        assert_eq!(check(&[unknown, read(3, 4, 0), read(5, 6, 1)]), Ok(()));
        assert_eq!(check(&[unknown, read(3, 4, 0)]), Ok(()));
    }

    /// An upload ended with its node, and began again. The checker took the read for a proof of both completions.
    #[test]
    fn a_value_may_come_from_the_second_of_two_swaps() {
        let again = swap(5, 6, 0, 1, Some(true));
        assert_eq!(check(&[swap(1, 2, 0, 1, None), again, read(7, 8, 1)]), Ok(()));
        assert!(check(&[swap(1, 2, 0, 1, None), read(3, 4, 1), again, read(7, 8, 1)]).is_err());
    }

    #[test]
    fn writes_and_deletions_take_effect_once_and_without_an_answer_at_most_once() {
        let write =
            |began, to, is_certain| Call { began, ended: began + 1, op: Op::Write { to, is_certain } };
        let delete = |began, from| swap(began, began + 1, from, 0, Some(true));
        let (first, refused) = (write(1, 1, true), swap(5, 6, 1, 3, Some(false)));
        let good = [
            ("an unseen rival", vec![first, write(3, 2, false), refused, write(7, 0, true), read(9, 10, 0)]),
            (
                "a deletion that never happens",
                vec![first, swap(3, 4, 1, 0, None), write(5, 2, true), read(7, 8, 2)],
            ),
            ("a late deletion", vec![first, write(3, 0, false), write(5, 2, true), read(7, 8, 0)]),
            ("one winner", vec![first, delete(3, 1), read(3, 4, 0), swap(7, 8, 0, 2, Some(true))]),
        ];
        assert!(check(&[first, delete(3, 1), delete(3, 1)]).is_err(), "two racers have won one deletion");
        for (name, calls) in good {
            assert_eq!(check(&calls), Ok(()), "{name}");
        }
        let bad = [
            ("a lost write", vec![first, write(3, 2, true), read(5, 6, 1)]),
            ("a lost deletion", vec![first, delete(3, 1), read(5, 6, 1)]),
            ("a deletion of another value", vec![first, write(3, 2, true), delete(5, 1), read(7, 8, 0)]),
            ("a refusal without a rival", vec![first, refused, write(7, 2, false), read(9, 10, 2)]),
            (
                "a write that happens twice",
                vec![write(1, 1, false), read(3, 4, 1), delete(5, 1), read(7, 8, 1)],
            ),
        ];
        for (name, calls) in bad {
            assert!(check(&calls).is_err_and(|why| why.starts_with("no order")), "{name}");
        }
    }

    #[test]
    fn overlapping_calls_of_a_real_register_pass_and_one_stale_read_among_them_is_named() {
        for seed in Seeds::all_of(1..=20) {
            let mut state = seed;
            let mut below = |bound: u64| {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                (state >> 33) % bound
            };
            let (mut values, mut calls) = (vec![0], Vec::new());
            for number in 1..=200 {
                let (began, ended) = (100 + 10 * number - below(30), 100 + 10 * number + below(30));
                let (value, from) =
                    (values[values.len() - 1], values[values.len().saturating_sub(1 + below(2) as usize)]);
                if below(2) == 0 || number == 200 {
                    calls.push(read(began, ended, value));
                    continue;
                }
                values.extend((from == value).then_some(number));
                calls.push(swap(began, ended, from, number, (below(8) > 0).then_some(from == value)));
            }
            assert_eq!(check(&calls), Ok(()));
            calls.push(read(1500, 1501, 0));
            assert!(check(&calls).is_err_and(|why| why.contains("ended: 1501, op: Read(0)")));
        }
    }
}
