//! One connection of the admin endpoint, from its TLS handshake to the end of its one answer.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::future::{Either, select};
use http_body_util::Full;
use hyper::Response;
use hyper::body::{Bytes, Incoming};
use hyper::header::{
    ALLOW, CONTENT_LENGTH, CONTENT_SECURITY_POLICY, CONTENT_TYPE, DATE, RETRY_AFTER, WWW_AUTHENTICATE,
};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsAcceptor;

use super::connection_table::{Permit, Phase};
use super::document::Answer;
use super::refusal::Refusal;
use super::request::{REQUEST_TIME, Request, STALL_TIME, time_for};

pub(super) const HEAD_BYTES_MAX: usize = 16 << 10;
pub(super) const HEADERS_MAX: usize = 64;
/// First byte of a client that speaks TLS.
const TLS_FIRST_BYTE: u8 = 22;
/// Time for which further bytes of a client are read and dropped. If the socket were closed earlier, the client
/// would lose the answer (RFC 9112, section 9.6).
const LINGER_TIME: Duration = Duration::from_secs(1);
/// Content security policy of the status page. It contains all its scripts and styles, and no page may frame it.
const PAGE_POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; \
                           connect-src 'self'; frame-ancestors 'none'; base-uri 'none'; form-action 'none'";

/// Function that answers requests, with the host names under which it does so.
pub(super) struct Handler {
    pub(super) names: Vec<String>,
    pub(super) serve: Box<dyn Fn(&mut Request) -> Answer + Send + Sync>,
}

/// Accepted connection.
pub(super) struct Connection {
    /// Handler, or the refusal that each request gets.
    handler: Result<Arc<Handler>, Refusal>,
    is_private: bool,
    permit: Arc<Permit>,
}

impl Connection {
    /// Returns a connection. Without a handler, it tells its client that the server is busy.
    pub(super) fn new(peer: SocketAddr, handler: Option<Arc<Handler>>, permit: Arc<Permit>) -> Self {
        let handler = handler.ok_or_else(|| Refusal::new(503, "too many are being answered"));
        Self { handler, is_private: peer.ip().to_canonical().is_loopback(), permit }
    }

    /// Serves the connection until it ends, or loses its permit.
    pub(super) async fn run(self, socket: TcpStream, tls: Option<Arc<ServerConfig>>) {
        let permit = Arc::clone(&self.permit);
        let lost = pin!(permit.until_lost(permit.accepted() + REQUEST_TIME));
        match select(lost, Box::pin(self.open(socket, tls))).await {
            Either::Left(_) => tracing::debug!("a client was too slow, and its connection is closed"),
            Either::Right((Err(error), _)) => tracing::debug!(%error, "a client has gone away"),
            Either::Right((Ok(()), _)) => {}
        }
    }

    async fn open(mut self, socket: TcpStream, tls: Option<Arc<ServerConfig>>) -> io::Result<()> {
        socket.set_nodelay(true)?;
        // The kernel ends a connection whose client takes no byte for this time.
        rustix::net::sockopt::set_tcp_user_timeout(&socket, STALL_TIME.as_millis() as u32)?;
        let Some(tls) = tls else { return self.serve(socket).await };
        let mut first = [0];
        if socket.peek(&mut first).await? == 1 && first != [TLS_FIRST_BYTE] {
            self.handler = Err(Refusal::new(400, "this address speaks TLS: use https"));
            return self.serve(socket).await;
        }
        self.is_private = true;
        self.serve(TlsAcceptor::from(tls).accept(socket).await?).await
    }

    async fn serve(self, mut stream: impl AsyncRead + AsyncWrite + Unpin + Send) -> io::Result<()> {
        let mut http = http1::Builder::new();
        http.keep_alive(false).half_close(true).title_case_headers(true).auto_date_header(false);
        http.max_header_size(HEAD_BYTES_MAX).max_headers(HEADERS_MAX).header_read_timeout(None);
        let answer = service_fn(|request| async {
            let response = response(self.answer(request).await.unwrap_or_else(Answer::refusal));
            let since = Instant::now();
            let deadline = since + STALL_TIME + time_for(response.body().len());
            self.permit.enter(Phase::Sending { since, deadline });
            Ok::<_, !>(response.map(Full::new))
        });
        let served = http.serve_connection(TokioIo::new(&mut stream), answer).await;
        self.permit.enter(Phase::Reading);
        let linger =
            async { stream.shutdown().await.and(tokio::io::copy(&mut stream, &mut tokio::io::sink()).await) };
        let _client_has_its_answer = timeout(LINGER_TIME, linger).await;
        served.map_err(io::Error::other)
    }

    async fn answer(&self, request: hyper::Request<Incoming>) -> Result<Answer, Refusal> {
        let handler = self.handler.clone()?;
        let mut request = Request::new(request, &handler.names, self.is_private, Arc::clone(&self.permit))?;
        if !self.permit.enter(if request.expects_body() { Phase::Reading } else { Phase::Answering }) {
            return Err(Refusal::new(503, "the connection was ended for another"));
        }
        let answered = spawn_blocking(move || (handler.serve)(&mut request));
        answered
            .await
            .map_err(|_| Refusal::new(500, "the handler has panicked; the node's log has the reason"))
    }
}

fn response(answer: Answer) -> Response<Bytes> {
    let Answer { code, content_type, text, bytes, allow } = answer;
    let body = if text.is_empty() { bytes } else { [text.into_bytes(), bytes].concat() };
    // httpdate panics at a time before 1970, and so would hyper's own header.
    let date = httpdate::fmt_http_date(SystemTime::now().max(SystemTime::UNIX_EPOCH));
    let head = Response::builder().status(code).header(CONTENT_TYPE, content_type);
    let head = head.header(CONTENT_LENGTH, body.len()).header(DATE, date);
    let head = match (code, allow) {
        (401, _) => head.header(WWW_AUTHENTICATE, "Bearer"),
        (503, _) => head.header(RETRY_AFTER, 1),
        _ if content_type.starts_with("text/html") => head.header(CONTENT_SECURITY_POLICY, PAGE_POLICY),
        (_, Some(methods)) => head.header(ALLOW, methods),
        _ => head,
    };
    head.body(body.into()).expect("codes and headers are the endpoint's own")
}
