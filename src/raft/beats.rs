//! Pauses in the heartbeats of a leader that no quorum answers.
//!
//! Members that such a leader reaches would otherwise never vote for anybody else, and with four voters or more a
//! connected majority could stay without a leader. openraft can pause by itself, but counts the time for which a group
//! slept as silence of the quorum.

use std::cell::{Cell, RefCell};

use openraft_rt::WatchReceiver;

use crate::base::broken::{self, Broken};
use crate::base::ids::Nanos;
use crate::uring::Core;

use super::group::MetricsReceiver;
use super::types::Vote;

/// Heartbeats of one group on this node.
pub(super) struct Beats {
    /// Length of a leader's lease. A pause takes twice as long, and so does the time between two pauses.
    leader_lease: Nanos,
    metrics: RefCell<Option<MetricsReceiver>>,
    /// Vote of the latest heartbeat, and the time of the first one under that vote.
    led: Cell<Option<(Vote, Nanos)>>,
    /// Time at which the group last woke.
    woken: Cell<Option<Nanos>>,
}

impl Beats {
    pub(super) fn new(leader_lease: Nanos) -> Self {
        Self { leader_lease, metrics: RefCell::default(), led: Cell::default(), woken: Cell::default() }
    }

    pub(super) fn follow(&self, metrics: MetricsReceiver) {
        self.metrics.replace(Some(metrics));
    }

    pub(super) fn woken(&self) -> Option<Nanos> {
        self.woken.get()
    }

    pub(super) fn wake(&self, now: Nanos) {
        self.woken.set(Some(now));
    }

    /// Returns the time at which the last message was sent that a quorum has answered.
    pub(super) fn confirmed(&self) -> Option<Nanos> {
        let metrics = self.metrics.borrow();
        metrics.as_ref()?.borrow_watched().last_quorum_acked.as_ref().map(|at| at.0)
    }

    /// Returns whether a leader may send a heartbeat now.
    pub(super) fn may_beat(&self, vote: Vote) -> bool {
        let now = Core::current().now();
        let since = match self.led.get() {
            Some((known, since)) if known == vote => since,
            Some(_) | None => {
                self.led.set(Some((vote, now)));
                now
            }
        };
        let active =
            self.confirmed().unwrap_or_default().max(since).max(self.woken.get().unwrap_or_default());
        broken::is(Broken::QuorumLossUnprobed) || beats(now.since(active), self.leader_lease)
    }
}

/// Returns whether heartbeats are sent after this silence of the quorum.
fn beats(silence: Nanos, leader_lease: Nanos) -> bool {
    let pause = 2 * leader_lease.0.max(1);
    silence < leader_lease || ((silence.0 - leader_lease.0) / pause) % 2 == 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_pause_and_go_on_by_turns_while_no_quorum_answers() {
        let leader_lease = Nanos::from_millis(400);
        let at = |millis| beats(Nanos::from_millis(millis), leader_lease);
        assert_eq!(
            [0, 399, 400, 1199, 1200, 1999, 2000].map(at),
            [true, true, false, false, true, true, false]
        );
    }
}
