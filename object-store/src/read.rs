//! Reads. All bytes of one call belong to one version of the object.

use std::ops::Range;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use object_store::path::Path;
use object_store::{Error, Extensions, GetOptions, GetRange, GetResult, GetResultPayload, Result};
use ringway::{LocateError, Object, Shard};

use crate::attempts::{self, Pauses};
use crate::{errors, metadata};

/// Bytes of one item of a stream.
const PIECE_BYTES: usize = 2 * 1024 * 1024;
/// Pieces of a stream that are read at the same time.
const PIECES_AHEAD: usize = 2;
/// Bytes between two ranges up to which one read takes both. The default of `object_store` is for distant stores.
const GAP_BYTES_MAX: u64 = 32 * 1024;

/// Returns an object's metadata, and a stream of the requested bytes.
pub async fn get(shard: &Shard, key: &Path, options: &GetOptions) -> Result<GetResult> {
    if options.version.is_some() {
        return Err(errors::refused(key, "the store keeps no versions"));
    }
    with_current(shard, key, |object| async move {
        let (meta, attributes) = (metadata::meta(object.info())?, metadata::attributes(object.info()));
        options.check_preconditions(&meta)?;
        let range = options.range.as_ref().map_or(Ok(0..meta.size), |range| resolve(&object, range))?;
        let mut rest = pieces(object, if options.head { 0..0 } else { range.clone() });
        // The first piece is read now, while the call can still turn to a newer version.
        let first = rest.try_next().await?;
        let payload = GetResultPayload::Stream(stream::iter(first.map(Ok)).chain(rest).boxed());
        Ok(GetResult { payload, meta, range, attributes, extensions: Extensions::new() })
    })
    .await
}

/// Returns several ranges of an object.
pub async fn ranges(shard: &Shard, key: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
    with_current(shard, key, |object| async move {
        let ranges: Vec<_> = ranges
            .iter()
            .map(|range| resolve(&object, &GetRange::Bounded(range.clone())))
            .collect::<Result<_>>()?;
        let fetch = |range: Range<u64>| {
            let bytes = range.end - range.start;
            object_store::collect_bytes(pieces(object.clone(), range), Some(bytes))
        };
        object_store::coalesce_ranges(&ranges, fetch, GAP_BYTES_MAX).await
    })
    .await
}

/// Reads the current version. Begins again if that was replaced, and no node has its bytes any more.
async fn with_current<T, F: Future<Output = Result<T>>>(
    shard: &Shard,
    key: &Path,
    read: impl Fn(Object) -> F,
) -> Result<T> {
    let mut pauses = Pauses::default();
    loop {
        let object = attempts::read(|| shard.get(key.as_ref())).await;
        let result = read(object.map_err(|error| errors::of_read(key, error))?).await;
        let is_gone = matches!(&result, Err(Error::Generic { source, .. })
            if matches!(source.downcast_ref(), Some(LocateError::Gone)));
        if !is_gone || !pauses.pause().await {
            return result;
        }
    }
}

fn resolve(object: &Object, range: &GetRange) -> Result<Range<u64>> {
    range.as_range(object.info().bytes).map_err(errors::generic)
}

fn pieces(object: Object, range: Range<u64>) -> BoxStream<'static, Result<Bytes>> {
    let end = range.end;
    let read = move |start: u64| {
        let object = object.clone();
        async move {
            let read = attempts::read(|| object.read(start..end.min(start + PIECE_BYTES as u64))).await;
            read.map(Bytes::from).map_err(errors::generic)
        }
    };
    stream::iter(range.step_by(PIECE_BYTES)).map(read).buffered(PIECES_AHEAD).boxed()
}
