//! Removes segments that are no longer wanted, and those whose files are damaged. A damaged file goes to the
//! quarantine, and so does a file that no record knows.

use std::collections::BTreeSet;

use crate::base::ids::SegmentId;
use crate::base::log_target;
use crate::store::segment::directory::look::Folders;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk::look::{absent, look_at};
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::inventory::record::Record;
use crate::store::segment::inventory::table::RecordState;
use crate::store::segment::options::Ownership;
use crate::store::segment::path::{RelativePath, is_cut_file, is_put_file};
use crate::store::segment::private_names::GoneName;
use crate::store::segment::quarantine::state::Why;
use crate::store::segment::trash::TrashCause;
use crate::uring::{Dir, Errno, FileKind};

use super::state::Removal;

/// Result of taking a segment out of the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Gone {
    /// The file was removed, or moved to quarantine.
    File,
    /// Only the record and the pin were removed. The file belongs to the engine, or is not the one that was recorded.
    Record,
    /// The segment was not known.
    Unknown,
}

impl Removal {
    /// Removes a segment that the manifest has dropped, and its staged data. The file is removed only if Ringway owns
    /// its name. Otherwise only the record and the pin are removed. Open readers continue, and a landing in progress is
    /// waited for. A repeated call is no error.
    ///
    /// # Errors
    /// A disk operation fails. If the file itself could not be removed, the segment is held as before. A later call
    /// continues the removal.
    pub async fn remove(&self, id: SegmentId) -> Result<Gone, DiskError> {
        self.remove_or_release(id, false).await
    }

    /// Removes a segment like [`remove`](Self::remove). With `keeps_name`, whatever has the segment's path stays.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn remove_or_release(&self, id: SegmentId, keeps_name: bool) -> Result<Gone, DiskError> {
        let _claim = self.staging.give_up(id).await?;
        let was_open = self.pins.is_held_open(id);
        let gone = self.take_out(id, None, keeps_name).await?;
        if self.disowned.borrow().contains(&id) && self.base.inventory.root_of(id).is_some() {
            // An object has taken the name meanwhile, and has left a pin.
            Box::pin(self.take_out(id, None, keeps_name)).await?;
        }
        let unheld = self.unheld.borrow_mut().remove(&id);
        if let Some(path) = unheld.filter(|_| !keeps_name) {
            Box::pin(self.remove_folders(id, &path, Gone::Unknown)).await;
        }
        self.trash.end_expecting(id, was_open);
        self.trash.forget_removal(id);
        self.disowned.borrow_mut().remove(&id);
        Ok(gone)
    }

    /// Moves a damaged segment's file to quarantine, so that the segment can be fetched again. An engine's own file
    /// stays at its path, and is no longer held.
    ///
    /// # Errors
    /// A disk operation fails. The segment is then no longer held.
    pub async fn quarantine(&self, id: SegmentId, why: Why) -> Result<Gone, DiskError> {
        self.take_out(id, Some(why), false).await
    }

    async fn take_out(&self, id: SegmentId, why: Option<Why>, keeps_name: bool) -> Result<Gone, DiskError> {
        self.lander.forget_landing(id);
        let Some((record, was)) =
            self.base.inventory.table().known(id).map(|(record, was)| (record.clone(), was))
        else {
            self.pins.move_pins_to_trash(id).await?;
            self.pins.drop_pins(id).await?;
            return self.take_unfinished(id, why.as_ref()).await;
        };
        let name = self.base.directory.lock_name(record.path.clone()).await;
        if self.base.inventory.table().known(id).is_none_or(|(now, _)| *now != record) {
            return Ok(Gone::Unknown); // the record was replaced while this call waited for the name's lock
        }
        if why.is_none() {
            // `take_file` does the same for a kept version, with the look that it needs anyway.
            if !is_kept_version(&record) {
                self.remove_spoilt(&record).await?;
            }
            self.trash.expect_record(&record, TrashCause::Deleted);
        }
        self.base.inventory.set_standing(id, RecordState::Suspect);
        let is_owned =
            (self.base.disk.options.is_owned)(record.path.as_str()) || is_put_file(record.path.as_str());
        let removes =
            self.base.directory.removes_engine_files() || is_owned || self.disowned.borrow().contains(&id);
        let gone = match record.owner {
            _ if keeps_name && !is_owned => Gone::Record,
            Ownership::Engine if removes && why.is_none() => self.take_engine_file(&record).await?,
            Ownership::Engine => Gone::Record,
            Ownership::Ours if why.is_none() && self.pins.is_registered_again(&record) => Gone::Record,
            Ownership::Ours => match self.take_file(&record, why.as_ref()).await {
                Ok(gone) => gone,
                Err(error) => {
                    if why.is_none() {
                        // The file is still at its path. The next attempt to remove the segment finds it as it was.
                        self.base.inventory.set_standing(id, was);
                    }
                    return Err(error);
                }
            },
        };
        if why.is_none() && self.trash.is_expected(record.version()) {
            self.pins.move_pins_to_trash(id).await?;
        }
        if record.owner == Ownership::Engine && !is_owned {
            self.base.directory.note_engine_folder(&record.path);
        }
        if why.is_none() && record.owner == Ownership::Ours && (gone == Gone::File || !keeps_name) {
            self.release_folders(&record, [name], gone).await;
        }
        self.pins.forget_record(&record).await.map(|()| gone)
    }

    /// Unlinks a record's file, or moves it to quarantine. Without a reason for quarantine, the file is unlinked if it
    /// is the very file that was verified. Any other file is moved to quarantine.
    pub(super) async fn take_file(&self, record: &Record, why: Option<&Why>) -> Result<Gone, DiskError> {
        let path = record.path.as_str();
        let folder = match self.base.directory.folder_of(&record.path).await {
            Ok(folder) => folder,
            Err(errno) => {
                absent::<()>(errno, Doing::Open, path)?;
                return self.base.directory.keep_name(&record.path).await.map(|()| Gone::Record);
            }
        };
        let name = record.path.name();
        let left = match look_at(&folder, name, path).await? {
            Some(found) if !self.is_of_another(record, &found).await? => Some(found),
            Some(_) | None => None,
        };
        let Some(found) = left else {
            self.base.directory.keep_name(&record.path).await?;
            return Ok(Gone::Record);
        };
        let is_known = found == record.identity || self.base.inventory.is_known(&record.path, &found);
        let unknown = Why::Unknown(found);
        match why.or((!is_known).then_some(&unknown)) {
            // Only Ringway puts files into the folder of the kept versions, and erased bytes may stay nowhere.
            _ if is_kept_version(record) && why.is_none() => {
                folder.remove(name).await.map_err(failed(Doing::Unlink, path))?;
            }
            Some(why) => self.quarantine.set_aside(&folder, &record.path, &found, why).await?,
            None => {
                let gone = GoneName::new(record.version(), &found);
                self.take_known(&folder, &record.path, &found, gone).await?;
            }
        }
        self.base.directory.sync_folder(record.path.folder()).await?;
        Ok(Gone::File)
    }

    /// Unlinks a hidden file that has changed: a piece of a cut, or the content of a put. Nobody else frees its space.
    pub(in crate::store::segment) async fn remove_spoilt(&self, record: &Record) -> Result<(), DiskError> {
        let is_hidden = is_cut_file(record.path.as_str()) || is_put_file(record.path.as_str());
        if !is_hidden || self.pins.is_registered_again(record) {
            return Ok(());
        }
        let Some(folder) = self.base.directory.reachable_folder_of(&record.path).await? else {
            return Ok(());
        };
        if let Some(found) = look_at(&folder, record.path.name(), record.path.as_str()).await?
            && found != record.identity
            && !self.is_of_another(record, &found).await?
        {
            folder.remove(record.path.name()).await.map_err(failed(Doing::Unlink, &record.path))?;
            self.base.directory.sync_folder(record.path.folder()).await?;
        }
        Ok(())
    }

    /// Unlinks an engine's own file, if it is still the one that was registered. Any other file stays.
    pub(super) async fn take_engine_file(&self, record: &Record) -> Result<Gone, DiskError> {
        let path = record.path.as_str();
        let Some(folder) = self.base.directory.reachable_folder_of(&record.path).await? else {
            return Ok(Gone::Record);
        };
        let found = look_at(&folder, record.path.name(), path).await?;
        if found != Some(record.identity) || self.pins.is_proposed(&record.identity).await? {
            return Ok(Gone::Record);
        }
        let gone = GoneName::new(record.version(), &record.identity);
        self.take_known(&folder, &record.path, &record.identity, gone).await?;
        self.base.directory.sync_folder(record.path.folder()).await?;
        Ok(Gone::File)
    }

    /// Returns whether the file under a record's name belongs to a newer segment. Either that segment has landed and is
    /// not recorded yet, or the engine has put the file there to register it.
    async fn is_of_another(&self, record: &Record, found: &Identity) -> Result<bool, DiskError> {
        if *found == record.identity {
            return Ok(false);
        }
        let is_landed = self
            .base
            .inventory
            .table()
            .intents_at(&record.path)
            .iter()
            .any(|intent| intent.identity == *found && intent.id != record.id);
        Ok(is_landed || self.pins.is_proposed(found).await?)
    }

    /// Unlinks the very file that was checked. Another process may have replaced the file since. Therefore the file is
    /// first moved to `staging/`, where no other process puts anything, and checked again there.
    async fn take_known(
        &self,
        folder: &Dir,
        path: &RelativePath,
        found: &Identity,
        gone: GoneName,
    ) -> Result<(), DiskError> {
        let staging = &self.staging.folder;
        let version = gone.version();
        // A start moves a file with the name of a removal to the trash, and discards staged data.
        let is_barred = self.trash.is_barred(version.id);
        let gone = if is_barred { version.to_string() } else { gone.to_string() };
        // A power cut may have brought the file's staged name back. A rename between two names of a file does nothing.
        if is_barred && self.staging.has_staged(&version) {
            self.staging.unlink_staged(version).await?;
        }
        match folder.rename(path.name(), staging, &gone).await {
            Ok(()) => {}
            Err(Errno::NOT_FOUND) => return Ok(()),
            // An additional name may need an additional block, and the removal may be what frees space.
            Err(errno) if errno.is_disk_full() => {
                return match look_at(folder, path.name(), path.as_str()).await? {
                    Some(still) if still == *found => {
                        self.trash.move_named_to_trash(version, path, folder, path.name()).await?;
                        folder.remove(path.name()).await.map_err(failed(Doing::Unlink, path))
                    }
                    Some(_) | None => Err(failed(Doing::Rename, path)(errno)),
                };
            }
            Err(errno) => return Err(failed(Doing::Rename, path)(errno)),
        }
        let moved = async {
            let came = look_at(staging, &gone, path.as_str()).await?;
            if came == Some(*found) {
                self.trash.move_named_to_trash(version, path, staging, &gone).await?;
            }
            Ok(came)
        };
        let moved: Result<_, DiskError> = moved.await;
        if moved.as_ref().is_err_and(|error| error.errno.is_shortage()) {
            // The next attempt looks for the file under its path.
            let _else_the_next_start_finds_it =
                self.base.disk.rename_to_free(staging, &gone, folder, path.name()).await;
        }
        let came = moved?;
        if came == Some(*found) {
            return staging.remove(&gone).await.map_err(failed(Doing::Unlink, path));
        }
        if let Some(came) = came
            && self.pins.is_proposed(&came).await?
            && self.base.disk.rename_to_free(staging, &gone, folder, path.name()).await.is_ok()
        {
            return Ok(());
        }
        let aside = self.lander.set_exchanged_aside(&gone, path).await;
        if aside.is_err() {
            let back = self.base.disk.rename_to_free(staging, &gone, folder, path.name()).await;
            tracing::warn!(
                target: log_target::SEGMENT,
                %path,
                ?back,
                "a file under a final name could not be moved to quarantine"
            );
        }
        aside
    }

    /// Completes a removal that a crash has interrupted.
    pub(in crate::store::segment) async fn end_removal(&self, gone: GoneName) -> Result<(), DiskError> {
        let staging = &self.staging.folder;
        let name = gone.to_string();
        let stat = staging.stat_name(&name).await.map_err(failed(Doing::Stat, &name))?;
        let found = Identity::from(stat);
        if stat.kind == FileKind::Regular && gone.means(&found) {
            let record =
                self.base.inventory.table().known(gone.version().id).map(|(record, _)| record.clone());
            record.inspect(|record| self.trash.expect_record(record, TrashCause::Deleted));
            self.trash.move_to_trash(gone.version(), staging, &name).await?;
            return staging.remove(&name).await.map_err(failed(Doing::Unlink, &name));
        }
        let whence = self.base.inventory.path_of(gone.version().id);
        self.quarantine.set_aside_from(staging, &name, &whence, &found, &Why::Unknown(found)).await
    }

    /// Removes the files that failed landings of removed segments have left at a path.
    ///
    /// # Errors
    /// A disk operation fails.
    pub(crate) async fn clear_unfinished(
        &self,
        path: &RelativePath,
        is_removed: impl Fn(&SegmentId) -> bool,
    ) -> Result<(), DiskError> {
        let ids = BTreeSet::from_iter(self.base.inventory.table().intents_at(path).iter().map(|one| one.id));
        for id in ids.into_iter().filter(is_removed) {
            let _claim = self.staging.give_up(id).await?;
            self.take_unfinished(id, None).await?;
        }
        Ok(())
    }

    /// Removes the file that a failed landing has left under a segment's name.
    async fn take_unfinished(&self, id: SegmentId, why: Option<&Why>) -> Result<Gone, DiskError> {
        let paths: BTreeSet<RelativePath> =
            self.base.inventory.table().intents_of(id).map(|intent| intent.path.clone()).collect();
        let names = self.base.directory.lock_names(paths).await;
        // The segment may have landed while this call waited for the name's lock.
        let intents: Vec<Record> = self.base.inventory.table().intents_of(id).cloned().collect();
        let mut gone = Gone::Unknown;
        for intent in &intents {
            match self.lander.recognise_landed(intent.clone(), &Folders::default()).await? {
                Some(record) => gone = self.take_file(&record, why).await?,
                None => self.base.directory.keep_name(&intent.path).await?,
            }
        }
        if let Some(intent) =
            intents.first().filter(|intent| why.is_none() && intent.owner == Ownership::Ours)
        {
            self.release_folders(intent, names, gone).await;
        }
        // Each attempt has left an intent, and forgetting one forgets them all.
        for intent in &intents {
            self.pins.forget_record(intent).await?;
        }
        Ok(gone)
    }
}

/// Returns whether a record is that of a bucket's kept version. The id alone may be that of a pulled file.
fn is_kept_version(record: &Record) -> bool {
    record.id.is_kept() && is_put_file(record.path.as_str())
}
