//! The store, and its implementation of `ObjectStore`.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use object_store::path::Path;
use object_store::{
    CopyMode, CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    PutMode, PutMultipartOptions, PutOptions, PutPayload, PutResult, RenameOptions, RenameTargetMode, Result,
};
use ringway::{Batch, Shard, repeat};

use crate::multipart::OpenUploads;
use crate::ordered::OrderedUpload;
use crate::write::Put;
use crate::{errors, list, read, write};

/// Bytes of a put that are copied on the caller's thread. The shard's core streams a larger one from its pieces.
const COPIED_BYTES_MAX: usize = 256 * 1024;

/// Object store whose keys are the paths of one shard. Its calls work in any runtime.
///
/// Clones share the uploads of [`MultipartStore`](object_store::multipart::MultipartStore).
#[derive(Clone, Debug)]
pub struct RingwayStore {
    pub(crate) shard: Shard,
    pub(crate) uploads: Arc<OpenUploads>,
}

impl RingwayStore {
    /// Returns the store of a shard that this node holds. [`Shard::within`] sets the time-out of each attempt.
    #[must_use]
    pub fn new(shard: Shard) -> Self {
        Self { shard, uploads: Arc::default() }
    }
}

impl fmt::Display for RingwayStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Ringway({})", self.shard.directory().display())
    }
}

#[async_trait]
impl ObjectStore for RingwayStore {
    async fn put_opts(&self, key: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        let put = Put::new(&self.shard, key, options.mode, &options.attributes)?;
        if payload.content_length() <= COPIED_BYTES_MAX {
            return put.commit(|| async { Ok(payload.as_ref().concat().into()) }).await;
        }
        let stream = repeat(&self.shard, |_| write::stream(&self.shard, &payload)).await;
        let stream = stream.map_err(|error| errors::of_change(key, error))?;
        put.commit(|| async { Ok(stream.content()) }).await
    }

    async fn put_multipart_opts(
        &self,
        key: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        let put = Put::new(&self.shard, key, PutMode::Overwrite, &options.attributes)?;
        Ok(Box::new(OrderedUpload::new(put)))
    }

    async fn get_opts(&self, key: &Path, options: GetOptions) -> Result<GetResult> {
        read::get(&self.shard, key, &options).await
    }

    async fn get_ranges(&self, key: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        read::ranges(&self.shard, key, ranges).await
    }

    fn delete_stream(&self, keys: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        write::delete_stream(self.shard.clone(), keys)
    }

    fn list(&self, folder: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        list::below(&self.shard, folder, None)
    }

    fn list_with_offset(
        &self,
        folder: Option<&Path>,
        offset: &Path,
    ) -> BoxStream<'static, Result<ObjectMeta>> {
        list::below(&self.shard, folder, Some(offset))
    }

    async fn list_with_delimiter(&self, folder: Option<&Path>) -> Result<ListResult> {
        list::children(self, folder).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        let batch = || Batch::new().copy(from.as_ref(), to.as_ref());
        write::copy_or_rename(&self.shard, from, to, options.mode == CopyMode::Create, batch).await
    }

    async fn rename_opts(&self, from: &Path, to: &Path, options: RenameOptions) -> Result<()> {
        let batch = || Batch::new().rename(from.as_ref(), to.as_ref());
        let creates = options.target_mode == RenameTargetMode::Create;
        write::copy_or_rename(&self.shard, from, to, creates, batch).await
    }
}
