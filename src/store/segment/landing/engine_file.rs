//! Files that a storage engine has registered, at the node where the engine has written them.
//!
//! Such a file belongs to the engine, and has a second name in `pins/`. A repaired file replaces the pin. The engine's
//! own name gets it only if nobody has written to the old file since its registration. A file that somebody has changed
//! stays.

use crate::base::ids::SegmentId;
use crate::base::log_target;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk::look::look_at;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::inventory::record::Record;
use crate::store::segment::options::Ownership;
use crate::store::segment::private_names::SwapName;
use crate::store::segment::want::Want;
use crate::uring::{Dir, Errno, File, FileKind};

use super::state::Lander;

/// File of a path that a landing brings again.
pub(super) enum EngineFile {
    /// The engine has nothing to do with it.
    None,
    /// The engine has written the file.
    Repaired(Record),
    /// The engine had written the file, and this node has fetched it after it was lost. The engine may have replaced or
    /// removed it since.
    Fetched(Record),
    /// Another node has registered the file. After a failover, an engine here may write to it, and register it later.
    Replica(Record),
    /// The engine has removed the file, and its deletion is yet to be committed. The name stays free.
    Removed,
    /// The disk has lost the file with its record. The engine may have written a new one since.
    Lost,
}

/// File that replaces the one under an engine's name.
pub(in crate::store::segment) struct Replacement<'a> {
    pub(in crate::store::segment) folder: &'a Dir,
    pub(in crate::store::segment) name: &'a str,
    /// Reason that the old file gets in the quarantine.
    pub(in crate::store::segment) why: &'static str,
}

impl Lander {
    /// Tells that a segment which is about to be fetched was registered by this node's own engine.
    pub fn expect_engine_file(&self, id: SegmentId) {
        self.engine_files.borrow_mut().insert(id);
    }

    /// Returns what a landing of `want` means for a file of this node's engine. `known` is the record of its path.
    pub(super) fn engine_file(&self, known: Option<&Record>, want: &Want) -> EngineFile {
        let known = known.filter(|record| record.version() == want.version()).cloned();
        match known.filter(|_| self.base.disk.options.ownership == Ownership::Ours) {
            Some(record) if record.owner == Ownership::Engine => EngineFile::Repaired(record),
            Some(record) if self.engine_files.borrow().contains(&want.id) => EngineFile::Fetched(record),
            Some(record) if self.base.directory.may_have_engine() => EngineFile::Replica(record),
            None if self.engine_files.borrow().contains(&want.id) => EngineFile::Lost,
            Some(_) | None => EngineFile::None,
        }
    }

    /// Makes the staged file the pin of an engine's segment. The engine's own name gets it in two cases only: nobody
    /// has written to the damaged file since its registration, or both the name and the pin are gone, because the disk
    /// has lost them. The name comes first: a start that finds only one of the two repaired repairs the pin again.
    pub(super) async fn land_engine_file(
        &self,
        before: &Record,
        file: &File,
        ours: Identity,
        folder: &Dir,
    ) -> Result<(), DiskError> {
        let version = before.version();
        let path = &before.path;
        let pins = &self.pins.folder;
        let staging = &self.staging.folder;
        let name = version.to_string();
        let found = look_at(folder, path.name(), path.as_str()).await?;
        let is_unwritten = found == Some(before.identity) && !self.base.directory.is_doubted(path);
        if before.owner == Ownership::Engine && is_unwritten {
            let now = Record { identity: ours, ..before.clone() };
            let why = "the content of the file was damaged, and a repair has replaced it";
            self.put_under_name(
                Replacement { folder: staging, name: &name, why },
                file,
                &now,
                &before.identity,
                folder,
            )
            .await?;
        }
        let is_lost = before.owner == Ownership::Engine
            && found.is_none()
            && look_at(pins, &name, &name).await?.is_none();
        if is_lost {
            self.custody.note_returned(before);
            match staging.link(&name, folder, path.name()).await {
                Ok(()) | Err(Errno::EXISTS) => {}
                // Without links the file is held open instead of pinned.
                Err(_) => match self.base.disk.rename_to_free(staging, &name, folder, path.name()).await {
                    Ok(()) => {
                        self.staging.forget_staged(&version);
                        self.pins.hold_open(version.id, file.clone());
                        return Ok(());
                    }
                    Err(Errno::EXISTS) => {}
                    Err(errno) => return Err(failed(Doing::Rename, path)(errno)),
                },
            }
        }
        self.land_as_pin(before).await
    }

    /// Makes the staged file of a record its pin, durably.
    pub(super) async fn land_as_pin(&self, record: &Record) -> Result<(), DiskError> {
        let version = record.version();
        let name = version.to_string();
        let renamed = self.staging.folder.rename(&name, &self.pins.folder, &name).await;
        renamed.map_err(failed(Doing::Rename, &record.path))?;
        self.staging.forget_staged(&version);
        self.pins.close_held(version.id);
        self.base.inventory.set_pin(version, true);
        self.pins.sync_pins().await
    }

    /// Returns the record that a landing replaces if the file under the path's name is to be left to the engine. Tells
    /// the custody of a file that is about to get a free name.
    pub(super) async fn decide_left_to_engine(
        &self,
        file: &EngineFile,
        ours: &Record,
        folder: &Dir,
    ) -> Result<Option<Record>, DiskError> {
        match file {
            EngineFile::None | EngineFile::Removed => Ok(None),
            EngineFile::Lost => {
                let found = look_at(folder, ours.path.name(), ours.path.as_str()).await?;
                // The engine may have removed a file without a pin before its record was durable.
                if found.is_none() && self.custody.is_inherited() {
                    self.custody.note_returned(ours);
                }
                let is_known = found.is_none_or(|found| self.base.inventory.is_known(&ours.path, &found));
                Ok((!is_known).then(|| ours.clone()))
            }
            EngineFile::Replica(record) => {
                let found = look_at(folder, ours.path.name(), ours.path.as_str()).await?;
                if found.is_none() {
                    self.custody.note_returned(record);
                }
                let is_doubted = self.base.directory.is_doubted(&ours.path);
                let is_changed = found
                    .is_some_and(|found| is_doubted || !self.base.inventory.is_known(&ours.path, &found));
                Ok(is_changed.then(|| record.clone()))
            }
            EngineFile::Repaired(record) => Ok(Some(record.clone())),
            EngineFile::Fetched(record) => {
                let found = look_at(folder, record.path.name(), record.path.as_str()).await?;
                // Without custody, a watcher or an adapter must not take the free name for a deletion.
                if found.is_none() && self.custody.is_used() {
                    self.custody.note_returned(record);
                    return Ok(None);
                }
                let is_changed =
                    found != Some(record.identity) || self.base.directory.is_doubted(&record.path);
                Ok(is_changed.then(|| record.clone()))
            }
        }
    }

    /// Exchanges the file under the engine's name with another one, which gets the mode and owner of the old file. The
    /// old file is moved to quarantine. Returns false if the file system does not allow that. A file that the engine
    /// puts there meanwhile is put back.
    pub(in crate::store::segment) async fn put_under_name(
        &self,
        source: Replacement<'_>,
        file: &File,
        record: &Record,
        found: &Identity,
        folder: &Dir,
    ) -> Result<bool, DiskError> {
        let staging = &self.staging.folder;
        let path = &record.path;
        let old = folder.stat_name(path.name()).await.map_err(failed(Doing::Stat, path))?;
        let wanted = (old.mode & 0o777, old.owner, old.group);
        let now = async || {
            let now = file.stat().await.map_err(failed(Doing::Stat, path))?;
            Ok::<_, DiskError>((now.mode & 0o777, now.owner, now.group))
        };
        if now().await? != wanted {
            // A process without privileges cannot give a file away. The engine could then not open it any more.
            let set = file.set_mode(wanted.0, Some((old.owner, old.group))).await;
            if set.is_err() || now().await? != wanted {
                return Ok(false);
            }
        }
        if old.kind != FileKind::Regular {
            return Ok(false);
        }
        let swap = SwapName::new(record.version(), &record.identity, &found.never_matched());
        let name = swap.to_string();
        staging.remove(&name).await.map_err(failed(Doing::Unlink, path))?;
        if source.folder.link(source.name, staging, &name).await.is_err() {
            return Ok(false);
        }
        if let Err(errno) = staging.exchange(&name, folder, path.name()).await {
            tracing::warn!(
                target: log_target::SEGMENT, %path, %errno, "a damaged file of the engine cannot be replaced"
            );
            staging.remove(&name).await.map_err(failed(Doing::Unlink, path))?;
            return Ok(false);
        }
        let mut is_restored = true;
        if look_at(staging, &name, &name).await? != Some(*found) {
            staging.exchange(&name, folder, path.name()).await.map_err(failed(Doing::Rename, path))?;
            is_restored = false;
        }
        match look_at(staging, &name, &name).await? {
            Some(out) if swap.is_ours(&out) => {
                staging.remove(&name).await.map_err(failed(Doing::Unlink, path))?;
            }
            Some(out) if out == *found => {
                self.quarantine.set_aside_from(staging, &name, path.as_str(), found, &source.why).await?;
            }
            Some(_) => self.set_exchanged_aside(&name, path).await?,
            None => {}
        }
        self.base.directory.sync_folder(path.folder()).await?;
        Ok(is_restored)
    }
}
