//! Reader of a log on any node. The shard's core reads and verifies the records, and has a damaged copy repaired.

use std::fmt;

use super::files::{ANCHOR, Files, gave_up, left};
use crate::base::ids::Nanos;
use crate::handles::shard::Shard;
use crate::shard::growing::{FollowRequest, LogUnchecked};
use crate::shard::types::log::{LogError, LogPosition, LogRecord};
use crate::shard::types::tail::FollowError;
use crate::shard::{self};
use crate::state::growing_rules::{LOG_HEADER_BYTES, Records, RecordsStop, TailPlace, first_log_record};
use crate::uring::{Core, deadline};

/// Longest wait for the bytes of one file. The file may be trimmed meanwhile, or turn out to have no sound copy.
const LOOK_AGAIN: Nanos = Nanos::from_millis(500);

/// Reader of a log. It gets every record once and in order, and only records that are durable on a majority. No later
/// writer takes such a record back.
///
/// The reader keeps [`position`](Self::position) with the effects of what it has read. After a restart it goes on
/// there, on this node or on another one.
pub struct LogReader {
    files: Files,
    request: Request,
    /// Verified records, of which the first `taken` bytes were returned.
    records: Vec<u8>,
    taken: usize,
}

#[derive(Clone)]
struct Request {
    at: LogPosition,
    /// Whether the reader has come to `at` by reading, so that a record begins there.
    is_reached: bool,
    /// End of a replay.
    end: Option<LogPosition>,
    /// Position at which a catch-up ends.
    due: Option<LogPosition>,
    /// Whether a read ends when the position has moved to the next file.
    tells_files: bool,
    /// Name under which the reader's lag is reported.
    reader: String,
}

impl Shard {
    /// Follows the log `name` on this node, from the record after a position. The log need not exist yet.
    #[must_use]
    pub fn follow_log(&self, name: impl Into<String>, from: LogPosition) -> LogReader {
        LogReader::new(Files { shard: self.clone(), name: name.into() }, from, None)
    }
}

impl LogReader {
    pub(super) fn new(files: Files, at: LogPosition, end: Option<LogPosition>) -> Self {
        let request =
            Request { at, is_reached: false, end, due: None, tells_files: false, reader: String::new() };
        Self { files, request, records: Vec::new(), taken: 0 }
    }

    /// Reports the reader's lag in its present file under this name, in status and metrics.
    #[must_use]
    pub fn named(mut self, name: impl Into<String>) -> Self {
        self.request.reader = name.into();
        self
    }

    /// Lets `next` time out as soon as the position has moved to the next file, so that the caller sees each move.
    pub(crate) fn telling_files(mut self) -> Self {
        self.request.tells_files = true;
        self
    }

    /// Finds out which records any writer has acknowledged before the call. [`next`](Self::next) returns `None` once
    /// after the last of them, and then follows the log again. A state that has the records up to there is current,
    /// so its reads are linearizable.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn read(reader: &mut ringway::LogReader, apply: impl Fn(&[u8])) -> Result<(), ringway::LogError> {
    /// reader.catch_up(Duration::from_secs(5)).await?;
    /// while let Some(record) = reader.next(Duration::from_secs(5)).await? {
    ///     apply(&record.bytes);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`LogError::TimedOut`] if this node cannot find out what is current, because it reaches no majority.
    pub async fn catch_up(&mut self, timeout: impl Into<Nanos>) -> Result<(), LogError> {
        self.request.due = Some(self.files.end(timeout.into()).await?.position);
        Ok(())
    }

    /// Returns the next record, and waits for it at most for this time. Returns `None` at the end of a replay or of a
    /// [catch-up](Self::catch_up). No record is lost if the future is dropped.
    ///
    /// # Errors
    /// [`LogError::TimedOut`] if no record has come. The reader keeps its position at every error, and may ask again.
    pub async fn next(&mut self, timeout: impl Into<Nanos>) -> Result<Option<LogRecord>, LogError> {
        if self.taken == self.records.len() && !self.request.is_over()? {
            let request = self.request.clone();
            let timeout = timeout.into();
            let read = self.files.on_core(move |files, shard, replier| {
                let until = Core::current().now().plus(timeout);
                let is_dropped = replier.watch();
                async move { read(&files, &shard, request, until, &is_dropped).await }
            });
            (self.request.at, self.records) = read.await?;
            self.taken = 0;
        }
        if self.request.is_over()? {
            self.request.due = None;
            return Ok(None);
        }
        if self.records.is_empty() {
            return Err(LogError::TimedOut);
        }
        let bytes = first_log_record(&self.records[self.taken..]).to_vec();
        self.taken += LOG_HEADER_BYTES + bytes.len();
        self.request.at.offset += (LOG_HEADER_BYTES + bytes.len()) as u64;
        self.request.is_reached = true;
        Ok(Some(LogRecord { bytes, position: self.request.at }))
    }

    /// Returns the position before the next record.
    #[must_use]
    pub fn position(&self) -> LogPosition {
        self.request.at
    }
}

impl fmt::Debug for LogReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LogReader({:?} at {})", self.files.name, self.request.at)
    }
}

impl Request {
    /// Returns whether a replay or a catch-up is at its end.
    fn is_over(&self) -> Result<bool, LogError> {
        match self.end {
            Some(end) if self.at > end => Err(LogError::Position { position: self.at }),
            end => Ok(end == Some(self.at) || self.due.is_some_and(|due| due <= self.at)),
        }
    }
}

/// Returns verified records, and the position before them. There are none if the time or the replay is over.
async fn read(
    files: &Files,
    shard: &shard::Shard,
    mut request: Request,
    until: Nanos,
    is_dropped: &dyn Fn() -> bool,
) -> Result<(LogPosition, Vec<u8>), LogError> {
    files.check_name()?;
    let mut bytes = Vec::new();
    let mut is_checked = false;
    while !request.is_over()? && !is_dropped() {
        let at = request.at;
        let path = files.path(request.at.file);
        locate(files, shard, at)?;
        let place =
            TailPlace { offset: at.offset.saturating_add(bytes.len() as u64), ..TailPlace::default() };
        let reader = request.reader.clone();
        let wait = left(until).min(LOOK_AGAIN);
        let follow = FollowRequest { path: path.clone(), place, reader, wait, is_durable: true };
        let mut failure = None;
        let (is_idle, is_sealed) = match Box::pin(shard.tails.follow(follow)).await {
            Ok(found) if bytes.is_empty() => {
                bytes = found.bytes;
                (bytes.is_empty(), found.is_end)
            }
            Ok(found) => {
                bytes.extend_from_slice(&found.bytes);
                (found.bytes.is_empty(), found.is_end)
            }
            Err(FollowError::Gap { .. } | FollowError::Removed) => {
                return locate(files, shard, at).and(Err(LogError::Position { position: at }));
            }
            Err(FollowError::Stopped) => return Err(LogError::Stopped),
            Err(error) => {
                failure = Some(LogError::Refused { why: error.to_string() });
                (true, false)
            }
        };
        let Records { len, stop } = Records::of(&bytes);
        if len > 0 {
            bytes.truncate(len);
            return Ok((at, bytes));
        }
        // A file that a restore has sealed has no end mark.
        if stop == RecordsStop::End || (is_sealed && bytes.is_empty()) {
            (request.at, is_checked) = (LogPosition::new(at.file.saturating_add(1), 0), false);
            bytes.clear();
            if request.tells_files {
                break;
            }
        } else if stop == RecordsStop::Damaged || is_sealed || failure.is_some() {
            if is_checked {
                return Err(failure.unwrap_or(match request.is_reached || at.offset == 0 {
                    true => LogError::Damaged { path, offset: at.offset },
                    false => LogError::Position { position: at },
                }));
            }
            is_checked = Box::pin(repair(shard, &path, at, until)).await?;
            bytes.clear();
        } else if is_idle && left(until).0 == 0 {
            break;
        }
    }
    Ok((request.at, Vec::new()))
}

/// Refuses a position whose records will never come.
fn locate(files: &Files, shard: &shard::Shard, at: LogPosition) -> Result<(), LogError> {
    let path = files.path(at.file);
    let machine = shard.group().machine();
    let state = machine.borrow();
    match state.by_path(&path) {
        _ if at.file == ANCHOR => return Err(LogError::Position { position: at }),
        Some(entry) if at.offset > entry.bytes => return Err(LogError::Position { position: at }),
        Some(entry) if shard.replication.is_beyond_repair(entry.id) => {
            return Err(LogError::Damaged { path, offset: at.offset });
        }
        Some(_) => return Ok(()),
        None if state.growing(&path).is_some() => return Ok(()),
        None => {}
    }
    // Files are created in order, so a file before an existing one was removed.
    let mut all = files.sealed(&state);
    all.extend(files.growing(&state).into_keys().filter(|number| *number != ANCHOR));
    match all.iter().copied().min() {
        Some(first) if first > at.file => Err(LogError::Trimmed { first: LogPosition::new(first, 0) }),
        Some(_) if all.iter().any(|number| *number > at.file) => {
            Err(LogError::Damaged { path, offset: at.offset })
        }
        Some(_) | None => Ok(()),
    }
}

/// Has this node's copy of a file verified and repaired. Returns false if the copy has ended meanwhile.
async fn repair(shard: &shard::Shard, path: &str, at: LogPosition, until: Nanos) -> Result<bool, LogError> {
    let sealed = shard.group().machine().borrow().by_path(path).cloned();
    let Some(entry) = sealed.filter(|entry| shard.health.is_here(entry)) else {
        return match shard.tails.check_log(path).await {
            Ok(_) => Ok(true),
            Err(LogUnchecked::Gone) if left(until).0 == 0 => Err(LogError::TimedOut),
            Err(LogUnchecked::Gone) => Ok(false),
            Err(LogUnchecked::Damaged { offset }) => Err(LogError::Damaged { path: path.to_owned(), offset }),
            Err(LogUnchecked::Disk { why }) => Err(LogError::Refused { why }),
        };
    };
    let scrubbed = shard.health.scrub(Some(vec![entry.id]));
    while shard.health.figures().answered < scrubbed || shard.health.is_damaged(entry.id) {
        if shard.replication.is_beyond_repair(entry.id) {
            return Err(LogError::Damaged { path: path.to_owned(), offset: at.offset });
        }
        if left(until).0 == 0 || shard.is_stopped() {
            return Err(gave_up(shard));
        }
        let _either = deadline(until.min(Core::current().now().plus(LOOK_AGAIN)), shard.changed()).await;
    }
    Ok(true)
}
