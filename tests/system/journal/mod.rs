//! Journals on real nodes in one process. `list` is the engine of these tests.

mod faults;
pub mod list;
#[path = "../../../examples/kv/scene.rs"]
mod scene;

use futures_util::FutureExt;
use ringway::admin::duties::LeaseKind;
use ringway::testing::TestCluster;
use ringway::{Batch, Journal, JournalStep, LogError, LogOptions, ShardId, block_on};
use support::wait::{PATIENCE, until_some};

use list::{List, leader, lease_lasts};

#[test]
fn every_node_reads_what_any_writer_has_acknowledged() {
    let cluster = TestCluster::new(3);
    let lists = List::on_all(&cluster);
    let mut due = Vec::new();
    for round in 0..4 {
        let (at, writer) = leader(&lists);
        for number in 10 * round..10 * round + 10 {
            writer.append(&u32::to_le_bytes(number)).wait().expect("a majority runs");
            due.push(number);
            assert_eq!(lists[number as usize % 3].current(), Ok(due.clone()));
        }
        let stalled = lists[at].flush_of(&writer);
        writer.commit(lists[at].flush_of(&writer)).wait().expect("it leads");
        let admin = cluster.engine(1).admin();
        admin.hand_lease_over(LeaseKind::Writer, None, PATIENCE).wait().expect("all run");
        until_some("the writer ends", || writer.ended());
        assert!(matches!(writer.commit(stalled).wait(), Err(LogError::NotWriter { .. })));
    }
    for list in &lists {
        assert_eq!((list.current(), list.file_count()), (Ok(due.clone()), 4));
    }
}

#[test]
fn the_step_after_a_commit_has_its_files_and_the_stop_of_the_node_ends_the_steps() {
    let cluster = TestCluster::new(1);
    lease_lasts(&cluster, PATIENCE);
    let mut journal = cluster.engine(1).journal("a b/ü").wait().expect("the node runs");
    let reader = journal.reader();
    let mut next = || block_on(journal.next()).expect("the journal is sound");
    assert!(matches!(next(), Some(JournalStep::Files(files)) if files.is_empty()));
    let Some(JournalStep::Lead(writer)) = next() else { panic!("the only node leads") };
    let covered = writer.append(b"covered").wait().expect("the node runs");
    let later = writer.append(b"later").wait().expect("the node runs");
    let batch = Batch::new().put("0/a", "rows").label("level", "0").copy("0/a", "1/b").covers(covered);
    writer.commit(batch).wait().expect("it leads");

    let Some(JournalStep::Files(files)) = next() else { panic!("the files come first") };
    assert_eq!(
        (Vec::from_iter(files.keys()), files.checkpoint()),
        (vec![&"0/a".into(), &"1/b".into()], covered)
    );
    assert_eq!(files["0/a"].info().labels, [("level".into(), "0".into())]);
    assert!(matches!(next(), Some(JournalStep::Record(record)) if record.position == later));

    let by_path = writer.commit(Batch::new().delete(&files["0/a"].info().path)).wait();
    assert!(matches!(by_path, Err(LogError::Batch(_))), "{by_path:?}");
    writer.commit(Batch::new().delete("0/a")).wait().expect("it leads");
    assert!(matches!(next(), Some(JournalStep::Files(now)) if now.len() == 1 && now.checkpoint() == covered));
    let mut rows = [0; 9];
    assert_eq!((files["0/a"].read_at(&mut rows, 0).ok(), &rows[..4]), (Some(4), &b"rows"[..]));

    cluster.engine(1).clone().shut_down();
    assert!(next().is_none());
    assert_eq!(reader.catch_up().wait(), Err(LogError::Stopped));
}

/// The dropped call had begun to open the files of the commit before, and the next call gave those.
#[test]
fn a_dropped_step_brings_no_files_from_before_a_commit() {
    let cluster = TestCluster::new(1);
    lease_lasts(&cluster, PATIENCE);
    let mut journal = cluster.engine(1).journal("db").wait().expect("the node runs");
    block_on(journal.next()).expect("the first files");
    let Ok(Some(JournalStep::Lead(writer))) = block_on(journal.next()) else { panic!("the only node leads") };
    let commit = |number: usize| writer.commit(Batch::new().put(number.to_string(), "")).wait();
    for round in 0..8 {
        commit(2 * round).expect("it leads");
        // Each round gets one request further.
        for _ in 0..round {
            let _dropped = journal.next().now_or_never();
            cluster.shard(1).admin().sync(PATIENCE).wait().expect("the node runs");
        }
        commit(2 * round + 1).expect("it leads");
        let Ok(Some(JournalStep::Files(files))) = block_on(journal.next()) else { panic!("files are due") };
        assert_eq!(files.len(), 2 * round + 2);
    }
}

#[test]
fn a_wrong_name_or_shard_is_refused() {
    let cluster = TestCluster::new(1);
    let open =
        |shard, name| Journal::open(cluster.engine(1), ShardId(shard), name, LogOptions::default()).wait();
    for name in ["", "../up", "/root", "a//b", "db/files", "db/wal/x"] {
        assert!(matches!(open(0, name), Err(LogError::Name { .. })), "{name:?}");
    }
    assert!(matches!(open(7, "db"), Err(LogError::Refused { why }) if why.contains('7')));
    assert_eq!(cluster.shard(1).writer(), None, "no lease was switched on");
}

/// Two journals of one name replaced each other's writers without end.
#[test]
fn a_second_opening_on_a_node_ends_the_first() {
    let cluster = TestCluster::new(1);
    let first = [List::open(cluster.engine(1), List::options())];
    leader(&first);
    let second = [List::open(cluster.engine(1), List::options())];
    let [first] = first;
    assert!(matches!(first.ended(), Err(LogError::Refused { why }) if why.contains("opened again")));
    leader(&second);
}

/// A stop kept the lease, so each rolling restart stalled the writes as a crash does.
#[test]
fn a_stop_hands_the_lease_over_and_the_rule_of_an_operator_stays() {
    let mut cluster = TestCluster::new(3);
    let mut lists = List::on_all(&cluster);
    let (first, writer) = leader(&lists);
    writer.append(&7_u32.to_le_bytes()).wait().expect("a majority runs");
    let report = cluster.engine(1).admin().cluster().wait().expect("it runs");
    assert!(report.shard_leases.is_empty(), "the shard follows the cluster's rule");
    cluster.stop(first + 1);
    assert_eq!(lists.remove(first).ended(), Ok(()));
    let (next, _) = leader(&lists);
    assert_eq!(lists[next].current(), Ok(vec![7]));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_key_value_engine_runs_in_tokio() {
    let cluster = TestCluster::new(3);
    let engines = Vec::from_iter((1..=3).map(|node| cluster.engine(node).clone()));
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    // A task has to be `Send`, as it is in a runtime with several threads.
    let task = runtime.spawn(async move { scene::play(&engines).await });
    runtime.block_on(task).expect("it does not panic").expect("a majority runs");
}
