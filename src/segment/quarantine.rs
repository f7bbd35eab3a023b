//! Removes segments that are no longer wanted, and moves damaged files to `quarantine/`. A file that no record knows is
//! never deleted, but also moved to `quarantine/`.

use crate::digest::ChunkList;
use crate::ids::{Digest, SegmentId};
use crate::limits::QUARANTINE_NAMES_MAX;
use crate::uring::{Dir, Errno, FileKind};

use super::disk::bytes::write_file;
use super::disk::identity::Identity;
use super::disk_error::{DiskError, Doing, failed};
use super::file::reader::ReadError;
use super::file::stat::{absent, look_at};
use super::inventory::record::{Ownership, Record};
use super::inventory::table::RecordState;
use super::path::{RelativePath, is_put_file};
use super::private_names::{GoneName, SegmentVersion};
use super::store::{Inner, Store};
use super::trash::TrashCause;

/// Reason why a file is moved to quarantine. The reason is written beside the file, for people.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Why {
    /// The content has another root than the segment.
    #[error("the content has root {found}, the segment {expected}")]
    Content {
        /// Root of the segment.
        expected: Digest,
        /// Root of the file.
        found: Digest,
    },
    /// The file cannot be read.
    #[error("{0}")]
    Unreadable(DiskError),
    /// The file has the name of a segment, but no record knows it.
    #[error("no record knows this file: {0}")]
    Unknown(Identity),
    /// A power cut has damaged the file before it was durable.
    #[error("a power cut has damaged this file: {0}")]
    Torn(Identity),
}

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

/// Result of reading a whole segment again.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Health {
    /// Every byte is unchanged.
    Sound,
    /// The content has another root.
    Damaged {
        /// The segment's root.
        expected: Digest,
        /// The root of the content.
        found: Digest,
        /// Chunks that differ, if the chunk list is known.
        chunks: Vec<u32>,
    },
}

impl Store {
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
        let _claim = self.give_up(id).await?;
        let was_open = self.0.held_open.borrow().contains_key(&id);
        let gone = self.take_out(id, None, keeps_name).await?;
        if self.0.handover.disowned.borrow().contains(&id) && self.root_of(id).is_some() {
            // An object has taken the name meanwhile, and has left a pin.
            Box::pin(self.take_out(id, None, keeps_name)).await?;
        }
        self.0.end_expecting(id, was_open);
        self.skip_trash(id, false);
        self.0.handover.disowned.borrow_mut().remove(&id);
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

    /// Reads a whole segment that is held, and compares it with its root. The caller has to quarantine a damaged one.
    ///
    /// # Errors
    /// The segment is not held, its file is gone or has changed, or a disk operation fails.
    pub async fn verify(&self, id: SegmentId) -> Result<Health, ReadError> {
        let record = self.record(id).ok_or(ReadError::NotHeld)?;
        let file = self.open_checked(&record, false).await?;
        let tree = self.0.tree(&file, record.path.as_str(), record.len).await?;
        let (expected, found) = (record.root, tree.root);
        if expected == found {
            return Ok(Health::Sound);
        }
        let known = self.0.read_list(SegmentVersion { id, root: expected }).await;
        let chunks = known.map_or_else(Vec::new, |known| {
            let ours = ChunkList::from(tree).chunks;
            let differs = |index: &u32| {
                known.digest(*index) != usize::try_from(*index).ok().and_then(|i| ours.get(i).copied())
            };
            (0..known.chunk_count()).filter(differs).collect()
        });
        Ok(Health::Damaged { expected, found, chunks })
    }

    async fn take_out(&self, id: SegmentId, why: Option<Why>, keeps_name: bool) -> Result<Gone, DiskError> {
        self.0.unrecorded.borrow_mut().remove(&id);
        self.0.engine_files.borrow_mut().remove(&id);
        let Some((record, was)) =
            self.0.inventory.table().known(id).map(|(record, was)| (record.clone(), was))
        else {
            self.0.move_pins_to_trash(id).await?;
            self.0.drop_pins(id).await?;
            return self.0.take_unfinished(id, why.as_ref()).await;
        };
        let name = self.0.names.lock(record.path.clone()).await;
        if self.0.inventory.table().known(id).is_none_or(|(now, _)| *now != record) {
            return Ok(Gone::Unknown); // the record was replaced while this call waited for the name's lock
        }
        if why.is_none() {
            self.0.remove_spoilt(&record).await?;
            self.0.expect_record(&record, TrashCause::Deleted);
        }
        self.0.inventory.set_standing(id, RecordState::Suspect);
        let is_owned = (self.0.options.is_owned)(record.path.as_str()) || is_put_file(record.path.as_str());
        let removes = self.0.options.removes_engine_files
            || is_owned
            || self.0.handover.disowned.borrow().contains(&id);
        let gone = match record.owner {
            _ if keeps_name && !is_owned => Gone::Record,
            Ownership::Engine if removes && why.is_none() => self.0.take_engine_file(&record).await?,
            Ownership::Engine => Gone::Record,
            Ownership::Ours if why.is_none() && self.0.is_registered_again(&record) => Gone::Record,
            Ownership::Ours => match self.0.take_file(&record, why.as_ref()).await {
                Ok(gone) => gone,
                Err(error) => {
                    if why.is_none() {
                        // The file is still at its path. The next attempt to remove the segment finds it as it was.
                        self.0.inventory.set_standing(id, was);
                    }
                    return Err(error);
                }
            },
        };
        if why.is_none() && self.0.is_expected(record.version()) {
            self.0.move_pins_to_trash(id).await?;
        }
        if record.owner == Ownership::Engine && !is_owned {
            self.0.note_engine_folder(&record.path);
        }
        // The next attempt finds no record, and so no folder to remove.
        let forgotten = self.0.forget(&record).await;
        drop(name);
        if why.is_none()
            && gone == Gone::File
            && record.owner == Ownership::Ours
            && !is_put_file(record.path.as_str())
        {
            let is_object = self.0.handover.disowned.borrow().contains(&id);
            self.0.remove_empty_folders(&record.path, is_object).await;
        }
        forgotten.map(|()| gone)
    }
}

impl Inner {
    /// Unlinks a record's file, or moves it to quarantine. Without a reason for quarantine, the file is unlinked if it
    /// is the very file that was verified. Any other file is moved to quarantine.
    pub(super) async fn take_file(&self, record: &Record, why: Option<&Why>) -> Result<Gone, DiskError> {
        let path = record.path.as_str();
        let folder = match self.folder_of(&record.path).await {
            Ok(folder) => folder,
            Err(errno) => {
                absent::<()>(errno, Doing::Open, path)?;
                return self.keep_name(&record.path).await.map(|()| Gone::Record);
            }
        };
        let name = record.path.name();
        let left = match look_at(&folder, name, path).await? {
            Some(found) if !self.is_of_another(record, &found).await? => Some(found),
            Some(_) | None => None,
        };
        let Some(found) = left else {
            self.keep_name(&record.path).await?;
            return Ok(Gone::Record);
        };
        let is_known = found == record.identity || self.is_known(&record.path, &found);
        let unknown = Why::Unknown(found);
        match why.or((!is_known).then_some(&unknown)) {
            Some(why) => self.set_aside(&folder, &record.path, &found, why).await?,
            None => {
                let gone = GoneName::new(record.version(), &found);
                self.take_known(&folder, &record.path, &found, gone).await?;
            }
        }
        self.sync_folder(record.path.folder()).await?;
        Ok(Gone::File)
    }

    /// Unlinks a hidden file that has changed: a piece of a cut, or the content of a put. Nobody else frees its space.
    pub(super) async fn remove_spoilt(&self, record: &Record) -> Result<(), DiskError> {
        let is_hidden = super::is_cut_file(record.path.as_str()) || is_put_file(record.path.as_str());
        if !is_hidden || self.is_registered_again(record) {
            return Ok(());
        }
        let Ok(folder) = self.folder_of(&record.path).await else { return Ok(()) };
        if let Some(found) = look_at(&folder, record.path.name(), record.path.as_str()).await?
            && found != record.identity
            && !self.is_of_another(record, &found).await?
        {
            folder.remove(record.path.name()).await.map_err(failed(Doing::Unlink, &record.path))?;
            self.sync_folder(record.path.folder()).await?;
        }
        Ok(())
    }

    /// Unlinks an engine's own file, if it is still the one that was registered. Any other file stays.
    pub(super) async fn take_engine_file(&self, record: &Record) -> Result<Gone, DiskError> {
        let path = record.path.as_str();
        let Ok(folder) = self.folder_of(&record.path).await else { return Ok(Gone::Record) };
        let found = look_at(&folder, record.path.name(), path).await?;
        if found != Some(record.identity) || self.is_proposed(&record.identity).await? {
            return Ok(Gone::Record);
        }
        let gone = GoneName::new(record.version(), &record.identity);
        self.take_known(&folder, &record.path, &record.identity, gone).await?;
        self.sync_folder(record.path.folder()).await?;
        Ok(Gone::File)
    }

    /// Returns whether the file under a record's name belongs to a newer segment. Either that segment has landed and is
    /// not recorded yet, or the engine has put the file there to register it.
    async fn is_of_another(&self, record: &Record, found: &Identity) -> Result<bool, DiskError> {
        if *found == record.identity {
            return Ok(false);
        }
        let is_landed = self
            .inventory
            .table()
            .intents_at(&record.path)
            .iter()
            .any(|intent| intent.identity == *found && intent.id != record.id);
        Ok(is_landed || self.is_proposed(found).await?)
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
        let (staging, version, gone) = (&self.folders.staging, gone.version(), gone.to_string());
        match folder.rename(path.name(), staging, &gone).await {
            Ok(()) => {}
            Err(Errno::NOT_FOUND) => return Ok(()),
            // An additional name may need an additional block, and the removal may be what frees space.
            Err(errno) if errno.is_disk_full() => {
                return match look_at(folder, path.name(), path.as_str()).await? {
                    Some(still) if still == *found => {
                        self.move_named_to_trash(version, path, folder, path.name()).await;
                        folder.remove(path.name()).await.map_err(failed(Doing::Unlink, path))
                    }
                    Some(_) | None => Err(failed(Doing::Rename, path)(errno)),
                };
            }
            Err(errno) => return Err(failed(Doing::Rename, path)(errno)),
        }
        let came = look_at(staging, &gone, path.as_str()).await?;
        if came == Some(*found) {
            self.move_named_to_trash(version, path, staging, &gone).await;
            return staging.remove(&gone).await.map_err(failed(Doing::Unlink, path));
        }
        if let Some(came) = came
            && self.is_proposed(&came).await?
            && self.rename_to_free(staging, &gone, folder, path.name()).await.is_ok()
        {
            return Ok(());
        }
        let aside = self.set_exchanged_aside(&gone, path).await;
        if aside.is_err() {
            let back = self.rename_to_free(staging, &gone, folder, path.name()).await;
            tracing::warn!(%path, ?back, "a file under a final name could not be moved to quarantine");
        }
        aside
    }

    /// Completes a removal that a crash has interrupted.
    pub(super) async fn end_removal(&self, gone: GoneName) -> Result<(), DiskError> {
        let (staging, name) = (&self.folders.staging, gone.to_string());
        let stat = staging.stat_name(&name).await.map_err(failed(Doing::Stat, &name))?;
        let found = Identity::from(stat);
        if stat.kind == FileKind::Regular && gone.means(&found) {
            let record = self.inventory.table().known(gone.version().id).map(|(record, _)| record.clone());
            record.inspect(|record| self.expect_record(record, TrashCause::Deleted));
            self.move_to_trash(gone.version(), staging, &name).await;
            return staging.remove(&name).await.map_err(failed(Doing::Unlink, &name));
        }
        let whence = self.path_of(gone.version().id);
        self.set_aside_from(staging, &name, &whence, &found, &Why::Unknown(found)).await
    }

    /// Returns the path that a segment has or was about to get, for people.
    pub(super) fn path_of(&self, id: SegmentId) -> String {
        let table = self.inventory.table();
        let recorded = table.known(id).map(|(record, _)| record);
        let known = recorded.or_else(|| table.intents().find(|intent| intent.id == id));
        known.map_or("a segment that is gone".to_owned(), |record| record.path.to_string())
    }

    /// Moves a file into `quarantine/` under a name made from its identity, and writes the reason beside it. The caller
    /// holds the name's lock, and syncs the folder that the file has left.
    pub(super) async fn set_aside(
        &self,
        folder: &Dir,
        path: &RelativePath,
        found: &Identity,
        why: &Why,
    ) -> Result<(), DiskError> {
        self.set_aside_from(folder, path.name(), path.as_str(), found, why).await
    }

    /// Moves a file into `quarantine/` that has another name by now. `whence` is the path that it had before.
    pub(super) async fn set_aside_from(
        &self,
        folder: &Dir,
        at: &str,
        whence: &str,
        found: &Identity,
        why: &Why,
    ) -> Result<(), DiskError> {
        let label = format!("{:x}-{:x}-{:x}", found.inode, found.modified.0, found.bytes);
        let quarantine = &self.folders.quarantine;
        tracing::warn!(whence, %why, label, "moved a file to .ringway/quarantine");
        let name = self.name_aside(folder, at, &label).await.map_err(failed(Doing::Rename, whence))?;
        let text = format!("{whence}\n{why}\n");
        if let Err(error) = write_file(quarantine, &format!("{name}.why"), text.as_bytes()).await {
            // The log has the reason, and the file is safe.
            tracing::warn!(%error, name, "why a file is in quarantine could not be written beside it");
        }
        quarantine.sync().await.map_err(failed(Doing::SyncFolder, "quarantine"))
    }

    /// Gives a file a free name in `quarantine/`, and returns that name. A plain rename would replace a file that was
    /// moved there before. If both names were links to the same file, a plain rename would do nothing and report
    /// success.
    async fn name_aside(&self, folder: &Dir, from: &str, label: &str) -> Result<String, Errno> {
        for number in 0..QUARANTINE_NAMES_MAX {
            let name = if number == 0 { label.to_owned() } else { format!("{label}-{number}") };
            match self.rename_to_free(folder, from, &self.folders.quarantine, &name).await {
                Ok(()) => return Ok(name),
                Err(Errno::EXISTS) => {}
                Err(errno) => return Err(errno),
            }
        }
        Err(Errno::EXISTS)
    }

    /// Removes the private files of a version that is no longer held.
    pub(super) async fn drop_private(&self, version: SegmentVersion) -> Result<(), DiskError> {
        self.drop_pins(version.id).await?;
        self.unlink_list(version).await
    }

    /// Removes the private files of a version that has lost its name to a newer one. Its pin stays if such versions are
    /// kept.
    pub(super) async fn drop_replaced(&self, version: SegmentVersion) -> Result<(), DiskError> {
        if self.options.keeps_replaced {
            self.unlink_list(version).await
        } else {
            self.drop_private(version).await
        }
    }

    /// Removes all pins of a segment.
    pub(super) async fn drop_pins(&self, id: SegmentId) -> Result<(), DiskError> {
        self.held_open.borrow_mut().remove(&id);
        self.list_pins().await?;
        let pinned: Vec<SegmentVersion> = self.inventory.table().pins_of(id).collect();
        for version in pinned {
            self.folders.pins.remove(&version.to_string()).await.map_err(failed(Doing::Unlink, version))?;
            self.inventory.set_pin(version, false);
        }
        Ok(())
    }
}
