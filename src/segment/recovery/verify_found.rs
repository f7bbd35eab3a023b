//! Hashes files that have a segment's name but were not landed by this store. Such a file is then adopted or put away.

use crate::digest::{ChunkList, Tree};
use crate::uring::{Errno, File};

use crate::segment::disk::identity::Identity;
use crate::segment::disk_error::{DiskError, Doing, failed};
use crate::segment::file::hash::identity_of;
use crate::segment::file::stat::{Folders, look_at};
use crate::segment::inventory::record::{Change, Ownership, Record};
use crate::segment::path::RelativePath;
use crate::segment::private_names::SegmentVersion;
use crate::segment::quarantine::Why;
use crate::segment::store::{Inner, Want};

/// Result of hashing a file.
pub(in crate::segment) enum Hashed {
    /// The file is the wanted segment.
    Wanted(Tree, Identity),
    /// The file has the content of its record: the version before the wanted one, or one that is not wanted.
    Recorded(Identity),
    /// The file has neither content, or cannot be read.
    Neither(Identity, Why),
    /// The file was removed meanwhile.
    Gone,
}

impl Inner {
    /// Returns the identity of a file that may be a wanted segment without a record: its pin, or the file at its path.
    pub(in crate::segment) async fn look_at_want(
        &self,
        want: &Want,
        folders: &Folders,
    ) -> Result<Option<Identity>, DiskError> {
        let version = want.version();
        if self.may_be_pinned(&version) {
            let name = version.to_string();
            if let Some(found) = look_at(&self.folders.pins, &name, &name).await? {
                return Ok(Some(found));
            }
        }
        self.look_at_path(&want.path, folders).await
    }

    pub(in crate::segment) async fn hash_file(
        &self,
        want: Option<&Want>,
        record: Option<&Record>,
        path: &RelativePath,
    ) -> Result<Hashed, DiskError> {
        let version = match (record, want) {
            (Some(record), _) => record.version(),
            (None, Some(want)) => want.version(),
            (None, None) => unreachable!("a file is hashed for a want or a record"),
        };
        let Some(file) = self.open_either(version, path).await? else { return Ok(Hashed::Gone) };
        let before = identity_of(&file.0, path.as_str()).await?;
        // A file with the metadata of its record is in doubt because of its content on the disk.
        let file = match record.filter(|record| !file.1 && record.identity == before) {
            Some(record) => self.open_uncached(record).await?.unwrap_or(file),
            None => file,
        };
        let tree = match self.tree(&file, path.as_str(), before.bytes).await {
            Ok(tree) => tree,
            Err(error) => return Ok(Hashed::Neither(before, Why::Unreadable(error))),
        };
        let after = identity_of(&file.0, path.as_str()).await?;
        if before != after {
            return Ok(Hashed::Neither(after, Why::Unknown(after)));
        }
        let is = |root, len| (tree.root, tree.len) == (root, len);
        let is_wanted = want.is_some_and(|want| is(want.root, want.len));
        let is_recorded = record.is_some_and(|record| is(record.root, record.len));
        if is_wanted || is_recorded {
            // The process that has put the file there may not have made it durable.
            file.0.sync_segment().await.map_err(failed(Doing::SyncData, path))?;
            let id = want.filter(|_| is_wanted).map_or(version.id, |want| want.id);
            let after = self.restore_attributes(&file.0, id, path).await?.unwrap_or(after);
            return Ok(if is_wanted { Hashed::Wanted(tree, after) } else { Hashed::Recorded(after) });
        }
        let expected = want.map_or(version.root, |want| want.root);
        Ok(Hashed::Neither(after, Why::Content { expected, found: tree.root }))
    }

    /// Opens a version's pin, or the file at its path.
    async fn open_either(
        &self,
        version: SegmentVersion,
        path: &RelativePath,
    ) -> Result<Option<(File, bool)>, DiskError> {
        let pins = self.folders.pins.clone();
        let pin = match self.may_be_pinned(&version) {
            true => self.open_best(&pins, &version.to_string(), u64::MAX, false).await?,
            false => None,
        };
        if pin.is_some() {
            return Ok(pin);
        }
        self.open_named(path, u64::MAX, false).await
    }

    /// Makes a hashed file a held segment: its name, chunk list and record become durable. An engine's file also gets a
    /// pin.
    pub(in crate::segment) async fn keep_adopted(
        &self,
        record: &Record,
        tree: Tree,
    ) -> Result<(), DiskError> {
        let version = record.version();
        self.keep_name(&record.path).await?;
        self.list_pins().await?;
        if record.owner == Ownership::Engine && !self.inventory.is_pinned(&version) {
            self.link_pin(version, &record.path).await?;
        }
        let chunks = ChunkList::from(tree).verify(record.root).expect("the tree has this root");
        if chunks.chunk_count() > 1 {
            self.write_list(version, &chunks).await?;
        }
        self.inventory.append(vec![Change::Put(record.clone())]).await
    }

    /// Pins an engine's file if a link can be made.
    async fn link_pin(&self, version: SegmentVersion, path: &RelativePath) -> Result<(), DiskError> {
        let folder = self.folder_of(path).await.map_err(failed(Doing::Open, path))?;
        let pins = &self.folders.pins;
        match folder.link(path.name(), pins, &version.to_string()).await {
            Ok(()) | Err(Errno::EXISTS) => {
                self.inventory.set_pin(version, true);
                self.folders.pins_sync.sync().await.map_err(failed(Doing::SyncFolder, "pins"))
            }
            Err(_) => {
                self.links_refused.set(true);
                Ok(())
            }
        }
    }

    /// Handles a file that is not the segment whose name it has. A file with a name of Ringway's is moved to
    /// quarantine. An engine's file stays at its path, and only stops being held.
    pub(in crate::segment) async fn put_away(
        &self,
        record: Option<&Record>,
        path: &RelativePath,
        found: &Identity,
        owner: Ownership,
        why: &Why,
        want: Option<&Want>,
    ) -> Result<(), DiskError> {
        if owner == Ownership::Ours {
            let folder = self.folder_of(path).await.map_err(failed(Doing::Open, path))?;
            self.set_aside(&folder, path, found, why).await?;
            self.sync_folder(path.folder()).await?;
        } else if let Why::Unreadable(error) = why
            && want.is_some()
        {
            // The pin or open file may be the only copy, and may be readable the next time. So the segment only does
            // not count.
            tracing::warn!(%path, %error, "an engine's file cannot be read");
            return Ok(());
        } else {
            tracing::warn!(%path, %why, "the content of an engine's file differs from the registered segment");
            if let (Some(record), Some(want)) = (record, want)
                && record.version() == want.version()
            {
                // The record does not count any more, but lets `ringway verify` name the file.
                return self.drop_private(record.version()).await;
            }
            if let (Some(record), Why::Content { .. }) = (record, why) {
                self.remove_spoilt(record).await?;
            }
        }
        match record {
            Some(record) => self.forget(record).await,
            None => Ok(()),
        }
    }

    /// Drops a record and the private files of its version.
    pub(in crate::segment) async fn forget(&self, record: &Record) -> Result<(), DiskError> {
        self.inventory.forget(record.id);
        self.inventory.append(vec![Change::Drop(record.id)]).await?;
        self.drop_private(record.version()).await
    }

    /// Gives the private files of a version to another id of the same content.
    pub(in crate::segment) async fn rename_private(
        &self,
        old: SegmentVersion,
        new: SegmentVersion,
    ) -> Result<(), DiskError> {
        self.list_pins().await?;
        let (from, to) = (old.to_string(), new.to_string());
        let file = self.held_open.borrow_mut().remove(&old.id);
        if let Some(file) = file {
            self.held_open.borrow_mut().insert(new.id, file);
        }
        if self.inventory.is_pinned(&old) {
            let pins = &self.folders.pins;
            pins.rename(&from, pins, &to).await.map_err(failed(Doing::Rename, &from))?;
            self.inventory.set_pin(old, false);
            self.inventory.set_pin(new, true);
            self.folders.pins_sync.sync().await.map_err(failed(Doing::SyncFolder, "pins"))?;
        }
        match self.folders.digests.rename(&from, &self.folders.digests, &to).await {
            Ok(()) | Err(Errno::NOT_FOUND) => Ok(()),
            Err(errno) => Err(failed(Doing::Rename, from)(errno)),
        }
    }
}
