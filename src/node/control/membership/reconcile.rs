//! Reconciles the members of each group with the nodes that the cluster has agreed on:
//! - An added node becomes a learner, and a voter once it has all files that any voter has.
//! - A removed node is removed from the group.
//! - A node that returns with another incarnation (D15) is replaced. The cluster's leader records the new incarnation.
//!   Each group's leader removes the old member and adds the new one.
//!
//! Reconciliation is level-triggered: each leader repeatedly compares the agreed nodes with its group's members, and
//! takes one step towards them. A returning incarnation counts only if it answers where the node itself is dialled: no
//! peer takes a node's place by connecting from elsewhere.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::select;

use crate::base::broken::{self, Broken};
use crate::base::ids::{Incarnation, LogIndex, Nanos, NodeId};
use crate::base::limits::{DIAL_BACKOFF_MAX, PROPOSE_TIMEOUT};
use crate::base::wire::PROTOCOL;
use crate::net::transport::Transport;
use crate::node::control::level::{Unfit, check_newcomer};
use crate::node::control::placing::lead::away;
use crate::node::control::placing::progress::ProgressReporter;
use crate::node::state::admission::{PeerAdmission, Returned};
use crate::node::state::placement::Placement;
use crate::node::state::request::{Request, ask_control};
use crate::raft::{Group, GroupRole, Machine, Member, MemberState, MembersError};
use crate::shard::Shard;
use crate::shard::types::reply::NoAnswer;
use crate::state::cluster::{
    Admission, ClusterState, Command, NodeRecord, ReplicaState, Role, ShardReplicas,
};
use crate::uring::{Core, MailSender, sleep, timeout};

/// Interval between two comparisons.
const LOOK_INTERVAL: Nanos = Nanos::from_millis(250);
/// Interval for a while after a step. Most steps end soon, and a node should not lack its vote for longer.
const BUSY_INTERVAL: Nanos = Nanos::from_millis(30);
/// Longest interval while the group sleeps.
const SLEEP_INTERVAL: Nanos = Nanos::from_secs(30);
/// Length of that while.
const BUSY: Nanos = Nanos::from_secs(2);
/// Longest time for which a node that is ready to vote waits for another one, so that the number of voters stays odd.
const TOGETHER: Nanos = Nanos::from_secs(10);
/// Longest such time for a sole voter if no other node is known to come. A group of two stops when either fails.
const ALONE: Nanos = Nanos::from_secs(2);
/// Time-out of one step.
const STEP_TIMEOUT: Nanos = Nanos::from_secs(10);
/// Time-out for the admission of a log that begins anew. Its node answers, or it is asked again.
const READMIT_TIMEOUT: Nanos = Nanos::from_secs(2);
/// Shortest time for which a removed node stays a member. It also has to have the entry that removes it, so that it
/// hears of the commit.
const FAREWELL: Nanos = Nanos::from_millis(500);
/// Longest time for which a removed node that does not answer stays a member of the cluster group, once no shard's
/// group counts its vote.
const FAREWELL_MAX: Nanos = Nanos::from_secs(5);

/// Reconciles the records of returned nodes and the members of the cluster group, until the group stops.
pub(crate) async fn reconcile_cluster(
    group: Group<ClusterState>,
    admission: Rc<PeerAdmission>,
    transport: Transport,
) {
    let mut reconciler = MembershipReconciler::default();
    let mut begun = None;
    while let Some(role) = look(&group, reconciler.busy).await {
        if role != GroupRole::Leader {
            reconciler = MembershipReconciler::default();
            begun = None;
            continue;
        }
        let begun = *begun.get_or_insert(Core::current().now());
        let wish = {
            let machine = group.machine();
            let state = machine.borrow();
            // The first node may be about to found the shards' groups with these members.
            let may_change = !state.is_as_founded() || admission.has_founded(state.shards().count());
            let wish = wish(&state, &ready_nodes(&group, &state), &mut admission.returning().borrow_mut());
            wish.filter(|_| may_change).map(|record| (record, state.nodes_changed()))
        };
        if let Some((record, seen)) = wish
            && Box::pin(may_record(&group, &admission, &transport, &record)).await
        {
            let node = record.id;
            let incarnation = record.incarnation;
            let role = record.role;
            let command = Command::SetNode { record, seen }.encode();
            match group.propose(command, PROPOSE_TIMEOUT).await {
                Ok(_) => tracing::info!(%node, %incarnation, %role, "the node's record is another one"),
                Err(error) => tracing::debug!(%error, %node, "the node's record stays for now"),
            }
        }
        let agreed = || {
            let placement = Placement::of(&group.machine().borrow(), &group.agreed_members(), None)?;
            Some(with_cluster_voters(placement, &group, begun))
        };
        let mut placement = agreed();
        if placement.as_ref().is_some_and(|placement| takes_away(&group.members(), placement)) {
            // A newly elected leader may not have applied an entry yet that reverses the removal.
            placement = group.read_barrier(STEP_TIMEOUT).await.ok().and_then(|_| agreed());
        }
        if let Some(placement) = placement {
            let removed = group.machine().borrow().nodes_changed();
            let matched = group.figures().matched;
            let shards = placement.shards as usize;
            let has_heard = |node, since: Nanos| {
                let waited = Core::current().now().since(since);
                let has_entry = matched.get(&node).is_some_and(|at| *at >= removed);
                // A group that counts its vote may need it to elect the leader that removes it. This node does not hear
                // whether a group counts its own vote: it hands over, and the next leader knows.
                let machine = group.machine();
                let placements = machine.borrow().placements().clone();
                let may_vote = match placements.is_in_use() {
                    true => placements.has_any(node),
                    false => admission.may_vote(node, shards),
                };
                let is_needed = node != group.node() && may_vote && !broken::is(Broken::VoterDismissed);
                !is_needed && (waited >= FAREWELL_MAX || (has_entry && waited >= FAREWELL))
            };
            reconciler.step(&group, &placement, |_, _, _| true, has_heard).await;
        }
    }
}

/// Returns whether the cluster may get this record. A node that returns with a new root may run any build.
async fn may_record(
    group: &Group<ClusterState>,
    admission: &PeerAdmission,
    transport: &Transport,
    record: &NodeRecord,
) -> bool {
    let NodeRecord { id, incarnation, .. } = *record;
    let is_proven = {
        let machine = group.machine();
        let state = machine.borrow();
        let is_known = state.node(id).is_some_and(|known| known.record.incarnation == incarnation);
        is_known || state.level().protocol() == PROTOCOL || !state.is_lifted()
    };
    if is_proven {
        return true;
    }
    admission.question(Some((id, incarnation)));
    let member = Member { address: record.address.clone(), incarnation };
    // The dial that has found the root was refused, so the next one has to wait.
    let until = Core::current().now().plus(DIAL_BACKOFF_MAX).plus(DIAL_BACKOFF_MAX);
    let checked = loop {
        match check_newcomer(group, id, &member).await {
            Err(Unfit::Unanswered(_)) if Core::current().now() < until => sleep(BUSY_INTERVAL).await,
            checked => break checked,
        }
    };
    admission.question(None);
    let Err(why) = checked else {
        // The known root may have answered again meanwhile.
        return admission.returning().borrow().get(&id).is_some_and(|one| one.found == incarnation);
    };
    tracing::debug!(node = %id, %why, "a node with a new root is not taken back for now");
    if matches!(why, Unfit::Older) {
        admission.note_older(id);
    }
    // The next dial finds the root again, so other nodes have their turn meanwhile.
    admission.returning().borrow_mut().remove(&id);
    transport.disconnect_unless(|info| info.peer.incarnation != incarnation);
    false
}

/// Reconciles the members of a shard's group, until the group stops. `cluster` is the mailbox of the cluster group's
/// core.
pub(crate) async fn reconcile_shard(
    shard: Shard,
    admission: Rc<PeerAdmission>,
    cluster: MailSender<Request>,
) {
    let mut reconciler = MembershipReconciler::default();
    let group = shard.id().group();
    let mut told = BTreeSet::new();
    let mut reporter = ProgressReporter::default();
    let has_installed = |node, life, index| shard.copies.has_all_of_voters(node, life, index);
    while let Some(role) = look(shard.group(), reconciler.busy).await {
        let voters: BTreeSet<NodeId> = shard.group().voter_sets().into_iter().flatten().collect();
        if shard.group().is_asleep() && voters == told {
            let placed = pin!(admission.placed().notified());
            let changed = pin!(shard.group().changed().notified());
            if admission.placement().is_some_and(|placement| is_at_rest(&shard, &placement)) {
                let _either = timeout(SLEEP_INTERVAL, select(placed, changed)).await;
                continue;
            }
        }
        if voters != told {
            let known = voters.clone();
            let telling = Request::call(move |node| node.admission.has_voters(group, known));
            told = if cluster.try_send(telling).is_ok() { voters } else { told };
        }
        let placement = admission.placement().filter(|_| role == GroupRole::Leader);
        let Some(whole) = placement else {
            (reconciler, reporter) = Default::default();
            continue;
        };
        let departing = reporter.departing(&shard, &whole);
        let mut placement = whole.of_shard(shard.id(), &departing);
        if takes_away(&shard.group().members(), &placement) {
            match confirmed(&cluster).await {
                Some(now) => placement = now.of_shard(shard.id(), &departing),
                None => continue,
            }
        }
        let members = shard.group().members().into_iter();
        let going = members.filter(|member| !member.voter && !placement.nodes.contains_key(&member.node));
        let needed = Box::pin(shard.tails.needed_learners(going.map(|member| member.node).collect())).await;
        reconciler.step(shard.group(), &placement, has_installed, |node, _| !needed.contains(&node)).await;
        reporter.look(&shard, &whole, &cluster).await;
    }
}

/// Returns whether the members of a shard's group are those of the placement, and no copy moves.
fn is_at_rest(shard: &Shard, placement: &Arc<Placement>) -> bool {
    let is_present =
        |replicas: &ShardReplicas| replicas.values().all(|replica| replica.state == ReplicaState::Present);
    let placed = placement.of_shard(shard.id(), &BTreeSet::new());
    let members = shard.group().members();
    let is_placed = |member: &MemberState| {
        placed.nodes.get(&member.node).is_some_and(|node| {
            node.life == member.member.incarnation && member.voter == (node.role != Role::NonVoter)
        })
    };
    placement.replicas.get(&shard.id()).is_none_or(is_present)
        && members.len() == placed.nodes.len()
        && members.iter().all(is_placed)
}

/// Returns the nodes that take part in the cluster for good, with their incarnations: the voters of the cluster group.
/// If that group has only some of the nodes as voters, a node that has caught up with it counts too.
fn ready_nodes(group: &Group<ClusterState>, state: &ClusterState) -> BTreeMap<NodeId, Incarnation> {
    let mut ready = group.voters();
    if state.placements().is_in_use() {
        let matched = group.figures().matched;
        let has_all = |node: &NodeId| matched.get(node).is_some_and(|at| *at >= state.nodes_changed());
        let members = group.agreed_members().into_iter().filter(|(node, _)| has_all(node));
        ready.extend(members.map(|(node, member)| (node, member.incarnation)));
    }
    ready
}

/// Gives votes in the cluster group to some of the nodes only, if the shards are on some of them only.
fn with_cluster_voters(placement: Placement, group: &Group<ClusterState>, begun: Nanos) -> Placement {
    let away = away(group, begun, true);
    let voting: BTreeSet<NodeId> = group.voters().into_keys().collect();
    let Some(voters) = group.machine().borrow().cluster_voters(&voting, &away) else { return placement };
    // A voter that is to be replaced stays until its successor votes, unless it does not answer.
    let is_complete = voters.is_subset(&voting);
    let mut placement = placement;
    for (node, placed) in &mut placement.nodes {
        let stays = !is_complete && voting.contains(node) && !away.contains(node);
        placed.role = match voters.contains(node) || stays {
            true => Role::Voter,
            false => Role::NonVoter,
        };
    }
    placement
}

/// Returns whether a member is about to be removed or to lose its vote. A leader may do that only if it knows the
/// latest agreement.
fn takes_away(members: &[MemberState], placement: &Placement) -> bool {
    members.iter().any(|member| match placement.nodes.get(&member.node) {
        None => true,
        Some(placed) => {
            placed.life != member.member.incarnation || (member.voter && placed.role == Role::NonVoter)
        }
    })
}

/// Returns the latest placement, if the cluster's leader confirms it.
pub(crate) async fn confirmed(cluster: &MailSender<Request>) -> Option<Arc<Placement>> {
    ask_control(cluster, async |control| confirm(&control.group).await).await.ok()
}

/// Returns a placement that includes everything that the cluster agreed on before the request.
async fn confirm(group: &Group<ClusterState>) -> Result<Arc<Placement>, NoAnswer> {
    if let Err(error) = group.read_barrier(STEP_TIMEOUT).await {
        tracing::debug!(%error, "no member tells the state of the cluster");
        return Err(NoAnswer::Busy);
    }
    let placement = Placement::of(&group.machine().borrow(), &group.agreed_members(), None);
    placement.map(Arc::new).ok_or(NoAnswer::Busy)
}

/// Waits until the next comparison is due; `busy` is when the last step was taken. Returns this node's role in the
/// group, or `None` if the group has stopped.
async fn look<M: Machine>(group: &Group<M>, busy: Option<Nanos>) -> Option<GroupRole> {
    let is_busy = busy.is_some_and(|since| Core::current().now().since(since) < BUSY);
    sleep(if is_busy { BUSY_INTERVAL } else { LOOK_INTERVAL }).await;
    let role = group.watermarks().role;
    (role != GroupRole::Stopped).then_some(role)
}

/// Returns the next node record that has to change, if any: a returned node gets its new incarnation, and a promotable
/// node that votes by now becomes a voter.
fn wish(
    state: &ClusterState,
    voting: &BTreeMap<NodeId, Incarnation>,
    returning: &mut BTreeMap<NodeId, Returned>,
) -> Option<NodeRecord> {
    returning.retain(|node, Returned { known, found }| {
        matches!(state.admits(*node, *known), Admission::Current { .. })
            && state.admits(*node, *found) == Admission::Foreign
    });
    let back = returning.iter().find_map(|(node, Returned { found, .. })| {
        let known = &state.node(*node)?.record;
        // The cluster refuses the return of its last recorded voter, so another node is recorded as a voter first.
        state.nodes().find(|other| other.record.id != *node && other.record.role == Role::Voter)?;
        let role = if known.role == Role::NonVoter { Role::NonVoter } else { Role::Promotable };
        Some(NodeRecord { incarnation: *found, role, ..known.clone() })
    });
    let votes = |record: &NodeRecord| voting.get(&record.id) == Some(&record.incarnation);
    let promoted = || {
        let mut records = state.nodes().map(|node| &node.record);
        let record = records.find(|record| record.role == Role::Promotable && votes(record))?;
        Some(NodeRecord { role: Role::Voter, ..record.clone() })
    };
    back.or_else(promoted)
}

/// State of a leader about members that are not reconciled yet.
#[derive(Default)]
struct MembershipReconciler {
    /// Index up to which each learner has to install before it votes.
    due: BTreeMap<NodeId, LogIndex>,
    /// Time at which this leader first saw that the cluster had removed a member.
    removed: BTreeMap<NodeId, Nanos>,
    /// Time since which each learner is ready to vote.
    ready: BTreeMap<NodeId, Nanos>,
    /// Time of the last step that changed a member.
    busy: Option<Nanos>,
}

impl MembershipReconciler {
    /// Takes one step for each node whose membership in the group differs from the placement. If a change of the voters
    /// is half done, only completes that.
    async fn step<M: Machine>(
        &mut self,
        group: &Group<M>,
        placement: &Placement,
        has_installed: impl Fn(NodeId, Incarnation, LogIndex) -> bool,
        may_go: impl Fn(NodeId, Nanos) -> bool,
    ) {
        if group.is_changing() {
            match group.end_change(STEP_TIMEOUT).await {
                Ok(()) => {
                    tracing::info!(group = %group.id(), "completed a change of the voters that was interrupted")
                }
                Err(error) => {
                    tracing::debug!(group = %group.id(), %error, "a change of the voters is under way")
                }
            }
            return;
        }
        self.readmit(group).await;
        let members = group.members();
        // A voter that loses its place and returns has to install everything again.
        self.due.retain(|node, _| members.iter().any(|member| member.node == *node && !member.voter));
        self.removed.retain(|node, _| !placement.nodes.contains_key(node));
        for member in members.iter().filter(|member| !placement.nodes.contains_key(&member.node)) {
            let since = *self.removed.entry(member.node).or_insert_with(|| Core::current().now());
            if may_go(member.node, since) {
                let gone = group.remove_member(member.node, STEP_TIMEOUT).await;
                self.tell(group, member.node, gone.map(|()| "it is no member any more"));
            }
        }
        let mut ready = BTreeMap::new();
        for (node, placed) in &placement.nodes {
            let done = match members.iter().find(|member| member.node == *node) {
                None => {
                    let learner = group.add_learner(*node, placed.member(), STEP_TIMEOUT).await;
                    learner.map(|()| "it is a learner")
                }
                Some(member) if member.member.incarnation != placed.life => {
                    self.due.remove(node);
                    let removed = group.remove_member(*node, STEP_TIMEOUT).await;
                    removed.map(|()| "removed its old data root from the members")
                }
                // `hands_over` covers this node: it leads, so it hands over leadership even if it has no vote any more.
                Some(member)
                    if placed.role == Role::NonVoter && (member.voter || hands_over(group, *node)) =>
                {
                    group.demote(*node, STEP_TIMEOUT).await.map(|()| "it votes no more")
                }
                Some(member) if member.voter || placed.role == Role::NonVoter => continue,
                Some(_) => {
                    let index = *self.due.entry(*node).or_insert(group.watermarks().committed);
                    let matched = group.figures().matched.get(node).copied();
                    if matched.is_none_or(|at| at < index) || !has_installed(*node, placed.life, index) {
                        continue;
                    }
                    let now = Core::current().now();
                    ready.insert(*node, self.ready.get(node).copied().unwrap_or(now));
                    continue;
                }
            };
            self.tell(group, *node, done);
        }
        self.ready = ready;
        self.promote(group, &members, placement).await;
    }

    /// Lets members that lost their log take part again, each with the log that it begins anew.
    async fn readmit<M: Machine>(&mut self, group: &Group<M>) {
        for node in group.lost_logs() {
            let done = group.readmit(node, READMIT_TIMEOUT).await;
            self.tell(group, node, done.map(|()| "its log was lost and begins anew"));
        }
    }

    /// Gives the learners that are ready their votes, all in one change. It leaves one out for a while where an even
    /// number of voters would come of it and another node may follow.
    async fn promote<M: Machine>(
        &mut self,
        group: &Group<M>,
        members: &[MemberState],
        placement: &Placement,
    ) {
        let voters = members.iter().filter(|member| member.voter).count();
        let wanted = placement.nodes.values().filter(|placed| placed.role != Role::NonVoter).count();
        let mut ready: Vec<(Nanos, NodeId)> =
            self.ready.iter().map(|(node, since)| (*since, *node)).collect();
        ready.sort_unstable();
        let Some((first, _)) = ready.first() else { return };
        let waited = Core::current().now().since(*first);
        let patience = match wanted > voters + ready.len() {
            true => TOGETHER,
            false if voters == 1 => ALONE,
            false => Nanos(0),
        };
        if (voters + ready.len()).is_multiple_of(2) && waited < patience {
            ready.pop();
        }
        let nodes: BTreeSet<NodeId> = ready.into_iter().map(|(_, node)| node).collect();
        if nodes.is_empty() {
            return;
        }
        let done = group.promote_all(&nodes, STEP_TIMEOUT).await;
        nodes.into_iter().for_each(|node| self.tell(group, node, done.clone().map(|()| "it votes")));
    }

    fn tell<M: Machine>(&mut self, group: &Group<M>, node: NodeId, done: Result<&'static str, MembersError>) {
        let group = group.id();
        match done {
            Ok(what) => {
                self.busy = Some(Core::current().now());
                tracing::info!(%group, %node, "{what}");
            }
            Err(error) => tracing::debug!(%group, %node, %error, "the member stays as it is for now"),
        }
    }
}

fn hands_over<M: Machine>(group: &Group<M>, node: NodeId) -> bool {
    node == group.node() && !broken::is(Broken::LeadsWithoutVote)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::ClusterId;
    use crate::state::cluster::{Bootstrap, Replicas};

    fn record(id: u64, role: Role) -> NodeRecord {
        NodeRecord {
            id: NodeId(id),
            name: format!("node-{id}"),
            address: format!("host-{id}:7400"),
            admin_address: None,
            incarnation: Incarnation([id as u8; 16]),
            role,
        }
    }

    fn founded() -> ClusterState {
        let mut state = ClusterState::new();
        let nodes = vec![record(1, Role::Voter), record(2, Role::Voter)];
        let bootstrap =
            Bootstrap { cluster: ClusterId([1; 16]), nodes, shard_count: 1, replicas: Replicas::All };
        state.apply(LogIndex(1), &Command::Bootstrap(bootstrap).encode());
        state
    }

    /// A node lost its disk twice. A follower had met the root in between, and recorded it when it became the leader.
    /// That retired the living root, and the node was refused for good.
    #[test]
    fn a_root_that_answered_before_the_present_one_was_recorded_is_forgotten() {
        let mut state = founded();
        let [known, found, present] = [2, 8, 9].map(|life| Incarnation([life; 16]));
        let mut returning = BTreeMap::from([(NodeId(2), Returned { known, found })]);
        let record = wish(&state, &BTreeMap::new(), &mut returning).expect("the node has returned");
        assert_eq!(record.incarnation, found);
        let record = NodeRecord { incarnation: present, ..record };
        let seen = state.nodes_changed();
        state.apply(LogIndex(2), &Command::SetNode { record, seen }.encode());
        assert_eq!(wish(&state, &BTreeMap::new(), &mut returning), None);
    }

    /// The founder lost its disk when the added nodes voted, but were not recorded as voters yet. The leader proposed
    /// the founder's return for ever, and the cluster refused it each time.
    #[test]
    fn the_last_recorded_voter_returns_after_another_node_is_recorded_as_voter() {
        let mut state = founded();
        let seen = state.nodes_changed();
        state.apply(LogIndex(2), &Command::SetNode { record: record(2, Role::Promotable), seen }.encode());
        let [known, other, found] = [1, 2, 9].map(|life| Incarnation([life; 16]));
        let voting = BTreeMap::from([(NodeId(1), known), (NodeId(2), other)]);
        let mut returning = BTreeMap::from([(NodeId(1), Returned { known, found })]);
        for index in [3, 4] {
            let record = wish(&state, &voting, &mut returning).expect("a record has to change");
            let seen = state.nodes_changed();
            state.apply(LogIndex(index), &Command::SetNode { record, seen }.encode());
        }
        assert_eq!(state.node(NodeId(1)).expect("a member").record.incarnation, found);
    }

    #[test]
    fn a_node_is_recorded_as_voter_only_when_its_current_incarnation_votes() {
        let mut state = founded();
        let back = record(2, Role::Promotable);
        let seen = state.nodes_changed();
        state.apply(LogIndex(2), &Command::SetNode { record: back, seen }.encode());
        let wish = |voting: &[(u64, u8)]| {
            let life = |(node, life): &(u64, u8)| (NodeId(*node), Incarnation([*life; 16]));
            wish(&state, &voting.iter().map(life).collect(), &mut BTreeMap::new())
        };
        assert_eq!(wish(&[(1, 1)]), None, "it is a learner");
        assert_eq!(wish(&[(1, 1), (2, 9)]), None, "another life of it votes");
        assert_eq!(wish(&[(1, 1), (2, 2)]), Some(record(2, Role::Voter)));
    }
}
