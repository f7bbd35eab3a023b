//! Calls a function of the engine for every event of the cluster. A call that fails is repeated.

use std::fmt;
use std::panic::{AssertUnwindSafe, RefUnwindSafe, UnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::base::backoff::Backoff;
use crate::base::job::{Job, JobSignal};
use crate::base::log_target;
use crate::handles::engine::Engine;
use crate::node::state::request::ask_control;
use crate::shard::types::duties::ClusterEvent;
use crate::shard::types::reply::Reply;

/// Largest number of calls for one event.
const ATTEMPTS_MAX: u32 = 16;
/// Back-off between two calls for one event.
const BACKOFF: Backoff<Duration> = Backoff::new(Duration::from_millis(50), Duration::from_secs(10));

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
pub struct HookRunner {
    stats: Arc<Mutex<HookStats>>,
    /// The job is detached, because the hook may wait for the thread that drops this value.
    signal: JobSignal,
}

// Public handles are unwind safe, and parking_lot's locks are not by themselves.
impl UnwindSafe for HookRunner {}
impl RefUnwindSafe for HookRunner {}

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
        let stats = Arc::<Mutex<HookStats>>::default();
        let core = self.first_core().clone();
        let theirs = Arc::clone(&stats);
        let job = Job::spawn("ringway-hook", move |signal| {
            let mut after = 0;
            loop {
                let next: Reply<(u64, ClusterEvent)> =
                    ask_control(&core, async move |control| Ok(control.duties.event_after(after).await));
                let Some(Ok((number, event))) = signal.wait(next) else { return };
                theirs.lock().missed += number - after - 1;
                after = number;
                deliver(&event, &mut hook, &theirs, signal);
            }
        })?;
        Ok(HookRunner { stats, signal: job.detach() })
    }
}

impl HookRunner {
    /// Returns the counters of the hook.
    #[must_use]
    pub fn stats(&self) -> HookStats {
        self.stats.lock().clone()
    }
}

impl Drop for HookRunner {
    fn drop(&mut self) {
        self.signal.stop();
    }
}

/// Calls the hook until it accepts the event.
fn deliver(
    event: &ClusterEvent,
    hook: &mut impl FnMut(&ClusterEvent) -> Result<(), String>,
    stats: &Mutex<HookStats>,
    signal: &JobSignal,
) {
    let mut backoff = BACKOFF;
    for attempt in 1..=ATTEMPTS_MAX {
        let done = catch_unwind(AssertUnwindSafe(|| hook(event)));
        let done = done.unwrap_or_else(|_| Err("the hook has panicked".to_owned()));
        let mut stats = stats.lock();
        stats.last_error = done.err();
        let Some(error) = stats.last_error.clone() else {
            stats.delivered += 1;
            return;
        };
        stats.failures += 1;
        tracing::warn!(target: log_target::ENGINE, ?event, attempt, %error, "a hook of the engine has failed");
        if attempt == ATTEMPTS_MAX {
            stats.given_up += 1;
        }
        drop(stats);
        if attempt == ATTEMPTS_MAX || !signal.sleep(backoff.next_delay()) {
            return;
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
        let stats = Mutex::default();
        let event = ClusterEvent::Joined(NodeId(4));
        let mut calls = 0;
        let mut hook = |got: &ClusterEvent| {
            assert_eq!(*got, event);
            calls += 1;
            match calls {
                1 => Err("no disk".to_owned()),
                2 => panic!("on purpose"),
                _ => Ok(()),
            }
        };
        deliver(&event, &mut hook, &stats, &JobSignal::default());
        let stats = stats.into_inner();
        assert_eq!((calls, stats.delivered, stats.failures, stats.given_up), (3, 1, 2, 0));
        assert_eq!(stats.last_error, None);
    }
}
