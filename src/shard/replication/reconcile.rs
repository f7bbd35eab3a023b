//! Compares the manifest with the inventory, and derives which segments are missing and which are surplus. The
//! comparison is level-triggered: it also repairs what a lost notification has missed.
//!
//! The comparison goes page by page, in the order of segment ids, and yields to other tasks between two pages. Each
//! page sees the manifest and the inventory as they are at its turn. Entries that are applied and segments that land
//! meanwhile update the watermarks as usual. If a snapshot replaces the manifest, the comparison begins again at the
//! first id.

use std::rc::Rc;

use super::state::{Replication, ReplicationEvent};
use crate::base::broken::{self, Broken};
use crate::base::config::Work;
use crate::base::ids::SegmentId;
use crate::base::limits::DERIVE_INTERVAL;
use crate::state::manifest::{Difference, Entry, State, difference};
use crate::uring::{Core, Priority, sleep, yield_now};

/// Differences in one range of ids. They are acted on when the manifest is no longer borrowed.
struct Page {
    missing: Vec<Rc<Entry>>,
    surplus: Vec<SegmentId>,
    entries: u64,
    /// Last id of the page, or `None` if it is the last page.
    to: Option<SegmentId>,
}

impl Replication {
    /// Starts a comparison in a task of its own, because the caller may still borrow the manifest.
    pub(crate) fn derive_soon(self: &Rc<Self>) {
        if self.driver().is_some() {
            self.replica.spawn(Priority::Urgent, Rc::clone(self).derive());
        }
    }

    pub(super) async fn derive_forever(self: Rc<Self>) {
        Rc::clone(&self).derive().await;
        while !self.replica.is_stopped() {
            sleep(DERIVE_INTERVAL).await;
            Rc::clone(&self).derive().await;
        }
    }

    /// Compares the manifest with the inventory, obtains missing segments and removes surplus ones.
    pub(super) async fn derive(self: Rc<Self>) {
        let walk = &self.stats.walk;
        walk.began.set(Core::current().wall());
        let mut after = None;
        let mut manifest = self.deriving.manifests.get();
        while !self.replica.is_stopped() {
            let page = self.page(after);
            let to = page.to;
            self.act_on(page, after);
            if to.is_none() {
                break;
            }
            yield_now().await;
            let now = self.deriving.manifests.get();
            after = to.filter(|_| now == manifest);
            manifest = now;
        }
        self.end_walk();
        walk.walks.count();
        walk.ended.set(Core::current().wall());
        self.replica.changed.notify();
        if self.awaited.borrow().is_log_unsearched {
            Box::pin(self.search_log()).await;
        }
        self.sum_manifest().await;
    }

    /// Completes the digest of a manifest that was made from a snapshot.
    async fn sum_manifest(&self) {
        let machine = self.replica.group().machine();
        while !self.replica.is_stopped() && !machine.borrow().is_summed() {
            machine.borrow_mut().sum_more(self.deriving.page);
            yield_now().await;
        }
    }

    /// Compares one page, which begins after an id.
    fn page(&self, after: Option<SegmentId>) -> Page {
        let most = self.deriving.page;
        let state = self.replica.manifest();
        let held: Vec<_> = self
            .replica
            .store
            .inventory
            .held_after(after)
            .take(most)
            .map(|held| (held.id, held.root))
            .collect();
        let last_held = (held.len() == most).then(|| held.last().expect("it is full").0);
        let last_listed = state.entries(after).nth(most - 1).map(|entry| entry.id);
        let to = last_held.into_iter().chain(last_listed).min();
        let is_in = |id: &SegmentId| to.is_none_or(|to| *id <= to);
        let mut missing = Vec::new();
        let mut surplus = Vec::new();
        let held = held.into_iter().take_while(|(id, _)| is_in(id));
        let in_page = difference(&state, after, held).take_while(|found| match found {
            Difference::Missing(entry) => is_in(&entry.id),
            Difference::Surplus { id, .. } => is_in(id),
        });
        for found in in_page {
            match found {
                Difference::Missing(entry) => missing.push(Rc::clone(entry)),
                // The log may not have come to the entry of this segment yet. Such a segment is not surplus.
                Difference::Surplus { id, .. } if id.index > state.applied() => {}
                Difference::Surplus { id, .. } => surplus.push(id),
            }
        }
        let entries = state.entries(after).take_while(|entry| is_in(&entry.id)).count() as u64;
        Page { missing, surplus, entries, to }
    }

    fn act_on(self: &Rc<Self>, page: Page, after: Option<SegmentId>) {
        let Page { missing, surplus, entries, to } = page;
        let reached = self.installed().installed();
        for entry in missing.iter().filter(|entry| !self.installed().lacks_now(entry.id)) {
            self.tell(ReplicationEvent::Lost(entry, reached));
        }
        let lacked = missing.iter().map(|entry| (entry.id, entry.bytes));
        let found = self.installed.borrow_mut().derived(after, to, lacked, Core::current().now());
        self.stats.walk.found.add(found);
        self.stats.walk.entries.add(entries);
        self.stats.walk.held.add(entries.saturating_sub(missing.len() as u64));
        missing.iter().for_each(|entry| self.await_object(entry));
        if !broken::is(Broken::MissingForgotten) {
            missing.iter().for_each(|entry| self.obtain(entry, Work::CatchUp));
        }
        for id in surplus {
            self.disown_if_empty_and_in_the_way(id);
            self.remove(id);
        }
    }

    fn end_walk(self: &Rc<Self>) {
        let state = self.replica.manifest();
        let is_gone = |id: &SegmentId| state.has_removed(id);
        let left =
            self.replica.store.inventory.unfinished().into_iter().chain(self.replica.store.inventory.kept());
        // A process that has ended may have staged a segment whose removal is within a snapshot.
        let staged = self.replica.store.staging.staged().into_iter().map(|version| version.id);
        let left: Vec<SegmentId> = left.chain(staged).filter(is_gone).collect();
        // A snapshot reports no deletions. So the plan may have fetches of segments that are gone from the manifest.
        let planned =
            self.driver().map_or_else(Vec::new, |driver| driver.with_plan(|plan| plan.ids().collect()));
        let gone: Vec<SegmentId> = planned.into_iter().filter(is_gone).collect();
        self.forget_settled_objects(&state);
        let applied = State::applied(&state);

        drop(state);
        for id in &gone {
            self.driver().expect("it has planned").forget(*id);
        }
        let mut installed = self.installed.borrow_mut();
        installed.all_derived();
        installed.applied(applied);
        drop(installed);
        self.deriving.is_due.set(false);
        self.tell(ReplicationEvent::Compared([left, gone].concat()));
    }
}
