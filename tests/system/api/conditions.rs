//! Batches with conditions: two writers that compact the same files, and deletions that have to find their file.

use ringway::testing::TestCluster;
use ringway::{Change, ChangeError, Condition, Durability, LogIndex, NewSegment, Shard};

use crate::calls::ShortCalls;
use crate::nodes::{is_registered, patient, register, seal};
use support::wait::{PATIENCE, until};

#[test]
fn of_two_writers_that_compact_the_same_files_one_succeeds_and_the_other_is_told() {
    let nodes = TestCluster::new(3);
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
    let nodes = TestCluster::new(1);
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

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_of_racers_with_the_same_bytes_one_wins_even_if_they_name_the_very_same_file() {
    let nodes = TestCluster::new(3);
    let put = |node, path: &str| {
        let (condition, change) = (Condition::not_registered(path), Change::register(path));
        nodes.shard(node).apply_if([condition], [change], patient(Durability::Committed))
    };
    for (round, racers) in [[1, 1, 1], [2, 2, 2], [3, 3, 3]].into_iter().enumerate() {
        let path = format!("lock-{round}");
        seal(&nodes.shard(racers[0]), &path, b"mine");
        let done = racers.map(|node| put(node, &path)).map(|reply| reply.wait());
        let lost = done.iter().filter(|done| matches!(done, Err(ChangeError::ConditionFailed { .. })));
        assert!(lost.count() == 2 && done.iter().any(Result::is_ok), "{done:?}");
    }
    seal(&nodes.shard(1), "lock", b"mine");
    // This winner never hears of its success.
    drop(put(1, "lock"));
    until("the lock is taken", || is_registered(&nodes.shard(1), "lock"));
    assert!(nodes.shard(2).admin().sync(PATIENCE).wait().is_ok());
    assert!(matches!(put(2, "lock").wait(), Err(ChangeError::ConditionFailed { .. })), "another node");
    seal(&nodes.shard(1), "lock", b"mine");
    assert!(matches!(put(1, "lock").wait(), Err(ChangeError::ConditionFailed { .. })), "another file");
}

/// The repetition answered `ConditionFailed`, although its first attempt had registered the file.
#[test]
fn a_compaction_whose_answer_was_lost_can_be_repeated_at_once_and_after_a_restart() {
    let mut nodes = TestCluster::new(1);
    let source = register(&nodes.shard(1), "old", b"old").segments[0];
    seal(&nodes.shard(1), "new", b"new");
    let options = patient(Durability::LandedQuorum);
    let merge = |shard: Shard| {
        let changes = [Change::register("new"), Change::delete("old", "merged")];
        shard.apply_if([Condition::segment("old", source)], changes, options)
    };
    drop(merge(nodes.shard(1)));
    let first = merge(nodes.shard(1)).wait().expect("it is the same change");
    nodes.stop(1);
    nodes.open(1);
    assert_eq!(merge(nodes.shard(1)).wait().as_ref(), Ok(&first));
    let again = nodes.shard(1).compact("job", vec![NewSegment::at("new")], vec!["old".to_owned()], options);
    assert_eq!(again.wait().expect("it has no conditions").segments, first.segments);
}

#[test]
fn a_token_applies_its_changes_once_on_whichever_node_and_no_other_changes() {
    let nodes = TestCluster::new(3);
    let options = patient(Durability::Committed);
    let delete = |node, token: &str, path: &str| {
        let (condition, change) = (Condition::registered(path), Change::delete(path, "test"));
        nodes.shard(node).apply_once(token, [condition], [change], options).wait()
    };
    seal(&nodes.shard(1), "a", b"one");
    let put = || nodes.shard(1).apply_once("put", [], [Change::register("a")], options).wait();
    let registered = put().expect("it is new");
    let deleted = delete(1, "job 7", "a").expect("it is there");
    assert!(matches!(delete(2, "job 8", "a"), Err(ChangeError::ConditionFailed { .. })));
    std::fs::remove_file(nodes.shard(1).directory().join("a")).expect("the engine removes its own file");
    assert_eq!(put().expect("it was applied").segments, registered.segments);
    assert!(!is_registered(&nodes.shard(1), "a"));
    let other = nodes.shard(1).apply_once("put", [], [Change::register("missing")], options).wait();
    assert!(other.is_err(), "a used token does not stand for another file that cannot be read");
    register(&nodes.shard(1), "a", b"two");
    assert_eq!(delete(2, "job 7", "a").expect("it was applied").index, deleted.index);
    assert!(is_registered(&nodes.shard(1), "a"), "the new file stays");
    let other = delete(3, "job 7", "b").expect_err("the token is used").to_string();
    assert!(other.contains("other changes were applied with this token"), "{other}");
    assert!(matches!(delete(3, "", "a"), Err(ChangeError::Refused { .. })));
}
