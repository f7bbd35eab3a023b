//! Engines of the campaign. A node's engine has each file open at most once. After an error it goes on appending and
//! waiting for a moment, as an engine with many threads does.

use ringway::{
    ChangeError, ChangeOptions, Committed, Nanos, NewSegment, NodeId, Reply, Tail, TailError, TailOptions,
    TailPlace,
};

use crate::calls::ShortCalls;
use crate::nodes::checks::Found;
use crate::nodes::host::poll;
use crate::nodes::tails::{file_at, found, record, whole};
use crate::nodes::{millis, secs};
use crate::simulator::Rng;
use crate::simulator::disk::names::Inode;

use super::ledger::{Listing, WriterId, bytes_of};
use super::{PATHS, SHARD};
use crate::nodes::campaign::plan::Item;
use crate::nodes::campaign::run::{Process, Run};

/// Number of records in a large append, which travels in several pieces.
const BURST: u64 = 200;

pub struct Opening {
    pub path: &'static str,
    pub process: Process,
    reply: Reply<Tail, TailError>,
    cuts_at_once: bool,
}

pub struct Writer {
    pub id: WriterId,
    pub process: Process,
    tail: Tail,
    /// The engine's open file. Its path may name another file by now.
    inode: Inode,
    records: Vec<u32>,
    len: u64,
    /// Acknowledgements that are waited for, with the number of records that each covers.
    waits: Vec<(usize, Reply<usize, TailError>)>,
    stage: Stage,
    /// Time at which the engine closes the file.
    pub closes_at: Option<Nanos>,
}

enum Stage {
    Appending,
    Cutting(Reply<TailPlace, TailError>),
    Sealing(Reply<Committed, ChangeError>),
    /// The engine may not write to its file any more.
    Done,
}

impl Run {
    /// Takes the answers that have come, and lets the engines go on.
    pub fn step_engines(&mut self) -> Result<(), Found> {
        self.check_aim()?;
        for mut writer in std::mem::take(&mut self.writers) {
            self.hear(&mut writer)?;
            if !self.runs(writer.process) || writer.closes_at.is_some_and(|at| at <= self.now()) {
                self.close(writer);
                continue;
            }
            if self.now() >= self.rests_until && self.draw(5) == 0 {
                self.append(&mut writer);
            }
            self.writers.push(writer);
        }
        for mut opening in std::mem::take(&mut self.openings) {
            match poll(&mut opening.reply).filter(|_| self.runs(opening.process)) {
                Some(Ok(tail)) => self.opened(&opening, tail)?,
                Some(Err(error)) => {
                    self.tell(format_args!("{:?} {}: {error}", opening.process, opening.path))
                }
                None if self.runs(opening.process) => self.openings.push(opening),
                None => {}
            }
        }
        // A node that gives the shard up leaves its engine's files alone.
        for host in
            self.cluster.hosts.iter().filter(|host| self.plan.has(Item::Copies) && host.engine().is_some())
        {
            if host.shard(SHARD).is_none() {
                self.ledger.borrow_mut().forgets(host.node);
            }
        }
        for path in self.paths() {
            let listing = self.ledger.borrow().listing(path);
            let is_wanted = self.is_wanted(path);
            if listing == Listing::Sealed && self.deletes && self.draw(150) == 0 {
                self.delete(path);
            } else if listing != Listing::Sealed && is_wanted && !self.is_taken(path) && self.draw(20) == 0 {
                self.open(path, self.any_writer(SHARD), false);
            }
        }
        Ok(())
    }

    /// Returns whether some engine opens a file, or believes that it writes to it.
    fn is_taken(&self, path: &str) -> bool {
        self.openings.iter().any(|opening| opening.path == path)
            || self.writers.iter().any(|writer| writer.id.file.path == path && writer.closes_at.is_none())
    }

    pub fn open(&mut self, path: &'static str, node: NodeId, cuts_at_once: bool) {
        let Some((process, shard)) = self.handle(node, SHARD) else { return };
        self.close_where(|writer| (writer.id.file.path, writer.id.node) == (path, node));
        self.openings.retain(|opening| (opening.path, opening.process.node) != (path, node));
        let mut options = TailOptions::default().within(millis(500 + self.draw(3000)));
        options.survives_on = self.survives_on(path);
        self.tell(format_args!("{process:?} opens {path}"));
        self.openings.push(Opening { path, process, reply: shard.open_tail(path, options), cuts_at_once });
    }

    /// Reads the file as an engine does at its start, and cuts a torn end off.
    fn opened(&mut self, opening: &Opening, tail: Tail) -> Result<(), Found> {
        let (path, process, start) = (opening.path, opening.process, tail.start().offset as usize);
        let id = self.ledger.borrow().writer(path, tail.epoch(), process.node);
        self.tell(format_args!("{id:?} begins at {}", tail.start()));
        if self.ledger.borrow().has_ended(id.file) {
            return Ok(());
        }
        let content = self.cluster.sim.host(id.node).disk.file(&file_at(path));
        let content = content.ok_or_else(|| found("whole_records", format!("{id:?} has no file")))?;
        let (mut records, mut end) = whole(&content);
        if end < start {
            return Err(found(
                "whole_records",
                format!("{id:?} has records to {end}, and begins at {start}"),
            ));
        }
        // An engine empties the file that it has sealed or removed by itself. Readers of old versions lose it then.
        // It appends to one that it has sealed without a byte, with the same result.
        let is_left = records.first().is_some_and(|first| self.ledger.borrow().is_left(*first, id.node));
        if start == 0 && (is_left || content.is_empty()) {
            (records, end) = (Vec::new(), 0);
            let checks = &mut *self.cluster.checks.borrow_mut();
            let sealed = checks
                .log
                .values()
                .flatten()
                .filter(|fact| fact.path == path)
                .filter_map(|fact| fact.content)
                .filter(|(_, _, len)| is_left || *len == 0);
            checks.overlaid.extend(sealed.map(|(segment, ..)| (id.node, SHARD.group(), segment)));
        }
        self.ledger.borrow_mut().opened(id, &records)?;
        let inode = {
            let disk = &mut self.cluster.sim.host(id.node).disk;
            if end < content.len() {
                disk.cut(&file_at(path), end as u64);
            }
            let inode = disk.absolute(file_at(path).as_bytes()).expect("the file was read");
            disk.opened(inode);
            inode
        };
        tail.advance(end as u64);
        let (len, waits, stage) = (end as u64, Vec::new(), Stage::Appending);
        let mut writer = Writer { id, process, tail, inode, records, len, waits, stage, closes_at: None };
        if opening.cuts_at_once {
            self.cut(&mut writer);
        }
        self.writers.push(writer);
        Ok(())
    }

    pub fn append(&mut self, writer: &mut Writer) {
        if !matches!(writer.stage, Stage::Appending) || !self.runs(writer.process) {
            return;
        }
        for _ in 0..if self.draw(300) == 0 { BURST } else { 1 } {
            let number = self.ledger.borrow_mut().append(writer.id.file, writer.records.last().copied());
            let (bytes, mut host) = (record(number), self.cluster.sim.host(writer.id.node));
            let content = host.disk.content(writer.inode).expect("the file is open");
            content.write(writer.len, &bytes, false, &mut Rng::new(writer.len));
            writer.records.push(number);
            writer.len += bytes.len() as u64;
        }
        writer.tail.advance(writer.len);
        if writer.waits.len() < 4 && self.draw(2) == 0 {
            let within = millis(200 + self.draw(8000));
            let reply = match (self.survives_on(writer.id.file.path), self.draw(2)) {
                (Some(replicas), _) => writer.tail.wait_durable(replicas, within),
                (None, 0) => writer.tail.wait_durable(self.cluster.shape.nodes as u32 / 2 + 1, within),
                (None, _) => writer.tail.wait_majority(within),
            };
            writer.waits.push((writer.records.len(), reply));
        }
    }

    fn hear(&mut self, writer: &mut Writer) -> Result<(), Found> {
        let mut failed = None;
        for (count, mut reply) in std::mem::take(&mut writer.waits) {
            match poll(&mut reply) {
                None => writer.waits.push((count, reply)),
                Some(Ok(_)) => self.ledger.borrow_mut().acknowledged(writer.id, &writer.records[..count])?,
                Some(Err(TailError::TimedOut { .. })) if self.draw(4) > 0 => {}
                Some(Err(error)) => failed = Some(error.to_string()),
            }
        }
        let answer = match &mut writer.stage {
            Stage::Appending | Stage::Done => None,
            Stage::Cutting(reply) => poll(reply).map(|cut| cut.map(|_| true).map_err(|why| why.to_string())),
            Stage::Sealing(reply) => {
                poll(reply).map(|seal| seal.map(|_| false).map_err(|why| why.to_string()))
            }
        };
        match answer {
            None => {}
            Some(Ok(true)) => {
                writer.stage = Stage::Appending;
                self.unconfirmed_cuts -= 1;
            }
            Some(Ok(false)) if self.ledger.borrow().sealed_by(writer.id.file) != Some(writer.id.node) => {
                return Err(found("seals", format!("the log lacks the seal of {:?}", writer.id)));
            }
            Some(answer) => {
                writer.stage = Stage::Done;
                failed = Some(answer.err().unwrap_or_else(|| "sealed".to_owned()));
            }
        }
        if let Some(why) = failed.filter(|_| writer.closes_at.is_none()) {
            self.tell(format_args!("{:?} ends: {why}", writer.id));
            writer.closes_at = Some(self.now().plus(millis(self.draw(400))));
        }
        Ok(())
    }

    /// Cuts the file at any record, also below the acknowledged ones.
    pub fn cut(&mut self, writer: &mut Writer) {
        if !matches!(writer.stage, Stage::Appending) || !self.runs(writer.process) {
            return;
        }
        let count = writer.records.len() as u64;
        let kept =
            [0, self.draw(count + 1), count.saturating_sub(self.draw(4))][self.draw(3) as usize] as usize;
        self.ledger.borrow_mut().cuts(writer.id, kept);
        writer.records.truncate(kept);
        writer.waits.iter_mut().for_each(|(covered, _)| *covered = kept.min(*covered));
        writer.len = bytes_of(&writer.records).len() as u64;
        self.tell(format_args!("{:?} cuts to {}", writer.id, writer.len));
        let mut host = self.cluster.sim.host(writer.id.node);
        let content = host.disk.content(writer.inode).expect("the file is open");
        content.truncate(writer.len);
        self.unconfirmed_cuts += 1;
        writer.stage = Stage::Cutting(writer.tail.cut(writer.len));
    }

    pub fn seal(&mut self, writer: &mut Writer) {
        if matches!(writer.stage, Stage::Appending) {
            self.tell(format_args!("{:?} seals {}", writer.id, writer.len));
            self.ledger.borrow_mut().seals(writer.id, &writer.records);
            let options = ChangeOptions::default().within(secs(1 + self.draw(12)));
            writer.stage = Stage::Sealing(writer.tail.seal(NewSegment::at(writer.tail.path()), options));
        }
    }

    /// Checks that no file is to move to a node that has left the shard. A new disk may leave such an aim for a while.
    fn check_aim(&self) -> Result<(), Found> {
        let is_sound = !self.plan.has(Item::LostDisk) && self.recoveries == 0;
        let leader = self.cluster.leader_of(SHARD.group()).filter(|_| is_sound);
        let Some(shard) = leader.and_then(|leader| self.cluster.shard(leader, SHARD)) else { return Ok(()) };
        let (members, machine) = (shard.group().agreed_members(), shard.group().machine());
        let gone =
            machine.borrow().aim().iter().map(|(node, _)| *node).find(|node| !members.contains_key(node));
        gone.map_or(Ok(()), |node| {
            Err(found("voters", format!("growing files move to node {node}, which has left")))
        })
    }

    pub fn remove(&mut self, path: &'static str) {
        let Some((process, shard)) = self.handle(self.any_writer(SHARD), SHARD) else { return };
        self.tell(format_args!("{process:?} removes {path}"));
        self.ledger.borrow_mut().removes(path, process.node);
        self.keep(None, shard.admin().remove_tail(path, secs(3)));
    }

    fn delete(&mut self, path: &'static str) {
        let Some((process, shard)) = self.handle(self.any_writer(SHARD), SHARD) else { return };
        self.tell(format_args!("{process:?} deletes {path}"));
        self.keep(None, shard.delete(path, "trimmed", ChangeOptions::default().within(secs(3))));
    }

    pub fn close_where(&mut self, is_closed: impl Fn(&Writer) -> bool) {
        for writer in self.writers.extract_if(.., |writer| is_closed(writer)).collect::<Vec<_>>() {
            self.close(writer);
        }
    }

    fn close(&mut self, writer: Writer) {
        self.tell(format_args!("{:?} closes at {}", writer.id, writer.len));
        let mut host = self.cluster.sim.host(writer.id.node);
        // A power cut has closed all files.
        if u64::from(host.power_cuts) == writer.process.power_cuts {
            host.disk.closed(writer.inode, (u32::MAX, -1));
        }
    }

    fn survives_on(&self, path: &str) -> Option<u32> {
        self.plan.files[PATHS.iter().position(|known| *known == path).expect("a path of the campaign")]
    }
}
