//! Tests which requests pass, and how their conditions are read.

use std::time::{Duration, UNIX_EPOCH};

use hyper::Method;

use super::dates::seconds_of;
use super::error::{Code, Result};
use super::headers;
use super::operation::Operation;
use super::signature::Claim;
use super::tests::{head, text};

/// Returns the operation of a method, a target and perhaps a header, with spaces between them.
fn admit(request: &str) -> Result<String> {
    let words = Vec::from_iter(request.splitn(3, ' '));
    let header = words.get(2).and_then(|header| header.split_once(':'));
    let mut head = head(words[0].parse().expect("a method"), words[1], header.as_slice());
    head.lift_parameters()?;
    let operation = Operation::of(&head)?;
    operation.check(&head)?;
    headers::check(operation, &head).map(|_| operation.to_string())
}

#[test]
fn a_request_that_asks_for_nothing_lacking_passes() {
    for (request, operation) in [
        ("PUT /a/b?x-id=PutObject x-amz-acl:private", "PutObject"),
        ("PUT /a/b x-amz-meta-if-encryption:1", "PutObject"),
        ("PUT /a/b x-exif-date:1", "PutObject"),
        ("PUT /a/b x-amz-tagging-count:0", "PutObject"),
        ("PUT /a/b x-amz-object-lock-legal-hold:OFF", "PutObject"),
        ("PUT /a/b x-amz-grant-full-control:id=\"ringway\", id=ringway", "PutObject"),
        ("POST /a/b?uploads if-none-match:*", "CreateMultipartUpload"),
        ("POST /a/b?uploads x-amz-copy-source:a/c", "CreateMultipartUpload"),
        ("GET /a/?list-type=2&metadata=true", "ListObjectsV2"),
        ("GET /a?versions&prefix=&metadata=true", "ListObjectVersions"),
        ("GET /a?metrics", "ListBucketMetricsConfigurations"),
        ("GET /a?metrics&id=1", "GetBucketMetricsConfiguration"),
        ("DELETE /a?policy", "DeleteBucketPolicy"),
    ] {
        assert_eq!(admit(request).as_deref(), Ok(operation), "{request}");
    }
}

#[test]
fn a_false_promise_is_refused_with_its_reason() {
    for (request, reason) in [
        ("PUT /a/b x-amz-acl:public-read", "PutObject cannot do what the header `x-amz-acl`"),
        ("PUT /a/b?acl x-amz-grant-read:id=ringway, id=other", "PutObjectAcl"),
        ("PUT /a/b if-unmodified-since:Thu, 31 Dec 2026 00:00:00 GMT", "condition"),
        ("PUT /a/b x-goog-if-generation-match:0", "condition"),
        ("PUT /a/b x-amz-copy-source-if-match:a", "condition"),
        ("PUT /a/b?x-amz-server-side-encryption=AES256", "encrypt"),
        ("PUT /a/b?x-amz-copy-source=a/c x-amz-copy-source-range:bytes=0-1", "CopyObject"),
        ("PUT /a/b?x-amz-copy-source=a/c x-amz-checksum-crc32:AAAAAA==", "checksum"),
        ("PUT /a/b x-amz-write-offset-bytes:0", "appends"),
        ("PUT /a/b content-range:bytes 1-2/3", "whole"),
        ("PUT /a/b x-amz-tagging:a=b", "tags"),
        ("PUT /a/b x-amz-rename-source:a/c", "renames"),
        ("PUT /a x-amz-bucket-object-lock-enabled:true", "locks"),
        ("PUT /a?cors", "PutBucketCors"),
        ("GET /a?events=a&prefix=&suffix=", "ListenBucketNotification"),
        ("GET /?events=a&prefix=", "\"events\""),
        ("GET /a?novel", "\"novel\""),
        ("GET /a?list-type=3", "\"list-type\""),
        ("DELETE /a/b x-amz-if-match-size:1", "condition"),
        ("DELETE /a/b if-none-match:*", "condition"),
    ] {
        let error = admit(request).expect_err(request);
        assert!(error.code == Code::NotImplemented && error.message.contains(reason), "{request}: {error:?}");
    }
}

#[test]
fn no_request_with_a_subresource_becomes_a_plain_put_or_deletion() {
    for seed in 0..500 {
        let more = text(seed, &["&prefix=", "&delimiter=", "&list-type=2", "&x-id=PutObject", "", "", ""]);
        let name = ["novel", "acl", "tagging", "policy", "renameObject"][seed as usize % 5];
        for line in ["PUT /a", "PUT /a/b", "DELETE /a", "DELETE /a/b"] {
            let request = format!("{line}?{name}{more}");
            assert!(admit(&request).ok().is_none_or(|one| one.to_lowercase().ends_with(name)), "{request}");
        }
    }
}

#[test]
fn a_signature_of_version_2_covers_the_subresource() {
    let query = "AWSAccessKeyId=a&Expires=9&Signature=5WyTTHAXFA%2FXndF9xjo715YQm8E%3D";
    let holds = ["acl&", "tagging&", ""].map(|name| {
        let head = head(Method::GET, &format!("/a/b?{name}{query}"), &[]);
        Claim::of(&head, 0).expect("a claim").check(&head, "secret", "").is_ok()
    });
    assert_eq!(holds, [true, false, false]);
}

#[test]
fn every_form_of_a_date_has_the_same_time() {
    for seed in 0..1000 {
        let seconds = 86_400 + seed * 3_999_971;
        let at = |seconds| UNIX_EPOCH + Duration::from_secs(seconds);
        let usual = |seconds| httpdate::fmt_http_date(at(seconds));
        for form in [
            usual(seconds).replace(", 0", ", "),
            usual(seconds)[5..].replace("GMT", "UTC"),
            usual(seconds + 19_800).replace("GMT", "+0530"),
            usual(seconds - 12_600).replace("GMT", "-0330"),
            humantime::format_rfc3339_millis(at(seconds)).to_string(),
        ] {
            assert_eq!(seconds_of(&form), Some(seconds), "{form}");
        }
        let odd = text(seed, &["1 ", "Jan ", "2020 ", "é", ",", "-9999 ", "25:00:00 ", "GMT "]);
        assert_eq!(seconds_of(&format!("1 Jan 2020 {odd}")), None, "{odd}");
    }
    for form in
        ["Sunday, 06-Nov-94 08:49:37 GMT", "Sun Nov  6 08:49:37 1994", "Mon, 06 Nov 1994 08:49:37 GMT"]
    {
        assert_eq!(seconds_of(form), Some(784_111_777), "{form}");
    }
    assert_eq!(seconds_of("Mon, 01 Jan 0001 00:00:00 GMT"), Some(0));
}
