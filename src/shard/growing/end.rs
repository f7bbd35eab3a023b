//! Ends the copy of a growing file when the file is sealed, deleted or removed.
//!
//! The seal of a listed file has every acknowledged append. That of an unlisted file may lack some. These are never
//! dropped: they go to the quarantine, and are a problem while they are there. So does a copy that differs from a
//! segment whose bytes no second witness has confirmed.

use std::rc::Rc;

use super::state::{Tails, disk};
use super::tail::Tail;
use crate::base::broken::{self, Broken};
use crate::base::ids::{LogIndex, Nanos};
use crate::base::limits::BACKOFF;
use crate::base::log_target;
use crate::base::problems::{Problem, ProblemKind};
use crate::shard::types::tail::TailError;
use crate::state::growing_rules::History;
use crate::state::manifest::Entry;
use crate::store::segment::growing;
use crate::uring::{Errno, Priority, sleep};

/// Name of the label with the history of a segment that was replicated while it grew.
pub const TAIL_LABEL: &str = "ringway.tail";
/// Last character of that label if some bytes had no two witnesses at the seal, while a member was silent.
pub(super) const UNCONFIRMED: char = '?';

/// Interval between two looks at the appends in the quarantine.
const LOOK: Nanos = Nanos::from_secs(5);

/// Reason why a copy ends.
pub(super) enum End {
    Registered(Rc<Entry>),
    Deleted(Rc<Entry>),
    /// The manifest has neither the listed file nor a segment at its path.
    Removed,
    /// A majority of the voters has no record of the file.
    Forgotten,
}

impl Tail {
    /// Returns whether the copy is known to be older than the entry at this index. An epoch is above the index at which
    /// its writer has opened the file.
    pub(super) fn precedes(&self, index: LogIndex) -> bool {
        let is_earlier = || self.is_dated.get() || self.state.borrow().copy.promised.epoch <= index.0;
        self.id().map_or_else(is_earlier, |id| id < index)
    }

    /// Returns whether the copy has bytes that a writer may have acknowledged, and that the segment lacks.
    pub(super) fn exceeds(&self, entry: &Entry) -> bool {
        let history = &self.state.borrow().copy.history;
        self.id().is_none()
            && sealed_history(entry).map_or(history.len() > entry.bytes, |sealed| history.exceeds(&sealed))
    }

    /// Ends the writer on this node, if there is one. After its own seal, it still sends the last bytes.
    pub(super) fn stop_writer(&self, is_origin: bool) {
        if let Some(writing) = self.live_writer() {
            writing.is_sealed.set(is_origin);
            writing.end(TailError::Stopped);
        }
        self.changed.notify();
    }
}

impl Tails {
    /// Reacts to a segment that is here now.
    pub(crate) fn segment_landed(self: &Rc<Self>, entry: &Rc<Entry>) {
        match self.get(entry.path().as_str()) {
            Some(tail) if tail.precedes(entry.id.index) => {
                self.end_tail(&tail, End::Registered(Rc::clone(entry)))
            }
            Some(tail) => self.doubt_tail(&tail, None),
            None => {}
        }
    }

    /// Reacts to the deletion of a segment at this index.
    pub(crate) fn segment_deleted(self: &Rc<Self>, entry: &Rc<Entry>, index: LogIndex) {
        let ends = &self.doubts;
        let path = entry.path().as_str();
        let tail = self.get(path);
        let has_grown = entry.label(TAIL_LABEL).is_some();
        if has_grown || tail.is_some() {
            ends.last.set(ends.last.get().max(index));
        }
        match tail {
            _ if has_grown && !ends.is_loaded.get() => {
                ends.early.borrow_mut().insert(path.to_owned(), (Rc::clone(entry), index));
            }
            Some(tail) if tail.precedes(index) => self.end_tail(&tail, End::Deleted(Rc::clone(entry))),
            Some(tail) => self.doubt_tail(&tail, Some(entry)),
            None => {}
        }
    }

    /// Compares the copies of an earlier start with the log.
    pub(super) fn tails_loaded(self: &Rc<Self>) {
        let ends = &self.doubts;
        ends.is_loaded.set(true);
        ends.early.take().values().for_each(|(entry, index)| self.segment_deleted(entry, *index));
        for tail in self.all() {
            let entry = self.replica.manifest().by_path(tail.path.as_str()).cloned();
            if let Some(entry) = entry.filter(|entry| self.replica.store.is_held(entry.id, entry.root)) {
                self.segment_landed(&entry);
            }
        }
        self.compare(&self.replica.manifest());
        self.entries_skipped(self.applied_to());
    }

    /// Returns the index up to which this node has applied the log.
    pub(super) fn applied_to(&self) -> LogIndex {
        self.replica.group().watermarks().applied.max(self.replica.manifest().applied())
    }

    /// Forgets a tail, and removes its files soon.
    pub(super) fn end_tail(self: &Rc<Self>, tail: &Rc<Tail>, end: End) {
        if self.take_out(tail) {
            match (&end, tail.live_writer()) {
                (End::Removed, Some(writing)) => tail.end(&writing, TailError::Removed),
                _ => tail
                    .stop_writer(matches!(&end, End::Registered(entry) if entry.origin == self.replica.node)),
            }
            self.replica.spawn(Priority::Urgent, Rc::clone(self).clear_tail(Rc::clone(tail), end));
        }
    }

    /// Reports the appends in the quarantine, until a person has removed them.
    pub(super) fn report_appends_set_aside(self: &Rc<Self>) {
        let this = Rc::clone(self);
        let number = self.reporting.get() + 1;
        self.reporting.set(number);
        self.replica.spawn(Priority::Bulk, async move {
            let reporter = this.replica.problems.reporter();
            while !this.replica.is_stopped() && this.reporting.get() == number {
                match this.replica.store.quarantine.appends_set_aside().await {
                    Ok(kept) if kept.is_empty() => return,
                    Ok(kept) => reporter.set(kept.into_iter().map(|(name, path, why)| {
                        let remedy =
                            format!("take what is needed from .ringway/quarantine/{name}, and remove it");
                        Problem::new(ProblemKind::AppendsSetAside, why, remedy)
                            .in_shard(this.replica.id)
                            .at_path(path)
                    })),
                    Err(error) => {
                        tracing::debug!(
                            target: log_target::GROWING,
                            %error,
                            shard = %this.replica.id,
                            "the quarantine cannot be read"
                        )
                    }
                }
                sleep(LOOK).await;
            }
        });
    }

    async fn clear_tail(self: Rc<Self>, tail: Rc<Tail>, end: End) {
        let _turn = tail.turn().await;
        let reporter = self.replica.problems.reporter();
        let mut backoff = BACKOFF;
        while !self.replica.is_stopped() {
            let Err(error) = self.clear_files(&tail, &end).await else { break };
            let message =
                format!("the copy of a growing file that has ended cannot be moved or removed: {error}");
            let problem = Problem::new(ProblemKind::FileBlocked, message, "check the disk");
            reporter.set([problem.in_shard(self.replica.id).at_path(tail.path.as_str())]);
            sleep(backoff.next_delay()).await;
        }
        self.has_ended(tail.path.as_str());
    }

    /// Sets the bytes aside that may be needed, and removes the rest. The caller has the turn.
    async fn clear_files(self: &Rc<Self>, tail: &Tail, end: &End) -> Result<(), TailError> {
        let (why, is_origin) = match end {
            End::Registered(entry)
                if is_unconfirmed(entry) && Box::pin(self.differs_from_segment(tail, entry)).await? =>
            {
                let why = "the file was sealed while this node was silent, and its copy has other bytes; one of the \
                           two is damaged";
                (Some(why), false)
            }
            End::Registered(entry) | End::Deleted(entry) => {
                let why =
                    "the path was registered without appends that this node had, which may be acknowledged";
                (tail.exceeds(entry).then_some(why), entry.origin == self.replica.node)
            }
            End::Removed => (None, tail.stays_with_engine.get() || broken::is(Broken::TailFileLeft)),
            End::Forgotten => {
                let why = "most voters no longer have this growing file; it was deleted or given up without this node";
                ((!tail.state.borrow().copy.history.is_empty()).then_some(why), false)
            }
        };
        if why.is_some() {
            tail.restore().await.map_err(disk)?;
        }
        let is_writer = tail.state.borrow().is_writer;
        let file = tail.state.borrow().file.clone();
        // The file of a former writer would begin the next file of that name. The origin's file is its engine's.
        let is_stale = matches!(end, End::Deleted(_) | End::Removed);

        match (file, why) {
            (Some(file), Some(why)) if !is_writer => {
                self.replica
                    .store
                    .quarantine
                    .set_appends_aside(&file, &tail.folder, &tail.data(), &tail.path, why)
                    .await
                    .map_err(disk)?;
            }
            (Some(file), None) if is_writer && tail.is_owned() && is_stale => {
                growing::remove_growing(&self.replica.store, &file, &tail.path).await.map_err(disk)?;
            }
            (Some(file), _) if is_writer && !is_origin && (is_stale || why.is_some()) => {
                growing::set_growing_aside(&self.replica.store, &file, &tail.path, tail.id(), why)
                    .await
                    .map_err(disk)?;
            }
            (Some(_), None) if matches!(end, End::Removed) => self.move_copy_to_trash(tail).await,
            _ => {}
        }
        // A writer that has become a replica has left its engine's file at the path.
        if is_stale && !is_writer && !is_origin && tail.id().is_some() {
            match growing::open_growing(&self.replica.store, &tail.path, false).await {
                Ok(file) => {
                    growing::set_growing_aside(&self.replica.store, &file, &tail.path, tail.id(), None)
                        .await
                        .map_err(disk)?
                }
                Err(error)
                    if [Errno::NOT_FOUND, Errno::IS_A_DIRECTORY, Errno::NOT_A_DIRECTORY]
                        .contains(&error.errno) => {}
                Err(error) => return Err(disk(error)),
            }
        }
        if why.is_some() {
            self.report_appends_set_aside();
        }
        if is_origin && tail.is_owned() && matches!(end, End::Registered(_)) {
            // No engine removes this file, so one of its two records has to outlive a power cut.
            self.replica.store.pins.write_records().await;
        }
        tail.remove_files().await.map_err(disk)
    }
}

/// Returns the history of a segment that a writer has sealed.
pub(crate) fn sealed_history(entry: &Entry) -> Option<History> {
    History::from_label(entry.label(TAIL_LABEL)?.trim_end_matches(UNCONFIRMED), entry.bytes)
}

/// Returns whether the seal of a segment could not confirm all of its bytes.
pub(super) fn is_unconfirmed(entry: &Entry) -> bool {
    entry.label(TAIL_LABEL).is_some_and(|label| label.ends_with(UNCONFIRMED))
}
