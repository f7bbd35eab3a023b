//! Answers the questions of other members, and passes the requests of their engines on to this node's engine.

use std::rc::Rc;

use super::clocks::own_time;
use super::duties::member_report::own_report;
use super::duties::offers::own_offers;
use super::duties::problems;
use super::question::{CAPABILITIES, Question, commit_as};
use crate::base::ids::{Nanos, NodeId};
use crate::base::wire::encode_value;
use crate::node::calls::trash::answer_question;
use crate::node::control::placing::change::set_first_rules;
use crate::node::control::placing::question::answer_placing;
use crate::node::control::placing::survey::answer_about_copy;
use crate::node::control::recovery::survey::answer_survey;
use crate::node::state::duty_keeper::{DutyKeeper, RequestQueue};
use crate::node::state::request::ask_core;
use crate::raft::CommandFormat;
use crate::shard::types::duties::EngineRequest;
use crate::shard::types::reply::{NoAnswer, reply};
use crate::state::cluster::Capability;
use crate::uring::timeout;

/// Longest time for which a request of another node waits for the answer of this node's engine.
const ENGINE_TIMEOUT: Nanos = Nanos::from_secs(60);

/// Lets the cluster group pass the questions of other members to the keeper.
pub(super) fn serve_questions(keeper: &Rc<DutyKeeper>) {
    let answering = Rc::downgrade(keeper);
    keeper.group.serve_questions(Rc::new(move |peer, bytes| {
        let keeper = answering.upgrade();
        Box::pin(async move { answer(&*keeper.ok_or("the node stops")?, peer, &bytes).await })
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

/// Answers the question of a member.
async fn answer(keeper: &DutyKeeper, peer: NodeId, bytes: &[u8]) -> Result<Vec<u8>, String> {
    match Question::decode(bytes).map_err(|error| error.to_string())? {
        Question::Propose(command) => commit(keeper, CommandFormat::V5, &command).await,
        Question::ProposeV6(command) => commit(keeper, CommandFormat::V6, &command).await,
        Question::ProposeV11(command) => commit(keeper, CommandFormat::V11, &command).await,
        Question::Copies(bytes) => answer_about_copy(&keeper.parts, &bytes).await,
        Question::ShardLog(shard) => answer_survey(&keeper.parts, shard).await,
        Question::Placing(bytes) => answer_placing(&keeper.parts.cores[0], &bytes).await,
        Question::Offers => Ok(encode_value(&own_offers(keeper)).to_vec()),
        Question::Time => Ok(own_time()),
        Question::Report => Ok(own_report(keeper).await.encode()),
        Question::Problems => {
            Ok(problems::encode(keeper.parts.problems.list(), keeper.parts.problems.tools()))
        }
        Question::Request { work, bytes } => {
            let work = CAPABILITIES.get(usize::from(work)).ok_or("this build does not know the work")?;
            let duty = keeper.board.duty();
            if !duty.can(*work) {
                return Err(format!("the duty of this node is {duty}, which does not include {work}"));
            }
            answered(&keeper.requests, *work, peer, bytes).await
        }
        Question::Read(bytes) => answered(&keeper.reads, Capability::Query, peer, bytes).await,
        Question::Trash(bytes) => {
            let answer =
                ask_core(&keeper.parts.cores[0], async move |node| answer_question(node, &bytes).await);
            answer.await.map_err(|error| error.to_string())
        }
    }
}

/// Commits another member's command. Returns the bytes of the answer.
async fn commit(keeper: &DutyKeeper, format: CommandFormat, command: &[u8]) -> Result<Vec<u8>, String> {
    // The proposer of new rules may have another configuration. Its change is then stale, and it makes it again.
    if format == CommandFormat::V6 && !set_first_rules(&keeper.group, keeper.parts.first_copies).await {
        return Err("the cluster has not got its first rules of placement yet".to_owned());
    }
    let (status, bytes) = commit_as(&keeper.group, format, command).await.encode();
    Ok([&[status], &bytes[..]].concat())
}
