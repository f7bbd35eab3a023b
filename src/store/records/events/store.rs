//! Event files in a shard's folder. Each start of the node begins a file, and another one whenever a file is full.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use crate::base::ids::LogIndex;
use crate::base::limits::{EVENT_FILE_BYTES, EVENT_FILES_MAX};
use crate::base::log_target;
use crate::uring::{Buffer, Core, Dir, Errno, File, OpenOptions};

use super::format::{
    EventBatch, EventsHead, HEAD_BYTES, put_events_batch, put_events_head, read_events, read_head,
};

/// Prefix of the names of event files. The number of the event before the file's first one follows.
const PREFIX: &str = "events-";

/// Event files of a shard, and the file that is appended to. Clones refer to the same files.
#[derive(Clone)]
pub struct EventFiles(Rc<Inner>);

struct Inner {
    dir: Dir,
    /// Heads of the files, in the order of their events.
    heads: RefCell<VecDeque<EventsHead>>,
    active: RefCell<Option<Active>>,
    /// Whether data was written since the last `sync`.
    is_dirty: Cell<bool>,
}

#[derive(Clone)]
struct Active {
    file: File,
    salt: u64,
    bytes: u64,
}

/// Content of the event files at a start.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct EventsFound {
    /// Number of the last event.
    pub last: u64,
    /// Id of the start that wrote the last event. `None` if no event is stored.
    pub life: Option<u64>,
    /// Log index up to which all events are stored.
    pub applied: LogIndex,
    /// Whether the node was stopped after the last event. If so, no event is missing.
    pub closed: bool,
    /// Log index up to which segments were installed when the oldest file was begun.
    pub installed_first: LogIndex,
    /// Log index up to which segments were installed when the last batch was written.
    pub installed: LogIndex,
    /// Id of the last start if it had no events and was stopped. The next start continues under this id.
    pub silent: Option<u64>,
}

impl EventFiles {
    /// Opens the files of earlier starts, and removes those that cannot be read. Returns also what the files contain,
    /// or `None` if none is left.
    ///
    /// # Errors
    /// The disk's error.
    pub async fn open(dir: Dir) -> Result<(Self, Option<EventsFound>), Errno> {
        let inner =
            Inner { dir, heads: RefCell::default(), active: RefCell::default(), is_dirty: Cell::new(false) };
        let files = Self(Rc::new(inner));
        let mut names: Vec<u64> = files
            .0
            .dir
            .list()
            .await?
            .iter()
            .filter(|name| !name.is_dir)
            .filter_map(|name| after_of(&name.bytes))
            .collect();
        names.sort_unstable();
        for after in names {
            let bytes = readable(files.read_file(after, HEAD_BYTES).await)?;
            match read_head(&bytes) {
                Ok(head) if head.after == after => files.0.heads.borrow_mut().push_back(head),
                Ok(_) | Err(_) => {
                    tracing::warn!(
                        target: log_target::JOURNAL,
                        file = name_of(after),
                        "events of an earlier start cannot be read"
                    );
                    files.0.dir.remove(&name_of(after)).await?;
                }
            }
        }
        let found = files.found().await?;
        Ok((files, found))
    }

    /// Summarises the files. A last file without a readable batch is removed: it had no events, or none that are known.
    async fn found(&self) -> Result<Option<EventsFound>, Errno> {
        loop {
            let (first, last) = {
                let heads = self.0.heads.borrow();
                (heads.front().copied(), heads.back().copied())
            };
            let (Some(first), Some(last)) = (first, last) else { return Ok(None) };
            let batches = readable(self.batches(last).await)?;
            let Some(end) = batches.last() else {
                self.0.dir.remove(&name_of(last.after)).await?;
                self.0.heads.borrow_mut().pop_back();
                continue;
            };
            let count: usize = batches.iter().map(|batch| batch.events.len()).sum();
            let number = last.after + count as u64;
            return Ok(Some(EventsFound {
                last: number,
                life: self.0.heads.borrow().iter().rfind(|head| head.after < number).map(|head| head.life),
                applied: end.applied,
                closed: end.closed,
                installed_first: first.installed,
                installed: end.installed,
                silent: (end.closed && count == 0).then_some(last.life),
            }));
        }
    }

    /// Returns the number of the event before the first one that is stored.
    #[must_use]
    pub fn first(&self) -> Option<u64> {
        self.0.heads.borrow().front().map(|head| head.after)
    }

    /// Returns the number of the last event of a start. The inner value is `None` for the latest start, whose events
    /// have no end yet. The outer value is `None` if no file of the start is stored.
    #[must_use]
    pub fn end_of(&self, life: u64) -> Option<Option<u64>> {
        let heads = self.0.heads.borrow();
        let last = heads.iter().rposition(|head| head.life == life)?;
        Some(heads.get(last + 1).map(|next| next.after))
    }

    /// Returns the events after number `number` in the file that contains the next one. Each event comes with its
    /// number and the id of its start.
    ///
    /// # Errors
    /// The disk's error, or `NOT_FOUND` if some of the events are no longer stored.
    pub async fn after(&self, number: u64) -> Result<Vec<(u64, u64, Vec<u8>)>, Errno> {
        let (head, next) = {
            let heads = self.0.heads.borrow();
            let at = heads.iter().rposition(|head| head.after <= number).ok_or(Errno::NOT_FOUND)?;
            (heads[at], heads.get(at + 1).map(|next| next.after))
        };
        let batches = self.batches(head).await;
        let batches = batches.map_err(|errno| if errno.is_damage() { Errno::NOT_FOUND } else { errno })?;
        let events = batches.into_iter().flat_map(|batch| batch.events);
        let numbered: Vec<_> =
            (head.after + 1..).zip(events).map(|(at, event)| (at, head.life, event)).collect();
        let end = head.after + numbered.len() as u64;
        if next.is_some_and(|next| next != end) {
            return Err(Errno::NOT_FOUND);
        }
        Ok(numbered.into_iter().filter(|(at, ..)| *at > number).collect())
    }

    /// Passes all stored events to `each`, file by file.
    ///
    /// # Errors
    /// The disk's error.
    pub async fn all(&self, mut each: impl FnMut(&[u8])) -> Result<(), Errno> {
        let heads = self.0.heads.borrow().clone();
        for head in heads {
            let batches = readable(self.batches(head).await)?;
            batches.iter().flat_map(|batch| &batch.events).for_each(|event| each(event));
        }
        Ok(())
    }

    async fn batches(&self, head: EventsHead) -> Result<Vec<EventBatch>, Errno> {
        let bytes = self.read_file(head.after, usize::MAX).await?;
        Ok(read_events(&bytes).map(|(_, batches)| batches).unwrap_or_default())
    }

    async fn read_file(&self, after: u64, most: usize) -> Result<Vec<u8>, Errno> {
        let file = self.0.dir.open(&name_of(after), OpenOptions::default()).await?;
        let bytes = usize::try_from(file.stat().await?.bytes).unwrap_or(usize::MAX).min(most);
        let (count, buffer) = file.read_at(Buffer::heap(bytes), 0..bytes, 0).await;
        Ok(buffer.memory().get(..count?).unwrap_or_default().to_vec())
    }

    /// Appends a batch whose first event follows event `head.after`. If the current file is full, the batch begins a
    /// new file with this head. `sync` makes the batch durable.
    ///
    /// # Errors
    /// The disk's error. The next batch then begins a new file.
    pub async fn append(&self, head: EventsHead, batch: &EventBatch) -> Result<(), Errno> {
        let active = self.0.active.borrow_mut().take_if(|active| active.bytes < EVENT_FILE_BYTES);
        let mut active = match active {
            Some(active) => active,
            None => self.begin(head).await?,
        };
        let mut bytes = Vec::new();
        put_events_batch(&mut bytes, active.salt, batch).expect("an event is within its bounds");
        let buffer = Buffer::from_bytes(&bytes);
        active.file.write_at(buffer, 0..bytes.len(), active.bytes).await.0?;
        active.bytes += bytes.len() as u64;
        self.0.is_dirty.set(true);
        self.0.active.replace(Some(active));
        Ok(())
    }

    async fn begin(&self, head: EventsHead) -> Result<Active, Errno> {
        let Inner { dir, heads, .. } = &*self.0;
        self.sync().await?;
        let name = name_of(head.after);
        // A failed write may have left a file of this name. None of its events was reported.
        dir.remove(&name).await?;
        heads.borrow_mut().retain(|kept| kept.after != head.after);
        let options = OpenOptions { write: true, create: true, exclusive: true, ..OpenOptions::default() };
        let file = dir.open(&name, options).await?;
        let head = EventsHead { salt: u64::from_le_bytes(Core::current().random()), ..head };
        let bytes = put_events_head(&head);
        file.write_at(Buffer::from_bytes(&bytes), 0..bytes.len(), 0).await.0?;
        heads.borrow_mut().push_back(head);
        while heads.borrow().len() > EVENT_FILES_MAX {
            let oldest = heads.borrow_mut().pop_front().expect("there are many");
            dir.remove(&name_of(oldest.after)).await?;
        }
        Ok(Active { file, salt: head.salt, bytes: bytes.len() as u64 })
    }

    /// Makes all appended batches durable.
    ///
    /// # Errors
    /// The disk's error.
    pub async fn sync(&self) -> Result<(), Errno> {
        if !self.0.is_dirty.replace(false) {
            return Ok(());
        }
        let file = self.0.active.borrow().as_ref().map(|active| active.file.clone());
        if let Some(file) = file {
            file.sync_data().await?;
        }
        self.0.dir.sync().await
    }

    /// Removes all files, the newest last, because the next events do not continue the stored ones.
    ///
    /// # Errors
    /// The disk's error.
    pub async fn clear(&self) -> Result<(), Errno> {
        self.0.active.take();
        self.0.is_dirty.set(false);
        while let Some(oldest) = self.first() {
            self.0.dir.remove(&name_of(oldest)).await?;
            self.0.heads.borrow_mut().pop_front();
        }
        self.0.dir.sync().await
    }
}

/// Returns what was read. A file that the device cannot read any more counts as empty.
fn readable<T: Default>(read: Result<T, Errno>) -> Result<T, Errno> {
    match read {
        Err(errno) if errno.is_damage() => {
            tracing::warn!(target: log_target::JOURNAL, %errno, "a file of events is unreadable");
            Ok(T::default())
        }
        read => read,
    }
}

/// Whether `name` is the name of an event file.
#[must_use]
pub fn is_events(name: &[u8]) -> bool {
    after_of(name).is_some()
}

fn name_of(after: u64) -> String {
    format!("{PREFIX}{after:020}")
}

fn after_of(name: &[u8]) -> Option<u64> {
    let number = std::str::from_utf8(name).ok()?.strip_prefix(PREFIX)?;
    let after = number.parse().ok()?;
    (name_of(after).len() == name.len()).then_some(after)
}
