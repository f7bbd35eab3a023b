//! Growing files on real nodes in one process: an engine appends to a file, and the other nodes have it as it grows.

mod calls;
mod follow;
mod kept;
mod members;
mod neighbours;

use std::fs::{self, File};
use std::io::Write;
use std::time::Duration;

use ringway::admin::duties::{Duty, LeaseKind, LeaseMode, LeaseRule, PlanChange};
use ringway::testing::TestCluster;
use ringway::{
    Durability, FollowError, Follower, NewSegment, NodeId, Shard, ShardId, Tail, TailError, TailOptions,
    block_on,
};

use crate::nodes::{fetched, patient};
use support::wait::{PATIENCE, until, until_some};

const PATH: &str = "wal/000001.log";

/// Engine that appends records of 4 to 2,003 bytes, each with its number.
struct Log {
    tail: Tail,
    file: File,
    len: u64,
    next: u32,
}

fn record(number: u32) -> Vec<u8> {
    let mut record = number.to_le_bytes().to_vec();
    record.resize(4 + number as usize * 7919 % 2000, number as u8);
    record
}

impl Log {
    fn open(shard: &Shard, next: u32) -> Self {
        let tail = shard.open_tail(PATH, TailOptions::default().within(PATIENCE)).wait().expect("a quorum");
        let path = shard.directory().join(PATH);
        let file = File::options().append(true).open(path).expect("the tail's file");
        let len = file.metadata().expect("there").len();
        tail.advance(len);
        Self { tail, file, len, next }
    }

    fn append(&mut self, count: u32) {
        for _ in 0..count {
            let record = record(self.next);
            self.file.write_all(&record).expect("written");
            (self.len, self.next) = (self.len + record.len() as u64, self.next + 1);
            self.tail.advance(self.len);
        }
    }

    fn durable(&self, replicas: u32) {
        let durable = self.tail.wait_durable(replicas, PATIENCE).wait().expect("they run");
        assert!(durable >= replicas as usize, "{durable}");
    }
}

/// Reads until `len` bytes are there.
fn read_to(follower: &mut Follower, content: &mut Vec<u8>, len: u64) {
    until("the reader has all bytes", || {
        let found = block_on(follower.next(Duration::from_millis(100))).expect("no gap");
        content.extend(found.bytes);
        content.len() as u64 >= len
    });
}

fn records(numbers: std::ops::Range<u32>) -> Vec<u8> {
    numbers.flat_map(record).collect()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_growing_file_is_on_every_replica_and_sealing_it_moves_no_bytes() {
    let nodes = TestCluster::new(3);
    let shard = nodes.shard(1);
    let mut log = Log::open(&shard, 0);
    let mut readers = [1, 2, 3].map(|node| (nodes.shard(node).follow_tail(PATH), Vec::new()));
    log.append(1500);
    log.durable(3);
    for (reader, content) in &mut readers {
        read_to(reader, content, log.len);
        assert!(*content == records(0..1500));
    }
    log.append(10);
    let before = [2, 3].map(|node| fetched(&nodes, node));
    let sealed = log.tail.seal(NewSegment::at(PATH), patient(Durability::Landed(3))).wait();
    let sealed = sealed.expect("registered");
    assert_eq!((sealed.landed, sealed.reached), (3, true));
    assert_eq!([2, 3].map(|node| fetched(&nodes, node)), before, "sealing moved bytes");
    for (at, (mut reader, mut content)) in (1..).zip(readers) {
        assert!(fs::read(nodes.shard(at).directory().join(PATH)).expect("landed") == records(0..1510));
        read_to(&mut reader, &mut content, log.len);
        assert!(content == records(0..1510), "node {at}: from the tail into the segment");
        assert!(block_on(reader.next(Duration::ZERO)).expect("here").is_end);
    }
    let again = shard.open_tail(PATH, TailOptions::default()).wait();
    assert_eq!(again.err(), Some(TailError::Registered));
    // The refused opening once left an empty file behind, on which later readers waited for ever.
    let (mut reader, mut content) = (shard.follow_tail(PATH), Vec::new());
    read_to(&mut reader, &mut content, log.len);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_readers_and_writers_go_on_after_restarts_and_a_new_writer_has_every_durable_record() {
    let mut nodes = TestCluster::new(3);
    let mut log = Log::open(&nodes.shard(1), 0);
    log.append(100);
    log.durable(2);
    let (mut reader, mut content) = (nodes.shard(2).follow_tail(PATH).named("query"), Vec::new());
    read_to(&mut reader, &mut content, log.len);
    let place = reader.place();

    nodes.stop(3);
    log.append(100);
    log.durable(2);
    nodes.open(3);
    log.append(1);
    log.durable(3);

    // The reader's node restarts, and the reader goes on at its place.
    nodes.stop(2);
    nodes.open(2);
    let mut reader = nodes.shard(2).follow_tail(PATH).from(place);
    read_to(&mut reader, &mut content, log.len);
    assert!(content == records(0..201));

    // Another node takes over. The old writer is refused, and the new one has every record.
    let mut second = Log::open(&nodes.shard(3), 201);
    assert_eq!(second.len, log.len);
    assert!(fs::read(nodes.shard(3).directory().join(PATH)).expect("there") == records(0..201));
    log.append(1);
    let refused = log.tail.wait_durable(2, PATIENCE).wait();
    assert!(matches!(refused, Err(TailError::Superseded { .. })), "{refused:?}");
    second.append(50);
    second.durable(3);
    read_to(&mut reader, &mut content, second.len);
    assert!(content == records(0..251));

    // An engine that cuts its file tells the readers from where to go on.
    let kept = records(0..240).len() as u64;
    second.file.set_len(kept).expect("cut");
    second.tail.cut(kept).wait().expect("it writes");
    (second.len, second.next) = (kept, 1000);
    second.append(5);
    second.durable(3);
    let gap = block_on(reader.next(PATIENCE));
    let Err(FollowError::Gap { from }) = gap else { panic!("{gap:?}") };
    assert_eq!(from.offset, kept);
    content.truncate(kept as usize);
    read_to(&mut reader, &mut content, second.len);
    assert!(content == [records(0..240), records(1000..1005)].concat());

    let tails = nodes.shard(3).admin().tails().wait().expect("it runs");
    assert!(tails.tails[0].is_writer && tails.tails[0].replicas.len() == 3, "{tails:?}");
    second.tail.seal(NewSegment::at(PATH), patient(Durability::Committed)).wait().expect("registered");
    until("the segment is on all nodes", || {
        (1..=3).all(|node| {
            let shard = nodes.engine(node).shard(ShardId(0)).expect("there is one");
            fs::read(shard.directory().join(PATH)).is_ok_and(|found| found == content)
        })
    });
    until("no tail is left", || {
        (1..=3).all(|node| nodes.shard(node).admin().tails().wait().expect("it runs").tails.is_empty())
    });
}

#[test]
fn a_writer_ends_with_its_lease_and_with_the_duty_of_its_node() {
    let nodes = TestCluster::new(3);
    let rule = |mode| LeaseRule { mode, ..LeaseRule::default() };
    let engine = nodes.engine(1);
    engine
        .admin()
        .set_lease(LeaseKind::Writer, rule(LeaseMode::Automatic), PATIENCE)
        .wait()
        .expect("committed");
    let holder = || (1..=3).find(|node| nodes.engine(*node).primary_writer().is_some());
    let first = until_some("a node has the lease", holder);
    let next = first % 3 + 1;
    let mut log = Log::open(&nodes.shard(first), 0);
    log.append(10);
    log.durable(2);
    let refused = || {
        nodes
            .shard(next)
            .open_tail(PATH, TailOptions::default().within(Duration::ZERO))
            .wait()
            .expect_err("it lacks the lease")
    };
    until("the next node knows the holder", || {
        refused() == TailError::NotHolder { holder: Some(NodeId(first as u64)) }
    });

    let handed =
        engine.admin().hand_lease_over(LeaseKind::Writer, Some(NodeId(next as u64)), PATIENCE).wait();
    handed.expect("handed over");
    let ended = |log: &Log| log.tail.wait_durable(2, Duration::from_millis(10)).wait().err();
    until("the writer has ended", || matches!(ended(&log), Some(TailError::NotHolder { .. })));
    let mut log = Log::open(&nodes.shard(next), 10);
    log.append(10);
    log.durable(2);

    engine.admin().set_lease(LeaseKind::Writer, rule(LeaseMode::Off), PATIENCE).wait().expect("committed");
    let change = PlanChange::Duty(Duty::Reader);
    engine.admin().plan_member(NodeId(next as u64), change, PATIENCE).wait().expect("committed");
    let is_over = |log: &Log| ended(log) == Some(TailError::Duty { duty: Duty::Reader });
    until("the writer has ended with its duty", || is_over(&log));
}
