//! Start and stop of a shard.
//!
//! [`Shard::open`] creates a shard without its Raft group. The group calls the function that [`Shard::hook`] returns
//! after each applied entry. [`Shard::start`] connects the two. No task of the parts runs before its end.
//!
//! The shard is level-triggered. It derives the necessary fetches from the applied manifest and the verified inventory:
//! - at every start
//! - after every snapshot
//! - when the fetch plan has space again
//! - every few minutes, without any trigger

use std::cell::{Cell, OnceCell};
use std::rc::{Rc, Weak};

use super::options::{ShardOptions, StartError};
use super::parts::{Parts, Shard};
use crate::raft::{Group, Hook};
use crate::shard::buckets::Buckets;
use crate::shard::commits::Commits;
use crate::shard::copies::Copies;
use crate::shard::erasure::Erasure;
use crate::shard::events::{Events, open_events};
use crate::shard::growing::Tails;
use crate::shard::health::{Health, load_times};
use crate::shard::join::Joiner;
use crate::shard::migrate::Gate;
use crate::shard::objects::Objects;
use crate::shard::readers::{Readers, open_readable};
use crate::shard::registrar::Registrar;
use crate::shard::replica::{Dates, Proposals, Replica, Reserves};
use crate::shard::replication::{LeftPins, Replication, ReplicationEvent, ReplicationOptions};
use crate::shard::streams::Streams;
use crate::shard::uploads::Uploads;
use crate::state::manifest::State;
use crate::store::records::Queue;
use crate::uring::{Notify, Priority, Reserve};

impl Shard {
    /// Opens a shard. It waits for its group until [`start`](Self::start) is called.
    ///
    /// # Errors
    /// The event files cannot be read or written, or the pins cannot be listed.
    pub async fn open(options: ShardOptions) -> Result<Self, StartError> {
        let ShardOptions { id, node, incarnation, store, transport, addresses, serve_limiter, .. } = options;
        let ShardOptions { journal, scheduler, problems, chunk_cache, health, serving, manifest, .. } =
            options;
        let ShardOptions { delete_grace, spread, helpers, neighbours, resolver, pacer, derive_page, .. } =
            options;
        let dates = Dates::new(options.clocks);
        let past_rules = options.past_rules;
        let past_seat = store.space.join_board(&options.pasts, id).await.map_err(StartError::Segments)?;
        let receiving = pacer.clone();
        let neighbours = Cell::new(neighbours);
        let options =
            ReplicationOptions { delete_grace, spread, helpers, neighbours, resolver, pacer, derive_page };
        let (files, log) = open_events(&journal).await.map_err(|errno| StartError::Events { errno })?;
        let times = load_times(&journal).await;
        let versions = open_readable(&journal, &store).await.map_err(StartError::Segments)?;
        let was_readable = versions.is_some();
        let versions = versions.unwrap_or_default();
        let reserves = Reserves { files: store.space.keep_reserve(), log: Reserve::on(journal.clone()) };
        let replica = Rc::new(Replica {
            id,
            node,
            incarnation,
            manifest,
            store,
            transport,
            addresses,
            serve_limiter,
            journal,
            problems,
            reserves,
            past_seat,
            dates,
            changed: Notify::default(),
            gate: Gate::default(),
            running: Default::default(),
        });
        Ok(Self(Rc::new_cyclic(|shard: &Weak<Parts>| {
            let proposals = Rc::new(Proposals::new(&replica));
            let weak = Weak::clone(shard);
            let on_sealed = Box::new(move |entry| with(&weak, |shard| shard.sealed(&entry)));
            let tails =
                Rc::new(Tails::new(&replica, &proposals, receiving.clone(), serving.clone(), on_sealed));
            let weak = Weak::clone(shard);
            let on_event =
                Box::new(move |event: ReplicationEvent<'_>| with(&weak, |shard| shard.react(event)));
            let replication = Replication::new(&replica, &proposals, &tails, options, on_event);
            let events = Rc::new(Events::new(&replica, &replication, files, log));
            let health = Rc::new(Health::new(&replica, &replication, &events, health, times));
            let copies = Rc::new(Copies::new(&replica, &tails, &replication, &health));
            let commits = Rc::new(Commits::new(&replica, &proposals, &replication, &copies));
            let readers = Rc::new(Readers::new(&replica, &replication, &health, versions, chunk_cache));
            let joiner = Rc::new(Joiner::new(&replica, &replication, &readers));
            let streams = Rc::new(Streams::new(&replica, &joiner, replication.stats(), &receiving, &serving));
            let objects =
                Rc::new(Objects::new(&replica, &proposals, &replication, &streams, &commits, &copies));
            Parts {
                uploads: Rc::new(Uploads::new(&replica, &proposals)),
                buckets: Rc::new(Buckets::new(&replica, &proposals, past_rules)),
                erasure: Rc::new(Erasure::new(&replica, &proposals, &replication, &events, &readers)),
                replica,
                proposals,
                tails,
                replication,
                events,
                health,
                readers,
                joiner,
                streams,
                commits,
                copies,
                objects,
                registrar: OnceCell::new(),
                scheduler,
                was_readable,
            }
        })))
    }

    /// Returns the callback that the group calls after it has applied an entry or a snapshot. The callback holds the
    /// shard weakly, because the shard owns the group.
    #[must_use]
    pub fn hook(&self) -> Hook<State> {
        let shard = Rc::downgrade(&self.0);
        Rc::new(move |applied| with(&shard, |shard| shard.applied(applied)))
    }

    /// Begins to work with the shard's group. Compares the files on the disk with the manifest first, then fetches
    /// missing segments.
    ///
    /// # Errors
    /// The disk refuses an operation, or a record on it cannot be read.
    pub async fn start(&self, group: Group<State>) -> Result<(), StartError> {
        let Parts { replica, proposals, replication, events, readers, .. } = &**self;
        if group.is_log_lost() {
            events.log().log_is_lost();
        }
        proposals.load_session().await.map_err(StartError::Session)?;
        let queue = Queue::open(replica.journal.clone(), Some(self.scheduler.clone())).await;
        let registrar =
            Registrar::new(replica, proposals, replication, &self.commits, queue.map_err(StartError::Queue)?);
        assert!(self.registrar.set(Rc::new(registrar)).is_ok(), "a shard is started once");
        replication.settle_files(&group, || readers.kept()).await.map_err(StartError::Segments)?;
        group.guard_voters(self.tails.guard_of_voters());
        let weak = Rc::downgrade(replication);
        group.keep_log_from(Box::new(move || weak.upgrade()?.first_kept_in_log()));
        replica.set_group(group);
        replication.keep_puts_before_snapshots();
        self.buckets.start(&replica.manifest());
        readers.serve_remote_readers();
        readers.confirm_readable(self.was_readable);
        self.tails.load().await.map_err(StartError::Segments)?;
        replication.create_driver();
        self.uploads.follow(&replica.manifest());
        self.uploads.answer_store();
        events.log().manifest_is_at(replica.manifest().applied());
        events.report_held(&replica.manifest());
        events.report_held_back();

        replica.start();
        events.begin();
        replica.spawn(Priority::Urgent, self.clone().announce_forever());
        replication.begin_tasks();
        replica.spawn(Priority::Bulk, self.clone().review_forever());
        self.health.begin_tasks();
        self.erasure.follow(&replica.manifest());
        if !replica.store.pins.knows_pins() {
            replica.spawn(Priority::Bulk, Rc::clone(replication).remove_left_pins());
        }
        replica.spawn(Priority::Urgent, Rc::clone(self.registrar()).register_forever());
        Ok(())
    }

    /// Lets the shard use all of its formats, because every peer reads them. Until then its changes wait. A further
    /// call does nothing.
    pub fn open_gate(&self) {
        if self.replica.gate.open() {
            self.replica.spawn(Priority::Urgent, Rc::clone(&self.tails).keep_forever());
            self.replica.spawn(Priority::Urgent, Rc::clone(&self.proposals).begin_conditions());
            self.replica.changed.notify();
        }
    }

    /// Lets the shard use the formats of level 20 too. Its next entry switches the manifest to their rules.
    pub fn use_new_formats(&self) {
        self.replica.gate.raise();
    }

    /// Tells other nodes from now on which files this one has. `refuses_changes` returns whether this node refuses new
    /// changes of the shard.
    pub(crate) fn serve_holdings(&self, refuses_changes: Box<dyn Fn() -> bool>) {
        // The registrar holds the commits, and these hold the copies.
        let registrar = Rc::downgrade(self.registrar());
        self.copies.serve(Box::new(move || {
            refuses_changes() && registrar.upgrade().is_some_and(|one| one.is_empty())
        }));
    }

    /// Stops all tasks of the shard and shuts its group down. Staged files stay.
    pub async fn stop(&self) {
        self.replication.land_before_stop().await;
        self.replica.stop();
        self.replica.past_seat.leave();
        self.replication.stop();
        self.tails.wake();
        self.health.stop().await;
        self.replica.store.pins.write_records().await;
        if let Some(registrar) = self.registrar.get() {
            registrar.close().await;
        }
        let Some(group) = self.replica.opened_group() else { return };
        if let Err(error) = group.shut_down().await {
            tracing::error!(%error, shard = %self.replica.id, "the log had stopped before");
        }
        self.replica.changed.notify();
        // The node may give the shard up, with its log.
        self.replica.store.trash.save_history().await;
        self.events.close().await;
    }

    /// Stops the shard, and ends its views and the tasks that still wait.
    pub async fn close(&self) {
        self.stop().await;
        self.replica.abort_tasks();
        self.readers.end_views();
    }

    /// Returns the pins that readers on this node have of a closed shard.
    #[must_use]
    pub fn left_pins(&self) -> LeftPins {
        // A closed shard serves no other node.
        self.readers.give_up_for_peers("the shard is closed");
        self.replication.left_pins()
    }

    /// Looks for stuck segments, and for files that no reader, fetch or put needs any more.
    async fn review_forever(self) {
        let replica = &self.replica;
        while !replica.stops_within(self.readers.review_interval()).await {
            if replica.is_reserve_reached() {
                replica.look_at_reserves().await;
            }
            self.buckets.post(&replica.manifest());
            self.replication.look_at_stuck();
            self.copies.look_for_deleted();
            self.readers.review().await;
            replica.store.staging.discard_useless().await;
            let is_listed = |path: &str| replica.manifest().by_path(path).is_some();
            replica
                .store
                .pins
                .drop_put_drafts(|path| !self.objects.hidden.is_claimed(path) && !is_listed(path))
                .await;
        }
    }
}

/// Calls a function with a shard, unless that is gone.
fn with(shard: &Weak<Parts>, react: impl FnOnce(&Shard)) {
    if let Some(parts) = shard.upgrade() {
        react(&Shard(parts));
    }
}
