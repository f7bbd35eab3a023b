//! Record of a request, which the figures and the log get at its end.

use std::net::SocketAddr;
use std::time::Instant;

use hyper::{Method, Request, Uri};

use super::answer::Answer;
use super::call::Service;
use super::relay;
use super::wire::error::{Code, Error, Result};
use super::wire::head::Head;
use super::wire::operation::Operation;
use super::wire::signature::named_key;

/// Target of the lines for requests. The log takes them at any level, because they are few, or a setting asks.
pub const REQUEST_LOG: &str = "ringway::s3_requests";
/// Most characters of a reason in the log. It may quote a client.
const REASON_CHARS_MAX: usize = 1000;

/// Facts about a request, as far as it has come.
#[derive(Clone)]
pub(super) struct Record {
    /// Random name of the request.
    pub(super) id: String,
    pub(super) is_relayed: bool,
    /// Operation of a request that has passed its checks.
    pub(super) admitted: Option<Operation>,
    asked: Asked,
    began: Instant,
    peer: SocketAddr,
    method: Method,
    uri: Uri,
    is_logged: bool,
}

/// Claims of a request's head, before any check.
#[derive(Clone, Default)]
struct Asked {
    /// Access key, if the node has it. An unknown one may be a secret in the wrong place.
    access_key: Option<String>,
    operation: Option<Operation>,
    bucket: String,
    is_by_host: bool,
    key: String,
    upload: String,
    /// Source of a copy.
    source: Option<String>,
    /// Id that the request has at the node which has passed it on, or asks about it.
    part_of: Option<String>,
}

impl Record {
    pub(super) fn begin<B>(request: &Request<B>, peer: SocketAddr, is_logged: bool) -> Self {
        Self {
            id: crate::store::blocking::random::new_cluster_id().to_string(),
            is_relayed: relay::is_relayed(request.headers()),
            admitted: None,
            asked: Asked::default(),
            began: Instant::now(),
            peer,
            method: request.method().clone(),
            uri: request.uri().clone(),
            is_logged,
        }
    }

    pub(super) fn read(&mut self, head: &Head, is_known: impl Fn(&str) -> bool) {
        self.asked = Asked {
            access_key: named_key(head).filter(|id| is_known(id)).map(str::to_owned),
            operation: Operation::of(head).ok(),
            bucket: head.bucket.clone(),
            is_by_host: head.is_by_host,
            key: head.key.clone(),
            upload: head.parameter("uploadId").unwrap_or_default().to_owned(),
            source: head.header("x-amz-copy-source").map(without_query),
            part_of: head.header(relay::REQUEST).map(str::to_owned),
        };
    }

    /// Adds the subject of the request to its error.
    pub(super) fn locate(&self, error: Error) -> Error {
        let Asked { bucket, key, upload, .. } = &self.asked;
        let named = [("BucketName", bucket), ("Key", key), ("UploadId", upload)];
        let named = named.into_iter().filter(|(_, text)| !text.is_empty());
        named.fold(error, |error, (name, text)| error.with(name, text)).with("Resource", self.uri.path())
    }

    /// Counts and logs the outcome.
    pub(super) fn end(&self, service: &Service, done: &Result<Answer>) {
        let error = done.as_ref().err();
        let code = error.map(|error| error.code);
        if !self.is_relayed || self.admitted.is_none() {
            service.counters.note(self.admitted, code, self.began.elapsed());
        }
        if self.is_logged || error.is_some_and(|error| self.is_news(service, error)) {
            tracing::info!(
                target: REQUEST_LOG,
                peer = %self.peer,
                key = self.asked.access_key,
                method = %self.method,
                bucket = self.asked.is_by_host.then_some(&self.asked.bucket),
                path = self.logged_path(),
                operation = self.admitted.or(self.asked.operation).map(display),
                status = done.as_ref().map_or_else(|error| error.code.status(), Answer::status).as_u16(),
                error = code.map(debug),
                millis = self.began.elapsed().as_millis(),
                id = self.id,
                part_of = self.asked.part_of,
                source = self.asked.source,
                reason = error.map(|error| format!("{:.REASON_CHARS_MAX$}", error.message)),
                "S3"
            );
        }
    }

    /// Returns whether a refusal is the first that points to a lacking feature or to a proxy. Many clients hide the
    /// message. A wrong signature counts once for each key, because anyone can vary its message.
    fn is_news(&self, service: &Service, error: &Error) -> bool {
        let Some(key) = &self.asked.access_key else { return false };
        error.code == Code::NotImplemented && service.refusals.is_new(&error.message)
            || error.code == Code::SignatureDoesNotMatch && service.refusals.is_new(key)
    }

    /// Returns the path. The query of a presigned URL is a credential, also if a client has encoded its `?`.
    fn logged_path(&self) -> &str {
        let path = self.uri.path();
        let mark = path.find("%3F").or(path.find("%3f"));
        mark.filter(|at| path[*at..].contains("Signature")).map_or(path, |at| &path[..at])
    }
}

fn without_query(address: &str) -> String {
    address.split('?').next().unwrap_or_default().to_owned()
}
