//! Growing files of which this node has no copy: those that it lacks, and those that have ended.

use std::rc::Rc;

use super::survey::ANSWER;
use crate::ids::{LogIndex, Nanos};
use crate::manifest::GrowingFile;
use crate::shard::context::Inner;
use crate::uring::{Core, sleep};

/// Pause before the voters are asked again. One of them may be about to end its copy.
const RETRY: Nanos = Nanos::from_millis(100);

impl Inner {
    /// Returns the listed files of which this node has no copy.
    pub(super) fn absent_tails(&self) -> Vec<Rc<GrowingFile>> {
        let is_absent = |file: &&Rc<GrowingFile>| self.tails.get(&file.path).is_none();
        self.group().machine().borrow().all_growing().filter(is_absent).cloned().collect()
    }

    /// Returns the number of files that were opened up to this index, and of whose bytes this node has none.
    pub(in crate::shard) fn tails_missing_to(&self, index: LogIndex) -> usize {
        let empty = self.tails.empty.borrow();
        self.absent_tails().iter().filter(|file| file.id <= index && !empty.contains(&file.id)).count()
    }

    /// Asks the members which of the absent files have no bytes. No node ever sends those.
    pub(in crate::shard) async fn note_empty_tails(&self) {
        let mut absent = self.absent_tails();
        if !absent.is_empty() {
            let survey = self.survey_tails(&self.members().into_iter().collect()).await;
            absent.retain(|file| survey.furthest(&file.path).1 == 0);
        }
        *self.tails.empty.borrow_mut() = absent.iter().map(|file| file.id).collect();
    }

    /// Returns whether a file that once existed was removed or deleted. Returns false if that is not known in time.
    pub(super) async fn has_tail_ended(&self, path: &str, until: Nanos) -> bool {
        let is_unknown = || {
            let is_registered = self.group().machine().borrow().by_path(path).is_some();
            !is_registered && self.entry_at(path).is_none() && self.tails.get(path).is_none()
        };
        while is_unknown() && !self.stopped.get() {
            // A file that is not listed has records on a majority. The barrier comes last, so that it covers a seal.
            let voters = self.group().voters();
            let survey = self.survey_tails(&voters.keys().copied().collect()).await;
            let is_gone =
                survey.unknown(&voters).len() * 2 < voters.len() && !survey.files.contains_key(path);
            if is_gone && self.group().read_barrier(ANSWER).await.is_ok() {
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
