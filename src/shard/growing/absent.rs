//! Growing files of which this node has no copy: those that it lacks, and those that have ended.

use std::rc::Rc;

use super::state::Tails;
use super::survey::ANSWER;
use crate::base::ids::{LogIndex, Nanos};
use crate::state::manifest::GrowingFile;
use crate::uring::{Core, sleep};

/// Pause before the voters are asked again. One of them may be about to end its copy.
const RETRY: Nanos = Nanos::from_millis(100);

impl Tails {
    /// Returns the listed files of which this node has no copy.
    pub(super) fn absent_tails(&self) -> Vec<Rc<GrowingFile>> {
        let is_absent = |file: &&Rc<GrowingFile>| self.get(&file.path).is_none();
        self.replica.manifest().all_growing().filter(is_absent).cloned().collect()
    }

    /// Returns the number of files that were opened up to this index, and of whose bytes this node has none.
    pub(crate) fn missing_to(&self, index: LogIndex) -> usize {
        let empty = self.empty.borrow();
        self.absent_tails().iter().filter(|file| file.id <= index && !empty.contains(&file.id)).count()
    }

    /// Asks the members which of the absent files have no bytes. No node ever sends those.
    pub(crate) async fn note_empty(&self) {
        let mut absent = self.absent_tails();
        if !absent.is_empty() {
            let survey = self.survey(&self.replica.members().into_iter().collect()).await;
            absent.retain(|file| survey.furthest(&file.path).1 == 0);
        }
        *self.empty.borrow_mut() = absent.iter().map(|file| file.id).collect();
    }

    /// Returns whether a file that once existed was removed or deleted. Returns false if that is not known in time.
    pub(super) async fn has_tail_ended(&self, path: &str, until: Nanos) -> bool {
        let is_unknown = || {
            let is_registered = self.replica.manifest().by_path(path).is_some();
            !is_registered && self.entry_at(path).is_none() && self.get(path).is_none()
        };
        while is_unknown() && !self.replica.is_stopped() {
            // A file that is not listed has records on a majority. The barrier comes last, so that it covers a seal.
            let voters = self.replica.group().voters();
            let survey = self.survey(&voters.keys().copied().collect()).await;
            let is_gone =
                survey.unknown(&voters).len() * 2 < voters.len() && !survey.files.contains_key(path);
            if is_gone && self.replica.group().read_barrier(ANSWER).await.is_ok() {
                return is_unknown();
            }
            if Core::current().now() >= until {
                break;
            }
            sleep(RETRY).await;
        }
        false
    }
}
