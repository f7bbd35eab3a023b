//! Record of a request, which the figures and the log get at its end.

use std::net::SocketAddr;
use std::time::Instant;

use hyper::{Method, Request, Uri};
use tracing::field::debug;

use super::answer::Answer;
use super::wire::error::Result;
use super::wire::operation::Operation;
use super::{figures, relay};

/// Target of the lines for requests. The log takes them at any level, because a setting of their own asks for them.
pub(crate) const REQUEST_LOG: &str = "ringway::s3_requests";

/// Facts about a request, as far as it has come.
#[derive(Clone)]
pub(super) struct Record {
    /// Random name of the request.
    pub(super) id: String,
    pub(super) is_relayed: bool,
    /// Access key that the request names, if the node has it.
    pub(super) key: Option<String>,
    /// Operation of a request that has passed its checks.
    pub(super) admitted: Option<Operation>,
    began: Instant,
    peer: SocketAddr,
    method: Method,
    uri: Uri,
    is_logged: bool,
}

impl Record {
    pub(super) fn begin<B>(request: &Request<B>, peer: SocketAddr, is_logged: bool) -> Self {
        Self {
            id: ringway::admin::new_cluster_id().to_string(),
            is_relayed: relay::is_relayed(request.headers()),
            key: None,
            admitted: None,
            began: Instant::now(),
            peer,
            method: request.method().clone(),
            uri: request.uri().clone(),
            is_logged,
        }
    }

    /// Counts and logs the outcome.
    pub(super) fn end(&self, done: &Result<Answer>) {
        let error = done.as_ref().err();
        let code = error.map(|error| error.code);
        if !self.is_relayed || self.admitted.is_none() {
            figures::note(self.admitted, code, self.began.elapsed());
        }
        if self.is_logged {
            // The query is left out, because that of a presigned URL is a credential.
            tracing::info!(
                target: REQUEST_LOG,
                peer = %self.peer,
                key = self.key,
                method = %self.method,
                path = ?self.uri.path(),
                operation = self.admitted.map(debug),
                status = done.as_ref().map_or_else(|error| error.code.status(), Answer::status).as_u16(),
                error = code.map(debug),
                millis = self.began.elapsed().as_millis(),
                id = self.id,
                "S3"
            );
        }
    }
}
