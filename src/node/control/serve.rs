//! Answers the questions of other members, and passes the requests of their engines on to this node's engine.

use std::rc::Rc;

use super::duties::problems;
use super::question::{CAPABILITIES, Question, commit, commit_as};
use crate::cluster::{Capability, Level};
use crate::ids::{Nanos, NodeId};
use crate::node::calls::trash::answer_question;
use crate::node::control::placing::change::set_first_rules;
use crate::node::control::placing::question::answer_placing;
use crate::node::control::placing::survey::answer_about_copy;
use crate::node::control::recovery::survey::answer_survey;
use crate::node::state::duty_keeper::{DutyKeeper, RequestQueue};
use crate::node::state::request::ask_core;
use crate::raft::CommandFormat;
use crate::types::duties::EngineRequest;
use crate::types::reply::{NoAnswer, reply};
use crate::uring::timeout;
use crate::wire::encode_value;

/// Longest time for which a request of another node waits for the answer of this node's engine.
const ENGINE_TIMEOUT: Nanos = Nanos::from_secs(60);

/// Lets the cluster group pass the questions of other members to the keeper.
pub(super) fn serve_questions(keeper: &Rc<DutyKeeper>) {
    let answering = Rc::downgrade(keeper);
    keeper.group.serve_questions(Rc::new(move |peer, bytes| {
        let keeper = answering.upgrade();
        Box::pin(async move { keeper.ok_or("the node stops")?.answer(peer, &bytes).await })
    }));
}

/// Queues a request, and waits for its answer.
async fn answered(
    queue: &RequestQueue,
    work: Capability,
    from: NodeId,
    bytes: Vec<u8>,
) -> Result<Vec<u8>, String> {
    let (answer, answered) = reply::<_, NoAnswer>();
    queue.push(EngineRequest { work, from, bytes, answer })?;
    let answered = timeout(ENGINE_TIMEOUT, answered).await.map_err(|error| error.to_string())?;
    answered.map_err(|_| "the engine of this node has refused the request".to_owned())
}

impl DutyKeeper {
    /// Answers the question of a member.
    async fn answer(&self, peer: NodeId, bytes: &[u8]) -> Result<Vec<u8>, String> {
        match Question::decode(bytes).map_err(|error| error.to_string())? {
            Question::Propose(_) if self.group.machine().borrow().level() < Level::DUTIES => {
                Err("the cluster's level is too low for this command".to_owned())
            }
            Question::Propose(command) => {
                let (status, bytes) = commit(&self.group, &command).await.encode();
                Ok([&[status], &bytes[..]].concat())
            }
            Question::ProposeV6(_) if self.group.machine().borrow().level() < Level::PLACEMENT => {
                Err("the cluster's level is too low for this command".to_owned())
            }
            Question::ProposeV6(command) => {
                // The proposer may have another configuration. Its change is then stale, and it makes it again.
                if !set_first_rules(&self.group, self.parts.first_copies).await {
                    return Err("the cluster has not got its first rules of placement yet".to_owned());
                }
                let (status, bytes) = commit_as(&self.group, (CommandFormat::V6, &command)).await.encode();
                Ok([&[status], &bytes[..]].concat())
            }
            Question::ProposeV11(_) if self.group.machine().borrow().level() < Level::SHARDS => {
                Err("the cluster's level is too low for this command".to_owned())
            }
            Question::ProposeV11(command) => {
                let (status, bytes) = commit_as(&self.group, (CommandFormat::V11, &command)).await.encode();
                Ok([&[status], &bytes[..]].concat())
            }
            Question::Copies(bytes) => answer_about_copy(&self.parts, &bytes).await,
            Question::ShardLog(shard) => answer_survey(&self.parts, shard).await,
            Question::Placing(bytes) => answer_placing(&self.parts.cores[0], &bytes).await,
            Question::Offers => Ok(encode_value(&self.own_offers()).to_vec()),
            Question::Report => Ok(self.report().await.encode()),
            Question::Problems => Ok(problems::encode(self.parts.problems.list())),
            Question::Request { work, bytes } => {
                let work = CAPABILITIES.get(usize::from(work)).ok_or("this build does not know the work")?;
                let duty = self.board.duty();
                if !duty.can(*work) {
                    return Err(format!("the duty of this node is {duty}, which does not include {work}"));
                }
                answered(&self.requests, *work, peer, bytes).await
            }
            Question::Read(bytes) => answered(&self.reads, Capability::Query, peer, bytes).await,
            Question::Trash(bytes) => {
                let answer =
                    ask_core(&self.parts.cores[0], async move |node| answer_question(node, &bytes).await);
                answer.await.map_err(|error| error.to_string())
            }
        }
    }
}
