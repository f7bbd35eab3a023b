//! Deletes the hidden segments that no call needs. Until then, other nodes count them as missing.
//!
//! The origin knows its calls. The leader acts for an origin that has left or is silent. A wrong guess loses no data:
//! the call has no answer yet, and fails.

use std::rc::Rc;

use super::state::Hidden;
use crate::base::broken::{self, Broken};
use crate::base::ids::{Nanos, SegmentId};
use crate::base::limits::{BATCH_OPERATIONS_MAX, PROPOSE_TIMEOUT};
use crate::shard::replica::Encoded;
use crate::state::manifest::{CommandV13, Entry};
use crate::uring::{Core, Priority, timeout};

/// Longest pause between two looks at the hidden segments.
const INTERVAL: Nanos = Nanos::from_millis(500);
/// Time without an answer of a node after which the leader ends the compactions of that node.
const SILENCE_MAX: Nanos = Nanos::from_secs(5);

impl Hidden {
    /// Begins to watch the hidden segments, if any of these entries is one.
    pub(crate) fn watch<'a>(self: &Rc<Self>, mut entries: impl Iterator<Item = &'a Rc<Entry>>) {
        if entries.any(|entry| entry.is_hidden()) && !self.is_sweeping.replace(true) {
            self.replica.spawn(Priority::Urgent, Rc::clone(self).sweep_hidden());
        }
    }

    async fn sweep_hidden(self: Rc<Self>) {
        let mut listens_since = None;
        while !self.replica.is_stopped() && self.replica.manifest().hidden().next().is_some() {
            let released = self.released.notified();
            let ids = self.abandoned(&mut listens_since);
            // A node that replays its log sees segments that are long gone.
            let is_current = self.replication.readiness_target().is_some();
            if is_current && !ids.is_empty() && !broken::is(Broken::ObjectLeftoversKept) {
                let count = ids.len();
                let bytes = CommandV13::Discard(ids).encode();
                let until = Core::current().now().plus(PROPOSE_TIMEOUT);
                let error = self.proposals.propose_until_answered(Encoded::v13(&bytes), until).await.err();
                tracing::debug!(shard = %self.replica.id, count, ?error, "proposed to delete hidden segments");
            }
            let _either = timeout(INTERVAL, released).await;
            if listens_since.is_some() && self.replica.manifest().hidden().next().is_some() {
                // A group that sleeps hears no member.
                let _awake = self.replica.group().read_barrier(INTERVAL).await;
            }
        }
        self.is_sweeping.set(false);
    }

    /// Returns the hidden segments that this node should delete. `listens_since` is the time since which it leads.
    fn abandoned(&self, listens_since: &mut Option<Nanos>) -> Vec<SegmentId> {
        let now = Core::current().now();
        let members = self.replica.members();
        let answered = self.replica.group().answered();
        *listens_since = answered.is_some().then(|| listens_since.unwrap_or(now));
        let is_abandoned = |entry: &&Rc<Entry>| {
            if entry.origin == self.replica.node {
                return !self.claimed.borrow().contains(entry.path().as_str());
            }
            let Some(answered) = &answered else { return false };
            let heard = answered.get(&entry.origin).copied().flatten().unwrap_or(Nanos(0));
            let is_silent = listens_since.is_some_and(|since| now > since.max(heard).plus(SILENCE_MAX));
            is_silent || !members.contains(&entry.origin)
        };
        let state = self.replica.manifest();
        state.hidden().filter(is_abandoned).map(|entry| entry.id).take(BATCH_OPERATIONS_MAX).collect()
    }
}
