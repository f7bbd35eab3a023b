//! Heads of requests, with Signature Version 4 and an unsigned payload.

use std::net::SocketAddr;
use std::time::SystemTime;

use ring::{digest, hmac};

use crate::Failure;

const REGION: &str = "us-east-1";
const SIGNED_HEADERS: &str = "host;x-amz-content-sha256;x-amz-date";

/// Request before its signature.
pub struct Request<'a> {
    pub method: &'a str,
    pub path: &'a str,
    /// Parameters in the order of their names, with encoded values.
    pub query: &'a str,
    pub body_bytes: usize,
    /// Further lines of the head, each with its end. The signature does not cover them.
    pub headers: &'a str,
}

pub struct Signer {
    key_id: String,
    key: hmac::Key,
    time: String,
    scope: String,
}

impl Signer {
    pub fn from_environment() -> Result<Self, Failure> {
        let variable = |name| std::env::var(name).map_err(|_| format!("variable is not set: {name}"));
        let (key_id, secret) = (variable("AWS_ACCESS_KEY_ID")?, variable("AWS_SECRET_ACCESS_KEY")?);
        let time = humantime::format_rfc3339_seconds(SystemTime::now()).to_string().replace(['-', ':'], "");
        let scope = format!("{}/{REGION}/s3/aws4_request", &time[..8]);
        let key_of = |bytes: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, bytes);
        let first = key_of(format!("AWS4{secret}").as_bytes());
        let key =
            scope.split('/').fold(first, |key, part| key_of(hmac::sign(&key, part.as_bytes()).as_ref()));
        Ok(Self { key_id, key, time, scope })
    }

    /// Returns the signed head of a request, with its empty line.
    pub fn head(&self, host: SocketAddr, request: &Request<'_>) -> String {
        let Self { key_id, key, time, scope } = self;
        let Request { method, path, query, body_bytes, headers } = request;
        let canonical = format!(
            "{method}\n{path}\n{query}\nhost:{host}\nx-amz-content-sha256:UNSIGNED-PAYLOAD\nx-amz-date:{time}\n\n\
             {SIGNED_HEADERS}\nUNSIGNED-PAYLOAD"
        );
        let hashed = hex(digest::digest(&digest::SHA256, canonical.as_bytes()).as_ref());
        let signed = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{hashed}");
        let signature = hex(hmac::sign(key, signed.as_bytes()).as_ref());
        let mark = if query.is_empty() { "" } else { "?" };
        format!(
            "{method} {path}{mark}{query} HTTP/1.1\r\nHost: {host}\r\nContent-Length: {body_bytes}\r\n\
             {headers}x-amz-content-sha256: UNSIGNED-PAYLOAD\r\nx-amz-date: {time}\r\n\
             Authorization: AWS4-HMAC-SHA256 Credential={key_id}/{scope}, SignedHeaders={SIGNED_HEADERS}, \
             Signature={signature}\r\n\r\n"
        )
    }
}

fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])).collect()
}
