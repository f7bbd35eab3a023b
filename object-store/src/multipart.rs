//! Uploads of `MultipartStore`, whose parts come in any order. They wait on one node until the completion.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use async_trait::async_trait;
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{Error, MultipartId, PutMode, PutMultipartOptions, PutPayload, PutResult, Result};

use crate::RingwayStore;
use crate::errors::{generic, of_change, refused};
use crate::write::Put;

/// Open uploads of `MultipartStore`. Each has a file descriptor, and no handle whose drop would end it.
const UPLOADS_MAX: usize = 256;

/// Place of a part in its upload.
type Part = Range<u64>;

/// Put whose content is written in parts.
#[derive(Debug)]
struct Upload {
    put: Put,
    parts: ringway::Upload,
}

impl Upload {
    async fn begin(put: Put) -> Result<Self> {
        let parts = ringway::Upload::begin(&put.shard).await.map_err(|error| of_change(&put.key, error))?;
        Ok(Self { put, parts })
    }

    fn reserve(&self, payload: &PutPayload) -> Result<Part> {
        self.parts.reserve(payload.content_length() as u64).map_err(|error| of_change(self.key(), error))
    }

    async fn write(&self, part: Part, payload: PutPayload) -> Result<()> {
        self.parts.write(part.start, payload).await.map_err(|error| of_change(self.key(), error))
    }

    /// Commits the object that consists of these parts. The call can be repeated after a failure.
    async fn complete(&self, parts: &[Part]) -> Result<PutResult> {
        self.put.commit(|| self.parts.content(parts)).await
    }

    fn key(&self) -> &Path {
        &self.put.key
    }
}

/// Uploads of `MultipartStore`, by their ids.
#[derive(Debug, Default)]
pub struct OpenUploads(Mutex<HashMap<MultipartId, Arc<Upload>>>);

impl OpenUploads {
    fn get(&self, key: &Path, id: &str) -> Result<Arc<Upload>> {
        self.all().get(id).filter(|upload| upload.key() == key).cloned().ok_or_else(|| Error::NotFound {
            path: key.to_string(),
            source: format!("upload {id:?} has ended, or another store began it").into(),
        })
    }

    fn all(&self) -> MutexGuard<'_, HashMap<MultipartId, Arc<Upload>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait]
impl MultipartStore for RingwayStore {
    async fn create_multipart(&self, key: &Path) -> Result<MultipartId> {
        self.create_multipart_opts(key, PutMultipartOptions::default()).await
    }

    async fn create_multipart_opts(&self, key: &Path, options: PutMultipartOptions) -> Result<MultipartId> {
        let upload =
            Upload::begin(Put::new(&self.shard, key, PutMode::Overwrite, &options.attributes)?).await?;
        let (id, mut uploads) = (upload.put.token.clone(), self.uploads.all());
        if uploads.len() == UPLOADS_MAX {
            return Err(generic(format!("{UPLOADS_MAX} uploads are open; complete or abort one")));
        }
        uploads.insert(id.clone(), Arc::new(upload));
        Ok(id)
    }

    async fn put_part(
        &self,
        key: &Path,
        id: &MultipartId,
        _index: usize,
        payload: PutPayload,
    ) -> Result<PartId> {
        let upload = self.uploads.get(key, id)?;
        let part = upload.reserve(&payload)?;
        upload.write(part.clone(), payload).await?;
        Ok(PartId { content_id: format!("{id}:{}-{}", part.start, part.end) })
    }

    async fn complete_multipart(
        &self,
        key: &Path,
        id: &MultipartId,
        parts: Vec<PartId>,
    ) -> Result<PutResult> {
        let parse = |part: &PartId| {
            let (start, end) = part.content_id.strip_prefix(id)?.strip_prefix(':')?.split_once('-')?;
            Some(start.parse().ok()?..end.parse().ok()?)
        };
        let parts: Option<Vec<Part>> = parts.iter().map(parse).collect();
        let parts = parts.ok_or_else(|| refused(key, format!("a part does not belong to upload {id:?}")))?;
        let done = self.uploads.get(key, id)?.complete(&parts).await?;
        self.uploads.all().remove(id);
        Ok(done)
    }

    async fn abort_multipart(&self, key: &Path, id: &MultipartId) -> Result<()> {
        self.uploads.get(key, id)?;
        self.uploads.all().remove(id);
        Ok(())
    }
}
