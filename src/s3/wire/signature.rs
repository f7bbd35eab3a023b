//! Signatures: version 4 in headers, queries and chunks, and version 2 in queries.

use std::time::{Duration, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{SHA256, digest};
use ring::hmac;

use super::error::{Code, Error, Result};
use super::head::{Head, encode_parameter, encode_path};
use super::subresources::is_subresource;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
pub(crate) const UNSIGNED: &str = "UNSIGNED-PAYLOAD";
/// Parameters of a presigned URL, in small letters.
pub(super) const PARAMETERS: [&str; 6] = [
    "x-amz-algorithm",
    "x-amz-credential",
    "x-amz-date",
    "x-amz-expires",
    "x-amz-signedheaders",
    "x-amz-signature",
];
/// Parameters that a signature of version 2 covers, besides subresources and those that begin with `response-`.
const RESOURCES_V2: [&str; 6] = ["delete", "partNumber", "uploadId", "uploads", "versionId", "versions"];
/// Seconds by which the clocks of a client and the node may differ, and longest life of a presigned URL.
const SKEW_MAX: u64 = 15 * 60;
const LIFE_MAX: u64 = 7 * 24 * 3600;

/// Signature that a request has, before it is checked.
pub(crate) struct Claim<'a> {
    pub(crate) access_key: &'a str,
    signature: &'a str,
    kind: Kind<'a>,
}

enum Kind<'a> {
    V4 { scope: &'a str, time: &'a str, headers: &'a str, is_presigned: bool },
    V2 { expires: &'a str },
}

/// State from which the signature of the next chunk follows.
#[derive(Clone, Debug)]
pub(crate) struct Chain {
    key: hmac::Key,
    /// Time and scope, as two lines.
    context: String,
    previous: String,
}

impl<'a> Claim<'a> {
    /// Finds the signature of a request, and checks its time. `now` is in seconds since 1970.
    pub(crate) fn of(head: &'a Head, now: u64) -> Result<Self> {
        match (head.header("authorization"), head.parameter("X-Amz-Signature"), head.parameter("Signature")) {
            (Some(header), None, None) => Self::of_header(head, header, now),
            (None, Some(signature), None) => Self::of_query(head, signature, now),
            (None, None, Some(signature)) => {
                let access_key = head.parameter("AWSAccessKeyId");
                let expires = head.parameter("Expires");
                let (access_key, expires) =
                    access_key.zip(expires).ok_or_else(|| denied("the URL is incomplete"))?;
                let end: u64 = expires.parse().map_err(|_| denied("`Expires` is no time"))?;
                check_end(end, now)?;
                Code::AccessDenied
                    .unless(end - now <= LIFE_MAX + SKEW_MAX, "a URL lasts at most seven days")?;
                Ok(Self { access_key, signature, kind: Kind::V2 { expires } })
            }
            (None, None, None) => Err(denied("the request has no signature, and nothing is anonymous")),
            _ => Err(Code::InvalidArgument.because("the request has more than one signature")),
        }
    }

    fn of_header(head: &'a Head, header: &'a str, now: u64) -> Result<Self> {
        let wrong = || Code::AuthorizationHeaderMalformed.because("the header is no signature of version 4");
        let fields = header.strip_prefix(ALGORITHM).ok_or_else(wrong)?;
        let field =
            |name| fields.split(',').find_map(|field| field.trim().strip_prefix(name)).ok_or_else(wrong);
        let (access_key, scope) = credential(field("Credential=")?).ok_or_else(wrong)?;
        let time = head.header("x-amz-date").unwrap_or_default();
        let at = seconds(time, scope)
            .ok_or_else(|| denied("`x-amz-date` is missing, or is not the credential's day"))?;
        let skew = at.abs_diff(now);
        Code::RequestTimeTooSkewed
            .unless(skew <= SKEW_MAX, format_args!("the request's time is off by {skew} s"))
            .map_err(|error| {
                let error = error.with("RequestTime", time).with("ServerTime", time_text(now));
                error.with("MaxAllowedSkewMilliseconds", 1000 * SKEW_MAX)
            })?;
        let kind = Kind::V4 { scope, time, headers: field("SignedHeaders=")?, is_presigned: false };
        Ok(Self { access_key, signature: field("Signature=")?, kind })
    }

    fn of_query(head: &'a Head, signature: &'a str, now: u64) -> Result<Self> {
        let wrong = || {
            Code::AuthorizationQueryParametersError.because("the URL is incomplete, or lasts over seven days")
        };
        let field = |name| head.parameter(name).ok_or_else(wrong);
        let (access_key, scope) = credential(field("X-Amz-Credential")?).ok_or_else(wrong)?;
        let time = field("X-Amz-Date")?;
        let life = field("X-Amz-Expires")?.parse::<i64>().map_err(|_| wrong())?;
        let at = seconds(time, scope).filter(|_| life <= LIFE_MAX.cast_signed()).ok_or_else(wrong)?;
        (field("X-Amz-Algorithm")? == ALGORITHM).then_some(()).ok_or_else(wrong)?;
        check_end(at.saturating_add_signed(life), now)?;
        Code::AccessDenied.unless(at <= now + SKEW_MAX, "the URL is not valid yet")?;
        let kind = Kind::V4 { scope, time, headers: field("X-Amz-SignedHeaders")?, is_presigned: true };
        Ok(Self { access_key, signature, kind })
    }

    /// Returns what the signature says about the body. `None` if that is a digest which the request does not tell.
    pub(crate) fn payload(&self, head: &'a Head) -> Option<&'a str> {
        match self.kind {
            Kind::V4 { is_presigned: false, .. } => head.header("x-amz-content-sha256"),
            Kind::V4 { .. } => head.parameter("X-Amz-Content-Sha256").or(Some(UNSIGNED)),
            Kind::V2 { .. } => Some(UNSIGNED),
        }
    }

    /// Checks the signature. Returns the beginning of the chain of chunks, which version 2 lacks.
    pub(crate) fn check(&self, head: &Head, secret: &str, payload: &str) -> Result<Option<Chain>> {
        let (scope, time, headers) = match self.kind {
            Kind::V4 { scope, time, headers, .. } => (scope, time, headers),
            Kind::V2 { expires } => return self.check_v2(head, secret, expires).map(|()| None),
        };
        let is_signed = |name: &str| headers.split(';').any(|one| one == name);
        let needed = head.headers.keys().map(|name| name.as_str());
        let mut needed = needed
            .filter(|name| name.starts_with("x-amz-") && *name != "x-amz-content-sha256")
            .chain(["host"]);
        if let Some(name) = needed.find(|name| !is_signed(name)) {
            return Err(denied(&format!("the header `{name}` is not signed")).with("HeadersNotSigned", name));
        }
        let first = hmac::Key::new(hmac::HMAC_SHA256, format!("AWS4{secret}").as_bytes());
        let derive =
            |key, part: &str| hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&key, part.as_bytes()).as_ref());
        let key = scope.split('/').fold(first, derive);
        let context = format!("{time}\n{scope}");
        let matches = |path: &str, query: &str| {
            let request = canonical(head, path, query, headers, payload);
            is_mac(
                &key,
                &format!("{ALGORITHM}\n{context}\n{}", hex::encode(digest(&SHA256, &request))),
                self.signature,
            )
        };
        // curl signs the address as it was typed.
        let is_valid = matches(&encode_path(&head.path).to_string(), &canonical_query(head))
            || matches(head.uri.path(), head.uri.query().unwrap_or_default());
        is_valid
            .then(|| Some(Chain { key, context, previous: self.signature.to_owned() }))
            .ok_or_else(|| explain_mismatch(head, headers))
    }

    fn check_v2(&self, head: &Head, secret: &str, expires: &str) -> Result<()> {
        let of = |name| head.header(name).unwrap_or_default();
        let mut text = format!("{}\n{}\n{}\n{expires}\n", head.method, of("content-md5"), of("content-type"))
            .into_bytes();
        let mut lifted = head.clone();
        lifted.lift_parameters()?;
        let mut names =
            Vec::from_iter(lifted.headers.keys().filter(|name| name.as_str().starts_with("x-amz-")));
        names.sort_by_key(|name| name.as_str());
        for name in names {
            text.extend(
                [name.as_str().as_bytes(), b":", &lifted.joined(name).unwrap_or_default(), b"\n"].concat(),
            );
        }
        let is_covered = |name: &str| {
            RESOURCES_V2.contains(&name) || is_subresource(name) || name.starts_with("response-")
        };
        let mut covered = Vec::from_iter(head.query.iter().filter(|(name, _)| is_covered(name)));
        covered.sort();
        let pair = |(name, value): &&(String, String)| match value.is_empty() {
            true => name.clone(),
            false => format!("{name}={value}"),
        };
        let bucket = format!("/{}", head.bucket);
        let query = Vec::from_iter(covered.iter().map(pair)).join("&");
        let bucket = if head.is_by_host { &bucket } else { "" };
        let mark = if query.is_empty() { "" } else { "?" };
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes());
        let signature = STANDARD.decode(self.signature).unwrap_or_default();
        // boto3 signs a bucket with a slash that it does not send.
        let ends = if head.key.is_empty() { &["", "/"][..] } else { &[""] };
        let is_valid = ends.iter().any(|end| {
            let resource = format!("{bucket}{}{end}{mark}{query}", head.uri.path());
            hmac::verify(&key, &[&text, resource.as_bytes()].concat(), &signature).is_ok()
        });
        let why =
            "the signature is wrong; check the secret key, and send only a `Content-Type` that was signed";
        Code::SignatureDoesNotMatch.unless(is_valid, why)
    }
}

impl Chain {
    /// Checks the signature of a chunk with this SHA-256.
    pub(super) fn check_chunk(&mut self, sha256: &[u8], signature: &str) -> Result<()> {
        let empty = hex::encode(digest(&SHA256, b""));
        self.check("PAYLOAD", &format!("{empty}\n{}", hex::encode(sha256)), signature)
    }

    /// Checks the signature of the lines after the last chunk.
    pub(super) fn check_trailer(&mut self, lines: &str, signature: &str) -> Result<()> {
        self.check("TRAILER", &hex::encode(digest(&SHA256, lines.as_bytes())), signature)
    }

    fn check(&mut self, kind: &str, digests: &str, signature: &str) -> Result<()> {
        let text = format!("{ALGORITHM}-{kind}\n{}\n{}\n{digests}", self.context, self.previous);
        signature.clone_into(&mut self.previous);
        let why = "the signature of a chunk is wrong, so the body has changed on its way";
        Code::SignatureDoesNotMatch.unless(is_mac(&self.key, &text, signature), why)
    }
}

/// Returns the access key that a request names, even if its signature is too old or incomplete.
pub(crate) fn named_key(head: &Head) -> Option<&str> {
    let in_header =
        head.header("authorization").and_then(|text| text.split_once("Credential=")?.1.split(',').next());
    match in_header.or(head.parameter("X-Amz-Credential")) {
        Some(text) => Some(credential(text.trim())?.0),
        None => head.parameter("AWSAccessKeyId"),
    }
}

fn check_end(end: u64, now: u64) -> Result<()> {
    Code::AccessDenied
        .unless(now <= end, "the URL has expired")
        .map_err(|error| error.with("Expires", time_text(end)).with("ServerTime", time_text(now)))
}

fn time_text(seconds: u64) -> impl std::fmt::Display {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(seconds))
}

/// Splits a credential into the access key and the scope. Any region is ours.
fn credential(text: &str) -> Option<(&str, &str)> {
    let at = text.rmatch_indices('/').nth(3)?.0;
    Some((&text[..at], &text[at + 1..])).filter(|(_, scope)| scope.ends_with("/s3/aws4_request"))
}

/// Returns the seconds since 1970 of a time such as `20261231T120000Z`, if the scope has its day.
fn seconds(time: &str, scope: &str) -> Option<u64> {
    (time.len() == 16 && scope.split('/').next() == time.get(..8)).then_some(())?;
    let [year, month, rest, minute, second] = [0..4, 4..6, 6..11, 11..13, 13..16].map(|part| time.get(part));
    let text = format!("{}-{}-{}:{}:{}", year?, month?, rest?, minute?, second?);
    Some(humantime::parse_rfc3339(&text).ok()?.duration_since(UNIX_EPOCH).ok()?.as_secs())
}

fn canonical_query(head: &Head) -> String {
    let signed = head.query.iter().filter(|(name, _)| name != "X-Amz-Signature");
    let encoded = signed.map(|(name, value)| [name, value].map(|text| encode_parameter(text).to_string()));
    let mut pairs = Vec::from_iter(encoded);
    pairs.sort();
    Vec::from_iter(pairs.iter().map(|pair| pair.join("="))).join("&")
}

fn canonical(head: &Head, path: &str, query: &str, headers: &str, payload: &str) -> Vec<u8> {
    let mut text = format!("{}\n{path}\n{query}\n", head.method).into_bytes();
    for name in headers.split(';') {
        let value = head.joined(name).unwrap_or_default();
        let words = Vec::from_iter(value.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()));
        text.extend([name.as_bytes(), b":", &words.join(&b' '), b"\n"].concat());
    }
    text.extend(format!("\n{headers}\n{payload}").bytes());
    text
}

/// Compares a signature in constant time.
pub(crate) fn is_mac(key: &hmac::Key, text: &str, signature: &str) -> bool {
    hex::decode(signature).is_ok_and(|signature| hmac::verify(key, text.as_bytes(), &signature).is_ok())
}

fn denied(why: &str) -> Error {
    Code::AccessDenied.because(why)
}

/// Tells what has arrived, because a node cannot tell a wrong secret from a request that a proxy has changed.
fn explain_mismatch(head: &Head, signed: &str) -> Error {
    let host = head.header("host").unwrap_or_default();
    Code::SignatureDoesNotMatch.because(match signed.split(';').find(|name| head.header(*name).is_none()) {
        Some(name) => format!(
            "the signature is wrong, and the signed header {name:?} has not arrived for the host {host:?}; \
             a proxy may have dropped it"
        ),
        None => format!(
            "the signature is wrong for the host {host:?}; check the secret key, and that no proxy changes \
             `Host`, the path or another signed header"
        ),
    })
}
