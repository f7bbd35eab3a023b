//! CopyObject, and the source of a copy. Within a shard no byte moves.

use std::ops::Range;
use std::time::SystemTime;

use ringway::{Batch, Condition, LocateError, SegmentInfo, Shard};

use super::answer::{Answer, Body, document, quoted, seconds, time_of, time_text};
use super::call::Call;
use super::commit::{Change, RACES_MAX, conflict, find, labelled};
use super::payload::{BYTES_MAX, Payload};
use super::relay::{self, Content, Relayed};
use super::wire::conditions::{self, Conditions, source_range};
use super::wire::error::{Code, Error, Result};
use super::wire::head::decode;
use super::wire::metadata::{Metadata, etag_of};
use super::wire::names::path_of;
use super::wire::xml::Xml;
use super::{buckets, get, put};

/// Object that a request copies.
pub(super) struct Source<'a> {
    call: &'a Call,
    shard: Shard,
    bucket: String,
    path: String,
    conditions: Conditions,
}

pub(super) async fn copy(call: &Call, shard: &Shard) -> Result<Answer> {
    let (head, source) = (&call.head, Source::of(call).await?);
    let (path, conditions) = (path_of(&head.bucket, &head.key)?, Conditions::of(head, "")?);
    let own = match head.header("x-amz-metadata-directive") {
        Some("REPLACE") => Some(Metadata::of_request(head)?.headers),
        None | Some("COPY") => None,
        Some(_) => return Err(Code::InvalidArgument.because("`x-amz-metadata-directive` is COPY or REPLACE")),
    };
    let is_same_shard = source.shard.id() == shard.id();
    let changes = !is_same_shard || source.path != path || own.is_some();
    Code::InvalidRequest.unless(changes, "a copy onto itself has to replace the metadata")?;
    let described = |old: Metadata| Metadata { headers: own.clone().unwrap_or(old.headers), ..old };
    let change = Change::new(call, shard, &path, &conditions, || {
        put::describe(&source.path, &described(Metadata::default()))
    });
    if let Some(index) = change.earlier().await? {
        // The source may have changed since. The tag is known only while the copy is the key's version.
        let own = find(shard, &path).await.ok().flatten().filter(|found| found.id.index == index);
        return Ok(copied(own.as_ref().map(etag_of).as_deref()));
    }
    let metadata = if is_same_shard {
        let change = Change { has_own_condition: true, ..change };
        buckets::within(shard, &source.bucket, source.link(&change, described)).await?
    } else {
        let Content { metadata, bytes, body } = source.open().await?;
        let (kept, _) = Payload::of_node(body, Some(bytes), false, None).keep(shard).await.map_err(unread)?;
        let metadata = described(metadata);
        put::store(&change, &kept, &metadata).await.map(|()| metadata)?
    };
    Ok(copied(Some(&metadata.etag)))
}

fn copied(etag: Option<&str>) -> Answer {
    let mut xml = Xml::new("CopyObjectResult");
    xml.maybe("ETag", etag.map(quoted)).leaf("LastModified", time_text(SystemTime::now()));
    document(xml)
}

/// Blames the node, and not the client, for a source that ends early.
pub(super) fn unread(error: Error) -> Error {
    if !matches!(error.code, Code::IncompleteBody | Code::RequestTimeout) {
        return error;
    }
    Code::ServiceUnavailable.because(format_args!("the source cannot be read: {}", error.message))
}

impl<'a> Source<'a> {
    pub(super) async fn of(call: &'a Call) -> Result<Self> {
        let given = call.head.header("x-amz-copy-source").unwrap_or_default();
        let (given, version) = given.split_once("?versionId=").unwrap_or((given, "null"));
        Code::NoSuchVersion.unless(version == "null", "a bucket keeps no versions")?;
        let (given, wrong) =
            (decode(given)?, || Code::InvalidArgument.because("a source has the form BUCKET/KEY"));
        let (bucket, key) = given.strip_prefix('/').unwrap_or(&given).split_once('/').ok_or_else(wrong)?;
        call.check_bucket(bucket)?;
        let path = path_of(bucket, key).map_err(|_| Error::from(LocateError::NotFound))?;
        let (shard, conditions) =
            (call.service.shard_of(bucket, false).await?, Conditions::of(&call.head, "x-amz-copy-source-")?);
        Ok(Self { call, shard, bucket: bucket.to_owned(), path, conditions })
    }

    /// Reads the source on a node that has it.
    pub(super) async fn open(&self) -> Result<Content> {
        match relay::ask_holder(self.call, self.shard.id(), Relayed::Source).await? {
            Some(answer) => Content::of(answer),
            None => self.open_here().await,
        }
    }

    pub(super) async fn open_here(&self) -> Result<Content> {
        let choose = |info: &SegmentInfo| {
            let range = self.check(info)?;
            Code::InvalidRequest
                .unless(range.end - range.start <= BYTES_MAX, "a copy takes at most 5 GiB; use parts")?;
            Ok(((Metadata::of_object(info), range.end - range.start), range))
        };
        let read = get::read(&self.shard, &self.path, choose);
        let ((metadata, bytes), body): (_, Body) = buckets::within(&self.shard, &self.bucket, read).await?;
        Ok(Content { metadata, bytes, body })
    }

    /// Gives the source's content a further path in its shard.
    async fn link(&self, change: &Change<'_>, described: impl Fn(Metadata) -> Metadata) -> Result<Metadata> {
        for _ in 0..RACES_MAX {
            let info = find(&self.shard, &self.path).await?.ok_or(LocateError::NotFound)?;
            self.check(&info)?;
            let metadata = described(Metadata::of_object(&info));
            let (labels, unchanged) = (metadata.labels(), Condition::segment(&self.path, info.id));
            let copy = || labelled(Batch::new().copy_content(&self.path, change.path), &labels);
            if change.commit(|| async { Ok(copy().require(unchanged.clone())) }).await? {
                return Ok(metadata);
            }
        }
        Err(conflict())
    }

    /// Checks the conditions on the source. Returns the bytes to copy.
    fn check(&self, info: &SegmentInfo) -> Result<Range<u64>> {
        conditions::check(
            self.conditions.is_wanted(&Metadata::of_object(info).etag, seconds(time_of(info)))?,
        )?;
        let range = self.call.head.header("x-amz-copy-source-range");
        range.map_or(Ok(0..info.bytes), |text| source_range(text, info.bytes))
    }
}
