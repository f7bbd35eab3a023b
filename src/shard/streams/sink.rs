//! Writes, flushes and confirms the drafts of one stream. Its jobs run at the same time, and count in their order.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::rc::Rc;

use futures_util::{Stream, TryStreamExt};

use super::message::Answer;
use super::stream_draft::StreamDraft;
use crate::base::digest::VerifiedChunks;
use crate::base::ids::LogIndex;
use crate::base::limits::IO_ALIGNMENT;
use crate::shard::types::change::ChangeError;
use crate::uring::{Buffer, Core, Permit, Semaphore};

/// Jobs of one stream at a time. The contents of a batch then share their flushes.
const JOBS_MAX: usize = 32;

/// Drafts of one stream on this node. They are not removed before the sink is dropped or has failed.
#[derive(Default)]
pub(super) struct Sink(RefCell<Vec<Rc<Filling>>>);

/// Draft with its writes in progress.
pub(super) struct Filling {
    draft: Rc<StreamDraft>,
    writes: Semaphore,
    has_gap: Cell<bool>,
}

/// Work for one step.
pub(super) enum Job {
    Write {
        to: Rc<Filling>,
        offset: u64,
        piece: Buffer,
        _in_progress: Permit,
    },
    Finish(Rc<Filling>, VerifiedChunks),
    /// The step needs no I/O.
    Ready(Done),
}

/// Effect of a job, once all earlier ones have had theirs.
pub(super) enum Done {
    Nothing,
    Fits,
    Written(usize),
    Confirm(LogIndex),
    Release(LogIndex),
}

impl Sink {
    /// Begins the next content.
    pub(super) fn begin(&self, draft: Rc<StreamDraft>) -> Job {
        self.0.borrow_mut().push(Rc::new(Filling {
            draft,
            writes: Semaphore::new(0),
            has_gap: Cell::default(),
        }));
        Job::Ready(Done::Nothing)
    }

    /// Returns the job that writes a padded piece of the last content.
    pub(super) fn write(&self, offset: u64, piece: Buffer) -> Job {
        let to = self.last();
        Job::Write { _in_progress: to.writes.take(), to, offset, piece }
    }

    /// Returns the job that makes the last content durable.
    pub(super) fn finish(&self, chunks: VerifiedChunks) -> Job {
        Job::Finish(self.last(), chunks)
    }

    /// Performs jobs until they end, or one fails.
    pub(super) async fn run(
        &self,
        jobs: impl Stream<Item = Result<Job, ChangeError>>,
        answer: impl AsyncFn(Answer),
    ) -> Result<(), ChangeError> {
        let mut results = pin!(jobs.map_ok(Job::perform).try_buffered(JOBS_MAX));
        let mut written = 0;
        while let Some(done) = results.try_next().await? {
            match done {
                Done::Nothing => {}
                Done::Fits => answer(Answer::Fits).await,
                Done::Written(bytes) => {
                    written += bytes as u64;
                    answer(Answer::Written(written)).await;
                }
                Done::Confirm(since) => {
                    for draft in self.drafts() {
                        if !draft.confirm(since).await? {
                            return Err(ChangeError::Disk {
                                why: "the draft of the put is damaged".to_owned(),
                            });
                        }
                    }
                    answer(Answer::Confirmed(since)).await;
                }
                Done::Release(index) => {
                    for draft in self.drafts() {
                        draft.release(index).await?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Lets the drafts go, so that their room is free before the stream ends on the other holders.
    pub(super) fn give_up(&self) {
        self.0.take();
    }

    pub(super) fn draft(&self, content: usize) -> Option<Rc<StreamDraft>> {
        self.0.borrow().get(content).map(|one| Rc::clone(&one.draft))
    }

    pub(super) fn count(&self) -> usize {
        self.0.borrow().len()
    }

    fn drafts(&self) -> impl Iterator<Item = Rc<StreamDraft>> {
        (0..).map_while(|content| self.draft(content))
    }

    fn last(&self) -> Rc<Filling> {
        Rc::clone(self.0.borrow().last().expect("a content has begun"))
    }
}

impl Job {
    async fn perform(self) -> Result<Done, ChangeError> {
        match self {
            Self::Write { to, offset, piece, _in_progress } => {
                let bytes = piece.filled().len();
                let written = to.draft.write(offset, piece).await;
                written.inspect_err(|_| to.has_gap.set(true))?;
                Ok(Done::Written(bytes))
            }
            Self::Finish(of, chunks) => {
                of.writes.until(|| (of.writes.taken() == 0).then_some(())).await;
                // The failed write comes first in the order, and reports the error. An empty object needs no draft.
                if !of.has_gap.get() && !chunks.is_empty() {
                    of.draft.finish(chunks).await?;
                }
                Ok(Done::Nothing)
            }
            Self::Ready(done) => Ok(done),
        }
    }
}

/// Zeroes the rest of a piece's last block, so that nothing of the buffer's earlier use reaches the disk.
pub(super) fn pad(piece: &mut Buffer) {
    let bytes = piece.filled().len();
    piece.memory_mut()[bytes..bytes.next_multiple_of(IO_ALIGNMENT)].fill(0);
}

/// Returns a padded piece with two runs of bytes, in a registered buffer if one is spare.
pub(super) fn piece_of(first: &[u8], second: &[u8]) -> Buffer {
    let mut piece = Core::current().slab().spare_or_scratch(first.len() + second.len());
    piece.append(first);
    piece.append(second);
    pad(&mut piece);
    piece
}
