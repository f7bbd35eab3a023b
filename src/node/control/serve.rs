//! Answers the questions of other members, and passes the requests of their engines on to this node's engine.

use super::duties::problems;
use super::question::{CAPABILITIES, MemberReport, Question, commit, commit_as};
use crate::cluster::{Capability, Level};
use crate::ids::{GroupId, Nanos, NodeId};
use crate::node::calls::trash::TrashRequest;
use crate::node::control::placing::question::answer_placing;
use crate::node::control::placing::survey::answer_about_copy;
use crate::node::control::recovery::survey::answer_survey;
use crate::node::state::core_node::CoreNode;
use crate::node::state::duty_keeper::{DutyKeeper, RequestQueue};
use crate::node::state::request::{Request, ask};
use crate::raft::CommandFormat;
use crate::shard::Shard;
use crate::types::duties::{EngineRequest, GroupReport};
use crate::types::reply::{NoAnswer, Replier, reply};
use crate::uring::timeout;
use crate::wire::encode_value;

/// Longest time for which a request of another node waits for the answer of this node's engine.
const ENGINE_TIMEOUT: Nanos = Nanos::from_secs(60);

/// Queues a request, and waits for its answer.
async fn answered(
    queue: &RequestQueue,
    (work, from): (Capability, NodeId),
    bytes: Vec<u8>,
) -> Result<Vec<u8>, String> {
    let (answer, answered) = reply::<_, NoAnswer>();
    queue.push(EngineRequest { work, from, bytes, answer })?;
    let answered = timeout(ENGINE_TIMEOUT, answered).await.map_err(|error| error.to_string())?;
    answered.map_err(|_| "the engine of this node has refused the request".to_owned())
}

impl DutyKeeper {
    /// Answers the question of a member.
    pub(crate) async fn answer(&self, peer: NodeId, bytes: &[u8]) -> Result<Vec<u8>, String> {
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
            Question::Copies(bytes) => answer_about_copy(&self.cores, &self.config, &bytes).await,
            Question::ShardLog(shard) => answer_survey(&self.cores, &self.config, shard).await,
            Question::Placing(bytes) => answer_placing(&self.cores[0], &bytes).await,
            Question::Offers => Ok(encode_value(&self.own_offers()).to_vec()),
            Question::Report => Ok(self.report().await.encode()),
            Question::Problems => Ok(problems::encode(self.problems.list())),
            Question::Request { work, bytes } => {
                let work = CAPABILITIES.get(usize::from(work)).ok_or("this build does not know the work")?;
                let duty = self.board.duty();
                if !duty.can(*work) {
                    return Err(format!("the duty of this node is {duty}, which does not include {work}"));
                }
                answered(&self.requests, (*work, peer), bytes).await
            }
            Question::Read(bytes) => answered(&self.reads, (Capability::Query, peer), bytes).await,
            Question::Trash(bytes) => {
                let request = |replier| Request::Trash(TrashRequest::Ask(None, bytes, replier));
                ask(&self.cores[0], request).await.map_err(|error| error.to_string())
            }
        }
    }

    /// Gives the next request to read to the program that runs this node.
    pub(crate) fn next_read(&self, consumer: Replier<Result<EngineRequest, NoAnswer>>) {
        self.reads.take(consumer);
    }

    /// Gives the next request of another node to this node's engine.
    pub(crate) fn next_request(&self, consumer: Replier<Result<EngineRequest, NoAnswer>>) {
        self.requests.take(consumer);
    }

    /// Returns what this node tells of itself.
    pub(crate) async fn report(&self) -> MemberReport {
        let marks = self.group.watermarks();
        let own = GroupReport {
            group: GroupId::CLUSTER.0,
            leads: marks.leader == Some(self.group.node()),
            committed: marks.committed.0,
            installed: marks.applied.0,
        };
        let mut groups = vec![own];
        let asked: Vec<_> = self.cores.iter().map(|core| ask(core, Request::Groups)).collect();
        for core in asked {
            groups.extend(core.await.unwrap_or_default());
        }
        let space = self.root.space().await.ok();
        let (client_address, stats) = self.board.told();
        MemberReport {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            started_at: self.started.0 / Nanos::SECOND.0,
            disk_free: space.as_ref().map_or(0, |space| space.available),
            disk_total: space.as_ref().map_or(0, |space| space.total),
            client_address,
            stats: stats.to_array(),
            groups,
            verdicts: self.verdicts.borrow().clone(),
        }
    }
}

/// Returns the state of the shards' groups on this core.
pub(crate) fn groups(node: &CoreNode) -> Vec<GroupReport> {
    let group = |shard: Shard| {
        let marks = shard.watermarks();
        let leads = shard.group().live_leader() == Some(node.parts.config.node);
        let (committed, installed) = (marks.committed.0, marks.installed.0);
        GroupReport { group: shard.id().group().0, leads, committed, installed }
    };
    node.shards.values().map(group).collect()
}
