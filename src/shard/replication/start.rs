//! Start and stop of replication. The start brings the inventory in line with the manifest before any fetch begins.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::state::{Replication, ReplicationEvent};
use super::trash_notes::may_be_of_bucket;
use crate::base::ids::{LogIndex, NodeId, SegmentId};
use crate::net::transfer::{Driver, Failure, Fetcher};
use crate::net::transport::Peer;
use crate::raft::Group;
use crate::shard::replica::segment_want;
use crate::state::manifest::{Entry, State};
use crate::store::segment::{
    ATTRIBUTES_LABEL, Attributes, DiskError, FolderModes, Want as SegmentWant, recovery,
};
use crate::uring::Priority;

impl Replication {
    /// Settles the files that an earlier process has left. `kept` returns the removed segments that readers need.
    pub(crate) async fn settle_files(
        &self,
        group: &Group<State>,
        kept: impl FnOnce() -> BTreeSet<SegmentId>,
    ) -> Result<(), DiskError> {
        let manifest = Rc::downgrade(&group.machine());
        self.replica.store.permissions.find_attributes_by(move |id| {
            Attributes::parse(manifest.upgrade()?.borrow().entry(&id)?.label(ATTRIBUTES_LABEL)?)
        });
        let manifest = Rc::downgrade(&group.machine());
        self.replica.store.permissions.find_folder_modes_by(move |id| {
            FolderModes::parse(manifest.upgrade()?.borrow().entry(&id)?.label(FolderModes::LABEL)?)
        });
        let manifest = Rc::downgrade(&group.machine());
        self.replica.store.permissions.find_plain_objects_by(move |path| {
            let is_plain = |entry: &Rc<Entry>| entry.is_object() && entry.label(ATTRIBUTES_LABEL).is_none();
            manifest.upgrade().is_some_and(|state| state.borrow().by_path(path).is_some_and(is_plain))
        });
        let manifest = Rc::downgrade(&group.machine());
        self.replica.store.trash.find_buckets_by(move |path| {
            manifest.upgrade().is_some_and(|state| may_be_of_bucket(&state.borrow(), path))
        });
        self.explain_custody(group);
        self.await_listed(&group.state());
        // The content of a missing small object may have nothing but a pin.
        if self.awaited.borrow().is_log_unsearched {
            self.replica.store.pins.list_pins().await?;
        }
        let (wanted, applied) = self.unsettled(group);
        let kept = kept();
        let listed = group.machine();
        let is_listed = move |id| kept.contains(&id) || listed.borrow().entry(&id).is_some();
        recovery::settle_to(&self.replica.store, wanted, applied, is_listed).await.map(drop)
    }

    /// Creates the driver of the fetches.
    pub(crate) fn create_driver(self: &Rc<Self>) {
        let options = &self.options;
        let stats = &self.stats;
        let fetcher = Fetcher::new(
            self.replica.transport.clone(),
            Rc::clone(&self.replica.store),
            self.replica.id.group(),
            Rc::clone(stats),
        )
        .with_helpers(options.helpers.clone())
        .that_links(options.neighbours.take())
        .with_pacer(options.pacer.clone());
        let addresses = Rc::clone(&self.replica.addresses);
        let this = Rc::downgrade(self);
        let peers = move |node| Some(Peer { node: Some(node), address: *addresses.borrow().get(&node)? });
        let hook = move |id, done: Result<(), Failure>| {
            let Some(this) = this.upgrade() else { return };
            this.note_disk_space(id, done);
            this.tell(ReplicationEvent::Fetched(id, done));
            this.refill();
        };
        let driver = Driver::new(fetcher, Box::new(peers), Box::new(hook), Rc::clone(stats));
        driver.spread(self.replica.node, options.spread);
        options.resolver.iter().for_each(|resolver| driver.resolve_by(resolver.clone()));
        assert!(self.driver.set(driver).is_ok(), "a shard is started once");
    }

    pub(crate) fn begin_tasks(self: &Rc<Self>) {
        let driver = Rc::clone(self.driver().expect("the start has created it"));
        self.replica.spawn(Priority::Urgent, Rc::clone(self).catch_up());
        self.replica.spawn_to_end(Priority::Bulk, driver.run());
        self.replica.spawn(Priority::Bulk, Rc::clone(self).land_from_log_forever());
        self.replica.spawn(Priority::Bulk, Rc::clone(self).link_forever());
        self.replica.spawn(Priority::Bulk, Rc::clone(self).derive_forever());
        let this = Rc::downgrade(self);
        self.replica
            .store
            .drafts
            .offer_drafts_to(move |root| this.upgrade().into_iter().for_each(|this| this.offer_draft(root)));
        self.replica.spawn(Priority::Bulk, Rc::clone(self).remove_drafts_forever());
        self.replica.spawn(Priority::Bulk, Rc::clone(self).sweep_drafts_forever());
        if self.replica.store.permissions.gives_files_away() {
            self.replica.spawn(Priority::Bulk, Rc::clone(self).give_objects_forever());
        }
    }

    /// Ends the fetches, and lets the tasks see that the replica has stopped. Staged files stay.
    pub(crate) fn stop(&self) {
        self.driver().into_iter().for_each(|driver| driver.stop());
        self.replica.changed.notify();
        self.inline_due.notify();
        self.linking.due.notify();
        self.replica.store.drafts.drafts_changed().notify();
        self.problems.clear();
        self.removals.wake.notify();
    }

    /// Returns the segments that the start has to settle, and the index of the manifest.
    fn unsettled(&self, group: &Group<State>) -> (Vec<SegmentWant>, LogIndex) {
        let state = group.state();
        let store = &self.replica.store;
        let open = store
            .staging
            .unsettled_among(state.entries(None), |entry| (entry.id, entry.root, entry.path().as_str()));
        // An object never takes the record of another version over, which may be that of an engine's file.
        let is_taken = |entry: &Entry| {
            let record =
                segment_want(entry).and_then(|want| store.record(store.inventory.id_at(&want.path)?));
            record.is_some_and(|record| record.id != entry.id && record.root == entry.root)
        };
        // Nor does it count as landed by the pin that was saved for it before a snapshot. It lands from there.
        let is_saved = |entry: &Entry| store.pins.place_of_kept(entry.id, entry.root).is_some();
        let open =
            open.into_iter().filter(|entry| !(entry.is_object() && (is_taken(entry) || is_saved(entry))));
        // The disk may be ahead of the replay. An earlier entry with the same content would take the record and the pin
        // of a later one.
        let is_overtaken = |want: &SegmentWant| {
            let later = store.inventory.id_at(&want.path).filter(|id| id.index > state.applied());
            later.is_some_and(|id| store.inventory.root_of(id) == Some(want.root))
        };
        let wants = open.filter_map(|entry| Some((entry.origin, segment_want(entry)?)));
        let wants = wants.filter(|(_, want)| !is_overtaken(want));
        // At its origin, a file without a record belongs to the storage engine. The shard pins this file and never
        // sets it aside.
        let ours = |(origin, want): &(NodeId, SegmentWant)| {
            *origin != self.replica.node || store.inventory.id_at(&want.path).is_some()
        };
        (wants.filter(ours).map(|(_, want)| want).collect::<Vec<_>>(), state.applied())
    }
}
