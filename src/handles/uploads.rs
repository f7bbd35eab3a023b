//! Look-ups of uploads in parts, and the join of their parts. An `UploadRecord` makes the batches that change one.

use super::piece_stream::PieceStream;
use super::repeat::{repeat, with_room};
use super::shard::Shard;
use crate::base::ids::SegmentId;
use crate::base::limits::{INLINE_FILE_BYTES_MAX, PAGE_ENTRIES_MAX};
use crate::node::calls::find::info_of;
use crate::node::calls::read::enter;
use crate::shard;
use crate::shard::types::change::ChangeError;
use crate::shard::types::content::Content;
use crate::shard::types::error::LocateError;
use crate::shard::types::lookup::{SegmentInfo, SegmentRef};
use crate::shard::types::upload_record::UploadRecord;

/// Uploads of a shard. Each look-up is as current as a `get` by that handle, and has its errors.
#[derive(Clone, Copy, Debug)]
pub struct Uploads<'a>(pub &'a Shard);

/// Content of an upload's object, which waits for its commit.
#[derive(Debug)]
pub enum Joined {
    /// The content travels in the entry.
    Small(Vec<u8>),
    /// Each holder makes the content of its own parts.
    Drafts(PieceStream),
}

#[expect(clippy::missing_errors_doc, reason = "the type names them")]
impl Uploads<'_> {
    /// Returns an upload if it is open.
    pub async fn find(self, name: String) -> Result<Option<UploadRecord>, LocateError> {
        look(self.0, move |shard| shard.uploads.find(&name)).await
    }

    /// Returns up to `count` open uploads of an owner, sorted by key and name, from these on. A page has at most 1,000.
    pub async fn list(
        self,
        owner: SegmentId,
        key: String,
        name: String,
        count: usize,
    ) -> Result<Vec<UploadRecord>, LocateError> {
        look(self.0, move |shard| shard.uploads.list(owner, key, name, count.min(PAGE_ENTRIES_MAX))).await
    }

    /// Returns up to `count` parts after a number, with their numbers. Returns `None` unless the upload is open.
    pub async fn parts(
        self,
        name: &str,
        after: u16,
        count: usize,
    ) -> Result<Option<Vec<(u16, SegmentInfo)>>, LocateError> {
        let mut all: Vec<(u16, SegmentInfo)> = Vec::new();
        loop {
            let name = name.to_owned();
            let after = all.last().map_or(after, |(number, _)| *number);
            let wanted = PAGE_ENTRIES_MAX.min(count - all.len());
            let page = look(self.0, move |shard| {
                let parts = shard.uploads.parts(&name, after, wanted)?;
                Some(Vec::from_iter(parts.iter().map(|(number, entry)| (*number, info_of(shard, entry)))))
            });
            let Some(page) = page.await? else { return Ok(None) };
            let is_last = page.len() < PAGE_ENTRIES_MAX;
            all.extend(page);
            if is_last {
                return Ok(Some(all));
            }
        }
    }

    /// Returns the description with which an upload has begun.
    pub async fn description(self, upload: &UploadRecord) -> Result<Vec<u8>, LocateError> {
        self.read(upload.path(None).into()).await
    }

    /// Joins parts, which have so many bytes together. This or the commit fails if one of them is deleted meanwhile.
    pub async fn join(self, parts: &[SegmentId], bytes: u64) -> Result<Joined, ChangeError> {
        if bytes > INLINE_FILE_BYTES_MAX {
            return PieceStream::join(self.0, parts.to_vec()).await.map(Joined::Drafts);
        }
        let mut all = Vec::new();
        for id in parts {
            let path = format!("the part {id}");
            match self.read((*id).into()).await {
                Ok(bytes) => all.extend(bytes),
                Err(LocateError::NotFound) => return Err(ChangeError::NotFound { path }),
                Err(LocateError::File { why }) => return Err(ChangeError::Disk { why }),
                Err(_) => return Err(ChangeError::NoMajority { path }),
            }
        }
        Ok(Joined::Small(all))
    }

    async fn read(self, which: SegmentRef) -> Result<Vec<u8>, LocateError> {
        repeat(self.0, |_| async { self.0.get(which.clone()).await?.read(..).await }).await
    }
}

impl Joined {
    /// Returns the content for one attempt of a commit.
    #[must_use]
    pub fn content(&self) -> Content {
        match self {
            Self::Small(bytes) => bytes.clone().into(),
            Self::Drafts(stream) => stream.content(),
        }
    }
}

/// Reads a shard's state, which is then as current as for a `get` by that handle.
pub(super) async fn look<T: Send + 'static>(
    handle: &Shard,
    read: impl FnOnce(&shard::Shard) -> T + Clone + Send + 'static,
) -> Result<T, LocateError> {
    let ask = move || {
        let scope = handle.scope();
        let read = read.clone();
        handle.ask(async move |shard| enter(shard, &scope).await.map(|_| read(shard)))
    };
    with_room(handle, ask).await
}
