//! Engine of one node: a thread that applies the steps, and clients that write and read.

use std::io::Write;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use ringway::{
    Batch, ChangeError, Engine, Journal, JournalFiles, JournalReader, JournalStep, JournalWriter, LogError,
    LogOptions, LogPosition, block_on,
};
use support::chance::Chance;
use support::wait::until_some;

use super::{Entry, NAME, SHARD, decode, digest, encode};
use crate::clients::{TIMEOUT, append_some};
use crate::node::{Node, count, tell};
use crate::notes::{JournalRead, Note, now, parse_record};

/// Least number of records that a flush moves into a file.
const FLUSH_RECORDS: usize = 100;
/// Number of files from which on a flush replaces them all by one.
const FILES_MAX: usize = 4;
/// Longest time between the choice of a commit and its call. The writer may be replaced meanwhile.
const STALL_MILLIS_MAX: usize = 500;
/// Pause between two attempts to open the journal.
const OPENING_PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone, Default)]
pub struct List(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    entries: Vec<Entry>,
    /// Number of entries that the files have.
    flushed: usize,
    files: JournalFiles,
    reader: Option<JournalReader>,
    /// Writer that the client has yet to take.
    writer: Option<JournalWriter>,
}

impl List {
    /// Opens the journal as soon as the cluster's level allows, and applies its steps until the node stops.
    pub fn start(engine: &Engine) -> Self {
        let list = Self::default();
        let own = list.clone();
        let engine = engine.clone();
        thread::spawn(move || {
            if let Err(error) = open(&engine).and_then(|journal| own.apply(journal))
                && error != LogError::Stopped
            {
                tell(&Note::Wrong(format!("the journal has ended: {error}")));
            }
        });
        list
    }

    /// Appends and commits until the clients stop. A writer is used until one of its calls is refused.
    pub fn write(&self, node: &Node) {
        let mut chance = Chance(node.new_id());
        let mut writer = None;
        while !node.is_stopping.load(Relaxed) {
            chance.sleep(50);
            writer = self.state().writer.take().or(writer);
            let Some(own) = &writer else { continue };
            let appended = append_some(node, &mut chance, Note::JournalAppend, |record| own.append(record));
            match appended.and_then(|()| self.flush(own, &mut chance)) {
                Ok(()) => {}
                Err(LogError::NotWriter { .. }) => {
                    count("journal: calls refused to a former writer");
                    writer = None;
                }
                Err(error) => allow_passing(&error),
            }
        }
    }

    /// Reads the whole list until the clients stop.
    pub fn read(&self, node: &Node) {
        let mut chance = Chance(node.new_id());
        while !node.is_stopping.load(Relaxed) {
            chance.sleep(200);
            let began = now();
            if self.catch_up() {
                let state = self.state();
                let digest = state.entries.iter().fold(0, digest);
                tell(&Note::JournalRead(JournalRead {
                    len: state.entries.len(),
                    digest,
                    began,
                    ended: now(),
                }));
            }
        }
    }

    /// Returns the list, with all that was acknowledged.
    pub fn current(&self) -> Vec<Entry> {
        until_some("the journal has caught up", || self.catch_up().then(|| self.state().entries.clone()))
    }

    fn apply(&self, mut journal: Journal) -> Result<(), LogError> {
        self.state().reader = Some(journal.reader());
        while let Some(step) = block_on(journal.next())? {
            let mut state = self.state();
            match step {
                JournalStep::Files(files) => {
                    let mut entries = entries_of(&files);
                    let LogPosition { file, offset, .. } = files.checkpoint();
                    state.flushed = entries.len();
                    entries.extend(state.entries.iter().filter(|(_, position)| *position > (file, offset)));
                    state.entries = entries;
                    state.files = files;
                }
                JournalStep::Record(record) => {
                    let position = (record.position.file, record.position.offset);
                    state.entries.push((parse_record(&record.bytes).unwrap_or(0), position));
                }
                JournalStep::Lead(writer) => {
                    count("journal: writers");
                    state.writer = Some(writer);
                }
            }
        }
        Ok(())
    }

    /// Moves the records into a file, if there are enough. Its name is the number of the entries before it.
    fn flush(&self, writer: &JournalWriter, chance: &mut Chance) -> Result<(), LogError> {
        let is_due = |state: &State| state.entries.len() >= state.flushed + FLUSH_RECORDS;
        if !is_due(&self.state()) || !self.catch_up() {
            return Ok(());
        }
        let state = self.state();
        if !is_due(&state) {
            return Ok(());
        }
        let first = if state.files.len() < FILES_MAX { state.flushed } else { 0 };
        let name = format!("{first:08}");
        let batch = state.files.keys().filter(|other| **other > name).fold(Batch::new(), Batch::delete);
        let bytes = encode(&state.entries[first..]);
        let (_, (file, offset)) = *state.entries.last().expect("a flush is due");
        drop(state);
        let mut stream = writer.create();
        if let Err(error) = stream.write_all(&bytes) {
            tracing::info!(%error, "a fault has ended a stream");
            return Ok(());
        }
        chance.sleep(STALL_MILLIS_MAX);
        writer.commit(batch.put(name, &stream).covers(LogPosition::new(file, offset))).wait()?;
        count("journal: commits");
        Ok(())
    }

    /// Returns whether the state has everything that was acknowledged before the call.
    fn catch_up(&self) -> bool {
        let reader = self.state().reader.clone();
        reader.is_some_and(|reader| reader.catch_up().wait().inspect_err(allow_passing).is_ok())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("a panic ends the process")
    }
}

fn open(engine: &Engine) -> Result<Journal, LogError> {
    // Small files let most commits trim the log.
    let options = LogOptions::default().within(TIMEOUT).calls_within(TIMEOUT).file_bytes(20_000);
    loop {
        match Journal::open(engine, SHARD, NAME, options).wait() {
            Err(LogError::Batch(error)) if matches!(*error, ChangeError::NeedsLevel { .. }) => {}
            Err(error) if error.is_retryable() => {}
            opened => return opened,
        }
        thread::sleep(OPENING_PAUSE);
    }
}

fn entries_of(files: &JournalFiles) -> Vec<Entry> {
    let mut entries = Vec::new();
    for (name, file) in files.iter() {
        let mut bytes = vec![0; file.info().bytes as usize];
        if let Err(error) = file.read_at(&mut bytes, 0) {
            tell(&Note::Wrong(format!("the journal's file {name} cannot be read: {error}")));
        }
        entries.extend(decode(&bytes));
    }
    entries
}

/// Reports an error that no fault of the run explains. No disk is lost or damaged.
fn allow_passing(error: &LogError) {
    if !error.is_retryable() {
        tell(&Note::Wrong(format!("a call of the journal has failed: {error}")));
    }
}
