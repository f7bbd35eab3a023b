//! Events of a shard in memory, and the files that keep them.

use std::cell::{Cell, RefCell};

use super::codec::decode_event;
use super::line::EventLog;
use crate::ids::{LogIndex, Nanos};
use crate::journal::EventFiles;
use crate::types::event::EventCursor;
use crate::uring::{Core, Dir, Errno};

/// State of the task that writes events.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum EventWriter {
    /// The task has not begun.
    #[default]
    Waits,
    /// The task writes events as they come.
    Writes,
    /// The task must write the last events and end.
    Closing,
    /// The task has ended.
    Ended,
}

/// Events of a shard: those in memory, the files that keep them, and the progress of the writer.
pub(crate) struct ShardEvents {
    pub(in crate::shard) log: RefCell<EventLog>,
    pub(super) files: EventFiles,
    pub(super) writer: Cell<EventWriter>,
    /// Log index that the event files have recorded as applied.
    pub(super) progress: Cell<LogIndex>,
    /// Time at which the event files were last made durable.
    pub(super) synced: Cell<Nanos>,
}

impl ShardEvents {
    /// Opens the events that earlier starts have left in a shard's folder. New events continue after them. Unreadable
    /// events do not prevent the start: consumers learn of a gap instead.
    ///
    /// # Errors
    /// The disk refuses an operation.
    pub(in crate::shard) async fn open(dir: &Dir) -> Result<Self, Errno> {
        let (files, found) = EventFiles::open(dir.clone()).await?;
        let life = u64::from_le_bytes(Core::current().random());
        let mut line = EventLog::new(life, found);
        if found.is_some_and(|found| !found.closed) {
            files
                .all(|bytes| {
                    if let Ok(event) = decode_event(bytes, EventCursor::default()) {
                        line.restore(&event);
                    }
                })
                .await?;
        }
        Ok(Self {
            log: RefCell::new(line),
            files,
            writer: Cell::default(),
            progress: Cell::default(),
            synced: Cell::default(),
        })
    }
}
