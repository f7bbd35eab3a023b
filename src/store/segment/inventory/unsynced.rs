//! Records of pinned files that are not known to be durable yet. The table shows them at once. The inventory's file
//! gets them after the content and the names are durable. Until then the log has the content.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use crate::base::ids::{Nanos, SegmentId};
use crate::base::limits::INLINE_UNSYNCED_MAX;
use crate::base::log_target;
use crate::store::segment::disk::folder_sync::FolderSync;
use crate::store::segment::locks::Locks;
use crate::uring::{Core, Dir, Errno, File, Notify, OpenOptions, Permit, Priority, join_in_groups, timeout};

use super::file::Inventory;
use super::record::Record;

/// Time for which such files are gathered. Files that are flushed together share the flushes of the disk.
const PAUSE: Nanos = Nanos::from_millis(200);
/// Files that end the pause. Their flushes then run beside further registrations, before these have to wait.
const ENOUGH: usize = INLINE_UNSYNCED_MAX / 4;
/// Files that are opened for one shared flush.
const OPENED_MAX: usize = 32;

/// File that has stayed open, with the permit for its descriptor.
type Open = (File, Permit);

/// Pinned files that are not known to be durable.
#[derive(Default)]
pub(super) struct Unsynced {
    records: BTreeMap<SegmentId, Record>,
    /// Files that have stayed open since their registration.
    open: BTreeMap<SegmentId, Open>,
    /// Files that the disk has failed to make durable. They are not flushed again: a second flush would report success
    /// for data that is lost.
    failed: BTreeSet<SegmentId>,
    /// Lock of `sync_files`. Of two flushes of one file, only the first would learn of an error.
    flushing: Rc<Locks<()>>,
    is_due: bool,
    /// Whether the disk has refused the last attempt.
    is_refused: bool,
    /// Notified after each attempt.
    flushed: Rc<Notify>,
    /// Notified when `has_enough` holds.
    gathered: Rc<Notify>,
}

impl Unsynced {
    pub(super) fn remove(&mut self, id: SegmentId) {
        self.records.remove(&id);
        self.failed.remove(&id);
        self.open.remove(&id);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    pub(super) fn has(&self, id: SegmentId) -> bool {
        self.records.contains_key(&id)
    }

    /// Returns whether the files are flushed without a pause. A disk that refuses them gets its pause.
    fn has_enough(&self) -> bool {
        self.records.len() >= ENOUGH + self.failed.len() && !self.is_refused
    }

    /// Returns the next records to flush up to `last`. It takes their open files out, because a descriptor reports an
    /// error to one flush only.
    fn batch(&mut self, last: Option<SegmentId>) -> Vec<(Record, Option<Open>)> {
        let mut opened = 0;
        let fits = |record: &&Record| {
            opened += usize::from(!self.open.contains_key(&record.id));
            Some(record.id) <= last && opened <= OPENED_MAX
        };
        let records = Vec::from_iter(self.due().take_while(fits).cloned());
        records
            .into_iter()
            .map(|record| {
                let open = self.open.remove(&record.id);
                (record, open)
            })
            .collect()
    }

    /// Returns the records that are still to be flushed.
    fn due(&self) -> impl DoubleEndedIterator<Item = &Record> {
        self.records.values().filter(|record| !self.failed.contains(&record.id))
    }
}

/// Folder of the pins, and the owner of its flushes.
#[derive(Clone)]
pub(in crate::store::segment) struct PinFolder {
    pub(in crate::store::segment) folder: Dir,
    pub(in crate::store::segment) sync: FolderSync,
}

impl Inventory {
    /// Shows the record of a pinned file at once. The file is made durable a little later, together with others.
    pub(in crate::store::segment) fn append_unsynced(&self, record: Record, file: File, pins: PinFolder) {
        self.show(&record);
        let is_due = {
            let mut log = self.0.log.borrow_mut();
            if let Some(permit) = Core::current().spare_descriptors().try_take() {
                log.unsynced.open.insert(record.id, (file, permit));
            }
            log.unsynced.records.insert(record.id, record);
            if log.unsynced.has_enough() {
                log.unsynced.gathered.notify();
            }
            std::mem::replace(&mut log.unsynced.is_due, true)
        };
        if !is_due {
            let inventory = self.clone();
            drop(Core::current().spawn(Priority::Bulk, async move {
                let gathered = Rc::clone(&inventory.0.log.borrow().unsynced.gathered);
                let has_enough = || inventory.0.log.borrow().unsynced.has_enough().then_some(());
                while inventory.0.log.borrow().unsynced.is_due {
                    let _either = timeout(PAUSE, gathered.until(has_enough)).await;
                    inventory.sync_files(&pins).await;
                }
            }));
        }
    }

    /// Returns the first segment whose file is not known to be durable. The log has its content.
    #[must_use]
    pub fn first_unsynced(&self) -> Option<SegmentId> {
        self.0.log.borrow().unsynced.records.keys().next().copied()
    }

    /// Waits while too many files are still to be flushed. Returns false if the disk refuses to flush them.
    pub(in crate::store::segment) async fn wait_for_flushes(&self) -> bool {
        let flushed = Rc::clone(&self.0.log.borrow().unsynced.flushed);
        let has_room = || {
            let unsynced = &self.0.log.borrow().unsynced;
            let has_room = unsynced.records.len() < INLINE_UNSYNCED_MAX + unsynced.failed.len();
            (has_room || unsynced.is_refused).then_some(has_room)
        };
        flushed.until(has_room).await
    }

    /// Makes the files durable that are pinned by now, and then their records.
    pub(in crate::store::segment) async fn sync_files(&self, pins: &PinFolder) {
        let flushing = Rc::clone(&self.0.log.borrow().unsynced.flushing);
        let _flushing = flushing.lock(()).await;
        let last = self.0.log.borrow().unsynced.due().next_back().map(|record| record.id);
        loop {
            let batch = {
                let unsynced = &mut self.0.log.borrow_mut().unsynced;
                let is_due = unsynced.due().next().is_some();
                unsynced.is_due = is_due;
                unsynced.batch(last)
            };
            if batch.is_empty() {
                return self.end_attempt(false);
            }
            let flushed = flush(pins, &batch).await;
            // A failed flush of the names is tried again, as it is for all pins.
            let mut is_refused = pins.sync.sync().await.is_err();
            for ((record, _), done) in batch.into_iter().zip(flushed) {
                if !self.0.log.borrow().unsynced.has(record.id) {
                    continue; // the segment was removed or replaced meanwhile
                }
                match done {
                    Ok(Ok(())) if !is_refused => {
                        self.0.log.borrow_mut().unsynced.remove(record.id);
                        self.record_later(record, &pins.sync);
                    }
                    Ok(Err(errno)) | Err(errno @ Errno::NOT_FOUND) => {
                        let path = &record.path;
                        tracing::error!(
                            target: log_target::SEGMENT,
                            %errno,
                            %path,
                            "a registered file is not durable; the log keeps its content"
                        );
                        self.0.log.borrow_mut().unsynced.failed.insert(record.id);
                    }
                    Ok(Ok(())) | Err(_) => is_refused = true,
                }
            }
            self.end_attempt(is_refused);
            if is_refused {
                return;
            }
        }
    }

    fn end_attempt(&self, is_refused: bool) {
        let unsynced = &mut self.0.log.borrow_mut().unsynced;
        unsynced.is_refused = is_refused;
        unsynced.flushed.notify();
    }
}

/// Flushes pinned files at the same time. The outer error of each is that of opening it.
async fn flush(pins: &PinFolder, batch: &[(Record, Option<Open>)]) -> Vec<Result<Result<(), Errno>, Errno>> {
    let open = async |(record, file): &(Record, Option<Open>)| match file {
        Some((file, _)) => Ok(file.clone()),
        None => Box::pin(pins.folder.open(&record.version().to_string(), OpenOptions::default())).await,
    };
    let files = join_in_groups(batch.iter().map(open)).await;
    join_in_groups(files.into_iter().map(async |file| Ok(file?.sync_segment().await))).await
}
