//! Questions to the trashes of the members.

use super::engine::Engine;
use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::node::calls::trash::{Page, TrashQuestion, answer_question};
use crate::node::control::question::ask_about_trash;
use crate::node::state::request::{ask_control, ask_core};
use crate::shard::types::reply::Reply;
use crate::shard::types::trash::{TrashError, UnaskedNode};
use crate::store::segment::SegmentVersion;

/// Pages of the members that have answered, and the other members.
type Pages<P> = (Vec<(u64, P)>, Vec<UnaskedNode>);

impl Engine {
    /// Returns the node's running time since each name was first given for the shard, and forgets its other names. A
    /// node that has no trash or does not answer returns no times.
    pub(crate) async fn ages_of(&self, shard: ShardId, names: Vec<String>) -> Vec<Nanos> {
        let ages = ask_core(self.first_core(), async move |node| {
            Ok::<_, TrashError>(node.trash.as_ref().map(|trash| trash.index().ages_of(shard, &names)))
        });
        ages.await.ok().flatten().unwrap_or_default()
    }

    pub(crate) fn ask_trash(&self, node: u64, question: TrashQuestion) -> Reply<Vec<u8>, TrashError> {
        let member = NodeId(node);
        let question = question.encode();
        if member == self.config().node {
            return ask_core(self.first_core(), async move |node| answer_question(node, &question).await);
        }
        ask_control(self.first_core(), async move |control| {
            Box::pin(ask_about_trash(control, member, question)).await.map_err(TrashError::failed)
        })
    }

    /// Asks all members but the skipped ones for a page of their notes.
    pub(crate) fn trash_pages(
        &self,
        shard: ShardId,
        after: Option<SegmentVersion>,
        skipped: &[u64],
    ) -> Result<Pages<Page>, TrashError> {
        self.ask_trashes(TrashQuestion::List(shard, after), skipped, Page::decode)
    }

    /// Asks all members but the skipped ones a question.
    pub(crate) fn ask_trashes<P>(
        &self,
        question: TrashQuestion,
        skipped: &[u64],
        decode: fn(&[u8]) -> Option<P>,
    ) -> Result<Pages<P>, TrashError> {
        // This node comes first, so that its own files are read first.
        let others: Reply<Vec<u64>> = ask_control(self.first_core(), async |control| {
            let members = control.group.agreed_members().into_keys();
            Ok(members.filter(|member| *member != control.parts.config.node).map(|member| member.0).collect())
        });
        let nodes =
            [self.config().node.0].into_iter().chain(others.wait()?).filter(|node| !skipped.contains(node));
        let asked: Vec<_> = nodes.map(|node| (node, self.ask_trash(node, question))).collect();
        let mut pages = Vec::new();
        let mut unasked = Vec::new();
        for (node, reply) in asked {
            let invalid = || TrashError::failed("the answer is not valid");
            match reply.wait().and_then(|bytes| decode(&bytes).ok_or_else(invalid)) {
                Ok(page) => pages.push((node, page)),
                Err(error) => unasked.push(UnaskedNode { node, why: error.to_string() }),
            }
        }
        Ok((pages, unasked))
    }
}
