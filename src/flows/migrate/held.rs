//! Entries of a cut whose deletion an early release has held.
//!
//! After a mass deletion, such a release left the lost files in its cuts, with a mark. The next cut of a writer has no
//! mark: it captures each file that is back, and deletes the others. The cut before it is then kept for an operator.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::base::problems::{Advice, Problem, ProblemKind};

/// Marked entries of a cut, with their sizes.
#[derive(Clone, Default, Debug)]
pub(in crate::flows) struct HeldEntries(Arc<BTreeMap<String, u64>>);

impl HeldEntries {
    pub(in crate::flows) fn insert(&mut self, path: &str, bytes: u64) {
        Arc::make_mut(&mut self.0).insert(path.to_owned(), bytes);
    }

    pub(in crate::flows) fn remove(&mut self, path: &str) {
        Arc::make_mut(&mut self.0).remove(path);
    }

    /// Returns the size of each path. The next cut has to look at all of them, even if they have not changed.
    pub(in crate::flows) fn sizes(&self) -> &Arc<BTreeMap<String, u64>> {
        &self.0
    }

    /// Returns whether the loss of these files needs a kept cut that only an operator ends.
    pub(in crate::flows) fn need_kept_cut(&self, lost: &[(&str, u64)]) -> bool {
        lost.iter().any(|(path, _)| self.0.contains_key(*path))
    }

    /// Returns the problem that lasts until the next cut.
    pub(in crate::flows) fn problem(&self, remedy: Advice) -> Option<Problem> {
        let first = self.0.keys().next()?;
        let count = self.0.len();
        let message = format!(
            "files have vanished from the directory, and stay in the cuts: {count}, such as {first:?}"
        );
        Some(Problem::advising(ProblemKind::DeletionsHeld, message, remedy))
    }
}
