//! Finds tasks of a shard that could run before its start, because they do not come from its replica.

use crate::source::Source;

/// Files that begin tasks: the replica's own, and the lanes on another core, which has no replica.
const BEGINNERS: [&str; 2] = ["src/shard/replica/tasks.rs", "src/shard/streams/site.rs"];

/// Returns the calls of `spawn` on anything but a replica.
pub fn begun_on_the_core(source: &Source) -> Vec<String> {
    if BEGINNERS.contains(&source.path.as_str()) || !source.path.starts_with("src/shard/") {
        return Vec::new();
    }
    let is_of_replica = |at: usize| {
        let receiver = source.code[..at].trim_end();
        receiver.ends_with("replica") || receiver.ends_with("self")
    };
    let calls = source.code.match_indices(".spawn(").map(|(at, _)| at);
    let what = "a part of a shard begins its tasks by `Replica::spawn` or `Replica::spawn_to_end`";
    calls.filter(|at| !is_of_replica(*at)).map(|at| source.finding(at, what)).collect()
}

#[test]
fn a_task_that_passes_its_replica_by_is_found() {
    let found = |path: &str, line: &str| begun_on_the_core(&Source::new(path, line)).len();
    assert_eq!(found("src/shard/a.rs", "Core::current().spawn(a); core\n.spawn(b);"), 2);
    assert_eq!(found("src/shard/a.rs", "self.replica\n.spawn(a);"), 0);
    assert_eq!(found("src/raft/a.rs", "core.spawn(a);"), 0);
}
