//! Finds the files with the registered size and time, and with other bytes that no notification explains.
//!
//! The watcher reads such a file because it has a new inode or a later ctime. Either `tar -x` has replaced it, or
//! `chown` has touched a rotten one. So the file stays, nothing is registered, and an operator decides.

use std::collections::BTreeMap;
use std::fs;

use super::COMMIT_TIMEOUT;
use crate::base::ids::Digest;
use crate::base::problems::{Action, Problem, ProblemKind, advice};
use crate::flows::directory::walk::Facts;
use crate::handles::shard::Shard;
use crate::store::blocking::digests::tree_digest;

const MESSAGE: &str = "the file has its registered size and time, and other bytes; either a program or the disk has \
                       changed it";

/// Files with other bytes, each with the root of its segment.
#[derive(Default)]
pub(super) struct Damage(BTreeMap<String, (Facts, Digest)>);

impl Damage {
    /// Notes a file that has other bytes than those with this root. Returns whether it has.
    pub(super) fn note_if_other(&mut self, shard: &Shard, path: &str, found: Facts, root: Digest) -> bool {
        if self.0.get(path) == Some(&(found, root)) {
            return true;
        }
        self.0.remove(path);
        let file = shard.directory().join(path);
        let is_unchanged = || fs::symlink_metadata(&file).is_ok_and(|now| Facts::of(&now) == found);
        // The registration reports a file that cannot be read, or that changes.
        if !tree_digest(&file).is_ok_and(|(own, _)| own != root) || !is_unchanged() {
            return false;
        }
        self.0.insert(path.to_owned(), (found, root));
        // The node's own copy may be this very inode. The repair leaves the name alone.
        drop(shard.admin().scrub_paths([path.to_owned()], COMMIT_TIMEOUT));
        true
    }

    /// Keeps the files that are as they were, and that are still unregistered.
    pub(super) fn retain(&mut self, is_kept: impl Fn(&str, Facts) -> bool) {
        self.0.retain(|path, (found, _)| is_kept(path, *found));
    }

    pub(super) fn has(&self, path: &str) -> bool {
        self.0.contains_key(path)
    }

    pub(super) fn problems(&self) -> impl Iterator<Item = Problem> {
        let remedy = advice!(
            "if these bytes are right, touch the file; if not, {} brings the registered ones back",
            Action::RestoreFile
        );
        self.0.keys().map(move |path| {
            Problem::advising(ProblemKind::FileChanged, MESSAGE, remedy.clone()).at_path(path)
        })
    }
}
