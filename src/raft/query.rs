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
        self.call_member(to.0, to.1, Call::Query, question, within).await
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
        let (id, member) = (RaftId::of(to.0.0), to.1);
        self.rpc_pool().call(id, member, ChannelUse::Snapshots, Call::Query, question, within).await
    }

    /// Returns whether a member answers in this group, at any level of the cluster.
    pub async fn answers(&self, to: (NodeId, &Member), within: Nanos) -> bool {
        self.call_member(to.0, to.1, Call::LogState, Vec::new(), within).await.is_ok()
    }

    /// Returns whether a member leads the group and a quorum has just confirmed that. The caller need not be a member.
    pub async fn leads_quorum(&self, to: (NodeId, &Member), within: Nanos) -> bool {
        self.call_member(to.0, to.1, Call::Barrier, Vec::new(), within).await.is_ok()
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
