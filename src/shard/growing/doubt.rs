//! Decides whether a growing file without an entry has ended.
//!
//! The log names paths, and a path may be used again. A copy can be ahead of the log: a start applies entries again.
//! So an entry ends a copy only if the copy is known to precede it. Any other copy is doubted, as are all copies after
//! a start or a snapshot, which tells no deletions. The other voters then decide: each opening leaves a record on a
//! majority, so a file that a majority lacks has ended. The voters may also have changed without the file, so an
//! engine's own file ends only with an entry that this node has seen.

use std::rc::Rc;

use super::end::End;
use super::state::Tails;
use super::tail::{Doubt, Tail};
use crate::base::ids::{LogIndex, Nanos};
use crate::base::limits::BACKOFF_FIRST;
use crate::base::problems::{Problem, ProblemKind};
use crate::state::growing_rules::History;
use crate::state::manifest::Entry;
use crate::uring::{Priority, sleep};

/// Longest time for the leader's word on the end of the log.
const BARRIER: Nanos = Nanos::from_secs(2);
/// Longest interval between two questions to the voters.
const LOOK: Nanos = Nanos::from_secs(5);

impl Tails {
    /// Reacts to entries up to this index that this node has not seen.
    pub(crate) fn entries_skipped(self: &Rc<Self>, to: LogIndex) {
        let ends = &self.doubts;
        ends.last.set(ends.last.get().max(to));
        if ends.is_loaded.get() {
            self.all().iter().for_each(|tail| self.doubt_tail(tail, None));
        }
    }

    /// Lets the other voters decide whether the file of a copy still grows.
    pub(super) fn doubt_tail(self: &Rc<Self>, tail: &Tail, deleted: Option<&Rc<Entry>>) {
        if tail.id().is_some() {
            return;
        }
        let mut doubt = tail.doubt.borrow_mut();
        let doubt =
            doubt.get_or_insert_with(|| Doubt { deleted: None, problems: self.replica.problems.reporter() });
        doubt.deleted = deleted.cloned().or(doubt.deleted.take());
        let ends = &self.doubts;
        ends.count.set(ends.count.get() + 1);
        if !ends.is_settling.replace(true) {
            self.replica.spawn(Priority::Urgent, Rc::clone(self).settle_all_doubts());
        }
    }

    /// Ends the doubted copies whose files have ended, and the doubts about files that still grow.
    pub(super) async fn settle_doubts(self: &Rc<Self>) {
        let ballot = |tail: &Tail| tail.state.borrow().copy.promised;
        let doubted: Vec<_> = self.doubted().into_iter().map(|tail| (ballot(&tail), tail)).collect();
        let voters = self.replica.group().voters();
        let doubts = self.doubts.count.get();
        let survey = self.survey(&voters.keys().copied().collect()).await;
        // The barrier comes last, because the others may have ended their copies for an entry that is yet to come.
        let is_current = self.replica.group().read_barrier(BARRIER).await.is_ok();
        if !is_current || self.replica.group().voters() != voters || self.doubts.count.get() != doubts {
            return;
        }
        let unknown = survey.unknown(&voters);
        for (_, tail) in doubted.into_iter().filter(|(was, tail)| ballot(tail) == *was && !tail.is_gone.get())
        {
            tail.is_dated.set(true);
            let copies = survey.files.get(tail.path.as_str());
            let has = |node| copies.is_some_and(|copies| copies.reach.contains_key(node));
            let lacking = voters.keys().filter(|node| !has(*node) && !unknown.contains(*node)).count();
            let entry = self.replica.manifest().by_path(tail.path.as_str()).cloned();
            // A mere promise stays. Its writer may still be collecting the others.
            let is_promise = tail.state.borrow().copy.history == History::default();
            let has_ended = lacking * 2 > voters.len() && !is_promise;
            let is_open = (lacking + unknown.len()) * 2 > voters.len() && !is_promise;
            if entry.is_none() && if has_ended { self.keep_for_engine(&tail) } else { is_open } {
                continue;
            }
            let Some(doubt) = tail.doubt.take() else { continue };
            match entry {
                Some(entry) if self.replica.store.is_held(entry.id, entry.root) => {
                    self.segment_landed(&entry)
                }
                Some(entry) => (self.on_sealed)(entry),
                None if has_ended => self.end_tail(&tail, doubt.deleted.map_or(End::Forgotten, End::Deleted)),
                None => {}
            }
        }
    }

    /// Keeps a file that most voters lack, if it is the engine's and no deletion was seen. Returns whether it stays.
    /// So does the doubt, until the file is opened again.
    fn keep_for_engine(&self, tail: &Tail) -> bool {
        let is_engines = tail.state.borrow().is_writer && tail.state.borrow().file.is_some();
        let doubt = tail.doubt.borrow();
        let Some(doubt) = doubt.as_ref().filter(|doubt| is_engines && doubt.deleted.is_none()) else {
            return false;
        };
        let problem = Problem::new(
            ProblemKind::GrowingFileBehind,
            "most voters lack this growing file of the node's engine; they never got it, or it was deleted \
             without this node",
            "let the engine open the file, which copies it to them; if it was deleted, remove it and restart the node",
        );
        doubt.problems.set([problem.in_shard(self.replica.id).at_path(tail.path.as_str())]);
        true
    }

    fn doubted(&self) -> Vec<Rc<Tail>> {
        self.all().into_iter().filter(|tail| tail.doubt.borrow().is_some()).collect()
    }

    async fn settle_all_doubts(self: Rc<Self>) {
        let mut rest = BACKOFF_FIRST;
        while !self.replica.is_stopped() && !self.doubted().is_empty() {
            if self.replica.group().leader().is_some() {
                self.settle_doubts().await;
                rest = Nanos(rest.0 * 2).min(LOOK);
            }
            sleep(rest).await;
        }
        self.doubts.is_settling.set(false);
    }
}
