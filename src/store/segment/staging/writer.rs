//! Writes several verified chunks of one segment at a time, while the next one is received and hashed.
//!
//! A lane is a task that writes one chunk after the other, so that no chunk takes memory of its own. Chunks that were
//! handed over are written to their end, even if their owner is dropped. So nothing writes to a file that has landed,
//! and no task keeps a permit of the scheduler without making progress.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt;
use std::rc::Rc;

use crate::uring::{Core, Notify, Priority};

use crate::store::segment::staging::error::WriteError;
use crate::store::segment::staging::handle::{StagingHandle, VerifiedChunk, WithBuffer};
use crate::store::segment::staging::staging_file::Staging;

/// Destination of verified chunks: a staging file that its owner or another core of the node writes to.
pub trait ChunkSink: fmt::Debug + 'static {
    /// Returns whether the chunk has to be written. This is false if the chunk is written already.
    ///
    /// # Errors
    /// The chunk cannot be written, or is being written.
    fn accept(&self, chunk: &VerifiedChunk) -> Result<bool, WriteError>;

    /// Writes a chunk that was accepted.
    fn put(self: Rc<Self>, chunk: VerifiedChunk) -> impl Future<Output = WithBuffer<WriteError>>;
}

/// Writes chunks of one segment.
pub struct ChunkWriter<S: ChunkSink>(Rc<Lanes<S>>);

struct Lanes<S> {
    sink: Rc<S>,
    depth: usize,
    state: RefCell<State>,
    /// Notified when there is a chunk to write, or when there will be none any more.
    work: Notify,
    /// Notified when a write has ended.
    ended: Notify,
}

#[derive(Debug, Default)]
struct State {
    handed_over: VecDeque<VerifiedChunk>,
    lanes: usize,
    /// Number of chunks that were handed over and are not written yet.
    unwritten: usize,
    failed: Option<WriteError>,
    is_over: bool,
}

impl StagingHandle {
    /// Returns a writer of at most `depth` chunks at a time.
    #[must_use]
    pub fn writer(&self, depth: usize) -> ChunkWriter<Staging> {
        ChunkWriter::new(Rc::clone(&self.0), depth)
    }
}

impl<S: ChunkSink> ChunkWriter<S> {
    /// Returns a writer of at most `depth` chunks at a time.
    #[must_use]
    pub fn new(sink: Rc<S>, depth: usize) -> Self {
        let state = State { handed_over: VecDeque::with_capacity(depth), ..State::default() };
        Self(Rc::new(Lanes {
            sink,
            depth,
            state: RefCell::new(state),
            work: Notify::default(),
            ended: Notify::default(),
        }))
    }

    /// Hands a chunk over to be written, once fewer than `depth` chunks are unwritten. A chunk that is written already
    /// is not written again.
    ///
    /// # Errors
    /// The errors of [`StagingHandle::write`], for this chunk or an earlier one.
    pub async fn write(&mut self, chunk: VerifiedChunk) -> Result<(), WriteError> {
        let Self(lanes) = self;
        lanes.ended.until(|| lanes.has_room()).await?;
        if !lanes.sink.accept(&chunk)? {
            return Ok(());
        }
        let mut state = lanes.state.borrow_mut();
        state.handed_over.push_back(chunk);
        state.unwritten += 1;
        if state.lanes < state.unwritten {
            state.lanes += 1;
            drop(Core::current().spawn(Priority::Bulk, Rc::clone(lanes).lane()));
        }
        drop(state);
        lanes.work.notify();
        Ok(())
    }

    /// Waits for the first write that fails. The wait never ends if no write fails.
    pub async fn failure(&self) -> WriteError {
        self.0.ended.until(|| self.0.state.borrow().failed.clone()).await
    }

    /// Waits until no write is in progress any more, even after a failure.
    ///
    /// # Errors
    /// The error of the first write that failed, as of [`StagingHandle::write`].
    pub async fn finish(self) -> Result<(), WriteError> {
        self.0.ended.until(|| (self.0.state.borrow().unwritten == 0).then_some(())).await;
        self.0.state.borrow().failed.clone().map_or(Ok(()), Err)
    }
}

impl ChunkSink for Staging {
    fn accept(&self, chunk: &VerifiedChunk) -> Result<bool, WriteError> {
        self.mark(chunk)
    }

    fn put(self: Rc<Self>, chunk: VerifiedChunk) -> impl Future<Output = WithBuffer<WriteError>> {
        Self::put(self, chunk.index(), chunk.into_buffer())
    }
}

impl<S: ChunkSink> Drop for ChunkWriter<S> {
    fn drop(&mut self) {
        self.0.state.borrow_mut().is_over = true;
        self.0.work.notify();
    }
}

impl<S: ChunkSink> Lanes<S> {
    /// Returns `Ok` if one more chunk may be handed over, the error if a write has failed, and else `None`.
    fn has_room(&self) -> Option<Result<(), WriteError>> {
        let state = self.state.borrow();
        match &state.failed {
            Some(error) => Some(Err(error.clone())),
            None => (state.unwritten < self.depth).then_some(Ok(())),
        }
    }

    async fn lane(self: Rc<Self>) {
        while let Some(chunk) = self.work.until(|| self.next()).await {
            let (written, _buffer) = Rc::clone(&self.sink).put(chunk).await;
            let mut state = self.state.borrow_mut();
            state.unwritten -= 1;
            if let Err(error) = written {
                state.failed.get_or_insert(error);
            }
            drop(state);
            self.ended.notify();
        }
    }

    /// Returns the next chunk, or `Some(None)` if there will be none any more. Returns `None` if the lane has to wait.
    fn next(&self) -> Option<Option<VerifiedChunk>> {
        let mut state = self.state.borrow_mut();
        match state.handed_over.pop_front() {
            None if state.is_over => Some(None),
            next => next.map(Some),
        }
    }
}

impl<S: ChunkSink> fmt::Debug for ChunkWriter<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.0.state.borrow();
        write!(f, "ChunkWriter({:?}, {} unwritten)", self.0.sink, state.unwritten)
    }
}
