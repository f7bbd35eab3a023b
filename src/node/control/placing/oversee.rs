//! Oversight of the shards. The leader of the cluster group asks every member about its shards. It
//! learns which shards have no leader and which copies make no progress, and spreads the leaders. The other nodes fetch
//! its findings, so that every node gives the same reasons for what waits.

use futures_util::future::{join, join_all};

use super::leaders::{LeaderSpreader, may_spread};
use super::question::{MemberShards, PlacingAnswer, PlacingQuestion, ask_member};
use super::room::{RoomKeeper, minds_disks};
use crate::base::ids::{LogIndex, Nanos, NodeId, ShardId};
use crate::node::state::control::Control;
use crate::raft::GroupRole;
use crate::state::cluster::{ClusterState, Conditions, ReplicaState, ShardReplicas, Stall};
use crate::uring::{Core, sleep};

/// Interval between two questions while a copy moves, or something is wrong.
const BUSY_INTERVAL: Nanos = Nanos::from_secs(1);
/// Interval between two surveys of a cluster at rest.
const REST_INTERVAL: Nanos = Nanos::from_secs(5);
/// Time-out of a member's answer.
pub(super) const ANSWER_TIMEOUT: Nanos = Nanos::from_secs(2);
/// Time for which a shard has no leader before that counts. An election is shorter.
const LEADERLESS_AFTER: Nanos = Nanos::from_secs(2);
/// Time without a fetched byte after which a file that is not served stalls a new copy. Other files come first.
const UNSERVED_AFTER: Nanos = Nanos::from_secs(3);
/// Time for which a new copy has nothing to fetch before it counts as stalled. Its vote usually comes sooner.
const IDLE_AFTER: Nanos = Nanos::from_secs(15);

/// Answers of the members, in order of their nodes.
pub(super) struct Answers(pub(crate) Vec<(NodeId, MemberShards)>);

impl Answers {
    pub(super) fn of(&self, node: NodeId) -> Option<&MemberShards> {
        self.0.binary_search_by_key(&node, |(node, _)| *node).ok().map(|at| &self.0[at].1)
    }

    pub(super) fn leader(&self, shard: ShardId) -> Option<NodeId> {
        self.0.iter().find(|(_, shards)| shards.of(shard).leads).map(|(node, _)| *node)
    }
}

/// Observations of one leader since its election.
#[derive(Default)]
struct Overseer {
    surveyed: Option<Nanos>,
    /// Time since which each shard has no leader.
    leaderless: Vec<(ShardId, Nanos)>,
    /// Time since which each replica is unchanged. It is named by its shard and node, the start of its state, and the
    /// bytes that it has fetched.
    idle: Vec<((ShardId, NodeId, LogIndex, u64), Nanos)>,
    leaders: LeaderSpreader,
    room: RoomKeeper,
}

/// Oversees the shards while this node leads the cluster, and otherwise fetches the findings, until the node stops.
pub(crate) async fn oversee_placement(control: &Control) {
    let group = &control.group;
    let board = &control.placing;
    let mut overseer = Overseer::default();
    while !control.is_stopping.get() {
        sleep(BUSY_INTERVAL).await;
        let (is_placed, is_wanted, moves) = {
            let machine = group.machine();
            let state = machine.borrow();
            let shards = state.placements().shards();
            let moves = shards.values().flatten().any(|(_, one)| one.state != ReplicaState::Present);
            (!shards.is_empty(), !shards.is_empty() || may_spread(&state), moves)
        };
        if is_wanted && group.watermarks().role == GroupRole::Leader {
            let is_troubled = board.conditions().is_some_and(|known| {
                known.is_troubled() || group.agreed_members().keys().any(|node| known.spaces.awaits(*node))
            });
            Box::pin(overseer.look(control, moves || is_troubled)).await;
            continue;
        }
        overseer = Overseer::default();
        board.set_surveyed(None);
        if is_placed && let Some(conditions) = Box::pin(fetch_conditions(control)).await {
            board.set_conditions(conditions);
        }
    }
}

async fn fetch_conditions(control: &Control) -> Option<Conditions> {
    let group = &control.group;
    let leader = group.live_leader().filter(|leader| *leader != group.node())?;
    let member = group.agreed_members().remove(&leader)?;
    let answer = ask_member(control, (leader, &member), PlacingQuestion::Conditions, ANSWER_TIMEOUT);
    let PlacingAnswer::Conditions(conditions) = answer.await? else { return None };
    if !minds_disks(&group.machine().borrow()) {
        return conditions;
    }
    let answer = ask_member(control, (leader, &member), PlacingQuestion::Spaces, ANSWER_TIMEOUT);
    let PlacingAnswer::Spaces(spaces) = answer.await? else { return None };
    Some(Conditions { spaces, ..conditions? })
}

impl Overseer {
    async fn look(&mut self, control: &Control, is_busy: bool) {
        let group = &control.group;
        let board = &control.placing;
        let now = Core::current().now();
        let is_busy = is_busy || !self.leaderless.is_empty() || self.leaders.is_busy(now);
        if !is_busy && self.surveyed.is_some_and(|at| now.since(at) < REST_INTERVAL) {
            return;
        }
        self.surveyed = Some(now);
        let known = board.conditions().unwrap_or_default();
        let members = group.agreed_members();
        let asked = members.iter().filter(|(id, _)| !known.is_silent(**id)).map(|(id, member)| async move {
            let answer = ask_member(control, (*id, member), PlacingQuestion::Shards, ANSWER_TIMEOUT);
            let PlacingAnswer::Shards(shards) = answer.await? else { return None };
            Some((*id, shards))
        });
        let (answers, spaces) =
            join(join_all(asked), Box::pin(self.room.survey(control, &known, ANSWER_TIMEOUT))).await;
        let answers = Answers(answers.into_iter().flatten().collect());
        let found = Conditions { spaces, ..self.judge(&group.machine().borrow(), &answers, &known) };
        board.set_surveyed(Some(found.clone()));
        Box::pin(self.room.relieve(control, &Conditions { away: known.away, silent: known.silent, ..found }))
            .await;
        self.leaders.look(control, &answers).await;
    }

    /// Returns the conditions that follow from the answers. `known` has the nodes that were not asked.
    fn judge(&mut self, state: &ClusterState, answers: &Answers, known: &Conditions) -> Conditions {
        let now = Core::current().now();
        let full = answers.0.iter().filter(|(_, shards)| shards.is_full).map(|(node, _)| *node).collect();
        let mut found = Conditions { full, ..Conditions::default() };
        found.full.extend(
            known.full.iter().filter(|node| answers.of(**node).is_none() && state.node(**node).is_some()),
        );
        let leaderless = std::mem::take(&mut self.leaderless);
        let idle = std::mem::take(&mut self.idle);
        // A node that is only slow to answer may be the leader.
        let is_told = |replicas: &ShardReplicas| {
            let is_gone = |node: NodeId| known.is_silent(node) || state.node(node).is_none();
            replicas.keys().all(|node| answers.of(*node).is_some() || is_gone(*node))
        };
        for (shard, replicas) in state.placements().shards().iter() {
            if answers.leader(*shard).is_none() && is_told(replicas) {
                let since = leaderless.iter().find(|(one, _)| one == shard).map_or(now, |(_, since)| *since);
                self.leaderless.push((*shard, since));
                found.leaderless.extend((now.since(since) >= LEADERLESS_AFTER).then_some(*shard));
            }
            for (node, replica) in replicas {
                // A node that does not answer makes no known progress.
                let told = answers.of(*node).map(|shards| shards.of(*shard)).unwrap_or_default();
                let fetches = match replica.state {
                    ReplicaState::Copying => told.fetches,
                    ReplicaState::Deleting => false,
                    ReplicaState::Present | ReplicaState::Leaving => continue,
                };
                let copy = (*shard, *node, replica.since, told.fetched);
                let since = idle.iter().find(|(one, _)| *one == copy).map_or(now, |(_, since)| *since);
                self.idle.push((copy, since));
                let stall =
                    told.stall.filter(|stall| *stall <= Stall::Blocked || now.since(since) >= UNSERVED_AFTER);
                let stall = stall.or((!fetches && now.since(since) >= IDLE_AFTER).then_some(Stall::Idle));
                found.stalls.extend(stall.map(|stall| (*shard, *node, stall)));
            }
        }
        found
    }
}
