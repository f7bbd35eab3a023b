//! Backups of a log that rotates and is trimmed meanwhile.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use ringway::admin::backup::{Backups, RestoreOptions};
use ringway::testing::TestCluster;
use ringway::{Log, LogError, LogOptions, LogPosition, block_on};

use super::{cluster_with, keep, open, scratch};
use support::wait::{PATIENCE, SetOnDrop, until};

fn opened(nodes: &TestCluster, node: usize) -> Log {
    let options = LogOptions::default().within(PATIENCE).calls_within(PATIENCE);
    nodes.shard(node).open_log("wal", options).wait().expect("a majority runs")
}

/// Returns the numbers in the records that the log still has.
fn numbers(log: &Log) -> Vec<u64> {
    let mut reader = match block_on(log.replay(LogPosition::START).next(PATIENCE)) {
        Err(LogError::Trimmed { first, .. }) => log.replay(first),
        Ok(_) | Err(_) => log.replay(LogPosition::START),
    };
    let records = std::iter::from_fn(|| block_on(reader.next(PATIENCE)).expect("it is readable"));
    records.map(|record| u64::from_le_bytes(record.bytes.try_into().expect("a number"))).collect()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_restored_log_has_no_hole_and_every_record_from_before_the_backup() {
    let (nodes, acknowledged, is_over) = (TestCluster::new(3), AtomicU64::new(0), AtomicBool::new(false));
    let log = opened(&nodes, 1);
    let backups: Vec<_> = thread::scope(|scope| {
        scope.spawn(|| {
            let mut starts = vec![LogPosition::START; 2];
            for number in (1_u64..).take_while(|_| !is_over.load(Ordering::SeqCst)) {
                log.append(&number.to_le_bytes()).wait().expect("a majority runs");
                acknowledged.store(number, Ordering::SeqCst);
                if number % 3 == 0 {
                    starts.push(log.rotate().wait().expect("rotated"));
                    log.trim(starts.remove(0)).wait().expect("trimmed");
                }
            }
        });
        // Stops the writer, also if the test fails.
        let _stop = SetOnDrop(&is_over);
        let back_up = |round: u64| {
            until("the log has gone on", || acknowledged.load(Ordering::SeqCst) > 7 * round);
            let (dir, before) = (scratch(), acknowledged.load(Ordering::SeqCst));
            let made = Backups::create(dir.path(), nodes.engine(1 + round as usize % 3), &keep(1));
            made.expect("a complete backup");
            (dir, before)
        };
        (0..4).map(back_up).collect()
    });
    drop((log, nodes));
    for (dir, before) in backups {
        let new = cluster_with(&[]);
        open(dir.path()).restore(new.engine(1), &RestoreOptions::default()).expect("restored");
        let log = opened(&new, 1);
        let found = numbers(&log);
        assert!(found.is_sorted_by(|one, next| one + 1 == *next), "{found:?}");
        assert!(found.last() >= Some(&before), "{found:?} ends before {before}");
        log.append(&0_u64.to_le_bytes()).wait().expect("it goes on");
        assert_eq!(numbers(&opened(&new, 1)), [found, vec![0]].concat());
    }
}
