//! Rot in the files of a log: it is repaired from a sound copy, and never spread, sealed in, or taken for the end.

use std::fs::{self, File};
use std::path::PathBuf;

use ringway::growing_rules::{encode_log_record, log_path};
use ringway::status::ProblemKind;
use ringway::testing::TestCluster;
use ringway::{LogError, LogPosition, Shard, block_on};

use super::{NAME, START, append, open, options, read, record, replay};
use support::binary::overwrite;
use support::wait::{PATIENCE, until, until_some};

/// Returns the file of a node that has a sound record, and the offset of that record.
fn find(shard: &Shard, number: u32) -> Option<(PathBuf, u64)> {
    let (wanted, directory) = (encode_log_record(&record(number)), shard.directory());
    let folders = [directory.join(NAME), directory.with_file_name(".ringway").join("tails")];
    let paths = folders.into_iter().filter_map(|folder| fs::read_dir(folder).ok()).flatten();
    let paths = paths.filter_map(|entry| Some(entry.ok()?.path()));
    paths.filter(|path| path.extension().is_none_or(|extension| extension == "data")).find_map(|path| {
        let at = fs::read(&path).ok()?.windows(wanted.len()).position(|bytes| bytes == wanted)?;
        Some((path, at as u64))
    })
}

/// Changes a byte of a record on one node. The time of the file stays, as it does with rot.
fn rot(shard: &Shard, number: u32, byte: u64) {
    let (path, at) = until_some("the node has the record", || find(shard, number));
    overwrite(&path, at + byte, &[0xff]);
    File::open(path).and_then(|file| file.sync_all()).expect("flushed");
    assert_eq!(find(shard, number), None);
}

fn follow(shard: &Shard, all: &[(LogPosition, Vec<u8>)]) {
    assert!(read(&mut shard.follow_log(NAME, START), all.len()) == *all);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_reader_a_new_writer_and_a_seal_repair_their_copies() {
    let nodes = TestCluster::new(3);
    let [one, two, three] = [1, 2, 3].map(|node| nodes.shard(node));
    let mut all = append(&open(&one, options()), 0..40);
    // Each node has other damage, so each is a source too. The last record gets a length beyond the end of the file.
    for (shard, number, byte) in
        [(&three, 5, 15), (&three, 39, 1), (&two, 39, 1), (&two, 0, 0), (&one, 7, 15)]
    {
        follow(shard, &all[..1]);
        rot(shard, number, byte);
    }
    follow(&three, &all);
    assert!(find(&three, 5).is_some() && find(&three, 39).is_some());
    let log = open(&two, options());
    assert!(find(&two, 0).is_some() && find(&two, 39).is_some());
    assert!(replay(&log, START) == all);

    all.extend(append(&log, 40..50));
    rot(&two, 45, 15);
    log.rotate().wait().expect("a majority runs");
    let sound: Vec<u8> = all.iter().flat_map(|(_, record)| encode_log_record(record)).collect();
    let path = |shard: &Shard| shard.directory().join(log_path(NAME, 1));
    until("the segment is on all nodes", || [&one, &two, &three].iter().all(|shard| path(shard).exists()));
    assert!(fs::read(path(&three)).expect("landed").starts_with(&sound), "rot is sealed in");

    rot(&two, 20, 15);
    for shard in [&one, &two, &three] {
        follow(shard, &all);
        assert!(fs::read(path(shard)).expect("landed").starts_with(&sound));
    }
}

#[test]
fn a_writer_repairs_its_backlog_before_a_replica_gets_it() {
    let mut nodes = TestCluster::new(3);
    let log = open(&nodes.shard(1), options());
    nodes.stop(3);
    append(&log, 0..30);
    rot(&nodes.shard(1), 10, 15);
    nodes.open(3);
    until("the replica has the backlog", || find(&nodes.shard(3), 29).is_some());
    assert!(find(&nodes.shard(3), 10).is_some() && find(&nodes.shard(1), 10).is_some());
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_error_and_a_problem_name_the_place_that_is_damaged_in_every_copy() {
    let nodes = TestCluster::new(3);
    let log = open(&nodes.shard(1), options());
    let sealed = append(&log, 0..10);
    let from = log.rotate().wait().expect("a majority runs");
    let growing = append(&log, 10..20);
    for shard in [1, 2, 3].map(|node| nodes.shard(node)) {
        follow(&shard, &[&sealed[..], &growing].concat());
        until("the segment is here", || shard.directory().join(log_path(NAME, 1)).exists());
        rot(&shard, 0, 15);
        rot(&shard, 19, 15);
    }
    let damaged = |number, offset| LogError::Damaged { path: log_path(NAME, number), offset };
    let mut reader = nodes.shard(3).follow_log(NAME, from);
    assert!(read(&mut reader, 9) == growing[..9]);
    assert_eq!(block_on(reader.next(PATIENCE)), Err(damaged(2, growing[8].0.offset)));
    let refused = nodes.shard(2).open_log(NAME, options()).wait();
    assert_eq!(refused.err(), Some(damaged(2, growing[8].0.offset)));
    assert_eq!(block_on(nodes.shard(3).follow_log(NAME, START).next(PATIENCE)), Err(damaged(1, 0)));

    let offset = format!("offset {}", growing[8].0.offset);
    until("problems name both files", || {
        let problems = nodes.engine(3).problems();
        let at = |number| problems.iter().find(|problem| problem.path == Some(log_path(NAME, number)));
        let is_named =
            at(2).is_some_and(|at| at.kind == ProblemKind::FileDamaged && at.message.contains(&offset));
        is_named && at(1).is_some()
    });
}
