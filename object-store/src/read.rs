//! Reads. All bytes of one call belong to one version of the object.

use std::ops::Range;

use bytes::Bytes;
use futures_util::{StreamExt, TryFutureExt, TryStreamExt};
use object_store::path::Path;
use object_store::{Extensions, GetOptions, GetRange, GetResult, GetResultPayload, Result};
use ringway::internal::get_at_once;
use ringway::{LocateError, Object, Shard, repeat};

use crate::{errors, metadata};

/// Bytes between two ranges up to which one read takes both. The default of `object_store` is for distant stores.
const GAP_BYTES_MAX: u64 = 32 * 1024;

/// Returns an object's metadata, and a stream of the requested bytes.
pub async fn get(shard: &Shard, key: &Path, options: &GetOptions) -> Result<GetResult> {
    if options.version.is_some() {
        return Err(errors::refused(key, "the store keeps no versions"));
    }
    let choose = |object: &Object| {
        let meta = metadata::meta(object.info())?;
        let renewed =
            |tags: &Option<String>| tags.as_deref().map(|tags| metadata::renewed(tags, object.info()));
        let (if_match, if_none_match) = (renewed(&options.if_match), renewed(&options.if_none_match));
        GetOptions { if_match, if_none_match, ..options.clone() }.check_preconditions(&meta)?;
        Ok((options.range.as_ref().map_or(Ok(0..meta.size), |range| resolve(object, range))?, meta))
    };
    with_current(shard, key, !options.head, choose, |object, (range, meta)| async move {
        let (pieces, key) =
            (object.stream(if options.head { 0..0 } else { range.clone() }).await?, key.clone());
        let pieces = pieces.map_ok(Bytes::from).map_err(move |error| errors::of_read(key.as_ref(), error));
        let (payload, attributes) =
            (GetResultPayload::Stream(pieces.boxed()), metadata::attributes(object.info()));
        Ok(GetResult { payload, meta, range, attributes, extensions: Extensions::new() })
    })
    .await
}

/// Returns several ranges of an object.
pub async fn ranges(shard: &Shard, key: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
    let choose = |object: &Object| -> Result<Vec<_>> {
        ranges.iter().map(|range| resolve(object, &GetRange::Bounded(range.clone()))).collect()
    };
    with_current(shard, key, true, choose, |object, ranges| async move {
        object_store::coalesce_ranges(&ranges, |range| object.read(range).map_ok(Bytes::from), GAP_BYTES_MAX)
            .await
    })
    .await
}

/// Reads what `choose` takes of the current version. Begins again if that was replaced before its first byte.
async fn with_current<C, T, F: Future<Output = Result<T, LocateError>>>(
    shard: &Shard,
    key: &Path,
    reads_bytes: bool,
    choose: impl Fn(&Object) -> Result<C>,
    read: impl Fn(Object, C) -> F,
) -> Result<T> {
    let attempt = |_| async {
        let object =
            get_at_once(shard, key.as_ref(), None, reads_bytes).await?.ok_or(LocateError::NotFound)?;
        match choose(&object) {
            Ok(chosen) => read(object, chosen).await.map(Ok),
            Err(refusal) => Ok(Err(refusal)),
        }
    };
    repeat(shard, attempt).await.map_err(|error| errors::of_read(key.as_ref(), error))?
}

fn resolve(object: &Object, range: &GetRange) -> Result<Range<u64>> {
    range.as_range(object.info().bytes).map_err(errors::generic)
}
