//! Finds the ends up to which a backup reads the growing files of a version.
//!
//! The backup must look like one moment of the shard, although its parts are read one after the other:
//! - An end has every append that was acknowledged before the version was held.
//! - A file must not have been truncated since the barrier of the version. The engine may have moved the bytes into a
//!   segment that the version lacks.
//! - A log has records in a file only when the files that were opened before it are complete. So a first survey finds
//!   each folder's last file with bytes, and later files count as empty. The other ends come from later surveys.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::elect::no_quorum;
use super::follow::history_for_readers;
use super::mend::LogUnchecked;
use super::state::Tails;
use super::survey::{ANSWER, Survey};
use crate::base::ids::{LogIndex, Nanos};
use crate::shard::types::tail::{GrowingEnd, TailError};
use crate::state::growing_rules::{History, Reach, TailPlace, Term, is_log_file};
use crate::uring::{Core, sleep};

/// Time in which this node's copies get the bytes that they lack.
const CATCH_UP: Nanos = Nanos::from_secs(15);
/// Interval between two looks at the copies.
const LOOK: Nanos = Nanos::from_millis(10);
/// Goal of a file about which no survey was made.
const UNKNOWN: TailError = TailError::Busy;

/// Growing files of a shard at one log index.
#[derive(Debug)]
pub struct GrowingAt {
    index: LogIndex,
    files: Vec<Wanted>,
    /// Last terms of the files before the barrier.
    terms: BTreeMap<String, Term>,
    is_stale: bool,
}

/// File whose end is looked for.
#[derive(Debug)]
struct Wanted {
    path: String,
    /// Log index of the first opening. `None` if the manifest has no entry.
    id: Option<LogIndex>,
    /// Reach that has every acknowledged append.
    goal: Result<Reach, TailError>,
    end: Option<GrowingEnd>,
}

impl GrowingAt {
    /// Returns the log index.
    #[must_use]
    pub fn index(&self) -> LogIndex {
        self.index
    }
}

impl Wanted {
    fn new(path: &str, id: Option<LogIndex>, is_stale: bool) -> Self {
        let goal = if is_stale { Ok(Reach::default()) } else { Err(UNKNOWN) };
        Self { path: path.to_owned(), id, goal, end: None }
    }
}

impl Tails {
    /// Returns the growing files after all that was committed before the call, or with `is_stale` those that this node
    /// knows. The caller holds a version at once.
    ///
    /// # Errors
    /// No leader has answered.
    pub async fn growing_now(self: &Rc<Self>, is_stale: bool, until: Nanos) -> Result<GrowingAt, TailError> {
        let mut terms = BTreeMap::new();
        for tail in self.all() {
            terms.insert(tail.path.as_str().to_owned(), tail.state.borrow().copy.history.last().0);
        }
        if !is_stale {
            if self.replica.manifest().all_growing().next().is_some() {
                // This node may have missed an earlier truncation.
                let survey = self.survey(&self.replica.group().voters().into_keys().collect()).await;
                for path in survey.files.keys() {
                    let term = terms.entry(path.clone()).or_default();
                    *term = survey.furthest(path).0.max(*term);
                }
            }
            self.be_current(until).await?;
            if self.all().iter().any(|tail| tail.doubt.borrow().is_some()) {
                self.settle_doubts().await;
            }
        }
        let state = self.replica.manifest();
        let mut files: Vec<_> =
            state.all_growing().map(|file| Wanted::new(&file.path, Some(file.id), is_stale)).collect();
        for tail in self.all().iter().filter(|tail| tail.id().is_none()) {
            let path = tail.path.as_str();
            let is_promise = tail.state.borrow().copy.history == History::default();
            if !is_promise && state.growing(path).is_none() && state.by_path(path).is_none() {
                files.push(Wanted::new(path, None, is_stale));
            }
        }
        files.sort_by_key(|file| file.id);
        Ok(GrowingAt { index: state.applied(), files, terms, is_stale })
    }

    /// Returns the paths of the files that still grew in a held version, and their ends in the order of their openings.
    /// A file without an entry has no end if this node's copy may lack acknowledged bytes.
    pub async fn growing_ends(
        &self,
        mut at: GrowingAt,
        is_in_version: impl Fn(&str) -> bool,
    ) -> (Vec<String>, Vec<GrowingEnd>) {
        let until = Core::current().now().plus(CATCH_UP);
        at.files.retain(|file| !is_in_version(&file.path));
        let mut blank = BTreeSet::new();
        if !at.is_stale && at.files.iter().filter(|file| file.id.is_some()).count() > 1 {
            self.find_goals(&mut at.files, until).await;
            let is_empty = |file: &Wanted| {
                matches!(file.goal, Ok((_, 0))) && file.id.is_some() && self.entry_at(&file.path).is_some()
            };
            let mut filled = BTreeSet::new();
            for file in at.files.iter().rev() {
                let folder = file.path.rsplit_once('/').map_or("", |(folder, _)| folder);
                if !is_empty(file) {
                    filled.insert(folder);
                } else if !filled.contains(folder) {
                    blank.insert(file.path.clone());
                }
            }
            at.files.iter_mut().for_each(|file| file.goal = Err(UNKNOWN));
        }
        loop {
            let survey = match at.is_stale {
                true => Survey::default(),
                false => self.find_goals(&mut at.files, until).await,
            };
            self.await_ends(&mut at).await;
            let may_come = |file: &Wanted| match file.id {
                Some(_) => file.goal != Err(TailError::Lost),
                None => survey.has_writer(&file.path, None),
            };
            let is_over = at.is_stale || self.replica.is_stopped() || Core::current().now() >= until;
            if is_over || !at.files.iter().any(|file| file.end.is_none() && may_come(file)) {
                let (paths, mut ends) = self.collect_ends(at, &blank, &survey);
                self.check_logs(&mut ends).await;
                return (paths, ends);
            }
        }
    }

    /// Verifies and repairs the files of logs. A restore would give a damaged record to every node.
    async fn check_logs(&self, ends: &mut [GrowingEnd]) {
        for end in ends.iter_mut().filter(|end| end.place.offset > 0 && is_log_file(&end.path)) {
            end.absent = match self.check_log(&end.path).await {
                Ok(_) | Err(LogUnchecked::Gone) => None,
                Err(LogUnchecked::Damaged { offset }) => {
                    Some(format!("the record at offset {offset} is damaged"))
                }
                Err(LogUnchecked::Disk { why }) => Some(why),
            };
        }
    }

    /// Asks the voters how far the acknowledged appends of each file reach.
    async fn find_goals(&self, files: &mut [Wanted], until: Nanos) -> Survey {
        let voters = self.replica.group().voters();
        let entries = files.iter().filter_map(|file| self.entry_at(&file.path));
        let mut nodes: BTreeSet<_> = voters.keys().copied().collect();
        entries.for_each(|entry| nodes.extend(entry.voters.iter().map(|(node, _)| *node)));
        let survey = self.survey(&nodes).await;
        // The others may have ended their copies for an entry that this node has yet to apply.
        let current = if files.is_empty() { Ok(LogIndex(0)) } else { self.be_current(until).await };
        let found = voters.len() - survey.unknown(&voters).len();
        let needed = voters.len() / 2 + 1;
        // A busy writer is always ahead of its replicas, so the first answer stays the goal.
        for file in files.iter_mut().filter(|file| file.goal.is_err()) {
            file.goal = current.clone().and_then(|_| match self.entry_at(&file.path) {
                Some(entry) => survey.furthest_of(&entry),
                None if found >= needed => Ok(survey.furthest(&file.path)),
                None => Err(no_quorum(found, needed)),
            });
        }
        survey
    }

    /// Waits for a moment until each file has an end.
    async fn await_ends(&self, at: &mut GrowingAt) {
        let until = Core::current().now().plus(ANSWER.plus(ANSWER));
        loop {
            for file in at.files.iter_mut().filter(|file| file.end.is_none()) {
                file.end = self.end_of(file, at.terms.get(&file.path).copied().unwrap_or_default());
            }
            if at.is_stale || at.files.iter().all(|file| file.end.is_some()) || Core::current().now() >= until
            {
                return;
            }
            sleep(LOOK).await;
        }
    }

    /// Returns the end of a file, if this node has come to it. The file had the term `before` ahead of the barrier.
    fn end_of(&self, Wanted { path, id, goal, .. }: &Wanted, before: Term) -> Option<GrowingEnd> {
        let sealed = self.replica.manifest().by_path(path).cloned();
        let now = self.entry_at(path).map(|entry| entry.id);
        let tail = self.get(path).filter(|tail| tail.id() == now);
        let history = match sealed {
            Some(entry) => history_for_readers(&entry),
            None if id.map_or(tail.is_none(), |id| now != Some(id)) => {
                return Some(GrowingEnd::replaced(path));
            }
            // The file may have ended without this node.
            None if tail.as_ref().is_some_and(|tail| tail.doubt.borrow().is_some()) => return None,
            None => {
                let history = tail.map(|tail| tail.state.borrow().copy.history.clone()).unwrap_or_default();
                match *goal.as_ref().ok()? {
                    goal if goal <= history.rank() => history,
                    // No writer completes the copies of an empty file.
                    (term, 0) => {
                        let mut empty = History::default();
                        empty.begin(term);
                        empty
                    }
                    _ => return None,
                }
            }
        };
        Some(match history.is_truncated_after(before) {
            true => GrowingEnd::replaced(path),
            false => GrowingEnd {
                path: path.clone(),
                place: history.place(history.len()),
                ..GrowingEnd::default()
            },
        })
    }

    /// Returns the result of `growing_ends`. The files in `blank` count as empty.
    fn collect_ends(
        &self,
        at: GrowingAt,
        blank: &BTreeSet<String>,
        survey: &Survey,
    ) -> (Vec<String>, Vec<GrowingEnd>) {
        let mut paths: Vec<String> = at.files.iter().map(|file| file.path.clone()).collect();
        let mut elsewhere = self.unlisted_elsewhere(survey);
        elsewhere.retain(|path| !paths.contains(path));
        paths.extend(elsewhere.iter().cloned());
        paths.sort_unstable();
        paths.dedup();
        let end = |Wanted { path, goal, end, .. }: Wanted| match (end, goal) {
            (Some(end), _) if blank.contains(&path) => GrowingEnd { place: TailPlace::default(), ..end },
            (Some(end), _) => end,
            (None, Ok(_)) => GrowingEnd::absent(&path, "the node's copy lacks acknowledged appends"),
            (None, Err(error)) => GrowingEnd::absent(&path, error),
        };
        let absent =
            |path: &String| GrowingEnd::absent(path, "only other nodes have this file of an earlier version");
        (paths, at.files.into_iter().map(end).chain(elsewhere.iter().map(absent)).collect())
    }
}
