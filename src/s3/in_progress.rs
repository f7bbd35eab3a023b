//! Requests whose answers are not sent yet. A drain and a stop wait for those that move.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use http_body_util::BodyExt;
use hyper::body::{Bytes, Frame, SizeHint};
use parking_lot::Mutex;

use super::answer::{Answer, Body};

/// Time after its last piece for which an answer counts as moving. A socket takes megabytes at once, which a slow
/// client needs many seconds for.
const MOVING: Duration = Duration::from_secs(20);

/// Requests of one endpoint.
#[derive(Default)]
pub(super) struct Requests(Arc<Mutex<Table>>);

/// Entry of one request, which ends when the value is dropped.
pub(super) struct InProgress {
    table: Arc<Mutex<Table>>,
    number: u64,
}

/// Requests in the order of their arrival. Each has the place of a connection, which limits their number.
#[derive(Default)]
struct Table {
    begun: u64,
    requests: BTreeMap<u64, Times>,
}

struct Times {
    began: Instant,
    /// Time of the answer's last piece. Before the answer, a request that stands still ends by its own time-outs.
    sent: Option<Instant>,
}

struct Followed {
    body: Body,
    request: InProgress,
}

impl Requests {
    pub(super) fn begin(&self) -> InProgress {
        let mut table = self.0.lock();
        table.begun += 1;
        let number = table.begun;
        table.requests.insert(number, Times { began: Instant::now(), sent: None });
        InProgress { table: Arc::clone(&self.0), number }
    }

    /// Returns the age of the oldest request that moves.
    pub(super) fn oldest_moving(&self) -> Option<Duration> {
        let moves = |times: &&Times| times.sent.is_none_or(|sent| sent.elapsed() < MOVING);
        self.0.lock().requests.values().find(moves).map(|times| times.began.elapsed())
    }
}

impl InProgress {
    /// Keeps the entry until the body of this answer is sent.
    pub(super) fn until_sent(self, answer: Answer) -> Answer {
        self.note_piece();
        answer.map(|body| Followed { body, request: self }.boxed_unsync())
    }

    fn note_piece(&self) {
        self.table.lock().requests.entry(self.number).and_modify(|times| times.sent = Some(Instant::now()));
    }
}

impl Drop for InProgress {
    fn drop(&mut self) {
        self.table.lock().requests.remove(&self.number);
    }
}

impl hyper::body::Body for Followed {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        if polled.is_ready() {
            self.request.note_piece();
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
