//! Brings deleted folders and links back with their files. The trash has them as outlines (docs/internals/formats.md).

use std::collections::BTreeSet;
use std::io::Read;
use std::path::Path;
use std::thread;
use std::time::Instant;

use super::kept;
use super::selection::TrashSelection;
use super::source::{PENDING_PAUSE, PENDING_TIME, Pieces, TrashSource};
use crate::base::ids::ShardId;
use crate::base::log_target;
use crate::handles::engine::Engine;
use crate::shard::types::trash::{TrashError, TrashRestored, TrashedFile};
use crate::store::blocking::outline::{Outline, Shape};
use crate::store::blocking::paths::{folders, with_folders};
use crate::store::blocking::placer::FilePlacer;
use crate::store::segment::TrashCause;

/// Returns whether a file of the trash is an outline of deleted entries.
pub(super) fn is_outline(file: &TrashedFile) -> bool {
    file.path.starts_with(Outline::GONE_PREFIX)
}

/// Reason why a folder is named although its files are back.
pub(super) const MODE_LOST: &str =
    "the trash has lost the mode of this folder, its links and its empty folders; check its mode";

/// Returns the deleted folders and links that a selection has, and the folders above these files. Also returns whether
/// an outline is lost. A trash that lacks space drops an outline before the files that were deleted after it.
pub(super) fn deleted_shapes<S: TrashSource + ?Sized>(
    source: &S,
    shard: ShardId,
    skipped: &[u64],
    selection: &TrashSelection,
    files: &[String],
) -> Result<(Outline, bool), TrashError> {
    let began = Instant::now();
    let mut all = Outline::default();
    let mut has_lost = false;
    let mut outlines = list(source, shard, skipped)?;
    while outlines.iter().any(|one| one.pending && one.nodes.is_empty()) && began.elapsed() < PENDING_TIME {
        thread::sleep(PENDING_PAUSE);
        outlines = list(source, shard, skipped)?;
    }
    let names = BTreeSet::from_iter(files.iter().map(String::as_str));
    let used = BTreeSet::from_iter(files.iter().flat_map(|file| with_folders(file)));
    for file in outlines {
        let is_recent =
            selection.segment.is_none() && selection.since.is_none_or(|since| file.removed_at >= since);
        let is_wanted = |(path, shape): &(String, Shape)| match used.contains(path.as_str()) {
            true => matches!(shape, Shape::Folder(_)) && !names.contains(path.as_str()),
            false => {
                is_recent && selection.has_path(path) && !with_folders(path).any(|at| names.contains(at))
            }
        };
        let outline = read(source, &file);
        has_lost |= outline.is_none();
        all.0.extend(outline.unwrap_or_default().0.into_iter().filter(is_wanted));
    }
    Ok((all, has_lost))
}

/// Returns the folders above these files that a directory lacks.
pub(super) fn missing_folders<'a>(directory: &Path, files: &'a [String]) -> BTreeSet<&'a str> {
    let mut all = BTreeSet::from_iter(files.iter().flat_map(|file| folders(file)));
    all.retain(|folder| directory.join(folder).symlink_metadata().is_err());
    all
}

/// Returns the outlines in the trashes, the oldest first.
fn list<S: TrashSource + ?Sized>(
    source: &S,
    shard: ShardId,
    skipped: &[u64],
) -> Result<Vec<TrashedFile>, TrashError> {
    let mut all = Vec::new();
    let mut after = None;
    let mut skipped = skipped.to_vec();
    loop {
        let page = source.trash_page(shard, after.as_deref(), &skipped)?;
        all.extend(
            page.files.into_iter().filter(|file| is_outline(file) && file.cause == TrashCause::Deleted),
        );
        skipped.extend(page.unasked.iter().map(|unasked| unasked.node));
        // No kept version is an outline.
        after = page.next.filter(|position| !position.starts_with(kept::POSITION));
        if after.is_none() {
            return Ok(all);
        }
    }
}

fn read<S: TrashSource + ?Sized>(source: &S, file: &TrashedFile) -> Option<Outline> {
    file.nodes.iter().find_map(|node| {
        let mut bytes = Vec::new();
        Pieces::new(source, file, *node).take(Outline::BYTES_MAX).read_to_end(&mut bytes).ok()?;
        Outline::decode(&bytes, file.version()?.root)
    })
}

/// Makes the entries whose paths are free. They count only in a restore without files.
pub(super) fn place_shapes(
    placer: &mut FilePlacer,
    directory: &Path,
    shapes: &Outline,
    counts: bool,
    done: &mut TrashRestored,
) {
    for (path, shape) in &shapes.0 {
        if directory.join(path).symlink_metadata().is_ok() {
            done.present += u64::from(counts);
        } else if let Err(error) = placer.place_shape(path, shape, &|_| false) {
            done.fail_with(path.clone(), error);
        } else {
            done.restored += u64::from(counts);
        }
    }
}

/// Makes the deleted folders of these files again, with their modes. A folder that fails gets the usual mode later.
///
/// # Errors
/// The node does not answer, or the directory cannot be opened.
pub fn restore_folders(engine: &Engine, shard: ShardId, files: &[String]) -> Result<(), TrashError> {
    let directory = engine.config().segments_dir(shard);
    let others = engine.admin().members().wait()?.into_iter().map(|member| member.node);
    // The other members may be down, and this node has made the outlines.
    let others = Vec::from_iter(others.filter(|node| *node != engine.config().node.0));
    let nothing = TrashSelection { since: Some(u64::MAX), ..TrashSelection::default() };
    let (shapes, has_lost) = deleted_shapes(engine, shard, &others, &nothing, files)?;
    let mut placer = FilePlacer::open(&directory).map_err(TrashError::disk)?;
    place_shapes(&mut placer, &directory, &shapes, false, &mut TrashRestored::default());
    let unknown = if has_lost { missing_folders(&directory, files) } else { BTreeSet::new() };
    if let Some(first) = unknown.first() {
        tracing::warn!(target: log_target::TRASH, %shard, folders = unknown.len(), first, "{MODE_LOST}");
    }
    placer.flush().map_err(TrashError::disk)
}
