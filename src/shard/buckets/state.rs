//! State of a shard's buckets, and the part of it that the trash needs.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use super::table::{Size, Table, below};
use crate::base::broken::{self, Broken};
use crate::base::buckets::{BUCKET_SETTINGS, DELETED_BUCKET, KEEP_LABEL, Life, Stamp};
use crate::base::ids::{LogIndex, Nanos};
use crate::base::limits::PROPOSE_TIMEOUT;
use crate::shard::replica::{Proposals, Replica};
use crate::state::manifest::{Changes, Entry, State};
use crate::store::segment::Past;
use crate::uring::{Core, Priority};

/// Pause between two looks whether the log has its time.
const PAUSE: Nanos = Nanos::from_millis(250);

/// Owner of the sizes of a shard's buckets.
pub struct Buckets {
    replica: Rc<Replica>,
    proposals: Rc<Proposals>,
    table: RefCell<Table>,
    is_following: Cell<bool>,
    /// Entry after which a start has applied only entries without a command, before the manifest was first read.
    passed_after: Cell<Option<LogIndex>>,
    /// Whether the shard has had a bucket. Only then does the trash keep ranges.
    is_used: Cell<bool>,
    /// Era and time of the log after the last entry, if it has a time.
    time: Cell<Option<(u64, u64)>>,
    is_dating: Cell<bool>,
}

impl Buckets {
    pub(crate) fn new(replica: &Rc<Replica>, proposals: &Rc<Proposals>) -> Self {
        Self {
            replica: Rc::clone(replica),
            proposals: Rc::clone(proposals),
            table: RefCell::default(),
            is_following: Cell::default(),
            passed_after: Cell::default(),
            is_used: Cell::default(),
            time: Cell::default(),
            is_dating: Cell::default(),
        }
    }

    /// Begins with the manifest of a start, unless the start has applied entries.
    pub(crate) fn start(self: &Rc<Self>, state: &State) {
        if !self.is_following.get() {
            let from = self.passed_after.get().unwrap_or(state.applied());
            self.follow(state);
            self.cover(from, state.applied());
        }
        let store = self.replica.store.clone();
        // No start applies the entries of a snapshot again, so their notes are flushed first.
        self.replica.group().before_snapshot(Rc::new(move || {
            let store = store.clone();
            Box::pin(async move {
                if !broken::is(Broken::NotesOutrun) {
                    store.trash.save_history().await;
                }
            })
        }));
    }

    /// Reads the manifest of a snapshot. The entries before it stay a gap in the notes.
    pub(crate) fn follow(self: &Rc<Self>, state: &State) {
        self.passed_after.set(None);
        self.count_anew(state);
        self.note_time(state, true);
        self.cover(state.applied(), state.applied());
    }

    /// Notes the changes of an entry, before the trash gets its removals.
    pub(crate) fn note(self: &Rc<Self>, changes: &Changes, state: &State) {
        let is_first = !self.is_following.get();
        if is_first {
            self.count_anew(state);
        }
        self.table.borrow_mut().apply(changes, state, is_first);
        let was_used = self.is_used.replace(self.is_used.get() || self.table.borrow().has_any());
        let is_setting = |entry: &Rc<Entry>| entry.path().as_str().starts_with(BUCKET_SETTINGS);
        self.note_time(state, is_first || !was_used || changes.came().chain(changes.went()).any(is_setting));
    }

    /// Notes that the trash has got all removals of an entry.
    pub(crate) fn note_applied(&self, index: LogIndex) {
        let from = self.passed_after.take().unwrap_or(LogIndex(index.0.saturating_sub(1)));
        if self.is_following.get() {
            self.cover(from, index);
        } else {
            self.passed_after.set(Some(from));
        }
    }

    /// Lets the log get a time, if it has buckets. Otherwise the first write after an upgrade or a recovery could not
    /// be undone.
    fn date_soon(self: &Rc<Self>) {
        if self.lacks_time() && !self.is_dating.replace(true) {
            self.replica.spawn(Priority::Bulk, Rc::clone(self).date());
        }
    }

    /// Returns the place in the past of a segment that the entry at this index has removed.
    pub(crate) fn past_of(&self, entry: &Entry, index: LogIndex) -> Past {
        match self.time.get().filter(|_| self.table.borrow().had(entry)) {
            Some((era, time)) => {
                Past::Dated(Life { era, began: entry.dated_at.0, ended: Stamp { index: index.0, time } })
            }
            None => Past::None,
        }
    }

    /// Returns the place of a segment that a snapshot has removed. Call this before `follow`.
    pub(crate) fn undated_past_of(&self, entry: &Entry, snapshot: &State) -> Past {
        if snapshot.clock().is_some() && self.table.borrow().had(entry) { Past::Undated } else { Past::None }
    }

    /// Returns the name and the size of each bucket.
    pub(crate) fn sizes(&self) -> Vec<(String, Size)> {
        self.table.borrow().sizes.iter().map(|(name, size)| (name.to_string(), *size)).collect()
    }

    /// Returns the bytes of a bucket's keys.
    pub(crate) fn bytes_of(&self, bucket: &str) -> u64 {
        self.table.borrow().sizes.get(bucket).map_or(0, |size| size.bytes)
    }

    fn count_anew(&self, state: &State) {
        self.is_following.set(true);
        let table = Table::of(state);
        let has_deleted = state.labelled(DELETED_BUCKET, "", None).next().is_some();
        self.is_used.set(self.is_used.get() || table.has_any() || has_deleted);
        self.table.replace(table);
    }

    /// Takes the time of a state. Tells the trash the settings if they may have changed, or another era has begun.
    fn note_time(self: &Rc<Self>, state: &State, has_settings: bool) {
        if !self.is_used.get() {
            return;
        }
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

    fn cover(&self, from: LogIndex, to: LogIndex) {
        if let Some((era, time)) = self.time.get() {
            self.replica.store.trash.cover_in_trash(era, Stamp { index: from.0, time }, to.0);
        }
    }

    fn lacks_time(&self) -> bool {
        self.time.get().is_none() && self.table.borrow().has_any()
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
