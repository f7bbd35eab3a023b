//! Spelling of the header `ETag`. Names of headers have no case, but some clients search for these very bytes.

use std::cell::Cell;
use std::future::pending;
use std::io;
use std::sync::LazyLock;

use futures_util::FutureExt;
use hyper::Request;
use hyper::body::Incoming;
use hyper::header::ETAG;
use hyper::http::Extensions;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;

use super::answer::Answer;

/// Extension from which hyper takes spellings. Its type is private, so hyper has to make it from a request.
static SPELLINGS: LazyLock<Extensions> = LazyLock::new(|| {
    let found = Cell::new(Extensions::new());
    let keep = service_fn(|request: Request<Incoming>| {
        found.set(request.into_parts().0.extensions);
        pending::<io::Result<Answer>>()
    });
    let sample = TokioIo::new(tokio::io::join(&b"GET / HTTP/1.1\r\nETag: a\r\n\r\n"[..], Vec::new()));
    let mut builder = http1::Builder::new();
    builder.preserve_header_case(true).header_read_timeout(None);
    let _unanswered = builder.serve_connection(sample, keep).now_or_never();
    found.take()
});

pub(super) fn spelled(mut answer: Answer) -> Answer {
    if answer.headers().contains_key(ETAG) {
        *answer.extensions_mut() = SPELLINGS.clone();
    }
    answer
}
