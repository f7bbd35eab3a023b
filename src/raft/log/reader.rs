//! Reads entries back: from memory, from the mapping of a sealed file, or from the file that is being written. Records
//! from disk are checked on every read.

use std::ops::{Bound, Range, RangeBounds};

use crate::base::limits::LOG_MAPPINGS_MAX;
use crate::raft::own_log::OwnLog;
use crate::raft::payload::CommandBytes;
use crate::raft::types::{Entry, LogPosition};
use crate::uring::{Buffer, Errno, File, Mapping, OpenOptions};

use super::error::{Fault, LogStopped};
use super::files;
use super::index::{Spot, Written};
use super::record::{BLOCK_BYTES, HEADER_BYTES, Record, Stamp};
use super::shape::entry_of;
use super::store::{Log, content_bytes};

/// Size of one read from the file that is being written. A reader that lags behind the cache usually reads the
/// following entries next.
const WINDOW_BYTES: usize = 256 * 1024;

/// Part of the file that is being written.
struct Window {
    file: u64,
    start: usize,
    end: usize,
    buffer: Buffer,
}

/// Source from which an entry can be read.
enum Source {
    Memory(Entry),
    Mapped(LogPosition, Written, Stamp, Mapping),
    /// The sealed file with this number, which has to be mapped first.
    Sealed(u64),
    Open(LogPosition, Written, Stamp, File, u64),
}

impl Log {
    /// Returns the existing entries of a range, from the first on, up to `bytes_max` bytes but at least one entry.
    pub(in crate::raft) async fn read(
        &self,
        range: Range<u64>,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, LogStopped> {
        let mut entries = Vec::new();
        let mut bytes = 0;
        let mut window = None;
        let begin = range.start.max(self.0.state.borrow().index.range().start);
        for index in begin..range.end {
            let Some(entry) = self.read_one(index, index + 1 < range.end, &mut window).await? else { break };
            bytes += content_bytes(&entry) + HEADER_BYTES;
            if bytes > bytes_max && !entries.is_empty() {
                break;
            }
            entries.push(entry);
        }
        Ok(entries)
    }

    async fn read_one(
        &self,
        index: u64,
        has_next: bool,
        window: &mut Option<Window>,
    ) -> Result<Option<Entry>, LogStopped> {
        loop {
            let entry = match self.source(index) {
                None => return Ok(None),
                Some(Source::Memory(entry)) => return Ok(Some(entry)),
                Some(Source::Sealed(file)) => {
                    match self.map(file).await {
                        // The file's entries were purged meanwhile.
                        Err(_) if self.source(index).is_none() => return Ok(None),
                        other => other?,
                    }
                    continue;
                }
                Some(Source::Mapped(point, at, stamp, mapping)) => {
                    let range = at.offset as usize..at.offset as usize + at.bytes as usize;
                    let record = mapping.get(range.clone()).unwrap_or_default();
                    let command = |length: usize| {
                        let start = range.start + HEADER_BYTES;
                        CommandBytes::mapped(&mapping, start..start + length)
                    };
                    decode(record, stamp, point, &self.0.own, command).map_err(|fault| corrupt(at, fault))?
                }
                Some(Source::Open(point, at, stamp, file, end)) => {
                    if !window.as_ref().is_some_and(|window| window.holds(at)) {
                        // A replica reads one entry at a time for its small files.
                        match Window::read(&file, at, if has_next { end } else { 0 }).await {
                            Err(LogStopped::Disk { errno, .. }) if self.wait_out(errno).await => continue,
                            read => *window = Some(read?),
                        }
                    }
                    let Some(window) = window.as_ref() else { unreachable!("it was just read") };
                    let record = window.bytes(at);
                    let command =
                        |length: usize| CommandBytes::copy_of(&record[HEADER_BYTES..HEADER_BYTES + length]);
                    decode(record, stamp, point, &self.0.own, command).map_err(|fault| corrupt(at, fault))?
                }
            };
            self.0.state.borrow_mut().figures.entries_read += 1;
            return Ok(Some(entry));
        }
    }

    fn source(&self, index: u64) -> Option<Source> {
        let state = self.0.state.borrow();
        let (point, spot) = state.index.get(index)?;
        if let Some(entry) = state.cache.get(index) {
            return Some(Source::Memory(entry.clone()));
        }
        let Spot::Written(at) = spot else {
            unreachable!("entry {index} waits to be written and is in memory")
        };
        let file = state.file(at.file)?;
        let stamp = Stamp { group: self.0.group, salt: file.salt };
        match (&file.mapping, &file.open) {
            (Some(mapping), _) => Some(Source::Mapped(point, at, stamp, mapping.clone())),
            (None, Some(open)) => Some(Source::Open(point, at, stamp, open.clone(), file.bytes)),
            (None, None) => Some(Source::Sealed(at.file)),
        }
    }

    /// Maps a sealed file. At the limit it drops the oldest mapping, which is the least likely to be read next.
    async fn map(&self, number: u64) -> Result<(), LogStopped> {
        let name = files::name(number);
        let failed = |doing, errno| LogStopped::Disk { doing, file: name.clone(), errno };
        let file = self.0.patiently(async || self.0.dir.open(&name, OpenOptions::default()).await).await;
        let file = file.map_err(|errno| failed("open", errno))?;
        let mapping =
            self.0.patiently(async || file.map().await).await.map_err(|errno| failed("map", errno))?;
        let mut state = self.0.state.borrow_mut();
        let mapped = state.files.iter().filter(|file| file.mapping.is_some()).count();
        if mapped >= LOG_MAPPINGS_MAX
            && let Some(oldest) = state.files.iter_mut().find(|file| file.mapping.is_some())
        {
            oldest.mapping = None;
        }
        if let Some(file) = state.file_mut(number) {
            file.mapping = Some(mapping);
        }
        Ok(())
    }
}

impl Window {
    async fn read(file: &File, at: Written, ahead_to: u64) -> Result<Self, LogStopped> {
        let failed = |errno| LogStopped::Disk { doing: "read", file: files::name(at.file), errno };
        let start = at.offset as usize / BLOCK_BYTES * BLOCK_BYTES;
        let record_end = at.offset as usize + at.bytes as usize;
        let ahead_to = usize::try_from(ahead_to).map_err(|_| failed(Errno::INVALID))?;
        let end = record_end.max((start + WINDOW_BYTES).min(ahead_to)).next_multiple_of(BLOCK_BYTES);
        let (count, buffer) = file.read_at(Buffer::heap(end - start), 0..end - start, start as u64).await;
        let end = start + count.map_err(failed)?;
        Ok(Self { file: at.file, start, end, buffer })
    }

    fn holds(&self, at: Written) -> bool {
        let offset = at.offset as usize;
        at.file == self.file && offset >= self.start && offset + at.bytes as usize <= self.end
    }

    fn bytes(&self, at: Written) -> &[u8] {
        let offset = (at.offset as usize).saturating_sub(self.start);
        let end = offset + at.bytes as usize;
        if self.holds(at) { &self.buffer.memory()[offset..end] } else { &[] }
    }
}

/// Decodes the record of the entry at `point`, and checks that it is that entry.
fn decode(
    bytes: &[u8],
    stamp: Stamp,
    point: LogPosition,
    own: &OwnLog,
    command: impl FnOnce(usize) -> CommandBytes,
) -> Result<Entry, Fault> {
    let record = Record::decode(bytes, stamp).map_err(Fault::Record)?;
    if record.index != point.index || record.term != point.term {
        return Err(Fault::Entry { due: point.index, found: record.index });
    }
    entry_of(&record, own, command)
}

fn corrupt(at: Written, fault: Fault) -> LogStopped {
    LogStopped::Corrupt { file: files::name(at.file), offset: u64::from(at.offset), fault }
}

/// Converts a range of openraft's indexes into log indexes.
pub(super) fn indexes(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => start.saturating_add(1),
        Bound::Excluded(start) => start.saturating_add(2),
        Bound::Unbounded => 1,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end.saturating_add(2),
        Bound::Excluded(end) => end.saturating_add(1),
        Bound::Unbounded => u64::MAX,
    };
    start..end
}
