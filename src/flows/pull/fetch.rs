//! The fetching part of a pull: keeps the transfer plan filled until every wanted file has landed or was given up.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use super::endpoint::SOURCE;
use super::listing::{Boxed, Listed};
use super::remote_listing::Busy;
use super::report::{FileFailure, PullError, PullOptions, PullProgress};
use crate::base::config::Work;
use crate::base::ids::{GroupId, SegmentId};
use crate::base::limits::{FETCH_ATTEMPTS_MAX, SOURCE_BUSY_MAX};
use crate::base::stats::TransferStats;
use crate::net::transfer::{Driver, Failure, Fetcher, Helpers, Pacer, Plan, Unavailable, Want};
use crate::net::transport::{Peer, Transport};
use crate::store::segment::{Attributes, Store};
use crate::uring::{Core, DESCRIPTORS, Notify, Priority};

/// Fewest files that land before the inventory is packed again. Fewer leave about a MiB unused.
const UNPACKED_FILES_MIN: u64 = 16 * 1024;

/// Files by the id that they land under. The tree holds boxes, because a tree that grows at its end is half empty.
pub(crate) type Files = BTreeMap<SegmentId, Boxed>;

/// Files that could not be fetched, with the reason.
pub(crate) type Losses = Vec<(Listed, FileFailure)>;

/// Fetches files into one store.
pub(crate) struct Fetching {
    options: PullOptions,
    store: Rc<Store>,
    stats: Rc<TransferStats>,
    pacer: Pacer,
    /// Files that have not landed. The inventory grows into the memory that the others leave.
    listed: RefCell<Files>,
    /// Files that failed in `FETCH_ATTEMPTS_MAX` attempts.
    lost: RefCell<BTreeMap<SegmentId, FileFailure>>,
    /// Whether a fetch has failed, so that the plan is searched for files to give up.
    has_failed: Cell<bool>,
    progress: Cell<PullProgress>,
    changed: Rc<Notify>,
    full: Cell<bool>,
    busy: Cell<Busy>,
}

impl Fetching {
    pub(crate) fn new(
        options: &PullOptions,
        store: &Rc<Store>,
        listed: Files,
        progress: PullProgress,
        stats: &Rc<TransferStats>,
        pacer: Pacer,
    ) -> Rc<Self> {
        Rc::new(Self {
            options: options.clone(),
            store: Rc::clone(store),
            stats: Rc::clone(stats),
            pacer,
            listed: RefCell::new(listed),
            lost: RefCell::default(),
            has_failed: Cell::new(false),
            progress: Cell::new(progress),
            changed: Rc::default(),
            full: Cell::new(false),
            busy: Cell::default(),
        })
    }

    /// Makes the files get the modes and times of the list.
    pub(crate) fn give_attributes(self: &Rc<Self>) {
        let me = Rc::downgrade(self);
        self.store.permissions.find_attributes_by(move |id| me.upgrade()?.attributes_of(id));
    }

    /// Makes new files and folders get no more rights than they have at the source.
    pub(crate) fn give_modes(self: &Rc<Self>, of_folder: impl Fn(&str) -> Option<u32> + 'static) {
        let me = Rc::downgrade(self);
        self.store
            .permissions
            .find_modes_by(move |id| Some(me.upgrade()?.attributes_of(id)?.mode), of_folder);
    }

    /// Progress of the pull so far.
    pub(crate) fn progress(&self) -> PullProgress {
        self.progress.get()
    }

    /// Fetches all files. Returns those that were given up.
    pub(crate) async fn run(
        self: Rc<Self>,
        transport: Transport,
        peer: Peer,
        helpers: Option<Rc<Helpers>>,
        tell: Rc<dyn Fn(PullProgress)>,
    ) -> Result<Losses, PullError> {
        tell(self.progress.get());
        let store = Rc::clone(&self.store);
        let stats = Rc::clone(&self.stats);
        let fetcher = Fetcher::new(transport, store, GroupId::CLUSTER, stats);
        let fetcher = fetcher.with_helpers(helpers).with_pacer(self.pacer.clone());
        let me = Rc::clone(&self);
        let changed = Rc::clone(&self.changed);
        let hook = Box::new(move |id, done| {
            me.heard(id, done);
            tell(me.progress.get());
            changed.notify();
        });
        let driver = Driver::new(fetcher, Box::new(move |_| Some(peer)), hook, Rc::clone(&self.stats));
        driver.set_sources([SOURCE]);
        driver.narrow(fetches_max());
        let running = Core::current().spawn(Priority::Bulk, Rc::clone(&driver).run());
        let mut next = Some(SegmentId::default());
        let mut packed = self.progress.get().segments_done;
        let done = loop {
            let changed = self.changed.notified();
            self.give_up(&driver);
            // Files that do not fit the plan are offered again.
            let _has_room = driver.take_overflow();
            next = next.and_then(|first| self.plan_from(first, &driver));
            if let Some(done) = self.verdict(&driver, next.is_some()) {
                break done;
            }
            if is_packing_due(self.progress.get(), packed) {
                self.store.inventory.pack();
                packed = self.progress.get().segments_done;
            }
            changed.await;
        };
        driver.stop();
        running.abort();
        done
    }

    /// Plans the files from an id on. Returns the first one that does not fit the plan.
    fn plan_from(&self, first: SegmentId, driver: &Driver) -> Option<SegmentId> {
        let listed = self.listed.borrow();
        listed.range(first..).find(|(id, file)| !driver.want(wanted(**id, file))).map(|(id, _)| *id)
    }

    fn attributes_of(&self, id: SegmentId) -> Option<Attributes> {
        Some(self.listed.borrow().get(&id)?.attributes)
    }

    /// Records the end of one fetch.
    fn heard(&self, id: SegmentId, done: Result<(), Failure>) {
        let mut progress = self.progress.get();
        let bytes = self.stats.bytes_fetched.get();
        let now = Core::current().now();
        let is_busy = done == Err(Failure::Busy);
        self.busy.set(if is_busy { self.busy.get().again(bytes, now) } else { Busy::default() });
        progress.waits_for_source = is_busy;
        match done {
            Ok(()) => {
                progress.segments_done += 1;
                progress.bytes_done += self.listed.borrow_mut().remove(&id).map_or(0, |file| file.bytes);
                progress.waits_for_space = false;
            }
            Err(Failure::DiskFull) => {
                progress.waits_for_space = true;
                self.full.set(true);
            }
            Err(_) => self.has_failed.set(true),
        }
        self.progress.set(progress);
    }

    /// Returns the result of the pull if it is over.
    fn verdict(&self, driver: &Driver, more: bool) -> Option<Result<Losses, PullError>> {
        if self.full.get() && !self.options.wait_for_space {
            return Some(Err(PullError::DiskFull));
        }
        if self.busy.get().length >= SOURCE_BUSY_MAX {
            return Some(Err(PullError::Busy { address: self.options.address }));
        }
        if driver.with_plan(Plan::is_empty) && !more {
            let lost = self.lost.borrow();
            let listed = self.listed.borrow();
            let of = |(id, why): (&SegmentId, &FileFailure)| Some((Listed::clone(listed.get(id)?), *why));
            return Some(Ok(lost.iter().filter_map(of).collect()));
        }
        match self.has_failed.get() {
            true => driver.with_plan(|plan| self.lost_source(plan)).map(Err),
            false => None,
        }
    }

    /// Removes files that failed too often from the plan, because other files wait for its space.
    fn give_up(&self, driver: &Driver) {
        if !self.has_failed.get() {
            return;
        }
        let of = |failed: Unavailable| Some((failed.id, lost(failed.failure)?));
        let given_up: Vec<_> = driver.with_plan(|plan| self.hopeless(plan).filter_map(of).collect());
        for (id, _) in &given_up {
            driver.forget(*id);
        }
        self.lost.borrow_mut().extend(given_up);
    }

    /// Planned files that failed too often. The source digests a refused file anew, so one refusal is enough.
    fn hopeless<'p>(&self, plan: &'p Plan) -> impl Iterator<Item = Unavailable> + use<'p> {
        plan.unavailable()
            .filter(|failed| failed.attempts >= FETCH_ATTEMPTS_MAX || failed.failure == Failure::NotHere)
    }

    /// Returns why the source is lost, if every planned file failed too often.
    fn lost_source(&self, plan: &Plan) -> Option<PullError> {
        let first = self.hopeless(plan).next()?;
        if self.hopeless(plan).count() < plan.len() {
            return None;
        }
        if first.failure == Failure::NotAllowed {
            return Some(PullError::Refused { why: "the source refuses to serve".to_owned() });
        }
        Some(PullError::Unreachable { why: format!("{}: the connection is lost", self.options.address) })
    }
}

/// Returns whether to pack the inventory, which had `packed` records at the last time. Packing needs a pass over all
/// records, and memory for one tree. So it waits for an eighth of new ones, and is left out near the end of a pull.
fn is_packing_due(progress: PullProgress, packed: u64) -> bool {
    let done = progress.segments_done;
    done >= packed + (done / 8).max(UNPACKED_FILES_MIN) && progress.segments >= done + done / 4
}

/// Returns the number of fetches for which the process has descriptors. A fetch needs up to three: its file, its
/// folder, and its map of chunks or a folder above. A third of the free ones, at most 128, stays for connections and
/// other cores.
fn fetches_max() -> usize {
    let open = std::fs::read_dir(DESCRIPTORS).map_or(0, Iterator::count);
    let free = Core::current().descriptors_max().saturating_sub(open);
    ((free - (free / 3).min(128)) / 3).max(1)
}

/// Reason for which one file is given up; none if the failure concerns the source, the network or the whole disk.
fn lost(failure: Failure) -> Option<FileFailure> {
    match failure {
        Failure::NotHere => Some(FileFailure::Changed),
        Failure::Corrupt => Some(FileFailure::Damaged),
        Failure::Disk => Some(FileFailure::Disk),
        Failure::NotAllowed
        | Failure::Unreachable
        | Failure::NoProgress
        | Failure::Busy
        | Failure::DiskFull => None,
    }
}

fn wanted(id: SegmentId, file: &Listed) -> Want {
    Want {
        id,
        path: file.path.as_str().into(),
        bytes: file.bytes,
        root: file.root,
        origin: SOURCE,
        work: Work::Live,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of records at each packing, in a pull that has `have` of its files at the start.
    fn packings(have: u64, segments: u64) -> Vec<u64> {
        let mut all = Vec::new();
        for segments_done in (have..=segments).step_by(512) {
            let progress = PullProgress { segments, segments_done, ..PullProgress::default() };
            if is_packing_due(progress, all.last().copied().unwrap_or(have)) {
                all.push(segments_done);
            }
        }
        all
    }

    #[test]
    fn a_large_pull_packs_most_records_with_little_work_for_each() {
        for files in [200_000, 1_000_000, 10_000_000] {
            let all = packings(0, files);
            assert!(all.last().is_some_and(|last| 3 * last > 2 * files), "{all:?}");
            assert!(all.iter().sum::<u64>() < 7 * files, "{all:?}");
        }
        assert!(packings(0, 20_000).is_empty());
        assert!(packings(900_000, 1_000_000).is_empty());
    }
}
