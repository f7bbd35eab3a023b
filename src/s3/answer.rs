//! Answers, and the library's errors as those of S3.

use std::fmt::Display;
use std::io;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use hyper::StatusCode;
use hyper::body::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue};

use super::wire::checksum::Checksum;
use super::wire::error::{Code, Error};
use super::wire::headers::OWNER;
use super::wire::xml::Xml;
use crate::shard::types::change::ChangeError;
use crate::shard::types::error::LocateError;
use crate::shard::types::lookup::SegmentInfo;

pub(super) type Body = UnsyncBoxBody<Bytes, io::Error>;
pub(super) type Answer = hyper::Response<Body>;

/// Ways to add to an answer.
pub(super) trait With: Sized {
    /// Sets a header. A value that can be none is left out.
    fn with(self, name: impl AsRef<str>, value: impl Display) -> Self;

    fn with_etag(self, etag: &str) -> Self {
        self.with("etag", quoted(etag))
    }

    fn with_checksum(self, checksum: Option<&Checksum>) -> Self {
        let Some(sum) = checksum else { return self };
        self.with(sum.algorithm.header(), &sum.value).with("x-amz-checksum-type", sum.kind())
    }
}

impl With for Answer {
    fn with(mut self, name: impl AsRef<str>, value: impl Display) -> Self {
        // As a string, the crate `http` would refuse a value beyond ASCII, such as the name of a download.
        if let (Ok(name), Ok(value)) =
            (HeaderName::try_from(name.as_ref()), HeaderValue::try_from(value.to_string().into_bytes()))
        {
            self.headers_mut().insert(name, value);
        }
        self
    }
}

pub(super) fn body_of(bytes: impl Into<Bytes>) -> Body {
    Full::new(bytes.into()).map_err(|never| match never {}).boxed_unsync()
}

pub(super) fn empty(status: StatusCode) -> Answer {
    let mut answer = Answer::new(body_of(""));
    *answer.status_mut() = status;
    answer
}

pub(super) fn document(xml: Xml) -> Answer {
    Answer::new(body_of(xml.finish())).with(CONTENT_TYPE, "application/xml")
}

pub(super) fn refusal(error: &Error, request: &str) -> Answer {
    let mut xml = Xml::new("Error");
    error.write(&mut xml);
    error.details.iter().for_each(|(name, text)| _ = xml.leaf(name, text));
    xml.leaf("RequestId", request);
    let mut answer = document(xml);
    *answer.status_mut() = error.code.status();
    // The head may have gone already, and `long_answer` then words the error anew.
    answer.extensions_mut().insert(error.clone());
    match error.detail("ActualObjectSize") {
        Some(bytes) => answer.with("content-range", format_args!("bytes */{bytes}")),
        None => answer,
    }
}

pub(super) fn quoted(etag: &str) -> String {
    format!("\"{etag}\"")
}

/// Writes the owner of everything.
pub(super) fn owner(xml: &mut Xml) {
    xml.leaf("ID", OWNER).leaf("DisplayName", OWNER);
}

pub(super) fn time_of(info: &SegmentInfo) -> SystemTime {
    UNIX_EPOCH + Duration::from_nanos(info.sealed_at.0)
}

/// Returns a time for XML. It has whole seconds, so that it equals the header `Last-Modified`.
pub(super) fn time_text(time: SystemTime) -> impl Display {
    humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_secs(seconds(time)))
}

pub(super) fn seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

impl From<ChangeError> for Error {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the library's error may grow")]
    fn from(error: ChangeError) -> Self {
        let code = match error {
            // A client that still waits shares its id with another process. SDKs retry this code, and no node does.
            _ if error.is_superseded() => Code::RequestTimeout,
            // A client's next attempt begins a new stream.
            _ if error == ChangeError::stream_closed() => Code::ServiceUnavailable,
            // A client knows nothing of the changes in a batch.
            ChangeError::Refused { why, .. } => return Code::InvalidArgument.because(why),
            ChangeError::Path { .. } => Code::InvalidArgument,
            ChangeError::ConditionFailed { .. } => Code::PreconditionFailed,
            ChangeError::NotFound { .. } => Code::NoSuchKey,
            ChangeError::DiskFull { .. } => Code::InsufficientStorage,
            ChangeError::TooMany => Code::SlowDown,
            ChangeError::NoLeader { .. }
            | ChangeError::NoMajority { .. }
            | ChangeError::NotHolder { .. }
            | ChangeError::Elsewhere(_) => Code::ServiceUnavailable,
            _ => Code::InternalError,
        };
        code.because(error)
    }
}

impl From<LocateError> for Error {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the library's error may grow")]
    fn from(error: LocateError) -> Self {
        match error {
            LocateError::NotFound => Code::NoSuchKey.because("the key does not exist"),
            LocateError::Busy => Code::SlowDown.because(error),
            _ => Code::ServiceUnavailable.because(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_keeps_a_value_beyond_ascii_and_takes_no_line_break() {
        let name = "attachment; filename=\"résumé.pdf\"";
        let answer = empty(StatusCode::OK).with("content-disposition", name).with("expires", "a\r\nb: c");
        let headers = Vec::from_iter(answer.headers().values().map(HeaderValue::as_bytes));
        assert_eq!(headers, [name.as_bytes()]);
    }

    #[test]
    fn a_stream_that_has_ended_with_its_shard_is_no_fault_of_the_server() {
        assert_eq!(Error::from(ChangeError::stream_closed()).code, Code::ServiceUnavailable);
        assert_eq!(Error::from(ChangeError::Disk { why: "EIO".to_owned() }).code, Code::InternalError);
    }
}
