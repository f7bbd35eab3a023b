//! Journals beside failures, full disks and backups.

use std::fs;
use std::iter::repeat_with;
use std::time::Duration;

use futures_util::FutureExt;
use ringway::admin::backup::{BackupOptions, Backups, RestoreOptions};
use ringway::admin::duties::{LeaseKind, LeaseMode, LeaseRule};
use ringway::admin::repair::ShardRecoveryOptions;
use ringway::growing_rules::log_path;
use ringway::status::ProblemKind;
use ringway::testing::TestCluster;
use ringway::{Batch, JournalStep, LogError, NodeId, ShardId, block_on};
use support::wait::{PATIENCE, until, until_some};

use super::list::{List, append, leader, lease_lasts};

fn waits(cluster: &TestCluster, node: usize, text: &str) -> bool {
    let problems = cluster.engine(node).problems();
    problems.iter().any(|one| one.kind == ProblemKind::JournalWaits && one.message.contains(text))
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_was_cut_off_reads_nothing_stale_and_gets_files_for_the_trimmed_records() {
    let cluster = TestCluster::new(3);
    lease_lasts(&cluster, Duration::from_secs(10));
    let options = List::options().calls_within(Duration::from_secs(8));
    let mut lists = Vec::from_iter((1..=3).map(|node| List::open(cluster.engine(node), options)));
    let (first, old) = leader(&lists);
    append(&old, 0..5);
    let stalled = lists[first].flush_of(&old);
    cluster.cut_off(first + 1);
    let late = old.commit(stalled);
    let away = lists.remove(first);
    let (next, writer) = leader(&lists);
    for round in 0..3 {
        append(&writer, 5 + 20 * round..25 + 20 * round);
        writer.commit(lists[next].flush_of(&writer)).wait().expect("it leads");
    }
    append(&writer, 65..70);
    assert_eq!(away.current(), Err(LogError::TimedOut));
    cluster.heal();
    assert!(matches!(late.wait(), Err(LogError::NotWriter { .. })));
    until("the node is current", || away.current().is_ok());
    assert_eq!((away.current(), away.file_count()), (Ok(Vec::from_iter(0..70)), 3));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_journal_outlives_a_lost_disk_and_rot_and_returns_from_a_backup() {
    let mut cluster = TestCluster::new(3);
    let mut lists = List::on_all(&cluster);
    let (first, writer) = leader(&lists);
    append(&writer, 0..30);
    writer.commit(lists[first].flush_of(&writer)).wait().expect("it leads");
    append(&writer, 30..40);
    let due = Ok(Vec::from_iter(0..40));
    lists.iter().for_each(|list| assert_eq!(list.current(), due));

    cluster.wipe(first + 1);
    cluster.restart(first + 1);
    cluster.wait_ready();
    lists[first] = List::open(cluster.engine(first + 1), List::options());
    assert_eq!(lists[first].current(), due);
    cluster.damage(first + 1, "db/files/0000", 17);
    assert_eq!(lists[first].current(), due);

    let dir = tempfile::tempdir().expect("a directory");
    Backups::create(dir.path(), cluster.engine(2), &BackupOptions::default()).expect("a backup");
    drop(cluster);
    let cluster = TestCluster::new(3);
    let backups = Backups::open(dir.path()).expect("it has a backup");
    backups.restore(cluster.engine(1), &RestoreOptions::default()).expect("the cluster is empty");
    let lists = List::on_all(&cluster);
    let (at, writer) = leader(&lists);
    append(&writer, 40..50);
    writer.commit(lists[at].flush_of(&writer)).wait().expect("it leads");
    lists.iter().for_each(|list| assert_eq!(list.current(), Ok(Vec::from_iter(0..50))));

    // Another checkpoint must not count as that of the backup.
    let options = RestoreOptions::default().paths(["db/wal/ringlog-checkpoint"]);
    let again = backups.restore(cluster.engine(at + 1), &options);
    assert!(format!("{again:?}").contains("Occupied"), "{again:?}");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_on_full_disks_a_journal_reads_and_deletes_and_then_goes_on() {
    let cluster = TestCluster::new(3);
    let lists = List::on_all(&cluster);
    let (at, writer) = leader(&lists);
    append(&writer, 0..5);
    writer.commit(lists[at].flush_of(&writer)).wait().expect("it leads");
    writer.commit(Batch::new().put("empty", "")).wait().expect("it leads");
    (1..=3).for_each(|node| cluster.fill_disk(node, 0));
    let large = || writer.commit(Batch::new().put("large", vec![0; 4 << 20])).wait().map(drop);
    assert_eq!(large(), Err(LogError::DiskFull));
    writer.commit(Batch::new().delete("empty")).wait().expect("a deletion needs no room");
    for list in &lists {
        assert_eq!((list.current(), list.file_count()), (Ok(Vec::from_iter(0..5)), 1));
    }
    (1..=3).for_each(|node| cluster.empty_disk(node));
    until("there is room", || large().is_ok());
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_journal_without_a_writer_says_why() {
    let cluster = TestCluster::new(3);
    let admin = cluster.engine(1).admin();
    let rule = LeaseRule { mode: LeaseMode::Manual, silence_millis: 120_000, ..LeaseRule::default() };
    admin.set_shard_lease(ShardId(0), LeaseKind::Writer, rule, PATIENCE).wait().expect("all run");
    let _list = List::open(cluster.engine(1), List::options());
    until("node 2 has the lease", || {
        admin.hand_shard_lease_over(ShardId(0), LeaseKind::Writer, Some(NodeId(2)), PATIENCE).wait().is_ok()
    });
    until("the holder is named", || waits(&cluster, 1, "node 2 holds the writer lease"));
    let mut journal = cluster.engine(2).journal("db").wait().expect("all run");
    while !matches!(block_on(journal.next()), Ok(Some(JournalStep::Lead(_)))) {}
    until("the problem ends", || !waits(&cluster, 1, ""));
    drop(journal);
    until("the holder is named again", || waits(&cluster, 1, "node 2 holds the writer lease"));
    admin
        .set_shard_lease(ShardId(0), LeaseKind::Writer, LeaseRule::default(), PATIENCE)
        .wait()
        .expect("all run");
    until("the lease is named", || waits(&cluster, 1, "lease is off"));
}

/// The engine is ahead of the recovered log. Its catch-up succeeded for as long as it took no step.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_recovery_of_its_shard_ends_a_journal_and_its_reads() {
    let mut cluster = TestCluster::new(3);
    let lists = List::on_all(&cluster);
    let (_, writer) = leader(&lists);
    append(&writer, 0..3);
    let mut journal = cluster.engine(3).journal("db").wait().expect("all run");
    let reader = journal.reader();
    let steps = repeat_with(|| block_on(journal.next()).expect("all run"));
    assert_eq!(steps.filter(|step| matches!(step, Some(JournalStep::Record(_)))).take(3).count(), 3);
    // The next call tells that the records are applied.
    let _any_step = journal.next().now_or_never();

    cluster.cut_off(3);
    (1..=2).for_each(|node| cluster.stop(node));
    for node in 1..=2 {
        fs::remove_dir_all(cluster.root(node).join("shard-0000")).expect("it exists");
        cluster.open(node);
    }
    let mut options = ShardRecoveryOptions::default();
    options.confirmed = true;
    options.accept_loss = true;
    let admin = cluster.engine(1).admin();
    until("the shard goes on", || admin.recover_shard(ShardId(0), options, PATIENCE).wait().is_ok());
    cluster.heal();
    let refusal = until_some("the reader is refused", || match reader.catch_up().wait() {
        Ok(()) => panic!("the engine counts as current"),
        Err(error) => matches!(error, LogError::Refused { .. }).then_some(error),
    });
    assert!(refusal.to_string().contains("open it again"), "{refusal}");
    let ended = block_on(journal.next()).expect_err("the journal has ended");
    assert!(ended.to_string().contains("the shard was recovered"), "{ended}");

    let lists = Vec::from_iter((1..=3).map(|node| List::open(cluster.engine(node), List::options())));
    append(&leader(&lists).1, 10..12);
    lists.iter().for_each(|list| assert_eq!(list.current(), Ok(vec![10, 11])));
}

#[test]
fn a_deleted_checkpoint_is_an_error_and_no_empty_journal() {
    let cluster = TestCluster::new(1);
    lease_lasts(&cluster, PATIENCE);
    let lists = [List::open(cluster.engine(1), List::options())];
    let (_, writer) = leader(&lists);
    let first_file = || cluster.shard(1).get(log_path("db/wal", 1).as_str()).wait();
    append(&writer, 0..30);
    until("the first file is sealed", || first_file().is_ok());
    append(&writer, 30..31);
    writer.commit(lists[0].flush_of(&writer)).wait().expect("it leads");
    assert!(first_file().is_err());
    cluster.shard(1).commit(Batch::new().delete("db/wal/ringlog-checkpoint")).wait().expect("it leads");
    let ended = List::open(cluster.engine(1), List::options()).ended();
    assert!(matches!(ended, Err(LogError::Trimmed { .. })), "{ended:?}");
}

/// The move of the compactor lease ended a commit with `NotWriter`, although the writer went on.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_compactor_lease_on_another_node_ends_no_writer() {
    let cluster = TestCluster::new(3);
    let lists = List::on_all(&cluster);
    let (at, writer) = leader(&lists);
    let admin = cluster.engine(1).admin();
    let rule = LeaseRule { mode: LeaseMode::Automatic, ..LeaseRule::default() };
    admin.set_lease(LeaseKind::Compactor, rule, PATIENCE).wait().expect("all run");
    let other = (at + 1) % 3 + 1;
    until("another node compacts", || {
        let _handed =
            admin.hand_lease_over(LeaseKind::Compactor, Some(NodeId(other as u64)), PATIENCE).wait();
        cluster.shard(other).admin().compactor().is_some()
    });
    let refused = || writer.commit(Batch::new().put("merged", "").compaction()).wait().err();
    let refusal = until_some("the writer knows the compactor", refused);
    assert!(matches!(refusal, LogError::Batch(_)), "{refusal:?}");
    writer.commit(Batch::new().put("merged", "")).wait().expect("the writer goes on");
}

/// The default lease may lapse on a busy machine, so the engine asks for the writer anew each time.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_under_the_default_lease_every_node_gets_all_acknowledged_records() {
    let cluster = TestCluster::new(3);
    let lists = Vec::from_iter((1..=3).map(|node| List::open(cluster.engine(node), List::options())));
    let mut acknowledged = Vec::new();
    let mut lapses = 0;
    for number in 0..2000_u32 {
        let (at, writer) = leader(&lists);
        let mut written = writer.append(&number.to_le_bytes()).wait().map(|_| acknowledged.push(number));
        if written.is_ok() && number % 100 == 99 {
            written = writer.commit(lists[at].flush_of(&writer)).wait().map(drop);
        }
        lapses += u32::from(written.is_err());
        assert!(matches!(written, Ok(()) | Err(LogError::NotWriter { .. })), "{written:?}");
    }
    println!("{lapses} lapses of the lease");
    for list in &lists {
        let numbers = list.current().expect("all run");
        assert!(numbers.is_sorted_by(|one, next| one < next), "{numbers:?}");
        assert!(acknowledged.iter().all(|number| numbers.binary_search(number).is_ok()), "{numbers:?}");
    }
}
