//! An engine on a `Journal` on every holder, and its checker. Its state is a list of record numbers.
//!
//! Writers append, flush and compact. They stall between the choice of their work and its commit, also beyond their
//! tenures, and engines stall between two steps. Every state of every engine has to be a beginning of one history. A
//! writer begins with all of that history, and so does a read after a catch-up.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;

use ringway::{
    Batch, Committed, Journal, JournalFiles, JournalReader, JournalStep, JournalWriter, LogError, LogOptions,
    LogPosition, Nanos, NodeId, Reply,
};

use crate::nodes::campaign::run::{Process, Run};
use crate::nodes::checks::Found;
use crate::nodes::cluster::poll_call;
use crate::nodes::tails::{found, record, whole};
use crate::nodes::{millis, secs};

use super::SHARD;
use super::logs::LOG;

pub const JOURNAL: &str = "db";
/// Number of files from which on a writer merges them.
const MERGED: usize = 4;

#[derive(Default)]
pub struct Journals {
    openings: BTreeMap<NodeId, (Process, Reply<Journal, LogError>)>,
    engines: BTreeMap<NodeId, Engine>,
    /// Writers of all tenures that have not ended, or still have work.
    writers: Vec<Writer>,
    appended: u32,
    /// Longest state that any engine has had.
    history: Vec<u32>,
    /// Acknowledged records that no engine has had yet.
    unseen: BTreeSet<u32>,
    /// Position of the last record, and highest checkpoint, that is acknowledged or applied.
    pub last: LogPosition,
    covered: LogPosition,
    /// Records in each file that a writer has made, and the names of those whose commits were refused.
    files: BTreeMap<String, Vec<u32>>,
    refused: BTreeSet<String>,
    pub commits: u64,
}

type Stepped = (Box<Journal>, Result<Option<JournalStep>, LogError>);

struct Engine {
    process: Process,
    next: Pin<Box<dyn Future<Output = Stepped>>>,
    stalls_until: Nanos,
    reader: JournalReader,
    /// Catch-up, with the position and the checkpoint that it has to reach.
    read: Option<([LogPosition; 2], Reply<(), LogError>)>,
    /// Position that the last catch-up had to reach.
    caught_up: Option<LogPosition>,
    files: JournalFiles,
    in_files: usize,
    records: Vec<(LogPosition, u32)>,
}

struct Writer {
    process: Process,
    handle: JournalWriter,
    /// Finding that the engine has begun with an old state. That is right only for a writer that was replaced already.
    stale: Option<Found>,
    appends: Vec<(u32, Reply<LogPosition, LogError>)>,
    work: Option<(Work, Commit)>,
    /// File of the last commit, until the engine has it.
    awaited: Option<String>,
}

struct Work {
    name: String,
    covers: LogPosition,
}

enum Commit {
    Stalls(Nanos, Box<Batch>),
    Runs(Reply<Committed, LogError>),
}

fn violation(what: String) -> Found {
    found("journal", what)
}

fn next_step(mut journal: Box<Journal>) -> Pin<Box<dyn Future<Output = Stepped>>> {
    Box::pin(async move {
        let step = journal.next().await;
        (journal, step)
    })
}

impl Engine {
    fn new(process: Process, journal: Journal) -> Self {
        Self {
            process,
            reader: journal.reader(),
            next: next_step(Box::new(journal)),
            stalls_until: Nanos(0),
            read: None,
            caught_up: None,
            files: JournalFiles::default(),
            in_files: 0,
            records: Vec::new(),
        }
    }

    fn position(&self) -> LogPosition {
        self.records.last().map_or(self.files.checkpoint(), |(position, _)| *position)
    }

    /// Checks that the engine has the records up to a position, and the commits up to a checkpoint.
    fn check_has(&self, [last, covered]: [LogPosition; 2], when: &str) -> Result<(), Found> {
        let has = [self.position(), self.files.checkpoint()];
        if has[0] >= last && has[1] >= covered {
            return Ok(());
        }
        Err(violation(format!("{:?} has {has:?} {when}, and lacks {last} or {covered}", self.process)))
    }
}

impl Journals {
    pub fn close(&mut self) {
        self.openings.clear();
        self.engines.clear();
        self.writers.clear();
    }

    pub fn is_written(&self) -> bool {
        !self.writers.is_empty()
    }

    /// Finds a node whose engine has not caught up with a position.
    pub fn unread(&self, nodes: &[NodeId], due: LogPosition) -> Option<Found> {
        let lags = |node: &&NodeId| self.engines.get(node).is_none_or(|engine| engine.caught_up < Some(due));
        nodes.iter().find(lags).map(|node| violation(format!("node {node} does not catch up with {due}")))
    }

    /// Checks the record that an engine has at an index of its state.
    fn fix(&mut self, index: usize, number: u32) -> Result<(), Found> {
        if index == self.history.len() && self.history.last().is_none_or(|last| *last < number) {
            self.history.push(number);
        }
        self.unseen.remove(&number);
        // Records are in the order of their numbers, because each writer has the records of all before it.
        match self.unseen.first().filter(|passed| **passed < number) {
            None if self.history.get(index) == Some(&number) => Ok(()),
            passed => {
                let there = self.history.get(index);
                Err(violation(format!(
                    "record {number} is at {index}, in the place of {there:?} or {passed:?}"
                )))
            }
        }
    }

    fn acknowledge(&mut self, number: u32, position: LogPosition) -> Result<(), Found> {
        self.last = self.last.max(position);
        match self.history.binary_search(&number) {
            Err(index) if index < self.history.len() => Err(violation(format!("record {number} is lost"))),
            Err(_) => {
                self.unseen.insert(number);
                Ok(())
            }
            Ok(_) => Ok(()),
        }
    }

    fn apply(&mut self, engine: &mut Engine, step: JournalStep) -> Result<(), Found> {
        match step {
            JournalStep::Files(files) => {
                let before = engine.in_files + engine.records.len();
                engine.records.retain(|(position, _)| *position > files.checkpoint());
                engine.in_files = 0;
                for (name, file) in files.iter() {
                    let numbers = self.files[name].clone();
                    if self.refused.contains(name) || file.info().bytes != content(&numbers).len() as u64 {
                        return Err(violation(format!("{name} was refused, or has other bytes")));
                    }
                    for number in numbers {
                        self.fix(engine.in_files, number)?;
                        engine.in_files += 1;
                    }
                }
                let mut later = (engine.in_files..).zip(&engine.records);
                later.try_for_each(|(index, (_, number))| self.fix(index, *number))?;
                if engine.in_files + engine.records.len() < before {
                    return Err(violation(format!("the files up to {} lack records", files.checkpoint())));
                }
                self.covered = self.covered.max(files.checkpoint());
                engine.files = files;
            }
            JournalStep::Record(read) => {
                let number = whole(&read.bytes).0[0];
                self.fix(engine.in_files + engine.records.len(), number)?;
                self.last = self.last.max(read.position);
                engine.records.push((read.position, number));
            }
            JournalStep::Lead(handle) => {
                self.writers.push(Writer {
                    process: engine.process,
                    handle,
                    stale: engine.check_has([self.last, self.covered], "when it leads").err(),
                    appends: Vec::new(),
                    work: None,
                    awaited: None,
                });
            }
        }
        Ok(())
    }

    /// Returns a flush or a compaction of the engine's state.
    fn choose_work(&mut self, engine: &Engine) -> Option<(Work, Batch)> {
        let covers = engine.records.last()?.0;
        let mut numbers = Vec::new();
        let mut batch = Batch::new().covers(covers);
        for name in engine.files.keys().filter(|_| engine.files.len() >= MERGED) {
            numbers.extend_from_slice(&self.files[name]);
            batch = batch.delete(name);
        }
        let name = format!("{:06}-{}", engine.in_files - numbers.len(), self.files.len());
        numbers.extend(engine.records.iter().map(|(_, number)| *number));
        batch = batch.put(&name, content(&numbers));
        self.files.insert(name.clone(), numbers);
        Some((Work { name, covers }, batch))
    }
}

/// Returns the content of a file. Small ones travel in the entry, and others as streams.
fn content(numbers: &[u32]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_le_bytes().repeat(32)).collect()
}

impl Run {
    pub fn step_journals(&mut self) -> Result<(), Found> {
        let node = self.any_member(SHARD);
        let has = self.journals.engines.contains_key(&node) || self.journals.openings.contains_key(&node);
        if let Some((process, _)) = self.handle(node, SHARD).filter(|_| !has && self.is_wanted(LOG)) {
            let options = LogOptions::default().calls_within(secs(1 + self.draw(5)));
            let engine = self.cluster.host(node).engine().expect("it has a handle");
            let opening = Journal::open(engine, SHARD, JOURNAL, options.file_bytes(20_000 << self.draw(4)));
            self.journals.openings.insert(node, (process, opening));
        }
        for (node, (process, mut opening)) in std::mem::take(&mut self.journals.openings) {
            match self.runs(process).then(|| poll_call(Pin::new(&mut opening))) {
                Some(None) => drop(self.journals.openings.insert(node, (process, opening))),
                Some(Some(Ok(journal))) => {
                    drop(self.journals.engines.insert(node, Engine::new(process, journal)))
                }
                Some(Some(Err(_))) | None => {}
            }
        }
        for (node, mut engine) in std::mem::take(&mut self.journals.engines) {
            if self.runs(engine.process) && self.step_journal(&mut engine)? {
                self.journals.engines.insert(node, engine);
            } else {
                self.journals.writers.retain(|writer| writer.process.node != node);
            }
        }
        for mut writer in std::mem::take(&mut self.journals.writers) {
            self.step_journal_writer(&mut writer)?;
            if writer.handle.ended().is_none() || writer.work.is_some() || !writer.appends.is_empty() {
                self.journals.writers.push(writer);
            }
        }
        Ok(())
    }

    /// Applies the steps of an engine, and reads its state. Returns whether the engine goes on.
    fn step_journal(&mut self, engine: &mut Engine) -> Result<bool, Found> {
        if self.draw(1500) == 0 {
            engine.stalls_until = self.now().plus(millis(self.draw(3000)));
        }
        while self.now() >= engine.stalls_until {
            let Some((journal, step)) = poll_call(Pin::new(&mut engine.next)) else { break };
            match step {
                Ok(Some(step)) => self.journals.apply(engine, step)?,
                Ok(None) => return Ok(false),
                Err(error) => return self.log_error(engine.process, &error).map(|()| false),
            }
            engine.next = next_step(journal);
        }
        if let Some((due, mut read)) = engine.read.take() {
            match poll_call(Pin::new(&mut read)) {
                None => engine.read = Some((due, read)),
                Some(Ok(())) => {
                    engine.check_has(due, "after a catch-up")?;
                    engine.caught_up = Some(due[0]);
                }
                Some(Err(error)) => self.log_error(engine.process, &error)?,
            }
        } else if self.now() >= self.rests_until && self.draw(40) == 0 {
            engine.read = Some(([self.journals.last, self.journals.covered], engine.reader.catch_up()));
        }
        Ok(true)
    }

    fn step_journal_writer(&mut self, writer: &mut Writer) -> Result<(), Found> {
        for (number, mut append) in std::mem::take(&mut writer.appends) {
            match poll_call(Pin::new(&mut append)) {
                None => writer.appends.push((number, append)),
                Some(Ok(position)) => {
                    writer.stale.take().map_or(Ok(()), Err)?;
                    self.journals.acknowledge(number, position)?;
                }
                Some(Err(error)) => self.log_error(writer.process, &error)?,
            }
        }
        self.step_commit(writer)?;
        if self.now() < self.rests_until || writer.handle.ended().is_some() {
            return Ok(());
        }
        if writer.appends.len() < 16 && self.draw(8) == 0 {
            self.journals.appended += 1;
            let number = self.journals.appended;
            writer.appends.push((number, writer.handle.append(&record(number))));
        }
        let stall = millis(if self.draw(3) == 0 { self.draw(6000) } else { 0 });
        let is_due = self.draw(100) == 0;
        let Some(engine) = self.journals.engines.remove(&writer.process.node) else { return Ok(()) };
        writer.awaited.take_if(|name| engine.files.contains_key(name));
        if is_due && writer.work.is_none() && writer.awaited.is_none() {
            let work = self.journals.choose_work(&engine);
            writer.work =
                work.map(|(work, batch)| (work, Commit::Stalls(self.now().plus(stall), Box::new(batch))));
        }
        self.journals.engines.insert(writer.process.node, engine);
        Ok(())
    }

    fn step_commit(&mut self, writer: &mut Writer) -> Result<(), Found> {
        let (work, mut reply) = match writer.work.take() {
            Some((work, Commit::Stalls(until, batch))) if self.now() >= until => {
                (work, writer.handle.commit(*batch))
            }
            Some((work, Commit::Runs(reply))) => (work, reply),
            stalled => {
                writer.work = stalled;
                return Ok(());
            }
        };
        match poll_call(Pin::new(&mut reply)) {
            None => writer.work = Some((work, Commit::Runs(reply))),
            Some(Ok(_)) => {
                self.tell(format_args!("{:?} has committed {}", writer.process, work.name));
                self.journals.covered = self.journals.covered.max(work.covers);
                self.journals.commits += 1;
                writer.awaited = Some(work.name);
            }
            Some(Err(error)) => {
                self.log_error(writer.process, &error)?;
                if matches!(error, LogError::NotWriter { .. } | LogError::Batch(_) | LogError::DiskFull) {
                    if self.journals.engines.values().any(|engine| engine.files.contains_key(&work.name)) {
                        return Err(violation(format!("{} is committed, in spite of: {error}", work.name)));
                    }
                    self.journals.refused.insert(work.name);
                }
            }
        }
        Ok(())
    }
}
