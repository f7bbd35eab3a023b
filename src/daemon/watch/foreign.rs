//! Files of a watched directory that other nodes have registered. The watcher registers no change of such a file, so it
//! has to report each one.

use std::collections::{BTreeMap, BTreeSet};

use super::problems::not_registered;
use super::scan::{Known, Scan, facts};
use crate::base::ids::Digest;
use crate::base::problems::{Action, Advice, Problem, advice};
use crate::flows::directory::walk::Facts;
use crate::handles::shard::Shard;
use crate::shard::types::change::ChangeError;
use crate::shard::types::lookup::SegmentFilter;
use crate::store::blocking::digests::tree_digest;

/// Number of paths in one question to the shard.
const PAGE: usize = 1000;

/// State of the files that the watcher has not registered.
#[derive(Default)]
pub(super) struct ForeignFiles {
    /// Files that have the content which another node has registered. Without this list, every check would read the
    /// whole manifest.
    pub(super) received: Known,
    /// Other files of the last scan that the watcher has not registered.
    undecided: BTreeSet<String>,
    /// Files that were written to in place, so that their metadata proves nothing.
    written: BTreeSet<String>,
    /// Files that had other content at their last comparison.
    differing: BTreeSet<String>,
    /// Digests of the files with other content. Without them, every retry would read such a file again.
    digests: BTreeMap<String, (Facts, Digest)>,
    /// Files that have vanished while the manifest has them, and while the node takes them for stored.
    removed: BTreeSet<String>,
}

impl ForeignFiles {
    /// Notes the files that a scan no longer shows, and those that were written to.
    pub(super) fn note(&mut self, scan: &Scan, known: &Known) {
        let vanished = self.received.keys().chain(&self.undecided).filter(|path| scan.lacks(path));
        self.removed.extend(vanished.cloned());
        self.removed.retain(|path| !scan.files.contains_key(path));
        let is_kept = |path: &String| scan.files.contains_key(path) && !scan.written.contains(path);
        self.received.retain(|path, _| is_kept(path));
        self.digests.retain(|path, _| is_kept(path));
        let is_undecided = |path: &&String| !known.contains_key(*path) && !self.received.contains_key(*path);
        self.undecided = scan.files.keys().filter(is_undecided).cloned().collect();
        self.written.extend(scan.written.iter().cloned());
        self.written.retain(|path| scan.files.contains_key(path));
        self.differing.retain(|path| scan.files.contains_key(path));
    }

    /// Notes a registered file that no scan of this process has shown.
    pub(super) fn note_removed(&mut self, path: &str) {
        self.removed.insert(path.to_owned());
    }

    /// Notes that a file may have been written to in place.
    pub(super) fn doubt(&mut self, path: &str) {
        self.written.extend(self.undecided.get(path).cloned());
    }

    /// Notes that the watcher has registered a file.
    pub(super) fn forget(&mut self, path: &str) {
        self.received.remove(path);
        self.undecided.remove(path);
        self.differing.remove(path);
        self.written.remove(path);
    }

    /// Compares files with the segments that other nodes have registered under their paths. Returns the paths that have
    /// other content, each with the reason. The other files count as received from now on.
    pub(super) fn compare(
        &mut self,
        shard: &Shard,
        files: &[(String, Facts)],
    ) -> Result<Vec<(String, String)>, ChangeError> {
        let mut differing = Vec::new();
        for page in files.chunks(PAGE) {
            for ((path, found), is_stored) in page.iter().zip(shard.are_stored_files(page.to_vec()).wait()?) {
                // Until a segment is here, the path may have its former version.
                let is_proven = !self.differing.contains(path)
                    && is_stored.is_none_or(|is_stored| is_stored && !self.written.contains(path));
                match if is_proven { None } else { self.difference(shard, path, *found)? } {
                    Some(why) => {
                        self.differing.insert(path.clone());
                        differing.push((path.clone(), why));
                    }
                    None => {
                        self.written.remove(path);
                        self.differing.remove(path);
                        self.received.insert(path.clone(), facts(*found));
                    }
                }
            }
        }
        Ok(differing)
    }

    /// Reads a file if necessary, and returns how it differs from its segment.
    fn difference(&mut self, shard: &Shard, path: &str, found: Facts) -> Result<Option<String>, ChangeError> {
        let page = shard.find(SegmentFilter::prefix(path), None).wait()?;
        let Some(segment) = page.segments.into_iter().next().filter(|one| one.path == path) else {
            return Ok(None);
        };
        let why = match segment.origin.0 {
            0 => "an object with other content has the path".to_owned(),
            node => format!("node {node} has registered other content under the path"),
        };
        if segment.bytes != found.bytes {
            return Ok(Some(why));
        }
        let read = || tree_digest(&shard.directory().join(path)).map(|(root, _)| root);
        let noted = self.digests.remove(path).filter(|(of, _)| *of == found);
        Ok(match noted.map_or_else(read, |(_, root)| Ok(root)) {
            Ok(root) if root == segment.root => None,
            Ok(root) => {
                self.digests.insert(path.to_owned(), (found, root));
                Some(why)
            }
            Err(error) => Some(format!("it cannot be read: {error}")),
        })
    }

    /// Returns the remedy for a file that `compare` has found to differ.
    pub(super) fn remedy(&self, path: &str) -> Option<Advice> {
        self.differing.contains(path).then(|| {
            advice!(
                "{} registers this file, and {} brings the other one back",
                Action::UpdateFile,
                Action::RestoreFile
            )
        })
    }

    /// Returns a problem for each vanished file that the other nodes keep.
    pub(super) fn removals(&mut self, shard: &Shard, known: &Known) -> Result<Vec<Problem>, ChangeError> {
        for page in Vec::from_iter(self.removed.iter().cloned()).chunks(PAGE) {
            for (path, verified) in page.iter().zip(shard.verified_at(page.to_vec()).wait()?) {
                if verified.is_none() {
                    self.removed.remove(path);
                }
            }
        }
        let why = "the file is removed here only, as this node has no record of registering it";
        let remedy = advice!(
            "{} deletes it on every node, and {} brings it back",
            Action::DeleteFile,
            Action::DiscardDeletions
        );
        let unknown = self.removed.iter().filter(|path| !known.contains_key(*path));
        Ok(unknown.map(|path| not_registered(why, remedy.clone()).at_path(path)).collect())
    }

    /// Returns the files that may have been written to in place.
    pub(super) fn doubted(&self) -> impl Iterator<Item = &String> {
        self.written.iter()
    }

    /// Returns whether a file of another node may differ under its size and time. A restart has to compare it again.
    pub(super) fn has_doubts(&self) -> bool {
        !self.differing.is_empty()
    }

    /// Returns whether `removals` can return anything.
    pub(super) fn has_removals(&self) -> bool {
        !self.removed.is_empty()
    }
}
