//! Lands files in `staging/` that are further names of verified, durable files.
//!
//! These are the steps of `land` from the intent on, for many files at once. No file is opened or flushed.

use std::collections::BTreeMap;

use futures_util::future::join;
use futures_util::stream::{self, StreamExt};

use crate::base::broken::{self, Broken};
use crate::base::limits::{CHUNK_BYTES, STORE_OPERATIONS_MAX};
use crate::store::segment::directory::folders::open_folders_max;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::inventory::record::{Change, Record};
use crate::store::segment::options::Ownership;
use crate::store::segment::private_names::SegmentVersion;
use crate::uring::{Dir, Errno, Reach, Room, join_in_groups};

use super::landed::LandError;
use super::state::Lander;

/// State of one such landing.
struct Linked {
    record: Record,
    /// Version that had the name before.
    replaced: Option<SegmentVersion>,
    outcome: Result<(), LandError>,
}

impl Lander {
    /// Gives staged links their final names, and records them. The caller has claimed their segments. The results are
    /// in the order of the records.
    pub(in crate::store::segment) async fn land_linked(
        &self,
        records: Vec<Record>,
    ) -> Vec<Result<(), LandError>> {
        let paths = records.iter().map(|record| record.path.clone()).collect();
        let _names = self.base.directory.lock_names(paths).await;
        let mut all = Vec::from_iter(records.into_iter().map(|record| self.begin_linked(record)));
        let intended = self.intend_linked(&all).await;
        fail(all.iter_mut(), intended);
        let mut folders = BTreeMap::<String, Vec<&mut Linked>>::new();
        for one in all.iter_mut().filter(|one| one.outcome.is_ok()) {
            folders.entry(one.record.path.folder().to_owned()).or_default().push(one);
        }
        let name_all = async |mut inside: Vec<&mut Linked>| {
            let named = self.name_in_folder(&mut inside).await;
            fail(inside.into_iter(), named);
        };
        stream::iter(folders.into_values()).for_each_concurrent(open_folders_max(), name_all).await;
        let recorded = self.base.inventory.append(going(&all).cloned().map(Change::Put).collect()).await;
        fail(all.iter_mut(), recorded);
        let tidy = async |one: &Linked| {
            self.tidy_one(one.record.version(), false, one.replaced.filter(|_| one.outcome.is_ok())).await;
        };
        stream::iter(&all).for_each_concurrent(STORE_OPERATIONS_MAX, tidy).await;
        all.into_iter().map(|one| one.outcome).collect()
    }

    /// Refuses a landing whose name belongs to a newer version or to an engine by now.
    fn begin_linked(&self, record: Record) -> Linked {
        let table = self.base.inventory.table();
        let known = table.at_path(&record.path).map(|(known, _)| known);
        let is_in_the_way = |known: &&Record| known.id > record.id || known.owner == Ownership::Engine;
        let outcome =
            known.filter(is_in_the_way).map_or(Ok(()), |by| Err(LandError::Superseded { by: by.id }));
        Linked { replaced: known.map(Record::version), record, outcome }
    }

    /// Makes the intents durable, and the names of the chunk lists.
    async fn intend_linked(&self, all: &[Linked]) -> Result<(), DiskError> {
        let intents = going(all).filter(|_| !broken::is(Broken::LinkWithoutIntent));
        let lists = async {
            match going(all).any(|record| record.len > CHUNK_BYTES as u64) {
                true => self.base.digests.folder.sync().await.map_err(failed(Doing::SyncFolder, "digests")),
                false => Ok(()),
            }
        };
        let intended = self.base.inventory.append(intents.cloned().map(Change::Intend).collect());
        let (intended, listed) = join(intended, lists).await;
        intended.and(listed)
    }

    /// Gives the files of one folder their names, durably.
    async fn name_in_folder(&self, inside: &mut [&mut Linked]) -> Result<(), DiskError> {
        let first = inside[0].record.clone();
        let folder = Box::pin(self.folder_for(&first)).await?;
        let name = async |one: &mut &mut Linked| {
            one.outcome = self.name_linked(&one.record, &folder).await.map_err(LandError::from);
        };
        join_in_groups(inside.iter_mut().map(name)).await;
        if broken::is(Broken::LinkUnsynced) {
            return Ok(());
        }
        folder.sync_segments().await.map_err(failed(Doing::SyncFolder, first.path.folder()))
    }

    /// Opens the folder of a file. The new folders of a key may take half of the reserve. The one folder of the kept
    /// versions is never refused, because the deletion of a key waits for it.
    async fn folder_for(&self, record: &Record) -> Result<Dir, DiskError> {
        let directory = &self.base.directory;
        let path = &record.path;
        if record.id.is_kept() {
            return directory.make_folder(path.folder()).await;
        }
        let _room = match directory.folder_of(path).await {
            Err(Errno::NOT_FOUND) => {
                let folders = path.folder().split('/').map(|_| Room::of_file(1));
                let granted = self.space.grant(folders.fold(Room::default(), Room::plus), Reach::IntoReserve);
                granted.await.map_err(failed(Doing::Create, path.folder()))?
            }
            Ok(_) | Err(_) => None,
        };
        let folder = directory.make_folder(path.folder()).await?;
        // A folder that cannot be given away, such as another user's, must not cost a replica.
        if self.base.permissions.is_for_owner(path)
            && let Err(error) = directory.give_folders(path).await
        {
            self.base.permissions.withheld().note(error);
        }
        Ok(folder)
    }

    async fn name_linked(&self, record: &Record, folder: &Dir) -> Result<(), DiskError> {
        let path = &record.path;
        let older = self.base.inventory.table().at_path(path).map(|(older, _)| older.version());
        if let Some(older) = older.filter(|older| older.id != record.id) {
            Box::pin(self.pins.pin_replaced(older, folder, path)).await;
            if older.root != record.root {
                Box::pin(self.pins.pin_awaited(older, folder)).await?;
            }
        }
        self.give_name(record.version(), &record.identity, folder, path).await?;
        if self.base.disk.are_rename_flags_refused() {
            // A plain rename between two names of one file leaves both.
            self.staging.note_staged(record.version());
        }
        Ok(())
    }
}

/// Returns the records of the landings that have not failed.
fn going(all: &[Linked]) -> impl Iterator<Item = &Record> {
    all.iter().filter(|one| one.outcome.is_ok()).map(|one| &one.record)
}

/// Fails the landings that have not failed yet, if an operation that they share has failed.
fn fail<'a>(all: impl Iterator<Item = &'a mut Linked>, done: Result<(), DiskError>) {
    if let Err(error) = done {
        all.filter(|one| one.outcome.is_ok()).for_each(|one| one.outcome = Err(error.clone().into()));
    }
}
