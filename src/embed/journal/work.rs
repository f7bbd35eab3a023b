//! Calls that a journal repeats until they succeed. Their failures are a problem of the node meanwhile.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use crate::base::backoff::Backoff;
use crate::base::ids::Nanos;
use crate::base::problems::{Problem, ProblemKind, ProblemReporter};
use crate::embed::log::LogFiles;
use crate::handles::engine::Engine;
use crate::node::state::request::ask_core;
use crate::shard::types::error::{LocateError, ViewError};
use crate::shard::types::log::LogError;
use crate::shard::types::reply::{NoAnswer, Reply};
use crate::uring::sleep;

const BACKOFF: Backoff = Backoff::new(Nanos::MILLISECOND, Nanos::SECOND);

/// Call that goes on beside the records, for as long as the journal is polled.
pub(super) struct Work<T> {
    call: Option<Reply<Result<T, Failure>>>,
    /// Number of failures since the last progress.
    failures: u32,
    reporter: ProblemReporter,
}

/// Reason why a call has failed.
pub(super) enum Failure {
    /// Another attempt may succeed without the engine's help.
    Passing(String),
    Lasting(LogError),
}

impl<T: Send + 'static> Work<T> {
    pub(super) fn new(engine: &Engine) -> Self {
        Self { call: None, failures: 0, reporter: engine.problem_reporter() }
    }

    /// Begins a call unless one is under way. After a failure, it pauses first.
    pub(super) fn begin<F>(&mut self, engine: &Engine, call: impl FnOnce() -> F)
    where
        F: Future<Output = Result<T, Failure>> + Send + 'static,
    {
        if self.call.is_some() {
            return;
        }
        let pause = self.failures.checked_sub(1).map(|earlier| {
            ask_core(engine.first_core(), async move |_| {
                sleep(BACKOFF.nth_delay(earlier)).await;
                Ok::<(), NoAnswer>(())
            })
        });
        let call = call();
        self.call = Some(Reply::of(async move {
            if let Some(pause) = pause {
                // If the node has stopped, the call says so.
                let _either = pause.await;
            }
            Ok(call.await)
        }));
    }

    /// Returns the result of the call once. Without a call, nothing comes.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<T, Failure>> {
        let Some(call) = &mut self.call else { return Poll::Pending };
        let result = ready!(Pin::new(call).poll(context)).expect("the reply wraps the call's own result");
        self.call = None;
        Poll::Ready(result)
    }

    /// Returns the value of a call, or `None` if it is to be repeated. `aim` completes "the journal cannot".
    pub(super) fn end(
        &mut self,
        result: Result<T, Failure>,
        log: &LogFiles,
        aim: &str,
    ) -> Result<Option<T>, LogError> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(Failure::Passing(why)) => {
                self.fail(&why, log, aim);
                Ok(None)
            }
            Err(Failure::Lasting(error)) => {
                self.fail(&error.to_string(), log, aim);
                Err(error)
            }
        }
    }

    /// Reports a failure, and delays the next call.
    pub(super) fn fail(&mut self, why: &str, log: &LogFiles, aim: &str) {
        self.failures = self.failures.saturating_add(1);
        let remedy = "start the nodes that are down, and check the disk; the journal tries again";
        let problem =
            Problem::new(ProblemKind::JournalWaits, format!("the journal cannot {aim}: {why}"), remedy);
        self.reporter.set([problem.in_shard(log.shard.id()).at_path(&log.name)]);
    }

    /// Forgets the failures, because the journal has made progress.
    pub(super) fn clear(&mut self) {
        if std::mem::take(&mut self.failures) > 0 {
            self.reporter.clear();
        }
    }

    /// Forgets the failures unless the call is being repeated.
    pub(super) fn clear_if_idle(&mut self) {
        if self.call.is_none() {
            self.clear();
        }
    }

    /// Drops the call, which is no longer needed.
    pub(super) fn give_up(&mut self) {
        self.call = None;
        self.clear();
    }
}

impl Failure {
    /// Names the file that a passing failure concerns.
    pub(super) fn at(self, path: &str) -> Self {
        match self {
            Self::Passing(why) => Self::Passing(format!("{path:?}: {why}")),
            Self::Lasting(_) => self,
        }
    }
}

impl From<LogError> for Failure {
    fn from(error: LogError) -> Self {
        // A disk gets room again, and a lease returns.
        let passes = matches!(error, LogError::DiskFull | LogError::NotWriter { .. });
        if passes || error.is_retryable() { Self::Passing(error.to_string()) } else { Self::Lasting(error) }
    }
}

impl From<ViewError> for Failure {
    fn from(error: ViewError) -> Self {
        match error {
            ViewError::Elsewhere(holders) => LogError::Elsewhere(holders).into(),
            ViewError::Stopped => LogError::Stopped.into(),
            ViewError::NotReadable { .. } | ViewError::Ended | ViewError::NoLeader | ViewError::Busy => {
                Self::Passing(error.to_string())
            }
        }
    }
}

impl From<LocateError> for Failure {
    fn from(error: LocateError) -> Self {
        if let LocateError::Elsewhere(holders) = error {
            LogError::Elsewhere(holders).into()
        } else if error == LocateError::Stopped {
            LogError::Stopped.into()
        } else {
            Self::Passing(error.to_string())
        }
    }
}
