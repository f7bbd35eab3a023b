//! Engines that use a `Log`, its readers, and their checker.
//!
//! An acknowledgement and a read both fix the record at a position. No other record may ever be there, and no reader
//! may pass the position without the record, whichever of the two comes first.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::pin::Pin;

use ringway::{Log, LogError, LogOptions, LogPosition, LogReader, LogRecord, Nanos, NodeId, Reply};

use crate::nodes::checks::Found;
use crate::nodes::cluster::poll_call;
use crate::nodes::tails::{found, record, whole};
use crate::nodes::{millis, secs};

use super::SHARD;
use crate::nodes::campaign::run::{Process, Run};

pub const LOG: &str = "log";

#[derive(Default)]
pub struct Logs {
    /// Openings, with the last record that was fixed when each began.
    openings: Vec<(Process, Option<LogPosition>, Reply<Log, LogError>)>,
    writers: Vec<Writer>,
    readings: Vec<Reading>,
    /// Position of the follower, while it does not read.
    follower: Option<LogPosition>,
    followed_to: Option<LogPosition>,
    appended: u32,
    /// Numbers of the records that are fixed, by the positions after them.
    records: BTreeMap<LogPosition, u32>,
    positions: BTreeMap<u32, LogPosition>,
    /// Position from which a reader has come to each position.
    steps: BTreeMap<LogPosition, LogPosition>,
    /// Last file before which an engine has asked to trim.
    trimmed: u64,
}

struct Writer {
    process: Process,
    log: Log,
    appends: Vec<(u32, Nanos, Reply<LogPosition, LogError>)>,
    closes_at: Option<Nanos>,
}

type Read = (LogReader, Result<Option<LogRecord>, LogError>);

struct Reading {
    process: Process,
    from: LogPosition,
    /// Position that a replay has to reach. `None` for the follower.
    due: Option<LogPosition>,
    next: Pin<Box<dyn Future<Output = Read>>>,
}

impl Reading {
    fn new(process: Process, mut reader: LogReader, due: Option<LogPosition>) -> Self {
        let from = reader.position();
        let next = Box::pin(async move {
            let read = reader.next(millis(500)).await;
            (reader, read)
        });
        Self { process, from, due, next }
    }
}

impl Logs {
    pub fn new() -> Self {
        Self { follower: Some(LogPosition::START), ..Self::default() }
    }

    /// Returns the number of bytes that each holder has to have of a file of the log.
    pub fn due(&self, path: &str) -> u64 {
        let file = path.rsplit('-').next().and_then(|number| number.parse::<u64>().ok());
        self.records.keys().rfind(|position| Some(position.file) == file).map_or(0, |last| last.offset)
    }

    /// Returns the last fixed record, if the follower has yet to read it.
    pub fn unread(&self) -> Option<LogPosition> {
        self.last().filter(|last| Some(*last) > self.followed_to)
    }

    pub fn close(&mut self) {
        self.openings.clear();
        self.writers.clear();
    }

    pub fn last(&self) -> Option<LogPosition> {
        self.records.keys().next_back().copied()
    }

    fn fix(&mut self, position: LogPosition, number: u32) -> Result<(), Found> {
        let is_only = *self.records.entry(position).or_insert(number) == number
            && *self.positions.entry(number).or_insert(position) == position;
        let before = self.records.range(..position).next_back().map(|(_, before)| *before);
        let after = self.steps.range((Excluded(position), Unbounded)).next();
        let is_passed = after.is_some_and(|(_, from)| *from < position);
        let what = match (is_only, is_passed) {
            (false, _) => "is there twice, or in the place of another",
            (true, true) => "was passed by a reader",
            (true, false) if before.is_some_and(|before| before > number) => "comes after a later one",
            (true, false) => return Ok(()),
        };
        Err(found("log_records", format!("record {number} at {position} {what}")))
    }

    fn read(&mut self, from: LogPosition, read: &LogRecord) -> Result<(), Found> {
        let (to, (numbers, len)) = (read.position, whole(&read.bytes));
        let passed = (from < to).then(|| self.records.range((Excluded(from), Excluded(to))).next());
        if numbers.len() != 1 || len != read.bytes.len() || passed != Some(None) {
            return Err(found(
                "log_records",
                format!("a reader gets {numbers:?} from {from} to {to}: {passed:?}"),
            ));
        }
        self.steps.insert(to, from);
        self.fix(to, numbers[0])
    }
}

impl Run {
    pub fn step_log(&mut self) -> Result<(), Found> {
        for mut writer in std::mem::take(&mut self.logs.writers) {
            self.step_log_writer(&mut writer)?;
            if self.runs(writer.process) && writer.closes_at.is_none_or(|at| at > self.now()) {
                self.logs.writers.push(writer);
            }
        }
        for (process, due, mut reply) in std::mem::take(&mut self.logs.openings) {
            match poll_call(Pin::new(&mut reply)) {
                _ if !self.runs(process) => {}
                None => self.logs.openings.push((process, due, reply)),
                Some(Err(error)) => self.log_error(process, &error)?,
                Some(Ok(log)) => {
                    self.tell(format_args!("{process:?} writes the log"));
                    let recent = self.logs.records.keys().filter(|at| Some(**at) <= due).nth_back(40);
                    let replay = log.replay(recent.copied().unwrap_or(LogPosition::START));
                    let due = due.unwrap_or(LogPosition::START);
                    self.logs.readings.push(Reading::new(process, replay, Some(due)));
                    self.logs.writers.push(Writer { process, log, appends: Vec::new(), closes_at: None });
                }
            }
        }
        let is_taken = !self.logs.openings.is_empty()
            || self.logs.writers.iter().any(|writer| writer.closes_at.is_none());
        if !is_taken && self.is_wanted(LOG) && self.draw(20) == 0 {
            self.open_log(self.any_writer(SHARD));
        }
        self.step_log_readers()
    }

    pub fn open_log(&mut self, node: NodeId) {
        let Some((process, shard)) = self.handle(node, SHARD) else { return };
        self.tell(format_args!("{process:?} opens the log"));
        // Some time-outs of a log's calls count real time, so they are out of reach here.
        let options = LogOptions::default().within(secs(1 + self.draw(5))).calls_within(secs(3600));
        let reply = shard.open_log(LOG, options.file_bytes(20_000 << self.draw(6)));
        self.logs.openings.push((process, self.logs.last(), reply));
    }

    fn step_log_writer(&mut self, writer: &mut Writer) -> Result<(), Found> {
        let mut has_failed = false;
        for (number, since, mut reply) in std::mem::take(&mut writer.appends) {
            match poll_call(Pin::new(&mut reply)) {
                None if self.now().since(since) > secs(8) => has_failed = true,
                None => writer.appends.push((number, since, reply)),
                Some(Ok(position)) => self.logs.fix(position, number)?,
                Some(Err(error)) => has_failed = self.log_error(writer.process, &error).map(|()| true)?,
            }
        }
        if has_failed && writer.closes_at.is_none() {
            writer.closes_at = Some(self.now().plus(millis(self.draw(400))));
        }
        if self.now() < self.rests_until || writer.appends.len() >= 16 || self.draw(5) > 0 {
            return Ok(());
        }
        for _ in 0..=self.draw(2) {
            self.logs.appended += 1;
            writer.appends.push((
                self.logs.appended,
                self.now(),
                writer.log.append(&record(self.logs.appended)),
            ));
        }
        match (self.draw(150), self.logs.last()) {
            (0, _) => drop(writer.log.rotate()),
            (1, Some(last)) => {
                self.logs.trimmed = last.file;
                drop(writer.log.trim(last));
            }
            _ => {}
        }
        Ok(())
    }

    fn step_log_readers(&mut self) -> Result<(), Found> {
        if let Some(from) = self.logs.follower.filter(|_| self.draw(20) == 0)
            && let Some((process, shard)) = self.handle(self.any_member(SHARD), SHARD)
        {
            self.logs.follower = None;
            self.logs.readings.push(Reading::new(process, shard.follow_log(LOG, from), None));
        }
        let mut readings = std::mem::take(&mut self.logs.readings);
        while let Some(mut reading) = readings.pop() {
            let Reading { process, from, due, .. } = reading;
            let goes_on_at = match self.runs(process).then(|| poll_call(Pin::new(&mut reading.next))) {
                None => from,
                Some(None) => {
                    self.logs.readings.push(reading);
                    continue;
                }
                Some(Some((reader, Ok(Some(read))))) => {
                    self.logs.read(from, &read)?;
                    self.logs.followed_to = self.logs.followed_to.max(due.is_none().then_some(read.position));
                    readings.push(Reading::new(process, reader, due));
                    continue;
                }
                Some(Some((_, Ok(None)))) if Some(from) < due => {
                    return Err(found("log_records", format!("a replay ends at {from}, before {due:?}")));
                }
                Some(Some((_, Err(LogError::Trimmed { first, .. })))) if first.file <= self.logs.trimmed => {
                    self.logs.followed_to = self.logs.followed_to.max(due.is_none().then_some(first));
                    first
                }
                Some(Some((_, Err(error)))) => self.log_error(process, &error).map(|()| from)?,
                Some(Some((_, Ok(None)))) => from,
            };
            self.logs.follower = self.logs.follower.or(due.is_none().then_some(goes_on_at));
        }
        Ok(())
    }

    /// Fails for an error that no fault of the campaign may cause.
    pub(super) fn log_error(&self, process: Process, error: &LogError) -> Result<(), Found> {
        self.tell(format_args!("{process:?} log: {error}"));
        let is_loss =
            matches!(error, LogError::Trimmed { .. } | LogError::Position { .. } | LogError::Damaged { .. });
        if is_loss { Err(found("log_records", format!("{process:?}: {error}"))) } else { Ok(()) }
    }
}
