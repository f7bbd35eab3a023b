//! Lists. Keys are paths without any encoding, so they have the manifest's order.

use async_trait::async_trait;
use futures_util::stream::{BoxStream, StreamExt, TryStreamExt};
use object_store::list::{PaginatedListOptions, PaginatedListResult, PaginatedListStore};
use object_store::path::{DELIMITER, Path};
use object_store::{Error, Extensions, ListResult, ObjectMeta, Result};
use ringway::{Listed, Listing, SegmentInfo, Shard};

use crate::RingwayStore;
use crate::errors::of_read;
use crate::metadata::meta;

/// Objects and folders of a page whose caller names no number, as in S3.
const PAGE_KEYS_DEFAULT: usize = 1000;

/// Returns the objects at any depth below a folder.
pub fn below(
    shard: &Shard,
    folder: Option<&Path>,
    after: Option<&Path>,
) -> BoxStream<'static, Result<ObjectMeta>> {
    listing(shard, &prefix(folder), after.map(Path::as_ref))
        .try_filter(|info| std::future::ready(!is_of_s3(&info.path)))
        .map(|info| meta(&info.map_err(|error| of_read("", error))?))
        .boxed()
}

/// Returns the objects and folders directly in a folder.
pub async fn children(store: &RingwayStore, folder: Option<&Path>) -> Result<ListResult> {
    let options = PaginatedListOptions {
        delimiter: Some(DELIMITER.into()),
        max_keys: Some(usize::MAX),
        ..Default::default()
    };
    Ok(store.list_paginated(Some(&prefix(folder)), options).await?.result)
}

#[async_trait]
impl PaginatedListStore for RingwayStore {
    /// Returns a page. Its token is the first item of the next page, so any node can continue.
    async fn list_paginated(
        &self,
        prefix: Option<&str>,
        options: PaginatedListOptions,
    ) -> Result<PaginatedListResult> {
        if let Some(other) = options.delimiter.as_ref().filter(|delimiter| *delimiter != DELIMITER) {
            return Err(Error::NotSupported {
                source: format!("the delimiter is {other:?}; use \"/\"").into(),
            });
        }
        let prefix = prefix.unwrap_or_default();
        let mut listing = listing(&self.shard, prefix, options.offset.as_deref());
        if let Some(first) = &options.page_token {
            listing.skip_to(first);
        }
        let mut result =
            ListResult { common_prefixes: Vec::new(), objects: Vec::new(), extensions: Extensions::new() };
        let mut items = listing.delimited(options.delimiter.unwrap_or_default());
        while let Some(item) = items.try_next().await.map_err(|error| of_read(prefix, error))? {
            let is_full = result.objects.len() + result.common_prefixes.len()
                == options.max_keys.unwrap_or(PAGE_KEYS_DEFAULT);
            match item {
                Listed::Object(SegmentInfo { path, .. }) | Listed::Prefix(path) if is_of_s3(&path) => {}
                Listed::Object(SegmentInfo { path: next, .. }) | Listed::Prefix(next) if is_full => {
                    return Ok(PaginatedListResult { result, page_token: Some(next) });
                }
                Listed::Object(info) => result.objects.push(meta(&info)?),
                Listed::Prefix(folder) => result.common_prefixes.push(Path::parse(folder)?),
            }
        }
        Ok(PaginatedListResult { result, page_token: None })
    }
}

/// Returns whether a path is the record of a bucket of S3, or stands for a key that ends with `/`
/// (docs/internals/formats.md).
fn is_of_s3(path: &str) -> bool {
    path.starts_with(".ringway-buckets/") || path.ends_with("/.ringway-folder")
}

fn listing(shard: &Shard, prefix: &str, after: Option<&str>) -> Listing {
    match after {
        Some(after) => shard.list(prefix).after(after),
        None => shard.list(prefix),
    }
}

/// Returns the text with which the keys below a folder begin.
fn prefix(folder: Option<&Path>) -> String {
    folder
        .filter(|folder| !folder.as_ref().is_empty())
        .map_or_else(String::new, |folder| format!("{folder}/"))
}
