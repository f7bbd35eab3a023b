//! Ends the copy of a growing file when the file is sealed or deleted.
//!
//! The log names paths, and a path may be used again. A copy can be ahead of the log: a start applies entries again.
//! So an entry ends a copy only if the copy is known to precede it. Any other copy is doubted, as are all copies after
//! a start or a snapshot, which tells no deletions. The other voters then decide: each opening leaves a record on a
//! majority, so a file that a majority lacks has ended. The voters may also have changed without the file, so an
//! engine's own file ends only with an entry that this node has seen.
//!
//! Bytes that the registered file lacks are never dropped. They go to the quarantine, and are a problem while they are
//! there.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::config::Work;
use crate::ids::{LogIndex, Nanos};
use crate::limits::{BACKOFF_FIRST, BACKOFF_MAX};
use crate::manifest::Entry;
use crate::problems::{Problem, ProblemKind, ProblemReporter};
use crate::tail::History;
use crate::uring::{Core, Priority, sleep};

use crate::shard::context::Inner;
use crate::shard::tail::TAIL_LABEL;
use crate::shard::tail::state::{Tail, disk};
use crate::shard::tail::types::TailError;

/// Longest time for the leader's word on the end of the log.
const BARRIER: Nanos = Nanos::from_secs(2);
/// Interval between two looks at the appends in the quarantine.
const LOOK: Nanos = Nanos::from_secs(5);

/// State of the shard about files that have ended.
#[derive(Default)]
pub(super) struct Ends {
    /// Index after which this node has seen every deletion of a file that grew. A writer that has applied less may not
    /// know that its file has ended.
    pub(super) last: Cell<LogIndex>,
    is_loaded: Cell<bool>,
    /// Deletions that were applied before the copies were loaded, by path.
    early: RefCell<BTreeMap<String, (Rc<Entry>, LogIndex)>>,
    /// Number of times that a copy was doubted.
    doubts: Cell<u64>,
    is_settling: Cell<bool>,
    /// Number of the task that reports the appends in the quarantine.
    reporting: Cell<u64>,
}

/// Doubt whether the file of a copy still grows.
pub(super) struct Doubt {
    /// Index up to which the file is known not to be sealed.
    unsealed_to: LogIndex,
    /// Deleted segment that may have been this file.
    deleted: Option<Rc<Entry>>,
    /// Reports an engine's file that stays although most voters lack it.
    problems: ProblemReporter,
}

/// Reason why a copy ends.
pub(super) enum End {
    Registered(Rc<Entry>),
    Deleted(Rc<Entry>),
    /// A majority of the voters has no record of the file.
    Forgotten,
}

impl Tail {
    /// Returns whether the copy is known to be older than the entry at this index. An epoch is above the index at which
    /// its writer has opened the file.
    pub(super) fn precedes(&self, index: LogIndex) -> bool {
        self.is_dated.get() || self.state.borrow().copy.promised.epoch <= index.0
    }

    /// Returns whether the copy has bytes that a writer may have acknowledged, and that the segment lacks.
    pub(super) fn exceeds(&self, entry: &Entry) -> bool {
        let history = &self.state.borrow().copy.history;
        sealed_history(entry).map_or(history.len() > entry.bytes, |sealed| history.exceeds(&sealed))
    }

    /// Ends the writer on this node, if there is one.
    pub(super) fn stop_writer(&self) {
        self.writing.borrow().iter().for_each(|writing| writing.end(TailError::Stopped));
        self.changed.notify();
    }
}

impl Inner {
    /// Reacts to a segment that is here now.
    pub(in crate::shard) fn tail_landed(self: &Rc<Self>, entry: &Rc<Entry>) {
        match self.tails.get(entry.path().as_str()) {
            Some(tail) if tail.precedes(entry.id.index) => {
                self.end_tail(&tail, End::Registered(Rc::clone(entry)))
            }
            Some(tail) => self.doubt_tail(&tail, entry.id.index, None),
            None => {}
        }
    }

    /// Reacts to the deletion of a segment at this index.
    pub(in crate::shard) fn tail_deleted(self: &Rc<Self>, entry: &Rc<Entry>, index: LogIndex) {
        let (ends, path) = (&self.tails.ends, entry.path().as_str());
        let (tail, has_grown) = (self.tails.get(path), entry.label(TAIL_LABEL).is_some());
        if has_grown || tail.is_some() {
            ends.last.set(ends.last.get().max(index));
        }
        match tail {
            _ if has_grown && !ends.is_loaded.get() => {
                ends.early.borrow_mut().insert(path.to_owned(), (Rc::clone(entry), index));
            }
            Some(tail) if tail.precedes(index) => self.end_tail(&tail, End::Deleted(Rc::clone(entry))),
            Some(tail) => self.doubt_tail(&tail, entry.id.index, Some(entry)),
            None => {}
        }
    }

    /// Reacts to entries that this node has not seen, after the first index and up to the second one.
    pub(in crate::shard) fn tails_skipped(self: &Rc<Self>, from: LogIndex, to: LogIndex) {
        let ends = &self.tails.ends;
        ends.last.set(ends.last.get().max(to));
        if ends.is_loaded.get() {
            self.tails.all().iter().for_each(|tail| self.doubt_tail(tail, from, None));
        }
    }

    /// Compares the copies of an earlier start with the log.
    pub(super) fn tails_loaded(self: &Rc<Self>) {
        let ends = &self.tails.ends;
        ends.is_loaded.set(true);
        ends.early.take().values().for_each(|(entry, index)| self.tail_deleted(entry, *index));
        for tail in self.tails.all() {
            let entry = self.group().machine().borrow().by_path(tail.path.as_str()).cloned();
            if let Some(entry) = entry.filter(|entry| self.store.is_held(entry.id, entry.root)) {
                self.tail_landed(&entry);
            }
        }
        self.tails_skipped(LogIndex(1), self.applied_to());
    }

    /// Returns the index up to which this node has applied the log.
    pub(super) fn applied_to(&self) -> LogIndex {
        self.group().watermarks().applied.max(self.group().machine().borrow().applied())
    }

    /// Returns the index up to which a writer on this node knows that its file has not ended.
    pub(super) fn unsealed_to(&self, tail: &Tail) -> LogIndex {
        tail.doubt.borrow().as_ref().map_or_else(|| self.applied_to(), |doubt| doubt.unsealed_to)
    }

    /// Lets the other voters decide whether the file of a copy still grows.
    pub(super) fn doubt_tail(self: &Rc<Self>, tail: &Tail, from: LogIndex, deleted: Option<&Rc<Entry>>) {
        let mut doubt = tail.doubt.borrow_mut();
        let doubt = doubt.get_or_insert_with(|| Doubt {
            unsealed_to: from.max(LogIndex(1)),
            deleted: None,
            problems: self.problems.reporter(),
        });
        doubt.deleted = deleted.cloned().or(doubt.deleted.take());
        let ends = &self.tails.ends;
        ends.doubts.set(ends.doubts.get() + 1);
        if !ends.is_settling.replace(true) {
            drop(Core::current().spawn(Priority::Urgent, Rc::clone(self).settle_all_doubts()));
        }
    }

    /// Ends the doubted copies whose files have ended, and the doubts about files that still grow.
    pub(super) async fn settle_doubts(self: &Rc<Self>) {
        let ballot = |tail: &Tail| tail.state.borrow().copy.promised;
        let doubted: Vec<_> = self.doubted().into_iter().map(|tail| (ballot(&tail), tail)).collect();
        let (voters, doubts) = (self.group().voters(), self.tails.ends.doubts.get());
        let survey = self.survey_tails(&voters.keys().copied().collect()).await;
        // The barrier comes last, because the others may have ended their copies for an entry that is yet to come.
        let is_current = self.group().read_barrier(BARRIER).await.is_ok();
        if !is_current || self.group().voters() != voters || self.tails.ends.doubts.get() != doubts {
            return;
        }
        let unknown = survey.unknown(&voters);
        for (_, tail) in doubted.into_iter().filter(|(was, tail)| ballot(tail) == *was && !tail.is_gone.get())
        {
            tail.is_dated.set(true);
            let copies = survey.files.get(tail.path.as_str());
            let has = |node| copies.is_some_and(|copies| copies.reach.contains_key(node));
            let lacking = voters.keys().filter(|node| !has(*node) && !unknown.contains(*node)).count();
            let entry = self.group().machine().borrow().by_path(tail.path.as_str()).cloned();
            // A mere promise stays. Its writer may still be collecting the others.
            let is_promise = tail.state.borrow().copy.history == History::default();
            let has_ended = lacking * 2 > voters.len() && !is_promise;
            let is_open = (lacking + unknown.len()) * 2 > voters.len() && !is_promise;
            if entry.is_none() && if has_ended { self.keep_for_engine(&tail) } else { is_open } {
                continue;
            }
            let Some(doubt) = tail.doubt.take() else { continue };
            match entry {
                Some(entry) if self.store.is_held(entry.id, entry.root) => self.tail_landed(&entry),
                Some(entry) => self.obtain(&entry, Work::CatchUp),
                None if has_ended => self.end_tail(&tail, doubt.deleted.map_or(End::Forgotten, End::Deleted)),
                None => {}
            }
        }
    }

    /// Forgets a tail, and removes its files soon.
    pub(super) fn end_tail(self: &Rc<Self>, tail: &Rc<Tail>, end: End) {
        if self.tails.take_out(tail) {
            tail.stop_writer();
            drop(Core::current().spawn(Priority::Urgent, Rc::clone(self).clear_tail(Rc::clone(tail), end)));
        }
    }

    /// Reports the appends in the quarantine, until a person has removed them.
    pub(super) fn report_appends_set_aside(self: &Rc<Self>) {
        let (shard, number) = (Rc::clone(self), self.tails.ends.reporting.get() + 1);
        self.tails.ends.reporting.set(number);
        drop(Core::current().spawn(Priority::Bulk, async move {
            let reporter = shard.problems.reporter();
            while !shard.stopped.get() && shard.tails.ends.reporting.get() == number {
                match shard.store.appends_set_aside().await {
                    Ok(kept) if kept.is_empty() => return,
                    Ok(kept) => reporter.set(kept.into_iter().map(|(name, path, why)| {
                        let remedy =
                            format!("take what is needed from .ringway/quarantine/{name}, and remove it");
                        Problem::new(ProblemKind::AppendsSetAside, why, remedy)
                            .in_shard(shard.id)
                            .at_path(path)
                    })),
                    Err(error) => tracing::debug!(%error, shard = %shard.id, "the quarantine cannot be read"),
                }
                sleep(LOOK).await;
            }
        }));
    }

    /// Keeps a file that most voters lack, if it is the engine's and no deletion was seen. Returns whether it stays.
    /// So does the doubt, until the file is opened again.
    fn keep_for_engine(&self, tail: &Tail) -> bool {
        let is_engines = tail.state.borrow().is_writer && tail.state.borrow().file.is_some();
        let doubt = tail.doubt.borrow();
        let Some(doubt) = doubt.as_ref().filter(|doubt| is_engines && doubt.deleted.is_none()) else {
            return false;
        };
        tail.stop_writer();
        let problem = Problem::new(
            ProblemKind::GrowingFileBehind,
            "most voters lack this growing file of the node's engine; they never got it, or it was deleted \
             without this node",
            "let the engine open the file, which copies it to them; if it was deleted, remove it and restart the node",
        );
        doubt.problems.set([problem.in_shard(self.id).at_path(tail.path.as_str())]);
        true
    }

    fn doubted(&self) -> Vec<Rc<Tail>> {
        self.tails.all().into_iter().filter(|tail| tail.doubt.borrow().is_some()).collect()
    }

    async fn settle_all_doubts(self: Rc<Self>) {
        let mut rest = BACKOFF_FIRST;
        while !self.stopped.get() && !self.doubted().is_empty() {
            if self.group().leader().is_some() {
                self.settle_doubts().await;
                rest = Nanos(rest.0 * 2).min(LOOK);
            }
            sleep(rest).await;
        }
        self.tails.ends.is_settling.set(false);
    }

    async fn clear_tail(self: Rc<Self>, tail: Rc<Tail>, end: End) {
        let _turn = tail.turn().await;
        let (reporter, mut rest) = (self.problems.reporter(), BACKOFF_FIRST);
        while !self.stopped.get() {
            let Err(error) = self.clear_files(&tail, &end).await else { break };
            let message =
                format!("the copy of a growing file that has ended cannot be moved or removed: {error}");
            let problem = Problem::new(ProblemKind::FileBlocked, message, "check the disk");
            reporter.set([problem.in_shard(self.id).at_path(tail.path.as_str())]);
            sleep(rest).await;
            rest = Nanos(rest.0 * 2).min(BACKOFF_MAX);
        }
        self.tails.has_ended(tail.path.as_str());
    }

    /// Sets the bytes aside that may be needed, and removes the rest. The caller has the turn.
    async fn clear_files(self: &Rc<Self>, tail: &Tail, end: &End) -> Result<(), TailError> {
        let (why, is_origin) = match end {
            End::Registered(entry) | End::Deleted(entry) => {
                let why =
                    "the path was registered without appends that this node had, which may be acknowledged";
                (tail.exceeds(entry).then_some(why), entry.origin == self.node)
            }
            End::Forgotten => {
                let why = "most voters no longer have this growing file; it was deleted or given up without this node";
                ((!tail.state.borrow().copy.history.is_empty()).then_some(why), false)
            }
        };
        if why.is_some() {
            tail.restore().await.map_err(disk)?;
        }
        let (is_writer, file) = (tail.state.borrow().is_writer, tail.state.borrow().file.clone());
        // The file of a former writer would begin the next file of that name. The origin's file is its engine's.
        let is_stale = matches!(end, End::Deleted(_));
        match (file, why) {
            (Some(file), Some(why)) if !is_writer => {
                let from = (&tail.folder, tail.data());
                self.store
                    .set_appends_aside(&file, (from.0, &from.1), &tail.path, why)
                    .await
                    .map_err(disk)?;
            }
            (Some(file), _) if is_writer && !is_origin && (is_stale || why.is_some()) => {
                self.store.set_growing_aside(&file, &tail.path, why).await.map_err(disk)?;
            }
            _ => {}
        }
        if why.is_some() {
            self.report_appends_set_aside();
        }
        tail.remove_files().await.map_err(disk)
    }
}

/// Returns the history of a segment that a writer has sealed.
pub(super) fn sealed_history(entry: &Entry) -> Option<History> {
    History::from_label(entry.label(TAIL_LABEL)?, entry.bytes)
}
