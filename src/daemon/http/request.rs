//! Request to the admin endpoint: the checks of its head, and the reading of its body.
//!
//! Two rules protect the endpoint from requests that a web page sends through a browser:
//! - A script on a page sends an `Origin` header. Such requests are refused.
//! - A page may bind its own host name to this address (DNS rebinding). `Host` then has a foreign name. The server
//!   accepts only IP addresses, `localhost` and the names that the operator allows.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, HOST, ORIGIN, TRANSFER_ENCODING};
use hyper::http::request::Parts;
use hyper::{Method, Version};
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout_at};

use super::connection_table::{Permit, Phase};
use super::refusal::Refusal;

/// Largest body of a request. A batch of changes is smaller, even if all its paths have the maximum length.
const BODY_BYTES_MAX: u64 = 4 << 20;
/// Time from the start of a connection to the end of its request's head. The bytes of a body earn more time.
pub(super) const REQUEST_TIME: Duration = Duration::from_secs(5);
/// Lowest average rate of a request's body and of an answer.
const BYTES_PER_SECOND_MIN: u64 = 4 << 10;
/// Longest pause within a body or an answer.
pub(super) const STALL_TIME: Duration = Duration::from_secs(60);

/// Request whose head was received.
pub struct Request {
    head: Parts,
    body: Incoming,
    is_private: bool,
    permit: Arc<Permit>,
}

impl Request {
    /// Returns the request, unless its head is refused. It may name the host by one of `names`.
    pub(super) fn new(
        request: hyper::Request<Incoming>,
        names: &[String],
        is_private: bool,
        permit: Arc<Permit>,
    ) -> Result<Self, Refusal> {
        let (head, body) = request.into_parts();
        check_origin(&head, names)?;
        check_length(&head, &body)?;
        Ok(Self { head, body, is_private, permit })
    }

    /// Reads the body on the handler's thread. The time limit of the request began with the connection.
    pub fn body(&mut self) -> Result<Vec<u8>, Refusal> {
        let bytes = Handle::current().block_on(self.receive())?;
        if !self.permit.enter(Phase::Answering) {
            return Err(Refusal::new(503, "the connection was ended for another"));
        }
        Ok(bytes)
    }

    /// Returns the method: `GET`, `POST` or another. `HEAD` is answered like `GET`, but without the text.
    pub fn method(&self) -> &str {
        if self.head.method == Method::HEAD { "GET" } else { self.head.method.as_str() }
    }

    pub fn path(&self) -> &str {
        self.head.uri.path()
    }

    pub fn query(&self) -> &str {
        self.head.uri.query().unwrap_or_default()
    }

    /// Returns whether the connection is encrypted, or comes from this host's loopback.
    pub fn is_private(&self) -> bool {
        self.is_private
    }

    /// Returns the header `Authorization`.
    pub(crate) fn authorization(&self) -> Option<&str> {
        self.head.headers.get(AUTHORIZATION).map(|value| value.to_str().unwrap_or_default())
    }

    /// Returns whether the handler has to read a body before it can answer.
    pub(super) fn expects_body(&self) -> bool {
        self.head.method == Method::POST && !self.body.is_end_stream()
    }

    async fn receive(&mut self) -> Result<Vec<u8>, Refusal> {
        let mut deadline = self.permit.accepted() + REQUEST_TIME;
        let mut bytes = Vec::with_capacity(self.body.size_hint().lower() as usize);
        while let Some(frame) = timeout_at(deadline, self.body.frame()).await.map_err(|_| late())? {
            let frame = frame.map_err(|_| Refusal::new(400, "the body is shorter than its length"))?;
            let data = frame.into_data().unwrap_or_default();
            bytes.extend_from_slice(&data);
            deadline = extended(deadline, data.len());
        }
        Ok(bytes)
    }
}

/// Returns the time in which these bytes have to be transferred.
pub(super) fn time_for(bytes: usize) -> Duration {
    Duration::from_micros(bytes as u64 * 1_000_000 / BYTES_PER_SECOND_MIN)
}

/// Returns a deadline with the time added that these received bytes have earned.
pub(super) fn extended(deadline: Instant, bytes: usize) -> Instant {
    (deadline + time_for(bytes)).min(Instant::now() + STALL_TIME)
}

fn late() -> Refusal {
    let seconds = REQUEST_TIME.as_secs();
    let why = format!("a request has {seconds} seconds, and one more for every {BYTES_PER_SECOND_MIN} bytes");
    Refusal::new(408, format!("{why} of its body"))
}

/// Refuses what a foreign page may have sent.
fn check_origin(head: &Parts, names: &[String]) -> Result<(), Refusal> {
    let hosts =
        Vec::from_iter(head.headers.get_all(HOST).iter().map(|host| host.to_str().unwrap_or_default()));
    if hosts.len() > 1 || hosts.is_empty() && head.version != Version::HTTP_10 {
        return Err(Refusal::new(400, "a request names one host"));
    }
    // A host in the target, which proxies send, takes precedence over the header.
    let host = head.uri.authority().map(|authority| authority.as_str()).or(hosts.first().copied());
    if host.is_some_and(|host| !is_known(host, names)) {
        return Err(Refusal::new(403, "use the IP address, localhost, or a name listed in `admin_names`"));
    }
    if head.headers.contains_key(ORIGIN) {
        return Err(Refusal::new(403, "this endpoint does not answer to pages"));
    }
    Ok(())
}

fn check_length(head: &Parts, body: &Incoming) -> Result<(), Refusal> {
    if head.headers.contains_key(TRANSFER_ENCODING) {
        return Err(Refusal::new(501, "a body comes in one piece, with its length"));
    }
    if head.method == Method::POST && !head.headers.contains_key(CONTENT_LENGTH) {
        return Err(Refusal::new(411, "a body needs its length"));
    }
    if body.size_hint().lower() > BODY_BYTES_MAX {
        return Err(Refusal::new(413, format!("a body has at most {BODY_BYTES_MAX} bytes")));
    }
    Ok(())
}

/// Whether a request may name this host: an address, `localhost`, or a name that the operator allows.
fn is_known(host: &str, names: &[String]) -> bool {
    let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
    is_address(host) || names.iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// Whether the host is an IP address or `localhost`, with or without a port. DNS rebinding cannot forge these.
fn is_address(host: &str) -> bool {
    let (is_named, port) = match host.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((name, port)) => (name.parse::<Ipv6Addr>().is_ok(), port),
        None => {
            let (name, port) = host.split_at(host.find(':').unwrap_or(host.len()));
            (name.eq_ignore_ascii_case("localhost") || name.parse::<Ipv4Addr>().is_ok(), port)
        }
    };
    is_named && (port.is_empty() || port.strip_prefix(':').is_some_and(|port| port.parse::<u16>().is_ok()))
}
