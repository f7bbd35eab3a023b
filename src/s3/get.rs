//! GetObject and HeadObject.

use std::io;
use std::ops::Range;

use futures_util::TryStreamExt;
use http_body_util::{BodyExt, StreamBody};
use hyper::StatusCode;
use hyper::body::Frame;
use hyper::header::{CACHE_CONTROL, ETAG, EXPIRES, LAST_MODIFIED};

use super::answer::{Answer, Body, With, empty, seconds, time_of};
use super::buckets;
use super::call::Call;
use super::wire::conditions::{Conditions, fits_empty, has_tag, range};
use super::wire::error::{Code, Error, Result};
use super::wire::head::Head;
use super::wire::metadata::{KEPT, Metadata};
use super::wire::names::{path_of, record_of};
use super::wire::operation::Operation;
use crate::handles::object::get_at_once;
use crate::handles::repeat::repeat;
use crate::handles::shard::Shard;
use crate::s3::LOG_TARGET;
use crate::shard::types::error::LocateError;
use crate::shard::types::lookup::SegmentInfo;

pub(super) async fn get(call: &Call, shard: &Shard) -> Result<Answer> {
    let head = &call.head;
    let path = path_of(&head.bucket, &head.key).map_err(|_| Error::from(LocateError::NotFound));
    let (conditions, path) = match (Conditions::of(head, ""), path) {
        (Ok(conditions), Ok(path)) => (conditions, path),
        // A missing bucket is the first thing to tell.
        (Err(error), _) | (_, Err(error)) => {
            return buckets::check(shard, &head.bucket).await.and(Err(error));
        }
    };
    let has_body = call.operation != Operation::HeadObject;
    let choose = |info: &SegmentInfo| {
        let (answer, range) = describe(head, &conditions, info)?;
        Ok((answer, if has_body { range } else { 0..0 }))
    };
    let (answer, body) = read(shard, &head.bucket, &path, has_body, choose).await?;
    Ok(answer.map(|_| body))
}

/// Reads the range that `choose` takes of the current version. Begins again if that is replaced before its first byte.
pub(super) async fn read<T>(
    shard: &Shard,
    bucket: &str,
    path: &str,
    has_body: bool,
    choose: impl Fn(&SegmentInfo) -> Result<(T, Range<u64>)>,
) -> Result<(T, Body)> {
    let attempt = |_| async {
        let Some(object) = get_at_once(shard, path, Some(record_of(bucket)), has_body).await? else {
            return Ok(Err(buckets::absent()));
        };
        let (chosen, range) = match choose(object.info()) {
            Ok(chosen) => chosen,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let path = object.info().path.clone();
        let pieces =
            object.stream(range).await?.map_ok(|piece| Frame::data(piece.into())).map_err(move |error| {
                tracing::warn!(
                    target: LOG_TARGET,
                    ?path,
                    %error,
                    "an answer is cut off, because the rest of its object cannot be read"
                );
                io::Error::other(error)
            });
        Ok::<_, LocateError>(Ok((chosen, StreamBody::new(pieces).boxed_unsync())))
    };
    repeat(shard, attempt).await?
}

/// Returns the head of the answer, and the bytes that belong to it.
fn describe(head: &Head, conditions: &Conditions, info: &SegmentInfo) -> Result<(Answer, Range<u64>)> {
    let metadata = Metadata::of_object(info);
    let modified = httpdate::fmt_http_date(time_of(info));
    let mut answer = empty(StatusCode::OK).with_etag(&metadata.etag).with("last-modified", &modified);
    let is_wanted = conditions.is_wanted(&metadata.etag, seconds(time_of(info)))?;
    answer = answer.with("accept-ranges", "bytes").with("content-type", "binary/octet-stream");
    for (name, value) in metadata.answer_headers() {
        answer.headers_mut().insert(name, value);
    }
    for (name, value) in
        KEPT.iter().filter_map(|name| Some((name, head.parameter(&format!("response-{name}"))?)))
    {
        Code::InvalidArgument
            .unless(!value.contains(char::is_control), "a header has no control characters")?;
        answer = answer.with(name, value);
    }
    if !is_wanted {
        return Ok((not_modified(&answer), 0..0));
    }
    let is_same =
        head.header("if-range").is_none_or(|known| known == modified || has_tag(known, &metadata.etag));
    let part = match (head.option("range").filter(|_| is_same), head.number("partNumber")?) {
        (Some(_), Some(_)) => {
            return Err(Code::InvalidRequest.because("a request has a range or a part, not both"));
        }
        (Some(text), None) if info.bytes == 0 && fits_empty(text) => None,
        (Some(text), None) => Some(range(text, info.bytes)?),
        (None, Some(number)) => {
            if metadata.upload.is_some() {
                answer = answer.with("x-amz-mp-parts-count", metadata.parts.len());
            }
            Some(metadata.part(number, info.bytes)?).filter(|part| !part.is_empty() || info.bytes > 0)
        }
        (None, None) => None,
    };
    if let Some(Range { start, end }) = part {
        *answer.status_mut() = StatusCode::PARTIAL_CONTENT;
        answer = answer
            .with("content-range", format_args!("bytes {start}-{}/{}", end.saturating_sub(1), info.bytes));
    } else if head.header("x-amz-checksum-mode").is_some_and(|mode| mode.eq_ignore_ascii_case("enabled")) {
        answer = answer.with_checksum(metadata.checksum.as_ref());
    }
    let range = part.unwrap_or(0..info.bytes);
    Ok((answer.with("content-length", range.end - range.start), range))
}

/// Returns a 304 with those headers of the full answer that a cache needs.
fn not_modified(full: &Answer) -> Answer {
    let mut answer = empty(StatusCode::NOT_MODIFIED);
    let needed = [ETAG, LAST_MODIFIED, CACHE_CONTROL, EXPIRES];
    let headers = full.headers().iter().filter(|(name, _)| needed.contains(name));
    answer.headers_mut().extend(headers.map(|(name, value)| (name.clone(), value.clone())));
    answer
}
