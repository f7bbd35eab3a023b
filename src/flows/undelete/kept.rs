//! Lists the kept versions of keys as files of the trash. Their pages follow those of the members' notes.
//!
//! The manifest is the same on all holders, so the furthest one tells the versions. The others tell who has the files.

use std::collections::BTreeSet;

use crate::base::ids::{Nanos, SegmentId, ShardId};
use crate::flows::migrate::check_new_formats;
use crate::handles::engine::Engine;
use crate::node::calls::kept::{KeptNote, KeptNotes};
use crate::node::calls::trash::TrashQuestion;
use crate::shard::types::change::ChangeError;
use crate::shard::types::trash::{TrashError, TrashListing, TrashedFile};

/// Beginning of the position after a kept version. Its id follows.
pub(super) const POSITION: &str = "kept-";

/// Reason why a kept version was not restored.
pub(super) const UNHELD: &str =
    "no holder that answered has this version; start the nodes that are down, or look in a backup";

/// Returns the kept versions of a shard after an id. The members in `skipped` are not asked.
pub(super) fn page(
    engine: &Engine,
    shard: ShardId,
    after: Option<SegmentId>,
    skipped: &[u64],
) -> Result<TrashListing, TrashError> {
    match check_new_formats(engine) {
        // There are none yet, and a member may not know the question.
        Err(ChangeError::NeedsLevel { .. }) => return Ok(TrashListing::default()),
        checked => checked?,
    }
    let (pages, unasked) =
        engine.ask_trashes(TrashQuestion::Kept(shard, after), skipped, KeptNotes::decode)?;
    Ok(TrashListing { unasked, ..merge(shard, &pages) })
}

/// Drops the notes of files that are listed as kept versions too. A node that gave its shard up below level 20 has
/// noted every key.
pub(super) fn drop_doubles(files: &mut Vec<TrashedFile>) {
    let kept = files.iter().filter(|file| file.kept_as.is_some() && !file.pending);
    let kept = BTreeSet::from_iter(kept.filter_map(TrashedFile::version));
    files.retain(|file| {
        file.kept_as.is_some() || file.version().is_none_or(|version| !kept.contains(&version))
    });
}

/// Merges the pages of several nodes, as far as all of them reach.
fn merge(shard: ShardId, pages: &[(u64, KeptNotes)]) -> TrashListing {
    let ends = pages.iter().filter(|(_, page)| page.has_more).filter_map(|(_, page)| page.versions.last());
    let end = ends.map(|version| version.id).min();
    let furthest = pages.iter().map(|(_, page)| page).max_by_key(|page| page.applied);
    let versions = furthest.into_iter().flat_map(|page| &page.versions);
    let file = |version: &KeptNote| {
        let holds = |page: &KeptNotes| {
            page.versions
                .binary_search_by_key(&version.id, |one| one.id)
                .is_ok_and(|at| page.versions[at].is_held)
        };
        file_of(shard, version, pages.iter().filter(|(_, page)| holds(page)).map(|(node, _)| *node).collect())
    };
    TrashListing {
        files: versions.take_while(|version| end.is_none_or(|end| version.id <= end)).map(file).collect(),
        next: end.map(|end| format!("{POSITION}{end}")),
        ..TrashListing::default()
    }
}

fn file_of(shard: ShardId, version: &KeptNote, nodes: Vec<u64>) -> TrashedFile {
    let KeptNote { id, put_at, note, .. } = version;
    TrashedFile {
        shard: shard.0,
        path: note.path.to_string(),
        segment: note.version.id.to_string(),
        root: note.version.root.to_string(),
        bytes: note.bytes,
        cause: note.cause,
        removed_at: note.at.0 / Nanos::SECOND.0,
        tier: note.tier,
        labels: note.labels.to_vec(),
        put_at: Some(put_at.0),
        pending: nodes.is_empty(),
        nodes,
        kept_as: Some(id.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::{Digest, LogIndex, UnixNanos};
    use crate::store::segment::{SegmentVersion, TrashCause, TrashNote};

    fn page(applied: u64, has_more: bool, held: &[(u64, bool)]) -> KeptNotes {
        let version = |(index, is_held): &(u64, bool)| {
            let born = SegmentVersion { id: SegmentId::default(), root: Digest([1; 32]) };
            let note = TrashNote::unnamed(born, TrashCause::Deleted, UnixNanos(1), *index);
            KeptNote {
                id: SegmentId { index: LogIndex(*index), ordinal: 0 },
                put_at: UnixNanos(1),
                is_held: *is_held,
                note,
            }
        };
        KeptNotes { applied: LogIndex(applied), has_more, versions: held.iter().map(version).collect() }
    }

    #[test]
    fn a_version_is_listed_once_with_its_holders_and_not_from_a_lagging_manifest() {
        let lagging = page(8, true, &[(3, true), (4, true), (5, false)]);
        let furthest = page(9, true, &[(4, true), (5, false), (6, true)]);
        let listed = merge(ShardId(0), &[(1, lagging), (2, furthest), (3, KeptNotes::default())]);
        let files =
            Vec::from_iter(listed.files.into_iter().map(|file| (file.bytes, file.nodes, file.pending)));
        assert_eq!(files, [(4, vec![1, 2], false), (5, vec![], true)]);
        assert_eq!(listed.next, Some(format!("{POSITION}{}", SegmentId { index: LogIndex(5), ordinal: 0 })));
    }
}
