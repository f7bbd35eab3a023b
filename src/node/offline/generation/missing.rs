//! Finds the files that a recovery's manifest lists and that the recovered root will lack. Nothing is changed.
//!
//! A recorded file counts if it has its size. Only files without a record are hashed, so rot is not found here.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use crate::base::config::NodeConfig;
use crate::base::ids::{Digest, ShardId};
use crate::node::offline::stopped_root::{RootError, open};
use crate::node::root::layout::beside;
use crate::shard::logged_contents;
use crate::state::manifest::{Entry, State};
use crate::store::blocking::digests::{kernel, tree_digest};
use crate::store::segment::{DRAFTS_FOLDER, INVENTORY, PRIVATE_FOLDER, SegmentVersion, records_in};

/// Returns the paths of the files that the root will lack, each with one of the other `roots` that has a copy.
pub(super) async fn missing_files(
    config: &NodeConfig,
    roots: &[PathBuf],
    shard: ShardId,
    logs: &[PathBuf],
    state: &State,
) -> Result<Vec<(String, Option<PathBuf>)>, RootError> {
    let own = config.segments_dir(shard);
    let copied = |root: &PathBuf| root.join(shard.group().folder()).join("segments");
    // An empty file needs no source.
    let mut missing =
        Vec::from_iter(state.entries(None).filter(|entry| entry.bytes > 0).map(|entry| &**entry));
    let here = contents(&own, &missing);
    missing.retain(|entry| !here.contains(&entry.root));
    for path in logs {
        if missing.is_empty() {
            break;
        }
        let logged = logged_contents(kernel(), shard, &open(path).await?).await;
        let logged = logged.map_err(|why| RootError::Group { path: path.clone(), why })?;
        let any = BTreeSet::from_iter(logged.values());
        // An object lands from any entry with its content, and another file from its own entry only.
        missing.retain(|entry| match entry.is_object() {
            true => !any.contains(&entry.root),
            false => logged.get(&entry.id) != Some(&entry.root),
        });
    }
    for segments in roots.iter().map(copied).chain([own]) {
        let drafts = drafts(&segments, &missing);
        missing.retain(|entry| !(entry.is_object() && drafts.contains(&entry.root)));
    }
    let copies = Vec::from_iter(roots.iter().map(|root| (root, contents(&copied(root), &missing))));
    let named = |entry: &Entry| {
        let copy = copies.iter().find(|(_, contents)| contents.contains(&entry.root));
        (entry.path().as_str().to_owned(), copy.map(|(root, _)| PathBuf::clone(root)))
    };
    Ok(missing.into_iter().map(named).collect())
}

/// Returns contents that a shard's directory and its pins have, among them all of these entries that are there.
fn contents(segments: &Path, wanted: &[&Entry]) -> BTreeSet<Digest> {
    let private = beside(segments).join(PRIVATE_FOLDER);
    let sizes = BTreeMap::from_iter(wanted.iter().map(|entry| (entry.root, entry.bytes)));
    let is_wanted =
        |root: &Digest, path: &Path| sizes.get(root).is_some_and(|bytes| size(path) == Some(*bytes));
    let (records, _) = records_in(&fs::read(private.join(INVENTORY)).unwrap_or_default());
    let recorded = records.iter().map(|record| (record.root, segments.join(record.path.as_str())));
    let pinned = files_in(&private.join("pins")).filter_map(|path| {
        let version = SegmentVersion::parse(path.file_name()?.to_str()?)?;
        Some((version.root, path))
    });
    let found = recorded.chain(pinned).filter(|(root, path)| is_wanted(root, path));
    let mut found = BTreeSet::from_iter(found.map(|(root, _)| root));
    for entry in wanted {
        let path = segments.join(entry.path().as_str());
        if !found.contains(&entry.root) && size(&path) == Some(entry.bytes) {
            found.extend(tree_digest(&path).ok().map(|(root, _)| root));
        }
    }
    found
}

/// Returns the contents of a shard's drafts that have the size of one of these objects.
fn drafts(segments: &Path, wanted: &[&Entry]) -> BTreeSet<Digest> {
    let sizes = BTreeSet::from_iter(wanted.iter().filter(|entry| entry.is_object()).map(|entry| entry.bytes));
    files_in(&beside(segments).join(PRIVATE_FOLDER).join(DRAFTS_FOLDER))
        .filter(|path| size(path).is_some_and(|bytes| sizes.contains(&bytes)))
        .filter_map(|path| tree_digest(&path).ok().map(|(root, _)| root))
        .collect()
}

/// Returns the paths in a folder. A file that cannot be found counts as missing, whatever the cause.
fn files_in(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|found| found.path())
}

/// Returns the size of a regular file.
fn size(path: &Path) -> Option<u64> {
    fs::symlink_metadata(path).ok().filter(fs::Metadata::is_file).map(|facts| facts.len())
}
