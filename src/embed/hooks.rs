//! Calls a function of the engine for every event of the cluster. A call that fails is repeated.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fmt, thread};

use parking_lot::{Mutex, MutexGuard};

use crate::base::log_target;
use crate::handles::engine::Engine;
use crate::node::state::request::ask_control;
use crate::shard::types::duties::ClusterEvent;
use crate::shard::types::reply::Reply;

/// Largest number of calls for one event.
const ATTEMPTS_MAX: u32 = 16;
/// Pause before the first repetition. It doubles up to `PAUSE_MAX`.
const PAUSE_FIRST: Duration = Duration::from_millis(50);
/// Longest pause between two calls for one event.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Counters of a hook.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct HookStats {
    /// Number of events that the hook has accepted.
    pub delivered: u64,
    /// Number of calls that failed.
    pub failures: u64,
    /// Number of events that were given up after 16 calls.
    pub given_up: u64,
    /// Number of events that the node no longer had when the hook was ready for them.
    pub missed: u64,
    /// Error of the latest call. `None` if it succeeded.
    pub last_error: Option<String>,
}

/// Thread that calls a hook. Dropping the value ends the calls after the present one.
#[must_use = "dropping the value ends the calls"]
pub struct HookRunner(Arc<Shared>);

#[derive(Default)]
struct Shared {
    stats: Mutex<HookStats>,
    is_over: AtomicBool,
}

impl Engine {
    /// Calls a function for every event of the cluster from now on, one after the other, on a thread of its own: for
    /// joins, leaves, health, leases, and changes of placement. If the function fails or panics, it is called again
    /// with the same event, up to 16 times. The thread ends when the node stops.
    ///
    /// # Errors
    /// The system refuses a thread.
    pub fn on_cluster_event(
        &self,
        mut hook: impl FnMut(&ClusterEvent) -> Result<(), String> + Send + 'static,
    ) -> std::io::Result<HookRunner> {
        let shared = Arc::<Shared>::default();
        let core = self.first_core().clone();
        let theirs = Arc::clone(&shared);
        thread::Builder::new().name("ringway-hook".to_owned()).spawn(move || {
            let mut after = 0;
            while !theirs.is_over() {
                let next: Reply<(u64, ClusterEvent)> =
                    ask_control(&core, async move |control| Ok(control.duties.event_after(after).await));
                let Ok((number, event)) = next.wait() else { return };
                theirs.lock().missed += number - after - 1;
                after = number;
                theirs.deliver(&event, &mut hook);
            }
        })?;
        Ok(HookRunner(shared))
    }
}

impl HookRunner {
    /// Returns the counters of the hook.
    #[must_use]
    pub fn stats(&self) -> HookStats {
        self.0.lock().clone()
    }
}

impl Drop for HookRunner {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::Relaxed);
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, HookStats> {
        self.stats.lock()
    }

    fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    /// Calls the hook until it accepts the event.
    fn deliver(&self, event: &ClusterEvent, hook: &mut impl FnMut(&ClusterEvent) -> Result<(), String>) {
        let mut pause = PAUSE_FIRST;
        for attempt in 1..=ATTEMPTS_MAX {
            let done = catch_unwind(AssertUnwindSafe(|| hook(event)));
            let done = done.unwrap_or_else(|_| Err("the hook has panicked".to_owned()));
            let mut stats = self.lock();
            stats.last_error = done.err();
            let Some(error) = stats.last_error.clone() else {
                stats.delivered += 1;
                return;
            };
            stats.failures += 1;
            tracing::warn!(
                target: log_target::ENGINE, ?event, attempt, %error, "a hook of the engine has failed"
            );
            if attempt == ATTEMPTS_MAX {
                stats.given_up += 1;
            }
            drop(stats);
            if self.is_over() || attempt == ATTEMPTS_MAX {
                return;
            }
            thread::sleep(pause);
            pause = PAUSE_MAX.min(pause * 2);
        }
    }
}

impl fmt::Debug for HookRunner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "HookRunner({:?})", self.stats())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::NodeId;

    #[test]
    fn a_hook_that_fails_or_panics_is_called_again_and_the_failures_are_counted() {
        let shared = Shared::default();
        let event = ClusterEvent::Joined(NodeId(4));
        let mut calls = 0;
        shared.deliver(&event, &mut |got| {
            assert_eq!(*got, event);
            calls += 1;
            match calls {
                1 => Err("no disk".to_owned()),
                2 => panic!("on purpose"),
                _ => Ok(()),
            }
        });
        let stats = shared.lock().clone();
        assert_eq!((calls, stats.delivered, stats.failures, stats.given_up), (3, 1, 2, 0));
        assert_eq!(stats.last_error, None);
    }
}
