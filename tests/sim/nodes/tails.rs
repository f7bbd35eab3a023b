//! Fixed scenes with one growing file, for which this file has an engine, readers and checkers.

mod commits;
mod compared;
mod copies;
mod deleted;
mod fenced;
mod interrupted;
mod kept;
mod listed;
#[cfg(feature = "all-tests")]
mod long_comparisons;
mod owned;
mod reopened;
mod unlisted;
mod voters;
mod writers;

use std::collections::BTreeMap;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use ringway::{
    ChangeOptions, Durability, FollowError, Follower, Nanos, NewSegment, NodeId, Reply, Shard, ShardId, Tail,
    TailBytes, TailError, TailOptions, TailPlace,
};
use support::seeds::Seeds;

use crate::simulator::SimOptions;

use super::checks::Found;
use super::cluster::Cluster;
use super::host::{ROOT, Shape, poll, three};
use super::returning::empty;
use super::{millis, secs, seeds};

/// Size of the largest record in bytes.
pub(super) const RECORD_BYTES_MAX: usize = 3012;
const PATH: &str = "wal/1.log";
/// Time in which some engine can open the file after the last fault.
const OPENS_WITHIN: Nanos = secs(30);

fn file() -> String {
    file_at(PATH)
}

pub(super) fn file_at(path: &str) -> String {
    format!("{ROOT}/shard-0000/segments/{path}")
}

/// Returns the folder of the copies and their records.
pub(super) fn tails_folder() -> String {
    format!("{ROOT}/shard-0000/.ringway/tails")
}

fn founded(shape: Shape, seed: u64) -> Result<Cluster, Found> {
    let mut cluster = Cluster::new(seed, SimOptions::default(), shape);
    cluster.working = false;
    cluster.until(secs(20), |cluster| cluster.is_founded())?;
    Ok(cluster)
}

/// Returns a record: its number, its length, its content and a checksum.
pub(super) fn record(number: u32) -> Vec<u8> {
    let len = 1 + number.wrapping_mul(2_654_435_761) % 3000;
    let mut out = [number.to_le_bytes(), len.to_le_bytes()].concat();
    out.extend((0..len).map(|at| (at ^ number) as u8));
    let sum = out.iter().fold(7_u32, |sum, byte| sum.wrapping_mul(31) ^ u32::from(*byte));
    out.extend(sum.to_le_bytes());
    out
}

/// Returns the numbers of the whole records at the start of a log, and the end of the last one.
pub(super) fn whole(log: &[u8]) -> (Vec<u32>, usize) {
    let (mut numbers, mut at) = (Vec::new(), 0);
    while let Some(head) = log.get(at..at + 4) {
        let number = u32::from_le_bytes(head.try_into().expect("four bytes"));
        let expected = record(number);
        if log.get(at..at + expected.len()) != Some(&expected[..]) {
            break;
        }
        numbers.push(number);
        at += expected.len();
    }
    (numbers, at)
}

pub(super) type Reading = Pin<Box<dyn Future<Output = (Follower, Result<TailBytes, FollowError>)>>>;

/// Reader on one node. It keeps its place and what it has read over restarts of the node.
#[derive(Default)]
struct Reader {
    content: Vec<u8>,
    place: TailPlace,
    reading: Option<Reading>,
    is_at_end: bool,
    gaps: u64,
}

/// Engine that appends.
struct Appender {
    node: NodeId,
    tail: Tail,
    len: u64,
    /// Acknowledgements that are waited for, with the last record that each covers.
    waiting: Vec<(u32, Reply<usize, TailError>)>,
}

struct Tails {
    cluster: Cluster,
    opening: Option<(NodeId, Reply<Tail, TailError>)>,
    appender: Option<Appender>,
    readers: BTreeMap<NodeId, Reader>,
    next: u32,
    /// Number of the first record since the file was last deleted.
    first: u32,
    /// Records that were acknowledged, in their order.
    acknowledged: Vec<u32>,
    openings: u64,
    /// Whether engines open the file when no other one has it.
    may_open: bool,
}

pub(super) fn found(checker: &'static str, what: String) -> Found {
    Found { checker, what }
}

impl Tails {
    fn with_nodes(nodes: u64, seed: u64) -> Result<Self, Found> {
        Self::of_shape(Shape { nodes, ..three() }, seed)
    }

    fn of_shape(shape: Shape, seed: u64) -> Result<Self, Found> {
        let cluster = founded(shape, seed)?;
        let readers = cluster.nodes().into_iter().map(|node| (node, Reader::default())).collect();
        Ok(Self {
            cluster,
            opening: None,
            appender: None,
            readers,
            next: 1,
            first: 1,
            acknowledged: Vec::new(),
            openings: 0,
            may_open: true,
        })
    }

    /// Returns the handle of the shard on a node that runs.
    fn shard(&self, node: NodeId) -> Shard {
        self.cluster.host(node).engine().expect("the node runs").shard(ShardId(0)).expect("there is one")
    }

    fn majority(&self) -> u32 {
        self.cluster.shape.nodes as u32 / 2 + 1
    }

    /// Forgets the handles of processes that have ended.
    fn look_at_processes(&mut self) {
        let runs = |node: NodeId| self.cluster.host(node).engine().is_some();
        self.appender.take_if(|appender| !runs(appender.node));
        self.opening.take_if(|(node, _)| !runs(*node));
        for (node, reader) in &mut self.readers {
            let engine = self.cluster.host(*node).engine();
            let Some(engine) = engine else {
                reader.reading = None;
                continue;
            };
            if reader.reading.is_none() && !reader.is_at_end {
                let shard = engine.shard(ShardId(0)).expect("there is one");
                let mut follower = shard.follow_tail(PATH).from(reader.place);
                reader.reading = Some(Box::pin(async move {
                    let read = follower.next(millis(300)).await;
                    (follower, read)
                }));
            }
        }
    }

    fn read(&mut self) {
        for reader in self.readers.values_mut() {
            let Some(reading) = &mut reader.reading else { continue };
            let Poll::Ready((follower, read)) =
                reading.as_mut().poll(&mut Context::from_waker(Waker::noop()))
            else {
                continue;
            };
            reader.reading = None;
            match read {
                Ok(found) => {
                    reader.content.extend_from_slice(&found.bytes);
                    reader.is_at_end = found.is_end;
                }
                Err(FollowError::Gap { from }) => {
                    reader.content.truncate(usize::try_from(from.offset).expect("small"));
                    reader.gaps += 1;
                }
                Err(_) => continue,
            }
            reader.place = follower.place();
        }
    }

    /// Lets a node's engine open the file.
    fn open(&mut self, node: NodeId) {
        let Some(engine) = self.cluster.host(node).engine() else { return };
        let shard = engine.shard(ShardId(0)).expect("there is one");
        let options = TailOptions::default().within(secs(3));
        self.opening = Some((node, shard.open_tail(PATH, options)));
    }

    /// Reads the log as an engine does at its start, and cuts a torn end off.
    fn opened(&mut self, node: NodeId, tail: Tail) -> Result<(), Found> {
        let log = self.cluster.sim.host(node).disk.file(&file()).expect("the tail's file");
        let (numbers, end) = whole(&log);
        let start = tail.start().offset as usize;
        if end < start {
            return Err(found("whole_records", format!("{node}: records to {end}, the tail to {start}")));
        }
        self.has_acknowledged(&numbers, node)?;
        if end < log.len() {
            self.cluster.sim.host(node).disk.cut(&file(), end as u64);
        }
        tail.advance(end as u64);
        let (len, waiting) = (end as u64, Vec::new());
        self.appender = Some(Appender { node, tail, len, waiting });
        self.openings += 1;
        Ok(())
    }

    /// Checks that a log has every acknowledged record once and in order.
    fn has_acknowledged(&self, numbers: &[u32], node: NodeId) -> Result<(), Found> {
        let mut rest = numbers.iter();
        let lost = self.acknowledged.iter().find(|number| !rest.any(|other| other == *number));
        if let Some(lost) = lost {
            let (has, all) = (numbers.len(), self.acknowledged.len());
            let what = format!("{node} lacks record {lost}; it has {has}, and {all} are acknowledged");
            return Err(found("acknowledged_records", what));
        }
        if numbers.first().is_some_and(|number| *number < self.first) {
            return Err(found("deleted_records", format!("{node} has records of a deleted file")));
        }
        if !numbers.is_sorted_by(|one, next| one < next) {
            return Err(found("one_order", format!("{node} has records twice or in another order")));
        }
        Ok(())
    }

    fn append(&mut self) {
        let (majority, draw) = (self.majority(), self.cluster.sim.draw(20));
        let Some(appender) = &mut self.appender else { return };
        let bytes = record(self.next);
        self.cluster.sim.host(appender.node).disk.append(&file(), &bytes);
        appender.len += bytes.len() as u64;
        appender.tail.advance(appender.len);
        if draw < 5 && appender.waiting.len() < 4 {
            let reply = appender.tail.wait_durable(majority, secs(2));
            appender.waiting.push((self.next, reply));
        }
        self.next += 1;
    }

    /// Takes acknowledgements. All records before an acknowledged one are acknowledged with it.
    fn hear(&mut self) {
        let Some(appender) = &mut self.appender else { return };
        let mut latest = None;
        for (number, mut reply) in std::mem::take(&mut appender.waiting) {
            match poll(&mut reply) {
                None => appender.waiting.push((number, reply)),
                Some(Ok(_)) => latest = latest.max(Some(number)),
                Some(Err(_)) => {}
            }
        }
        let Some(last) = latest else { return };
        let log = self.cluster.sim.host(appender.node).disk.file(&file()).expect("the tail's file");
        let (numbers, _) = whole(&log);
        let numbers: Vec<u32> = numbers.into_iter().filter(|number| *number <= last).collect();
        if numbers.len() > self.acknowledged.len() {
            self.acknowledged = numbers;
        }
    }

    fn work(&mut self, length: Nanos) -> Result<(), Found> {
        let end = self.cluster.sim.now().plus(length);
        while self.cluster.sim.now() < end {
            self.look_at_processes();
            if self.cluster.sim.draw(3) > 0 {
                self.append();
            }
            self.cluster.go_on(millis(4))?;
            self.look_at_processes();
            self.hear();
            self.read();
            if let Some((node, mut reply)) = self.opening.take() {
                match poll(&mut reply) {
                    None => self.opening = Some((node, reply)),
                    Some(Ok(tail)) => self.opened(node, tail)?,
                    Some(Err(_)) => {}
                }
            }
            if self.appender.is_none() && self.opening.is_none() && self.may_open {
                let nodes = self.cluster.nodes();
                let node = nodes[self.cluster.sim.draw(nodes.len() as u64) as usize];
                self.open(node);
            }
        }
        Ok(())
    }

    /// Seals the file once all nodes are back, and compares what every node and every reader has.
    fn end(mut self, seed: u64) -> Result<(), Found> {
        let end = self.cluster.sim.now().plus(OPENS_WITHIN);
        let sealed = loop {
            if self.cluster.sim.now() > end {
                return Err(found("opens", "no engine could seal the file".to_owned()));
            }
            self.work(millis(200))?;
            let Some(appender) = &self.appender else { continue };
            let options = ChangeOptions::durable(Durability::Committed).within(secs(5));
            let mut reply = appender.tail.seal(NewSegment::at(PATH), options);
            let node = appender.node;
            let mut answer = None;
            self.cluster.until(secs(8), |_| {
                answer = poll(&mut reply);
                answer.is_some()
            })?;
            if matches!(answer, Some(Ok(_))) {
                break node;
            }
            self.appender = None;
        };
        self.appender = None;
        let log = self.cluster.sim.host(sealed).disk.file(&file()).expect("the sealed file");
        let (numbers, end) = whole(&log);
        if end != log.len() {
            return Err(found("whole_records", format!("{end} of {} bytes are records", log.len())));
        }
        self.has_acknowledged(&numbers, sealed)?;
        let nodes = self.cluster.nodes();
        let landed = self.cluster.until(secs(60), |cluster| {
            nodes.iter().all(|node| cluster.sim.host(*node).disk.file(&file()).as_ref() == Some(&log))
        })?;
        if !landed {
            return Err(found("one_content", "some node has other bytes under the sealed name".to_owned()));
        }
        for _ in 0..2000 {
            self.look_at_processes();
            self.cluster.go_on(millis(10))?;
            self.read();
            if self.readers.values().all(|reader| reader.is_at_end) {
                break;
            }
        }
        for (node, reader) in &self.readers {
            if !reader.is_at_end || reader.content != log {
                let (has, place) = (reader.content.len(), reader.place);
                let what = format!("the reader on {node} has {has} of {} bytes, at {place}", log.len());
                return Err(found("readers", what));
            }
        }
        let gaps: u64 = self.readers.values().map(|reader| reader.gaps).sum();
        let (records, acknowledged) = (numbers.len(), self.acknowledged.len());
        eprintln!(
            "{seed}: {records} records, {acknowledged} acknowledged, {} openings, {gaps} gaps",
            self.openings
        );
        Ok(())
    }
}

/// Lets the writer and one replica have acknowledged records that the third node lacks. Then the replica loses its
/// disk, and nobody writes. If that node voted again without the records, the third one could begin without them.
///
/// The promise of the emptied node once counted, because its former incarnation was still a voter.
fn a_copy_is_lost(seed: u64) -> Result<(), Found> {
    let mut tails = Tails::with_nodes(3, seed)?;
    while tails.acknowledged.is_empty() {
        tails.work(millis(100))?;
    }
    let writer = tails.appender.as_ref().expect("somebody appends").node;
    let others: Vec<NodeId> = tails.cluster.nodes().into_iter().filter(|node| *node != writer).collect();
    let [lost, late] = others[..] else { panic!("three nodes") };
    tails.cluster.sim.partition(&[late], &[writer, lost]);
    tails.work(secs(1))?;
    tails.may_open = false;
    tails.cluster.kill(writer, millis(200));
    tails.work(millis(300))?;
    tails.cluster.sim.heal();
    empty(&mut tails.cluster, lost);
    tails.work(secs(20))?;
    tails.cluster.power_cut(writer, secs(8));
    tails.open(late);
    tails.work(secs(7))?;
    tails.may_open = true;
    tails.end(seed)
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_lost_its_disk_votes_when_acknowledged_records_are_safe_without_it() {
    seeds::campaign(Seeds::one_of(1..=12), a_copy_is_lost);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_replica_that_does_not_answer_slows_no_append() {
    seeds::campaign(Seeds::one_of(1..=6), |seed| {
        let mut tails = Tails::with_nodes(if seed.is_multiple_of(3) { 5 } else { 3 }, seed)?;
        while tails.acknowledged.is_empty() {
            tails.work(millis(100))?;
        }
        let writer = tails.appender.as_ref().expect("somebody appends").node;
        let slow = tails.cluster.nodes().into_iter().find(|node| *node != writer).expect("there are others");
        let before = tails.acknowledged.len();
        tails.cluster.sim.pause(slow, secs(4));
        tails.work(secs(3))?;
        // An engine here appends 167 records in a second.
        let during = tails.acknowledged.len() - before;
        assert!(during > 300, "seed {seed}: {during} records in 3 s");
        tails.end(seed)
    });
}
