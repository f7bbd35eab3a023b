//! Endpoints for S3 of the nodes, and the meaning of their answers.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use support::s3::Request;

use crate::history::{Evidence, Shared};
use crate::network::{S3_PORT, address};
use crate::notes::{now, object_path};
use support::http::{NoReply, Reply};

pub const BUCKET: &str = "proof";
/// Id and secret of the access key.
pub const ACCESS_KEY: (&str, &str) = ("proof", "secret of the proof");

/// Rows of the table that the end of a run checks.
pub const SUCCEEDED: &str = "S3 calls succeeded";
pub const DURING_FAULT: &str = "S3 calls sent or open during a fault";
pub const UNKNOWN: &str = "S3 calls with an unknown outcome";

/// Request that may go to any node.
#[derive(Clone, Default)]
pub struct Message {
    /// Name in the table.
    pub kind: String,
    pub line: String,
    pub headers: Vec<(&'static str, String)>,
    /// Whether the request's upload has got the condition at its beginning.
    pub has_condition: bool,
    pub body: Vec<u8>,
    /// Whether the bucket comes and goes, so that its state can explain a refusal.
    pub is_bucket_temporary: bool,
}

/// Meaning of an answer, or of its absence.
pub enum Outcome {
    Done(Reply),
    /// A condition has failed.
    Refused,
    /// The key has no object.
    Absent,
    /// The state of an upload or a bucket forbids the request, which has no effect. The text is the code of S3.
    Declined(String),
    /// The request has no effect, now or later.
    Nothing,
    /// The request may take effect at any later time, or never.
    Unknown,
}

/// State that all clients share.
pub struct Endpoints<'a> {
    pub history: &'a Shared,
    /// Values by the ETags that the clients have computed.
    pub values: Mutex<BTreeMap<String, u64>>,
    /// Targets of the uploads at which clients work, by the numbers of the clients.
    pub uploads: Mutex<BTreeMap<u64, String>>,
    /// Addresses of the nodes, from node 1 on.
    pub addresses: Vec<SocketAddr>,
    /// Buckets of the registers.
    pub buckets: Vec<String>,
    key: (&'a str, &'a str),
}

/// Returns the address of a node's endpoint.
pub fn endpoint(node: usize) -> SocketAddr {
    SocketAddr::new(address(node).ip(), S3_PORT)
}

/// Returns an ETag of a header or of XML without its quotes.
pub fn unquoted(tag: &str) -> String {
    tag.replace("&quot;", "").replace('"', "")
}

impl Message {
    pub fn new(kind: &str, line: String, body: Vec<u8>) -> Self {
        Self { kind: kind.to_owned(), line, body, ..Self::default() }
    }
}

impl<'a> Endpoints<'a> {
    pub fn new(
        history: &'a Shared,
        addresses: Vec<SocketAddr>,
        key: (&'a str, &'a str),
        buckets: Vec<String>,
    ) -> Self {
        Self { history, values: Mutex::default(), uploads: Mutex::default(), addresses, buckets, key }
    }

    /// Sends a request to a node, and counts its outcome. An answer that no fault explains is a finding.
    pub fn send(&self, node: usize, message: &Message, limit: Duration) -> Outcome {
        let Message { kind, line, headers, body, .. } = message;
        let began = now();
        let address = self.addresses[node - 1];
        let headers = headers.clone();
        let time = SystemTime::now();
        let sent = Request { address, line, headers, key: self.key, time }.try_send(body, limit);
        let is_cut_off = |reply: &Reply| {
            reply.header("content-length").is_some_and(|bytes| bytes != reply.body.len().to_string())
        };
        let (mut history, is_sent) = (self.history.lock(), !matches!(sent, Err(NoReply::NotSent(_))));
        if sent.as_ref().is_ok_and(|reply| reply.header("transfer-encoding").is_some()) {
            history.count("S3 answers whose head came early", 1);
        }
        let (outcome, detail) = match sent {
            Err(NoReply::NotSent(_)) => (Outcome::Nothing, "no connection".to_owned()),
            Err(NoReply::Lost(_)) => (Outcome::Unknown, "no answer".to_owned()),
            Ok(reply) if is_cut_off(&reply) => (Outcome::Unknown, "a part of an answer".to_owned()),
            Ok(reply) if reply.status < 300 => (Outcome::Done(reply), kind.clone()),
            Ok(reply) => {
                let outcome = match (reply.status, reply.all("Code").concat().as_str()) {
                    (412, _) => Outcome::Refused,
                    (404, "NoSuchKey") => Outcome::Absent,
                    (404, code @ "NoSuchUpload") => Outcome::Declined(code.to_owned()),
                    (404 | 409, code @ ("NoSuchBucket" | "BucketNotEmpty"))
                        if message.is_bucket_temporary =>
                    {
                        Outcome::Declined(code.to_owned())
                    }
                    (400, "RequestTimeout") | (409 | 503, _) => Outcome::Nothing,
                    (500, _) => Outcome::Unknown,
                    _ => {
                        history.find(Evidence::History, format!("node {node}: {line}: {}", reply.text()));
                        Outcome::Unknown
                    }
                };
                if reply.status >= 500 {
                    history.write(&serde_json::json!([node, line, began, now(), reply.text()]).to_string());
                }
                (outcome, reply.error())
            }
        };
        let row = match outcome {
            Outcome::Done(_) => SUCCEEDED,
            Outcome::Refused | Outcome::Absent => "S3 calls refused by the state of their key",
            Outcome::Nothing | Outcome::Declined(_) => "S3 calls without an effect",
            Outcome::Unknown => UNKNOWN,
        };
        history.count(row, 1);
        history.count(&format!("{row}: {detail}"), 1);
        let has_met_fault = is_sent && history.healed_at > began;
        history.count(DURING_FAULT, u64::from(has_met_fault));
        history.calls += u64::from(matches!(outcome, Outcome::Done(_) | Outcome::Refused | Outcome::Absent));
        outcome
    }

    /// Returns the bucket of a key. The keys that the clients share at a time are in one bucket.
    pub fn bucket(&self, key: u64) -> &str {
        &self.buckets[(key / 100) as usize % self.buckets.len()]
    }

    /// Returns the path of a key in a request.
    pub fn target(&self, key: u64) -> String {
        format!("/{}/{}", self.bucket(key), object_path(key))
    }

    /// Returns the value of an ETag, if a client has sent that content.
    pub fn value_of(&self, tag: &str) -> Option<u64> {
        self.values.lock().expect("no client panics with the lock").get(tag).copied()
    }
}
