//! Pins an engine's files at their origin. Such a file is digested and gets a second name in `pins/`, but it is never
//! written, renamed or unlinked (decision D16).
//!
//! `Registration::digest_file` makes a file a draft, and `Registration::pin` makes the draft the pin of a segment. The
//! pin keeps a file that the engine deletes, until the manifest has dropped the segment.
//!
//! Some files cannot be linked: they are on another file system, their file system refuses links, or another user owns
//! them. Such a file is held open instead, until this process ends. `Disk::paths` reports this fallback.

use std::rc::Rc;

use crate::base::broken::{self, Broken};
use crate::base::digest::{ChunkList, VerifiedChunks};
use crate::base::ids::{Digest, SegmentId};
use crate::base::limits::{CHUNK_BYTES, LEAF_BYTES};
use crate::store::segment::directory::look::Folders;
use crate::store::segment::disk::chunked::is_resident;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk::look::{identity_at_open, identity_of};
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::inventory::record::Record;
use crate::store::segment::options::Ownership;
use crate::store::segment::path::{RelativePath, is_put_file};
use crate::store::segment::pins::unregistered::UnregisteredFile;
use crate::store::segment::private_names::draft_name;
use crate::store::segment::want::Want;
use crate::uring::{Errno, File, FileKind, Member, OpenOptions, Semaphore};

use super::imported::IMPORTED_BYTES_MIN;
use super::state::Registration;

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

impl Registration {
    /// Checks that the engine's next file can be pinned.
    ///
    /// # Errors
    /// The file system takes no more names in `pins/`.
    pub fn check_pins_have_room(&self) -> Result<(), DigestError> {
        if self.pins.refuses_new_files() { Err(DigestError::PinsFull) } else { Ok(()) }
    }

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
        let member = self.drafting.join([0]);
        let opening = readers.map(|_| self.base.digests.lanes().opening.join([0]));
        let cached = if readers.is_some() && !with_flat { self.keep_cached(path).await } else { None };
        let kept = match cached {
            Some(kept) => kept,
            None => self.keep(path, with_flat).await?,
        };
        if let Some(opening) = opening {
            Box::pin(opening.arrive()).await;
        }
        self.digest_kept(path, kept, with_flat, member, readers).await
    }

    /// Returns whether a file of the engine is being read for its digest.
    pub(crate) fn is_digesting(&self) -> bool {
        Rc::strong_count(&self.digesting) > 1
    }

    /// Digests a kept file and makes it a draft. A file of one chunk is flushed with the others of its round.
    pub(super) async fn digest_kept(
        &self,
        path: &RelativePath,
        PinnedFile { file, direct, identity, name }: PinnedFile,
        with_flat: bool,
        member: Member,
        readers: Option<&Semaphore>,
    ) -> Result<Digested, DigestError> {
        let member = (identity.bytes <= CHUNK_BYTES as u64).then_some(member);
        let permit = async || match readers.filter(|_| identity.bytes > LEAF_BYTES as u64) {
            Some(readers) => Some(readers.until(|| readers.try_take()).await),
            None => None,
        };
        let hashed = async {
            if self.is_unflushed(&identity) {
                Box::pin(self.trust_unflushed(path, name.as_deref(), identity)).await?;
            }
            let reader = permit().await;
            let digests = self.hash_kept(&file, direct, path, identity, with_flat).await?;
            drop(reader);
            if let Some(member) = member {
                member.arrive().await;
            }
            let stat = file.stat().await.map_err(failed(Doing::Stat, path))?;
            check_same(identity, stat.into())?;
            let content = (identity, digests.0.root());
            // A registered file has to survive a power cut here, although the engine may not have synced it.
            self.sync_draft(&file, path, content).await?;
            if self.may_be_unflushed(&stat) {
                let _reader = permit().await;
                Box::pin(self.compare_with_disk(&file, path, name.as_deref(), content)).await?;
            }
            Ok(digests)
        };
        let hashed = hashed.await;
        let (chunks, flat) = match hashed {
            Ok(hashed) => hashed,
            Err(error) => {
                self.pins.unlink_draft(name.as_deref()).await;
                return Err(error);
            }
        };
        let len = chunks.len();
        let root = chunks.root();
        let draft = UnregisteredFile { identity, chunks: chunks.clone(), file, name, is_synced: true };
        self.pins.claim_draft(path, draft);
        Ok(Digested { len, root, chunks, flat, identity })
    }

    /// Pins the engine's file as the segment that it was registered as. From then on the segment is held, whatever the
    /// engine does with the file's name. A file that this process has not digested is digested now.
    ///
    /// # Errors
    /// The file's content is not the segment's, the file changed since it was digested, a newer segment has the path,
    /// or a disk operation fails.
    pub async fn pin(&self, want: &Want) -> Result<(), PinError> {
        let _name = self.base.directory.lock_name(want.path.clone()).await;
        if self.base.inventory.is_held(want.id, want.root) {
            return Ok(());
        }
        // An attempt that failed may have created the pin already.
        let made = self.pins.find_pin(want).await;
        let draft = match made {
            Ok(Some(made)) => made,
            missing => match self.pins.take_draft(&want.path, want.root) {
                Some(draft)
                    if draft.is_unlinked() && self.base.inventory.id_at(&want.path) <= Some(want.id) =>
                {
                    match self.pin_unlinked(want, draft).await {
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
                let parked = self.pins.take_parked(&key);
                self.pins.unlink_draft(parked.and_then(|draft| draft.name).as_deref()).await;
            }
            Err(PinError::Changed { .. } | PinError::Superseded { .. }) => {}
            Err(_) => {
                if let Some(only) = only {
                    self.pins.park_again(key, only);
                }
            }
        }
        pinned
    }

    async fn pin_draft(&self, want: &Want, draft: UnregisteredFile) -> Result<(), PinError> {
        let found = match draft.is_synced {
            true => identity_of(&draft.file, want.path.as_str()).await?,
            false => draft.identity, // `drop_changed_link` compares it
        };
        if found != draft.identity || draft.chunks.len() != want.len {
            self.pins.unlink_draft(draft.name.as_deref()).await;
            return Err(PinError::Changed { expected: draft.identity, found });
        }
        if let Some(by) = self.base.inventory.id_at(&want.path).filter(|by| *by > want.id) {
            self.pins.unlink_draft(draft.name.as_deref()).await;
            return Err(PinError::Superseded { by });
        }
        // No reader opens a hidden path, so its name would only cost flushes.
        if let Some(name) =
            draft.name.as_deref().filter(|_| is_put_file(want.path.as_str()) && draft.is_taken())
        {
            // The file has no other name, so it must not be held open instead of a pin.
            Box::pin(self.pins.rename_pin(want.version(), name)).await?;
            let draft = UnregisteredFile { name: Some(want.version().to_string()), ..draft };
            return Box::pin(self.settle_pin(want, draft)).await;
        }
        match self.older_in_place(want).await? {
            Some(older) if draft.name.is_some() => Box::pin(self.land_draft(want, draft, Some(&older))).await,
            None if draft.is_taken() && Box::pin(self.may_name(want, &draft.identity)).await? => {
                Box::pin(self.land_draft(want, draft, None)).await
            }
            Some(_) | None => self.settle_pin(want, draft).await,
        }
    }

    async fn digest_again(&self, want: &Want) -> Result<UnregisteredFile, PinError> {
        if let Some(taken) = self.pins.find_taken(want).await? {
            return Ok(taken);
        }
        let digested = match self.digest_file(&want.path).await {
            Ok(digested) => digested,
            Err(error) => match self.pins.find_draft(want).await? {
                Some(draft) => return Ok(draft),
                None => return Err(PinError::Digest(error)),
            },
        };
        let draft = self.pins.take_draft(&want.path, digested.root).expect("digesting has just put it there");
        if digested.root == want.root {
            return Ok(draft);
        }
        self.pins.unlink_draft(draft.name.as_deref()).await;
        let expected = want.root;
        let found = digested.root;
        self.pins.find_draft(want).await?.ok_or(PinError::OtherContent { expected, found })
    }

    /// Opens the engine's file, and gives it a second name if it can have one.
    /// A digest of the engine is compared with what the disk has, so `from_disk` passes the page cache by.
    async fn keep(&self, path: &RelativePath, from_disk: bool) -> Result<PinnedFile, DigestError> {
        self.base.directory.note_engine();
        let not_found = |errno| failed(Doing::Open, path)(errno);
        let folder = self.base.directory.folder_of(path).await.map_err(not_found)?;
        let stat = folder.stat_name(path.name()).await.map_err(not_found)?;
        if stat.kind != FileKind::Regular {
            return Err(DigestError::NotRegular);
        }
        let identity = Identity::from(stat);
        let linked = self.pins.link_draft(&folder, path, &identity).await.map_err(not_found)?;
        let pins = &self.pins.folder;
        let (within, at) = linked.as_deref().map_or((&folder, path.name()), |name| (pins, name));
        let opened = self.base.disk.open_to_read(within, at, identity.bytes, !from_disk).await;
        match opened {
            Ok((file, direct)) => Ok(PinnedFile { file, direct, identity, name: linked }),
            Err(errno) => {
                self.pins.unlink_draft(linked.as_deref()).await;
                Err(not_found(errno).into())
            }
        }
    }

    /// Keeps a file that is read through the page cache as `keep` does, but looks its path up once instead of three
    /// times. Returns `None` for any other file and any error, which `keep` names.
    async fn keep_cached(&self, path: &RelativePath) -> Option<PinnedFile> {
        // A link by descriptor would not notice that a removal or a landing has taken the name away.
        let is_new =
            || self.base.inventory.id_at(path).is_none() && !self.base.directory.is_name_locked(path);
        if self.base.disk.are_links_refused() || !is_new() {
            return None;
        }
        self.base.directory.note_engine();
        let (file, stat) = self
            .base
            .directory
            .segments()
            .open_with_stat(path.as_str(), OpenOptions::default())
            .await
            .ok()?;
        if self.base.disk.goes_direct(stat.bytes) && !is_resident(&file, stat.bytes).await {
            return None;
        }
        let identity = Identity::from(stat);
        let name = draft_name(&identity, 0, path);
        // A landing or a removal may have begun while the file was opened.
        if !is_new() {
            return None;
        }
        let is_free = self.pins.note_draft(&name, Some(path));
        if !is_free {
            return None;
        }
        if file.link(&self.pins.folder, &name).await.is_err() {
            self.pins.forget_draft_name(&name);
            return None;
        }
        Some(PinnedFile { file, direct: false, identity, name: Some(name) })
    }

    async fn hash_kept(
        &self,
        file: &File,
        direct: bool,
        path: &RelativePath,
        expected: Identity,
        with_flat: bool,
    ) -> Result<(VerifiedChunks, Option<Digest>), DigestError> {
        check_same(expected, identity_at_open(file, path.as_str()).await?)?;
        let digests = if !with_flat
            && expected.bytes >= IMPORTED_BYTES_MIN
            && let Some(chunks) = Box::pin(self.imported_list(file)).await
        {
            (chunks, None)
        } else {
            let _counted = Rc::clone(&self.digesting);
            let digesting = self.base.digests.tree_and_flat(
                file.clone(),
                direct,
                path.as_str(),
                expected.bytes,
                with_flat,
            );
            let (tree, flat) = digesting.await?;
            let root = tree.root;
            (ChunkList::from(tree).verify(root).expect("a tree's list hashes to its root"), flat)
        };
        Ok(digests)
    }

    /// Returns the record of an older version that Ringway has landed, if its file has the segment's name now. That
    /// version has replaced the file that the engine had put there. If a full disk has refused the record, the intent
    /// is returned instead.
    async fn older_in_place(&self, want: &Want) -> Result<Option<Record>, DiskError> {
        let ours: Vec<Record> = {
            let table = self.base.inventory.table();
            let recorded = table.at_path(&want.path).map(|(record, _)| record);
            let known = recorded.into_iter().chain(table.intents_at(&want.path));
            known.filter(|older| older.owner == Ownership::Ours && older.id < want.id).cloned().collect()
        };
        if ours.is_empty() || broken::is(Broken::NameLeft) {
            return Ok(None);
        }
        let found = Box::pin(self.base.directory.look_at_path(&want.path, &Folders::default())).await?;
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
        let version = want.version();
        let name = draft.name.as_deref().expect("the caller has looked");
        let is_taken = draft.is_taken();
        if !draft.is_synced {
            self.drop_changed_link(want, name, draft.identity).await?;
            self.sync_draft(&draft.file, &want.path, (draft.identity, want.root)).await?;
        }
        if draft.chunks.chunk_count() > 1 {
            self.base.digests.write_list(version, &draft.chunks).await?;
        }
        // The engine may delete the file that has its name, but the pin remains. A restart finds an unrecorded file by
        // its pin. A checkpoint's file keeps the name that marks it as such until it has the segment's name.
        if !is_taken {
            self.pins.name_pin(version, name).await?;
        }
        let taken = is_taken.then_some(name);
        self.lander.land_pinned(want, taken, draft.identity, older).await?;
        if is_taken {
            self.pins.name_pin(version, name).await?;
        }
        match older {
            Some(older) => Ok(self.pins.drop_replaced(older.version()).await?),
            None => Ok(()),
        }
    }

    /// Makes a draft the segment's pin and records it. Nobody has to wait for the names and the record: either the
    /// content and the draft's name are durable already, or the log has the content. The rare steps
    /// are boxed, because each registration has this future.
    async fn settle_pin(&self, want: &Want, mut draft: UnregisteredFile) -> Result<(), PinError> {
        let version = want.version();
        let pin = want.version().to_string();
        // A draft with the name of the pin was opened by that name, or linked by its descriptor.
        let is_renamed = draft.name.as_ref() != Some(&pin);
        if !is_renamed {
            self.base.inventory.set_pin(version, true);
        } else if let Some(name) = &draft.name
            && let Err(error) = Box::pin(self.pins.rename_pin(version, name)).await
        {
            if !Box::pin(self.pins.is_index_full(error.errno)).await {
                return Err(error.into());
            }
            self.pins.note_index_full();
            // The entry is committed, so the file is held open instead.
            if !draft.is_synced {
                Box::pin(self.drop_changed_link(want, name, draft.identity)).await?;
                Box::pin(self.sync_draft(&draft.file, &want.path, (draft.identity, want.root))).await?;
            }
            self.pins.folder.remove(name).await.map_err(failed(Doing::Unlink, name))?;
            self.pins.forget_draft_name(name);
            draft.name = None;
            draft.is_synced = true;
        }
        if draft.name.is_none() {
            // Without a pin, a name that a power cut takes would count as the engine's deletion.
            if self.custody.is_used() {
                Box::pin(self.base.directory.keep_name(&want.path)).await?;
            }
            self.pins.hold_open(want.id, draft.file.clone());
        }
        if draft.chunks.chunk_count() > 1 {
            Box::pin(self.base.digests.write_list(version, &draft.chunks)).await?;
        }
        let id = want.id;
        let root = want.root;
        let len = want.len;
        let path = want.path.clone();
        let record = Record { id, root, len, path, identity: draft.identity, owner: Ownership::Engine };
        if draft.is_synced {
            self.base.inventory.append_later(record, &self.pins.folder_sync);
        } else {
            if is_renamed {
                Box::pin(self.drop_changed_link(want, &pin, draft.identity)).await?;
            }
            self.base.inventory.append_unsynced(record, draft.file, self.pins.pin_folder());
        }
        Ok(())
    }
}

fn check_same(expected: Identity, found: Identity) -> Result<(), DigestError> {
    if found == expected { Ok(()) } else { Err(DigestError::Changed { expected, found }) }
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
