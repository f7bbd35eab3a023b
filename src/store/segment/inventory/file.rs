//! Inventory of the segments on this disk: a table in memory, and the file from which a start restores it.
//!
//! `Inventory::append` returns when its changes are durable, and only then does the table show them. Tasks that append
//! at the same time share one fdatasync. The file is an index and no authority: segments whose records are lost are
//! hashed again.

use std::cell::{Ref, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use crate::base::ids::{Digest, Nanos, SegmentId};
use crate::base::limits::{INVENTORY_PAGE_RECORDS, INVENTORY_SLACK_RECORDS};
use crate::base::log_target;
use crate::uring::{
    Core, Dir, Errno, File, Mapping, OneshotSender, OpenOptions, Priority, beside, oneshot, sleep, yield_now,
};

use crate::store::segment::disk::bytes::{read_into, write_all, write_file};
use crate::store::segment::disk::folder_sync::FolderSync;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::inventory::record::{Change, InventoryDamage, Record, header};
use crate::store::segment::inventory::table::{RecordState, Table};
use crate::store::segment::inventory::unsynced::Unsynced;
use crate::store::segment::private_names::SegmentVersion;

/// Name of the inventory's file in the private folder.
pub const INVENTORY: &str = "inventory";
const NEW: &str = "inventory.new";
/// Size in bytes from which the file is mapped, and decoded on another thread.
const LARGE_BYTES: u64 = 1024 * 1024;
/// Time for which the records of pins are gathered before they are written.
const LATER: Nanos = Nanos::from_millis(20);

/// Inventory of one store. Clones are the same one.
#[derive(Clone)]
pub struct Inventory(pub(super) Rc<Inner>);

pub(super) struct Inner {
    folder: Dir,
    /// Lock of the store. The tasks that write later may outlast the store, and must not delay its next opening.
    /// `None` if the caller has the lock of a stopped node's root instead.
    lock: Option<Weak<File>>,
    table: RefCell<Table>,
    pub(super) log: RefCell<Log>,
}

/// Changes that wait for the next flush.
struct Waiting {
    changes: Vec<Change>,
    /// Whether the table shows the changes already.
    are_shown: bool,
    /// Whether the flush has to write a new file.
    is_anew: bool,
    answer: OneshotSender<Result<(), DiskError>>,
}

#[derive(Default)]
pub(super) struct Log {
    /// Open file. `None` if the file is not trusted, so that the next flush writes a new one.
    file: Option<File>,
    end: u64,
    records: usize,
    /// Bytes of a record in the last new file, if that did not fit the disk.
    refused_bytes_each: u64,
    waiting: Vec<Waiting>,
    flushing: bool,
    /// Records that the table shows and the file gets a little later.
    later: BTreeMap<SegmentId, Record>,
    is_later_due: bool,
    /// Records that the table shows, of files that are not durable yet.
    pub(super) unsynced: Unsynced,
}

impl Log {
    /// Drops the records that were to be written later if newer changes take their place.
    fn supersede(&mut self, changes: &[Change], table: &Table) {
        if self.later.is_empty() && self.unsynced.is_empty() {
            return;
        }
        for change in changes {
            let (id, older) = match change {
                Change::Drop(id) => (*id, None),
                Change::Put(record) | Change::Intend(record) => (record.id, table.at_path(&record.path)),
            };
            for id in older.map(|(older, _)| older.id).into_iter().chain([id]) {
                self.later.remove(&id);
                self.unsynced.remove(id);
            }
        }
    }
}

impl Inventory {
    /// Reads the inventory's file in `folder`. Every record is suspect until the file that it names was checked.
    pub(in crate::store::segment) async fn load(
        folder: Dir,
        lock: Option<&Rc<File>>,
    ) -> Result<(Self, Option<InventoryDamage>), DiskError> {
        let options = OpenOptions { write: true, create: true, ..OpenOptions::default() };
        let file = folder.open(INVENTORY, options).await.map_err(failed(Doing::Open, INVENTORY))?;
        let (bytes, unreadable) = content(&file).await?;
        let end = bytes.len() as u64;
        let has_header = bytes.starts_with(&header());
        let read = move || Table::read(bytes);
        let (table, records, damage) = if end < LARGE_BYTES { read() } else { beside(read).await };
        let damage = damage.or(unreadable);
        // The next flush replaces a file of an older version by one of the current version.
        let sound = damage.is_none() && has_header;
        let log = Log { file: sound.then_some(file), end, records, ..Log::default() };
        let inner = Inner {
            folder,
            lock: lock.map(Rc::downgrade),
            table: RefCell::new(table),
            log: RefCell::new(log),
        };
        Ok((Self(Rc::new(inner)), damage))
    }

    /// Makes changes durable, then shows them in the table. The call continues to its end even if the caller drops the
    /// future.
    pub(in crate::store::segment) async fn append(&self, changes: Vec<Change>) -> Result<(), DiskError> {
        self.0.log.borrow_mut().supersede(&changes, &self.table());
        self.write_soon(changes, false).await
    }

    /// Shows the record of a pinned file at once. The file gets it a little later, together with others, once the names
    /// of the pins are durable. A power cut before that costs no more than another look at the pinned file.
    pub(in crate::store::segment) fn append_later(&self, record: Record, pins: &FolderSync) {
        self.show(&record);
        self.record_later(record, pins);
    }

    /// Puts a record into the table before the file has it.
    pub(super) fn show(&self, record: &Record) {
        let put = Change::Put(record.clone());
        self.0.log.borrow_mut().supersede(std::slice::from_ref(&put), &self.table());
        self.0.table.borrow_mut().apply(put, RecordState::Held);
    }

    /// Writes a record a little later that the table shows already.
    pub(super) fn record_later(&self, record: Record, pins: &FolderSync) {
        let is_due = {
            let mut log = self.0.log.borrow_mut();
            log.later.insert(record.id, record);
            std::mem::replace(&mut log.is_later_due, true)
        };
        if !is_due {
            let inventory = self.clone();
            let pins = pins.clone();
            let write = async move {
                while inventory.0.log.borrow().is_later_due {
                    sleep(LATER).await;
                    inventory.write_later(&pins).await;
                }
            };
            drop(Core::current().spawn(Priority::Bulk, write));
        }
    }

    /// Writes the records that were to be written later.
    pub(in crate::store::segment) async fn write_later(&self, pins: &FolderSync) {
        let named: Vec<SegmentId> = self.0.log.borrow().later.keys().copied().collect();
        if named.is_empty() {
            // Newer changes have taken the place of these records.
            self.0.log.borrow_mut().is_later_due = false;
            return;
        }
        if let Err(errno) = pins.sync().await {
            tracing::warn!(
                target: log_target::SEGMENT,
                %errno,
                "the names of pins are not durable; the next pin tries it again"
            );
            self.0.log.borrow_mut().is_later_due = false;
            return;
        }
        let changes: Vec<Change> = {
            let mut log = self.0.log.borrow_mut();
            let taken = named.iter().filter_map(|id| log.later.remove(id)).map(Change::Put).collect();
            log.is_later_due = !log.later.is_empty();
            taken
        };
        if let Err(error) = self.write_soon(changes, true).await {
            // The next flush writes the whole table.
            tracing::debug!(target: log_target::SEGMENT, %error, "records of pins are not written yet");
        }
    }

    async fn write_soon(&self, changes: Vec<Change>, are_shown: bool) -> Result<(), DiskError> {
        if changes.is_empty() {
            return Ok(());
        }
        self.join_flush(changes, are_shown, false).await
    }

    /// Replaces the file by one without the records of removed segments, which have their paths.
    pub(crate) async fn write_anew(&self) -> Result<(), DiskError> {
        // After a new file that has not fitted, nothing could be appended to the old one.
        let bytes = self.0.log.borrow().end;
        if self.0.folder.space().await.is_ok_and(|space| space.total > 0 && space.available < 2 * bytes) {
            return Err(failed(Doing::Write, NEW)(Errno::NO_SPACE));
        }
        self.join_flush(Vec::new(), false, true).await
    }

    async fn join_flush(
        &self,
        changes: Vec<Change>,
        are_shown: bool,
        is_anew: bool,
    ) -> Result<(), DiskError> {
        let (answer, receiver) = oneshot();
        let is_flushing = {
            let mut log = self.0.log.borrow_mut();
            log.waiting.push(Waiting { changes, are_shown, is_anew, answer });
            std::mem::replace(&mut log.flushing, true)
        };
        if !is_flushing {
            drop(Core::current().spawn(Priority::Bulk, flush(self.clone())));
        }
        receiver.await.unwrap_or_else(|| Err(failed(Doing::Write, INVENTORY)(Errno::CANCELED)))
    }

    /// Returns the table.
    pub(in crate::store::segment) fn table(&self) -> Ref<'_, Table> {
        self.0.table.borrow()
    }

    /// Changes the state of a record. This is done in memory only, because every start checks the files again.
    pub(in crate::store::segment) fn set_standing(&self, id: SegmentId, standing: RecordState) {
        self.0.table.borrow_mut().set_standing(id, standing);
    }

    /// Frees the unused memory of the table. The call blocks the core for a pass over all records.
    pub(crate) fn pack(&self) {
        self.0.table.borrow_mut().pack();
    }

    /// Believes all records, whose files are then looked at later.
    pub(in crate::store::segment) fn believe_all(&self) {
        self.0.table.borrow_mut().believe_all();
    }

    /// Notes pins that were found in `pins/`. They come in the order of their ids.
    pub(in crate::store::segment) fn set_pins(&self, versions: &[SegmentVersion]) {
        self.0.table.borrow_mut().set_pins(versions);
    }

    /// Notes that a pin was created or removed.
    pub(in crate::store::segment) fn set_pin(&self, version: SegmentVersion, stands: bool) {
        self.0.table.borrow_mut().set_pin(version, stands);
    }

    /// Returns the last segment before an id that has a record or a pin with this root.
    pub(in crate::store::segment) fn last_with_content(
        &self,
        root: Digest,
        before: Option<SegmentId>,
    ) -> Option<SegmentId> {
        self.0.table.borrow_mut().last_with_content(root, before)
    }

    /// Returns whether a version has a pin.
    pub(in crate::store::segment) fn is_pinned(&self, version: &SegmentVersion) -> bool {
        self.table().is_pinned(version)
    }

    /// Removes a segment from the table at once. The caller appends the change `Drop` for it.
    pub(in crate::store::segment) fn forget(&self, id: SegmentId) {
        self.0.table.borrow_mut().apply(Change::Drop(id), RecordState::Held);
    }

    /// Ends all landings of the previous process. Those in `landed` are held, and all other intents are dropped. No
    /// task may append before this has ended.
    pub(in crate::store::segment) async fn settle(&self, landed: &[Record]) -> Result<(), DiskError> {
        let changes: Vec<Change> = landed.iter().cloned().map(Change::Put).collect();
        let intents = self.0.table.borrow_mut().take_intents();
        self.0.log.borrow_mut().file = None;
        let written = self.write(&changes).await;
        let mut table = self.0.table.borrow_mut();
        match &written {
            Ok(()) => changes.into_iter().for_each(|change| table.apply(change, RecordState::Held)),
            Err(_) => table.set_intents(intents),
        }
        written
    }

    async fn write(&self, changes: &[Change]) -> Result<(), DiskError> {
        let (file, end, records) = {
            let log = self.0.log.borrow();
            (log.file.clone(), log.end, log.records + changes.len())
        };
        let live = self.0.table.borrow().live();
        let Some(file) = file.filter(|_| records <= 2 * live + INVENTORY_SLACK_RECORDS) else {
            return self.rewrite(changes).await;
        };
        let mut bytes = Vec::new();
        changes.iter().for_each(|change| change.encode(&mut bytes));
        let written = match write_all(&file, INVENTORY, &bytes, end).await {
            Ok(()) => file.sync_data().await.map_err(failed(Doing::SyncData, INVENTORY)),
            Err(error) => Err(error),
        };
        if written.is_err() {
            // After a failed write or sync the content of the file is unknown. It is replaced by a new file, or not
            // used.
            return self.rewrite(changes).await;
        }
        let mut log = self.0.log.borrow_mut();
        log.end = end + bytes.len() as u64;
        log.records = records;
        Ok(())
    }

    /// Writes a new file with the whole table and `changes`, and replaces the old one by it.
    async fn rewrite(&self, changes: &[Change]) -> Result<(), DiskError> {
        // On a full disk, each removal would otherwise encode the whole table.
        let refused = self.0.log.borrow().refused_bytes_each;
        let folder = &self.0.folder;
        let needed = refused * self.0.table.borrow().live() as u64;
        if needed > LARGE_BYTES && folder.space().await.is_ok_and(|space| space.available < needed) {
            self.0.log.borrow_mut().file = None;
            return Err(failed(Doing::Write, NEW)(Errno::NO_SPACE));
        }
        let mut bytes = header().to_vec();
        let mut last = None;
        // The table may be very large, and other tasks wait for the core. Segments that are forgotten meanwhile are
        // dropped by changes that come after these records.
        while let Some(next) = self.encode_page(last, &mut bytes) {
            last = Some(next);
            yield_now().await;
        }
        let live = {
            let table = self.0.table.borrow();
            table.intents().for_each(|intent| Change::Intend(intent.clone()).encode(&mut bytes));
            table.live()
        };
        changes.iter().for_each(|change| change.encode(&mut bytes));
        self.0.log.borrow_mut().file = None;
        let file = write_file(folder, NEW, &bytes).await;
        let is_full = file.as_ref().is_err_and(DiskError::is_disk_full);
        self.0.log.borrow_mut().refused_bytes_each =
            if is_full { (bytes.len() / (live + changes.len()).max(1)) as u64 } else { 0 };
        if is_full {
            let _removed_by_the_next_attempt = folder.remove(NEW).await;
        }
        let file = file?;
        folder.rename(NEW, folder, INVENTORY).await.map_err(failed(Doing::Rename, NEW))?;
        folder.sync().await.map_err(failed(Doing::SyncFolder, INVENTORY))?;
        let mut log = self.0.log.borrow_mut();
        (log.file, log.end, log.records) = (Some(file), bytes.len() as u64, live + changes.len());
        Ok(())
    }

    /// Encodes the next records after `after`. Returns the id of the last one, if there is any.
    fn encode_page(&self, after: Option<SegmentId>, bytes: &mut Vec<u8>) -> Option<SegmentId> {
        let table = self.0.table.borrow();
        let log = self.0.log.borrow();
        let page = table.after(after).take(INVENTORY_PAGE_RECORDS).map(|(record, _)| {
            if !log.later.contains_key(&record.id) && !log.unsynced.has(record.id) {
                Change::Put(record.clone()).encode(bytes);
            }
            record.id
        });
        page.last()
    }
}

/// Returns the bytes of the inventory's file, and the position from which the disk cannot read it.
async fn content(file: &File) -> Result<(Mapping, Option<InventoryDamage>), DiskError> {
    let all = file.stat().await.map_err(failed(Doing::Stat, INVENTORY))?.bytes;
    // The store's lock keeps other processes from changing the file while it is mapped.
    if all >= LARGE_BYTES
        && let Ok(mapped) = file.map().await
    {
        return Ok((mapped, None));
    }
    let mut bytes = Vec::new();
    let unreadable = match read_into(file, INVENTORY, &mut bytes).await {
        Ok(()) => None,
        Err(error) if error.errno.is_damage() => {
            let offset = bytes.len() as u64;
            Some(InventoryDamage { offset, bytes: all.saturating_sub(offset) })
        }
        Err(error) => return Err(error),
    };
    Ok((Mapping::owned(bytes.into()), unreadable))
}

/// Writes waiting changes until none are left. This is a task of its own, because a waiting task may give up.
async fn flush(inventory: Inventory) {
    loop {
        let waiting = std::mem::take(&mut inventory.0.log.borrow_mut().waiting);
        if waiting.is_empty() {
            inventory.0.log.borrow_mut().flushing = false;
            return;
        }
        if waiting.iter().any(|one| one.is_anew) {
            inventory.0.log.borrow_mut().file = None;
        }
        let mut changes = Vec::new();
        let mut are_shown = Vec::new();
        let mut answers = Vec::new();
        for waiting in waiting {
            are_shown.extend(std::iter::repeat_n(waiting.are_shown, waiting.changes.len()));
            changes.extend(waiting.changes);
            answers.push(waiting.answer);
        }
        let result = match inventory.0.lock.as_ref().map(Weak::upgrade) {
            // Another store may have opened the file by now.
            Some(None) => Err(failed(Doing::Write, INVENTORY)(Errno::CANCELED)),
            _held_until_written => inventory.write(&changes).await,
        };
        if result.is_ok() {
            let mut table = inventory.0.table.borrow_mut();
            let hidden = changes.into_iter().zip(are_shown).filter(|(_, is_shown)| !is_shown);
            hidden.for_each(|(change, _)| table.apply(change, RecordState::Held));
        }
        for answer in answers {
            // A task that does not wait any more needs no result.
            let _gone = answer.give(result.clone());
        }
    }
}

/// Returns the records of an inventory's file, for callers that only read it, and the position from which the file is
/// unreadable.
#[must_use]
pub fn records_in(file: &[u8]) -> (Vec<Record>, Option<InventoryDamage>) {
    let (table, _, damage) = Table::read(file);
    (table.into_records().collect(), damage)
}
