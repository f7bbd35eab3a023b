//! Admits the contents of puts, keeps their private files, and digests those that travel in the entry.

use std::mem::take;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use super::plan::{ObjectContent, Uploaded};
use super::state::Objects;
use crate::base::digest::TreeHasher;
use crate::base::ids::Nanos;
use crate::base::limits::{
    BATCH_OPERATIONS_MAX, INLINE_FILE_BYTES_MAX, PUT_BYTES_INLINE_MAX, PUTS_UNLANDED_MAX,
};
use crate::shard::replica::{FullDisks, disk_failure};
use crate::shard::replication::{Grants, Replication};
use crate::shard::types::batch::{Batch, Step};
use crate::shard::types::change::ChangeError;
use crate::shard::types::content::{PrivateFile, PutContent};
use crate::state::manifest::UploadPath;
use crate::uring::{self, Priority, Reach, Room};

impl Objects {
    /// Creates an empty private file.
    pub(crate) async fn create_private(&self) -> Result<PrivateFile, ChangeError> {
        let _turn = self.turns.take().await;
        let name = self.replica.store.private_files.create_private(&[]).await.map_err(disk_failure)?;
        Ok(PrivateFile { folder: self.replica.store.private_files.checkpoints_folder(), name, arrival: None })
    }

    /// Writes pieces into a private file, from an offset on.
    pub(crate) async fn write_part(
        &self,
        file: &PrivateFile,
        offset: u64,
        pieces: Vec<&[u8]>,
    ) -> Result<(), ChangeError> {
        let _turn = self.turns.take().await;
        self.replica
            .store
            .private_files
            .write_private(&file.name, offset, pieces.into_iter(), Reach::ToReserve)
            .await
            .map_err(disk_failure)
    }

    /// Returns so many bytes of a private file, or fewer if it ends.
    pub(crate) async fn read_part(
        &self,
        file: &PrivateFile,
        offset: u64,
        bytes: usize,
    ) -> Result<Vec<u8>, ChangeError> {
        let _turn = self.turns.take().await;
        self.replica
            .store
            .private_files
            .read_private_at(&file.name, offset, bytes)
            .await
            .map_err(disk_failure)
    }

    /// Returns another private file with these parts of one, or with all of it.
    pub(crate) async fn join_parts(
        &self,
        file: &PrivateFile,
        parts: Option<&[Range<u64>]>,
    ) -> Result<PrivateFile, ChangeError> {
        let _turn = self.turns.take().await;
        let name = match parts {
            Some(parts) => {
                self.replica.store.private_files.join_private(&file.name, parts, Reach::ToReserve).await
            }
            None => self.replica.store.private_files.link_private(&file.name).await,
        };
        Ok(PrivateFile { folder: file.folder.clone(), name: name.map_err(disk_failure)?, arrival: None })
    }

    /// Returns the same content for one attempt of a commit. A private file gets a second name, which that commit
    /// removes.
    pub(crate) async fn duplicate_content(&self, content: &PutContent) -> Result<PutContent, ChangeError> {
        if let Some(why) = self.refusal_of(content) {
            return Ok(PutContent::Incomplete { why });
        }
        Ok(match content {
            PutContent::Bytes(bytes) => PutContent::Bytes(bytes.clone()),
            PutContent::File(file) => {
                let mut link = Box::pin(self.join_parts(file, None)).await?;
                link.arrival = file.arrival;
                PutContent::File(link)
            }
            PutContent::Streamed(stream) => PutContent::Streamed(Arc::clone(stream)),
            PutContent::Incomplete { .. } => unreachable!("such a content has a refusal"),
        })
    }

    /// Removes a private file a little later.
    pub(crate) fn discard(self: &Rc<Self>, file: PrivateFile) {
        let this = Rc::clone(self);
        self.replica
            .spawn(Priority::Bulk, async move { this.remove_private(vec![PutContent::File(file)]).await });
    }

    /// Removes the private files among these contents.
    pub(crate) async fn remove_private(&self, contents: Vec<PutContent>) {
        for content in contents {
            if let PutContent::File(file) = content
                && self.owns(&file)
            {
                Box::pin(self.replica.store.private_files.remove_private(&file.into_name())).await;
            }
        }
    }

    /// Waits while too many objects wait to land here. `backlog` returns their number. The wait outlasts the time-out
    /// only while the rest of one large batch shrinks.
    pub(super) async fn wait_for_landings(
        &self,
        batch: &Batch,
        backlog: fn(&Replication) -> usize,
        timeout: Nanos,
    ) -> Result<(), ChangeError> {
        let uses_reserve = batch.uses_reserve;
        let end = || match backlog(&self.replication) {
            ..PUTS_UNLANDED_MAX => Some(Ok(())),
            _ if !self.replication.takes_no_data() => None,
            _ if self.replication.passes_puts_on() => Some(Ok(())),
            // Committed objects land in the reserve, so the backlog shrinks.
            _ if uses_reserve => None,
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
                Err(_) if uses_reserve && self.replication.takes_no_data() => {
                    return Err(ChangeError::from(FullDisks::Own));
                }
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
            Some(Uploaded::Drafted(_)) | None => 0,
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
        let copies = batch.steps.iter().filter_map(Step::source).filter(|_| !batch.is_of_restore).count();
        let mut room = PUT_BYTES_INLINE_MAX.saturating_sub(copies * INLINE_FILE_BYTES_MAX as usize);
        let mut small = Vec::with_capacity(batch.contents.len());
        let puts = batch.steps.iter().filter(|step| matches!(step, Step::Put(_)));
        for (step, content) in puts.zip(&mut batch.contents) {
            // A holder cannot refuse an entry, but it can refuse a stream.
            let is_part = UploadPath::parse(step.path()).is_some_and(|of| of.part.is_some());
            let most = if is_part && self.replication.lacks_room_for_parts() { 0 } else { room };
            let fits = |bytes: &[u8]| bytes.len() <= most && bytes.len() as u64 <= INLINE_FILE_BYTES_MAX;
            let bytes = match content {
                PutContent::Bytes(bytes) => fits(bytes).then(|| take(bytes)),
                PutContent::Streamed(_) | PutContent::Incomplete { .. } => None,
                PutContent::File(file) => {
                    // A damaged file goes the way of the large ones, which reports it.
                    let is_sound =
                        |bytes: &[u8]| file.arrival.is_none_or(|crc| crc == crc32fast::hash(bytes));
                    let read = Box::pin(self.replica.store.private_files.read_private(&file.name)).await;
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
        let bytes = content.len() as u64;
        let root = hasher.finish().root;
        ObjectContent {
            bytes,
            root,
            inline: (bytes > 0).then(|| Rc::new(content)),
            copy_of: None,
            put_at: None,
        }
    }

    /// Refuses a content that is incomplete, or that another shard or node has created.
    pub(super) fn check_private(&self, batch: &Batch) -> Result<(), ChangeError> {
        let puts = (0..).zip(&batch.steps).filter(|(_, step)| matches!(step, Step::Put(_)));
        for ((step, _), content) in puts.zip(&batch.contents) {
            if let Some(why) = self.refusal_of(content) {
                return Err(ChangeError::Refused { ordinal: Some(step), why });
            }
        }
        Ok(())
    }

    fn refusal_of(&self, content: &PutContent) -> Option<String> {
        let folder = match content {
            PutContent::Bytes(_) => return None,
            PutContent::Incomplete { why } => return Some(why.clone()),
            PutContent::File(file) => &file.folder,
            PutContent::Streamed(stream) => &stream.folder,
        };
        let is_foreign = *folder != self.replica.store.private_files.checkpoints_folder();
        is_foreign.then(|| "another shard or node has created the file; put it there".to_owned())
    }

    fn owns(&self, file: &PrivateFile) -> bool {
        file.folder == self.replica.store.private_files.checkpoints_folder()
    }
}
