//! Freeze of an engine for one checkpoint, with its time limit. The API calls that limit the checkpoint's `lease`.
//!
//! The thread that makes the checkpoint holds the freeze, and another thread watches it. The watcher thaws the engine
//! when the time ends or the caller has stopped waiting, whatever the holder does meanwhile.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::active::{ActiveFiles, Frozen};
use super::make::Checkpointed;
use crate::base::job::Job;
use crate::base::log_target;
use crate::base::stats::CheckpointStats;
use crate::shard::types::checkpoint::CheckpointError;
use crate::shard::types::reply::Replier;

/// Freeze of one checkpoint, and the reply to its caller.
pub(super) struct Freeze {
    hooks: Arc<dyn ActiveFiles>,
    within: Duration,
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    phase: Phase,
    /// The checkpoint has failed: its time has ended, or its caller has stopped waiting.
    is_over: bool,
    replier: Option<Replier<Result<Checkpointed, CheckpointError>>>,
    stats: Option<Arc<CheckpointStats>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// `freeze` was not called yet.
    Before,
    /// `freeze` was called at this time, and has not returned.
    Freezing(Instant),
    /// `freeze` was called at this time and has returned. The engine has to be thawed.
    Frozen(Instant),
    /// A thread thaws the engine, or has done so.
    Thawed,
}

/// Failure of a checkpoint. The holder sends this error to the caller once it has cleaned up. `None` if the caller has
/// been answered.
#[derive(Debug)]
pub(super) struct Over(pub(super) Option<CheckpointError>);

impl Freeze {
    pub(super) fn new(
        hooks: Arc<dyn ActiveFiles>,
        within: Duration,
        replier: Replier<Result<Checkpointed, CheckpointError>>,
    ) -> Arc<Self> {
        let state = State { phase: Phase::Before, is_over: false, replier: Some(replier), stats: None };
        Arc::new(Self { hooks, within, state: Mutex::new(state), changed: Condvar::new() })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Freezes the engine. The time limit begins with this call.
    pub(super) fn begin(self: &Arc<Self>, stats: Arc<CheckpointStats>) -> Result<Frozen, Over> {
        let begun = Instant::now();
        {
            let mut state = self.lock();
            state.stats = Some(stats);
            if state.is_over {
                return Err(Over(Some(CheckpointError::Stopped)));
            }
            state.phase = Phase::Freezing(begun);
        }
        let watched = Arc::clone(self);
        if let Err(error) = Job::spawn("ringway-lease", move |_| watched.watch(begun)).map(Job::detach) {
            self.lock().phase = Phase::Thawed;
            return Err(Over(Some(freeze_error(format!("it cannot be watched: {error}")))));
        }
        let frozen = catch_unwind(AssertUnwindSafe(|| self.hooks.freeze()));
        let mut state = self.lock();
        match frozen {
            Ok(Ok(frozen)) if !state.is_over => {
                state.phase = Phase::Frozen(begun);
                Ok(frozen)
            }
            Ok(Ok(_)) => {
                let _was_answered = self.thaw_from(state, begun);
                Err(Over(None))
            }
            Ok(Err(why)) => {
                state.phase = Phase::Thawed;
                self.changed.notify_all();
                Err(Over(Some(freeze_error(why))))
            }
            Err(_) => {
                let thawed = self.thaw_from(state, begun);
                Err(Over(Some(thawed.err().unwrap_or_else(|| freeze_error("its hook panicked".to_owned())))))
            }
        }
    }

    /// Thaws the engine, unless another thread has. The captured files count only if this returns `Ok`. A copy ends in
    /// the middle once the caller has stopped waiting, and the watcher may not have woken up by then.
    pub(super) fn thaw(&self) -> Result<(), Over> {
        let state = self.lock();
        let Phase::Frozen(begun) = state.phase else { return Err(Over(None)) };
        let is_over = state.is_over;
        self.thaw_from(state, begun).map_err(|error| Over(Some(error)))?;
        if is_over { Err(Over(None)) } else { Ok(()) }
    }

    /// Returns whether the checkpoint has failed.
    pub(super) fn is_over(&self) -> bool {
        self.lock().is_over
    }

    /// Notes that the caller has stopped waiting. This has no effect once the engine is thawed.
    pub(super) fn abandon(&self) {
        let mut state = self.lock();
        if state.phase == Phase::Thawed {
            return;
        }
        state.is_over = true;
        self.changed.notify_all();
        let is_begun = state.phase != Phase::Before;
        drop(state);
        // Before the freeze, `freeze` itself returns this error when it is called.
        if is_begun {
            self.answer(Err(CheckpointError::Stopped));
        }
    }

    /// Answers the caller, unless that was done.
    pub(super) fn answer(&self, answer: Result<Checkpointed, CheckpointError>) {
        let mut state = self.lock();
        let replier = state.replier.take();
        let stats = state.stats.clone();
        drop(state);
        let Some(replier) = replier else { return };
        match (&answer, stats) {
            (Ok(_), Some(stats)) => stats.made(),
            (Err(error), Some(stats)) => {
                stats.failed(matches!(error, CheckpointError::LeaseExpired { .. }));
            }
            (_, None) => {}
        }
        replier.answer(answer);
    }

    /// Ends the freeze with the holder's thread. If the engine is still frozen or the caller has no answer, Ringway's
    /// own code has panicked.
    pub(super) fn desert(&self) {
        let _thawed_already = self.thaw();
        self.answer(Err(freeze_error("the checkpoint's thread panicked".to_owned())));
    }

    /// Waits until the engine is thawed. Thaws it when the time ends or the caller has stopped waiting.
    fn watch(&self, begun: Instant) {
        let mut state = self.lock();
        loop {
            let left = self.within.saturating_sub(begun.elapsed());
            let frozen = match state.phase {
                Phase::Before | Phase::Thawed => return,
                Phase::Freezing(_) => false,
                Phase::Frozen(_) => true,
            };
            if !state.is_over && !left.is_zero() {
                self.changed.wait_for(&mut state, left);
                continue;
            }
            state.is_over = true;
            // A caller that has dropped its request gets no answer.
            let expired = left.is_zero().then_some(CheckpointError::LeaseExpired { after: self.within });
            let expired = expired.unwrap_or(CheckpointError::Stopped);
            // The thread that called `freeze` thaws the engine when that returns.
            let thawed = if frozen {
                self.thaw_from(state, begun)
            } else {
                drop(state);
                Ok(())
            };
            return self.answer(Err(thawed.err().unwrap_or(expired)));
        }
    }

    /// Thaws the engine. From here on, no other thread does.
    fn thaw_from(&self, mut state: MutexGuard<'_, State>, begun: Instant) -> Result<(), CheckpointError> {
        state.phase = Phase::Thawed;
        self.changed.notify_all();
        let stats = state.stats.clone();
        drop(state);
        let thawed = catch_unwind(AssertUnwindSafe(|| self.hooks.thaw()));
        if let Some(stats) = stats {
            stats.froze(begun.elapsed());
        }
        thawed.map_err(|_| {
            tracing::error!(target: log_target::ENGINE, "the engine's `thaw` hook panicked");
            freeze_error("its hook panicked when it was to thaw".to_owned())
        })
    }
}

fn freeze_error(why: String) -> CheckpointError {
    CheckpointError::Freeze { why }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::thread;

    use super::*;
    use crate::shard::types::reply::reply;

    #[derive(Default)]
    struct Counted(AtomicU32);

    impl ActiveFiles for Counted {
        fn freeze(&self) -> Result<Frozen, String> {
            Ok(Frozen::default())
        }

        fn thaw(&self) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn an_engine_is_thawed_once_if_the_holder_never_returns() {
        // On a busy machine a short time limit may end before `freeze` returns. The next attempt has twice the time.
        let frozen = (0..10).find_map(|attempt| {
            let (replier, waiting) = reply();
            let hooks = Arc::new(Counted::default());
            let within = Duration::from_millis(50 << attempt);
            let freeze = Freeze::new(Arc::clone(&hooks) as Arc<dyn ActiveFiles>, within, replier);
            let stats = Arc::new(CheckpointStats::default());
            freeze.begin(Arc::clone(&stats)).is_ok().then_some((freeze, within, hooks, stats, waiting))
        });
        let (freeze, within, hooks, stats, waiting) = frozen.expect("frozen");
        assert_eq!(waiting.wait(), Err(CheckpointError::LeaseExpired { after: within }));
        assert!(freeze.is_over() && freeze.thaw().is_err(), "it finds that when it comes back");
        freeze.desert();
        assert_eq!(hooks.0.load(Ordering::Relaxed), 1);
        let [made, failed, expired, frozen_micros_max] = stats.get();
        assert_eq!([made, failed, expired], [0, 1, 1]);
        assert!(frozen_micros_max >= 50_000, "{frozen_micros_max}");
    }

    #[test]
    fn an_abandoned_capture_fails_whichever_thread_thaws_first() {
        for _ in 0..200 {
            let (replier, waiting) = reply();
            let hooks = Arc::new(Counted::default());
            let hooked = Arc::clone(&hooks) as Arc<dyn ActiveFiles>;
            let freeze = Freeze::new(hooked, Duration::from_secs(60), replier);
            let stats = Arc::new(CheckpointStats::default());
            freeze.begin(Arc::clone(&stats)).expect("frozen");
            freeze.abandon();
            assert!(freeze.thaw().is_err(), "a copy may have ended in its middle");
            while hooks.0.load(Ordering::Relaxed) == 0 {
                thread::yield_now();
            }
            // The thread that answers counts the failure first.
            assert_eq!(waiting.wait(), Err(CheckpointError::Stopped));
            assert_eq!(stats.get()[..2], [0, 1]);
        }
    }

    #[test]
    fn a_holder_that_panics_thaws_and_answers() {
        let (replier, waiting) = reply();
        let hooks = Arc::new(Counted::default());
        let freeze =
            Freeze::new(Arc::clone(&hooks) as Arc<dyn ActiveFiles>, Duration::from_secs(60), replier);
        freeze.begin(Arc::default()).expect("frozen");
        freeze.desert();
        assert!(matches!(waiting.wait(), Err(CheckpointError::Freeze { .. })));
        assert_eq!(hooks.0.load(Ordering::Relaxed), 1);
    }
}
