//! Asks every member for its log of one shard.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use futures_util::future::join_all;
use rkyv::{Archive, Deserialize, Serialize};

use crate::base::ids::{LogIndex, Nanos, NodeId, ShardId};
use crate::base::wire::{decode_value, encode_value};
use crate::node::control::question::ask_about_log;
use crate::node::offline::generation::growing::is_further;
use crate::node::offline::generation::taken::{Extent, Taken};
use crate::node::offline::growing::StoppedShard;
use crate::node::state::control::Control;
use crate::node::state::core_node::CoreNode;
use crate::node::state::core_parts::CoreParts;
use crate::node::state::request::ask_core;
use crate::raft::{GroupRole, Member};
use crate::shard::types::reply::NoAnswer;
use crate::state::cluster::{NotHere, TakenLog};
use crate::state::growing_rules::History;
use crate::state::manifest::GrowingFile;

/// Time-out of a member's answer.
const ANSWER_TIMEOUT: Nanos = Nanos::from_secs(2);
/// Number of missing files that an answer names.
const PATHS_MAX: usize = 100;

/// A member's log of a shard. The default value says that it has none, or cannot open it. The type never changes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Archive, Serialize, Deserialize)]
pub(crate) struct ShardLog {
    pub(crate) generation: LogIndex,
    pub(crate) log: TakenLog,
    /// Sets of voters in the log's latest membership.
    pub(super) voters: Vec<Vec<NodeId>>,
    /// Whether the member has closed the shard for a moment, or is about to open it.
    pub(super) is_opening: bool,
    /// Whether the member cannot open the shard for another cause than damage, so that its log may be intact.
    pub(super) is_unopened: bool,
    /// Whether the member can give its vote.
    pub(super) votes: bool,
    /// Whether the member knows a leader that runs.
    pub(super) is_led: bool,
    /// Number of listed files that the member lacks, and the first paths.
    pub(crate) missing: (u64, Vec<String>),
    /// Copies of growing files, in the format of `Taken`.
    growing: Vec<u8>,
}

/// Answers of the members that have answered.
pub(crate) type Survey = BTreeMap<NodeId, ShardLog>;

impl ShardLog {
    /// Returns whether the member has entries of the shard.
    pub(crate) fn exists(&self) -> bool {
        self.log.end.1 > LogIndex(0)
    }

    /// Returns the paths of the growing files of which `other` has appends that this member lacks. A member names
    /// every file of the entries that it has applied, unless that file has ended.
    pub(super) fn lacks_appends_of(&self, other: &Self) -> Vec<String> {
        let own: BTreeMap<String, Extent> =
            self.growing().into_iter().map(|copy| (copy.path.clone(), copy)).collect();
        let is_further =
            |copy: &Extent| copy.id.is_some() && is_further(copy, own.get(&copy.path), self.log.agreed, None);
        other.growing().into_iter().filter(is_further).map(|copy| copy.path).collect()
    }

    /// Returns the member's copies of growing files.
    pub(crate) fn growing(&self) -> Vec<Extent> {
        Taken::decode(&self.growing)
            .into_iter()
            .flat_map(|all| all.0)
            .flat_map(|(_, copies)| copies)
            .collect()
    }
}

/// Returns this node's log of a shard of this core.
async fn own_log(node: &CoreNode, id: ShardId) -> ShardLog {
    let config = &node.parts.config;
    let copies = StoppedShard::own(config, id).copies().await.unwrap_or_default();
    let Some(shard) = node.shards.get(&id).filter(|shard| !shard.group().is_log_lost()) else {
        let runs = node.admission.placement().is_none_or(|now| now.runs(config.node, id));
        let is_opening = runs && node.shards.get(&id).is_none() && !node.shards.is_unopened(id);
        let is_unopened = node.shards.unopened_cause(id).is_some_and(|cause| cause != NotHere::Damaged);
        return ShardLog { is_opening, is_unopened, ..ShardLog::default() };
    };
    let group = shard.group();
    let whole = copies.iter().filter(|copy| copy.is_whole);
    let mut growing: Vec<Extent> = whole.map(|copy| Extent::of(id, copy)).collect();
    // A listed file that this node has lost would otherwise pass for one that has ended.
    let had: BTreeMap<String, Option<LogIndex>> =
        growing.iter().map(|copy| (copy.path.clone(), copy.id)).collect();
    let is_lost =
        |file: &&Rc<GrowingFile>| had.get(&file.path).is_none_or(|id| id.is_some_and(|id| id < file.id));
    for file in group.machine().borrow().all_growing().filter(is_lost) {
        growing.push(Extent {
            shard: id,
            path: file.path.clone(),
            id: Some(file.id),
            history: History::default(),
        });
    }
    let last = group.figures().last;
    let is_voter = group.voters().get(&config.node) == Some(&node.identity.incarnation);
    ShardLog {
        generation: shard.replica.transport.generation(),
        log: TakenLog { end: (last.term, last.index), agreed: shard.watermarks().applied },
        voters: group.voter_sets().into_iter().map(|set| set.into_iter().collect()).collect(),
        is_opening: false,
        is_unopened: false,
        votes: is_voter && !group.lacks_entries() && group.watermarks().role != GroupRole::Stopped,
        is_led: group.live_leader().is_some() && !shard.replica.transport.is_silent(),
        missing: shard.replication.files_beyond_log(PATHS_MAX),
        growing: Taken(vec![(config.cluster, growing)]).encode(),
    }
}

async fn ask_here(parts: &CoreParts, shard: ShardId) -> Result<ShardLog, NoAnswer> {
    let core = parts.core_of(shard.group());
    ask_core(core, async move |node| Ok(own_log(node, shard).await)).await
}

/// Answers the question of another member.
pub(crate) async fn answer_survey(parts: &CoreParts, shard: ShardId) -> Result<Vec<u8>, String> {
    if shard.0 >= parts.config.shards {
        return Err(format!("there is no shard {shard}"));
    }
    let log = ask_here(parts, shard).await.map_err(|error| error.to_string())?;
    Ok(encode_value(&log).to_vec())
}

/// Asks these members, or all, for their logs of a shard.
pub(crate) async fn survey(control: &Control, shard: ShardId, only: Option<&BTreeSet<NodeId>>) -> Survey {
    let group = &control.group;
    let Some(placement) = control.admission.placement() else { return Survey::new() };
    let members = placement.nodes.iter().filter(|(id, _)| only.is_none_or(|only| only.contains(id)));
    let members = members.map(|(id, placed)| (*id, placed.member()));
    let asked = async |(id, member): (NodeId, Member)| match id == control.parts.config.node {
        true => Some((id, ask_here(&control.parts, shard).await.ok()?)),
        false => {
            Some((id, decode_value(&ask_about_log(group, (id, &member), shard, ANSWER_TIMEOUT).await?).ok()?))
        }
    };
    join_all(members.map(asked)).await.into_iter().flatten().collect()
}
