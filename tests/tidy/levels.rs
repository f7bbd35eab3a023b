//! Keeps the level of a cluster out of the code that runs one. Such code asks at most whether the cluster is lifted.

use crate::source::{Source, words};

/// Places that may name a level, besides the folders `migrate`.
const PLACES: [&str; 12] = [
    // The rules and the snapshots of the cluster, which read old entries as they were written.
    "src/state/cluster/",
    // The promise of a root, and the plain links that it keeps.
    "src/node/root/identity.rs",
    "src/node/root/plain_links.rs",
    // The raise from the last release.
    "src/node/state/level_keeper.rs",
    "src/node/state/test_hooks.rs",
    "src/node/control/level.rs",
    "src/raft/group/node_calls.rs",
    // The name of its call.
    "src/raft/call.rs",
    "src/raft/serve.rs",
    // Names that only sound alike: levels of the log, and a kind of metric.
    "src/bin/ringway/cli/process/",
    "src/daemon/recent.rs",
    "src/daemon/metrics/",
];

/// Returns the uses of the type of a level, and the comparisons of a level's number.
pub fn asked_for(source: &Source) -> Vec<String> {
    let path = &source.path;
    if !path.starts_with("src/")
        || path.contains("/migrate")
        || PLACES.iter().any(|one| path.starts_with(one))
    {
        return Vec::new();
    }
    let code = &source.code;
    let is_compared = |at: &usize| {
        let rest = code[at + "level".len()..].trim_start_matches("()").trim_start_matches(".0");
        [" < ", " > ", " <= ", " >= "].iter().any(|sign| rest.starts_with(sign))
            && rest.split_whitespace().nth(1).is_some_and(|other| !other.starts_with(char::is_lowercase))
    };
    let named = words(code, "Level").filter(|at| !code[..*at].ends_with("tracing::"));
    let what = "only `migrate` and the raise ask for a level; a running cluster has every feature of the last release";
    named.chain(words(code, "level").filter(is_compared)).map(|at| source.finding(at, what)).collect()
}

#[test]
fn a_question_for_a_level_is_found_outside_of_its_places() {
    let found = |path: &str, line: &str| asked_for(&Source::new(path, line)).len();
    assert_eq!(
        found("src/shard/a.rs", "let old = Level(9); if now.level >= 17 || one.level() < NEEDED {}"),
        3
    );
    assert_eq!(found("src/shard/a.rs", "let is_low = one.level < one.supported; tracing::Level::INFO"), 0);
    assert_eq!(found("src/shard/migrate/a.rs", "let old = Level(9);"), 0);
}
