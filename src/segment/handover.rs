//! Hands content over from one segment to another, after a copy or a rename in the manifest.
//!
//! The store does not know which segment was the source. Any file with the same root serves: a recorded one, a pin or a
//! draft. Content is *awaited* while the manifest has an object with its root that is not held here. Such content gets
//! a durable pin before it loses its name.

use std::cell::RefCell;
use std::collections::BTreeSet;

use crate::broken::{self, Broken};
use crate::digest::{ChunkList, TreeHasher, VerifiedChunks};
use crate::ids::{Digest, SegmentId};
use crate::limits::CHUNK_BYTES;
use crate::uring::{Dir, Errno};

use super::disk::identity::Identity;
use super::disk_error::{DiskError, Doing, failed};
use super::file::reader::ReadError;
use super::file::stat::look_at;
use super::inventory::record::{Change, Ownership, Record};
use super::path::{RelativePath, is_put_file};
use super::private_names::SegmentVersion;
use super::reuse::{LinkError, Source};
use super::staging::handle::Landing;
use super::store::{Inner, Store, Want};

type IsAwaited = Box<dyn Fn(Digest) -> bool>;
type KeepForPeer = Box<dyn Fn(SegmentVersion) -> bool>;

/// Facts about objects that the shard has told its store.
#[derive(Default)]
pub(super) struct Handover {
    is_awaited: RefCell<Option<IsAwaited>>,
    /// Keeps a version for a reader on another node.
    pub(super) keep_for_peer: RefCell<Option<KeepForPeer>>,
    /// Removed segments whose names go with them, also if an engine has written the files.
    pub(super) disowned: RefCell<BTreeSet<SegmentId>>,
    /// Removed segments whose files do not go to the trash.
    pub(super) untrashed: RefCell<BTreeSet<SegmentId>>,
}

impl Store {
    /// Sets the function that returns whether content is awaited.
    pub fn find_awaited_by(&self, is_awaited: impl Fn(Digest) -> bool + 'static) {
        self.0.handover.is_awaited.replace(Some(Box::new(is_awaited)));
    }

    /// Lets the removal of a segment take the file's name, also from an engine.
    pub fn disown(&self, id: SegmentId) {
        self.0.handover.disowned.borrow_mut().insert(id);
    }

    /// Sets whether the removal of a segment passes the trash by.
    pub fn skip_trash(&self, id: SegmentId, skips: bool) {
        let mut untrashed = self.0.handover.untrashed.borrow_mut();
        let _has_changed = if skips { untrashed.insert(id) } else { untrashed.remove(&id) };
    }

    /// Returns whether the removal of a segment passes the trash by.
    pub(crate) fn skips_trash(&self, id: SegmentId) -> bool {
        self.0.handover.untrashed.borrow().contains(&id)
    }

    /// Stages a segment completely from any file of this store with its content. Returns `None` if there is none.
    ///
    /// # Errors
    /// A file may have the content, but cannot be read or staged now.
    pub async fn stage_from_content(&self, want: &Want) -> Result<Option<Landing>, LinkError> {
        if want.len == 0 {
            let list = ChunkList::from(TreeHasher::with_chunks(self.kernel(), 0).finish());
            let Ok(chunks) = list.verify(want.root) else { return Ok(None) };
            return Ok(Some(self.begin(want.clone(), chunks).await?));
        }
        if let Some(landing) = self.stage_draft(want).await? {
            return Ok(Some(landing));
        }
        self.list_pins().await?;
        let (mut before, mut unread) = (None, None);
        // The newest file has had the least time to rot.
        while let Some(id) = self.0.inventory.last_with_content(want.root, before) {
            before = Some(id);
            match self.stage_from(SegmentVersion { id, root: want.root }, want).await {
                Ok(None) | Err(LinkError::Read(ReadError::Damaged { .. })) => {}
                Err(error @ LinkError::Read(_)) => unread = Some(error),
                staged => return staged,
            }
        }
        if let Some(draft) = self.0.find_unclaimed(want).await?
            && let Some(name) = &draft.name
            && let Some(source) = self.0.open_pin(name, want).await?
        {
            return Ok(Some(self.stage_source(want, draft.chunks, source).await?.0));
        }
        if self.may_have_draft(want.root, want.len)
            && let Some(landing) = Box::pin(self.copy_draft(want)).await?
        {
            return Ok(Some(landing));
        }
        unread.map_or(Ok(None), Err)
    }

    /// Gives a removed version a durable pin from another file with its content, as the source of a copy is. Returns
    /// false if there is none. A restore verifies the bytes.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn pin_from_content(&self, want: &Want) -> Result<bool, DiskError> {
        let pins = &self.0.folders.pins;
        let pin = want.version().to_string();
        let mut before = None;
        self.list_pins().await?;
        while let Some(id) = self.0.inventory.last_with_content(want.root, before) {
            before = Some(id);
            let mut linked = Err(Errno::NOT_FOUND);
            if let Some(record) = self.record(id).filter(|record| record.owner == Ownership::Ours) {
                let _name = self.0.names.lock(record.path.clone()).await;
                if self.id_at(&record.path) == Some(id) {
                    linked = async {
                        self.0.folder_of(&record.path).await?.link(record.path.name(), pins, &pin).await
                    }
                    .await;
                }
            }
            if linked.is_err() {
                linked = pins.link(&SegmentVersion { id, root: want.root }.to_string(), pins, &pin).await;
            }
            if matches!(linked, Ok(()) | Err(Errno::EXISTS)) {
                self.0.inventory.set_pin(want.version(), true);
                self.0.folders.pins_sync.sync().await.map_err(failed(Doing::SyncFolder, "pins"))?;
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Waits for a landing of a removed segment, and gives what is left staged of it to `want`. A fetch resumes there.
    pub async fn inherit_staged(&self, from: SegmentId, want: &Want) {
        let (old, new) = (SegmentVersion { id: from, root: want.root }, want.version());
        let _old = self.0.claims.lock(from).await;
        let Some(_new) = self.0.claims.try_lock(&want.id) else { return };
        let staging = &self.0.folders.staging;
        if self.is_staged(from, want.root)
            && !self.0.distrusted.borrow().contains(&old)
            && staging.rename_new(&old.to_string(), staging, &new.to_string()).await.is_ok()
        {
            // The old version stays noted, so that its removal unlinks its map and its chunk list.
            self.0.staged.borrow_mut().insert(new);
        }
    }

    /// Takes the names of removed segments that are in the way of a path. Their pins stay.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn clear_way(&self, want: &Want) -> Result<(), DiskError> {
        // The manifest never has two such paths at once, so the older one is removed.
        let is_due = |record: &&Record| {
            let is_given = record.owner == Ownership::Ours || self.is_disowned_at(&record.path);
            record.id < want.id && (is_given || self.0.is_awaited(record.root))
        };
        let due: Vec<Record> =
            self.0.inventory.table().in_the_way(&want.path).filter(is_due).cloned().collect();
        for record in due {
            let _name = self.0.names.lock(record.path.clone()).await;
            if self.id_at(&record.path) != Some(record.id) {
                continue;
            }
            let Ok(folder) = self.0.folder_of(&record.path).await else { continue };
            self.0.pin_replaced(record.version(), &folder, &record.path).await;
            self.0.pin_awaited(record.version(), &folder).await?;
            match record.owner {
                Ownership::Ours => self.0.take_file(&record, None).await?,
                Ownership::Engine => self.0.take_engine_file(&record).await?,
            };
            self.0.inventory.append(vec![Change::Drop(record.id)]).await?;
            self.0.unlink_list(record.version()).await?;
        }
        Ok(())
    }

    /// Returns whether a record or a pin has this root.
    #[must_use]
    pub fn may_have_content(&self, root: Digest) -> bool {
        self.0.inventory.last_with_content(root, None).is_some()
    }

    /// Returns the root of a segment that has a record or a pin.
    #[must_use]
    pub fn root_of(&self, id: SegmentId) -> Option<Digest> {
        let table = self.0.inventory.table();
        let pinned = table.pins_of(id).next().map(|version| version.root);
        table.known(id).map(|(record, _)| record.root).or(pinned)
    }

    /// Returns whether a path still has the file of a disowned segment.
    #[must_use]
    pub fn is_disowned_at(&self, path: &RelativePath) -> bool {
        self.id_at(path).is_some_and(|id| self.0.handover.disowned.borrow().contains(&id))
    }

    async fn stage_from(&self, version: SegmentVersion, want: &Want) -> Result<Option<Landing>, LinkError> {
        let Some(source) = self.0.open_version_to_share(version, want).await? else { return Ok(None) };
        let (source, chunks) = match self.trusted_chunks(version, &source).await {
            Some(chunks) => (source, chunks),
            None => {
                // A file that is not held may be damaged on the disk, and sound in the page cache.
                let is_held = self.is_held(version.id, version.root);
                let source = if is_held { source } else { source.uncached().await? };
                let chunks = self.0.digested(want, &source).await?;
                (source, chunks)
            }
        };
        Ok(Some(self.stage_source(want, chunks, source).await?.0))
    }

    /// Returns the stored chunk list of a file that has not changed since it was verified.
    async fn trusted_chunks(&self, version: SegmentVersion, source: &Source) -> Option<VerifiedChunks> {
        let is_listed =
            |record: &Record| record.identity == source.identity && record.len > CHUNK_BYTES as u64;
        self.record(version.id).filter(is_listed)?;
        self.0.read_list(version).await
    }
}

impl Inner {
    pub(super) fn is_awaited(&self, root: Digest) -> bool {
        self.handover.is_awaited.borrow().as_ref().is_some_and(|is_awaited| is_awaited(root))
            && !broken::is(Broken::ObjectSourceDropped)
    }

    /// Gives a recorded version a durable pin if its content is awaited. The caller has locked the name in `folder`,
    /// and takes it next.
    pub(super) async fn pin_awaited(&self, version: SegmentVersion, folder: &Dir) -> Result<(), DiskError> {
        let record = self.inventory.table().known(version.id).map(|(record, _)| record.clone());
        let Some(record) = record.filter(|record| self.is_awaited(record.root)) else { return Ok(()) };
        let (pins, pin, path) = (&self.folders.pins, version.to_string(), &record.path);
        self.list_pins().await?;
        if !self.inventory.is_pinned(&version) {
            // A power cut may have changed the time. The content is hashed before it is used.
            let found = look_at(folder, path.name(), path.as_str()).await?;
            if found.is_none_or(|found| found.inode != record.identity.inode) {
                return Ok(());
            }
            if folder.link(path.name(), pins, &pin).await.is_err() {
                folder.rename(path.name(), pins, &pin).await.map_err(failed(Doing::Rename, path))?;
            }
            self.inventory.set_pin(version, true);
        }
        self.folders.pins_sync.sync().await.map_err(failed(Doing::SyncFolder, "pins"))
    }

    /// Opens a version by its name, or else by its pin. A file that loses its name meanwhile has the pin by then.
    async fn open_version_to_share(
        &self,
        version: SegmentVersion,
        want: &Want,
    ) -> Result<Option<Source>, DiskError> {
        let record = self.inventory.table().known(version.id).map(|(record, _)| record.clone());
        if let Some(record) = record
            && let Some((file, direct)) = self.open_record(&record, true).await?
            && let stat = file.stat().await.map_err(failed(Doing::Stat, &record.path))?
            && (stat.inode, stat.bytes) == (record.identity.inode, want.len)
        {
            let is_put = is_put_file(record.path.as_str());
            let may_link = record.owner == Ownership::Ours || is_put;
            let (identity, has_attributes) = (stat.into(), self.attributes_of(record.id).is_some());
            let (root, path) = match self.inventory.is_pinned(&version) && record.owner == Ownership::Engine {
                true => (self.folders.pins.clone(), pin_path(&version.to_string())),
                false => (self.segments(), record.path),
            };
            return Ok(Some(Source { root, path, identity, file, direct, has_attributes, may_link, is_put }));
        }
        self.open_pin(&version.to_string(), want).await
    }

    /// Opens a file in `pins/`. Another name of it may be an engine's, so it is linked only if it has none.
    async fn open_pin(&self, name: &str, want: &Want) -> Result<Option<Source>, DiskError> {
        let (root, path) = (self.folders.pins.clone(), pin_path(name));
        let Some((file, direct)) = self.open_best(&root, name, want.len, true).await? else {
            return Ok(None);
        };
        let stat = file.stat().await.map_err(failed(Doing::Stat, name))?;
        let (may_link, identity) = (stat.links == 1, Identity::from(stat));
        let source =
            Source { root, path, identity, file, direct, has_attributes: false, may_link, is_put: false };
        Ok((identity.bytes == want.len).then_some(source))
    }
}

fn pin_path(name: &str) -> RelativePath {
    RelativePath::parse(name).expect("the name of a pin is one short component")
}
