//! Keeps the rot of a watched directory out of the manifest. A file with the registered size and time has to have the
//! registered bytes, unless a notification has shown a write or a rename.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use ringway::engine::{Facts, Problem, ProblemKind, Shard, tree_digest};
use ringway::ids::Digest;

use super::COMMIT_TIMEOUT;

/// Remedy for a file that is not repaired yet.
const REMEDY: &str = "the node fetches the registered bytes, and moves these to the quarantine; if they are the right \
                      ones, touch the file";

#[derive(Default)]
pub(super) struct Damage {
    /// Files with other bytes.
    found: BTreeMap<String, Facts>,
    /// Paths that have had such a file. They are named for as long as the quarantine has anything.
    repaired: BTreeSet<String>,
}

impl Damage {
    /// Asks for the repair of a file that has other bytes than those with this root. Returns whether it has.
    pub(super) fn repair_if_damaged(
        &mut self,
        shard: &Shard,
        path: &str,
        found: Facts,
        root: Digest,
    ) -> bool {
        if self.found.get(path) != Some(&found) {
            let file = shard.directory().join(path);
            let is_unchanged = || fs::symlink_metadata(&file).is_ok_and(|now| Facts::of(&now) == found);
            // The registration reports a file that cannot be read, or that changes.
            if !tree_digest(&file).is_ok_and(|(own, _)| own != root) || !is_unchanged() {
                return false;
            }
            tracing::warn!(
                shard = shard.id().0,
                path,
                "the file has its registered size and time, and other bytes"
            );
            self.found.insert(path.to_owned(), found);
            drop(shard.admin().scrub_paths([path.to_owned()], COMMIT_TIMEOUT));
        } else {
            drop(shard.admin().restore_file(path));
        }
        true
    }

    /// Forgets the files that have changed or gone.
    pub(super) fn follow(&mut self, files: &BTreeMap<String, Facts>) {
        let is_over = |path: &String, found: &mut Facts| files.get(path) != Some(found);
        self.repaired.extend(self.found.extract_if(.., is_over).map(|(path, _)| path));
    }

    /// Returns whether a problem lasts until an operator empties the quarantine.
    pub(super) fn is_named(&self) -> bool {
        !self.repaired.is_empty()
    }

    pub(super) fn remedy(&self, path: &str) -> Option<&'static str> {
        self.found.contains_key(path).then_some(REMEDY)
    }

    /// Returns a problem for each file whose bytes went to the quarantine.
    pub(super) fn problems(&mut self, shard: &Shard) -> Vec<Problem> {
        let folder = shard.directory().with_file_name(".ringway").join("quarantine");
        if !self.repaired.is_empty() && fs::read_dir(&folder).map_or(true, |mut names| names.next().is_none())
        {
            self.repaired.clear();
        }
        let message = format!(
            "the file had its registered size and time, and other bytes; these are in {}",
            folder.display()
        );
        let remedy = "if a program wrote these while the node was stopped, copy them back with a new time; otherwise \
                      check the disk; then empty that folder";
        let problem = Problem::new(ProblemKind::FilesSetAside, message, remedy);
        self.repaired.iter().map(|path| problem.clone().at_path(path)).collect()
    }
}
