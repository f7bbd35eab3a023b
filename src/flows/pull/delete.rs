//! Deletion of files that an earlier pull created and the source no longer has.
//!
//! A list may miss a file that the source has: the file is being replaced, unreadable, or behind a link. So a file is
//! deleted only if two conditions are met:
//! - The list does not name the file's path as left out.
//! - The source finds nothing under that name when it is asked again just before.

use std::collections::{BTreeMap, BTreeSet};

use super::remote_listing::{Listing, names_exist};
use super::report::PullError;
use crate::base::ids::SegmentId;
use crate::base::log_target;
use crate::flows::directory::entry::folders_above;
use crate::flows::directory::left_out::Omitted;
use crate::flows::pull::archive::tree::Tree;
use crate::net::transport::{Peer, Transport};
use crate::store::blocking::paths::{folders, with_folders};
use crate::store::segment::Store;

/// Files that an earlier pull created and the source no longer lists, by path. Links and folders have no id,
/// and the path of a folder ends with a `/`.
pub(crate) type Gone = BTreeMap<String, Option<SegmentId>>;

/// Paths of a source's list that are left out. A path also covers every path below it.
struct Covered<'a>(BTreeSet<&'a [u8]>);

impl<'a> Covered<'a> {
    fn new(left_out: &'a [Omitted]) -> Self {
        Self(left_out.iter().map(|omitted| &omitted.path[..]).collect())
    }

    fn covers(&self, path: &str) -> bool {
        !self.0.is_empty() && with_folders(path).any(|part| self.0.contains(part.as_bytes()))
    }
}

/// The deletions of one pull.
pub(crate) struct Deletion {
    transport: Transport,
    peer: Peer,
    /// Paths of the listed links. The source has nothing below them, although it cannot tell so when it is asked.
    links: BTreeSet<String>,
}

impl Deletion {
    pub(crate) fn new(transport: &Transport, peer: Peer, listing: &Listing) -> Self {
        let links = listing.entries.iter().filter(|(_, entry)| !entry.is_folder());
        let links = links.map(|(path, _)| path.clone()).collect();
        Self { transport: transport.clone(), peer, links }
    }

    /// Deletes these files, except those that the source has after all. `prefix` is the path of the store's folder at
    /// the source. Returns the number of deleted files.
    pub(crate) async fn delete(
        &self,
        store: &Store,
        mut tree: Option<&mut Tree>,
        prefix: &str,
        gone: &Gone,
    ) -> Result<u64, PullError> {
        if gone.is_empty() {
            return Ok(0);
        }
        let paths: Vec<String> = gone.keys().map(|path| format!("{prefix}{path}")).collect();
        let exists = names_exist(&self.transport, self.peer, &paths).await?;
        let mut count = 0;
        // In this order a folder follows its content.
        for ((path, id), exists) in gone.iter().zip(exists).rev() {
            let is_below_link =
                folders_above(&format!("{prefix}{path}")).any(|above| self.links.contains(above));
            if exists && !is_below_link && !path.ends_with('/') {
                tracing::info!(
                    target: log_target::COPY, path, "not deleted, since the source has the file again"
                );
                continue;
            }
            let Some(id) = id else {
                count +=
                    u64::from(tree.as_mut().expect("only a tree has links and folders").remove(path).await);
                continue;
            };
            let gone =
                store.removal.remove(*id).await.map_err(|error| super::destination::refused(&error))?;
            // The file of another program stays, and only its record goes.
            count += u64::from(gone == crate::store::segment::Gone::File);
        }
        Ok(count)
    }
}

/// Keeps every file whose path the source names as left out.
pub(crate) fn keep_left_out(gone: &mut Gone, prefix: &str, left_out: &[Omitted]) {
    let covered = Covered::new(left_out);
    gone.retain(|path, _| !covered.covers(&format!("{prefix}{path}")));
}

/// Takes the files out of `gone` that are in the way of `paths`. Such a file is on a path where the source has a
/// folder, or below a path where the source has a file. Returns these files, and the paths that they block.
pub(crate) fn take_in_the_way<'a>(
    paths: impl Iterator<Item = &'a str>,
    gone: &mut Gone,
) -> (Gone, BTreeSet<String>) {
    let mut in_the_way = Gone::new();
    let mut blocked = BTreeSet::new();
    if gone.is_empty() {
        return (in_the_way, blocked);
    }
    for path in paths {
        let found = in_way_of(path, gone);
        if !found.is_empty() {
            blocked.insert(path.to_owned());
            in_the_way.extend(found);
        }
    }
    gone.retain(|path, _| !in_the_way.contains_key(path));
    (in_the_way, blocked)
}

/// Returns the files of `gone` whose path is a parent of `path`, or lies below it. Nothing lies below the path
/// of a folder with its `/`.
fn in_way_of(path: &str, gone: &Gone) -> Vec<(String, Option<SegmentId>)> {
    let above = folders(path).filter_map(|folder| gone.get_key_value(folder));
    let folder = format!("{path}/");
    let below = gone.range(folder.clone()..).take_while(|(path, _)| path.starts_with(&folder));
    above.chain(below).map(|(path, id)| (path.clone(), *id)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::LogIndex;
    use crate::flows::directory::left_out::LeftOutReason;

    fn gone(paths: &[&str]) -> Gone {
        let id = |index| SegmentId { index: LogIndex(index), ordinal: 0 };
        paths.iter().zip(1..).map(|(path, index)| ((*path).to_owned(), Some(id(index)))).collect()
    }

    #[test]
    fn only_a_parent_or_a_child_of_a_path_obstructs_it() {
        let gone = gone(&["a", "a/b/c", "a/b/d/e", "a/b.x", "ab", "z"]);
        let found =
            |path| in_way_of(path, &gone).into_iter().map(|(path, _)| path).collect::<BTreeSet<String>>();
        let expected = |paths: &[&str]| paths.iter().map(|path| (*path).to_owned()).collect::<BTreeSet<_>>();
        assert_eq!(found("a/b"), expected(&["a", "a/b/c", "a/b/d/e"]));
        assert_eq!(found("a/b/c/d"), expected(&["a", "a/b/c"]));
        assert_eq!(found("b"), expected(&[]));
    }

    #[test]
    fn a_path_that_is_left_out_is_not_deleted_nor_anything_below_it() {
        let mut gone = gone(&["a", "a/b", "a/b/c", "a/bc", "b"]);
        let omitted = |path: &[u8]| Omitted { path: path.to_vec(), reason: LeftOutReason::Symlink };
        keep_left_out(&mut gone, "", &[omitted(b"a/b"), omitted(b"\xff")]);
        assert_eq!(gone.keys().collect::<Vec<_>>(), ["a", "a/bc", "b"]);
        keep_left_out(&mut gone, "disk/", &[omitted(b"a"), omitted(b"disk/b")]);
        assert_eq!(gone.keys().collect::<Vec<_>>(), ["a", "a/bc"]);
    }
}
