//! CopyObject, and the source of a copy. Within a shard no byte moves.

use std::ops::Range;
use std::sync::Arc;
use std::time::SystemTime;

use super::answer::{Answer, Body, document, quoted, seconds, time_of, time_text};
use super::call::{Call, digest_of};
use super::commit::{Change, RACES_MAX, conflict, find, labelled};
use super::payload::{BYTES_MAX, Payload};
use super::quota::Quota;
use super::relay::{self, Content, Relayed};
use super::wire::checksum::{Algorithm, Checksum};
use super::wire::conditions::{Conditions, source_range};
use super::wire::error::{Code, Error, Result};
use super::wire::head::decode;
use super::wire::metadata::Metadata;
use super::wire::names::{key_of, path_of};
use super::wire::xml::Xml;
use super::{buckets, get, put, sender};
use crate::base::ids::{LogIndex, ShardId};
use crate::handles::shard::Shard;
use crate::shard::types::batch::Batch;
use crate::shard::types::condition::Condition;
use crate::shard::types::error::LocateError;
use crate::shard::types::lookup::SegmentInfo;

/// Object that a request copies.
pub(super) struct Source<'a> {
    call: &'a Call,
    shard: Shard,
    bucket: String,
    path: String,
    conditions: Conditions,
}

pub(super) async fn copy(call: &Call, shard: &Shard) -> Result<Answer> {
    let head = &call.head;
    let source = Source::of(call).await?;
    let path = path_of(&head.bucket, &head.key)?;
    let conditions = Conditions::of(head, "")?;
    let own = match head.option("x-amz-metadata-directive") {
        Some("REPLACE") => Some(Metadata::of_request(head)?.headers),
        None | Some("COPY") => None,
        Some(_) => return Err(Code::InvalidArgument.because("`x-amz-metadata-directive` is COPY or REPLACE")),
    };
    let algorithm = head.option("x-amz-checksum-algorithm").map(Algorithm::named).transpose()?;
    let is_same_shard = source.shard.id() == shard.id();
    let changes = !is_same_shard || source.path != path || own.is_some() || algorithm.is_some();
    Code::InvalidRequest.unless(changes, "a copy onto itself has to replace the metadata")?;
    let described = |old: Metadata| Metadata { headers: own.clone().unwrap_or(old.headers), ..old };
    let mut change = Change::new(call, shard, &path, &conditions, || {
        put::describe(&source.path, &described(Metadata::default()))
    });
    // A copy goes on while its retry waits for it, so that a client with a short time-out still gets its object.
    let audience = call.service.audiences.join(digest_of(&[&call.name, &path, &source.path]), &call.sender);
    let waiting = Arc::clone(&audience);
    change.attempt.has_left = Arc::new(move || waiting.has_left());
    let _alone = audience.turn.lock().await;
    if let Some(index) = change.earlier().await? {
        return Ok(copied(source.metadata_of_copy(shard, &path, index).await.as_ref()));
    }
    let quota = Quota::of(shard, &head.bucket, &path).await?;
    let metadata = if is_same_shard {
        let change = Change { has_own_condition: true, ..change };
        let linked =
            buckets::within(shard, &source.bucket, source.link(&change, &quota, algorithm, described)).await;
        linked.map_err(|error| if error.code == Code::NoSuchBucket { source.blame(error) } else { error })?
    } else {
        if audience.has_left() {
            return Err(sender::left());
        }
        Box::pin(change.check_early()).await?;
        let Content { metadata, bytes, body } = source.open().await?;
        let (kept, received) = Payload::of_node(body, Some(bytes), false, algorithm)
            .keep(call, shard, &quota)
            .await
            .map_err(unread)?;
        let metadata = described(Metadata { checksum: received.checksum.or(metadata.checksum), ..metadata });
        put::store(&change, &kept, &metadata).await.map(|()| metadata)?
    };
    Ok(copied(Some(&metadata)))
}

fn copied(metadata: Option<&Metadata>) -> Answer {
    let mut xml = Xml::new("CopyObjectResult");
    xml.maybe("ETag", metadata.map(|known| quoted(&known.etag)))
        .leaf("LastModified", time_text(SystemTime::now()));
    if let Some(sum) = metadata.and_then(|known| known.checksum.as_ref()) {
        xml.leaf(&sum.algorithm.element(), &sum.value).leaf("ChecksumType", sum.kind());
    }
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
        let given = decode(given)?;
        let wrong = || Code::InvalidArgument.because("a source has the form BUCKET/KEY");
        let (bucket, key) = given.strip_prefix('/').unwrap_or(&given).split_once('/').ok_or_else(wrong)?;
        let blame = |error: Error| error.with("BucketName", bucket).with("Key", key);
        call.check_bucket(bucket).map_err(blame)?;
        let path = path_of(bucket, key).map_err(|_| blame(LocateError::NotFound.into()))?;
        let shard = call.service.shard_of(bucket, false).await?;
        let conditions = Conditions::of(&call.head, "x-amz-copy-source-")?;
        Ok(Self { call, shard, bucket: bucket.to_owned(), path, conditions })
    }

    pub(super) fn shard_id(&self) -> ShardId {
        self.shard.id()
    }

    /// Checks that the source exists, and meets the conditions of the request.
    pub(super) async fn check_here(&self) -> Result<()> {
        self.check(&find(&self.shard, &self.path).await?.ok_or(LocateError::NotFound)?).map(drop)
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
        let read = get::read(&self.shard, &self.bucket, &self.path, true, choose);
        let ((metadata, bytes), body): (_, Body) = read.await.map_err(|error| self.blame(error))?;
        Ok(Content { metadata, bytes, body })
    }

    /// Returns what is still known of the copy that an earlier attempt has committed at an index.
    async fn metadata_of_copy(&self, shard: &Shard, path: &str, index: LogIndex) -> Option<Metadata> {
        let present = find(shard, path).await.ok().flatten();
        if let Some(own) = present.filter(|found| found.id.index == index) {
            return Some(Metadata::of_object(&own));
        }
        // The copy is gone. Only the order of one log proves that the source has not changed since.
        if self.shard.id() != shard.id() {
            return None;
        }
        let source = find(shard, &self.path).await.ok().flatten().filter(|found| found.id.index < index)?;
        Some(Metadata { etag: Metadata::of_object(&source).etag, ..Metadata::default() })
    }

    /// Gives the source's content a further path in its shard.
    async fn link(
        &self,
        change: &Change<'_>,
        quota: &Quota<'_>,
        algorithm: Option<Algorithm>,
        described: impl Fn(Metadata) -> Metadata,
    ) -> Result<Metadata> {
        for _ in 0..RACES_MAX {
            let info = find(&self.shard, &self.path)
                .await?
                .ok_or_else(|| self.blame(LocateError::NotFound.into()))?;
            self.check(&info)?;
            quota.check(info.bytes).await?;
            let mut metadata = described(Metadata::of_object(&info));
            let whole = metadata.checksum.as_ref().filter(|sum| sum.kind() == "FULL_OBJECT");
            if algorithm.is_some() && algorithm != whole.map(|sum| sum.algorithm) {
                // If this reads a later version, the commit's condition fails.
                metadata.checksum = Box::pin(self.checksum(algorithm)).await?;
            }
            let labels = metadata.labels();
            let unchanged = Condition::segment(&self.path, info.id);
            let copy = || labelled(Batch::new().copy_content(&self.path, change.path), &labels);
            if change.commit(|| async { Ok(copy().require(unchanged.clone())) }).await? {
                return Ok(metadata);
            }
        }
        Err(conflict())
    }

    async fn checksum(&self, algorithm: Option<Algorithm>) -> Result<Option<Checksum>> {
        let Content { bytes, body, .. } = self.open_here().await?;
        Payload::of_node(body, Some(bytes), false, algorithm).checksum().await.map_err(unread)
    }

    /// Lets an error name the source, and not the target.
    fn blame(&self, error: Error) -> Error {
        error.with("BucketName", &self.bucket).with("Key", key_of(&self.bucket, &self.path))
    }

    /// Checks the conditions on the source. Returns the bytes to copy.
    fn check(&self, info: &SegmentInfo) -> Result<Range<u64>> {
        self.conditions.check_source(&Metadata::of_object(info).etag, seconds(time_of(info)))?;
        let range = self.call.head.header("x-amz-copy-source-range");
        range.map_or(Ok(0..info.bytes), |text| source_range(text, info.bytes))
    }
}
