//! Tests of the list of problems.

use std::collections::BTreeSet;

use crate::base::ids::{Nanos, NodeId, ShardId};

use super::action::START;
use super::list::NAMED_MAX;
use super::*;

fn lost(path: &str) -> Problem {
    Problem::new(ProblemKind::FileLost, "no node has it", "restore it").in_shard(ShardId(2)).at_path(path)
}

#[test]
fn a_problem_is_reported_once_keeps_its_age_and_ends_with_its_reporter() {
    let problems = Problems::default();
    let reporter = problems.reporter();
    reporter.set([lost("a")]);
    assert_eq!(problems.observe(Nanos::from_secs(10)), [ProblemChange::Began(lost("a"))]);
    reporter.set([Problem { message: "other words".to_owned(), ..lost("a") }]);
    assert_eq!(problems.observe(Nanos::from_secs(17)), []);
    let shown: Vec<_> =
        problems.list().into_iter().map(|problem| (problem.message, problem.seconds)).collect();
    assert_eq!(shown, [("other words".to_owned(), 7)]);
    drop(reporter);
    assert_eq!(problems.list(), []);
    let ended = ProblemChange::Ended(Problem { seconds: 8, ..lost("a") });
    assert_eq!(problems.observe(Nanos::from_secs(18)), [ended]);
}

#[test]
fn a_problem_that_passes_soon_is_neither_shown_nor_reported() {
    let problems = Problems::default();
    let reporter = problems.reporter();
    let blocked = Problem::new(ProblemKind::FileBlocked, "", "");
    reporter.set([blocked.clone()]);
    assert_eq!((problems.observe(Nanos::from_secs(1)), problems.list()), (vec![], vec![]));
    reporter.clear();
    assert_eq!(problems.observe(Nanos::from_secs(2)), []);
    reporter.set([blocked]);
    assert_eq!(problems.observe(Nanos::from_secs(3)), []);
    assert_eq!(problems.observe(Nanos::from_secs(5)), []);
    assert_eq!((problems.observe(Nanos::from_secs(6)).len(), problems.list().len()), (1, 1));
}

#[test]
fn a_long_list_names_the_first_problems_and_counts_the_rest() {
    let problems = Problems::default();
    let reporter = problems.reporter();
    reporter.set((0..1000).map(|number| lost(&number.to_string())));
    let list = problems.list();
    assert_eq!((list.len(), list.iter().map(|problem| problem.count).sum::<u64>()), (NAMED_MAX + 1, 1000));
    assert_eq!(list[NAMED_MAX].to_string(), "shard 2: 900 more of the kind file_lost; restore it");
}

#[test]
fn a_problem_of_a_whole_shard_is_hidden_neither_by_a_long_list_nor_by_another_reporter() {
    let problems = Problems::default();
    let whole = |what| Problem::new(ProblemKind::FileLost, what, "").in_shard(ShardId(2));
    let one = problems.reporter();
    let other = problems.reporter();
    one.set((0..150).map(|number| lost(&number.to_string())).chain([whole("first")]));
    other.set((200..350).map(|number| lost(&number.to_string())).chain([whole("second")]));
    let list = problems.list();
    assert_eq!(list[0].to_string(), "shard 2: first; second");
    assert_eq!(list.iter().map(|problem| problem.count).sum::<u64>(), 301);
}

#[test]
fn a_problem_is_one_line_whatever_its_texts_are() {
    let problem =
        Problem::new(ProblemKind::Other, "a\nb\u{1b}[2J", "").of_node(NodeId(3)).at_path("x\n\u{202e}");
    assert_eq!(problem.to_string(), r#"node 3, "x\n\u{202e}": a\nb\u{1b}[2J"#);
}

#[test]
fn problems_that_differ_only_in_their_shard_share_a_line() {
    let leaderless =
        |shard| Problem::new(ProblemKind::NoLeader, "no leader", "wait").in_shard(ShardId(shard));
    let lines = Problem::lines(&[leaderless(0), lost("a"), leaderless(4)]);
    assert_eq!(lines, ["shards 0, 4: no leader; wait", "shard 2, \"a\": no node has it; restore it"]);
}

#[test]
fn shards_share_a_line_whose_command_names_the_first_one() {
    let problems = Problems::default();
    let reporter = problems.reporter();
    let held = Problem::new(ProblemKind::DeletionsHeld, "held", "run `ringway deletions confirm --shard N`");
    reporter.set([3, 4].map(|shard| held.clone().in_shard(ShardId(shard))));
    let line = "shards 3, 4: held; run `ringway deletions confirm --shard 3`; likewise for the other shards";
    assert_eq!(Problem::lines(&problems.list()), [line]);
}

#[test]
fn a_remedy_of_any_kind_names_commands_only_if_the_node_has_an_endpoint() {
    let problems = Problems::default();
    let reporter = problems.reporter();
    let advice = advice!("wait, or run {}; {} helps too", Action::RemoveMember(NodeId(2)), Action::Scrub);
    let problem = |kind: &ProblemKind| Problem::advising(*kind, "", advice.clone()).in_shard(ShardId(3));
    reporter.set(ProblemKind::ALL.iter().map(problem));
    for second in [0, 3600] {
        drop(problems.observe(Nanos::from_secs(second)));
    }
    let all_are = |text: &str| {
        let remedies = Vec::from_iter(problems.list().into_iter().map(|problem| problem.remedy));
        assert_eq!(remedies, vec![text; ProblemKind::ALL.len()]);
    };
    let calls = "wait, or run `EngineAdmin::remove_member` for node 2; `ShardAdmin::scrub` helps too";
    all_are(calls);
    name_config_file(&reporter, "node.toml".to_owned());
    all_are(&format!("{calls}; {START}"));
    reporter.advise_commands();
    all_are("wait, or run `ringway members remove --node 2`; `ringway scrub --shard 3` helps too");
}

#[test]
fn an_action_without_a_call_says_how_the_node_gets_an_endpoint() {
    let advice = advice!("wait, or {}", advice!("run {}", Action::AddKey));
    assert_eq!(advice.text(Tools::Calls), format!("wait, or run the command `key add ID`; {START}"));
    assert_eq!(advice.text(Tools::Commands), "wait, or run `ringway key add ID`");
}

#[test]
fn every_kind_has_a_name_of_its_own() {
    assert!(ProblemKind::ALL.iter().all(|kind| ProblemKind::named(kind.name()) == *kind));
    assert_eq!(ProblemKind::named("of_a_later_version"), ProblemKind::Other);
}

#[test]
fn beginnings_and_ends_add_up_to_the_list_after_any_reports() {
    for seed in 1..=50_u64 {
        let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut draw = |below: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) % below
        };
        let problems = Problems::default();
        let reporters = [problems.reporter(), problems.reporter()];
        let mut told = BTreeSet::new();
        for second in 0..200 {
            let reporter = &reporters[usize::from(draw(2) == 0)];
            let mask = draw(16);
            let kind = |bit| if bit < 2 { ProblemKind::FileLost } else { ProblemKind::FileBlocked };
            let bits = (0..4).filter(|bit| mask >> bit & 1 == 1);
            reporter.set(bits.map(|bit| Problem::new(kind(bit), "", "").at_path(bit.to_string())));
            for change in problems.observe(Nanos::from_secs(second)) {
                match change {
                    ProblemChange::Began(problem) => assert!(told.insert(problem.path), "seed {seed}"),
                    ProblemChange::Ended(problem) => assert!(told.remove(&problem.path), "seed {seed}"),
                }
            }
            let shown: BTreeSet<_> = problems.list().into_iter().map(|problem| problem.path).collect();
            assert_eq!(shown, told, "seed {seed}");
        }
    }
}
