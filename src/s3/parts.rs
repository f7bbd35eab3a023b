//! Parts of an upload and their rules.

use std::collections::BTreeMap;
use std::time::SystemTime;

use hyper::StatusCode;
use hyper::body::Bytes;
use md5::{Digest, Md5};

use super::answer::{Answer, Body, With, body_of, document, empty, quoted, time_text};
use super::call::{Call, digest_of};
use super::copy::{Source, unread};
use super::payload::{Kept, Payload, Received};
use super::put;
use super::quota::Quota;
use super::relay::Content;
use super::upload_id::{label_of, upload_id};
use super::wire::checksum::{Algorithm, Checksum};
use super::wire::conditions::has_tag;
use super::wire::error::{Code, Result};
use super::wire::head::{Head, number};
use super::wire::metadata::Metadata;
use super::wire::operation::Operation;
use super::wire::xml::{Element, Xml};
use crate::base::ids::SegmentId;
use crate::handles::shard::Shard;

pub(super) const PARTS_MAX: u16 = 10_000;
/// Smallest part but the last one, as in S3.
const PART_BYTES_MIN: u64 = 5 << 20;

/// Algorithm of the parts' checksums, and whether the object gets one of its bytes.
pub(super) type Summing = Option<(Algorithm, bool)>;

/// Wishes for the object, from the beginning of its upload.
pub(super) struct Terms {
    pub(super) metadata: Metadata,
    pub(super) summing: Summing,
}

pub(super) struct Part {
    pub(super) bytes: u64,
    pub(super) etag: String,
    pub(super) checksum: Option<Checksum>,
    pub(super) time: SystemTime,
}

impl Terms {
    pub(super) fn of(head: &Head) -> Result<Self> {
        let metadata = Metadata::of_request(head)?;
        let algorithm = head.option("x-amz-checksum-algorithm").map(Algorithm::named).transpose()?;
        let is_whole = match head.option("x-amz-checksum-type") {
            None => algorithm == Some(Algorithm::Crc64Nvme),
            Some("COMPOSITE") if algorithm.is_some() => false,
            Some("FULL_OBJECT") if algorithm.is_some_and(Algorithm::combines) => true,
            Some(_) => return Err(Code::InvalidRequest.because("the algorithm has no checksum of that type")),
        };
        Ok(Self { metadata, summing: algorithm.map(|algorithm| (algorithm, is_whole)) })
    }
}

impl Part {
    pub(super) fn new(call: &Call, received: Received) -> Self {
        let etag = put::etag_of(call, &received);
        Self { bytes: received.bytes, etag, checksum: received.checksum, time: SystemTime::now() }
    }

    /// Returns the answer to the request that has brought the part.
    pub(super) fn answer(&self, call: &Call) -> Answer {
        if call.operation == Operation::UploadPart {
            return empty(StatusCode::OK).with_etag(&self.etag).with_checksum(self.checksum.as_ref());
        }
        let mut xml = Xml::new("CopyPartResult");
        self.write(&mut xml);
        document(xml)
    }

    pub(super) fn write(&self, xml: &mut Xml) {
        xml.leaf("ETag", quoted(&self.etag)).leaf("LastModified", time_text(self.time));
        self.checksum.iter().for_each(|sum| _ = xml.leaf(&sum.algorithm.element(), &sum.value));
    }
}

pub(super) fn number_of(head: &Head) -> Result<u16> {
    let number = head.number("partNumber")?.unwrap_or(0);
    Code::InvalidArgument.unless((1..=PARTS_MAX).contains(&number), "`partNumber` is from 1 to 10,000")?;
    Ok(number)
}

/// Keeps the content of a part, from the request's body or from another object.
pub(super) async fn receive(
    call: &Call,
    body: Body,
    summing: Summing,
    shard: &Shard,
    quota: &Quota<'_>,
) -> Result<(Kept, Received)> {
    let algorithm = summing.map(|(algorithm, _)| algorithm);
    if call.operation == Operation::UploadPart {
        return Payload::of_request(call, body, algorithm)?.keep(call, shard, quota).await;
    }
    let Content { bytes, body, .. } = Source::of(call).await?.open().await?;
    Payload::of_node(body, Some(bytes), call.rules.settings.computes_md5, algorithm)
        .keep(call, shard, quota)
        .await
        .map_err(unread)
}

/// Returns the tag of an upload's object, from the tags of its parts.
pub(super) fn etag_of(upload: &str, parts: &[&str]) -> String {
    match parts.iter().map(|part| hex::decode(part).ok()).collect::<Option<Vec<_>>>() {
        Some(md5s) => format!("{}-{}", hex::encode(Md5::digest(md5s.concat())), parts.len()),
        None => format!("put{}", digest_of(&[&[upload], parts].concat())),
    }
}

/// Checks the parts that a request lists. Returns the object's metadata, and the segments of its bytes.
pub(super) async fn assemble(
    call: &Call,
    terms: &Terms,
    all: BTreeMap<u16, (SegmentId, Part)>,
    request: &Bytes,
) -> Result<(Metadata, Vec<SegmentId>)> {
    let listed = Payload::without_checksum(call, body_of(request.clone()))?.document().await?;
    let (ids, parts): (Vec<_>, Vec<_>) =
        chosen(all, &Element::parse(&listed, "CompleteMultipartUpload")?)?.into_iter().unzip();
    let sizes = Vec::from_iter(parts.iter().map(|part| part.bytes));
    let told: Option<u64> = number("x-amz-mp-object-size", call.head.header("x-amz-mp-object-size"))?;
    Code::InvalidRequest
        .unless(told.is_none_or(|told| told == sizes.iter().sum::<u64>()), "the parts have another size")?;
    let id = upload_id(&call.head);
    let etag = etag_of(id, &Vec::from_iter(parts.iter().map(|part| part.etag.as_str())));
    let checksum = checksum(call, terms.summing, &parts)?;
    let metadata =
        Metadata { etag, checksum, upload: Some(label_of(id)), parts: sizes, ..terms.metadata.clone() };
    Ok((metadata, ids))
}

fn chosen(mut all: BTreeMap<u16, (SegmentId, Part)>, listed: &Element) -> Result<Vec<(SegmentId, Part)>> {
    let mut parts = Vec::new();
    let mut last = 0;
    for one in listed.all("Part") {
        let number = one.value("PartNumber").and_then(|number| number.trim().parse::<u16>().ok());
        let (number, tag) = number
            .zip(one.value("ETag"))
            .ok_or_else(|| Code::MalformedXML.because("a part lacks a value"))?;
        Code::InvalidPartOrder.unless(last < number, "the parts' numbers must ascend")?;
        last = number;
        let has_sums = |part: &Part| {
            let is_own = |given: &Element| {
                let own = part.checksum.as_ref();
                own.is_some_and(|own| own.algorithm.element() == given.name && own.value == given.text.trim())
            };
            one.children
                .iter()
                .filter(|given| given.name.starts_with("Checksum") && !given.text.is_empty())
                .all(is_own)
        };
        let part =
            all.remove(&number).filter(|(_, part)| tag != "*" && has_tag(tag, &part.etag) && has_sums(part));
        let wrong = || {
            Code::InvalidPart
                .because(format_args!("the upload has no part {number} with this tag and checksum"))
        };
        parts.push(part.ok_or_else(wrong)?);
    }
    let (_, earlier) =
        parts.split_last().ok_or_else(|| Code::MalformedXML.because("an upload needs a part"))?;
    let are_large = earlier.iter().all(|(_, part)| part.bytes >= PART_BYTES_MIN);
    Code::EntityTooSmall.unless(are_large, "each part but the last one has at least 5 MiB").map(|()| parts)
}

/// Returns the checksum of the object, if its upload or the request asks for one.
fn checksum(call: &Call, summing: Summing, parts: &[Part]) -> Result<Option<Checksum>> {
    let given =
        Checksum::among(call.head.headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes())))?;
    let asked = given.as_ref().map(|given| (given.algorithm, !given.value.contains('-')));
    let Some((algorithm, is_whole)) = summing.or(asked) else { return Ok(None) };
    let sums = parts
        .iter()
        .map(|part| Some((part.checksum.as_ref().filter(|sum| sum.algorithm == algorithm)?, part.bytes)));
    let lacking = || Code::InvalidRequest.because("the parts lack checksums of the request's algorithm");
    let found = algorithm.of_parts(&sums.collect::<Option<Vec<_>>>().ok_or_else(lacking)?, is_whole);
    given.iter().try_for_each(|given| found.check(given)).map(|()| Some(found))
}
