//! Events of a shard in memory, and the files that keep them.

use std::cell::{Cell, RefCell, RefMut};
use std::rc::Rc;

use super::codec::decode_event;
use super::log::EventLog;
use crate::base::ids::{LogIndex, Nanos};
use crate::shard::replica::Replica;
use crate::shard::replication::Replication;
use crate::shard::types::event::EventCursor;
use crate::store::records::EventFiles;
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
pub struct Events {
    pub(super) replica: Rc<Replica>,
    pub(super) replication: Rc<Replication>,
    pub(super) log: RefCell<EventLog>,
    pub(super) files: EventFiles,
    pub(super) writer: Cell<EventWriter>,
    /// Log index that the event files have recorded as applied.
    pub(super) progress: Cell<LogIndex>,
    /// Time at which the event files were last made durable.
    pub(super) synced: Cell<Nanos>,
}

impl Events {
    pub(crate) fn new(
        replica: &Rc<Replica>,
        replication: &Rc<Replication>,
        files: EventFiles,
        log: EventLog,
    ) -> Self {
        Self {
            replica: Rc::clone(replica),
            replication: Rc::clone(replication),
            log: RefCell::new(log),
            files,
            writer: Cell::default(),
            progress: Cell::default(),
            synced: Cell::default(),
        }
    }

    /// Borrows the events in memory, to add one.
    pub(crate) fn log(&self) -> RefMut<'_, EventLog> {
        self.log.borrow_mut()
    }
}

/// Opens the events that earlier starts have left in a shard's folder. New events continue after them. Unreadable
/// events do not prevent the start: consumers learn of a gap instead.
///
/// # Errors
/// The disk refuses an operation.
pub(crate) async fn open_events(dir: &Dir) -> Result<(EventFiles, EventLog), Errno> {
    let (files, found) = EventFiles::open(dir.clone()).await?;
    let life = u64::from_le_bytes(Core::current().random());
    let mut log = EventLog::new(life, found);
    if found.is_some_and(|found| !found.closed) {
        files
            .all(|bytes| {
                if let Ok(event) = decode_event(bytes, EventCursor::default()) {
                    log.restore(&event);
                }
            })
            .await?;
    }
    Ok((files, log))
}
