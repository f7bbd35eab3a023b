//! Files that a storage engine has registered, at the node where the engine has written them.
//!
//! Such a file belongs to the engine, and has a second name in `pins/`. A repaired file replaces the pin. The engine's
//! own name gets it only if nobody has written to the old file since its registration. A file that somebody has changed
//! stays.

use crate::ids::{SegmentId, UnixNanos};
use crate::uring::{Dir, Errno, File, FileKind, OpenOptions};

use crate::segment::disk::identity::Identity;
use crate::segment::disk_error::{DiskError, Doing, failed};
use crate::segment::file::hash::identity_of;
use crate::segment::file::reader::open_past_cache;
use crate::segment::file::stat::{absent, look_at};
use crate::segment::inventory::record::{Change, Ownership, Record};
use crate::segment::inventory::table::RecordState;
use crate::segment::private_names::{SwapName, draft_name};
use crate::segment::store::{Inner, Store, Want};

/// File under the name that an engine has registered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EngineName {
    /// The name has the registered content, is free, or has a file that the engine is registering.
    Settled,
    /// The name had a damaged file, or a changed one, and has the registered content again.
    Restored,
    /// Somebody has written to the file, or put another one there.
    Changed(Identity),
}

/// File of a path that a landing brings again.
pub(in crate::segment) enum EngineFile {
    /// The engine has nothing to do with it.
    None,
    /// The engine has written the file.
    Repaired(Record),
    /// The engine had written the file, and this node has fetched it after it was lost. The engine may have replaced or
    /// removed it since.
    Fetched(Record),
    /// Another node has registered the file. After a failover, an engine here may write to it, and register it later.
    Replica(Record),
    /// The disk has lost the file with its record. The engine may have written a new one since.
    Lost,
}

impl Store {
    /// Tells that a segment which is about to be fetched was registered by this node's own engine.
    pub fn expect_engine_file(&self, id: SegmentId) {
        self.0.engine_files.borrow_mut().insert(id);
    }

    /// Compares the file under an engine's name with the pin. A file with the registered content becomes the pin. With
    /// `force`, any other file is moved to quarantine, and the name gets the registered content again.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn settle_engine_name(&self, id: SegmentId, force: bool) -> Result<EngineName, DiskError> {
        let is_engine = |record: &Record| record.owner == Ownership::Engine;
        let Some(record) = self.record(id).filter(is_engine) else { return Ok(EngineName::Settled) };
        let _name = self.0.names.lock(record.path.clone()).await;
        if self.record(id).as_ref() != Some(&record) {
            return Ok(EngineName::Settled);
        }
        let path = &record.path;
        let folder = match self.0.folder_of(path).await {
            Ok(folder) => folder,
            Err(_) if force => self.0.make_folder(path.folder()).await?,
            Err(errno) => {
                return absent::<()>(errno, Doing::Open, path.as_str()).map(|_| EngineName::Settled);
            }
        };
        let Some(found) = look_at(&folder, path.name(), path.as_str()).await? else {
            return match force {
                true => self.0.name_pin_again(&record, &folder).await.map(|()| EngineName::Restored),
                false => Ok(EngineName::Settled),
            };
        };
        if found == record.identity || self.0.is_proposed(&found).await? {
            return Ok(EngineName::Settled);
        }
        if !force {
            let is_same = self.0.pin_same_content(&record, &found, &folder).await?;
            return Ok(if is_same { EngineName::Settled } else { EngineName::Changed(found) });
        }
        let pin = record.version().to_string();
        let file = self.0.folders.pins.open(&pin, OpenOptions::default()).await;
        let file = file.map_err(failed(Doing::Open, path))?;
        if identity_of(&file, path.as_str()).await? != record.identity {
            // The name and the pin are one file, which was written to in place. The pin is repaired first.
            self.0.inventory.set_standing(id, RecordState::Suspect);
            self.0.found_damaged.borrow_mut().insert(id);
            self.0.damage_found.notify();
            return Ok(EngineName::Changed(found));
        }
        let is_restored =
            self.0.put_under_name(&self.0.folders.pins, &pin, &file, &record, &found, &folder).await?;
        Ok(if is_restored { EngineName::Restored } else { EngineName::Changed(found) })
    }
}

impl Inner {
    /// Returns whether an engine may write to the segments' folders here.
    pub(in crate::segment) fn may_have_engine(&self) -> bool {
        self.options.may_have_engine || self.has_engine.get()
    }

    /// Returns what a landing of `want` means for a file of this node's engine. `known` is the record of its path.
    pub(in crate::segment) fn engine_file(&self, known: Option<&Record>, want: &Want) -> EngineFile {
        let known = known.filter(|record| record.version() == want.version()).cloned();
        match known.filter(|_| self.options.ownership == Ownership::Ours) {
            Some(record) if record.owner == Ownership::Engine => EngineFile::Repaired(record),
            Some(record) if self.engine_files.borrow().contains(&want.id) => EngineFile::Fetched(record),
            Some(record) if self.may_have_engine() => EngineFile::Replica(record),
            None if self.engine_files.borrow().contains(&want.id) => EngineFile::Lost,
            Some(_) | None => EngineFile::None,
        }
    }

    /// Makes the staged file the pin of an engine's segment. The engine's own name gets it in two cases only: nobody
    /// has written to the damaged file since its registration, or both the name and the pin are gone, because the disk
    /// has lost them. The name comes first: a start that finds only one of the two repaired repairs the pin again.
    pub(in crate::segment) async fn land_engine_file(
        &self,
        before: &Record,
        file: &File,
        ours: Identity,
        folder: &Dir,
    ) -> Result<(), DiskError> {
        let (version, path) = (before.version(), &before.path);
        let (pins, staging, name) = (&self.folders.pins, &self.folders.staging, version.to_string());
        let found = look_at(folder, path.name(), path.as_str()).await?;
        if before.owner == Ownership::Engine && found == Some(before.identity) {
            let now = Record { identity: ours, ..before.clone() };
            self.put_under_name(staging, &name, file, &now, &before.identity, folder).await?;
        }
        let is_lost = before.owner == Ownership::Engine
            && found.is_none()
            && look_at(pins, &name, &name).await?.is_none();
        if is_lost {
            match staging.link(&name, folder, path.name()).await {
                Ok(()) | Err(Errno::EXISTS) => {}
                // Without links the file is held open instead of pinned.
                Err(_) => match self.rename_to_free(staging, &name, folder, path.name()).await {
                    Ok(()) => {
                        self.staged.borrow_mut().remove(&version);
                        self.held_open.borrow_mut().insert(version.id, file.clone());
                        return Ok(());
                    }
                    Err(Errno::EXISTS) => {}
                    Err(errno) => return Err(failed(Doing::Rename, path)(errno)),
                },
            }
        }
        staging.rename(&name, pins, &name).await.map_err(failed(Doing::Rename, path))?;
        self.staged.borrow_mut().remove(&version);
        self.held_open.borrow_mut().remove(&version.id);
        self.inventory.set_pin(version, true);
        self.folders.pins_sync.sync().await.map_err(failed(Doing::SyncFolder, "pins"))
    }

    /// Returns the record that a landing replaces if the file under the path's name is to be left to the engine.
    pub(in crate::segment) async fn left_to_engine(
        &self,
        file: &EngineFile,
        ours: &Record,
        folder: &Dir,
    ) -> Result<Option<Record>, DiskError> {
        match file {
            EngineFile::None => Ok(None),
            EngineFile::Lost => {
                let found = look_at(folder, ours.path.name(), ours.path.as_str()).await?;
                let is_known = found.is_none_or(|found| self.is_known(&ours.path, &found));
                Ok((!is_known).then(|| ours.clone()))
            }
            EngineFile::Replica(record) => {
                let found = look_at(folder, ours.path.name(), ours.path.as_str()).await?;
                let is_changed = found.is_some_and(|found| !self.is_known(&ours.path, &found));
                Ok(is_changed.then(|| record.clone()))
            }
            EngineFile::Repaired(record) => Ok(Some(record.clone())),
            EngineFile::Fetched(record) => {
                let found = look_at(folder, record.path.name(), record.path.as_str()).await?;
                Ok((found != Some(record.identity)).then(|| record.clone()))
            }
        }
    }

    /// Gives a pinned file its name, which is free.
    async fn name_pin_again(&self, record: &Record, folder: &Dir) -> Result<(), DiskError> {
        let linked = self.folders.pins.link(&record.version().to_string(), folder, record.path.name()).await;
        linked.map_err(failed(Doing::Link, &record.path))?;
        self.sync_folder(record.path.folder()).await
    }

    /// Makes the file under the engine's name the pin if it has the registered content. Returns whether it has.
    async fn pin_same_content(
        &self,
        record: &Record,
        found: &Identity,
        folder: &Dir,
    ) -> Result<bool, DiskError> {
        let path = &record.path;
        if found.bytes != record.len {
            return Ok(false);
        }
        let Some(file) = self.open_named(path, record.len, false).await? else { return Ok(false) };
        // The name may still have the damaged file whose pin was repaired.
        let uncached = open_past_cache(folder, path.name()).await.map_err(failed(Doing::Open, path))?;
        let file = uncached.unwrap_or(file);
        let tree = match self.tree(&file, path.as_str(), record.len).await {
            Ok(tree) => tree,
            Err(error) if error.errno.is_unreadable() => return Ok(false),
            Err(error) => return Err(error),
        };
        if tree.root != record.root || identity_of(&file.0, path.as_str()).await? != *found {
            return Ok(false);
        }
        // The process that has put the file there may not have made it durable.
        file.0.sync_segment().await.map_err(failed(Doing::SyncData, path))?;
        let (pins, draft) = (&self.folders.pins, draft_name(found, 0, path));
        pins.remove(&draft).await.map_err(failed(Doing::Unlink, &draft))?;
        if folder.link(path.name(), pins, &draft).await.is_err() {
            return Ok(true); // the pin has the same content, and stays
        }
        if look_at(pins, &draft, &draft).await? != Some(*found) {
            pins.remove(&draft).await.map_err(failed(Doing::Unlink, &draft))?;
            return Ok(false); // the engine has replaced the file meanwhile
        }
        pins.rename(&draft, pins, &record.version().to_string())
            .await
            .map_err(failed(Doing::Rename, path))?;
        self.folders.pins_sync.sync().await.map_err(failed(Doing::SyncFolder, "pins"))?;
        let now = Record { identity: *found, ..record.clone() };
        self.inventory.append(vec![Change::Put(now)]).await?;
        Ok(true)
    }

    /// Exchanges the file under the engine's name with another one, which gets the mode and owner of the old file. The
    /// old file is moved to quarantine. Returns false if the file system does not allow that. A file that the engine
    /// puts there meanwhile is put back.
    async fn put_under_name(
        &self,
        from: &Dir,
        from_name: &str,
        file: &File,
        record: &Record,
        found: &Identity,
        folder: &Dir,
    ) -> Result<bool, DiskError> {
        let (staging, path) = (&self.folders.staging, &record.path);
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
        // No file has the mark of an older version. After a crash, a start then moves the old file to quarantine.
        let never = Identity { modified: UnixNanos(!found.modified.0), ..*found };
        let swap = SwapName::new(record.version(), &record.identity, &never);
        let name = swap.to_string();
        staging.remove(&name).await.map_err(failed(Doing::Unlink, path))?;
        if from.link(from_name, staging, &name).await.is_err() {
            return Ok(false);
        }
        if let Err(errno) = staging.exchange(&name, folder, path.name()).await {
            tracing::warn!(%path, %errno, "a damaged file of the engine cannot be replaced");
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
            Some(_) => self.set_exchanged_aside(&name, path).await?,
            None => {}
        }
        self.sync_folder(path.folder()).await?;
        Ok(is_restored)
    }
}
