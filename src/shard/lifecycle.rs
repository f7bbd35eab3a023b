//! Start and stop of a shard.
//!
//! [`Shard::open`] creates a shard without its Raft group. The group calls the function that [`Shard::hook`] returns
//! after each applied entry. [`Shard::start`] connects the two and begins the tasks of the other modules.
//!
//! The shard is level-triggered. It derives the necessary fetches from the applied manifest and the verified inventory:
//! - at every start
//! - after every snapshot
//! - when the fetch plan has space again
//! - every few minutes, without any trigger

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use super::context::{Inner, Reserves, Shard, segment_want};
use super::fencing::Fencing;
use super::options::{ShardParts, StartError};
use crate::ids::{LogIndex, NodeId, SegmentId};
use crate::journal::Queue;
use crate::manifest::{Entry, State};
use crate::raft::{Applied, Group, Hook};
use crate::segment::{ATTRIBUTES_LABEL, Attributes, Store, Want as SegmentWant};
use crate::shard::copies::Copies;
use crate::shard::events::ShardEvents;
use crate::shard::health::{HealthState, load_times};
use crate::shard::objects::Puts;
use crate::shard::proposals::{Proposals, load};
use crate::shard::readers::{Reads, load_readable, restore_readable};
use crate::shard::registrar::ChangeQueue;
use crate::shard::replication::{Replication, ReplicationOptions};
use crate::shard::tail::Tails;
use crate::transfer::{Driver, Failure, Fetcher};
use crate::transport::Peer;
use crate::uring::{Core, Notify, Priority, Reserve};

impl Shard {
    /// Opens a shard. It waits for its group until [`start`](Self::start) is called.
    ///
    /// # Errors
    /// The event files cannot be read or written, or the pins cannot be listed.
    pub async fn open(parts: ShardParts) -> Result<Self, StartError> {
        let ShardParts { id, node, incarnation, store, transport, addresses, serve_limiter, .. } = parts;
        let ShardParts { journal, scheduler, derive_page, health, problems, .. } = parts;
        let ShardParts { delete_grace, spread, helpers, neighbours, resolver, pacer, serving, .. } = parts;
        let neighbours = Cell::new(neighbours);
        let options =
            ReplicationOptions { delete_grace, spread, helpers, neighbours, resolver, pacer, serving };
        let events = ShardEvents::open(&journal).await.map_err(|errno| StartError::Events { errno })?;
        let health = HealthState::new(health, load_times(&journal).await);
        let readable = load_readable(&journal).await;
        let was_readable = readable.is_some();
        if readable.as_ref().is_some_and(|readable| !readable.retired.is_empty()) {
            // The files that readers still need may have nothing but their pins.
            store.list_pins().await.map_err(StartError::Segments)?;
        }
        let readers = readable.map(|readable| restore_readable(readable, &store)).unwrap_or_default();
        let replication = Replication::new(derive_page, options, problems.reporter());
        let awaited = Rc::clone(&replication.awaited);
        store.find_awaited_by(move |root| awaited.borrow().has(root));
        let reserves = Reserves { files: store.keep_reserve(), log: Reserve::on(journal.clone()) };
        Ok(Self(Rc::new(Inner {
            id,
            node,
            incarnation,
            store,
            transport,
            addresses,
            serve_limiter,
            group: OnceCell::new(),
            journal,
            scheduler,
            problems,
            proposals: Proposals::new(),
            puts: Puts::default(),
            replication,
            queue: ChangeQueue::default(),
            events,
            copies: Copies::default(),
            fencing: Fencing::default(),
            health,
            tails: Tails::default(),
            reads: Reads::new(parts.chunk_cache),
            reserves,
            readers: RefCell::new(readers),
            was_readable,
            readers_stored: RefCell::default(),
            checkpoint: RefCell::default(),
            checkpoints: Arc::default(),
            tasks: RefCell::default(),
            changed: Notify::default(),
            stopped: Cell::new(false),
        })))
    }

    /// Returns the callback that the group calls after it has applied an entry or a snapshot. The callback holds the
    /// shard weakly, because the shard owns the group.
    #[must_use]
    pub fn hook(&self) -> Hook<State> {
        let shard = Rc::downgrade(&self.0);
        Rc::new(move |applied| {
            let Some(inner) = shard.upgrade() else { return };
            match applied {
                Applied::Command { index, effect, state } => {
                    inner.await_listed(state);
                    inner.applied(index, &effect);
                    inner.fence_applied(state, false);
                    inner.watch_hidden(effect.changes.came());
                    if state.has_changed_growing() {
                        inner.compare_tails(state);
                    }
                }
                Applied::Passed { index } => {
                    inner.events.log.borrow_mut().begin(index);
                    inner.readers.borrow_mut().reach(index);
                    inner.replication.installed.borrow_mut().applied(index);
                    inner.advance_readable();
                    inner.tails.wake();
                }
                Applied::Installed { state, previous } => {
                    inner.await_installed(previous, state);
                    inner.note_snapshot_for_trash(previous, state);
                    inner.retire_replaced(previous, state);
                    inner.replication.installed_snapshot.set(Some(state.applied()));
                    inner.replication.deriving.replaced();
                    inner.replication.installed.borrow_mut().unknown();
                    inner.events.log.borrow_mut().installed_snapshot(state.applied());
                    inner.compare_tails(state);
                    inner.tails_skipped(previous.applied(), state.applied());
                    inner.derive_soon();
                    inner.fence_applied(state, true);
                }
            }
            inner.report_held_back();
            inner.changed.notify();
        })
    }

    /// Begins to work with the shard's group. Compares the files on the disk with the manifest first, then fetches
    /// missing segments.
    ///
    /// # Errors
    /// The disk refuses an operation, or a record on it cannot be read.
    pub async fn start(&self, group: Group<State>) -> Result<(), StartError> {
        let inner = &self.0;
        if group.is_log_lost() {
            inner.events.log.borrow_mut().log_is_lost();
        }
        inner.proposals.kept_session.set(load(&inner.journal, inner.id).await.map_err(StartError::Session)?);
        let queue = Queue::open(inner.journal.clone(), Some(inner.scheduler.clone())).await;
        inner.take_registrar(queue.map_err(StartError::Queue)?);
        share_attributes(&group, &inner.store);
        inner.await_listed(&group.machine().borrow());
        if inner.awaits_small_objects() {
            inner.store.list_pins().await.map_err(StartError::Segments)?;
        }
        let (wanted, applied) = inner.unsettled(&group);
        let (manifest, listed) = (group.machine(), group.machine());
        let kept: BTreeSet<SegmentId> = inner.readers.borrow().ids().collect();
        let is_listed = move |id| kept.contains(&id) || listed.borrow().entry(&id).is_some();
        inner.store.settle_to(wanted, applied, is_listed).await.map_err(StartError::Segments)?;
        group.guard_voters(inner.guard_of_voters());
        let shard = Rc::downgrade(inner);
        group.keep_log_from(Box::new(move || shard.upgrade()?.first_kept_in_log()));
        assert!(inner.group.set(group).is_ok(), "a shard is started once");
        self.keep_puts_before_snapshots();
        self.serve_remote_readers();
        inner.confirm_readable(inner.was_readable);
        inner.load_tails().await.map_err(StartError::Segments)?;
        let fetcher = Fetcher::new(
            inner.transport.clone(),
            Rc::clone(&inner.store),
            inner.id.group(),
            Rc::clone(&inner.replication.stats),
        )
        .with_helpers(inner.replication.options.helpers.clone())
        .that_links(inner.replication.options.neighbours.take())
        .with_pacer(inner.replication.options.pacer.clone());
        let (addresses, landed) = (Rc::clone(&inner.addresses), Rc::downgrade(inner));
        let peers = move |node| {
            let address = addresses.borrow().get(&node).copied()?;
            Some(Peer { node: Some(node), address })
        };
        let hook = move |id, done: Result<(), Failure>| {
            let Some(inner) = landed.upgrade() else { return };
            inner.note_disk_space(done);
            inner.note_senders();
            match done {
                Ok(()) => inner.landed(id),
                Err(failure) => inner.failed(id, failure),
            }
            inner.refill();
        };
        let driver =
            Driver::new(fetcher, Box::new(peers), Box::new(hook), Rc::clone(&inner.replication.stats));
        driver.spread(inner.node, inner.replication.options.spread);
        inner.replication.options.resolver.iter().for_each(|resolver| driver.resolve_by(resolver.clone()));
        assert!(inner.replication.driver.set(Rc::clone(&driver)).is_ok(), "a shard is started once");
        inner.events.log.borrow_mut().manifest_is_at(manifest.borrow().applied());
        inner.report_held(&manifest.borrow());
        inner.report_held_back();
        inner.begin_events();
        inner.begin_tasks(driver);
        inner.begin_registering();
        Ok(())
    }

    /// Stops all tasks of the shard and shuts its group down. Staged files stay.
    pub async fn stop(&self) {
        self.0.stopped.set(true);
        if let Some(driver) = self.0.replication.driver.get() {
            driver.stop();
        }
        self.0.changed.notify();
        self.0.replication.inline_due.notify();
        self.0.replication.problems.clear();
        self.0.replication.removals.wake.notify();
        self.0.tails.wake();
        self.0.health.wake.notify();
        self.0.health.times_changed.notify();
        self.0.store.end_repairs();
        self.0.write_times().await;
        self.0.store.write_records().await;
        if let Some(registrar) = self.0.queue.registrar.get() {
            registrar.close().await;
        }
        let Some(group) = self.0.group.get() else { return };
        if let Err(error) = group.shut_down().await {
            tracing::error!(%error, shard = %self.0.id, "the log had stopped before");
        }
        self.0.changed.notify();
        self.0.close_events().await;
    }
}

/// Lets the store find the attributes of segments in the manifest.
fn share_attributes(group: &Group<State>, store: &Store) {
    let manifest = Rc::downgrade(&group.machine());
    store.find_attributes_by(move |id| {
        Attributes::parse(manifest.upgrade()?.borrow().entry(&id)?.label(ATTRIBUTES_LABEL)?)
    });
}

impl Inner {
    /// Returns the segments that the start has to settle, and the index of the manifest.
    fn unsettled(&self, group: &Group<State>) -> (Vec<SegmentWant>, LogIndex) {
        let (machine, store) = (group.machine(), &self.store);
        let state = machine.borrow();
        let open =
            store.unsettled_among(state.entries(None), |entry| (entry.id, entry.root, entry.path().as_str()));
        // An object never takes the record of another version over, which may be that of an engine's file.
        let is_taken = |entry: &Entry| {
            let record = segment_want(entry).and_then(|want| store.record(store.id_at(&want.path)?));
            record.is_some_and(|record| record.id != entry.id && record.root == entry.root)
        };
        // Nor does it count as landed by the pin that was saved for it before a snapshot. It lands from there.
        let is_saved = |entry: &Entry| store.place_of_kept(entry.id, entry.root).is_some();
        let open =
            open.into_iter().filter(|entry| !(entry.is_object() && (is_taken(entry) || is_saved(entry))));
        let wants = open.filter_map(|entry| Some((entry.origin, segment_want(entry)?)));
        // At its origin, a file without a record belongs to the storage engine. The shard pins this file and never
        // sets it aside.
        let ours = |(origin, want): &(NodeId, SegmentWant)| {
            *origin != self.node || store.id_at(&want.path).is_some()
        };
        (wants.filter(ours).map(|(_, want)| want).collect::<Vec<_>>(), state.applied())
    }

    fn begin_tasks(self: &Rc<Self>, driver: Rc<Driver>) {
        self.allow_objects(Rc::clone(&driver));
        self.spawn(Priority::Urgent, Rc::clone(self).announce_forever());
        self.spawn(Priority::Urgent, Rc::clone(self).catch_up());
        drop(Core::current().spawn(Priority::Bulk, driver.run()));
        self.spawn(Priority::Bulk, Rc::clone(self).land_from_log_forever());
        self.spawn(Priority::Bulk, Rc::clone(self).derive_forever());
        self.spawn(Priority::Bulk, Rc::clone(self).watch_readers());
        self.spawn(Priority::Bulk, Rc::clone(self).scrub_forever());
        self.spawn(Priority::Bulk, Rc::clone(self).write_times_forever());
        self.spawn(Priority::Bulk, Rc::clone(self).heal_found());
        self.spawn(Priority::Bulk, Rc::clone(self).look_forever());
        self.spawn(Priority::Urgent, Rc::clone(self).keep_tails());
        if !self.store.knows_pins() {
            self.spawn(Priority::Bulk, Rc::clone(self).remove_left_pins());
        }
    }
}
