//! Collects the notes of all nodes, and checks the calls in them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};

use support::history::{self, Call, Op};

use crate::journal::check::Calls;
use crate::notes::{Append, Note, Position, Swap, now, origin};

/// Number of findings of each kind that are printed.
const PRINTED_MAX: usize = 3;

/// Source of a finding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Evidence {
    /// The answers to the clients.
    History,
    /// The files on a disk or in a backup.
    Files,
    /// The counters of the devices.
    Flushes,
    /// A node or a step has failed, or has not ended.
    Run,
}

/// Everything that has happened in a run.
pub struct History {
    /// Swaps by their new values.
    pub swaps: BTreeMap<u64, Swap>,
    pub appends: Appends,
    pub journal: Calls,
    /// Reads and calls of S3, by their keys.
    pub registers: BTreeMap<u64, Vec<Call>>,
    /// Number of calls that clients got an answer to.
    pub calls: u64,
    /// Beginning of the latest applied swap of each node.
    pub applied_at: BTreeMap<usize, u64>,
    /// Time of the latest heal, or `u64::MAX` while a fault is in force.
    pub healed_at: u64,
    /// Time until which nodes of the last release may have answered.
    pub older_until: u64,
    /// Backups and listings that the driver has not checked yet.
    pub copies: Vec<Note>,
    pub orders_done: u64,
    pub findings: BTreeMap<Evidence, Vec<String>>,
    table: BTreeMap<String, u64>,
    file: File,
}

/// Appends to one log, by their ids.
#[derive(Clone, Default)]
pub struct Appends(pub BTreeMap<u64, Append>);

/// History that the driver shares with the readers of the nodes' notes.
#[derive(Clone)]
pub struct Shared(Arc<Mutex<History>>);

impl Shared {
    /// Returns an empty history, which is also written to `history.jsonl`.
    pub fn new(dir: &Path) -> Self {
        Self(Arc::new(Mutex::new(History {
            swaps: BTreeMap::new(),
            appends: Appends::default(),
            journal: Calls::default(),
            registers: BTreeMap::new(),
            calls: 0,
            applied_at: BTreeMap::new(),
            healed_at: 0,
            older_until: 0,
            copies: Vec::new(),
            orders_done: 0,
            findings: BTreeMap::new(),
            table: BTreeMap::new(),
            file: File::create(dir.join("history.jsonl")).expect("a new file"),
        })))
    }

    pub fn lock(&self) -> MutexGuard<'_, History> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the notes of a process until it ends. A kill may leave a part of a last line.
    pub fn listen(&self, node: usize, output: impl Read + Send + 'static) -> JoinHandle<()> {
        let (history, mut output, mut line) = (self.clone(), BufReader::new(output), String::new());
        thread::spawn(move || {
            while output.read_line(&mut line).is_ok() && line.ends_with('\n') {
                let mut history = history.lock();
                history.write(&format!("[{node},{}]", line.trim_end()));
                history.take(node, serde_json::from_str(&line).expect("a note"));
                line.clear();
            }
        })
    }
}

impl Appends {
    pub fn acknowledged(&self) -> u64 {
        self.0.values().filter(|append| append.answer.is_some()).count() as u64
    }

    /// Checks the records of a copy of the log, which has to have all that was acknowledged before `began`.
    pub fn check(&self, records: &[(u64, Position)], began: u64) -> Result<(), String> {
        let (mut positions, mut latest_began, mut latest_ids) = (BTreeMap::new(), 0, BTreeMap::new());
        for &(id, position) in records {
            let append = self.0.get(&id).ok_or(format!("no client has the record before {position:?}"))?;
            if positions.insert(id, position).is_some() {
                return Err(format!("{append:?} is in the log twice"));
            }
            if let Some((ended, answered)) = append.answer {
                let is_overtaken = latest_ids.insert(origin(id), id) > Some(id);
                if answered != position || ended < latest_began || is_overtaken {
                    return Err(format!("{append:?} is out of order, at {position:?}"));
                }
            }
            latest_began = latest_began.max(append.began);
        }
        let is_due = |append: &&Append| append.answer.is_some_and(|(ended, _)| ended < began);
        let lost = self.0.values().filter(is_due).find(|append| !positions.contains_key(&append.id));
        lost.map_or(Ok(()), |append| Err(format!("{append:?} is lost")))
    }
}

impl History {
    /// Records an event of the driver, with the nodes that it concerns.
    pub fn event(&mut self, what: &str, nodes: &[usize]) {
        self.write(&serde_json::json!([nodes, Note::Event { at: now(), what: what.to_owned() }]).to_string());
        self.count(what, 1);
    }

    pub fn count(&mut self, what: &str, more: u64) {
        *self.table.entry(what.to_owned()).or_default() += more;
    }

    pub fn find(&mut self, evidence: Evidence, finding: String) {
        self.write(&serde_json::json!([format!("{evidence:?}"), finding]).to_string());
        self.findings.entry(evidence).or_default().push(finding);
    }

    /// Appends a line to `history.jsonl`.
    pub fn write(&mut self, line: &str) {
        self.file.write_all(format!("{line}\n").as_bytes()).expect("the directory of the run has space");
    }

    /// Adds a read of every register, which has found these values.
    pub fn read_all(&mut self, values: &BTreeMap<u64, u64>, began: u64, ended: u64) {
        let keys: BTreeSet<u64> =
            self.swaps.values().map(|swap| swap.key).chain(values.keys().copied()).collect();
        for key in keys {
            let op = Op::Read(values.get(&key).copied().unwrap_or(0));
            self.registers.entry(key).or_default().push(Call { began, ended, op });
        }
    }

    /// Checks the calls of each register for linearizability, and that the run has had calls of every kind.
    pub fn check(&mut self) {
        for &Swap { key, from, to, began, ended, is_applied, .. } in self.swaps.values() {
            self.registers.entry(key).or_default().push(Call {
                began,
                ended,
                op: Op::Swap { from, to, is_applied },
            });
        }
        self.check_registers();
        let swaps = |answer| self.swaps.values().filter(|swap| swap.is_applied == answer).count() as u64;
        let appends = self.appends.acknowledged();
        let (applied, refused, unknown) = (swaps(Some(true)), swaps(Some(false)), swaps(None));
        let objects = self.swaps.values().filter(|swap| swap.is_object && swap.is_applied == Some(true));
        if self.findings.is_empty() && [applied, refused, appends, objects.count() as u64].contains(&0) {
            self.find(Evidence::Run, "a kind of call has never had an answer; give more --calls".to_owned());
        }
        self.count("journal: appends acknowledged", self.journal.appends.acknowledged());
        self.count("journal: reads", self.journal.reads.len() as u64);
        self.count("calls answered", self.calls);
        self.count("calls answered: appends", appends);
        self.count("calls answered: reads", self.calls - applied - refused - appends);
        self.count("calls answered: swaps applied", applied);
        self.count("calls answered: swaps refused", refused);
        self.count(
            "calls without an answer: swaps and appends",
            unknown + self.appends.0.len() as u64 - appends,
        );
    }

    /// Checks the calls in `registers` for linearizability.
    pub fn check_registers(&mut self) {
        for (key, calls) in std::mem::take(&mut self.registers) {
            if let Err(why) = history::check(&calls) {
                // A search without an end shows no fault of the product.
                let evidence = if why.starts_with("no order") { Evidence::History } else { Evidence::Run };
                self.find(evidence, format!("register {key}: {why}"));
            }
        }
    }

    /// Returns whether a call or a file has shown a fault of the product.
    pub fn shows_fault(&self) -> bool {
        self.findings.contains_key(&Evidence::History) || self.findings.contains_key(&Evidence::Files)
    }

    /// Returns the number in a row of the table.
    pub fn counted(&self, what: &str) -> u64 {
        self.table.get(what).copied().unwrap_or(0)
    }

    /// Prints the first findings and the table.
    pub fn print(&self) {
        for (evidence, findings) in &self.findings {
            findings.iter().take(PRINTED_MAX).for_each(|finding| println!("{evidence:?}: {finding}"));
        }
        self.table.iter().for_each(|(what, count)| println!("{count:>8}  {what}"));
        self.findings.iter().for_each(|(evidence, all)| println!("{:>8}  findings: {evidence:?}", all.len()));
    }

    fn take(&mut self, node: usize, note: Note) {
        match note {
            Note::Swap(swap) => {
                self.calls += u64::from(swap.is_applied.is_some());
                if swap.is_applied == Some(true) {
                    self.applied_at.insert(node, swap.began);
                }
                self.swaps.insert(swap.to, swap);
            }
            Note::Append(append) => {
                self.calls += u64::from(append.answer.is_some());
                self.appends.0.insert(append.id, append);
            }
            Note::JournalAppend(append) => drop(self.journal.appends.0.insert(append.id, append)),
            Note::JournalRead(read) => self.journal.reads.push(read),
            Note::Read { key, value, is_equal, began, ended } => {
                // A refused swap says just that the register has another value.
                let other = Op::Swap { from: value, to: value, is_applied: Some(false) };
                let op = if is_equal { Op::Read(value) } else { other };
                self.registers.entry(key).or_default().push(Call { began, ended, op });
                self.calls += 1;
            }
            Note::Backup { .. } | Note::Listing { .. } => self.copies.push(note),
            Note::Event { what, .. } => self.count(&what, 1),
            Note::Wrong(why) => self.find(Evidence::History, format!("node {node}: {why}")),
            Note::Done => self.orders_done += 1,
        }
    }
}
