//! Small files whose content travels in the log. If the engine has written such a file to the disk, its registration
//! waits for no flush but the log's. The file and its pin are flushed later, together with others.

use crate::digest::{ChunkList, TreeAndFlat};
use crate::ids::{SegmentId, UnixNanos};
use crate::limits::INLINE_FILE_BYTES_MAX;
use crate::uring::{Buffer, Core, File, OpenOptions, Priority, Task};

use crate::segment::disk_error::{DiskError, Doing, failed};
use crate::segment::file::identity::Identity;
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
    /// Task that makes the file a draft, if it is none yet. The engine gets its answer only after this task has ended.
    pub keeping: Option<Task<()>>,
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
    /// Digests and keeps a file as `digest_file` does. If the file is small, its content is returned too.
    ///
    /// # Errors
    /// The errors of `digest_file`.
    pub async fn digest_small(
        &self,
        path: &RelativePath,
    ) -> Result<(Digested, Option<SmallFile>), DigestError> {
        let Some(Read { file, digested, content, was_written }) = self.read_small(path).await else {
            return Ok((self.digest_file(path).await?, None));
        };
        // Content that is only in the page cache is flushed first. After a power cut, the engine may read its file
        // before this node has restored it from the log.
        let may_go_ahead =
            was_written && !self.0.links_refused.get() && self.0.inventory.wait_for_flushes().await;
        let Some(name) = may_go_ahead.then(|| self.0.names.try_lock(path)).flatten() else {
            let durable = self.digest_file(path).await?;
            let small = (durable.root == digested.root).then_some(SmallFile { content, keeping: None });
            return Ok((durable, small));
        };
        let (store, path, theirs) = (self.clone(), path.clone(), digested.clone());
        // The link is made while the log writes. `pin` waits for the lock of the name, and so finds the draft.
        let keeping = Core::current().spawn(Priority::Urgent, async move {
            if let Err(error) = store.keep_small(&path, file, theirs).await {
                tracing::warn!(%error, %path, "a file cannot be kept; its content comes from the log");
            }
            drop(name);
        });
        Ok((digested, Some(SmallFile { content, keeping: Some(keeping) })))
    }

    /// Reads and digests a small file. Returns `None` for any other file and any error, which `digest_file` names.
    async fn read_small(&self, path: &RelativePath) -> Option<Read> {
        let file = self.0.segments().open(path.as_str(), OpenOptions::default()).await.ok()?;
        let identity = Identity::from(file.stat().await.ok()?);
        let len = Some(identity.bytes).filter(|len| (1..=INLINE_FILE_BYTES_MAX).contains(len))?;
        let bytes = usize::try_from(len).expect("the file is small");
        // A file that was written past the page cache would look like a flushed one after the read.
        let was_written = file.is_written().await;
        let (count, buffer) = file.read_at(Buffer::heap(bytes), 0..bytes, 0).await;
        if count != Ok(bytes) || Identity::from(file.stat().await.ok()?) != identity {
            return None;
        }
        let content = buffer.memory()[..bytes].to_vec();
        let mut hasher = TreeAndFlat::new(self.0.options.kernel);
        hasher.update(&content);
        let (tree, flat) = hasher.finish();
        let root = tree.root;
        let chunks = ChunkList::from(tree).verify(root).expect("a tree's list hashes to its root");
        Some(Read { file, digested: Digested { len, root, chunks, flat, identity }, content, was_written })
    }

    /// Makes a file a draft that `read_small` has digested.
    async fn keep_small(
        &self,
        path: &RelativePath,
        file: File,
        digested: Digested,
    ) -> Result<(), DigestError> {
        let Digested { root, chunks, identity, .. } = digested;
        self.0.has_engine.set(true);
        let not_found = |errno| DiskError::from_open(path, errno);
        let folder = self.0.folder_of(path).await.map_err(not_found)?;
        let name = self.link_draft(&folder, path, &identity).await.map_err(not_found)?;
        // A file without a second name cannot be opened again for a later flush.
        let is_synced = name.is_none();
        if is_synced {
            self.0.sync_draft(&file, path).await?;
        }
        let draft = UnregisteredFile { identity, chunks, file, name, is_synced };
        self.0.drafts.borrow_mut().entry((path.clone(), root)).or_default().claimed.push(draft);
        Ok(())
    }

    /// Moves a file to quarantine that a power cut has damaged before it was durable. The file was registered with this
    /// inode and this time of its last change. A file that was written later is left alone.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn set_torn_aside(
        &self,
        want: &Want,
        (inode, modified): (u64, UnixNanos),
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
