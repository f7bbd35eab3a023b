//! The two interfaces for uploads in parts.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use async_trait::async_trait;
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{
    Error, MultipartId, MultipartUpload, PutMode, PutMultipartOptions, PutPayload, PutResult, Result,
    UploadPart,
};

use crate::RingwayStore;
use crate::errors::{generic, of_change, refused};
use crate::write::Put;

/// Open uploads of `MultipartStore`. Each has a file descriptor, and no handle whose drop would end it.
const UPLOADS_MAX: usize = 256;

/// Place of a part in its upload.
type Part = Range<u64>;

/// Put whose content is written in parts.
#[derive(Debug)]
pub struct Upload {
    put: Put,
    parts: ringway::Upload,
}

impl Upload {
    pub async fn begin(put: Put) -> Result<Self> {
        let parts = ringway::Upload::begin(&put.shard).await.map_err(|error| of_change(&put.key, error))?;
        Ok(Self { put, parts })
    }

    pub fn reserve(&self, payload: &PutPayload) -> Result<Part> {
        self.parts.reserve(payload.content_length() as u64).map_err(|error| of_change(self.key(), error))
    }

    pub async fn write(&self, part: Part, payload: PutPayload) -> Result<()> {
        self.parts.write(part.start, payload).await.map_err(|error| of_change(self.key(), error))
    }

    /// Commits the object that consists of these parts. The call can be repeated after a failure.
    pub async fn complete(&self, parts: &[Part]) -> Result<PutResult> {
        self.put.commit(|| self.parts.content(parts)).await
    }

    fn key(&self) -> &Path {
        &self.put.key
    }
}

/// Upload whose parts have the order of the calls.
#[derive(Debug)]
pub struct OrderedUpload {
    key: Path,
    /// The upload, until it is completed or aborted.
    upload: Option<Arc<Upload>>,
    parts: Vec<Part>,
}

impl OrderedUpload {
    pub fn new(upload: Upload) -> Self {
        Self { key: upload.key().clone(), upload: Some(Arc::new(upload)), parts: Vec::new() }
    }

    fn upload(&self) -> Result<Arc<Upload>> {
        self.upload.clone().ok_or_else(|| refused(&self.key, "the upload was completed or aborted"))
    }
}

#[async_trait]
impl MultipartUpload for OrderedUpload {
    fn put_part(&mut self, payload: PutPayload) -> UploadPart {
        let reserved = self.upload().and_then(|upload| Ok((upload.reserve(&payload)?, upload)));
        self.parts.extend(reserved.iter().map(|(part, _)| part.clone()));
        Box::pin(async move {
            let (part, upload) = reserved?;
            upload.write(part, payload).await
        })
    }

    async fn complete(&mut self) -> Result<PutResult> {
        let done = self.upload()?.complete(&self.parts).await?;
        self.upload = None;
        Ok(done)
    }

    async fn abort(&mut self) -> Result<()> {
        self.upload = None;
        Ok(())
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
