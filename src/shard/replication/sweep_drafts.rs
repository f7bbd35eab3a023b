//! Removes the drafts that no entry and no version needs, and proposes a sweep for orphans. An *orphan* is a draft that
//! may have been confirmed, and whose stream has ended without a release. Time decides only when a sweep is proposed.

use std::cell::{Cell, LazyCell};
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;

use futures_util::future::select;

use super::state::Replication;
use crate::base::ids::Nanos;
use crate::base::limits::PROPOSE_TIMEOUT;
use crate::base::problems::{Problem, ProblemKind};
use crate::store::segment::{Applied, Needs};
use crate::uring::{Core, sleep, timeout};

/// Shortest pause between two looks at the drafts, and its addition for each draft or content that a look has visited.
const PAUSE: Nanos = Nanos::from_millis(20);
const PAUSE_EACH: Nanos = Nanos(5000);
/// Longest such pause. The disk may take a draft that it has refused.
const PAUSE_MAX: Nanos = Nanos::from_secs(1);
/// Pause before a sweep, which makes the puts in progress confirm again.
const SWEEP_AFTER: Nanos = Nanos::from_secs(2);
/// Addition for each member with a lower number, so that one sweep serves all.
const SWEEP_STAGGER: Nanos = Nanos::from_millis(500);
/// Time for which sweeps have to fail before that is a problem.
const UNSWEPT_MAX: Nanos = Nanos::from_secs(30);

impl Replication {
    /// Returns the problem of drafts that take space and cannot go.
    pub(crate) fn draft_problem(&self) -> Option<Problem> {
        if let Some(error) = self.replica.store.drafts.draft_error() {
            let what = format!("the disk refuses the draft of a put: {error}");
            let remedy = "repair the disk or its permissions; the node tries again";
            return Some(Problem::new(ProblemKind::FileBlocked, what, remedy));
        }
        let unswept = self.unswept.borrow();
        let (_, error) =
            unswept.as_ref().filter(|(at, _)| Core::current().now().since(*at) >= UNSWEPT_MAX)?;
        let what = format!("the drafts of interrupted puts stay until the shard takes an entry: {error}");
        let remedy = "start the nodes that are down, and check the network; the node tries again";
        Some(Problem::new(ProblemKind::CopyKept, what, remedy))
    }

    pub(super) async fn remove_drafts_forever(self: Rc<Self>) {
        let store = &self.replica.store;
        loop {
            store
                .drafts
                .drafts_changed()
                .until(|| (store.drafts.has_ended_drafts() || self.replica.is_stopped()).then_some(()))
                .await;
            if self.replica.is_stopped() {
                return;
            }
            let changed = pin!(self.replica.changed.notified());
            let ended = pin!(store.drafts.drafts_changed().notified());
            let visited = Box::pin(self.remove_free_drafts()).await;
            sleep(PAUSE.plus(Nanos(PAUSE_EACH.0 * visited as u64))).await;
            let _either = timeout(PAUSE_MAX, select(changed, ended)).await;
        }
    }

    pub(super) async fn sweep_drafts_forever(self: Rc<Self>) {
        let replica = &self.replica;
        let has_orphans = || replica.store.drafts.has_orphans(self.applied_for_drafts());
        loop {
            replica
                .store
                .drafts
                .drafts_changed()
                .until(|| (replica.store.drafts.has_ended_drafts() || replica.is_stopped()).then_some(()))
                .await;
            let floor = has_orphans().then(|| replica.manifest().floor());
            let rank = replica.members().iter().filter(|node| **node < replica.node).count() as u64;
            if replica.stops_within(SWEEP_AFTER.plus(Nanos(SWEEP_STAGGER.0 * rank))).await {
                return;
            }
            let is_due = floor == Some(replica.manifest().floor()) && has_orphans();
            let swept = if is_due { Box::pin(self.sweep()).await } else { Ok(()) };
            let since = self.unswept.take().map_or(Core::current().now(), |(since, _)| since);
            self.unswept.replace(swept.err().filter(|_| has_orphans()).map(|error| (since, error)));
        }
    }

    /// Removes the drafts that may go now. Returns the number of items that the decision has visited.
    pub(super) async fn remove_free_drafts(&self) -> usize {
        let visited = Cell::new(self.replica.store.drafts.draft_count());
        let removal = {
            let awaited = self.awaited.borrow();
            let rescues = self.rescues.borrow();
            let mut rescued = BTreeMap::new();
            rescues.values().for_each(|one| *rescued.entry(one.entry.root).or_insert(0) += 1);
            let lengths = LazyCell::new(|| {
                visited.set(visited.get() + awaited.contents.len());
                let listed = awaited.contents.iter().map(|(root, content)| (content.bytes, *root));
                let mut lengths = BTreeMap::<_, Vec<_>>::new();
                for (bytes, root) in
                    listed.chain(rescues.values().map(|one| (one.entry.bytes, one.entry.root)))
                {
                    lengths.entry(bytes).or_default().push(root);
                }
                lengths
            });
            let listed = |root| awaited.contents.get(&root).map_or(0, |content| content.objects.len());
            let is_offered = |root| {
                let content = awaited.contents.get(&root);
                content.is_some_and(|content| content.objects.iter().any(|id| self.is_offered(*id)))
            };
            self.replica.store.drafts.remove_drafts(&Needs {
                applied: self.applied_for_drafts(),
                of_root: &|root| listed(root) + rescued.get(&root).unwrap_or(&0),
                of_length: &|bytes| lengths.get(&bytes).map_or(&[], Vec::as_slice),
                is_offered: &is_offered,
            })
        };
        removal.await;
        visited.get()
    }

    /// Commits a sweep, and waits until this node has applied it.
    async fn sweep(&self) -> Result<(), String> {
        // A sweep before the barrier would not count for the drafts of an earlier process.
        self.due.get().ok_or("this node has not caught up with a leader since its start")?;
        let until = Core::current().now().plus(PROPOSE_TIMEOUT);
        let index = self.proposals.sweep(until).await.map_err(|error| error.to_string())?;
        let is_applied =
            || (self.replica.manifest().applied() >= index || self.replica.is_stopped()).then_some(());
        let applied = timeout(UNSWEPT_MAX, self.replica.changed.until(is_applied)).await;
        applied.map_err(|_| format!("this node has not applied entry {index}"))
    }

    fn applied_for_drafts(&self) -> Applied {
        let state = self.replica.manifest();
        Applied {
            index: state.applied(),
            floor: state.floor(),
            barrier: self.due.get().map(|_| self.first_due.get()),
        }
    }
}
