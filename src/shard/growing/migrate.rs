//! Unlisted files, which earlier versions have left: decides whether such a file has ended, and which member adopts it.
//!
//! The log names paths, and a path may be used again. A copy can be ahead of the log: a start applies entries again.
//! So an entry ends a copy only if the copy is known to precede it. Any other copy is doubted, as are all copies after
//! a start or a snapshot, which tells no deletions. The other voters then decide: each opening leaves a record on a
//! majority, so a file that a majority lacks has ended. The voters may also have changed without the file, so an
//! engine's own file ends only with an entry that this node has seen.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::elect::no_quorum;
use super::end::End;
use super::receive::APPLIED_WITHIN;
use super::state::Tails;
use super::survey::Survey;
use super::tail::{Doubt, Tail};
use crate::base::backoff::Backoff;
use crate::base::ids::{Incarnation, LogIndex, Nanos, NodeId};
use crate::base::limits::BACKOFF_FIRST;
use crate::base::problems::{Problem, ProblemKind};
use crate::shard::types::tail::TailError;
use crate::state::growing_rules::{Ballot, History};
use crate::state::manifest::Entry;
use crate::store::segment::RelativePath;
use crate::uring::{Priority, deadline, sleep, timeout};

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
            if entry.is_none() && has_ended && self.keep_for_engine(&tail) {
                continue;
            }
            if entry.is_none() && !has_ended && is_open {
                let what =
                    "too few voters answer to tell whether this file of an earlier version still grows";
                self.tell_doubt(
                    &tail,
                    what,
                    "start the shard's other nodes, or let the engine open the file",
                );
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
            self.replica.changed.notify();
        }
    }

    /// Returns the paths of this node's copies whose files have no entry, and still grow.
    pub(super) fn unlisted_paths(&self) -> Vec<String> {
        let mut paths = self.unlisted_or_doubted();
        paths.retain(|path| self.get(path).is_some_and(|tail| tail.doubt.borrow().is_none()));
        paths
    }

    /// Returns those paths, and the ones whose files may have ended.
    pub(super) fn unlisted_or_doubted(&self) -> Vec<String> {
        let is_unlisted = |tail: &Rc<Tail>| {
            let is_registered = self.replica.manifest().by_path(tail.path.as_str()).is_some();
            !is_registered && tail.id().is_none() && tail.state.borrow().copy.history != History::default()
        };
        self.all().into_iter().filter(is_unlisted).map(|tail| tail.path.as_str().to_owned()).collect()
    }

    /// Returns the paths of the unlisted files of which some member has bytes.
    pub(super) fn unlisted_elsewhere(&self, survey: &Survey) -> Vec<String> {
        let unlisted = survey.files.iter().filter(|(_, copies)| copies.is_unlisted).map(|(path, _)| path);
        unlisted
            .filter(|path| survey.furthest(path).1 > 0 && self.entry_at(path).is_none())
            .cloned()
            .collect()
    }

    /// Waits until an unlisted file has its entry or has ended, if this node knows one at the path.
    pub(super) async fn until_adopted(&self, path: &str, until: Nanos) -> Result<(), TailError> {
        let is_decided = || {
            let is_unlisted = self.unlisted_or_doubted().iter().any(|other| other == path);
            (!is_unlisted || self.entry_at(path).is_some()).then_some(())
        };
        deadline(until, self.replica.changed.until(is_decided))
            .await
            .map_err(|_| TailError::TimedOut { durable: 0 })
    }

    /// Returns the tail for a writer that knows the log up to `unsealed_to`. Returns `None` if its file may have ended.
    pub(super) async fn tail_for(
        &self,
        path: &RelativePath,
        ballot: Ballot,
        unsealed_to: LogIndex,
    ) -> Option<Rc<Tail>> {
        let is_known =
            self.get(path.as_str()).is_some_and(|tail| tail.state.borrow().copy.promised == ballot);
        let is_checked = !is_known && unsealed_to.0 > 0;
        let may_grow = || {
            let is_behind = is_checked && unsealed_to < self.doubts.last.get();
            let is_listed = self.entry_at(path.as_str()).is_some()
                || self.get(path.as_str()).is_some_and(|tail| tail.id().is_some());
            // The copy of a listed file still tells an earlier writer that it is outbid.
            let is_earlier = self
                .get(path.as_str())
                .is_some_and(|tail| ballot.epoch <= tail.state.borrow().copy.promised.epoch);
            !is_behind
                && (!is_listed || is_earlier)
                && self.replica.manifest().by_path(path.as_str()).is_none()
        };
        if is_checked {
            // The entries before the opening may end the copy of an earlier file of this name.
            let is_applied = || (self.applied_to() >= unsealed_to).then_some(());
            timeout(APPLIED_WITHIN, self.replica.group().changed().until(is_applied)).await.ok()?;
        }
        if !may_grow() {
            return None;
        }
        self.tail_at(path).await.ok().filter(|_| may_grow())
    }

    /// Keeps a file that most voters lack, if it is the engine's and no deletion was seen. Returns whether it stays.
    /// So does the doubt, until the file is opened again.
    fn keep_for_engine(&self, tail: &Tail) -> bool {
        let is_engines = tail.state.borrow().is_writer && tail.state.borrow().file.is_some();
        let stays = is_engines && tail.doubt.borrow().as_ref().is_some_and(|doubt| doubt.deleted.is_none());
        if stays {
            self.tell_doubt(
                tail,
                "most voters lack this growing file of the node's engine; they never got it, or it was deleted \
                 without this node",
                "let the engine open the file, which copies it to them; if it was deleted, remove it and restart \
                 the node",
            );
        }
        stays
    }

    fn tell_doubt(&self, tail: &Tail, what: &str, remedy: &str) {
        let problem = Problem::new(ProblemKind::GrowingFileBehind, what, remedy);
        if let Some(doubt) = &*tail.doubt.borrow() {
            doubt.problems.set([problem.in_shard(self.replica.id).at_path(tail.path.as_str())]);
        }
    }

    fn doubted(&self) -> Vec<Rc<Tail>> {
        self.all().into_iter().filter(|tail| tail.doubt.borrow().is_some()).collect()
    }

    async fn settle_all_doubts(self: Rc<Self>) {
        let mut backoff = Backoff::new(BACKOFF_FIRST, LOOK);
        while !self.replica.is_stopped() && !self.doubted().is_empty() {
            if self.replica.group().leader().is_some() {
                self.settle_doubts().await;
                backoff.double();
            }
            sleep(backoff.delay()).await;
        }
        self.doubts.is_settling.set(false);
    }
}

impl Survey {
    /// Returns whether a member gives an entry to an unlisted file: the first one with the furthest copy does.
    /// Only the file's writer knew on how many copies it counted, so every voter has to answer.
    pub(super) fn adopts(
        &self,
        node: NodeId,
        path: &str,
        voters: &BTreeMap<NodeId, Incarnation>,
    ) -> Option<Result<(), TailError>> {
        let answered = self.members();
        let first = answered.iter().find(|node| self.reach(path, **node) == self.furthest(path));
        let found = voters.keys().filter(|node| answered.contains(node)).count();
        (first == Some(&node))
            .then(|| if found == voters.len() { Ok(()) } else { Err(no_quorum(found, voters.len())) })
    }
}

impl Tail {
    /// Writes the id to the record of an adopted copy. A later start could otherwise not tell that its file has ended.
    pub(super) async fn record_adoption(self: Rc<Self>) {
        let _turn = self.turn().await;
        let is_recorded = !self.is_gone.get() && self.state.borrow().has_record();
        if is_recorded && self.restore().await.is_ok() {
            let _logged = self.flush().await;
        }
    }
}
