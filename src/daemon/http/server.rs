//! HTTP/1.1 server of the admin endpoint.
//!
//! Each connection has one request and a thread of its own. Every resource that a client can use has a limit: bytes,
//! threads and time. Chunked bodies are refused.
//!
//! Two rules protect the endpoint from requests that a web page sends through a browser:
//! - A script on a page sends an `Origin` header. Such requests are refused.
//! - A page may bind its own host name to this address (DNS rebinding). `Host` then has a foreign name. The server
//!   accepts only IP addresses, `localhost` and the names that the operator allows.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, Builder, JoinHandle};
use std::time::{Duration, Instant, SystemTime};

use rustls::ServerConfig;

use super::connection_table::{Permit, Phase, Table};
use super::document::{Answer, Refusal};
use super::stream::Stream;
use crate::store::blocking::cached::CachedPart;

/// Maximum number of connections that are served, each by a thread.
const CONNECTIONS_MAX: usize = 64;
/// Maximum number of further connections that get a thread only to be refused. With TLS, a refusal needs a handshake.
const REFUSED_MAX: usize = 8;
const HEAD_BYTES_MAX: usize = 16 << 10;
const HEADERS_MAX: usize = 64;
/// Largest body of a request. A batch of changes is smaller, even if all its paths have the maximum length.
const BODY_BYTES_MAX: usize = 4 << 20;
/// Content security policy of the status page.
const PAGE_POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; \
                           connect-src 'self'; frame-ancestors 'none'; base-uri 'none'; form-action 'none'";
/// Time from the start of a connection to the end of its request's head. The bytes of a body earn more time.
const REQUEST_TIME: Duration = Duration::from_secs(5);
/// Lowest average rate of a request's body and of an answer.
const BYTES_PER_SECOND_MIN: u64 = 4 << 10;
/// Most time that a client can have in hand, and so the longest pause within a body or an answer.
const STALL_TIME: Duration = Duration::from_secs(60);
/// Bytes of an answer after which its deadline moves.
const PART_BYTES: usize = 64 << 10;
/// Time for which further bytes of a client are read and dropped. If the socket were closed earlier, the client
/// would lose the answer.
const LINGER_TIME: Duration = Duration::from_secs(1);
/// Pause after a failed `accept`. The likely reason is a lack of file descriptors.
const PAUSE: Duration = Duration::from_millis(10);

/// Function that answers a request, or puts a refusal into words.
pub trait Serve: Fn(Result<&mut Request<'_>, Refusal>) -> Answer + Send + Sync + 'static {}
impl<F: Fn(Result<&mut Request<'_>, Refusal>) -> Answer + Send + Sync + 'static> Serve for F {}

/// Function that returns the TLS settings for the next connection.
pub trait Tls: Fn() -> Option<Arc<ServerConfig>> + Send + Sync + 'static {}
impl<F: Fn() -> Option<Arc<ServerConfig>> + Send + Sync + 'static> Tls for F {}

/// Running server. Dropping it closes the connections that still send their request, and waits for those that are being
/// answered.
pub struct Server {
    address: SocketAddr,
    /// Second handle of the listener. Shutting it down wakes `accept`.
    listening: TcpStream,
    stopping: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Server {
    /// Starts a server that answers until it is dropped.
    ///
    /// A request must name the host as an IP address, as `localhost`, or by one of `names`.
    ///
    /// Each connection uses the TLS settings that `tls` returns, if there are any.
    pub fn start(
        address: SocketAddr,
        names: Vec<String>,
        tls: impl Tls,
        serve: impl Serve,
    ) -> io::Result<Self> {
        let listener = TcpListener::bind(address)?;
        let address = listener.local_addr()?;
        let listening = TcpStream::from(OwnedFd::from(listener.try_clone()?));
        let stopping = Arc::new(AtomicBool::new(false));
        let told = Arc::clone(&stopping);
        let body = move || accept_all(&listener, &told, &names, &tls, &serve);
        let thread = Some(Builder::new().name("ringway-admin".to_owned()).spawn(body)?);
        Ok(Self { address, listening, stopping, thread })
    }

    /// Returns the address that the server listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stopping.store(true, Ordering::Relaxed);
        if let Err(error) = self.listening.shutdown(Shutdown::Both) {
            tracing::debug!(%error, "the admin endpoint cannot be shut down");
        }
        let _ended = self.thread.take().map(JoinHandle::join);
    }
}

fn accept_all(
    listener: &TcpListener,
    stopping: &AtomicBool,
    names: &[String],
    tls: &impl Tls,
    serve: &impl Serve,
) {
    let table = Table::new(CONNECTIONS_MAX);
    let refused = Table::new(REFUSED_MAX);
    thread::scope(|scope| {
        while !stopping.load(Ordering::Relaxed) {
            let stream = match listener.accept() {
                Ok((stream, _)) => Arc::new(stream),
                Err(error) => {
                    tracing::debug!(%error, "no connection could be taken");
                    thread::sleep(PAUSE);
                    continue;
                }
            };
            let deadline = Instant::now() + REQUEST_TIME;
            let busy = || serve(Err((503, "too many are being answered".to_owned())));
            let thread = Builder::new().name("ringway-asker".to_owned());
            let started = match (table.admit(&stream), tls()) {
                (Some(permit), tls) => {
                    thread.spawn_scoped(scope, move || converse(&permit, tls, deadline, names, serve))
                }
                (None, Some(tls)) => {
                    let Some(permit) = refused.admit(&stream) else { continue };
                    thread.spawn_scoped(scope, move || turn_away_with_tls(&permit, tls, deadline, &busy()))
                }
                (None, None) => {
                    turn_away(&stream, busy());
                    continue;
                }
            };
            if let Err(error) = started {
                tracing::debug!(%error, "a connection gets no thread");
            }
        }
        refused.stop();
        table.stop();
    });
}

/// Refuses a connection after its handshake. The permit stays in its first phase, so a later connection may take it.
fn turn_away_with_tls(permit: &Permit<'_>, tls: Arc<ServerConfig>, deadline: Instant, answer: &Answer) {
    let (stream, _plain_clients_are_refused_alike) = Stream::begin(&permit.stream, Some(tls), deadline);
    match stream.send(&response(answer), deadline).and_then(|()| stream.end(deadline)) {
        Ok(()) => linger(&stream),
        Err(error) => tracing::debug!(%error, "an asker is turned away"),
    }
}

/// Reads and drops what the client still sends, such as a refused body or a second request (RFC 9112, section 9.6).
fn linger(stream: &Stream<'_>) {
    let until = Instant::now() + LINGER_TIME;
    let mut sink = Vec::new();
    while stream.receive(&mut sink, until, "").is_ok_and(|count| count > 0) {
        sink.clear();
    }
}

/// Refuses a plain connection without a thread. Bytes that the socket does not take at once are dropped.
fn turn_away(mut stream: &TcpStream, answer: Answer) {
    let told = stream.set_nonblocking(true).and_then(|()| stream.write(&response(&answer)).map(drop));
    let done = told.and_then(|()| stream.shutdown(Shutdown::Write));
    // Reads the received part of the request, because closing a socket with unread data would discard the answer.
    if let Err(error) = done.and_then(|()| stream.read(&mut [0; HEAD_BYTES_MAX]).map(drop)) {
        tracing::debug!(%error, "an asker is turned away");
    }
}

/// Serves one connection until it ends.
fn converse(
    permit: &Permit<'_>,
    tls: Option<Arc<ServerConfig>>,
    deadline: Instant,
    names: &[String],
    serve: &impl Serve,
) {
    let mut received = Vec::new();
    let (stream, begun) = Stream::begin(&permit.stream, tls, deadline);
    let answer = match begun.and_then(|()| read_head(permit, &stream, &mut received, deadline, names)) {
        Ok(Some(mut request)) => {
            if request.is_whole && !permit.enter(Phase::Answering) {
                return;
            }
            serve(Ok(&mut request))
        }
        Ok(None) => return,
        // An answer would wait for the handshake, in a phase in which no other connection can take the permit.
        Err(_) if stream.is_handshaking() => return,
        Err(refusal) => serve(Err(refusal)),
    };
    if !permit.enter(Phase::Sending(Instant::now())) {
        return;
    }
    let answer = match stream.is_encrypted() {
        true => answer.in_memory().unwrap_or_else(|error| Answer::refusal((503, error.to_string()))),
        false => answer,
    };
    match send(&stream, &answer, received.trim_ascii_start().starts_with(b"HEAD ")) {
        Ok(()) if permit.enter(Phase::Reading) => linger(&stream),
        Ok(()) => {}
        Err(error) => tracing::debug!(%error, "an asker has gone away, or reads too slowly"),
    }
}

/// Sends an answer or its head, and ends this direction of the connection.
fn send(stream: &Stream<'_>, answer: &Answer, is_head_only: bool) -> io::Result<()> {
    let mut start = response(answer);
    let mut content = &answer.bytes[..];
    let mut parts = &answer.parts[..];
    if is_head_only {
        start.truncate(start.len() - answer.text.len());
        (content, parts) = (&[], &[]);
    }
    // Only the first part of the content is copied, so that the head needs no packet of its own.
    let (first, rest) = content.split_at(content.len().min(PART_BYTES.saturating_sub(start.len())));
    start.extend_from_slice(first);
    let mut until = Instant::now() + STALL_TIME;
    for bytes in start.chunks(PART_BYTES).chain(rest.chunks(PART_BYTES)) {
        stream.send(bytes, until)?;
        until = extended(until, bytes.len());
    }
    for part in parts {
        let mut sent = 0;
        while sent < part.bytes() {
            let count = stream.send_cached(part, sent, until)?;
            (sent, until) = (sent + count, extended(until, count));
        }
    }
    stream.end(until)
}

/// Returns a deadline with the time added that these transferred bytes have earned.
fn extended(deadline: Instant, bytes: usize) -> Instant {
    let earned = Duration::from_micros(bytes as u64 * 1_000_000 / BYTES_PER_SECOND_MIN);
    (deadline + earned).min(Instant::now() + STALL_TIME)
}

/// Request whose head was received.
pub struct Request<'a> {
    head: Head,
    /// Received part of the body.
    body: Vec<u8>,
    is_whole: bool,
    permit: &'a Permit<'a>,
    stream: &'a Stream<'a>,
    deadline: Instant,
}

impl Request<'_> {
    /// Returns the method: `GET`, `POST` or another. `HEAD` is answered like `GET`, but without the text.
    pub fn method(&self) -> &str {
        if self.head.method == "HEAD" { "GET" } else { &self.head.method }
    }

    /// Returns path and query.
    pub fn target(&self) -> &str {
        &self.head.target
    }

    /// Returns whether the connection is encrypted, or comes from this host's loopback.
    pub fn is_private(&self) -> bool {
        self.stream.is_encrypted() || self.stream.is_of_loopback()
    }

    /// Returns the header `Authorization`.
    pub(crate) fn authorization(&self) -> Option<&str> {
        self.head.authorization.as_deref()
    }

    /// Reads the body. The time limit of the request began with the connection.
    pub fn body(&mut self) -> Result<String, Refusal> {
        if self.head.is_asking_to_go_on && self.body.len() < self.head.length {
            self.stream
                .send(b"HTTP/1.1 100 Continue\r\n\r\n", self.deadline)
                .map_err(|error| (400, error.to_string()))?;
        }
        while self.body.len() < self.head.length {
            match self.stream.receive(&mut self.body, self.deadline, &late())? {
                0 => return Err((400, "the body is shorter than its length".to_owned())),
                count => self.deadline = extended(self.deadline, count),
            }
        }
        if !self.permit.enter(Phase::Answering) {
            return Err((503, "the connection was ended for another".to_owned()));
        }
        self.body.truncate(self.head.length);
        String::from_utf8(std::mem::take(&mut self.body)).map_err(|error| (400, error.to_string()))
    }
}

/// Reads the head of a request. Returns `None` if the client closed the connection without sending anything.
fn read_head<'a>(
    permit: &'a Permit<'a>,
    stream: &'a Stream<'a>,
    bytes: &mut Vec<u8>,
    deadline: Instant,
    names: &[String],
) -> Result<Option<Request<'a>>, Refusal> {
    loop {
        if stream.receive(bytes, deadline, &late())? == 0 {
            let broken = (400, "the request ends within its head".to_owned());
            return if bytes.is_empty() { Ok(None) } else { Err(broken) };
        }
        if let Some((head, count)) = parse(bytes, names)? {
            let body = bytes.split_off(count);
            let is_whole = head.length <= body.len() || head.method != "POST";
            return Ok(Some(Request { head, body, is_whole, permit, stream, deadline }));
        }
    }
}

/// Returns the reason for ending a request that takes too long.
fn late() -> String {
    format!(
        "a request has {} seconds, and one more for every {BYTES_PER_SECOND_MIN} bytes of its body",
        REQUEST_TIME.as_secs()
    )
}

/// Fields of a request's head that the server uses.
#[derive(Debug)]
struct Head {
    method: String,
    target: String,
    authorization: Option<String>,
    /// Length of the body in bytes.
    length: usize,
    /// Whether the client waits for `100 Continue` before it sends the body.
    is_asking_to_go_on: bool,
}

/// Parses a head. Returns the head and its length, or `None` if the head is incomplete.
fn parse(bytes: &[u8], names: &[String]) -> Result<Option<(Head, usize)>, Refusal> {
    let refused = |code, why: &str| Err((code, why.to_owned()));
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut parsed = httparse::Request::new(&mut headers);
    let count = match parsed.parse(bytes) {
        Ok(httparse::Status::Complete(count)) if count <= HEAD_BYTES_MAX => count,
        Ok(httparse::Status::Partial) if bytes.len() <= HEAD_BYTES_MAX => return Ok(None),
        Ok(_) => return Err((431, format!("a head has at most {HEAD_BYTES_MAX} bytes"))),
        Err(httparse::Error::TooManyHeaders) => {
            return Err((431, format!("a head has at most {HEADERS_MAX} headers")));
        }
        Err(error) => return Err((400, error.to_string())),
    };
    let all = |name: &'static str| {
        let named = parsed.headers.iter().filter(move |header| header.name.eq_ignore_ascii_case(name));
        named.map(|header| String::from_utf8_lossy(header.value).trim().to_owned()).collect::<Vec<_>>()
    };
    let method = parsed.method.unwrap_or_default().to_owned();
    let (authority, target) = split_target(parsed.path.unwrap_or_default());
    let hosts = all("Host");
    match hosts.as_slice() {
        [_] => {}
        [] if parsed.version == Some(0) => {}
        _ => return refused(400, "a request names one host"),
    }
    // A host in the target takes precedence over the header.
    if !authority.or(hosts.first().map(String::as_str)).is_none_or(|host| is_known(host, names)) {
        let why = "use the IP address, localhost, or a name listed in `admin_names`";
        return refused(403, why);
    }
    if !all("Origin").is_empty() {
        return refused(403, "this endpoint does not answer to pages");
    }
    if !all("Transfer-Encoding").is_empty() {
        return refused(501, "a body comes in one piece, with its length");
    }
    let length = match all("Content-Length").as_slice() {
        [] if method == "POST" => return refused(411, "a body needs its length"),
        [] => 0,
        [length] if !length.is_empty() && length.bytes().all(|byte| byte.is_ascii_digit()) => {
            // A number that does not fit is too large in any case.
            length.parse().unwrap_or(usize::MAX)
        }
        _ => return refused(400, "Content-Length must be one number"),
    };
    if length > BODY_BYTES_MAX {
        return Err((413, format!("a body has at most {BODY_BYTES_MAX} bytes")));
    }
    let head = Head {
        method,
        target,
        authorization: all("Authorization").into_iter().next(),
        length,
        // HTTP/1.0 has no interim answers.
        is_asking_to_go_on: parsed.version != Some(0)
            && all("Expect").iter().any(|what| what.eq_ignore_ascii_case("100-continue")),
    };
    Ok(Some((head, count)))
}

/// Splits the host off a target such as `http://10.0.0.1:7500/livez`, which proxies send.
fn split_target(target: &str) -> (Option<&str>, String) {
    let is_http = |scheme: &str| scheme.eq_ignore_ascii_case("http") || scheme.eq_ignore_ascii_case("https");
    let Some((_, rest)) = target.split_once("://").filter(|(scheme, _)| is_http(scheme)) else {
        return (None, target.to_owned());
    };
    let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
    (Some(authority), format!("/{}", path.strip_prefix('/').unwrap_or(path)))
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

/// Returns the head and the text of an answer. Its bytes follow these; a refusal has none.
fn response(Answer { code, content_type, text, bytes, parts, allow }: &Answer) -> Vec<u8> {
    let reason = match code {
        200 => "OK",
        400 => "Bad Request",
        401 => "Unauthorized",
        403 => "Forbidden",
        404 => "Not Found",
        405 => "Method Not Allowed",
        408 => "Request Timeout",
        409 => "Conflict",
        411 => "Length Required",
        413 => "Content Too Large",
        423 => "Locked",
        424 => "Failed Dependency",
        431 => "Request Header Fields Too Large",
        501 => "Not Implemented",
        503 => "Service Unavailable",
        _ => "Other",
    };
    let more = match (code, allow) {
        (401, _) => "WWW-Authenticate: Bearer\r\n".to_owned(),
        (503, _) => "Retry-After: 1\r\n".to_owned(),
        // The page contains all its scripts and styles, and no other page may embed it in a frame.
        _ if content_type.starts_with("text/html") => format!("Content-Security-Policy: {PAGE_POLICY}\r\n"),
        (_, Some(methods)) => format!("Allow: {methods}\r\n"),
        _ => String::new(),
    };
    let length = text.len() + bytes.len() + parts.iter().map(CachedPart::bytes).sum::<usize>();
    // The library panics at a time before 1970.
    let date = httpdate::fmt_http_date(SystemTime::now().max(SystemTime::UNIX_EPOCH));
    let head = format!(
        "HTTP/1.1 {code} {reason}\r\nContent-Type: {content_type}\r\nContent-Length: {length}\r\n\
         Date: {date}\r\n{more}Connection: close\r\n\r\n{text}"
    );
    head.into_bytes()
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;
