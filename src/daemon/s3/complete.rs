//! CompleteMultipartUpload. The object has the upload's id, so any node answers a repetition.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Bytes, Frame};
use md5::{Digest, Md5};
use ringway::engine::Capability;
use ringway::{NodeId, Shard, Upload};

use super::answer::{Answer, Body, body_of, document, quoted};
use super::attempt::{Attempt, Token};
use super::call::{Call, digest_of};
use super::commit::{Change, check_conditions, find};
use super::copy::unread;
use super::open_uploads::{
    OpenUpload, Part, conditions_of, first_conditions, is_in_bucket, unknown, upload_id,
};
use super::payload::{self, DOCUMENT_BYTES_MAX, Kept, Payload};
use super::precheck::{self, Subject};
use super::relay::{self, Content, Relayed};
use super::sender::{self, Audience};
use super::wire::checksum::Checksum;
use super::wire::conditions::{Conditions, has_tag};
use super::wire::error::{Code, Result};
use super::wire::head::number;
use super::wire::metadata::Metadata;
use super::wire::names::path_of;
use super::wire::signature::{hex, unhex};
use super::wire::xml::{Element, Xml};
use super::{buckets, put};

/// Smallest part but the last one, as in S3.
const PART_BYTES_MIN: u64 = 5 << 20;

/// Completes an upload of this node. If another node writes the shard by now, that one fetches the content.
pub(super) async fn complete(call: &Call, shard: &Shard, body: Body) -> Result<Answer> {
    let (request, uploads) = (payload::whole(body, DOCUMENT_BYTES_MAX).await?, &call.service.uploads);
    let upload = uploads.named(&call.head)?;
    let audience = audience(call, &request);
    let _alone = upload.completing.lock().await;
    uploads.named(&call.head)?;
    let (metadata, places) = assemble(call, &upload, &request).await?;
    let done = match call.service.peers.node_for(shard.id(), Capability::Ingest).await? {
        None => {
            let kept = Kept::InFile(upload.file.clone(), places);
            upload.moving(store(call, shard, &kept, &metadata, audience)).await
        }
        Some(writer) => upload.moving(give(call, writer, request)).await,
    };
    if done.is_ok() || upload.file.is_damaged() {
        uploads.end(&upload.id);
    }
    done.inspect_err(|_| call.service.peers.forget())
}

/// Lets the node that writes the shard commit an upload of this one.
async fn give(call: &Call, writer: NodeId, request: Bytes) -> Result<Answer> {
    if !first_conditions(&call.head).are_none() {
        // A node that does not know this question would ignore the conditions in the id.
        let is_able = match precheck::ask(call, writer, Subject::Target, &request).await {
            Err(error) if matches!(error.code, Code::PreconditionFailed | Code::NoSuchKey) => true,
            asked => asked?,
        };
        let why = format!("node {writer} writes the bucket, and needs an upgrade for the upload's condition");
        Code::ServiceUnavailable.unless(is_able, why)?;
    }
    relay::ask(call, writer, Relayed::Take(call.service.engine.config().node.0), request).await
}

/// Commits the upload that another node has.
pub(super) async fn take(call: &Call, shard: &Shard, from: NodeId, body: Body) -> Result<Answer> {
    let request = payload::whole(body, DOCUMENT_BYTES_MAX).await?;
    let audience = audience(call, &request);
    let _alone = audience.turn.lock().await;
    let path = path_of(&call.head.bucket, &call.head.key)?;
    let holds = check_conditions(shard, &path, &conditions_of(&call.head)?).await;
    match Box::pin(repeat(call, shard, body_of(request.clone()))).await {
        Ok(answer) => return Ok(answer),
        // The key has not got its version from an earlier attempt.
        Err(error) if error.code == Code::NoSuchUpload => holds?,
        Err(_) => {}
    }
    if audience.has_left() {
        return Err(sender::left());
    }
    let Content { metadata, bytes, body } =
        Content::of(relay::ask(call, from, Relayed::Source, request).await?)?;
    let (kept, _) = Payload::of_node(body, Some(bytes), false, None).keep(shard).await.map_err(unread)?;
    store(call, shard, &kept, &metadata, Arc::clone(&audience)).await
}

/// Returns the content of an upload of this node, for the node that takes it.
pub(super) async fn content(call: &Call, body: Body) -> Result<Content> {
    let upload = call.service.uploads.named(&call.head)?;
    let (metadata, places) =
        assemble(call, &upload, &payload::whole(body, DOCUMENT_BYTES_MAX).await?).await?;
    let frames = stream::iter(places).flat_map(move |place| {
        stream::try_unfold((upload.file.clone(), place), |(file, rest)| next_frame(file, rest))
    });
    Ok(Content {
        bytes: metadata.parts.iter().sum(),
        metadata,
        body: BodyExt::boxed_unsync(StreamBody::new(frames)),
    })
}

/// Returns the first bytes of a place as they arrived, and the rest of the place.
async fn next_frame(
    file: Upload,
    place: Range<u64>,
) -> io::Result<Option<(Frame<Bytes>, (Upload, Range<u64>))>> {
    if place.is_empty() {
        return Ok(None);
    }
    let read = move || {
        let bytes = file.read_some(&place).map_err(io::Error::other)?;
        let rest = place.start + bytes.len() as u64..place.end;
        Ok(Some((Frame::data(bytes.into()), (file, rest))))
    };
    tokio::task::spawn_blocking(read).await.map_err(io::Error::other)?
}

/// Answers for an upload that no node has any more. That succeeds if these very parts have made an object.
pub(super) async fn repeat(call: &Call, shard: &Shard, body: Body) -> Result<Answer> {
    let (head, path) = (&call.head, path_of(&call.head.bucket, &call.head.key).map_err(|_| unknown())?);
    buckets::check(shard, &head.bucket).await?;
    let listed = Payload::without_checksum(call, body)?.document().await?;
    let listed = Element::parse(&listed, "CompleteMultipartUpload").map_err(|_| unknown())?;
    let tags = listed.all("Part").map(|part| part.value("ETag").unwrap_or_default().trim().trim_matches('"'));
    let (id, conditions) = (upload_id(head), Conditions::default());
    let etag = etag_of(id, &Vec::from_iter(tags));
    let found = find(shard, &path).await?.map(|info| Metadata::of_object(&info));
    if let Some(own) = found.filter(|found| found.upload.as_deref() == Some(id) && found.etag == etag) {
        return Ok(completed(call, &own));
    }
    change(call, shard, &path, &conditions, &etag).earlier().await?.ok_or_else(unknown)?;
    Ok(completed(call, &Metadata { etag, ..Metadata::default() }))
}

/// Joins the requests for this very completion. It commits while any of them waits, so that a client whose time-out is
/// shorter than the completion still gets its object.
fn audience(call: &Call, request: &Bytes) -> Arc<Audience> {
    let head = &call.head;
    let tags = ["if-match", "if-none-match"].map(|name| head.header(name).unwrap_or_default());
    let parts = String::from_utf8_lossy(request);
    let work = digest_of(&[&head.bucket, &head.key, upload_id(head), tags[0], tags[1], &parts]);
    call.service.audiences.join(work, &call.sender)
}

async fn store(
    call: &Call,
    shard: &Shard,
    kept: &Kept,
    metadata: &Metadata,
    audience: Arc<Audience>,
) -> Result<Answer> {
    let head = &call.head;
    let path = path_of(&head.bucket, &head.key)?;
    let conditions = conditions_of(head)?;
    let bucket = buckets::id(shard, &head.bucket).await?;
    is_in_bucket(upload_id(head), bucket).then_some(()).ok_or_else(unknown)?;
    let mut change = change(call, shard, &path, &conditions, &metadata.etag);
    change.attempt.has_left = Arc::new(move || audience.has_left());
    Box::pin(change.check_early()).await?;
    buckets::within(shard, &head.bucket, put::store(&change, kept, metadata)).await?;
    Ok(completed(call, metadata))
}

/// Returns the change of a completion. Its token stands for the upload, and for the parts that the tag comes from.
fn change<'a>(
    call: &Call,
    shard: &'a Shard,
    path: &'a str,
    conditions: &'a Conditions,
    etag: &str,
) -> Change<'a> {
    let token = digest_of(&[upload_id(&call.head), path, etag]);
    let attempt = Attempt { token: Some(Token::Unique(token)), ..Attempt::plain(call) };
    Change { shard, path, conditions, attempt, may_be_done: true, has_own_condition: false }
}

/// Returns the tag of an upload's object, from the tags of its parts.
fn etag_of(upload: &str, parts: &[&str]) -> String {
    match parts.iter().map(|part| unhex(part)).collect::<Option<Vec<_>>>() {
        Some(md5s) => format!("{}-{}", hex(&Md5::digest(md5s.concat())), parts.len()),
        None => format!("put{}", digest_of(&[&[upload], parts].concat())),
    }
}

fn completed(call: &Call, metadata: &Metadata) -> Answer {
    let mut xml = Xml::new("CompleteMultipartUploadResult");
    xml.leaf("Location", location(call)).leaf("Bucket", &call.head.bucket).leaf("Key", &call.head.key);
    xml.leaf("ETag", quoted(&metadata.etag));
    if let Some(sum) = &metadata.checksum {
        xml.leaf(&sum.algorithm.element(), &sum.value).leaf("ChecksumType", sum.kind());
    }
    document(xml)
}

/// Returns the URL at which the client has asked. A proxy tells whether that had TLS.
fn location(call: &Call) -> String {
    let head = &call.head;
    let told = head.header("x-forwarded-proto").and_then(|all| all.split(',').next());
    let has_tls =
        told.map_or(call.rules.settings.has_tls, |first| first.trim().eq_ignore_ascii_case("https"));
    let scheme = if has_tls { "https" } else { "http" };
    format!("{scheme}://{}{}", head.header("host").unwrap_or_default(), head.uri.path())
}

/// Checks the parts that a request lists. Returns the object's metadata, and the places of its bytes.
async fn assemble(call: &Call, upload: &OpenUpload, request: &Bytes) -> Result<(Metadata, Vec<Range<u64>>)> {
    let listed = Payload::without_checksum(call, body_of(request.clone()))?.document().await?;
    let parts = chosen(upload, &Element::parse(&listed, "CompleteMultipartUpload")?)?;
    let sizes = Vec::from_iter(parts.iter().map(|part| part.bytes));
    let told: Option<u64> = number("x-amz-mp-object-size", call.head.header("x-amz-mp-object-size"))?;
    Code::InvalidRequest
        .unless(told.is_none_or(|told| told == sizes.iter().sum::<u64>()), "the parts have another size")?;
    let etag = etag_of(&upload.id, &Vec::from_iter(parts.iter().map(|part| part.etag.as_str())));
    let (checksum, id) = (checksum(call, upload, &parts)?, Some(upload.id.clone()));
    let metadata = Metadata { etag, checksum, upload: id, parts: sizes, ..upload.metadata.clone() };
    Ok((metadata, parts.into_iter().flat_map(|part| part.places).collect()))
}

fn chosen(upload: &OpenUpload, listed: &Element) -> Result<Vec<Part>> {
    let (all, mut parts, mut last) = (upload.parts(), Vec::new(), 0);
    for one in listed.all("Part") {
        let number = one.value("PartNumber").and_then(|number| number.trim().parse::<u16>().ok());
        let (number, tag) = number
            .zip(one.value("ETag"))
            .ok_or_else(|| Code::MalformedXML.because("a part lacks a value"))?;
        Code::InvalidPartOrder
            .unless(std::mem::replace(&mut last, number) < number, "the parts' numbers must ascend")?;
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
        let part = all.get(&number).filter(|part| tag != "*" && has_tag(tag, &part.etag) && has_sums(part));
        let wrong = || {
            Code::InvalidPart
                .because(format_args!("the upload has no part {number} with this tag and checksum"))
        };
        parts.push(part.ok_or_else(wrong)?.clone());
    }
    let (_, earlier) =
        parts.split_last().ok_or_else(|| Code::MalformedXML.because("an upload needs a part"))?;
    let are_large = earlier.iter().all(|part| part.bytes >= PART_BYTES_MIN);
    Code::EntityTooSmall.unless(are_large, "each part but the last one has at least 5 MiB").map(|()| parts)
}

/// Returns the checksum of the object, if its upload or the request asks for one.
fn checksum(call: &Call, upload: &OpenUpload, parts: &[Part]) -> Result<Option<Checksum>> {
    let given =
        Checksum::among(call.head.headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes())))?;
    let asked = given.as_ref().map(|given| (given.algorithm, !given.value.contains('-')));
    let Some((algorithm, is_whole)) = upload.summing.or(asked) else { return Ok(None) };
    let sums = parts
        .iter()
        .map(|part| Some((part.checksum.as_ref().filter(|sum| sum.algorithm == algorithm)?, part.bytes)));
    let lacking = || Code::InvalidRequest.because("the parts lack checksums of the request's algorithm");
    let found = algorithm.of_parts(&sums.collect::<Option<Vec<_>>>().ok_or_else(lacking)?, is_whole);
    given.iter().try_for_each(|given| found.check(given)).map(|()| Some(found))
}
