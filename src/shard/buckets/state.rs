//! State of a shard's buckets: their sizes, and the budgets for their past.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use super::budget::{Budget, Told};
use super::migrate::Notes;
use super::promise::{FirmPast, PastLimit};
use super::surplus::{gives_way, yielding};
use super::table::{Size, Table};
use super::voices::Voices;
use crate::base::broken::{self, Broken};
use crate::base::buckets::{BUCKET_SETTINGS, QUOTA_LABEL};
use crate::base::ids::{LogIndex, Nanos, NodeId, SegmentId};
use crate::base::problems::ProblemReporter;
use crate::base::wire;
use crate::shard::replica::{Proposals, Replica};
use crate::state::manifest::{Changes, Entry, State};
use crate::store::segment::{Past, TrashRules};
use crate::uring::{Core, Notify, Priority, Room};

/// Size of a version from which on the other shards of the disk learn of it at once.
const POSTED_BYTES_MIN: u64 = 256 << 10;

/// Owner of the sizes of a shard's buckets, and of the room of their past.
pub struct Buckets {
    pub(super) replica: Rc<Replica>,
    pub(super) proposals: Rc<Proposals>,
    pub(super) rules: TrashRules,
    pub(super) table: RefCell<Table>,
    is_following: Cell<bool>,
    notes: Rc<Notes>,
    /// Whether the tasks run, which only a shard with buckets needs.
    is_reviewed: Cell<bool>,
    pub(super) voices: RefCell<Voices>,
    pub(super) own_budget: Cell<Option<Budget>>,
    /// Charge of the pasts that give way, at the last review.
    pub(super) yielding: Cell<Room>,
    /// Time from which on the past has exceeded this node's budget, and not that of the voters.
    pub(super) outvoted_since: Cell<Option<Nanos>>,
    pub(super) leaving: RefCell<VecDeque<Leaving>>,
    /// Index of the last tick, and the time at which this node has applied it.
    pub(super) ticked: Cell<(u64, Nanos)>,
    /// Whether a start or a snapshot may have lost running time since that tick.
    pub(super) may_lack_time: Cell<bool>,
    /// Notified when a budget has arrived or has been made.
    pub(super) budgeted: Notify,
    /// Limit and time of the last put that this node has refused for the past of each bucket.
    pub(super) refusals: RefCell<BTreeMap<Rc<str>, (PastLimit, Nanos)>>,
    pub(super) problems: ProblemReporter,
}

/// Versions that one entry has forgotten. Their files go after the grace time.
pub(super) struct Leaving {
    /// Their ids, up to the last one whose file may still be there.
    pub(super) ids: Vec<SegmentId>,
    pub(super) room: Room,
    pub(super) since: Nanos,
}

/// Past of a bucket that may not give way, as a put meets it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FirmUse {
    /// Whether `--keep` promises the versions. Otherwise a restore holds them.
    pub is_promised: bool,
    /// Bytes that the versions are charged.
    pub bytes: u64,
    /// Limit for which the bucket takes no put.
    pub refusal: Option<PastLimit>,
}

impl Buckets {
    pub(crate) fn new(replica: &Rc<Replica>, proposals: &Rc<Proposals>, rules: TrashRules) -> Self {
        Self {
            replica: Rc::clone(replica),
            proposals: Rc::clone(proposals),
            rules,
            table: RefCell::default(),
            is_following: Cell::default(),
            notes: Rc::new(Notes::new(replica, proposals)),
            is_reviewed: Cell::default(),
            voices: RefCell::default(),
            own_budget: Cell::default(),
            yielding: Cell::default(),
            outvoted_since: Cell::default(),
            leaving: RefCell::default(),
            ticked: Cell::default(),
            may_lack_time: Cell::new(true),
            budgeted: Notify::default(),
            refusals: RefCell::default(),
            problems: replica.problems.reporter(),
        }
    }

    /// Begins with the manifest of a start, unless the start has applied entries.
    pub(crate) fn start(self: &Rc<Self>, state: &State) {
        if !self.is_following.get() {
            self.count_anew(state);
            self.notes.follow(state, &self.table.borrow(), true);
        }
        self.notes.save_before_snapshots();
    }

    /// Reads the manifest of a snapshot.
    pub(crate) fn follow(self: &Rc<Self>, state: &State) {
        self.count_anew(state);
        self.notes.follow(state, &self.table.borrow(), false);
    }

    /// Notes the changes of an entry, before the trash gets its removals.
    pub(crate) fn note(self: &Rc<Self>, changes: &Changes, state: &State) {
        let is_first = !self.is_following.get();
        if is_first {
            self.count_anew(state);
        }
        let stored = self.table.borrow().stored;
        self.table.borrow_mut().apply(changes, state, is_first);
        self.notes.note(changes, state, &self.table.borrow(), is_first);
        self.note_state(state);
        if !self.is_reviewed.get() {
            return;
        }
        let freed = stored.less(self.table.borrow().stored);
        // Before the switch, no review would end that count.
        let is_counted = state.switched().is_some() || broken::is(Broken::LeavingBeforeSwitch);
        if freed != Room::default() && is_counted {
            self.note_leaving(changes.went().map(|entry| entry.id), freed);
        }
        // The next put has to know of the room that would give way. Small versions can wait for the next review.
        let is_large = |version: &Rc<Entry>| version.bytes >= POSTED_BYTES_MIN;
        let is_setting = |entry: &Rc<Entry>| entry.path().as_str().starts_with(BUCKET_SETTINGS);
        let has_settings = changes.came().any(is_setting);
        if has_settings || state.erased_at() == state.applied() {
            self.refusals.borrow_mut().clear();
        }
        if changes.kept.iter().any(is_large)
            || has_settings
            || (changes.went().next().is_some() && self.replica.is_reserve_reached())
        {
            self.post(state);
        }
    }

    /// Notes that the trash has got all removals of an entry.
    pub(crate) fn note_applied(&self, index: LogIndex) {
        self.notes.note_applied(index, self.is_following.get());
    }

    /// Notes that the past of a bucket has cost it a put.
    pub fn note_refusal(&self, bucket: &str, limit: PastLimit) {
        let pasts = &self.table.borrow().pasts;
        let mut refusals = self.refusals.borrow_mut();
        refusals.retain(|name, _| pasts.contains_key(name));
        refusals.insert(bucket.into(), (limit, Core::current().now()));
    }

    /// Notes the budget that a member has announced. It counts until the last clone of `stream` is dropped.
    pub(crate) fn hear(&self, node: NodeId, told: &wire::Budget, stream: &Rc<()>) {
        self.voices.borrow_mut().hear(node, Budget::of_frame(told), stream);
        self.budgeted.notify();
    }

    /// Returns the budget that this node announces, once every member reads that frame.
    pub(crate) fn announcement(&self) -> Option<wire::Budget> {
        self.own_budget.get().map(|budget| budget.frame(self.replica.id))
    }

    /// Returns the place in the past of a segment that the entry at this index has removed.
    pub(crate) fn past_of(&self, entry: &Entry, index: LogIndex) -> Past {
        if self.table.borrow().had(entry) { self.notes.past_of(entry, index) } else { Past::None }
    }

    /// Returns the place of a segment that a snapshot has removed. Call this before `follow`.
    pub(crate) fn undated_past_of(&self, entry: &Entry, snapshot: &State) -> Past {
        if snapshot.clock().is_some() && self.table.borrow().had(entry) { Past::Undated } else { Past::None }
    }

    /// Returns the name and the size of each bucket.
    pub(crate) fn sizes(&self) -> Vec<(String, Size)> {
        self.table.borrow().sizes.iter().map(|(name, size)| (name.to_string(), *size)).collect()
    }

    /// Returns each bucket that has versions, with the bytes that they are charged. Their number counts as inodes.
    pub fn pasts(&self) -> Vec<(String, Room)> {
        self.table.borrow().pasts.iter().map(|(name, past)| (name.to_string(), *past)).collect()
    }

    /// Returns the bytes of a bucket's keys.
    pub(crate) fn bytes_of(&self, bucket: &str) -> u64 {
        self.table.borrow().sizes.get(bucket).map_or(0, |size| size.bytes)
    }

    /// Returns the past of a bucket, if a promise or a hold keeps it.
    pub fn firm_use(&self, state: &State, bucket: &str) -> Option<FirmUse> {
        let past = self.firm_past(state, bucket)?;
        let refusal =
            past.refusal().filter(|_| past.charge.inodes > 0 && !broken::is(Broken::FirmPastUnlimited));
        Some(FirmUse { is_promised: past.is_promised, bytes: past.charge.bytes, refusal })
    }

    pub(super) fn firm_past(&self, state: &State, bucket: &str) -> Option<FirmPast> {
        if state.switched().is_none() || gives_way(state, bucket) {
            return None;
        }
        let table = self.table.borrow();
        let is_promised = state.keep_of(bucket).is_some_and(|keep| keep.0 > 0);
        let settings = state.by_path(&format!("{BUCKET_SETTINGS}{bucket}")).filter(|_| is_promised);
        let quota = settings.and_then(|settings| settings.label(QUOTA_LABEL)?.parse::<u64>().ok());
        Some(FirmPast {
            charge: table.pasts.get(bucket).copied().unwrap_or_default(),
            is_promised,
            below_quota: quota.map(|quota| quota.saturating_sub(self.bytes_of(bucket))),
            stored: table.stored,
            firm_entries: (state.len() as u64).saturating_sub(self.yielding.get().inodes),
            budget: self.agreed_budget(),
        })
    }

    /// Returns the budget of the voters.
    pub(super) fn agreed_budget(&self) -> Option<Budget> {
        let now = Core::current().now();
        let voices = self.voices.borrow();
        Budget::agreed(&self.replica.opened_group()?.voter_sets(), self.yielding.get(), |node| {
            match node == self.replica.node {
                true => self.own_budget.get().map_or(Told::NotYet, Told::Budget),
                false => voices.told(node, now),
            }
        })
    }

    fn count_anew(self: &Rc<Self>, state: &State) {
        self.is_following.set(true);
        self.table.replace(Table::of(state));
        self.yielding.set(yielding(state, &self.table.borrow()));
        self.may_lack_time.set(true);
        self.note_state(state);
    }

    /// Notes a tick, and begins the tasks with the first bucket.
    fn note_state(self: &Rc<Self>, state: &State) {
        let (tick, _) = state.last_tick();
        if self.ticked.get().0 != tick.index {
            self.ticked.set((tick.index, Core::current().now()));
        }
        let has_buckets = || self.table.borrow().has_any() || !self.table.borrow().pasts.is_empty();
        if !self.is_reviewed.get() && has_buckets() {
            self.is_reviewed.set(true);
            self.replica.spawn(Priority::Bulk, Rc::clone(self).review_forever());
            self.replica.spawn(Priority::Bulk, Rc::clone(self).tick_forever());
        }
    }
}
