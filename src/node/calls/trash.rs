//! Answers the questions about this node's trash: those of its own program, and those of other members.

use super::trash_question::{Page, TrashQuestion};
use crate::ids::ShardId;
use crate::limits::{CHUNK_BYTES, PAGE_ENTRIES_MAX};
use crate::node::state::core_node::CoreNode;
use crate::segment::SegmentVersion;
use crate::types::trash::TrashError;

pub(crate) async fn answer_question(node: &CoreNode, question: &[u8]) -> Result<Vec<u8>, TrashError> {
    match TrashQuestion::decode(question).ok_or_else(|| TrashError::failed("the question is not valid"))? {
        TrashQuestion::List(shard, after) => Ok(page(node, shard, after).encode()),
        TrashQuestion::Read(shard, version, offset) => {
            let trash = node.trash.as_ref().ok_or_else(|| TrashError::failed("the node has no trash"))?;
            trash.read(shard, version, offset).await.map_err(TrashError::failed)
        }
    }
}

fn page(node: &CoreNode, shard: ShardId, after: Option<SegmentVersion>) -> Page {
    let Some(trash) = &node.trash else { return Page::default() };
    let (mut notes, mut bytes) = (Vec::new(), 0);
    let has_more = trash.index().look_after(shard, after, &mut |note, state| {
        bytes +=
            note.path.len() + note.labels.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
        notes.push((note.clone(), state));
        notes.len() < PAGE_ENTRIES_MAX && bytes < CHUNK_BYTES / 2
    });
    let is_here =
        node.admission.placement().is_none_or(|placement| placement.runs(node.parts.config.node, shard));
    Page { has_more, is_watched: is_here && trash.index().is_watched(shard), notes }
}
