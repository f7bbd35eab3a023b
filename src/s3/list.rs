//! Lists of keys: both versions of ListObjects, and ListObjectVersions.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::TryStreamExt;

use super::answer::{Answer, document, owner, quoted, time_of, time_text};
use super::buckets;
use super::call::Call;
use super::wire::error::{Code, Result};
use super::wire::head::{Head, encode_path};
use super::wire::metadata::etag_of;
use super::wire::names::{FOLDER_MARKER, beyond, key_of, overtaken_folders, successor};
use super::wire::operation::Operation;
use super::wire::xml::Xml;
use crate::handles::shard::Shard;
use crate::shard::types::lookup::SegmentInfo;

const PAGE_MAX: usize = 1000;

/// Parameters that all lists have.
pub(super) struct Selection<'a> {
    pub(super) prefix: &'a str,
    delimiter: Option<&'a str>,
    pub(super) most: usize,
    is_encoded: bool,
    /// Whether clients decode the prefix of the answer. For the first ListObjects, boto3 does not.
    decodes_prefix: bool,
}

/// Items of a list, in order: a key with its object, or a common prefix. There is one more than fits, if more follow.
struct Page {
    items: Vec<(String, Option<SegmentInfo>)>,
    /// Lowest text of the next item.
    from: String,
}

impl<'a> Selection<'a> {
    /// Reads the parameters. `most` names the one with the size of a page.
    pub(super) fn of(head: &'a Head, most: &str) -> Result<Self> {
        let encoding = head.parameter("encoding-type");
        Code::InvalidArgument
            .unless(encoding.is_none_or(|one| one == "url"), "`encoding-type` can only be `url`")?;
        Ok(Self {
            prefix: head.parameter("prefix").unwrap_or_default(),
            delimiter: head.parameter("delimiter").filter(|delimiter| !delimiter.is_empty()),
            most: head.number(most)?.unwrap_or(PAGE_MAX).min(PAGE_MAX),
            is_encoded: encoding.is_some(),
            decodes_prefix: ["list-type", "versions", "uploads"]
                .iter()
                .any(|name| head.parameter(name).is_some()),
        })
    }

    /// Returns the common prefix that stands for a key, if there is one.
    pub(super) fn joined<'k>(&self, key: &'k str) -> Option<&'k str> {
        let at = key.strip_prefix(self.prefix)?.find(self.delimiter?)?;
        Some(&key[..self.prefix.len() + at + self.delimiter?.len()])
    }

    /// Returns a key or a part of one as the client wants it.
    pub(super) fn shown(&self, text: &str) -> String {
        if self.is_encoded { encode_path(text).to_string() } else { text.to_owned() }
    }

    pub(super) fn write(&self, xml: &mut Xml, is_truncated: bool) {
        xml.leaf(
            "Prefix",
            if self.decodes_prefix { self.shown(self.prefix) } else { self.prefix.to_owned() },
        )
        .maybe("Delimiter", self.delimiter.map(|one| self.shown(one)));
        xml.maybe("EncodingType", self.is_encoded.then_some("url")).leaf("IsTruncated", is_truncated);
    }
}

pub(super) async fn list(call: &Call, shard: &Shard) -> Result<Answer> {
    let head = &call.head;
    let operation = call.operation;
    let selection = Selection::of(head, "max-keys")?;
    // The markers of the other kinds of lists are ignored, as any unknown parameter is.
    let own = |name| head.parameter(name).filter(|_| operation.takes(name));
    let token = own("continuation-token");
    let after = ["marker", "start-after", "key-marker"].into_iter().find_map(own);
    let from = match token.filter(|token| !token.is_empty()) {
        Some(token) => URL_SAFE_NO_PAD.decode(token).ok().and_then(|text| String::from_utf8(text).ok()),
        None => Some(after.filter(|after| !after.is_empty()).map(successor).unwrap_or_default()),
    };
    let from =
        from.ok_or_else(|| Code::InvalidArgument.because("the continuation token is not one of a list"))?;
    buckets::check_known(shard, &head.bucket).await?;
    let mut items = Page::read(shard, &head.bucket, &selection, from).await?.items;
    if items.is_empty() {
        buckets::check(shard, &head.bucket).await?;
    }
    let is_truncated = items.len() > selection.most && selection.most > 0;
    items.truncate(selection.most);
    let last = items.last().map(|(text, _)| text.as_str()).filter(|_| is_truncated);
    let has_versions = operation == Operation::ListObjectVersions;
    let shown = |text| selection.shown(text);
    let mut xml = Xml::new(if has_versions { "ListVersionsResult" } else { "ListBucketResult" });
    selection.write(xml.leaf("Name", &head.bucket).leaf("MaxKeys", selection.most), is_truncated);
    if operation == Operation::ListObjectsV2 {
        xml.leaf("KeyCount", items.len())
            .maybe("StartAfter", after.map(shown))
            .maybe("ContinuationToken", token);
        xml.maybe("NextContinuationToken", last.map(|last| URL_SAFE_NO_PAD.encode(successor(last))));
    } else if has_versions {
        xml.leaf("KeyMarker", shown(after.unwrap_or_default())).leaf("VersionIdMarker", "");
        xml.maybe("NextKeyMarker", last.map(shown)).maybe("NextVersionIdMarker", last.map(|_| "null"));
    } else {
        xml.leaf("Marker", shown(after.unwrap_or_default())).maybe("NextMarker", last.map(shown));
    }
    let has_owner = operation != Operation::ListObjectsV2 || head.parameter("fetch-owner") == Some("true");
    for (key, info) in items.iter().filter_map(|(key, info)| Some((key, info.as_ref()?))) {
        xml.group(if has_versions { "Version" } else { "Contents" }, |xml| {
            xml.leaf("Key", shown(key)).leaf("LastModified", time_text(time_of(info)));
            xml.leaf("ETag", quoted(&etag_of(info)))
                .leaf("Size", info.bytes)
                .leaf("StorageClass", "STANDARD");
            xml.maybe("VersionId", has_versions.then_some("null"))
                .maybe("IsLatest", has_versions.then_some(true));
            if has_owner {
                xml.group("Owner", owner);
            }
        });
    }
    for (prefix, _) in items.iter().filter(|(_, info)| info.is_none()) {
        xml.group("CommonPrefixes", |xml| _ = xml.leaf("Prefix", shown(prefix)));
    }
    Ok(document(xml))
}

impl Page {
    async fn read(shard: &Shard, bucket: &str, selection: &Selection<'_>, from: String) -> Result<Self> {
        let mut listing = shard.list(format!("{bucket}/{}", selection.prefix));
        listing.skip_to(format!("{bucket}/{from}"));
        let mut page = Self { items: Vec::new(), from };
        while page.items.len() <= selection.most
            && let Some(info) = listing.try_next().await?
        {
            let key = key_of(bucket, &info.path).to_owned();
            let joined = selection.joined(&key);
            let folders = Vec::from_iter(overtaken_folders(&key).filter(|folder| {
                joined.is_none_or(|all| folder.len() < all.len()) && page.takes(folder, selection)
            }));
            if !folders.is_empty() {
                // A page is one state, so the markers come from the listing's own version.
                let paths =
                    folders.iter().map(|folder| format!("{bucket}/{folder}{FOLDER_MARKER}")).collect();
                for (folder, marker) in folders.into_iter().zip(listing.objects_at(paths).await?) {
                    if marker.is_some() {
                        page.push(folder, marker);
                    }
                }
            }
            let text = joined.unwrap_or(&key);
            if page.takes(text, selection) {
                page.push(text, joined.is_none().then_some(info));
            }
            if let Some(joined) = joined {
                let Some(next) = beyond(&format!("{bucket}/{joined}")) else { break };
                listing.skip_to(next);
            }
        }
        Ok(page)
    }

    fn takes(&self, text: &str, selection: &Selection<'_>) -> bool {
        *text >= *self.from && text.starts_with(selection.prefix)
    }

    fn push(&mut self, text: &str, info: Option<SegmentInfo>) {
        self.from = successor(text);
        self.items.push((text.to_owned(), info));
    }
}
