//! Linearizable reads of an engine's state: waits until the engine has applied all that was acknowledged.

use std::fmt;
use std::panic::RefUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::{BoxFuture, FutureExt, Shared};
use parking_lot::Mutex;

use crate::base::ids::{LogIndex, Nanos};
use crate::embed::log::{End, LogFiles};
use crate::shard::types::log::LogError;
use crate::shard::types::reply::{Replier, Reply, reply};
use crate::uring::timeout;

/// Handle by which any thread waits until its engine is current. It is cheap to clone.
#[derive(Clone)]
pub struct JournalReader(Arc<Inner>);

struct Inner {
    log: LogFiles,
    timeout: Nanos,
    /// Last question for the end of the log, with whether it was sent.
    question: Mutex<Option<(Question, Arc<AtomicBool>)>>,
    progress: Mutex<Progress>,
}

// Public handles are unwind safe, and parking_lot's locks are not by themselves.
impl RefUnwindSafe for Inner {}

type Question = Shared<BoxFuture<'static, Result<End, LogError>>>;

#[derive(Default)]
struct Progress {
    /// State that the engine has applied, with the generation of its shard. `None` before its first files.
    applied: Option<(End, LogIndex)>,
    waiting: Vec<(End, Replier<Result<(), LogError>>)>,
    is_closed: bool,
}

impl JournalReader {
    pub(super) fn new(log: LogFiles, timeout: Nanos) -> Self {
        Self(Arc::new(Inner { log, timeout, question: Mutex::default(), progress: Mutex::default() }))
    }

    /// Waits until the engine has applied every record and every commit that was acknowledged before the call, on any
    /// node. A read of the engine's state after that is linearizable. Calls at the same time share their messages.
    ///
    /// A step counts as applied when the engine calls [`Journal::next`](crate::Journal::next) again. So the task that
    /// takes the steps must not wait for this call. It works only while its reply is polled.
    ///
    /// # Errors
    /// [`LogError::TimedOut`] if this node reaches no majority, or if the engine does not take its steps.
    pub fn catch_up(&self) -> Reply<(), LogError> {
        let question = self.next_question();
        let inner = Arc::clone(&self.0);
        Reply::of(async move {
            let Some(applied) = inner.wait_for(question.await?) else { return Ok(()) };
            let time = inner.timeout;
            let limited = async move || timeout(time, applied).await.map_err(|_| LogError::TimedOut)?;
            inner.log.on_core(|_, _, _| limited()).await
        })
    }

    /// Notes the state that the engine has applied.
    pub(super) fn advance(&self, applied: End, generation: LogIndex) {
        let mut progress = self.0.progress.lock();
        progress.applied = Some((applied, generation));
        let reached = Vec::from_iter(progress.waiting.extract_if(.., |(due, _)| applied.includes(due)));
        drop(progress);
        reached.into_iter().for_each(|(_, replier)| replier.answer(Ok(())));
    }

    /// Notes that the engine gets no further step.
    pub(super) fn close(&self) {
        let mut progress = self.0.progress.lock();
        progress.is_closed = true;
        progress.waiting.drain(..).for_each(|(_, replier)| replier.answer(Err(closed())));
    }

    /// Returns a question that is sent after this call. One question is under way at a time.
    fn next_question(&self) -> Question {
        let mut last = self.0.question.lock();
        if let Some((question, _)) = last.as_ref().filter(|(_, is_sent)| !is_sent.load(Ordering::SeqCst)) {
            return question.clone();
        }
        let earlier = last.take().map(|(question, _)| question);
        let is_sent = Arc::new(AtomicBool::new(false));
        let sending = Arc::clone(&is_sent);
        let log = self.0.log.clone();
        let time = self.0.timeout;
        let question = async move {
            if let Some(earlier) = earlier {
                let _too_early = earlier.await;
            }
            sending.store(true, Ordering::SeqCst);
            log.end(time).await
        };
        last.insert((question.boxed().shared(), is_sent)).0.clone()
    }
}

impl Inner {
    /// Returns a reply that comes when the engine has applied a state, or `None` if it has.
    fn wait_for(&self, due: End) -> Option<Reply<(), LogError>> {
        let mut progress = self.progress.lock();
        // After a recovery, the engine may be ahead of the log, and lack its new records.
        let generation = self.log.shard.admin().generation();
        progress.is_closed |= progress.applied.is_some_and(|(_, own)| own != generation);
        if !progress.is_closed && progress.applied.is_some_and(|(applied, _)| applied.includes(&due)) {
            return None;
        }
        let (replier, applied) = reply();
        // Only a full list is swept, so that a call takes constant time.
        if progress.waiting.len() == progress.waiting.capacity() {
            progress.waiting.retain(|(_, replier)| !replier.is_abandoned());
        }
        match progress.is_closed {
            true => replier.answer(Err(closed())),
            false => progress.waiting.push((due, replier)),
        }
        Some(applied)
    }
}

impl fmt::Debug for JournalReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JournalReader({:?})", self.0.log.name)
    }
}

fn closed() -> LogError {
    LogError::Refused { why: "the journal of this reader has ended; open it again".to_owned() }
}
