//! Prepares the contents of puts. A small one is digested in memory, and a large one becomes a hidden segment.

use std::mem::{replace, take};
use std::ops::Range;
use std::rc::Rc;

use futures_util::future::join_all;

use super::plan::{ObjectContent, Uploaded};
use super::state::{Claim, Objects};
use crate::digest::TreeHasher;
use crate::ids::Nanos;
use crate::journal::Change;
use crate::limits::{BATCH_OPERATIONS_MAX, INLINE_FILE_BYTES_MAX, PUT_BYTES_INLINE_MAX, PUTS_UNLANDED_MAX};
use crate::manifest::Entry;
use crate::replica::{FullDisks, Prepared, Rules, disk_failure};
use crate::segment::DigestError;
use crate::shard::commits::{FileError, FileSource, Pending};
use crate::shard::replication::{Grants, Replication};
use crate::types::batch::{Batch, Step};
use crate::types::change::{ChangeError, ChangeOptions, Committed};
use crate::types::content::{Arrival, PrivateFile, PutContent};
use crate::uring::{self, Priority, Room};

/// Files of one batch that are written and registered at a time.
const UPLOADS_MAX: usize = 16;
/// Bytes in memory that are summed before other tasks get the core, in less than a millisecond.
const SUMMED_BYTES_MAX: usize = 4 << 20;

impl Objects {
    /// Creates an empty private file.
    pub(crate) async fn create_private(&self) -> Result<PrivateFile, ChangeError> {
        let _turn = self.turns.take().await;
        let name = self.write_private(&[]).await?;
        Ok(PrivateFile { folder: self.replica.store.checkpoints_folder(), name, arrival: None })
    }

    /// Writes pieces into a private file, from an offset on.
    pub(crate) async fn write_part(
        &self,
        file: &PrivateFile,
        offset: u64,
        pieces: Vec<&[u8]>,
    ) -> Result<(), ChangeError> {
        let _turn = self.turns.take().await;
        self.replica.store.write_private(&file.name, offset, pieces.into_iter()).await.map_err(disk_failure)
    }

    /// Returns so many bytes of a private file, or fewer if it ends.
    pub(crate) async fn read_part(
        &self,
        file: &PrivateFile,
        offset: u64,
        bytes: usize,
    ) -> Result<Vec<u8>, ChangeError> {
        let _turn = self.turns.take().await;
        self.replica.store.read_private_at(&file.name, offset, bytes).await.map_err(disk_failure)
    }

    /// Returns another private file with these parts of one, or with all of it.
    pub(crate) async fn join_parts(
        &self,
        file: &PrivateFile,
        parts: Option<&[Range<u64>]>,
    ) -> Result<PrivateFile, ChangeError> {
        let _turn = self.turns.take().await;
        let name = match parts {
            Some(parts) => self.replica.store.join_private(&file.name, parts).await,
            None => self.replica.store.link_private(&file.name).await,
        };
        Ok(PrivateFile { folder: file.folder.clone(), name: name.map_err(disk_failure)?, arrival: None })
    }

    /// Removes a private file a little later.
    pub(crate) fn discard(self: &Rc<Self>, file: PrivateFile) {
        let this = Rc::clone(self);
        self.replica
            .spawn(Priority::Bulk, async move { this.remove_private(vec![PutContent::File(file)]).await });
    }

    /// Removes the private files among these contents.
    pub(super) async fn remove_private(&self, contents: Vec<PutContent>) {
        for content in contents {
            if let PutContent::File(file) = content
                && self.owns(&file)
            {
                Box::pin(self.replica.store.remove_private(&file.into_name())).await;
            }
        }
    }

    /// Waits while too many objects wait to land here. `backlog` returns their number. The wait outlasts the time-out
    /// only while the rest of one large batch shrinks.
    pub(super) async fn wait_for_landings(
        &self,
        backlog: fn(&Replication) -> usize,
        timeout: Nanos,
    ) -> Result<(), ChangeError> {
        let end = || match backlog(&self.replication) {
            ..PUTS_UNLANDED_MAX => Some(Ok(())),
            _ if !self.replication.takes_no_data() => None,
            _ if self.replication.passes_puts_on() => Some(Ok(())),
            _ => Some(Err(ChangeError::from(FullDisks::Own))),
        };
        loop {
            if let Some(result) = end() {
                return result;
            }
            let before = backlog(&self.replication).min(PUTS_UNLANDED_MAX + BATCH_OPERATIONS_MAX);
            // The wait is boxed, to keep the future of a small put small.
            match Box::pin(uring::timeout(timeout, self.replica.changed.until(end))).await {
                Ok(result) => return result,
                Err(_) if backlog(&self.replication) < before => {}
                Err(_) => return Err(ChangeError::TooMany),
            }
        }
    }

    /// Grants the room of a batch's small contents, which are digested. A large one gets its room with its file.
    pub(super) async fn admit(
        &self,
        uploaded: &[Option<Uploaded>],
    ) -> Result<Option<Grants<'_>>, ChangeError> {
        if uploaded.is_empty() {
            return Ok(None);
        }
        let sizes = uploaded.iter().map(|one| match one {
            Some(Uploaded::Inline(content)) => content.bytes,
            Some(Uploaded::Drafted(_) | Uploaded::Hidden(_)) | None => 0,
        });
        let files = sizes.clone().map(Room::of_file).fold(Room::default(), Room::plus);
        match self.replication.admit_puts(files, sizes.sum()).await {
            Err(FullDisks::Own) if self.replication.passes_puts_on() => Ok(None),
            admitted => Ok(Some(admitted?)),
        }
    }

    /// Takes the contents that travel in the entry, and digests them. The others are `None`.
    pub(super) async fn take_small(&self, batch: &mut Batch) -> Vec<Option<Uploaded>> {
        // Each copy of a small file may carry its content again.
        let copies = batch.steps.iter().filter_map(Step::source).count();
        let mut room = PUT_BYTES_INLINE_MAX.saturating_sub(copies * INLINE_FILE_BYTES_MAX as usize);
        let mut small = Vec::with_capacity(batch.contents.len());
        for content in &mut batch.contents {
            let fits = |bytes: &[u8]| bytes.len() <= room && bytes.len() as u64 <= INLINE_FILE_BYTES_MAX;
            let bytes = match content {
                PutContent::Bytes(bytes) => fits(bytes).then(|| take(bytes)),
                PutContent::Streamed(_) => None,
                PutContent::File(file) => {
                    // A damaged file goes the way of the large ones, which reports it.
                    let is_sound = |bytes: &[u8]| {
                        file.arrival.as_ref().is_none_or(|arrival| arrival.crc == crc32fast::hash(bytes))
                    };
                    let read = Box::pin(self.replica.store.read_private(&file.name)).await;
                    read.filter(|bytes| fits(bytes) && is_sound(bytes))
                }
            };
            room -= bytes.as_ref().map_or(0, Vec::len);
            small.push(bytes.map(|bytes| Uploaded::Inline(self.digest_inline(bytes))));
        }
        small
    }

    pub(super) fn digest_inline(&self, content: Vec<u8>) -> ObjectContent {
        let mut hasher = TreeHasher::with_chunks(self.replica.store.kernel(), 1);
        hasher.update(&content);
        let (bytes, root) = (content.len() as u64, hasher.finish().root);
        ObjectContent {
            bytes,
            root,
            inline: (bytes > 0).then(|| Rc::new(content)),
            copy_of: None,
            put_at: None,
        }
    }

    /// Registers the contents that `take_small` has left, each under a hidden path.
    pub(super) async fn upload_large(
        &self,
        batch: &mut Batch,
        uploaded: &mut [Option<Uploaded>],
        claim: &mut Claim<'_>,
        timeout: Nanos,
    ) -> Result<(), ChangeError> {
        let puts = batch.steps.iter().filter(|step| matches!(step, Step::Put(_)));
        let all = puts.zip(&mut batch.contents).zip(uploaded);
        let mut large = Vec::from_iter(all.filter(|(_, uploaded)| uploaded.is_none()));
        for some in large.chunks_mut(UPLOADS_MAX) {
            let uploads = some.iter_mut().map(|((step, content), _)| {
                let content = replace(&mut **content, PutContent::Bytes(Vec::new()));
                self.upload(content, step.path(), claim.hide(), batch.compacts, timeout)
            });
            let entries = join_all(uploads).await;
            for ((_, uploaded), entry) in some.iter_mut().zip(entries) {
                **uploaded = Some(Uploaded::Hidden(entry?));
            }
        }
        Ok(())
    }

    /// Registers the content for `path` under a hidden path.
    async fn upload(
        &self,
        content: PutContent,
        path: &str,
        hidden: String,
        compacts: bool,
        timeout: Nanos,
    ) -> Result<Rc<Entry>, ChangeError> {
        let (arrival, name) = match content {
            PutContent::Bytes(bytes) => (Some(arrival_of(&bytes).await), self.write_private(&bytes).await?),
            PutContent::File(mut file) => (file.arrival.take(), file.into_name()),
            PutContent::Streamed(_) => return Err(ChangeError::TooMany),
        };
        let registered = self.register_hidden(&name, arrival, path, &hidden, compacts, timeout).await;
        self.replica.store.remove_private(&name).await;
        let entry = self.replica.manifest().by_path(&hidden).cloned();
        match registered {
            // The caller's batch was not sent, so its outcome is not in doubt.
            Ok(_) | Err(ChangeError::OutcomeUnknown) => entry
                .filter(|_| registered.is_ok())
                .ok_or_else(|| ChangeError::NoMajority { path: path.to_owned() }),
            Err(error) => Err(error),
        }
    }

    /// Commits a hidden segment with the content of a private file. Errors name the `path` of the put.
    async fn register_hidden(
        &self,
        name: &str,
        arrival: Option<Arrival>,
        path: &str,
        hidden: &str,
        compacts: bool,
        timeout: Nanos,
    ) -> Result<Committed, ChangeError> {
        let prepared = Prepared { rules: Rules::Objects, compacts, ..Prepared::default() };
        let (mut pending, changes) =
            (Pending::begin(&self.commits, prepared).await?, [Change::register(hidden)]);
        let source = FileSource::Put(name, arrival.as_ref().map(|arrival| arrival.crc));
        let mut added = pending.add(&changes[0], source).await;
        let mut cause = None;
        if let Err(FileError::Digest { path: named, error }) = &mut added {
            path.clone_into(named);
            if let DigestError::Disk(error) = error {
                let damaged = arrival.filter(|_| error.errno.0 == libc::EBADMSG);
                cause = match damaged {
                    Some(arrival) => Some(arrival.damage.report(&self.replica.store.checkpoints_folder())),
                    None => error.is_disk_full().then(|| ChangeError::from(FullDisks::Own)),
                };
            }
        }
        let finished = pending.finish(added, &changes, ChangeOptions::default().within(timeout)).await;
        finished.map_err(|error| cause.unwrap_or(error))?.map_err(ChangeError::refused)
    }

    /// Refuses a private file that another shard or node has created.
    pub(super) fn check_private(&self, batch: &Batch) -> Result<(), ChangeError> {
        let puts = (0..).zip(&batch.steps).filter(|(_, step)| matches!(step, Step::Put(_)));
        for ((step, _), content) in puts.zip(&batch.contents) {
            if matches!(content, PutContent::File(file) if !self.owns(file)) {
                let why = "another shard or node has created the file; put it there".to_owned();
                return Err(ChangeError::Refused { ordinal: Some(step), why });
            }
        }
        Ok(())
    }

    fn owns(&self, file: &PrivateFile) -> bool {
        file.folder == self.replica.store.checkpoints_folder()
    }

    async fn write_private(&self, content: &[u8]) -> Result<String, ChangeError> {
        self.replica.store.create_private(content).await.map_err(disk_failure)
    }
}

async fn arrival_of(content: &[u8]) -> Arrival {
    let mut sum = crc32fast::Hasher::new();
    for (index, bytes) in content.chunks(SUMMED_BYTES_MAX).enumerate() {
        if index > 0 {
            uring::yield_now().await;
        }
        sum.update(bytes);
    }
    Arrival::of(sum.finalize())
}
