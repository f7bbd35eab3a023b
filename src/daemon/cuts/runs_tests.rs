//! Tests of the records of runs.

use std::collections::BTreeMap;
use std::time::Duration;

use super::runs::{Now, RunState, Runs};
use crate::base::problems::ProblemKind;
use crate::base::problems::ProblemKind::{EngineFailing, EngineMissing};

fn at(seconds: u64) -> Now {
    Now { steady: Duration::from_secs(seconds), wall: seconds }
}

fn node(own: u64) -> Runs {
    let mut runs = Runs::default();
    runs.open(own, &[0]);
    runs
}

fn kinds(runs: &mut Runs, seconds: u64) -> Vec<ProblemKind> {
    runs.review(at(seconds));
    let answers = BTreeMap::from([(1, true), (2, true), (3, true)]);
    runs.problems(&answers, at(seconds)).iter().map(|problem| problem.kind).collect()
}

#[test]
fn a_row_of_failures_ends_by_a_longer_run_and_a_node_without_the_lease_gets_another_try() {
    let mut runs = node(1);
    for began in [0, 21, 42] {
        runs.begin(0, 1, at(began));
        assert_eq!(kinds(&mut runs, began), []);
        runs.end(0, RunState::Failed, "exit status: 1", at(began + 20));
    }
    assert_eq!(
        (kinds(&mut runs, 121), kinds(&mut runs, 122)),
        (vec![EngineMissing, EngineFailing], vec![EngineMissing])
    );
    assert_eq!(runs.cooling_down(at(121)), [(0, true)]);
    runs.begin(0, 3, at(130));
    assert_eq!(
        runs.cooling_down(at(150)),
        [(0, false)],
        "two repaired engines would take the lease from each other"
    );
    assert_eq!((kinds(&mut runs, 169), kinds(&mut runs, 170)), (vec![EngineMissing, EngineFailing], vec![]));
    for began in [1000, 2000, 3000] {
        runs.end(0, RunState::Failed, "exit status: 1", at(began));
        runs.begin(0, 3, at(began));
        assert_eq!(kinds(&mut runs, began), [], "rare failures are no row");
    }
}

#[test]
fn a_start_long_after_a_row_of_failures_is_no_problem() {
    let mut runs = node(1);
    for began in [1, 2, 3] {
        runs.begin(0, 1, at(began));
        runs.end(0, RunState::Failed, "exit status: 1", at(began));
    }
    runs.begin(0, 3, at(86_400));
    assert_eq!(kinds(&mut runs, 86_400), []);
}

#[test]
fn after_any_events_and_an_exchange_all_nodes_miss_the_engine_unless_it_runs_or_has_finished() {
    for seed in 1..=500_u64 {
        let mut random = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut below = |limit: u64| {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (random >> 33) % limit
        };
        let mut nodes = [1, 2, 3].map(node);
        let mut holder = 0;
        let mut epoch = 1;
        let mut state = RunState::Finished;
        for step in 1..40 {
            // No row of failures arises.
            let now = at(step * 1000);
            let other = usize::try_from(below(3)).expect("small");
            match (below(6), state) {
                (0, RunState::Running) => {
                    state = [RunState::Interrupted, RunState::Failed, RunState::Finished][other];
                    nodes[holder].end(0, state, "", now);
                }
                (1, RunState::Running) => {
                    let stored = nodes[holder].records();
                    (nodes[holder], state) = (node(holder as u64 + 1), RunState::Interrupted);
                    nodes[holder].merge(stored, now);
                }
                (2, RunState::Running) | (3, _) => {
                    let records = nodes[usize::try_from(below(3)).expect("small")].records();
                    nodes[other].merge(records, now);
                }
                (_, RunState::Running) => {}
                (_, RunState::Interrupted | RunState::Failed | RunState::Finished) => {
                    (epoch, holder, state) = (epoch + u64::from(other != holder), other, RunState::Running);
                    nodes[holder].begin(0, epoch, now);
                }
            }
        }
        let all = Vec::from_iter(nodes.iter().flat_map(Runs::records));
        let is_missing = matches!(state, RunState::Interrupted | RunState::Failed);
        for runs in &mut nodes {
            runs.merge(all.clone(), at(40_000));
            assert_eq!(
                kinds(runs, 40_000),
                Vec::from_iter(is_missing.then_some(EngineMissing)),
                "seed {seed}"
            );
        }
    }
}
