//! Small files whose content travels in the log. If the engine has written such a file to the disk, its registration
//! waits for no flush but the log's. The file and its pin are flushed later, together with others.

use std::rc::Rc;

use crate::base::digest::{ChunkList, FlatHasher, chunk_digests, root_digest};
use crate::base::ids::Digest;
use crate::base::limits::INLINE_FILE_BYTES_MAX;
use crate::base::log_target;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk_error::{Doing, failed};
use crate::store::segment::path::RelativePath;
use crate::store::segment::pins::unregistered::UnregisteredFile;
use crate::store::segment::want::Want;
use crate::uring::{Core, File, Priority, SmallRead, Task};

use super::pin::{DigestError, Digested, PinError};
use super::state::Registration;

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
    /// The pin is the file's first link, which saves a rename. Without a pin, `Registration::finish_keeping` makes a
    /// draft.
    Pin(RelativePath, Digest),
}

/// Small file that was read and digested.
struct Read {
    file: File,
    digested: Digested,
    content: Vec<u8>,
    /// Whether the page cache had written the file to the disk.
    was_written: bool,
    /// Whether an earlier flush of the file may have failed.
    is_doubted: bool,
}

impl Registration {
    /// Digests and keeps a file as `digest_with` does. If the file is small, its content is returned too.
    /// `is_busy` prefers less work to an earlier answer.
    ///
    /// # Errors
    /// The errors of `digest_file`.
    pub async fn digest_small(
        self: &Rc<Self>,
        path: &RelativePath,
        with_flat: bool,
        is_busy: bool,
    ) -> Result<(Digested, Option<SmallFile>), DigestError> {
        let Some(Read { file, digested, content, was_written, is_doubted }) =
            self.read_small(path, with_flat, is_busy).await
        else {
            return Ok((Box::pin(self.digest_with(path, with_flat)).await?, None));
        };
        // Content that is only in the page cache is flushed first. After a power cut, the engine may read its file
        // before this node has restored it from the log.
        // A known path needs its draft before that wait, because a removal of the older segment looks for drafts.
        let is_new = || {
            is_busy && self.base.inventory.id_at(path).is_none() && !self.base.directory.is_name_locked(path)
        };
        let may_link = (was_written || is_new()) && !self.base.disk.are_links_refused();
        if may_link && !was_written {
            Box::pin(self.sync_content(&file, path, (digested.identity, digested.root))).await?;
        }
        if may_link && is_doubted {
            Box::pin(self.compare_with_disk(&file, path, None, (digested.identity, digested.root))).await?;
        }
        let may_go_ahead = may_link && self.base.inventory.wait_for_flushes().await;
        let Digested { root, identity, ref chunks, .. } = digested;
        let draft = UnregisteredFile { identity, chunks: chunks.clone(), file, name: None, is_synced: false };
        self.base.directory.note_engine();
        if may_go_ahead && is_new() {
            self.pins.claim_draft(path, draft);
            return Ok((
                digested,
                Some(SmallFile { content, keeping: Some(Keeping::Pin(path.clone(), root)) }),
            ));
        }
        let Some(name) = may_go_ahead.then(|| self.base.directory.try_lock_name(path)).flatten() else {
            drop(draft);
            let durable = Box::pin(self.digest_with(path, with_flat)).await?;
            let small = (durable.root == digested.root).then_some(SmallFile { content, keeping: None });
            return Ok((durable, small));
        };
        let registration = Rc::clone(self);
        let path = path.clone();
        // The link is made while the log writes. `pin` waits for the lock of the name, and so finds the draft.
        let keeping = Core::current().spawn(Priority::Urgent, async move {
            registration.keep_small(&path, draft).await;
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
        let _name = self.base.directory.lock_name(key.0.clone()).await;
        if let Some(draft) = self.pins.take_unlinked(&key) {
            Box::pin(self.keep_small(&key.0, draft)).await;
        }
    }

    /// Reads and digests a small file. Returns `None` for any other file and any error, which `digest_file` names.
    async fn read_small(&self, path: &RelativePath, with_flat: bool, is_busy: bool) -> Option<Read> {
        let (file, SmallRead { stat, content, was_written }) =
            self.base.directory.segments().read_small(path.as_str(), INLINE_FILE_BYTES_MAX, is_busy).await?;
        let identity = Identity::from(stat);
        if self.is_unflushed(&identity) {
            return None;
        }
        let len = stat.bytes;
        let mut chunk = [Digest::default()];
        chunk_digests(self.base.disk.kernel(), &[&content], &mut chunk);
        let root = root_digest(len, &chunk);
        let chunks =
            ChunkList { len, chunks: chunk.to_vec() }.verify(root).expect("a list hashes to its root");
        let flat = with_flat.then(|| {
            let mut hasher = FlatHasher::new();
            hasher.update(&content);
            hasher.finish()
        });
        let digested = Digested { len, root, chunks, flat, identity };
        Some(Read { file, digested, content, was_written, is_doubted: self.may_be_unflushed(&stat) })
    }

    /// Gives the draft of a small file its second name.
    async fn keep_small(&self, path: &RelativePath, mut draft: UnregisteredFile) {
        let kept = async {
            let not_found = |errno| failed(Doing::Open, path)(errno);
            let folder = self.base.directory.folder_of(path).await.map_err(not_found)?;
            draft.name = self.pins.link_draft(&folder, path, &draft.identity).await.map_err(not_found)?;
            // A file without a second name cannot be opened again for a later flush.
            draft.is_synced = draft.name.is_none();
            let version = (draft.identity, draft.chunks.root());
            if draft.is_synced { self.sync_draft(&draft.file, path, version).await } else { Ok(()) }
        };
        match kept.await {
            Ok(()) => self.pins.claim_draft(path, draft),
            Err(error) => {
                tracing::warn!(
                    target: log_target::SEGMENT,
                    %error,
                    %path,
                    "a file cannot be kept; its content comes from the log"
                )
            }
        }
    }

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
        draft.file.link(&self.pins.folder, &name).await.ok()?;
        self.base.inventory.set_pin(want.version(), true);
        Some(UnregisteredFile { name: Some(name), ..draft })
    }

    /// Removes a name in `pins/` and fails, unless the name has the small file that was digested.
    ///
    /// The check comes after the draft's rename. Before it, the look would cost the log's next flush a write
    /// (kernel-notes/file-times.md).
    pub(super) async fn drop_changed_link(
        &self,
        want: &Want,
        name: &str,
        expected: Identity,
    ) -> Result<(), PinError> {
        let found = self.pins.folder.stat_name(name).await.map_err(failed(Doing::Stat, name))?.into();
        if found == expected {
            return Ok(());
        }
        self.pins.folder.remove(name).await.map_err(failed(Doing::Unlink, name))?;
        self.pins.forget_draft_name(name);
        self.pins.drop_pins(want.id).await?;
        Err(PinError::Changed { expected, found })
    }
}
