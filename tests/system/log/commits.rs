//! Commits of a log's writer, and readers that catch up.

use std::io::Write;
use std::time::Duration;

use ringway::growing_rules::log_path;
use ringway::status::ProblemKind;
use ringway::testing::TestCluster;
use ringway::{
    Batch, ChangeError, Condition, LocateError, LogError, LogPosition, PutStream, Shard, TailError, block_on,
};
use support::wait::{PATIENCE, until};

use super::{NAME, START, append, error_at, open, options, replay};

const SHORT: Duration = Duration::from_millis(300);

fn content(shard: &Shard, path: &str) -> Result<Vec<u8>, LocateError> {
    shard.within(PATIENCE).get(path).wait()?.read(..).wait()
}

fn refusal(error: LogError) -> ChangeError {
    let LogError::Batch(error) = error else { panic!("not a refused batch: {error:?}") };
    *error
}

/// A writer stalled in its flush, and committed it after its successor had flushed and trimmed. That lost records.
#[test]
fn a_replaced_writer_cannot_commit_and_the_next_one_finds_files_and_checkpoint() {
    let cluster = TestCluster::new(3);
    let old = open(&cluster.shard(1), options());
    let first = append(&old, 0..1)[0].0;
    let late = Batch::new().put("table", "a").covers(first);

    let log = open(&cluster.shard(2), options());
    append(&log, 1..2);
    let checkpoint = log.rotate().wait().expect("a majority runs");
    let later = append(&log, 2..4);
    let done = log.commit(Batch::new().put("table", "ab").covers(checkpoint)).wait().expect("it writes");
    let refused = old.commit(late).wait();
    assert!(matches!(refused, Err(LogError::NotWriter { .. })), "{refused:?}");
    let append = old.append(b"late").wait();
    assert!(matches!(append, Err(LogError::NotWriter { why: TailError::Superseded { .. } })), "{append:?}");

    let shard = cluster.shard(3);
    let next = open(&shard, options());
    assert_eq!((next.checkpoint(), replay(&next, next.checkpoint())), (checkpoint, later));
    assert_eq!(content(&shard, "table"), Ok(b"ab".to_vec()));
    assert_eq!(done.segments, [shard.get("table").wait().expect("it exists").info().id]);
    // The one entry has also trimmed the log.
    let before = shard.view_from(done.index, PATIENCE).wait().expect("a view");
    assert_eq!(before.get(log_path(NAME, 1).as_str()).wait().err(), Some(LocateError::NotFound));
    assert!(matches!(error_at(&shard, START), LogError::Trimmed { first } if first == checkpoint));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_commit_that_is_cut_off_is_refused_once_another_node_has_opened_the_log() {
    let cluster = TestCluster::new(3);
    let old = open(&cluster.shard(1), options().calls_within(SHORT));
    let mut first = START;
    until("an append", || old.append(b"a").wait().map(|position| first = position).is_ok());
    cluster.cut_off(1);
    let late = old.commit(Batch::new().put("table", "late").covers(first));
    let log = open(&cluster.shard(2), options());
    cluster.heal();
    assert!(matches!(late.wait(), Err(LogError::NotWriter { .. })));
    assert_eq!(content(&cluster.shard(2), "table"), Err(LocateError::NotFound));
    assert_eq!(log.commit(Batch::new().put("table", "new")).wait().map(drop), Ok(()));
    assert_eq!(log.checkpoint(), START);
}

/// A failed batch took its `NewFile` with it, so a compaction could not be repeated.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_commit_outlasts_the_loss_of_the_majority_with_all_kinds_of_content() {
    let mut cluster = TestCluster::new(3);
    let shard = cluster.shard(1);
    let log = open(&shard, options().calls_within(SHORT));
    let large = Vec::from_iter((0..3_000_000_u32).map(|at| (at % 251) as u8));
    let mut file = shard.create().wait().expect("a file");
    file.write_all(&large[1..]).expect("there is room");
    let mut stream = PutStream::new(&shard);
    stream.write_all(&large[2..]).expect("a majority runs");
    cluster.crash(2);
    cluster.crash(3);
    let batch = Batch::new().put("bytes", large.clone()).put("file", file).put("stream", &stream);
    let committed = log.commit(batch.put("small", "s"));
    let waits = || cluster.engine(1).problems().iter().any(|one| one.kind == ProblemKind::JournalWaits);
    until("the node reports the repeated commit", waits);
    cluster.restart(2);
    assert_eq!(committed.wait().map(|done| done.segments.len()), Ok(4));
    let other = cluster.shard(2);
    for (path, skipped) in [("bytes", 0), ("file", 1), ("stream", 2)] {
        assert!(content(&other, path).is_ok_and(|found| found == large[skipped..]), "{path}");
    }
    assert!(!cluster.engine(1).problems().iter().any(|one| one.kind == ProblemKind::JournalWaits));
}

#[test]
fn commits_keep_their_order_and_none_covers_the_records_of_a_failed_one() {
    let cluster = TestCluster::new(1);
    let shard = cluster.shard(1);
    let log = open(&shard, options());
    let records = append(&log, 0..3);
    let large = log.commit(Batch::new().put("table", vec![1; 2 << 20]).covers(records[0].0));
    let small = log.commit(Batch::new().put("table", "later").covers(START));
    assert!(large.wait().expect("it writes").index < small.wait().expect("it writes").index);
    assert_eq!((content(&shard, "table"), log.checkpoint()), (Ok(b"later".to_vec()), records[0].0));

    let failing = Batch::new().put("second", "").require(Condition::not_registered("table"));
    let failing = log.commit(failing.covers(records[1].0));
    log.commit(Batch::new()).wait().expect("it covers nothing, and comes after the failure");
    let behind = log.commit(Batch::new().put("third", "").covers(records[2].0));
    let failed = refusal(failing.wait().expect_err("the table exists"));
    assert!(matches!(failed, ChangeError::ConditionFailed { condition: 0, .. }), "{failed:?}");
    assert!(
        refusal(behind.wait().expect_err("it would skip records")).to_string().contains("earlier commit")
    );
    assert_eq!((log.checkpoint(), log.ended()), (records[0].0, None));
    log.commit(Batch::new().put("both", "").covers(records[2].0)).wait().expect("the writer goes on");
    assert_eq!(log.checkpoint(), records[2].0);

    let later = append(&log, 3..5);
    drop(log.commit(Batch::new().require(Condition::not_registered("table")).covers(later[0].0)));
    let unaware = log.commit(Batch::new().put("last", "").covers(later[1].0)).wait();
    assert!(matches!(unaware, Err(LogError::Refused { .. })) && log.ended().is_some(), "{unaware:?}");
    assert_eq!(open(&shard, options()).checkpoint(), records[2].0);
}

#[test]
fn a_batch_that_could_lose_records_is_refused() {
    let cluster = TestCluster::new(1);
    let shard = cluster.shard(1);
    let log = open(&shard, options());
    let end = append(&log, 0..1)[0].0;
    let position = LogPosition::new(end.file, end.offset + 1);
    assert_eq!(log.commit(Batch::new().covers(position)).wait(), Err(LogError::Position { position }));
    // No reader could begin inside of a record, be it the last one or not.
    for _ in 0..2 {
        for position in [3, 15].map(|before| LogPosition::new(end.file, end.offset - before)) {
            assert_eq!(
                log.commit(Batch::new().covers(position)).wait(),
                Err(LogError::Position { position })
            );
        }
        append(&log, 1..2);
    }
    let why = |batch| refusal(log.commit(batch).wait().expect_err("it is refused")).to_string();
    assert!(why(Batch::new().register("own").covers(end)).contains("registers no file"));
    assert!(why(Batch::new().put("a", "").once("token")).contains("takes no token"));
    let unfenced = shard.commit(Batch::new().put("a", "").covers(end)).wait().expect_err("it is refused");
    assert!(unfenced.to_string().contains("`covers` needs"), "{unfenced}");
    assert_eq!((log.checkpoint(), content(&shard, "a")), (START, Err(LocateError::NotFound)));
}

#[test]
fn a_writer_ends_when_something_else_has_changed_its_checkpoint() {
    let cluster = TestCluster::new(1);
    let shard = cluster.shard(1);
    let log = open(&shard, options());
    log.commit(Batch::new().covers(append(&log, 0..1)[0].0)).wait().expect("it writes");
    shard.commit(Batch::new().delete("wal/ringlog-checkpoint")).wait().expect("it runs");
    assert!(matches!(log.commit(Batch::new().put("a", "")).wait(), Err(LogError::NotWriter { .. })));
    assert!(log.ended().is_some());
    assert_eq!(content(&shard, "a"), Err(LocateError::NotFound));
}

#[test]
fn records_after_the_removal_of_the_present_file_come_after_the_checkpoint() {
    let cluster = TestCluster::new(1);
    let shard = cluster.shard(1);
    let log = open(&shard, options());
    let covered = append(&log, 0..9)[8].0;
    log.commit(Batch::new().covers(covered)).wait().expect("it writes");
    drop(log);
    assert_eq!(shard.admin().remove_tail(log_path(NAME, 1), PATIENCE).wait(), Ok(true));
    let later = append(&open(&shard, options()), 9..11);
    assert!(later[0].0 > covered);
    let log = open(&shard, options());
    assert_eq!(replay(&log, log.checkpoint()), later);
}

/// A follower that was cut off got `TimedOut` from `next`, as a current one does.
#[test]
fn a_reader_catches_up_across_files_and_knows_when_it_cannot() {
    let cluster = TestCluster::new(3);
    let mut reader = cluster.shard(3).follow_log(NAME, START);
    let mut caught_up = |time| {
        block_on(reader.catch_up(time))?;
        let records = std::iter::from_fn(|| block_on(reader.next(PATIENCE)).expect("it is readable"));
        Ok::<_, LogError>(Vec::from_iter(records.map(|record| (record.position, record.bytes))))
    };
    assert_eq!(caught_up(PATIENCE), Ok(Vec::new()), "the log does not exist yet");
    let log = open(&cluster.shard(1), options().file_bytes(1000));
    for round in 0..10 {
        let records = append(&log, 3 * round..3 * round + 3);
        if round % 4 == 3 {
            log.rotate().wait().expect("a majority runs");
        }
        assert_eq!(caught_up(PATIENCE), Ok(records));
    }
    assert_eq!(caught_up(PATIENCE), Ok(Vec::new()));
    cluster.cut_off(3);
    let missed = append(&log, 30..31);
    assert_eq!(caught_up(SHORT), Err(LogError::TimedOut));
    cluster.heal();
    assert_eq!(caught_up(PATIENCE), Ok(missed));
}
