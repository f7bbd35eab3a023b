//! Engine whose state is a list of numbers. A record has one, and a file has those of the records that it covers.

use std::io::Write;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use ringway::admin::duties::{LeaseKind, LeaseMode, LeaseRule};
use ringway::testing::TestCluster;
use ringway::{
    Batch, Engine, Journal, JournalFiles, JournalReader, JournalStep, JournalWriter, LogError, LogOptions,
    LogRecord, ShardId, block_on,
};
use support::wait::{PATIENCE, until_some};

pub struct List {
    state: Arc<Mutex<State>>,
    reader: JournalReader,
    steps: JoinHandle<Result<(), LogError>>,
}

#[derive(Default)]
struct State {
    files: JournalFiles,
    records: Vec<LogRecord>,
    writer: Option<JournalWriter>,
}

impl List {
    /// Returns options with small files, so that commits trim the log.
    pub fn options() -> LogOptions {
        LogOptions::default().within(PATIENCE).calls_within(PATIENCE).file_bytes(100)
    }

    /// Opens an engine on each of three nodes, under a lease that a busy machine does not end.
    pub fn on_all(cluster: &TestCluster) -> Vec<Self> {
        lease_lasts(cluster, 2 * PATIENCE);
        (1..=3).map(|node| Self::open(cluster.engine(node), Self::options())).collect()
    }

    pub fn open(engine: &Engine, options: LogOptions) -> Self {
        let mut journal = Journal::open(engine, ShardId(0), "db", options).wait().expect("a majority runs");
        let state = Arc::new(Mutex::new(State::default()));
        let reader = journal.reader();
        let shared = Arc::clone(&state);
        let steps = thread::spawn(move || {
            while let Some(step) = block_on(journal.next())? {
                let mut state = shared.lock().expect("no panic");
                match step {
                    JournalStep::Files(files) => {
                        state.records.retain(|record| record.position > files.checkpoint());
                        state.files = files;
                    }
                    JournalStep::Record(record) => state.records.push(record),
                    JournalStep::Lead(writer) => state.writer = Some(writer),
                }
            }
            Ok(())
        });
        Self { state, reader, steps }
    }

    /// Returns the numbers by a linearizable read.
    pub fn current(&self) -> Result<Vec<u32>, LogError> {
        self.reader.catch_up().wait()?;
        let state = self.state();
        let mut bytes = Vec::new();
        for file in state.files.values() {
            let start = bytes.len();
            bytes.resize(start + file.info().bytes as usize, 0);
            file.read_at(&mut bytes[start..], 0).expect("some node has a sound copy");
        }
        bytes.extend(state.records.iter().flat_map(|record| &record.bytes));
        Ok(bytes.as_chunks().0.iter().copied().map(u32::from_le_bytes).collect())
    }

    /// Returns the batch that moves all acknowledged records into a file.
    pub fn flush_of(&self, writer: &JournalWriter) -> Batch {
        self.reader.catch_up().wait().expect("a majority runs");
        let state = self.state();
        let mut file = writer.create();
        state.records.iter().for_each(|record| file.write_all(&record.bytes).expect("there is room"));
        let last = state.records.last().expect("there are records").position;
        Batch::new().put(format!("{:04}", state.files.len()), &file).covers(last)
    }

    pub fn file_count(&self) -> usize {
        self.state().files.len()
    }

    /// Waits for the end of the steps, and returns their error.
    pub fn ended(self) -> Result<(), LogError> {
        self.steps.join().expect("no panic")
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no panic")
    }
}

pub fn append(writer: &JournalWriter, numbers: std::ops::Range<u32>) {
    for number in numbers {
        writer.append(&number.to_le_bytes()).wait().expect("a majority runs");
    }
}

/// Returns the rule of a lease that a busy machine does not end.
pub fn long_lease() -> LeaseRule {
    let silence_millis = 2 * PATIENCE.as_millis() as u32;
    LeaseRule { mode: LeaseMode::Automatic, silence_millis, ..LeaseRule::default() }
}

/// Switches the cluster's writer lease on, with this silence.
pub fn lease_lasts(cluster: &TestCluster, silence: Duration) {
    let rule = LeaseRule { silence_millis: silence.as_millis() as u32, ..long_lease() };
    cluster.engine(1).admin().set_lease(LeaseKind::Writer, rule, PATIENCE).wait().expect("all run");
}

/// Waits until one of these engines leads. Returns its position, and its writer.
pub fn leader(lists: &[List]) -> (usize, JournalWriter) {
    until_some("a node leads", || {
        let writer = |list: &List| list.state().writer.clone().filter(|writer| writer.ended().is_none());
        lists.iter().enumerate().find_map(|(at, list)| Some((at, writer(list)?)))
    })
}
