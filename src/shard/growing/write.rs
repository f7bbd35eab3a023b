//! Writer of a growing file: takes the engine's lengths, keeps a stream to each member, and knows what is durable.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use super::state::{Tails, disk};
use super::tail::Tail;
use super::writing::{Placing, Writing};
use crate::base::broken::{self, Broken};
use crate::base::ids::{Nanos, NodeId};
use crate::base::limits::{TAIL_BEAT, TAIL_MARKS_MAX};
use crate::shard::types::tail::TailError;
use crate::state::growing_rules::{History, VoterSet};
use crate::state::manifest::Voters;
use crate::uring::{Core, Priority, Task, sleep, timeout};

/// Time after which the writer asks for a flush of bytes that no majority has flushed by itself.
const UNAWAITED: Nanos = Nanos::from_secs(1);

impl Tail {
    /// Takes over the length that the engine has given since.
    pub(super) fn take_advance(&self, writing: &Writing) {
        if let Err(refusal) = (writing.may_write)() {
            writing.end(refusal);
        }
        self.extend(writing, writing.advanced.take());
    }

    /// Counts how much a majority has, and answers the appends within that.
    pub(super) fn count_majority(&self, writing: &Writing) {
        let mut state = self.state.borrow_mut();
        let progress = writing.progress.borrow();
        let history = &state.copy.history;
        let term = progress.term();
        let is_ours = history.last().0 == term;
        let Some(len) = progress.majority(history).filter(|_| is_ours) else { return };
        let told = if broken::is(Broken::TailMajorityAssumed) { history.len() } else { len };
        writing.majority.set(writing.majority.get().max((term, told)));
        state.confirm(term, told);
        drop((state, progress));
        writing.appends.acknowledge(len);
    }

    /// Lets the streams and the readers have the bytes up to a length.
    pub(super) fn extend(&self, writing: &Writing, len: u64) {
        let mut state = self.state.borrow_mut();
        let now = Core::current().now();
        if writing.is_over()
            || state.copy.promised != writing.claim.get().ballot
            || len <= state.copy.history.len()
        {
            return;
        }
        state.copy.history.extend(len);
        state.marked(len, now);
        drop(state);
        let mut appended = writing.appended.borrow_mut();
        if appended.len() == TAIL_MARKS_MAX {
            appended.pop_front();
        }
        appended.push_back((len, now));
        drop(appended);
        self.changed.notify();
    }

    /// Returns the present history, if this writer still has the tail.
    pub(super) fn history(&self, writing: &Writing) -> Option<History> {
        let state = self.state.borrow();
        let is_ours = state.copy.promised == writing.claim.get().ballot
            && (!writing.is_over() || writing.is_sealed.get());
        is_ours.then(|| state.copy.history.clone())
    }
}

impl Tails {
    /// Replicates a tail until its writer ends.
    pub(super) async fn write_tail(self: Rc<Self>, tail: Rc<Tail>, writing: Rc<Writing>) {
        let core = Core::current();
        // This task ends by itself: a flush must not be interrupted, or its record could overwrite a later one.
        self.replica
            .spawn_to_end(Priority::Urgent, Rc::clone(&self).sync_own(Rc::clone(&tail), Rc::clone(&writing)));
        self.replica.spawn_to_end(
            Priority::Urgent,
            Rc::clone(&self).follow_entry(Rc::clone(&tail), Rc::clone(&writing)),
        );
        if tail.is_owned() {
            self.replica.spawn_to_end(
                Priority::Urgent,
                Rc::clone(&self).take_appends(Rc::clone(&tail), Rc::clone(&writing)),
            );
        }
        if writing.claim.get().is_completion {
            drop(self.spawn_check(&tail)); // This node may have fetched damaged records of a log.
        }
        let mut senders: BTreeMap<NodeId, Task<()>> = BTreeMap::new();
        let mut earlier = (core.now(), 0);
        while !self.replica.is_stopped() && !writing.is_over() && !tail.is_gone.get() {
            let nudged = writing.nudged.notified();
            tail.take_advance(&writing);
            // No handle is left: the engine has dropped the reply of the opening, or its word did not get through.
            if Arc::strong_count(&writing.advanced) == 1 && writing.seals.get() == 0 {
                break;
            }
            let members = self.replica.members();
            for node in members.iter().copied().filter(|node| *node != self.replica.node) {
                senders.entry(node).or_insert_with(|| {
                    let tail = Rc::clone(&tail);
                    let writing = Rc::clone(&writing);
                    self.replica.spawn_to_end(Priority::Urgent, Rc::clone(&self).send_to(tail, writing, node))
                });
            }
            senders.retain(|node, task| {
                let stays = members.contains(node);
                if !stays {
                    task.abort();
                }
                stays
            });
            writing.progress.borrow_mut().keep(|node| members.contains(&node));
            writing.met.borrow_mut().retain(|node, _| members.contains(node));
            writing.reached.borrow_mut().retain(|node| members.contains(node));
            self.count_voters(&writing);
            tail.count_majority(&writing);
            if core.now().since(earlier.0) >= UNAWAITED {
                // Durable readers wait for these bytes, although the engine does not.
                let majority = tail.state.borrow().majority();
                let len = tail.place().offset;
                if majority < earlier.1.min(len) {
                    writing.wanted.set(writing.wanted.get().max(earlier.1.min(len)));
                }
                writing.aged.set(earlier.1.min(len));
                earlier = (core.now(), len);
            }
            tail.changed.notify();
            let _either = timeout(TAIL_BEAT, nudged).await;
        }
        tail.end(&writing, TailError::Stopped);
        if !writing.is_sealed.get() {
            if !self.replica.is_stopped() {
                // The streams tell their replicas how much a majority has at the end.
                sleep(TAIL_BEAT).await;
            }
            senders.values().for_each(Task::abort);
        }
    }

    /// Tells the writer whose copies count. A voter that has lost its disk has also forgotten which writers it refuses,
    /// so it counts only when it votes in its new incarnation.
    pub(super) fn count_voters(&self, writing: &Writing) {
        let met = writing.met.borrow();
        let found = |node: NodeId| {
            if node == self.replica.node { Some(&self.replica.incarnation) } else { met.get(&node) }
        };
        let set = |voters: &Voters| {
            let met = voters.iter().filter(|(node, voter)| found(*node) == Some(voter));
            VoterSet { size: voters.len(), met: met.map(|(node, _)| *node).collect() }
        };
        let placing = writing.placing.borrow();
        let sets = [Some(set(&placing.voters)), placing.future.as_ref().map(|future| set(&future.voters))];
        writing.progress.borrow_mut().set_voters(sets.into_iter().flatten().collect());
    }

    /// Lets a writer count anew after its election. The caller has the turn.
    pub(super) fn begin_term(&self, tail: &Tail, writing: &Writing, voters: Voters) {
        writing.placing.replace(Placing { voters, survives_on: None, future: None });
        writing.advanced.set_epoch(writing.claim.get().ballot.epoch);
        writing.progress.borrow_mut().begin(tail.state.borrow().copy.history.last().0);
        self.count_voters(writing);
        self.count_own(tail, writing);
        tail.changed.notify();
    }

    /// Tells the writer how much of its own file is durable. The caller has the turn.
    pub(super) fn count_own(&self, tail: &Tail, writing: &Writing) {
        tail.assert_turn();
        let state = tail.state.borrow();
        writing.progress.borrow_mut().has(
            self.replica.node,
            state.copy.history.last().0,
            state.durable,
            state.durable,
        );
        drop(state);
        tail.count_majority(writing);
    }

    /// Makes the engine's file durable when a caller waits for that. Lets an idle copy rest.
    async fn sync_own(self: Rc<Self>, tail: Rc<Tail>, writing: Rc<Writing>) {
        let is_due = || {
            let state = tail.state.borrow();
            // A batch of appends makes itself durable.
            let is_wanted = state.durable < writing.wanted.get().min(state.copy.history.len());
            state.arriving.is_none() && (is_wanted || tail.may_rest(false))
        };
        loop {
            tail.changed.until(|| (is_due() || writing.is_over()).then_some(())).await;
            let _turn = tail.turn().await;
            if writing.is_over() {
                // A seal makes the file durable by itself, and a later writer has written a record of its own.
                let is_last = tail.state.borrow().copy.promised == writing.claim.get().ballot;
                if is_last && tail.may_rest(true) && !writing.is_sealed.get() && !self.replica.is_stopped() {
                    let _logged = tail.flush().await;
                }
                return;
            }
            if !is_due() {
                continue;
            }
            if let Err(errno) = tail.flush().await {
                return tail.end(&writing, disk(errno));
            }
            self.count_own(&tail, &writing);
            tail.changed.notify();
        }
    }
}
