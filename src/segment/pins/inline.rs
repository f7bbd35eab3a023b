//! Small files whose content travels in the log. If the engine has written such a file to the disk, its registration
//! waits for no flush but the log's. The file and its pin are flushed later, together with others.

use crate::digest::{ChunkList, root_digest};
use crate::ids::{Digest, SegmentId, UnixNanos};
use crate::limits::INLINE_FILE_BYTES_MAX;
use crate::uring::{Buffer, Core, File, Priority, SmallRead, Task};

use crate::segment::disk::identity::Identity;
use crate::segment::disk_error::{DiskError, Doing, failed};
use crate::segment::file::stat::look_at;
use crate::segment::path::RelativePath;
use crate::segment::pins::table::{DigestError, Digested, PinError};
use crate::segment::pins::unregistered::UnregisteredFile;
use crate::segment::quarantine::Why;
use crate::segment::store::{Inner, Store, Want};

/// Small file whose content has to go into the log, because the file may not be durable yet.
pub struct SmallFile {
    /// Content of the file.
    pub content: Vec<u8>,
    /// Work that has to end before the engine gets its answer, and may delete the file.
    pub keeping: Option<Keeping>,
}

/// Way in which a small file gets its second name.
pub enum Keeping {
    /// This task makes the file a draft while the log writes.
    Task(Task<()>),
    /// The pin is the file's first link, which saves a rename. Without a pin, `Store::finish_keeping` makes a draft.
    Pin(RelativePath, Digest),
}

/// Small file that was read and digested.
struct Read {
    file: File,
    digested: Digested,
    content: Vec<u8>,
    /// Whether the page cache had written the file to the disk.
    was_written: bool,
}

impl Store {
    /// Digests and keeps a file as `digest_with` does. If the file is small, its content is returned too.
    /// `is_busy` prefers less work to an earlier answer.
    ///
    /// # Errors
    /// The errors of `digest_file`.
    pub async fn digest_small(
        &self,
        path: &RelativePath,
        with_flat: bool,
        is_busy: bool,
    ) -> Result<(Digested, Option<SmallFile>), DigestError> {
        let Some(Read { file, digested, content, was_written }) =
            self.read_small(path, with_flat, is_busy).await
        else {
            return Ok((Box::pin(self.digest_with(path, with_flat)).await?, None));
        };
        // Content that is only in the page cache is flushed first. After a power cut, the engine may read its file
        // before this node has restored it from the log.
        // A known path needs its draft before that wait, because a removal of the older segment looks for drafts.
        let is_new = || is_busy && self.id_at(path).is_none() && !self.0.names.is_locked(path);
        let may_link = (was_written || is_new()) && !self.0.links_refused.get();
        if may_link && !was_written {
            Box::pin(self.0.sync_content(&file, path, (digested.identity, digested.root))).await?;
        }
        let may_go_ahead = may_link && self.0.inventory.wait_for_flushes().await;
        let Digested { root, identity, ref chunks, .. } = digested;
        let draft = UnregisteredFile { identity, chunks: chunks.clone(), file, name: None, is_synced: false };
        self.0.has_engine.set(true);
        if may_go_ahead && is_new() {
            self.0.claim_draft(path, draft);
            return Ok((
                digested,
                Some(SmallFile { content, keeping: Some(Keeping::Pin(path.clone(), root)) }),
            ));
        }
        let Some(name) = may_go_ahead.then(|| self.0.names.try_lock(path)).flatten() else {
            drop(draft);
            let durable = Box::pin(self.digest_with(path, with_flat)).await?;
            let small = (durable.root == digested.root).then_some(SmallFile { content, keeping: None });
            return Ok((durable, small));
        };
        let (store, path) = (self.clone(), path.clone());
        // The link is made while the log writes. `pin` waits for the lock of the name, and so finds the draft.
        let keeping = Core::current().spawn(Priority::Urgent, async move {
            store.keep_small(&path, draft).await;
            drop(name);
        });
        Ok((digested, Some(SmallFile { content, keeping: Some(Keeping::Task(keeping)) })))
    }

    /// Returns when a small file has a pin or the name of a draft, if it can have one.
    pub async fn finish_keeping(&self, keeping: Keeping) {
        let key = match keeping {
            Keeping::Task(task) => return task.await.unwrap_or_default(),
            Keeping::Pin(path, root) => (path, root),
        };
        let _name = self.0.names.lock(key.0.clone()).await;
        let unlinked = self.0.take_draft_by(&key, |drafts| {
            let claimed = drafts.claimed.iter().position(UnregisteredFile::is_unlinked);
            claimed
                .map(|at| drafts.claimed.remove(at))
                .or_else(|| drafts.parked.take_if(|draft| draft.is_unlinked()))
        });
        if let Some(draft) = unlinked {
            Box::pin(self.keep_small(&key.0, draft)).await;
        }
    }

    /// Reads and digests a small file. Returns `None` for any other file and any error, which `digest_file` names.
    async fn read_small(&self, path: &RelativePath, with_flat: bool, is_busy: bool) -> Option<Read> {
        let (file, SmallRead { stat, content, was_written }) =
            self.0.segments().read_small(path.as_str(), INLINE_FILE_BYTES_MAX, is_busy).await?;
        let (identity, len) = (Identity::from(stat), stat.bytes);
        let (chunk, flat, _) =
            self.0.lanes.digest(self.kernel(), Buffer::from_bytes(&content), with_flat).await?;
        if self.0.is_unflushed(&identity) {
            return None;
        }
        let root = root_digest(len, &[chunk]);
        let chunks = ChunkList { len, chunks: vec![chunk] }.verify(root).expect("a list hashes to its root");
        Some(Read { file, digested: Digested { len, root, chunks, flat, identity }, content, was_written })
    }

    /// Gives the draft of a small file its second name.
    async fn keep_small(&self, path: &RelativePath, mut draft: UnregisteredFile) {
        let kept = async {
            let not_found = |errno| failed(Doing::Open, path)(errno);
            let folder = self.0.folder_of(path).await.map_err(not_found)?;
            draft.name = self.link_draft(&folder, path, &draft.identity).await.map_err(not_found)?;
            // A file without a second name cannot be opened again for a later flush.
            draft.is_synced = draft.name.is_none();
            let version = (draft.identity, draft.chunks.root());
            if draft.is_synced { self.0.sync_draft(&draft.file, path, version).await } else { Ok(()) }
        };
        match kept.await {
            Ok(()) => self.0.claim_draft(path, draft),
            Err(error) => {
                tracing::warn!(%error, %path, "a file cannot be kept; its content comes from the log")
            }
        }
    }

    /// Moves a file to quarantine that a power cut has damaged before it was durable. The file was registered with this
    /// inode and this time of its last change. A file that was written later is left alone.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn set_torn_aside(
        &self,
        want: &Want,
        inode: u64,
        modified: UnixNanos,
    ) -> Result<(), DiskError> {
        let path = &want.path;
        let _name = self.0.names.lock(path.clone()).await;
        self.0.drop_pins(want.id).await?;
        let Ok(folder) = self.0.folder_of(path).await else { return Ok(()) };
        let Some(found) = look_at(&folder, path.name(), path.as_str()).await? else { return Ok(()) };
        if found.inode != inode || found.modified > modified {
            return Ok(());
        }
        self.0.set_aside(&folder, path, &found, &Why::Torn(found)).await?;
        self.0.sync_folder(path.folder()).await
    }

    /// Returns the first segment whose file is not known to be durable yet. The log has its content.
    #[must_use]
    pub fn first_unsynced(&self) -> Option<SegmentId> {
        self.0.inventory.first_unsynced()
    }
}

impl Inner {
    /// Makes the pin of a draft that has no second name yet. Returns `None` if the file has changed or takes no link.
    pub(super) async fn pin_unlinked(
        &self,
        want: &Want,
        draft: UnregisteredFile,
    ) -> Option<UnregisteredFile> {
        let name = want.version().to_string();
        if Identity::from(draft.file.stat().await.ok()?) != draft.identity {
            return None;
        }
        draft.file.link(&self.folders.pins, &name).await.ok()?;
        self.inventory.set_pin(want.version(), true);
        Some(UnregisteredFile { name: Some(name), ..draft })
    }

    /// Checks that a name in `pins/` has the small file that was digested, and removes the name if it has another one.
    ///
    /// The check comes after the draft's rename. Before it, the look would cost the log's next flush a write
    /// (kernel-notes/file-times.md).
    pub(super) async fn check_link(
        &self,
        want: &Want,
        name: &str,
        expected: Identity,
    ) -> Result<(), PinError> {
        let found = self.folders.pins.stat_name(name).await.map_err(failed(Doing::Stat, name))?.into();
        if found == expected {
            return Ok(());
        }
        self.folders.pins.remove(name).await.map_err(failed(Doing::Unlink, name))?;
        self.draft_names.borrow_mut().remove(name);
        self.drop_pins(want.id).await?;
        Err(PinError::Changed { expected, found })
    }
}
