//! Batches with conditions: two writers that compact the same files, and deletions that have to find their file.

use ringway::engine::{Change, ChangeError, Condition, Durability};
use ringway::ids::LogIndex;

use crate::nodes::{Nodes, patient, register, seal};
use support::wait::PATIENCE;

#[test]
fn of_two_writers_that_compact_the_same_files_one_succeeds_and_the_other_is_told() {
    let nodes = Nodes::new(3);
    let sources = ["a", "b"].map(|path| (path, register(&nodes.shard(1), path, path.as_bytes()).segments[0]));
    let compact = |node: usize, merged: &str| {
        let shard = nodes.shard(node);
        assert!(shard.wait_installed(LogIndex(1), PATIENCE).wait().is_ok());
        seal(&shard, merged, b"ab");
        let conditions = sources.map(|(path, id)| Condition::segment(path, id));
        let deletions = sources.map(|(path, _)| Change::delete(path, "compaction"));
        let changes = [Change::register(merged)].into_iter().chain(deletions);
        shard.apply_if(conditions, changes, patient(Durability::Committed))
    };
    let replies = [compact(2, "by-2"), compact(3, "by-3")];
    let done = replies.map(|reply| reply.wait());
    let told: Vec<_> = done.iter().filter_map(|done| done.as_ref().err()).collect();
    assert!(matches!(told[..], [ChangeError::ConditionFailed { condition: 0, .. }]), "{done:?}");
    assert_eq!(told[0].to_string(), "condition 0 does not hold: the path is not registered");
    let left = nodes.shard(1).find(Default::default(), None).wait().expect("it runs").segments;
    assert!(left.len() == 1 && left[0].path.starts_with("by-"), "{left:?}");
}

#[test]
fn a_batch_can_require_that_nothing_has_changed_and_a_deletion_that_its_file_is_there() {
    let nodes = Nodes::new(1);
    let shard = nodes.shard(1);
    let first = register(&shard, "a", b"one");
    let apply = |condition: Condition, path: &str| {
        let deletion = [Change::delete(path, "test")];
        shard.apply_if([condition], deletion, patient(Durability::Committed)).wait()
    };
    let strict = || apply(Condition::registered("b"), "b");
    assert!(matches!(strict(), Err(ChangeError::ConditionFailed { .. })));
    assert!(matches!(apply(Condition::not_registered("a"), "a"), Err(ChangeError::ConditionFailed { .. })));
    let second = register(&shard, "b", b"two");
    let stale = apply(Condition::unchanged_since(first.index), "b").expect_err("b has come since");
    let last = second.index;
    assert_eq!(
        stale.to_string(),
        format!("condition 0 does not hold: the manifest was changed at log entry {last}")
    );
    assert!(!stale.is_retryable());
    assert!(apply(Condition::unchanged_since(second.index), "b").is_ok());
    assert!(strict().is_err(), "it is gone");
}
