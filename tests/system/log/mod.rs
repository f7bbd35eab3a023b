//! Logs on real nodes in one process: appends, rotation, trims, and changes of the writer.

mod commits;
mod damage;
mod kills;

use std::fs::{self, File};
use std::io::Write;
use std::ops::Range;
use std::thread;
use std::time::Duration;

use ringway::admin::access::Certificates;
use ringway::admin::config::TlsMode;
use ringway::admin::directory::{DirectoryAdapter, SealRule};
use ringway::admin::duties::{LeaseKind, LeaseMode, LeaseRule};
use ringway::growing_rules::{encode_log_end, encode_log_record, log_path};
use ringway::limits::TAIL_APPENDS_MAX;
use ringway::testing::TestCluster;
use ringway::{
    Log, LogError, LogOptions, LogPosition, LogReader, NodeId, SegmentFilter, Shard, TailError, TailOptions,
    block_on,
};

use support::binary::{run, succeeded};
use support::wait::{PATIENCE, until, until_some};

const NAME: &str = "wal";
const START: LogPosition = LogPosition::START;

type Records = Vec<(LogPosition, Vec<u8>)>;

fn options() -> LogOptions {
    LogOptions::default().within(PATIENCE).calls_within(PATIENCE)
}

fn open(shard: &Shard, options: LogOptions) -> Log {
    shard.open_log(NAME, options).wait().expect("a majority runs")
}

fn record(number: u32) -> Vec<u8> {
    let mut record = format!("<record {number}>").into_bytes();
    record.resize(20 + number as usize * 7919 % 300, b'.');
    record
}

/// Appends records without waiting in between, and returns them when all are acknowledged.
fn append(log: &Log, numbers: Range<u32>) -> Records {
    let appends: Vec<_> = numbers.map(record).map(|record| (log.append(&record), record)).collect();
    appends.into_iter().map(|(append, record)| (append.wait().expect("a majority runs"), record)).collect()
}

fn read(reader: &mut LogReader, count: usize) -> Records {
    let next = |_| block_on(reader.next(PATIENCE)).expect("it is readable").expect("the log has more");
    (0..count).map(next).map(|record| (record.position, record.bytes)).collect()
}

fn replay(log: &Log, from: LogPosition) -> Records {
    let mut reader = log.replay(from);
    let records = std::iter::from_fn(|| block_on(reader.next(PATIENCE)).expect("it is readable"));
    records.map(|record| (record.position, record.bytes)).collect()
}

fn error_at(shard: &Shard, from: LogPosition) -> LogError {
    block_on(shard.follow_log(NAME, from).next(PATIENCE)).expect_err("no record is there")
}

fn growing(shard: &Shard) -> Vec<String> {
    shard.admin().growing_files(PATIENCE).wait().expect("a majority runs")
}

fn sealed(shard: &Shard) -> usize {
    shard.find(SegmentFilter::prefix("wal/ringlog-"), None).wait().expect("it runs").segments.len()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_records_of_many_threads_are_read_on_every_node_across_files_until_they_are_trimmed() {
    let nodes = TestCluster::new(3);
    let mut early = nodes.shard(3).follow_log(NAME, START);
    assert_eq!(block_on(early.next(Duration::ZERO)), Err(LogError::TimedOut));
    let log = &open(&nodes.shard(1), options().file_bytes(4000));
    let write = |first: u32| {
        let mut own = Records::new();
        while own.last().is_none_or(|(position, _)| position.file < 4) {
            own.extend(append(log, first + own.len() as u32..first + own.len() as u32 + 3));
        }
        assert!(own.is_sorted(), "positions follow the order of the calls");
        own
    };
    let mut all: Records = thread::scope(|scope| {
        let threads: Vec<_> = (0..8).map(|thread| scope.spawn(move || write(thread * 1_000_000))).collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("it ends")).collect()
    });
    all.sort();
    assert!(read(&mut early, all.len()) == all);
    let (middle, kept) = (all.partition_point(|(position, _)| position.file < 3), all.len());
    let from: LogPosition = all[middle].0.to_string().parse().expect("its own text");
    assert!(read(&mut nodes.shard(2).follow_log(NAME, from), kept - middle - 1) == all[middle + 1..]);

    log.trim(from).wait().expect("a majority runs");
    assert_eq!(error_at(&nodes.shard(1), START), LogError::Trimmed { first: LogPosition::new(from.file, 0) });
    assert!(read(&mut nodes.shard(1).follow_log(NAME, from), kept - middle - 1) == all[middle + 1..]);

    // A trim of everything leaves no file on any node, and the next writer still goes on at the same position.
    let end = log.rotate().wait().expect("a majority runs");
    assert_eq!(log.rotate().wait(), Ok(end), "an empty file stays");
    let position = LogPosition::new(u64::MAX, 0);
    assert_eq!(log.trim(position).wait(), Err(LogError::Position { position }));
    log.trim(log.rotate().wait().expect("a majority runs")).wait().expect("a majority runs");
    let is_gone = |node, number| !nodes.shard(node).directory().join(log_path(NAME, number)).exists();
    until("the files are gone", || (1..=3).all(|node| (1..end.file).all(|number| is_gone(node, number))));
    for node in 1..=3 {
        let trash = fs::read_dir(nodes.root(node).join("shard-0000/.ringway/trash")).into_iter().flatten();
        let names = trash.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
        // A replica that lags may have a copy of the growing file instead, which has no log index.
        let mut sealed = names.filter(|name| name != "notes" && !name.starts_with("0000000000000000-"));
        assert_eq!(sealed.next(), None, "node {node}");
    }
    let next = open(&nodes.shard(2), options());
    assert_eq!(replay(&next, end), []);
    assert_eq!(block_on(next.replay(START).next(PATIENCE)), Err(LogError::Trimmed { first: end }));
    assert_eq!(append(&next, 0..1)[0].0.file, end.file);
}

#[test]
fn logs_of_one_shard_stay_apart_and_bad_input_is_refused() {
    let nodes = TestCluster::new(1);
    let shard = nodes.shard(1);
    let names = [NAME, "wal/a", "wal 2", "wal/ringlog-0", "журнал%s"];
    for (number, name) in (0..).zip(names) {
        let log = shard.open_log(name, options()).wait().expect("a path");
        append(&log, number..number + 1);
        log.rotate().wait().expect("it runs");
        append(&log, number..number + 1);
    }
    let log = open(&shard, options());
    log.trim(LogPosition::new(2, 0)).wait().expect("it runs");
    for (number, name) in (0..).zip(names).skip(1) {
        let found = replay(&shard.open_log(name, options()).wait().expect("a path"), START);
        assert!(found.iter().map(|(_, bytes)| bytes).eq([&record(number); 2]), "{name}");
    }
    for name in ["", "/wal", "wal/", "../wal", ".", ".ringway", "a\nb", &"a".repeat(256)] {
        let refused = shard.open_log(name, options()).wait();
        assert!(matches!(refused, Err(LogError::Name { .. })), "{name:?}: {refused:?}");
        let refused = block_on(shard.follow_log(name, START).next(PATIENCE));
        assert!(matches!(refused, Err(LogError::Name { .. })), "{name:?}: {refused:?}");
    }

    let largest = vec![7; Log::RECORD_BYTES_MAX];
    let bytes = largest.len() + 1;
    assert_eq!(log.append(&vec![7; bytes]).wait(), Err(LogError::TooLarge { bytes }));
    let appended = [Vec::new(), largest].map(|record| (log.append(&record).wait().expect("it fits"), record));
    let inside = LogPosition::new(2, appended[0].0.offset + 1);
    for _growing_and_sealed in 0..2 {
        assert!(read(&mut shard.follow_log(NAME, LogPosition::new(2, 0)), 3)[1..] == appended);
        assert_eq!(error_at(&shard, inside), LogError::Position { position: inside });
        log.rotate().wait().expect("it runs");
    }
    for position in [LogPosition::new(0, 0), LogPosition::new(2, u64::MAX)] {
        assert_eq!(error_at(&shard, position), LogError::Position { position });
    }
    let position = LogPosition::new(9, 0);
    assert_eq!(block_on(log.replay(position).next(PATIENCE)), Err(LogError::Position { position }));
    assert_eq!(nodes.engine(1).problems(), []);
    // An adapter once took sealed files of a log for the engine's, and registered trimmed ones again.
    let adapter = DirectoryAdapter::new(shard.directory(), SealRule::All, [log_path(NAME, 99)]);
    assert!(adapter.cut().expect("no file changes").changes.is_empty());
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_old_writer_gets_no_acknowledgement_in_its_file_in_a_later_one_or_in_a_trimmed_one() {
    let nodes = TestCluster::new(3);
    let old = open(&nodes.shard(1), options());
    let mut all = append(&old, 0..20);
    let new = open(&nodes.shard(2), options());
    let refused = old.trim(all[19].0).wait();
    assert!(matches!(refused, Err(LogError::NotWriter { .. })), "{refused:?}");
    assert!(replay(&new, START) == all);
    all.extend(append(&new, 20..30));
    let end = new.rotate().wait().expect("a majority runs");
    assert!(read(&mut nodes.shard(3).follow_log(NAME, START), 30) == all);
    let last = new.rotate().wait().and_then(|_| new.trim(end).wait()).map(|()| append(&new, 30..31));

    let refused = old.rotate().wait();
    assert!(matches!(refused, Err(LogError::NotWriter { .. })), "{refused:?}");
    let refused = old.append(b"late").wait();
    assert!(matches!(refused, Err(LogError::NotWriter { .. })), "{refused:?}");
    assert_eq!(growing(&nodes.shard(1)), [log_path(NAME, 2)]);
    let all = [last.expect("a majority runs"), append(&new, 31..32)].concat();
    assert!(replay(&open(&nodes.shard(1), options()), end) == all);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_files_are_rotated_and_sealed_although_every_reply_and_the_log_are_dropped() {
    let nodes = TestCluster::new(3);
    let (log, mut count) = (open(&nodes.shard(1), options().file_bytes(500)), 0);
    until("files are sealed", || {
        drop(log.append(&record(count)));
        count += 1;
        sealed(&nodes.shard(1)) >= 3
    });
    drop(log.append(&record(count)));
    drop(log);
    let found = read(&mut nodes.shard(2).follow_log(NAME, START), count as usize + 1);
    assert!(found.into_iter().map(|(_, bytes)| bytes).eq((0..=count).map(record)));
}

/// Leaves a file of the log as a writer does that is killed.
fn leave(shard: &Shard, number: u64, bytes: &[u8]) {
    let tail = shard.open_tail(log_path(NAME, number), TailOptions::default().within(PATIENCE)).wait();
    let tail = tail.expect("a majority runs");
    let file = File::options().append(true).open(shard.directory().join(tail.path()));
    file.and_then(|mut file| file.write_all(bytes)).expect("written");
    tail.advance(tail.start().offset + bytes.len() as u64);
    tail.wait_majority(PATIENCE).wait().expect("a majority runs");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_new_writer_goes_on_after_a_crash_at_each_step_of_a_rotation() {
    let nodes = TestCluster::new(3);
    let (crashed, shard) = (nodes.shard(1), nodes.shard(2));
    // The creation of the log has got no further than its anchor.
    leave(&crashed, 0, b"");
    let mut all = append(&open(&shard, options()), 0..3);
    assert_eq!(growing(&shard), [log_path(NAME, 1)]);

    // The next file is open, and the present one has not ended.
    leave(&crashed, 2, b"");
    let log = open(&shard, options());
    all.extend(append(&log, 3..4));
    assert_eq!((all[3].0.file, log.rotate().wait()), (1, Ok(LogPosition::new(2, 0))));
    all.extend(append(&log, 4..5));

    // Two files have ended and are not sealed. A paused node has created the anchor again.
    leave(&crashed, 2, &encode_log_end());
    leave(&crashed, 3, &encode_log_end());
    leave(&crashed, 4, b"");
    leave(&crashed, 0, b"");
    all.extend(append(&open(&shard, options()), 5..6));
    assert_eq!(all[5].0.file, 4);
    until("the ended files are sealed", || growing(&shard) == [log_path(NAME, 4)]);
    assert!(replay(&open(&nodes.shard(3), options()), START) == all);

    // No crash leaves records after a file without an end.
    leave(&crashed, 5, &encode_log_record(b"after a hole"));
    let damaged = LogError::Damaged { path: log_path(NAME, 4), offset: all[5].0.offset };
    assert_eq!(shard.open_log(NAME, options()).wait().err(), Some(damaged));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_appends_that_timed_out_keep_their_places_and_are_read_only_once_they_are_durable() {
    let mut nodes = TestCluster::new(3);
    let log = open(&nodes.shard(1), options().calls_within(Duration::from_millis(100)).file_bytes(100));
    let (mut reader, mut count) = (nodes.shard(1).follow_log(NAME, START), 0);
    let mut append_next = || {
        count += 1;
        log.append(&record(count - 1)).wait().inspect_err(|error| assert_eq!(*error, LogError::TimedOut))
    };
    nodes.stop(2);
    nodes.stop(3);
    (0..3).for_each(|_| assert!(append_next().is_err()));
    assert_eq!(block_on(reader.next(Duration::from_millis(100))), Err(LogError::TimedOut));
    nodes.open(2);
    until("an append in a later file is acknowledged", || append_next().is_ok_and(|at| at.file > 1));
    let found = read(&mut reader, count as usize);
    assert!(found.into_iter().map(|(_, bytes)| bytes).eq((0..count).map(record)));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_log_follows_the_writer_lease_over_tls() {
    let dir = tempfile::tempdir().expect("a directory");
    let folder = dir.path().to_str().expect("utf-8");
    succeeded(&run(&["certs", folder, "--node", "1", "--node", "2", "--node", "3"]));
    let pem = |name: &str| fs::read(dir.path().join(name)).expect("it was made");
    let mut nodes = TestCluster::unfounded(3, 1);
    for node in 1..=3 {
        let own = pem(&format!("node-{node}.pem"));
        let certificates = Certificates::from_pem(&pem("authority.pem"), &own, &own).expect("its own");
        nodes.open_as(node, |builder| builder.tls(TlsMode::Require, certificates));
    }
    nodes.found();
    let (engine, rule) = (nodes.engine(1), LeaseRule { mode: LeaseMode::Automatic, ..LeaseRule::default() });
    // A busy machine must not move the lease.
    let rule = LeaseRule { silence_millis: 30_000, ..rule };
    until("a new cluster takes leases", || {
        engine.admin().set_lease(LeaseKind::Writer, rule, PATIENCE).wait().is_ok()
    });
    let holder = || (1..=3).find(|node| nodes.engine(*node).primary_writer().is_some());
    let first = until_some("a node has the lease", holder);
    let (next, old) = (first % 3 + 1, open(&nodes.shard(first), options()));
    let why = TailError::NotHolder { holder: Some(NodeId(first as u64)) };
    until("another node is refused", || {
        let refused = nodes.shard(next).open_log(NAME, options().within(Duration::from_millis(100))).wait();
        refused.expect_err("it lacks the lease") == LogError::NotWriter { why: why.clone() }
    });

    // The standby has listed the files, and waits for the lease while the writer goes on to other files.
    let standby = nodes.shard(next).open_log(NAME, options());
    append(&old, 0..10);
    let from = old.rotate().wait().expect("it has the lease");
    old.trim(from).wait().expect("it has the lease");
    let mut all = append(&old, 10..20);
    let handed =
        engine.admin().hand_lease_over(LeaseKind::Writer, Some(NodeId(next as u64)), PATIENCE).wait();
    handed.expect("handed over");
    let new = standby.wait().expect("it has the lease");
    assert_eq!(growing(&nodes.shard(next)), [log_path(NAME, 2)]);
    assert!(matches!(old.append(b"late").wait(), Err(LogError::NotWriter { .. })));
    assert!(replay(&new, from) == all);
    all.extend(append(&new, 20..30));
    assert!(read(&mut nodes.shard(first).follow_log(NAME, from), 20) == all);
}

/// Regression test: the writer took appends after one that it had refused. An engine that awaited only the last reply
/// of a group lost a record unnoticed.
#[test]
fn no_record_is_acknowledged_after_a_refusal_that_its_caller_has_not_seen() {
    let nodes = TestCluster::new(1);
    let (log, too_large) = (open(&nodes.shard(1), options()), vec![0; Log::RECORD_BYTES_MAX + 1]);
    // These are more appends than a core's mailbox holds.
    let mut records = append(&log, 0..3000);
    let (refused, next) = (log.append(&too_large), log.append(b"after the hole"));
    assert_eq!(next.wait(), Err(LogError::Busy));
    assert_eq!(log.append(b"still after the hole").wait(), Err(LogError::Busy));
    assert!(matches!(refused.wait(), Err(LogError::TooLarge { .. })));
    records.extend(append(&log, 3000..3001));

    drop(log.append(&too_large));
    let error = log.append(b"after an unseen hole").wait().expect_err("the writer has ended");
    assert!(!error.is_retryable() && error.to_string().contains("open the log again"), "{error}");
    let log = open(&nodes.shard(1), options());
    assert_eq!(replay(&log, START), records);

    ringway::broken::set(Some(ringway::broken::Broken::RefusalsForgotten));
    drop(log.append(&too_large));
    ringway::broken::set(None);
    assert!(log.append(b"after the hole").wait().is_ok(), "without the mend, the record follows a hole");
}

/// Regression test: the appends beyond a limit were left out, and smaller ones after them were acknowledged.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_flood_of_appends_is_acknowledged_up_to_its_first_refusal_and_no_further() {
    let nodes = TestCluster::new(2);
    let log = open(&nodes.shard(1), options());
    nodes.cut_off(2);
    // So many appends wait in the file, and as many in the queue.
    let mut appends = Vec::from_iter((0..=2 * TAIL_APPENDS_MAX).map(|_| log.append(b"early")));
    nodes.heal();
    until("the first record is durable", || {
        block_on(nodes.shard(1).follow_log(NAME, START).next(PATIENCE)).is_ok()
    });
    appends.push(log.append(b"late"));
    let answers = Vec::from_iter(appends.into_iter().map(|append| append.wait()));
    let taken = answers.iter().take_while(|answer| answer.is_ok()).count();
    assert!(taken < answers.len() && answers[taken..].iter().all(|answer| *answer == Err(LogError::Busy)));
    append(&log, 0..1);
    assert_eq!(replay(&open(&nodes.shard(1), options()), START).len(), taken + 1);
}
