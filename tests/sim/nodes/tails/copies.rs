//! Copies of a growing file after a failure at a chosen moment.

use ringway::broken::Broken;
use ringway::{Nanos, NodeId, ShardId, Tail};
use support::seeds::Seeds;

use crate::nodes::broken::{found_by, with};
use crate::nodes::checks::Found;
use crate::nodes::host::ROOT;
use crate::nodes::{millis, secs, seeds};
use crate::simulator::Loss;

use super::{PATH, Tails, file, found};

/// Time between two looks at a disk. It is shorter than a flush.
const GLANCE: Nanos = Nanos(20_000);

impl Tails {
    /// Founds three nodes. Returns the writer and the replicas once a record is acknowledged.
    pub(super) fn written(seed: u64) -> Result<(Self, [NodeId; 3]), Found> {
        let mut tails = Self::with_nodes(3, seed)?;
        while tails.acknowledged.is_empty() {
            tails.work(millis(100))?;
        }
        tails.may_open = false;
        let writer = tails.appender.as_ref().expect("somebody appends").node;
        let mut nodes = tails.cluster.nodes();
        nodes.sort_by_key(|node| *node != writer);
        Ok((tails, nodes.try_into().expect("three nodes")))
    }

    /// Lets a node open the file, and tries again until it has.
    pub(super) fn opened_by(&mut self, node: NodeId) -> Result<Tail, Found> {
        for _ in 0..10 {
            self.open(node);
            let (_, reply) = self.opening.take().expect("the node runs");
            if let Ok(tail) = self.cluster.answer_of(reply)? {
                return Ok(tail);
            }
        }
        Err(found("opens", format!("{node} cannot open the file")))
    }

    /// Runs until a node's disk has a copy or an engine's file whose content passes the test.
    fn watch(&mut self, node: NodeId, test: impl Fn(&[u8]) -> bool) -> Result<(), Found> {
        let end = self.cluster.sim.now().plus(secs(3));
        while self.cluster.sim.now() < end {
            self.cluster.sim.run_for(GLANCE);
            let host = self.cluster.sim.host(node);
            let paths = host.disk.paths(&format!("{ROOT}/shard-0000"));
            let mut named = paths.iter().filter(|path| path.ends_with(".data") || path.ends_with(PATH));
            if named.any(|path| host.disk.file(path).is_some_and(|content| test(&content))) {
                return Ok(());
            }
        }
        Err(found("scene", format!("{node} has no such file")))
    }
}

/// Cuts the power of all nodes right after an acknowledgement. The writer stays away.
fn all_lose_their_power(seed: u64) -> Result<(), Found> {
    let (mut tails, [writer, one, other]) = Tails::written(seed)?;
    for _ in 0..1 + seed % 7 {
        tails.append();
        let appender = tails.appender.as_mut().expect("somebody appends");
        appender.waiting.clear();
        let reply = appender.tail.wait_durable(3, secs(2));
        assert_eq!(tails.cluster.answer_of(reply)?, Ok(3));
    }
    let log = tails.cluster.sim.host(writer).disk.file(&file()).expect("the tail's file");
    tails.acknowledged = super::whole(&log).0;
    tails.cluster.power_cut_with(writer, Loss::All, secs(20));
    tails.cluster.power_cut_with(one, Loss::All, millis(100));
    tails.cluster.power_cut_with(other, Loss::All, millis(100));
    tails.work(secs(3))?;
    let tail = tails.opened_by(one)?;
    tails.opened(one, tail)
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_acknowledged_records_that_only_the_records_of_replicas_have_outlive_a_power_cut() {
    seeds::campaign(Seeds::two_of(1..=8), all_lose_their_power);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checker_finds_a_start_that_forgets_the_bytes_of_a_record() {
    found_by("whole_records", Broken::TailBytesForgotten, 1, all_lose_their_power);
}

/// The writer ended while its first append was on its way. The next writer kept the part that its copy had, because it
/// took that for bytes of its own engine.
#[test]
fn a_new_writer_does_not_begin_with_a_part_of_the_first_append() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let mut tails = Tails::with_nodes(3, seed)?;
        let (writer, next) = (NodeId(1), NodeId(2));
        let tail = tails.opened_by(writer)?;
        tails.cluster.go_on(millis(100))?;
        tails.cluster.sim.host(writer).disk.append(&file(), &vec![7; 6 << 20]);
        tail.advance(6 << 20);
        tails.watch(next, |content| content.starts_with(&[7; 100]))?;
        tails.cluster.power_cut(writer, secs(60));
        assert_eq!(tails.opened_by(next)?.start().offset, 0);
        assert_eq!(tails.cluster.sim.host(next).disk.file(&file()).map(|log| log.len()), Some(0));
        Ok(())
    });
}

/// A node that took a file over wrote the later writer's bytes over its own, and changed its record afterwards. After a
/// crash in between, its readers got these bytes at the places of the earlier writer.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_crash_while_a_copy_is_completed_gives_no_reader_bytes_under_another_epoch() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let (mut tails, [first, second, third]) = Tails::written(seed)?;
        tails.cluster.sim.partition(&[first], &[second, third]);
        tails.work(millis(100))?;
        let appender = tails.appender.take().expect("somebody appends");
        let alone = appender.tail.wait_durable(1, secs(2));
        assert_eq!(tails.cluster.answer_of(alone)?, Ok(1));
        let old = tails.cluster.sim.host(first).disk.file(&file()).expect("the tail's file");
        let tail = tails.opened_by(second)?;
        tails.opened(second, tail)?;
        tails.work(millis(300))?;
        // Without a writer, the first node does not become a replica.
        tails.appender = None;
        tails.cluster.go_on(millis(100))?;
        tails.cluster.sim.heal();
        tails.cluster.go_on(secs(3))?;
        tails.open(first);
        let new = tails.cluster.sim.host(second).disk.file(&file()).expect("the tail's file");
        tails.watch(first, |content| content.starts_with(&new))?;
        tails.cluster.power_cut_with(first, Loss::Nothing, millis(100));
        tails.cluster.go_on(secs(2))?;
        let engine = tails.cluster.host(first).engine().expect("it runs again");
        let mut reader = engine.shard(ShardId(0)).expect("there is one").follow_tail(PATH);
        let read = tails.cluster.answer_of(reader.next(millis(100)))?.expect("it is readable");
        assert!(!read.bytes.is_empty() && old.starts_with(&read.bytes), "other bytes up to {}", read.place);
        let _tail = tails.opened_by(first)?;
        assert!(
            tails.cluster.sim.host(first).disk.file(&file()) == Some(new),
            "it has the later writer's file"
        );
        Ok(())
    });
}

/// A node without a copy fetched the bytes into the engine's file. Their source failed, and the engine got the part.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_new_writer_does_not_begin_with_a_part_of_what_it_fetched() {
    let scene = |seed| {
        let mut tails = Tails::with_nodes(3, seed)?;
        let (writer, next) = (NodeId(1), NodeId(2));
        tails.cluster.go_on(secs(2))?;
        tails.cluster.sim.partition(&[next], &[writer, NodeId(3)]);
        let tail = tails.opened_by(writer)?;
        tails.cluster.sim.partition(&[writer], &[next, NodeId(3)]);
        tails.cluster.sim.host(writer).disk.append(&file(), &vec![7; 6 << 20]);
        tail.advance(6 << 20);
        assert_eq!(tails.cluster.answer_of(tail.wait_durable(1, secs(2)))?, Ok(1));
        tails.cluster.kill(writer, millis(100));
        drop(tail);
        tails.cluster.go_on(secs(6))?;
        tails.cluster.sim.heal();
        tails.cluster.go_on(secs(5))?;
        tails.open(next);
        tails.watch(next, |content| content.starts_with(&[7; 100]))?;
        tails.cluster.power_cut(writer, secs(60));
        let (_, opening) = tails.opening.take().expect("the node runs");
        drop(tails.cluster.answer_of(opening)?);
        assert_eq!(tails.opened_by(next)?.start().offset, 0);
        assert_eq!(tails.cluster.sim.host(next).disk.file(&file()).map(|log| log.len()), Some(0));
        Ok(())
    };
    // A completion would give the node its copy before it opens the file.
    seeds::campaign(Seeds::one_of(1..=2), |seed| with(Broken::TailUncompleted, || scene(seed)));
}
