//! Pins an engine's files at their origin. Such a file is digested and gets a second name in `pins/`, but it is never
//! written, renamed or unlinked (decision D16).
//!
//! `Store::digest_file` makes a file a draft, and `Store::pin` makes the draft the pin of a segment. The pin keeps a
//! file that the engine deletes, until the manifest has dropped the segment.
//!
//! Some files cannot be linked: they are on another file system, their file system refuses links, or another user owns
//! them. Such a file is held open instead, until this process ends. `Store::paths` reports this fallback.

use std::rc::Rc;

use crate::broken::{self, Broken};
use crate::digest::{ChunkList, VerifiedChunks};
use crate::ids::{Digest, SegmentId};
use crate::limits::{CHUNK_BYTES, DRAFTS_OF_FILE_MAX, LEAF_BYTES};
use crate::uring::{Dir, Errno, File, FileKind, Member, OpenOptions, Semaphore};

use crate::segment::disk::identity::Identity;
use crate::segment::disk_error::{DiskError, Doing, failed};
use crate::segment::file::chunked::is_resident;
use crate::segment::file::hash::{identity_at_open, identity_of};
use crate::segment::file::stat::Folders;
use crate::segment::inventory::record::{Change, Ownership, Record};
use crate::segment::path::{RelativePath, is_put_file};
use crate::segment::pins::imported::IMPORTED_BYTES_MIN;
use crate::segment::pins::unregistered::UnregisteredFile;
use crate::segment::private_names::{SegmentVersion, draft_name};
use crate::segment::store::{Inner, Store, Want};

/// File that is held open for its digest.
pub(super) struct PinnedFile {
    pub(super) file: File,
    /// Whether the file uses direct I/O.
    pub(super) direct: bool,
    pub(super) identity: Identity,
    /// Second name of the file in `pins/`, if it can have one.
    pub(super) name: Option<String>,
}

/// Result of digesting a file, with all data that its registration needs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Digested {
    /// Length in bytes.
    pub len: u64,
    /// Root of the digest tree.
    pub root: Digest,
    /// Chunk list.
    pub chunks: VerifiedChunks,
    /// Flat SHA-256 digest, computed in the same pass if it was asked for.
    pub flat: Option<Digest>,
    /// Identity of the file, which was the same before, during and after digesting.
    pub identity: Identity,
}

impl Store {
    /// Digests a file below the segments' root in one pass, and keeps it until `pin` or `drop_draft` is called. The
    /// file then survives its deletion by the engine. Each digest keeps the file separately, even if the file has
    /// several names.
    ///
    /// # Errors
    /// There is no such regular file, it changed meanwhile, or a disk operation fails.
    pub async fn digest_file(&self, path: &RelativePath) -> Result<Digested, DigestError> {
        self.digest_with(path, false).await
    }

    /// Digests a file as `digest_file` does. `with_flat` adds the flat digest, which takes as long again.
    ///
    /// # Errors
    /// The errors of `digest_file`.
    pub async fn digest_with(&self, path: &RelativePath, with_flat: bool) -> Result<Digested, DigestError> {
        self.digest_among(path, with_flat, None).await
    }

    /// Digests a file as `digest_with` does. A file of more than one leaf is read only with a permit of `readers`.
    pub(crate) async fn digest_among(
        &self,
        path: &RelativePath,
        with_flat: bool,
        readers: Option<&Semaphore>,
    ) -> Result<Digested, DigestError> {
        let member = self.0.drafting.join([0]);
        let opening = readers.map(|_| self.0.lanes.opening.join([0]));
        let cached = if readers.is_some() && !with_flat { self.keep_cached(path).await } else { None };
        let kept = match cached {
            Some(kept) => kept,
            None => self.keep(path, with_flat).await?,
        };
        if let Some(opening) = opening {
            Box::pin(opening.arrive()).await;
        }
        self.digest_kept(path, kept, with_flat, None, member, readers).await
    }

    /// Returns whether a file of the engine is being read for its digest.
    pub(crate) fn is_digesting(&self) -> bool {
        Rc::strong_count(&self.0.digesting) > 1
    }

    /// Digests a kept file and makes it a draft. A file of one chunk is flushed with the others of its round.
    pub(super) async fn digest_kept(
        &self,
        path: &RelativePath,
        PinnedFile { file, direct, identity, name }: PinnedFile,
        with_flat: bool,
        crc: Option<u32>,
        member: Member,
        readers: Option<&Semaphore>,
    ) -> Result<Digested, DigestError> {
        let member = (identity.bytes <= CHUNK_BYTES as u64).then_some(member);
        let hashed = async {
            if self.0.is_unflushed(&identity) {
                Box::pin(self.0.check_unflushed(path, name.as_deref(), identity)).await?;
            }
            let reader = match readers.filter(|_| identity.bytes > LEAF_BYTES as u64) {
                Some(readers) => Some(readers.until(|| readers.try_take()).await),
                None => None,
            };
            let digests = self.hash_kept(&file, direct, path, identity, with_flat, crc).await?;
            drop(reader);
            if let Some(member) = member {
                member.arrive().await;
            }
            check_same(identity, identity_of(&file, path.as_str()).await?)?;
            // A registered file has to survive a power cut here, although the engine may not have synced it.
            self.0.sync_draft(&file, path, (identity, digests.0.root())).await?;
            Ok(digests)
        };
        let hashed = hashed.await;
        let (chunks, flat) = match hashed {
            Ok(hashed) => hashed,
            Err(error) => {
                self.unlink_draft(name.as_deref()).await;
                return Err(error);
            }
        };
        let (len, root) = (chunks.len(), chunks.root());
        let draft = UnregisteredFile { identity, chunks: chunks.clone(), file, name, is_synced: true };
        self.0.claim_draft(path, draft);
        Ok(Digested { len, root, chunks, flat, identity })
    }

    /// Pins the engine's file as the segment that it was registered as. From then on the segment is held, whatever the
    /// engine does with the file's name. A file that this process has not digested is digested now.
    ///
    /// # Errors
    /// The file's content is not the segment's, the file changed since it was digested, a newer segment has the path,
    /// or a disk operation fails.
    pub async fn pin(&self, want: &Want) -> Result<(), PinError> {
        let _name = self.0.names.lock(want.path.clone()).await;
        if self.is_held(want.id, want.root) {
            return Ok(());
        }
        // An attempt that failed may have created the pin already.
        let made = self.0.find_pin(want).await;
        let draft = match made {
            Ok(Some(made)) => made,
            missing => match self.0.take_draft(&want.path, want.root) {
                Some(draft) if draft.is_unlinked() && self.id_at(&want.path) <= Some(want.id) => {
                    match self.0.pin_unlinked(want, draft).await {
                        Some(draft) => draft,
                        None => Box::pin(self.digest_again(want)).await?,
                    }
                }
                Some(draft) => draft,
                None => {
                    missing?;
                    Box::pin(self.digest_again(want)).await?
                }
            },
        };
        // A draft without a second name ends with its file handle, and the next attempt has nothing else.
        // The draft of a put is parked too, so that it can be dropped when the put is given up.
        let only = (draft.name.is_none() || is_put_file(want.path.as_str())).then(|| draft.clone());
        let pinned = self.pin_draft(want, draft).await;
        let key = (want.path.clone(), want.root);
        match &pinned {
            Ok(()) => {
                let parked = self.0.take_draft_by(&key, |drafts| drafts.parked.take());
                self.unlink_draft(parked.and_then(|draft| draft.name).as_deref()).await;
            }
            Err(PinError::Changed { .. } | PinError::Superseded { .. }) => {}
            Err(_) => {
                let mut drafts = self.0.drafts.borrow_mut();
                only.and_then(|only| drafts.entry(key).or_default().parked.replace(only));
            }
        }
        pinned
    }

    async fn pin_draft(&self, want: &Want, draft: UnregisteredFile) -> Result<(), PinError> {
        let found = match draft.is_synced {
            true => identity_of(&draft.file, want.path.as_str()).await?,
            false => draft.identity, // `check_link` compares it
        };
        if found != draft.identity || draft.chunks.len() != want.len {
            self.unlink_draft(draft.name.as_deref()).await;
            return Err(PinError::Changed { expected: draft.identity, found });
        }
        if let Some(by) = self.id_at(&want.path).filter(|by| *by > want.id) {
            self.unlink_draft(draft.name.as_deref()).await;
            return Err(PinError::Superseded { by });
        }
        // No reader opens a hidden path, so its name would only cost flushes.
        if let Some(name) =
            draft.name.as_deref().filter(|_| is_put_file(want.path.as_str()) && draft.is_taken())
        {
            // The file has no other name, so it must not be held open instead of a pin.
            Box::pin(self.0.rename_pin(want.version(), name)).await?;
            let draft = UnregisteredFile { name: Some(want.version().to_string()), ..draft };
            return Box::pin(self.0.settle_pin(want, draft)).await;
        }
        match self.0.older_in_place(want).await? {
            Some(older) if draft.name.is_some() => {
                Box::pin(self.0.land_draft(want, draft, Some(&older))).await
            }
            None if draft.is_taken() && Box::pin(self.0.may_name(want, &draft.identity)).await? => {
                Box::pin(self.0.land_draft(want, draft, None)).await
            }
            Some(_) | None => self.0.settle_pin(want, draft).await,
        }
    }

    async fn digest_again(&self, want: &Want) -> Result<UnregisteredFile, PinError> {
        if let Some(taken) = self.0.find_taken(want).await? {
            return Ok(taken);
        }
        let digested = match self.digest_file(&want.path).await {
            Ok(digested) => digested,
            Err(error) => match self.0.find_draft(want).await? {
                Some(draft) => return Ok(draft),
                None => return Err(PinError::Digest(error)),
            },
        };
        let draft = self.0.take_draft(&want.path, digested.root).expect("digesting has just put it there");
        if digested.root == want.root {
            return Ok(draft);
        }
        self.unlink_draft(draft.name.as_deref()).await;
        let (expected, found) = (want.root, digested.root);
        self.0.find_draft(want).await?.ok_or(PinError::OtherContent { expected, found })
    }

    /// Opens the engine's file, and gives it a second name if it can have one.
    /// A digest of the engine is compared with what the disk has, so `from_disk` passes the page cache by.
    async fn keep(&self, path: &RelativePath, from_disk: bool) -> Result<PinnedFile, DigestError> {
        self.0.has_engine.set(true);
        let not_found = |errno| failed(Doing::Open, path)(errno);
        let folder = self.0.folder_of(path).await.map_err(not_found)?;
        let stat = folder.stat_name(path.name()).await.map_err(not_found)?;
        if stat.kind != FileKind::Regular {
            return Err(DigestError::NotRegular);
        }
        let identity = Identity::from(stat);
        let linked = self.link_draft(&folder, path, &identity).await.map_err(not_found)?;
        let pins = &self.0.folders.pins;
        let (within, at) = linked.as_deref().map_or((&folder, path.name()), |name| (pins, name));
        let opened = self.0.open_to_read(within, at, identity.bytes, !from_disk).await;
        match opened {
            Ok((file, direct)) => Ok(PinnedFile { file, direct, identity, name: linked }),
            Err(errno) => {
                self.unlink_draft(linked.as_deref()).await;
                Err(not_found(errno).into())
            }
        }
    }

    /// Keeps a file that is read through the page cache as `keep` does, but looks its path up once instead of three
    /// times. Returns `None` for any other file and any error, which `keep` names.
    async fn keep_cached(&self, path: &RelativePath) -> Option<PinnedFile> {
        // A link by descriptor would not notice that a removal or a landing has taken the name away.
        let is_new = || self.id_at(path).is_none() && !self.0.names.is_locked(path);
        if self.0.links_refused.get() || !is_new() {
            return None;
        }
        self.0.has_engine.set(true);
        let (file, stat) =
            self.0.segments().open_with_stat(path.as_str(), OpenOptions::default()).await.ok()?;
        if self.0.goes_direct(stat.bytes) && !is_resident(&file, stat.bytes).await {
            return None;
        }
        let identity = Identity::from(stat);
        let name = draft_name(&identity, 0, path);
        if !is_new() || !self.0.note_draft(&name, Some(path)) {
            return None;
        }
        if file.link(&self.0.folders.pins, &name).await.is_err() {
            self.0.draft_names.borrow_mut().remove(&name);
            return None;
        }
        Some(PinnedFile { file, direct: false, identity, name: Some(name) })
    }

    /// Gives a file a second name in `pins/`, if it can have one. Fails only if the file is gone.
    pub(super) async fn link_draft(
        &self,
        folder: &Dir,
        path: &RelativePath,
        identity: &Identity,
    ) -> Result<Option<String>, Errno> {
        let pins = &self.0.folders.pins;
        let mut linked = None;
        for number in 0..DRAFTS_OF_FILE_MAX {
            let name = draft_name(identity, number, path);
            if !self.0.note_draft(&name, Some(path)) {
                continue; // the name belongs to another digest of the same file
            }
            match folder.link(path.name(), pins, &name).await {
                Ok(()) => linked = Some(name),
                Err(Errno::EXISTS) => {
                    // An earlier process has left this draft, maybe for another path.
                    self.0.draft_names.borrow_mut().entry(name).and_modify(|path| *path = None);
                    continue;
                }
                Err(errno) => {
                    self.0.draft_names.borrow_mut().remove(&name);
                    if errno == Errno::NOT_FOUND {
                        return Err(errno);
                    }
                    if !self.0.are_pins_full(errno).await {
                        self.0.links_refused.set(true);
                    }
                }
            }
            break;
        }
        Ok(linked)
    }

    async fn hash_kept(
        &self,
        file: &File,
        direct: bool,
        path: &RelativePath,
        expected: Identity,
        with_flat: bool,
        crc: Option<u32>,
    ) -> Result<(VerifiedChunks, Option<Digest>), DigestError> {
        check_same(expected, identity_at_open(file, path.as_str()).await?)?;
        let digests = if !with_flat
            && crc.is_none()
            && expected.bytes >= IMPORTED_BYTES_MIN
            && let Some(chunks) = Box::pin(self.0.imported_list(file)).await
        {
            (chunks, None)
        } else {
            let _counted = Rc::clone(&self.0.digesting);
            let digesting =
                self.0.tree_and_flat(file.clone(), direct, path.as_str(), expected.bytes, with_flat, crc);
            let (tree, flat) = digesting.await?;
            let root = tree.root;
            (ChunkList::from(tree).verify(root).expect("a tree's list hashes to its root"), flat)
        };
        Ok(digests)
    }
}

fn check_same(expected: Identity, found: Identity) -> Result<(), DigestError> {
    if found == expected { Ok(()) } else { Err(DigestError::Changed { expected, found }) }
}

impl Inner {
    /// Returns the record of an older version that Ringway has landed, if its file has the segment's name now. That
    /// version has replaced the file that the engine had put there. If a full disk has refused the record, the intent
    /// is returned instead.
    async fn older_in_place(&self, want: &Want) -> Result<Option<Record>, DiskError> {
        let ours: Vec<Record> = {
            let table = self.inventory.table();
            let recorded = table.at_path(&want.path).map(|(record, _)| record);
            let known = recorded.into_iter().chain(table.intents_at(&want.path));
            known.filter(|older| older.owner == Ownership::Ours && older.id < want.id).cloned().collect()
        };
        if ours.is_empty() || broken::is(Broken::NameLeft) {
            return Ok(None);
        }
        let found = Box::pin(self.look_at_path(&want.path, &Folders::default())).await?;
        Ok(ours.into_iter().find(|older| found == Some(older.identity)))
    }

    /// Gives a draft the segment's final name, durably. The name is free, or an older version that Ringway has landed
    /// has it. From then on the draft's file belongs to Ringway, like every landed file.
    async fn land_draft(
        &self,
        want: &Want,
        draft: UnregisteredFile,
        older: Option<&Record>,
    ) -> Result<(), PinError> {
        let (version, name) = (want.version(), draft.name.as_deref().expect("the caller has looked"));
        let (is_taken, pin) = (draft.is_taken(), version.to_string());
        if !draft.is_synced {
            self.check_link(want, name, draft.identity).await?;
            self.sync_draft(&draft.file, &want.path, (draft.identity, want.root)).await?;
        }
        if draft.chunks.chunk_count() > 1 {
            self.write_list(version, &draft.chunks).await?;
        }
        // The engine may delete the file that has its name, but the pin remains. A restart finds an unrecorded file by
        // its pin. A checkpoint's file keeps the name that marks it as such until it has the segment's name.
        if !is_taken {
            self.name_pin(version, name).await?;
        }
        self.unlink_staged(version).await?;
        let folder = self.make_folder(want.path.folder()).await?;
        let kept = if is_taken { name } else { &pin };
        let linked = self.folders.pins.link(kept, &self.folders.staging, &pin).await;
        linked.map_err(failed(Doing::Link, &pin))?;
        self.staged.borrow_mut().insert(version);
        let (id, root, len, path) = (want.id, want.root, want.len, want.path.clone());
        let record = Record { id, root, len, path, identity: draft.identity, owner: Ownership::Ours };
        self.inventory.append(vec![Change::Intend(record.clone())]).await?;
        if let Some(older) = older.filter(|_| self.options.keeps_replaced) {
            self.pin_replaced(older.version(), &folder, &want.path).await;
            self.pin_awaited(older.version(), &folder).await?;
        }
        self.give_name(version, &draft.identity, &folder, &want.path).await?;
        self.sync_folder(want.path.folder()).await?;
        self.inventory.append(vec![Change::Put(record)]).await?;
        if is_taken {
            self.name_pin(version, name).await?;
        }
        match older {
            Some(older) => Ok(self.drop_replaced(older.version()).await?),
            None => Ok(()),
        }
    }

    /// Renames a draft to the segment's pin, durably.
    async fn name_pin(&self, version: SegmentVersion, name: &str) -> Result<(), DiskError> {
        self.rename_pin(version, name).await?;
        self.folders.pins_sync.sync().await.map_err(failed(Doing::SyncFolder, "pins"))
    }

    /// Renames a draft to the segment's pin. After a power cut, the file may have either name.
    async fn rename_pin(&self, version: SegmentVersion, name: &str) -> Result<(), DiskError> {
        let (pins, to) = (&self.folders.pins, version.to_string());
        if *name != to {
            // The name is free, unless an earlier start has left a file there.
            let renamed = match pins.rename_new(name, pins, &to).await {
                Err(Errno::EXISTS | Errno::INVALID) => pins.rename(name, pins, &to).await,
                done => done,
            };
            renamed.map_err(failed(Doing::Rename, name))?;
            self.draft_names.borrow_mut().remove(name);
        }
        self.inventory.set_pin(version, true);
        Ok(())
    }

    /// Makes a draft the segment's pin and records it. Nobody has to wait for the names and the record: either the
    /// content and the draft's name are durable already, or the log has the content. The rare steps
    /// are boxed, because each registration has this future.
    async fn settle_pin(&self, want: &Want, mut draft: UnregisteredFile) -> Result<(), PinError> {
        let (version, pin) = (want.version(), want.version().to_string());
        // A draft with the name of the pin was opened by that name, or linked by its descriptor.
        let is_renamed = draft.name.as_ref() != Some(&pin);
        if !is_renamed {
            self.inventory.set_pin(version, true);
        } else if let Some(name) = &draft.name
            && let Err(error) = Box::pin(self.rename_pin(version, name)).await
        {
            if !Box::pin(self.are_pins_full(error.errno)).await {
                return Err(error.into());
            }
            // The entry is committed, so the file is held open instead.
            if !draft.is_synced {
                Box::pin(self.check_link(want, name, draft.identity)).await?;
                Box::pin(self.sync_draft(&draft.file, &want.path, (draft.identity, want.root))).await?;
            }
            self.folders.pins.remove(name).await.map_err(failed(Doing::Unlink, name))?;
            self.draft_names.borrow_mut().remove(name);
            (draft.name, draft.is_synced) = (None, true);
        }
        if draft.name.is_none() {
            self.held_open.borrow_mut().insert(want.id, draft.file.clone());
        }
        if draft.chunks.chunk_count() > 1 {
            Box::pin(self.write_list(version, &draft.chunks)).await?;
        }
        let (id, root, len, path) = (want.id, want.root, want.len, want.path.clone());
        let record = Record { id, root, len, path, identity: draft.identity, owner: Ownership::Engine };
        if draft.is_synced {
            self.inventory.append_later(record, &self.folders.pins_sync);
        } else {
            if is_renamed {
                Box::pin(self.check_link(want, &pin, draft.identity)).await?;
            }
            self.inventory.append_unsynced(record, draft.file, self.folders.pins());
        }
        Ok(())
    }
}

/// Reasons why a file was not digested.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DigestError {
    /// The file is not a regular file.
    #[error("not a regular file")]
    NotRegular,
    /// The file changed while it was read, so it is not sealed.
    #[error("the file changed while it was read: it was {expected}, it is {found}")]
    Changed {
        /// Identity before reading.
        expected: Identity,
        /// Identity after reading.
        found: Identity,
    },
    /// An earlier flush of the file has failed, and the disk is not known to have the content.
    #[error(
        "an earlier flush of the file has failed, and the disk may lack its content; write the file again"
    )]
    LostWrite,
    /// The path for a checkpoint's file has a file that Ringway did not put there.
    #[error("the name is taken by a file that is not Ringway's")]
    Occupied,
    /// The file system takes no more names in `pins/`, although it has space.
    #[error(
        "the file system takes no more names in .ringway/pins; delete segments or use more shards, or run `tune2fs \
         -O large_dir` for ext4 and restart the node"
    )]
    PinsFull,
    /// A disk operation failed. The error is `NOT_FOUND` if there is no such file.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// Reasons why a file was not pinned.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PinError {
    /// The file could not be digested.
    #[error(transparent)]
    Digest(DigestError),
    /// The file has the content of another segment.
    #[error("the file has root {found}, the segment {expected}")]
    OtherContent {
        /// Root of the segment.
        expected: Digest,
        /// Root of the file.
        found: Digest,
    },
    /// A newer version already has the path.
    #[error("segment {by} has taken the path since")]
    Superseded {
        /// Id of the newer version.
        by: SegmentId,
    },
    /// The file changed since it was digested.
    #[error("the file changed since it was digested: it was {expected}, it is {found}")]
    Changed {
        /// Identity when the file was digested.
        expected: Identity,
        /// Identity now.
        found: Identity,
    },
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

impl PinError {
    /// Returns whether the file has other content than the segment.
    #[must_use]
    pub fn is_other_content(&self) -> bool {
        matches!(self, Self::OtherContent { .. } | Self::Changed { .. })
    }

    /// Returns whether the disk cannot read a part of the file.
    #[must_use]
    pub fn is_unreadable(&self) -> bool {
        let (Self::Digest(DigestError::Disk(error)) | Self::Disk(error)) = self else { return false };
        error.doing == Doing::Read && error.errno.is_damage()
    }

    /// Returns whether there is no file of this name, and none that was kept.
    #[must_use]
    pub fn is_gone(&self) -> bool {
        matches!(self, Self::Digest(DigestError::Disk(error)) if error.errno == Errno::NOT_FOUND)
    }
}
