//! Chooses the versions that the next tick is to forget. Pure.
//!
//! Versions go when their time is over. Those without a promise and a hold also go for the budget: the largest such
//! past gives way first, so that the churn of one bucket leaves the few versions of another.

use std::collections::{BTreeMap, BinaryHeap};
use std::iter::Peekable;
use std::rc::Rc;

use super::budget::Budget;
use super::table::{Content, Table, VERSION_BYTES};
use crate::base::ids::{LogIndex, Nanos};
use crate::base::limits::ENTRIES_MAX;
use crate::state::manifest::{Ages, Entry, FORGOTTEN_MAX, Forget, State};
use crate::uring::Room;

/// Entries of a manifest from which on the versions without a promise go, so that no put finds it full.
const ENTRIES_WITH_PAST_MAX: u64 = ENTRIES_MAX as u64 / 10 * 9;

/// Versions that are to go.
#[derive(Default, PartialEq, Eq, Debug)]
pub(super) struct Surplus {
    pub(super) forget: Vec<Forget>,
    /// Bucket with the youngest version that goes for the budget, and the running time at that version's removal.
    pub(super) youngest: Option<(Nanos, Rc<str>)>,
}

/// Walk through the past of one bucket.
struct Cut<'a> {
    bucket: &'a Rc<str>,
    versions: Peekable<Box<dyn Iterator<Item = &'a Rc<Entry>> + 'a>>,
    /// Charge of the versions that stay.
    left: Room,
    /// Number of versions with each content that go.
    going: BTreeMap<Content, u32>,
    to: Option<LogIndex>,
}

/// Returns whether neither a promise nor a hold keeps the past of a bucket.
pub(super) fn gives_way(state: &State, bucket: &str) -> bool {
    state.keep_of(bucket).is_none_or(|keep| keep.0 == 0) && state.held_at(bucket).is_none()
}

/// Returns the charge of all pasts that give way.
pub(super) fn yielding(state: &State, table: &Table) -> Room {
    let pasts = table.pasts.iter().filter(|(bucket, _)| gives_way(state, bucket));
    pasts.fold(Room::default(), |sum, (_, past)| sum.plus(*past))
}

/// Returns the versions that are to go. Nothing ages without `ages`, and nothing goes for room without a budget.
pub(super) fn surplus(state: &State, table: &Table, budget: Option<Budget>, ages: Option<Ages>) -> Surplus {
    let mut steps = FORGOTTEN_MAX;
    let mut cuts = Vec::from_iter(table.pasts.iter().map(|(bucket, past)| Cut::new(state, bucket, *past)));
    for cut in &mut cuts {
        let keep = state.keep_of(cut.bucket).or(budget.map(|budget| budget.keep));
        let horizon = state.given_up_to(cut.bucket);
        let held_at = state.held_at(cut.bucket).unwrap_or(LogIndex(u64::MAX));
        let is_over = |version: &Entry| {
            let has_aged = |keep: Nanos| keep.0 == 0 || ages.is_some_and(|ages| ages.has_aged(version, keep));
            version.id.index <= horizon || (version.id.index <= held_at && keep.is_some_and(has_aged))
        };
        while steps > 0 && cut.versions.peek().is_some_and(|version| is_over(version)) {
            cut.take(table);
            steps -= 1;
        }
    }
    let youngest = budget.and_then(|budget| cut_for_room(state, table, &mut cuts, budget.affords, steps));
    let forget = cuts.iter().filter_map(|cut| Some(Forget { bucket: cut.bucket.to_string(), to: cut.to? }));
    Surplus { forget: forget.collect(), youngest }
}

/// Takes up to `steps` versions that give way, until the others fit. Returns the youngest of them.
fn cut_for_room(
    state: &State,
    table: &Table,
    cuts: &mut [Cut<'_>],
    affords: Room,
    mut steps: usize,
) -> Option<(Nanos, Rc<str>)> {
    let exposed = Vec::from_iter((0..cuts.len()).filter(|at| gives_way(state, cuts[*at].bucket)));
    let firm_entries = (state.len() as u64).saturating_sub(yielding(state, table).inodes);
    let affords =
        Room { inodes: affords.inodes.min(ENTRIES_WITH_PAST_MAX.saturating_sub(firm_entries)), ..affords };
    let mut left = exposed.iter().fold(Room::default(), |sum, at| sum.plus(cuts[*at].left));
    let mut youngest = None;
    let measures: [fn(Room) -> u64; 2] = [|room| room.bytes, |room| room.inodes];
    for size in measures {
        let mut largest = BinaryHeap::from_iter(exposed.iter().map(|at| (size(cuts[*at].left), *at)));
        while steps > 0 && size(left) > size(affords) {
            let Some((_, at)) = largest.pop() else { break };
            let cut = &mut cuts[at];
            let before = cut.left;
            let Some(ran) = cut.take(table) else { continue };
            youngest = youngest.max(Some((ran, Rc::clone(cut.bucket))));
            left = left.less(before.less(cut.left));
            largest.push((size(cut.left), at));
            steps -= 1;
        }
    }
    youngest
}

impl<'a> Cut<'a> {
    fn new(state: &'a State, bucket: &'a Rc<str>, past: Room) -> Self {
        let versions: Box<dyn Iterator<Item = _>> = Box::new(state.kept(bucket, None));
        Self { bucket, versions: versions.peekable(), left: past, going: BTreeMap::new(), to: None }
    }

    /// Lets the oldest version go, and returns the running time at its removal.
    fn take(&mut self, table: &Table) -> Option<Nanos> {
        let version = self.versions.next()?;
        let content = Content::of(version);
        let going = self.going.entry(content).or_default();
        *going += 1;
        let (versions, charge) = table.charge_for(content, self.bucket);
        self.left = self
            .left
            .less(Room { bytes: VERSION_BYTES + if *going == versions { charge } else { 0 }, inodes: 1 });
        self.to = Some(version.id.index);
        Some(version.kept()?.ran)
    }
}
