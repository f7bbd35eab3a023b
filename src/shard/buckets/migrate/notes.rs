//! Tells the trash which removals belong to a bucket, and for which entries it has all of them. That ends with the
//! switch. The settings still reach the trash after it, because they decide how long its versions stay.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::base::broken::{self, Broken};
use crate::base::buckets::{BUCKET_SETTINGS, DELETED_BUCKET, KEEP_LABEL, Life, Stamp};
use crate::base::ids::{LogIndex, Nanos};
use crate::base::limits::PROPOSE_TIMEOUT;
use crate::shard::buckets::table::{Table, below};
use crate::shard::replica::{Proposals, Replica};
use crate::state::manifest::{Changes, Entry, State};
use crate::store::segment::Past;
use crate::uring::{Core, Priority};

/// Pause between two looks whether the log has its time.
const PAUSE: Nanos = Nanos::from_millis(250);

pub(in crate::shard::buckets) struct Notes {
    replica: Rc<Replica>,
    proposals: Rc<Proposals>,
    /// Entry after which a start has applied only entries without a command, before the manifest was first read.
    passed_after: Cell<Option<LogIndex>>,
    /// Whether the shard has had a bucket. Only then does the trash keep ranges.
    is_used: Cell<bool>,
    has_buckets: Cell<bool>,
    /// Era and time of the log after the last entry, if it has a time.
    time: Cell<Option<(u64, u64)>>,
    switched: Cell<Option<Stamp>>,
    is_dating: Cell<bool>,
}

impl Notes {
    pub(in crate::shard::buckets) fn new(replica: &Rc<Replica>, proposals: &Rc<Proposals>) -> Self {
        Self {
            replica: Rc::clone(replica),
            proposals: Rc::clone(proposals),
            passed_after: Cell::default(),
            is_used: Cell::default(),
            has_buckets: Cell::default(),
            time: Cell::default(),
            switched: Cell::default(),
            is_dating: Cell::default(),
        }
    }

    /// Has the notes flushed before each snapshot, because no start applies its entries again.
    pub(in crate::shard::buckets) fn save_before_snapshots(&self) {
        let store = self.replica.store.clone();
        self.replica.group().before_snapshot(Rc::new(move || {
            let store = store.clone();
            Box::pin(async move {
                if !broken::is(Broken::NotesOutrun) {
                    store.trash.save_history().await;
                }
            })
        }));
    }

    /// Reads the manifest of a start or of a snapshot. The entries before a snapshot stay a gap in the notes.
    pub(in crate::shard::buckets) fn follow(self: &Rc<Self>, state: &State, table: &Table, is_start: bool) {
        let from = self.passed_after.take().filter(|_| is_start).unwrap_or(state.applied());
        self.note(&Changes::default(), state, table, true);
        self.cover(state.applied(), state.applied());
        self.cover(from, state.applied());
    }

    /// Notes the changes of an entry, before the trash gets its removals.
    pub(in crate::shard::buckets) fn note(
        self: &Rc<Self>,
        changes: &Changes,
        state: &State,
        table: &Table,
        is_first: bool,
    ) {
        let has_deleted = || is_first && state.labelled(DELETED_BUCKET, "", None).next().is_some();
        self.has_buckets.set(table.has_any());
        self.switched.set(state.switched());
        let was_used = self.is_used.replace(self.is_used.get() || table.has_any() || has_deleted());
        if !self.is_used.get() {
            return;
        }
        let is_setting = |entry: &Rc<Entry>| entry.path().as_str().starts_with(BUCKET_SETTINGS);
        let has_settings = is_first || !was_used || changes.came().chain(changes.went()).any(is_setting);
        let time = state.clock().map(|clock| (clock.era.time, clock.now));
        let era_before = self.time.replace(time).map(|(era, _)| era);
        match time {
            None => self.date_soon(),
            Some((era, _)) if has_settings || era_before != Some(era) => {
                let keeps = below(state, BUCKET_SETTINGS)
                    .filter_map(|(name, entry)| Some((name, entry.label(KEEP_LABEL)?.parse().ok()?)));
                self.replica.store.trash.set_keeps(era, state.applied().0, &BTreeMap::from_iter(keeps));
            }
            Some(_) => {}
        }
    }

    /// Notes that the trash has got all removals of an entry. `is_following` tells that the manifest was read.
    pub(in crate::shard::buckets) fn note_applied(&self, index: LogIndex, is_following: bool) {
        let from = self.passed_after.take().unwrap_or(LogIndex(index.0.saturating_sub(1)));
        if is_following {
            self.cover(from, index);
        } else {
            self.passed_after.set(Some(from));
        }
    }

    /// Returns the place in the past of a key that the entry at this index has removed.
    pub(in crate::shard::buckets) fn past_of(&self, entry: &Entry, index: LogIndex) -> Past {
        match self.time.get().filter(|_| self.switched.get().is_none()) {
            Some((era, time)) => {
                Past::Dated(Life { era, began: entry.dated_at.0, ended: Stamp { index: index.0, time } })
            }
            None => Past::None,
        }
    }

    fn cover(&self, from: LogIndex, to: LogIndex) {
        let to = self.switched.get().map_or(to.0, |switched| switched.index.min(to.0));
        if let Some((era, time)) = self.time.get().filter(|_| from.0 <= to) {
            self.replica.store.trash.cover_in_trash(era, Stamp { index: from.0, time }, to);
        }
    }

    /// Lets the log get a time, if it has buckets. Otherwise the first write after an upgrade or a recovery could not
    /// be undone.
    fn date_soon(self: &Rc<Self>) {
        if self.lacks_time() && !self.is_dating.replace(true) {
            self.replica.spawn(Priority::Bulk, Rc::clone(self).date());
        }
    }

    fn lacks_time(&self) -> bool {
        self.time.get().is_none() && self.has_buckets.get()
    }

    async fn date(self: Rc<Self>) {
        while !self.replica.stops_within(PAUSE).await && self.lacks_time() {
            if self.replica.group().leader() == Some(self.replica.node) {
                // Any entry will do, and this one needs neither a session nor a lease.
                let _repeated = self.proposals.sweep(Core::current().now().plus(PROPOSE_TIMEOUT)).await;
            }
        }
        self.is_dating.set(false);
    }
}
