//! Calls of the engine about the trash, and the merging of the members' notes into one listing.

use std::collections::BTreeMap;

use super::kept;
use super::source::TrashSource;
use crate::base::ids::{Digest, LogIndex, Nanos, SegmentId, ShardId};
use crate::base::problems::Tools;
use crate::flows::cut_format::saved::real_path;
use crate::handles::admin::EngineAdmin;
use crate::handles::engine::Engine;
use crate::node::calls::trash::{Page, TrashQuestion};
use crate::node::state::request::ask_core;
use crate::shard::types::reply::Reply;
use crate::shard::types::trash::{TrashError, TrashListing, TrashedFile};
use crate::store::segment::{SegmentVersion, TrashCause, TrashNote, TrashState, TrashStatus};

impl EngineAdmin<'_> {
    /// Returns the size of this node's trash. [`Builder::trash`](crate::Builder::trash) switches it on.
    pub fn trash_status(self) -> Reply<TrashStatus> {
        ask_core(self.engine.first_core(), async |node| {
            Ok(node.trash.as_ref().map(|trash| trash.index().status()).unwrap_or_default())
        })
    }

    /// Removes the files in this node's trash for good: those of one shard, or all. Returns their number and size.
    /// From level 20 on, the earlier versions of a bucket's keys stay.
    pub fn empty_trash(self, shard: Option<ShardId>) -> Reply<TrashStatus, TrashError> {
        ask_core(self.engine.first_core(), async move |node| match &node.trash {
            Some(trash) => {
                // Below that level, no other command erases them.
                let spares_buckets = node.admission.placement().is_none_or(|now| now.has_new_formats);
                trash.empty(shard, spares_buckets).await.map_err(TrashError::disk)
            }
            None => Ok(TrashStatus::default()),
        })
    }
}

impl TrashSource for Engine {
    #[doc(hidden)]
    fn has_endpoint(&self) -> bool {
        self.tools() == Tools::Commands
    }

    fn trash_page(
        &self,
        shard: ShardId,
        after: Option<&str>,
        skipped: &[u64],
    ) -> Result<TrashListing, TrashError> {
        self.shard(shard).map_err(TrashError::failed)?;
        let shards = self.config().shards;
        let invalid = || TrashError::failed("there is no such position");
        if let Some(id) = after.and_then(|after| after.strip_prefix(kept::POSITION)) {
            let after = SegmentId::parse(id).ok_or_else(invalid)?;
            return Ok(TrashListing { shards, ..kept::page(self, shard, Some(after), skipped)? });
        }
        let after = after.map(|text| SegmentVersion::parse(text).ok_or_else(invalid)).transpose()?;
        let (pages, unasked) = self.trash_pages(shard, after, skipped)?;
        let mut page = TrashListing { unasked, shards, ..merge(shard, pages) };
        if page.next.is_none() {
            let silent = page.unasked.iter().map(|one| one.node);
            let kept = kept::page(self, shard, None, &Vec::from_iter(silent.chain(skipped.iter().copied())))?;
            page.files.extend(kept.files);
            page.unasked.extend(kept.unasked);
            page.next = kept.next;
        }
        Ok(page)
    }

    fn read_trashed(
        &self,
        node: u64,
        version: (ShardId, SegmentId, Digest),
        offset: u64,
    ) -> Result<Vec<u8>, TrashError> {
        let (shard, id, root) = version;
        self.ask_trash(node, TrashQuestion::Read(shard, SegmentVersion { id, root }, offset)).wait()
    }
}

/// Returns the members that watch a shard's directory, and those that do not answer.
///
/// # Errors
/// This node does not answer, or does not know the members yet.
pub fn watchers(engine: &Engine, shard: ShardId) -> Result<(Vec<u64>, Vec<u64>), TrashError> {
    let last = SegmentId { index: LogIndex(u64::MAX), ordinal: u32::MAX };
    if !engine.admin().members().wait()?.iter().any(|member| member.node == engine.config().node.0) {
        return Err(TrashError::failed("the members are not known"));
    }
    let (pages, unasked) =
        engine.trash_pages(shard, Some(SegmentVersion { id: last, root: Digest([0xff; 32]) }), &[])?;
    Ok((merge(shard, pages).watched_by, unasked.into_iter().map(|one| one.node).collect()))
}

/// Merges the pages of several nodes, as far as all of them reach.
fn merge(shard: ShardId, pages: Vec<(u64, Page)>) -> TrashListing {
    let ends = pages.iter().filter(|(_, page)| page.has_more).filter_map(|(_, page)| page.notes.last());
    let end = ends.map(|(note, _)| note.version).min();
    let watched_by = pages.iter().filter(|(_, page)| page.is_watched).map(|(node, _)| *node).collect();
    let mut told: BTreeMap<SegmentVersion, Vec<(u64, TrashNote, TrashState)>> = BTreeMap::new();
    for (node, page) in pages {
        for (note, state) in
            page.notes.into_iter().filter(|(note, _)| end.is_none_or(|end| note.version <= end))
        {
            told.entry(note.version).or_default().push((node, note, state));
        }
    }
    let files = told.values().filter_map(|told| file_of(shard, told)).collect();
    TrashListing { files, next: end.map(|end| end.to_string()), watched_by, ..TrashListing::default() }
}

/// Returns a file from the notes that the nodes have about it.
///
/// A node that has given its copy up does not know what became of the file. A node that got a snapshot takes a
/// compaction for a deletion, and learns of both late.
fn file_of(shard: ShardId, told: &[(u64, TrashNote, TrashState)]) -> Option<TrashedFile> {
    let notes = || told.iter().map(|(_, note, _)| note);
    let doubt = |note: &&TrashNote| {
        (
            note.path.is_empty(),
            note.past.life().is_none(),
            note.cause == TrashCause::GivenUp,
            note.cause,
            note.at,
        )
    };
    let best = notes().min_by_key(doubt)?;
    let fullest = notes().max_by_key(|note| (note.labels.len(), note.tier))?;
    let in_state =
        |wanted: TrashState| told.iter().filter(move |(.., state)| *state == wanted).map(|(node, ..)| *node);
    let nodes: Vec<u64> = in_state(TrashState::Kept).collect();
    let pending = in_state(TrashState::Expected).count() > 0;
    let is_of_bucket = notes().any(|note| note.bucket().is_some());
    (best.cause == TrashCause::Deleted || is_of_bucket || pending || !nodes.is_empty()).then(|| TrashedFile {
        shard: shard.0,
        // A copy that was given up returns to the manifest, under its hidden name.
        path: real_path(&best.path)
            .filter(|_| best.cause != TrashCause::GivenUp)
            .unwrap_or_else(|| best.path.to_string()),
        segment: best.version.id.to_string(),
        root: best.version.root.to_string(),
        bytes: best.bytes,
        cause: best.cause,
        removed_at: best.past.life().map_or(best.at.0, |life| life.ended.time) / Nanos::SECOND.0,
        tier: fullest.tier,
        labels: fullest.labels_and_put().0.to_vec(),
        put_at: fullest.labels_and_put().1,
        nodes,
        pending,
        kept_as: None,
    })
}
