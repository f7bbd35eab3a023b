//! Answers the requests about the trash on the first core: those of this node's program, and those of other members.

use std::rc::Rc;

use super::trash_question::{Page, TrashQuestion};
use crate::cluster::Level;
use crate::ids::{Nanos, NodeId, ShardId};
use crate::limits::{CHUNK_BYTES, PAGE_ENTRIES_MAX};
use crate::node::control::duties::send::ask_about_trash;
use crate::node::state::core_node::CoreNode;
use crate::segment::{SegmentVersion, TrashStatus};
use crate::types::reply::{NoAnswer, Replier};
use crate::types::trash::TrashError;

/// Time for another member to answer.
const ANSWER_TIMEOUT: Nanos = Nanos::from_secs(20);
/// Time for a member to answer with which this node has no connection.
const UNHEARD_TIMEOUT: Nanos = Nanos::from_secs(2);

/// Request about the trash.
pub(crate) enum TrashRequest {
    /// Returns the size of the trash.
    Status(Replier<Result<TrashStatus, NoAnswer>>),
    /// Returns the other members of the cluster.
    Others(Replier<Result<Vec<u64>, NoAnswer>>),
    /// Empties the trash of one shard, or of all.
    Empty(Option<ShardId>, Replier<Result<TrashStatus, TrashError>>),
    /// Puts an encoded `TrashQuestion` to a member, or to this node.
    Ask(Option<NodeId>, Vec<u8>, Replier<Result<Vec<u8>, TrashError>>),
}

/// Answers a request about the trash.
pub(crate) async fn answer_trash(node: Rc<CoreNode>, request: TrashRequest) {
    match request {
        TrashRequest::Status(replier) => {
            replier.answer(Ok(node.trash.as_ref().map(|trash| trash.index().status()).unwrap_or_default()));
        }
        TrashRequest::Others(replier) => {
            let members = node.cluster.iter().flat_map(|seat| seat.group().agreed_members().into_keys());
            let others = members.filter(|member| *member != node.parts.config.node);
            replier.answer(Ok(others.map(|member| member.0).collect()));
        }
        TrashRequest::Empty(shard, replier) => replier.answer(match &node.trash {
            Some(trash) => trash.empty(shard).await.map_err(TrashError::failed),
            None => Ok(TrashStatus::default()),
        }),
        TrashRequest::Ask(member, question, replier) => {
            replier.answer(match member.filter(|member| *member != node.parts.config.node) {
                Some(member) => Box::pin(ask_member(&node, member, question)).await,
                None => answer_question(&node, &question).await,
            });
        }
    }
}

async fn ask_member(node: &CoreNode, member: NodeId, question: Vec<u8>) -> Result<Vec<u8>, TrashError> {
    let group = node.cluster.as_ref().ok_or(NoAnswer::Stopped)?.group();
    if group.machine().borrow().level() < Level::TRASH {
        return Err(TrashError::failed(format!(
            "other nodes are asked from level {} of the cluster on",
            Level::TRASH
        )));
    }
    let is_lost = node.heard.borrow().get(&member).is_some_and(|presence| !presence.is_heard);
    let within = if is_lost { UNHEARD_TIMEOUT } else { ANSWER_TIMEOUT };
    ask_about_trash(group, member, question, within).await.map_err(TrashError::failed)
}

async fn answer_question(node: &CoreNode, question: &[u8]) -> Result<Vec<u8>, TrashError> {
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
