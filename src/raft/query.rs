//! The call by which a member asks another one something about the cluster. This module does not interpret the
//! question. The call exists from level 5 on; older builds refuse it.

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;

use crate::ids::{Nanos, NodeId};

use super::call::Call;
use super::group::Group;
use super::machine::Machine;
use super::network::{CallError, ChannelUse};
use super::serve::Server;
use super::types::{Member, RaftId};

/// Answers the questions of other members. The node is the one that asks.
pub type Answer = Rc<dyn Fn(NodeId, Vec<u8>) -> Pin<Box<dyn Future<Output = Result<Vec<u8>, String>>>>>;

impl<M: Machine> Group<M> {
    /// Answers the questions of the other members from now on. Without this, the node refuses them as older builds do.
    pub fn serve_questions(&self, answer: Answer) {
        self.server().0.answer.replace(Some(answer));
    }

    /// Asks a member, and returns its answer.
    ///
    /// # Errors
    /// `CallError`.
    pub async fn ask(
        &self,
        to: (NodeId, &Member),
        question: Vec<u8>,
        within: Nanos,
    ) -> Result<Vec<u8>, CallError> {
        self.ask_over(ChannelUse::Signs, to, question, within).await
    }

    /// Asks a member for up to a few MiB. The answer delays no heartbeat.
    ///
    /// # Errors
    /// `CallError`.
    pub async fn ask_for_content(
        &self,
        to: (NodeId, &Member),
        question: Vec<u8>,
        within: Nanos,
    ) -> Result<Vec<u8>, CallError> {
        self.ask_over(ChannelUse::Snapshots, to, question, within).await
    }

    /// Returns whether a member answers in this group, at any level of the cluster.
    pub async fn answers(&self, to: (NodeId, &Member), within: Nanos) -> bool {
        self.succeeds(to, Call::LogState, within).await
    }

    /// Returns whether a member leads the group and a quorum has just confirmed that. The caller need not be a member.
    pub async fn leads_quorum(&self, to: (NodeId, &Member), within: Nanos) -> bool {
        self.succeeds(to, Call::Barrier, within).await
    }

    async fn succeeds(&self, (node, member): (NodeId, &Member), call: Call, within: Nanos) -> bool {
        let target = (RaftId::of(node.0), member);
        self.rpc_pool().call(target, ChannelUse::Signs, (call, Vec::new()), within).await.is_ok()
    }

    async fn ask_over(
        &self,
        channel: ChannelUse,
        (node, member): (NodeId, &Member),
        question: Vec<u8>,
        within: Nanos,
    ) -> Result<Vec<u8>, CallError> {
        self.rpc_pool().call((RaftId::of(node.0), member), channel, (Call::Query, question), within).await
    }
}

impl<M: Machine> Server<M> {
    /// Answers a `Call::Query`.
    pub(super) async fn answer_question(
        &self,
        peer: Option<NodeId>,
        question: Vec<u8>,
    ) -> Result<Vec<u8>, String> {
        let answer = self.0.answer.borrow().clone().ok_or("this node answers no questions")?;
        answer(peer.ok_or("only nodes may ask")?, question).await
    }
}
