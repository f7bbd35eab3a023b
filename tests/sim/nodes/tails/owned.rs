//! A growing file that Ringway owns. Its appends are durable in redo logs, while nodes lose their power at any instant.
//! Durable readers on every node get each acknowledged record, and never a byte that is taken back.

use std::collections::BTreeMap;

use ringway::admin::members::PlacementChange;
use ringway::broken::Broken;
use ringway::uring::Errno;
use ringway::{
    ChangeOptions, FollowError, LogOptions, Nanos, NewSegment, NodeId, Reply, Shard, ShardId, Tail,
    TailError, TailOptions,
};
use support::seeds::Seeds;

use crate::nodes::broken::found_by;
use crate::nodes::checks::Found;
use crate::nodes::cluster::{Cluster, poll_call};
use crate::nodes::host::{ROOT, Shape, poll, three};
use crate::nodes::{millis, secs, seeds};
use crate::simulator::{Fault, Loss, OpKind, Rule, SimOptions};

use super::{Reader, Tails, found, record, whole};

/// Path of the file. The name of a log's file would have its bytes verified as records of a log.
const PATH: &str = "wal/owned";
/// Size of a record's file without a redo log.
const SLOTS_BYTES: usize = 16_384;

struct Writer {
    node: NodeId,
    tail: Tail,
    /// Numbers of the records that wait for their answers.
    waiting: Vec<(u32, Reply<u64, TailError>)>,
}

struct Owned {
    cluster: Cluster,
    opening: Option<(NodeId, Reply<Tail, TailError>)>,
    writer: Option<Writer>,
    readers: BTreeMap<NodeId, Reader>,
    /// Longest content that a durable reader has got.
    seen: Vec<u8>,
    next: u32,
    /// Acknowledged records, by the offsets of their ends.
    acknowledged: BTreeMap<u64, u32>,
}

fn file() -> String {
    format!("{ROOT}/shard-0000/segments/{PATH}")
}

impl Owned {
    /// Founds three nodes, of which the first one writes.
    fn begin(seed: u64) -> Result<Self, Found> {
        let mut cluster = Cluster::new(seed, SimOptions::default(), three());
        cluster.working = false;
        cluster.until(secs(20), |cluster| cluster.is_founded())?;
        let readers = cluster.nodes().into_iter().map(|node| (node, Reader::default())).collect();
        let (seen, acknowledged) = (Vec::new(), BTreeMap::new());
        let mut owned = Self { cluster, opening: None, writer: None, readers, seen, next: 1, acknowledged };
        owned.opened_by(NodeId(1))?;
        Ok(owned)
    }

    fn shard(&self, node: NodeId) -> Option<Shard> {
        self.cluster.host(node).engine()?.shard(ShardId(0)).ok()
    }

    fn any(&self) -> NodeId {
        NodeId(1 + self.cluster.sim.draw(3))
    }

    fn open(&mut self, node: NodeId) {
        let options = TailOptions::default().owned().within(secs(3));
        self.opening = self.shard(node).map(|shard| (node, shard.open_tail(PATH, options)));
    }

    fn opened_by(&mut self, node: NodeId) -> Result<(), Found> {
        self.writer = None;
        self.until("opens", secs(30), |owned| {
            if owned.opening.is_none() && owned.writer.is_none() {
                owned.open(node);
            }
            owned.writer.is_some()
        })
    }

    fn append(&mut self, count: u64) {
        let Some(writer) = &mut self.writer else { return };
        for _ in 0..count {
            writer.waiting.push((self.next, writer.tail.append(record(self.next), secs(2))));
            self.next += 1;
        }
    }

    /// Appends records at once, and waits for their acknowledgements.
    fn commit(&mut self, count: u64) -> Result<(), Found> {
        let due = self.acknowledged.len() + count as usize;
        self.append(count);
        self.until("acknowledges", secs(2), |owned| owned.acknowledged.len() == due)
    }

    /// Lets time pass, and takes all answers.
    fn step(&mut self, length: Nanos) -> Result<(), Found> {
        // The cluster runs in slices that are longer than a flush.
        if length < millis(1) {
            self.cluster.sim.run_for(length)
        } else {
            self.cluster.go_on(length)?
        }
        if let Some((node, mut reply)) = self.opening.take() {
            match poll(&mut reply) {
                None => self.opening = Some((node, reply)),
                Some(Ok(tail)) => self.writer = Some(Writer { node, tail, waiting: Vec::new() }),
                Some(Err(_)) => {}
            }
        }
        let mut has_ended = false;
        if let Some(writer) = &mut self.writer {
            for (number, mut reply) in std::mem::take(&mut writer.waiting) {
                match poll(&mut reply) {
                    None => writer.waiting.push((number, reply)),
                    Some(Ok(end)) if self.acknowledged.insert(end, number).is_some() => {
                        return Err(found("acknowledged_records", format!("two records end at {end}")));
                    }
                    Some(Ok(_) | Err(TailError::TimedOut { .. } | TailError::Busy)) => {}
                    Some(Err(_)) => has_ended = true,
                }
            }
        }
        self.writer.take_if(|_| has_ended);
        self.cluster.nodes().into_iter().try_for_each(|node| self.read(node))
    }

    fn read(&mut self, node: NodeId) -> Result<(), Found> {
        let shard = self.shard(node);
        let (Some(reader), Some(shard)) = (self.readers.get_mut(&node), shard) else { return Ok(()) };
        let reading = reader.reading.get_or_insert_with(|| {
            let mut follower = shard.follow_tail(PATH).durable().from(reader.place);
            Box::pin(async move {
                let read = follower.next(secs(60)).await;
                (follower, read)
            })
        });
        let Some((_, read)) = poll_call(std::pin::pin!(reading)) else { return Ok(()) };
        reader.reading = None;
        let bytes = match read {
            Ok(bytes) => bytes,
            Err(FollowError::Gap { from }) => {
                return Err(found("taken_back", format!("{node}, after {from}")));
            }
            Err(_) => return Ok(()),
        };
        let (at, known) = (reader.place.offset as usize, self.seen.len());
        self.seen.extend(bytes.bytes.iter().skip(known - at));
        if !self.seen[at..].starts_with(&bytes.bytes) {
            return Err(found("taken_back", format!("{node} has other bytes after {at}")));
        }
        reader.place = bytes.place;
        Ok(())
    }

    fn until(
        &mut self,
        checker: &'static str,
        limit: Nanos,
        mut is_done: impl FnMut(&mut Self) -> bool,
    ) -> Result<(), Found> {
        let begun = self.cluster.sim.now();
        while !is_done(self) {
            let waited = self.cluster.sim.now().since(begun);
            if waited > limit {
                return Err(found(checker, format!("not within {limit:?}")));
            }
            self.step(Nanos(waited.0 / 8).clamp(millis(1), millis(50)))?;
        }
        Ok(())
    }

    /// Appends for this many rounds. The last appends are under way afterwards.
    fn work(&mut self, rounds: u64) -> Result<(), Found> {
        for _ in 0..rounds {
            let draw = self.cluster.sim.draw(150);
            // The largest batches pass the redo log.
            self.append(if draw == 0 { 400 } else { draw % 4 });
            self.step(Nanos(self.cluster.sim.draw(1_500_000)))?;
        }
        Ok(())
    }

    fn cut_power(&mut self, node: NodeId, loss: Option<Loss>) {
        let rest = millis(50 + self.cluster.sim.draw(500));
        match loss {
            Some(loss) => self.cluster.power_cut_with(node, loss, rest),
            None => self.cluster.power_cut(node, rest),
        }
        self.writer.take_if(|writer| writer.node == node);
        self.opening.take_if(|(opener, _)| *opener == node);
        self.readers.entry(node).and_modify(|reader| reader.reading = None);
    }

    fn all_run(&mut self) -> Result<(), Found> {
        self.until("restarts", secs(20), |owned| (1..=3).all(|node| owned.shard(NodeId(node)).is_some()))
    }

    fn event(&mut self) -> Result<(), Found> {
        self.work(1 + self.cluster.sim.draw(40))?;
        let (any, nodes) = (self.any(), self.cluster.nodes());
        let writer = self.writer.as_ref().map_or(any, |writer| writer.node);
        match self.cluster.sim.draw(6) {
            0 => self.cut_power(any, None),
            1 => nodes.into_iter().for_each(|node| self.cut_power(node, None)),
            2 => nodes.into_iter().for_each(|node| self.cut_power(node, Some(Loss::All))),
            3 => {
                // The power fails while another writer's promises empty the redo logs.
                self.open(any);
                self.work(self.cluster.sim.draw(12))?;
                nodes.into_iter().for_each(|node| self.cut_power(node, Some(Loss::All)));
            }
            4 => {
                let others: Vec<NodeId> = nodes.into_iter().filter(|node| *node != writer).collect();
                self.cluster.sim.partition(&[writer], &others);
                self.work(20)?;
                self.opened_by(others[0])?;
                self.work(20)?;
                self.cluster.sim.heal();
            }
            _ => self.opened_by(any)?,
        }
        self.all_run()?;
        if self.writer.is_none() && self.cluster.sim.draw(2) == 0 {
            self.all_is_read(secs(30))?;
        }
        if self.writer.is_none() { self.opened_by(self.any()) } else { Ok(()) }
    }

    /// Checks that every reader gets every acknowledged record, at the offset of its acknowledgement.
    fn all_is_read(&mut self, within: Nanos) -> Result<(), Found> {
        let end = self.acknowledged.keys().next_back().copied().unwrap_or_default();
        let has_all = |owned: &mut Self| owned.readers.values().all(|reader| reader.place.offset >= end);
        self.until("acknowledged_records", within, has_all)?;
        let ends_at = |to: u64, number| self.seen[..to as usize].ends_with(&record(number));
        match self.acknowledged.range(..=end).find(|(to, number)| !ends_at(**to, **number)) {
            Some((to, number)) => {
                Err(found("acknowledged_records", format!("record {number} is not before {to}")))
            }
            None => Ok(()),
        }
    }

    fn paths(&self, node: NodeId, part: &str) -> Vec<String> {
        self.cluster.sim.host(node).disk.paths(ROOT).into_iter().filter(|path| path.contains(part)).collect()
    }

    fn record_bytes(&self, node: NodeId) -> usize {
        let path = self.paths(node, ".record").pop().expect("the node has a record");
        self.cluster.sim.host(node).disk.file(&path).expect("it is a file").len()
    }

    /// Seals the file. The power fails during the first attempt.
    fn seal(&mut self) -> Result<(), Found> {
        let seal =
            |writer: &Writer| (writer.node, writer.tail.seal(NewSegment::at(PATH), ChangeOptions::default()));
        if let Some((node, _reply)) = self.writer.as_ref().map(seal) {
            self.cluster.sim.run_for(Nanos(self.cluster.sim.draw(15_000_000)));
            self.cut_power(node, None);
        }
        let is_sealed = |owned: &mut Self| {
            if let Some(writer) = owned.writer.take() {
                drop(seal(&writer));
            } else if owned.opening.is_none() && owned.cluster.sim.draw(20) == 0 {
                owned.open(owned.any());
            }
            (1..=3).map(NodeId).all(|node| owned.paths(node, ".record").is_empty())
        };
        self.until("seals", secs(60), is_sealed)?;
        let has_file = |owned: &mut Self| (1..=3).all(|node| !owned.paths(NodeId(node), PATH).is_empty());
        self.until("seals", secs(60), has_file)?;
        self.all_run()
    }
}

fn scene(seed: u64) -> Result<(), Found> {
    let mut owned = Owned::begin(seed)?;
    for _ in 0..6 {
        owned.event()?;
    }
    owned.work(10)?;
    owned.seal()?;
    owned.all_is_read(secs(30))?;
    for node in owned.cluster.nodes() {
        let sealed = owned.cluster.sim.host(node).disk.file(&file()).expect("the segment has landed");
        let (numbers, end) = whole(&sealed);
        if !sealed.starts_with(&owned.seen)
            || end < sealed.len()
            || !numbers.is_sorted_by(|one, next| one < next)
        {
            return Err(found("one_content", format!("{node} has sealed other records than were read")));
        }
        if let Some(path) = owned.paths(node, "/quarantine/").into_iter().find(|path| !path.ends_with('/')) {
            return Err(found("no_quarantine", format!("{node} has {path}")));
        }
    }
    Ok(())
}

/// Lets the end of the writer empty the redo logs, and cuts the power of all nodes before any reader has read.
fn redo_logs_are_emptied(seed: u64) -> Result<(), Found> {
    let mut owned = Owned::begin(seed)?;
    owned.readers.clear();
    owned.commit(1)?;
    owned.step(millis(50))?;
    owned.commit(5)?;
    owned.writer = None;
    owned.step(millis(50))?;
    owned.cluster.nodes().into_iter().for_each(|node| owned.cut_power(node, Some(Loss::All)));
    owned.readers = owned.cluster.nodes().into_iter().map(|node| (node, Reader::default())).collect();
    owned.all_is_read(secs(10))
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_acknowledged_appends_to_an_owned_file_outlive_power_cuts() {
    seeds::campaign(Seeds::two_of(1..=48), scene);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checker_finds_a_redo_log_that_is_emptied_before_its_file_is_flushed() {
    redo_logs_are_emptied(1).expect("the product loses nothing");
    found_by("acknowledged_records", Broken::TailRedoLogDropped, 1, redo_logs_are_emptied);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checker_finds_a_durable_reader_that_gets_bytes_without_a_majority() {
    found_by("taken_back", Broken::TailMajorityAssumed, 4, scene);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_durable_append_takes_one_flush_on_each_node_and_concurrent_ones_share_it() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut owned = Owned::begin(seed)?;
        owned.commit(1)?;
        owned.all_is_read(secs(5))?;
        for count in [1, 64] {
            let counting = Rule::new(Fault::Slow(Nanos(0))).on(OpKind::Sync).path("/tails").times(u64::MAX);
            let rules =
                [1, 2, 3].map(NodeId).map(|node| (node, owned.cluster.sim.fault(node, counting.clone())));
            for _ in 0..20 {
                owned.commit(count)?;
                // No later append brings the news, and neither does the writer's beat.
                owned.all_is_read(millis(200))?;
            }
            for (node, rule) in rules {
                assert_eq!(owned.cluster.sim.hits(node, rule), 20, "{node} with {count} at once");
                owned.cluster.sim.clear_faults(node);
            }
        }
        assert!(owned.record_bytes(NodeId(2)) > SLOTS_BYTES);
        // A full redo log begins again.
        for _ in 0..12 {
            owned.commit(160)?;
        }
        owned.cluster.nodes().into_iter().for_each(|node| owned.cut_power(node, Some(Loss::All)));
        owned.opened_by(NodeId(2))?;
        owned.commit(1)?;
        owned.all_is_read(secs(30))?;
        let is_small =
            |owned: &mut Owned| (1..=3).all(|node| owned.record_bytes(NodeId(node)) == SLOTS_BYTES);
        owned.until("rests", secs(7), is_small)
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_appends_go_on_while_the_disk_has_no_space_for_a_redo_log() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut owned = Owned::begin(seed)?;
        owned.commit(1)?;
        owned.all_is_read(secs(5))?;
        let full = Rule::new(Fault::Fail(Errno::NO_SPACE)).on(OpKind::Write).path(".record");
        for node in owned.cluster.nodes() {
            owned.cluster.sim.fault(node, full.clone());
        }
        owned.commit(3)?;
        owned.cluster.nodes().into_iter().for_each(|node| owned.cut_power(node, Some(Loss::All)));
        owned.all_is_read(secs(30))
    });
}

#[test]
fn an_append_whose_time_is_over_stays_in_the_file() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut owned = Owned::begin(seed)?;
        owned.cluster.sim.partition(&[NodeId(1)], &[NodeId(2), NodeId(3)]);
        let late = owned.writer.as_ref().expect("it is open").tail.append(record(0), millis(100));
        assert_eq!(owned.cluster.answer_of(late)?, Err(TailError::TimedOut { durable: 1 }));
        owned.cluster.sim.heal();
        owned
            .until("reads", secs(20), |owned| owned.readers.values().all(|reader| reader.place.offset > 0))?;
        assert_eq!(owned.seen, record(0));
        owned.commit(1)?;
        // The streams tell the replicas before they end, so no completion is needed.
        owned.writer = None;
        owned.all_is_read(secs(2))
    });
}

/// The writer lost its power before it had a record of the file that it had sealed. A trim left that file for ever.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_sealed_file_of_a_log_goes_with_a_trim_that_its_writer_has_missed() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let mut cluster =
            Cluster::new(seed, SimOptions::default(), Shape { snapshot_entries: 16, ..three() });
        cluster.working = false;
        cluster.until(secs(20), |cluster| cluster.is_founded())?;
        let write = |cluster: &mut Cluster, node: u64, count: u32| {
            let shard = cluster.host(NodeId(node)).engine().expect("it runs").shard(ShardId(0)).expect("one");
            let options = LogOptions::default().within(secs(20)).calls_within(secs(3600)).file_bytes(20_000);
            let log = cluster.answer_of(shard.open_log("log", options))?.expect("it opens");
            let mut last = None;
            for _ in 0..count {
                last = cluster.answer_of(log.append(&[7; 18_000]))?.ok();
            }
            Ok::<_, Found>((log, last.expect("a majority runs")))
        };
        cluster.go_on(secs(1))?;
        cluster.sim.fault(NodeId(1), Rule::new(Fault::Hang).on(OpKind::Write).path("inventory"));
        let _first = write(&mut cluster, 1, 3)?;
        cluster.go_on(millis(100))?;
        cluster.power_cut(NodeId(1), secs(15));
        let (log, last) = write(&mut cluster, 2, 40)?;
        cluster.answer_of(log.trim(last))?.expect("it is trimmed");
        cluster.go_on(secs(25))?;
        let names =
            |node| cluster.sim.host(NodeId(node)).disk.paths(&format!("{ROOT}/shard-0000/segments/log"));
        let (old, present) = (names(1), names(3));
        assert!(old.iter().all(|name| present.contains(name) || name.ends_with('/')), "{old:?}");
        Ok(())
    });
}

/// A writer had named its file for a seal, and then gave the shard up. The file stayed in its directory for ever.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_that_was_named_for_a_seal_goes_with_its_shard() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let (mut tails, [writer, one, other]) = Tails::placed(seed)?;
        drop(tails.durable_on_three()?);
        let opening = tails.shard(writer).open_tail(PATH, TailOptions::default().owned());
        let cluster = &mut tails.cluster;
        let tail = cluster.answer_of(opening)?.expect("it opens");
        cluster.answer_of(tail.append(record(0), secs(5)))?.expect("a majority runs");
        cluster.go_on(secs(1))?;
        cluster.sim.partition(&[writer], &[one, other]);
        let _sealing = tail.seal(NewSegment::at(PATH), ChangeOptions::default());
        cluster.go_on(millis(500))?;
        cluster.power_cut(writer, secs(30));
        cluster.go_on(secs(20))?;
        cluster.sim.heal();
        let is_named = |cluster: &Cluster| cluster.sim.host(writer).disk.file(&file()).is_some();
        assert!(is_named(cluster) && !cluster.holders(ShardId(0)).contains(&writer));
        // The shard must not move back.
        let mut change = PlacementChange::default();
        change.held = Some(true);
        let holding = cluster.host(one).engine().expect("it runs").admin().set_placement(change, secs(5));
        cluster.answer_of(holding)?.expect("a majority runs");
        assert!(cluster.until(secs(40), |cluster| !is_named(cluster))?, "the file stays");
        Ok(())
    });
}
