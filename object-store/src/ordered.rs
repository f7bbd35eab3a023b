//! Uploads of `put_multipart`, whose parts go to the holders in the order of their calls.
//!
//! A caller may poll the futures of its parts in any order, and may leave any of them alone. So no future owns the
//! write in progress. Whichever one is polled drives the writes up to its own part.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker, ready};
use std::{fmt, mem};

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use object_store::path::Path;
use object_store::{MultipartUpload, PutPayload, PutResult, Result, UploadPart};
use ringway::{ChangeError, Content, PutStream};

use crate::errors::{of_change, refused};
use crate::write::Put;

/// Upload whose parts have the order of the calls.
pub struct OrderedUpload {
    put: Put,
    parts: Arc<Parts>,
    /// Number of parts so far.
    count: usize,
    /// Whether the completion has begun, or the upload was aborted.
    is_closed: bool,
}

/// State that an upload shares with the futures of its parts.
struct Parts {
    key: Path,
    queue: Mutex<Queue>,
    waiters: Arc<Waiters>,
}

struct Queue {
    writer: Writer,
    /// Parts whose writes have not begun. Their futures are pending, so the caller sets the limit.
    waiting: VecDeque<PutPayload>,
    /// Number of parts in the stream.
    written: usize,
}

enum Writer {
    Idle(PutStream),
    Writing(BoxFuture<'static, Result<PutStream, ChangeError>>),
    Failed(ChangeError),
    /// The upload was completed or aborted.
    Ended,
}

/// Wakers of the pending futures by their numbers. The write in progress wakes all of them.
#[derive(Default)]
struct Waiters(Mutex<BTreeMap<usize, Waker>>);

impl OrderedUpload {
    pub fn new(put: Put) -> Self {
        let writer = Writer::Idle(PutStream::new(&put.shard));
        let queue = Mutex::new(Queue { writer, waiting: VecDeque::new(), written: 0 });
        let parts = Arc::new(Parts { key: put.key.clone(), queue, waiters: Arc::default() });
        Self { put, parts, count: 0, is_closed: false }
    }
}

#[async_trait]
impl MultipartUpload for OrderedUpload {
    fn put_part(&mut self, payload: PutPayload) -> UploadPart {
        if self.is_closed {
            let error = refused(&self.put.key, "the upload takes no part after its completion or its abort");
            return Box::pin(async { Err(error) });
        }
        let parts = Arc::clone(&self.parts);
        parts.add(payload);
        let index = self.count;
        self.count += 1;
        Box::pin(poll_fn(move |context| parts.poll_written(index + 1, index, context)))
    }

    /// Writes the parts that are left, and commits the object. The call can be repeated after a failure of the commit.
    async fn complete(&mut self) -> Result<PutResult> {
        self.is_closed = true;
        poll_fn(|context| self.parts.poll_written(self.count, self.count, context)).await?;
        let done = self.put.commit(|| async { self.parts.content() }).await?;
        self.parts.end();
        Ok(done)
    }

    async fn abort(&mut self) -> Result<()> {
        self.is_closed = true;
        self.parts.end();
        Ok(())
    }
}

impl fmt::Debug for OrderedUpload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OrderedUpload").field("key", &self.put.key).finish_non_exhaustive()
    }
}

impl Parts {
    fn add(&self, payload: PutPayload) {
        let mut queue = lock(&self.queue);
        if !matches!(queue.writer, Writer::Failed(_)) {
            queue.waiting.push_back(payload);
        }
    }

    /// Drives the writes until the stream has `count` parts. `waiter` is the number of the calling future.
    fn poll_written(&self, count: usize, waiter: usize, context: &Context<'_>) -> Poll<Result<()>> {
        lock(&self.waiters.0).insert(waiter, context.waker().clone());
        let waker = Waker::from(Arc::clone(&self.waiters));
        let written = ready!(lock(&self.queue).poll_written(count, &mut Context::from_waker(&waker)));
        lock(&self.waiters.0).remove(&waiter);
        Poll::Ready(written.map_err(|error| of_change(&self.key, error)))
    }

    /// Drops the stream, which frees its drafts on all nodes. A pending future keeps nothing of it.
    fn end(&self) {
        let mut queue = lock(&self.queue);
        queue.writer = Writer::Ended;
        queue.waiting.clear();
        drop(queue);
        self.waiters.wake_by_ref();
    }

    fn content(&self) -> Result<Content, ChangeError> {
        match &lock(&self.queue).writer {
            Writer::Idle(stream) => Ok(stream.into()),
            Writer::Ended => Err(ended()),
            Writer::Writing(_) | Writer::Failed(_) => unreachable!("all parts are written"),
        }
    }
}

impl Queue {
    fn poll_written(&mut self, count: usize, context: &mut Context<'_>) -> Poll<Result<(), ChangeError>> {
        while self.written < count {
            match &mut self.writer {
                Writer::Idle(_) => self.begin_write(),
                Writer::Writing(write) => match ready!(write.as_mut().poll(context)) {
                    Ok(stream) => {
                        self.writer = Writer::Idle(stream);
                        self.written += 1;
                    }
                    Err(error) => {
                        self.writer = Writer::Failed(error);
                        self.waiting.clear();
                    }
                },
                Writer::Failed(error) => return Poll::Ready(Err(error.clone())),
                Writer::Ended => return Poll::Ready(Err(ended())),
            }
        }
        Poll::Ready(Ok(()))
    }

    fn begin_write(&mut self) {
        let Writer::Idle(mut stream) = mem::replace(&mut self.writer, Writer::Ended) else {
            unreachable!("one write runs at a time")
        };
        let payload = self.waiting.pop_front().expect("each part waits until its write begins");
        self.writer = Writer::Writing(Box::pin(async move {
            for piece in payload {
                stream.append_owned(piece).await?;
            }
            Ok(stream)
        }));
    }
}

impl Wake for Waiters {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let wakers = mem::take(&mut *lock(&self.0));
        wakers.into_values().for_each(Waker::wake);
    }
}

fn ended() -> ChangeError {
    ChangeError::Refused { ordinal: None, why: "the upload was completed or aborted".to_owned() }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
