//! Closes the folders of a replica that are more open than the labels of their files allow, once after a start.
//!
//! A landing sets the modes of its folders. But an older build has ignored the labels, and a power cut may undo a mode.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;

use super::BARRIER_TIMEOUT;
use super::deletions::each_segment;
use super::outlines::Failure;
use crate::handles::shard::Shard;
use crate::shard::types::presence::ShardError;
use crate::store::blocking::outline::Shape;
use crate::store::blocking::paths::folders;
use crate::store::blocking::placer::FilePlacer;
use crate::store::segment::FolderModes;

/// Takes the rights away that the originals do not grant. Returns false if the shard does not answer yet.
pub(super) fn close_folders(shard: &Shard) -> Result<bool, Failure> {
    let is_away = matches!(shard.admin().check_open().wait(), Err(ShardError::Elsewhere(to)) if to.is_away());
    if is_away || !has_open_folder(shard) {
        return Ok(true);
    }
    // Later files have the later modes.
    let mut wanted = BTreeMap::new();
    let is_read = shard.are_registered(Vec::new(), BARRIER_TIMEOUT).wait().is_ok()
        && each_segment(shard, &mut |one| {
            let Some(modes) = FolderModes::among(&one.labels) else { return };
            let all = folders(&one.path).enumerate();
            wanted.extend(all.map(|(depth, folder)| (folder.to_owned(), modes.mode_of_copy(depth))));
        })
        .is_ok();
    for (path, mode) in wanted.into_iter().filter(|_| is_read) {
        let found = fs::symlink_metadata(shard.directory().join(&path)).ok().filter(fs::Metadata::is_dir);
        if let Some(found) = found.map(|found| found.mode() & 0o777).filter(|found| found & !mode != 0) {
            let mut placer = FilePlacer::open(shard.directory())?;
            placer.place_shape(&path, &Shape::Folder(found & mode), &|_| true)?;
        }
    }
    Ok(is_read)
}

/// Returns whether other users may enter any folder. That spares most shards the reading of their manifests.
fn has_open_folder(shard: &Shard) -> bool {
    let entries = fs::read_dir(shard.directory()).into_iter().flatten().flatten();
    let mut folders = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    folders.any(|folder| folder.metadata().is_ok_and(|found| found.mode() & 0o077 != 0))
}
