//! A replicated key-value engine on a `Journal`. Keys and values are numbers, and a table is a sorted file of rows.
//!
//! Every node applies the steps, and answers reads. The node that leads also takes writes, flushes and compacts.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Mutex, MutexGuard};

use ringway::{
    Batch, CheckedFile, Error, Journal, JournalFiles, JournalReader, JournalStep, JournalWriter, LogPosition,
};

/// Key and value, each in eight bytes.
type Row = [[u8; 8]; 2];

/// Number of tables from which on a flush merges them all.
const MERGED: usize = 3;

pub struct Store {
    reader: JournalReader,
    state: Mutex<State>,
}

#[derive(Clone, Default)]
struct State {
    /// Tables, whose names sort by their age.
    tables: JournalFiles,
    /// Latest value of each key that no table has yet, with the position of its record.
    memtable: BTreeMap<u64, (u64, LogPosition)>,
    writer: Option<JournalWriter>,
}

impl Store {
    pub fn new(journal: &Journal) -> Self {
        Self { reader: journal.reader(), state: Mutex::default() }
    }

    /// Applies the steps until the node stops.
    pub async fn follow(&self, mut journal: Journal) -> Result<(), Error> {
        while let Some(step) = journal.next().await? {
            let mut state = self.state();
            match step {
                JournalStep::Files(files) => {
                    state.memtable.retain(|_, (_, position)| *position > files.checkpoint());
                    state.tables = files;
                }
                JournalStep::Record(record) => {
                    let (&[key, value], []) = record.bytes.as_chunks() else { panic!("a record is one row") };
                    state
                        .memtable
                        .insert(u64::from_be_bytes(key), (u64::from_be_bytes(value), record.position));
                }
                JournalStep::Lead(writer) => state.writer = Some(writer),
            }
        }
        Ok(())
    }

    /// Returns once a majority has the value on disk.
    pub async fn put(&self, key: u64, value: u64) -> Result<(), Error> {
        self.writer()?.append([key, value].map(u64::to_be_bytes).as_flattened()).await?;
        Ok(())
    }

    /// Returns the value of the last put that any node has acknowledged.
    pub async fn get(&self, key: u64) -> Result<Option<u64>, Error> {
        self.reader.catch_up().await?;
        let tables = {
            let state = self.state();
            if let Some((value, _)) = state.memtable.get(&key) {
                return Ok(Some(*value));
            }
            state.tables.clone()
        };
        Ok(tables.values().rev().find_map(|table| search(table, key).transpose()).transpose()?)
    }

    /// Writes the memtable into a table, which trims the log. Only one flush may run at a time.
    pub async fn flush(&self) -> Result<(), Error> {
        let writer = self.writer()?;
        self.reader.catch_up().await?;
        let State { tables, memtable, .. } = self.state().clone();
        let Some(last) = memtable.values().map(|(_, position)| *position).max() else { return Ok(()) };
        let mut rows = BTreeMap::new();
        let mut batch = Batch::new().covers(last);
        for (name, table) in tables.iter().filter(|_| tables.len() >= MERGED) {
            for index in 0..row_count(table) {
                rows.extend([read_row(table, index)?]);
            }
            batch = batch.delete(name);
        }
        rows.extend(memtable.into_iter().map(|(key, (value, _))| (key, value)));
        let mut table = writer.create();
        for (key, value) in rows {
            table.append([key, value].map(u64::to_be_bytes).as_flattened()).await?;
        }
        // If another node has taken over meanwhile, the commit is refused.
        writer.commit(batch.put(format!("{:020}-{:020}.sst", last.file, last.offset), &table)).await?;
        Ok(())
    }

    /// Returns the writer if this node leads.
    pub fn writer(&self) -> io::Result<JournalWriter> {
        let writer = self.state().writer.clone().filter(|writer| writer.ended().is_none());
        writer.ok_or_else(|| io::Error::other("another node leads"))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no step has panicked")
    }
}

fn search(table: &CheckedFile, key: u64) -> io::Result<Option<u64>> {
    let mut rows = 0..row_count(table);
    while !rows.is_empty() {
        let middle = rows.start.midpoint(rows.end);
        match read_row(table, middle)? {
            (found, value) if found == key => return Ok(Some(value)),
            (found, _) if found < key => rows.start = middle + 1,
            _ => rows.end = middle,
        }
    }
    Ok(None)
}

fn row_count(table: &CheckedFile) -> u64 {
    table.info().bytes / size_of::<Row>() as u64
}

/// Reads and verifies a row on this thread.
fn read_row(table: &CheckedFile, index: u64) -> io::Result<(u64, u64)> {
    let mut row = Row::default();
    table.read_at(row.as_flattened_mut(), index * size_of::<Row>() as u64)?;
    Ok(row.map(u64::from_be_bytes).into())
}
