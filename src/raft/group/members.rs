//! Membership of a group and its changes. Each change is one step that is safe to repeat.

use std::collections::{BTreeMap, BTreeSet};

use openraft::ChangeMembers;
use openraft::errors::{ChangeMembershipError, ClientWriteError, ForwardReason, RaftError};
use openraft_rt::WatchReceiver;

use crate::base::broken::{self, Broken};
use crate::base::ids::{Incarnation, Nanos, NodeId};
use crate::raft::edit::Step;
use crate::raft::machine::Machine;
use crate::raft::types::{LogPosition, Member, RaftId, Types};
use crate::uring::{Core, sleep, timeout};

use super::error::{MembersError, TransferError};
use super::handle::Group;
use super::watch::GroupRole;

/// Member of a group and its role.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberState {
    /// Id of the node.
    pub node: NodeId,
    /// Address and incarnation of the node.
    pub member: Member,
    /// The node votes now, or will vote when the current change is complete.
    pub voter: bool,
}

type Change = ChangeMembers<RaftId, Member>;

/// Longest time for which a change waits for answers of its future voters. Each heartbeat brings one.
const ANSWER_TIMEOUT: Nanos = Nanos::from_millis(500);
/// Interval between two looks at the answers.
const ANSWER_INTERVAL: Nanos = Nanos::from_millis(10);

impl<M: Machine> Group<M> {
    /// Returns the members that this node knows, from the latest membership in its log.
    #[must_use]
    pub fn members(&self) -> Vec<MemberState> {
        let metrics = self.raft().server_metrics();
        let metrics = metrics.borrow_watched();
        let members = metrics.membership_config.membership();
        let voters: BTreeSet<RaftId> = members.voter_ids().collect();
        let state = |(id, member): (&RaftId, &Member)| MemberState {
            node: (*id).into(),
            member: member.clone(),
            voter: voters.contains(id),
        };
        members.nodes().map(state).collect()
    }

    /// Returns the ids of `members`.
    pub(crate) fn member_ids(&self) -> Vec<NodeId> {
        self.raft()
            .server_metrics()
            .borrow_watched()
            .membership_config
            .membership()
            .nodes()
            .map(|(id, _)| (*id).into())
            .collect()
    }

    /// Returns the committed voters and their incarnations. A change counts once this node knows that it is committed.
    /// While a change is half done, only nodes that vote both before and after it count.
    #[must_use]
    pub fn voters(&self) -> BTreeMap<NodeId, Incarnation> {
        let members = self.state_store().members();
        let mut sets = members.get_joint_config().iter();
        let first = sets.next().cloned().unwrap_or_default();
        let in_all = sets.fold(first, |all, set| all.intersection(set).copied().collect());
        let life = |id: RaftId| members.get_node(&id).map(|member| (id.into(), member.incarnation));
        in_all.into_iter().filter_map(life).collect()
    }

    /// Returns all committed members, voters and learners, as far as this node knows.
    #[must_use]
    pub fn agreed_members(&self) -> BTreeMap<NodeId, Member> {
        let members = self.state_store().members();
        members.nodes().map(|(id, member)| ((*id).into(), member.clone())).collect()
    }

    /// Returns whether a change of the voters is half done. Its leader completes it; if that leader is lost, the next
    /// leader does so in `end_change`.
    #[must_use]
    pub fn is_changing(&self) -> bool {
        self.voter_sets().len() > 1
    }

    /// Returns the sets of voters in this node's latest membership: two while a change is half done. A decision takes a
    /// majority of each.
    #[must_use]
    pub fn voter_sets(&self) -> Vec<BTreeSet<NodeId>> {
        let metrics = self.raft().server_metrics();
        let metrics = metrics.borrow_watched();
        let sets = metrics.membership_config.membership().get_joint_config().iter();
        sets.map(|set| set.iter().map(|id| (*id).into()).collect()).collect()
    }

    /// Returns the sets of voters as of the last applied entry.
    #[must_use]
    pub fn applied_voter_sets(&self) -> Vec<BTreeSet<NodeId>> {
        self.state_store().voter_sets()
    }

    /// Completes a change of the voters that an earlier leader left half done. Until then, every decision takes a
    /// majority of the old voters and one of the new voters.
    ///
    /// # Errors
    /// `MembersError`.
    pub async fn end_change(&self, within: Nanos) -> Result<(), MembersError> {
        // Adding no voter completes the second half of the change.
        if self.is_changing() {
            self.change(ChangeMembers::AddVoterIds(BTreeSet::new()), within).await
        } else {
            Ok(())
        }
    }

    /// Adds a node as a learner, which receives entries and does not vote. An existing member with the same address and
    /// incarnation is left unchanged.
    ///
    /// # Errors
    /// `MembersError`.
    pub async fn add_learner(&self, node: NodeId, member: Member, within: Nanos) -> Result<(), MembersError> {
        match self.member(node) {
            Some(known) if known.member == member => return Ok(()),
            Some(_) => return Err(MembersError::OtherLife { node }),
            None => {}
        }
        self.change(ChangeMembers::AddNodes(BTreeMap::from([(RaftId::of(node.0), member)])), within).await
    }

    /// Makes learners voters, all in one change. Nodes that vote already stay voters.
    ///
    /// # Errors
    /// `MembersError`.
    pub async fn promote_all(&self, nodes: &BTreeSet<NodeId>, within: Nanos) -> Result<(), MembersError> {
        let ids = nodes.iter().map(|node| RaftId::of(node.0)).collect();
        self.quorum_answers(|voter| voter.voter || nodes.contains(&voter.node), within).await?;
        self.change(ChangeMembers::AddVoterIds(ids), within).await
    }

    /// Makes a learner a voter. A voter is left unchanged.
    ///
    /// # Errors
    /// `MembersError`.
    pub async fn promote(&self, node: NodeId, within: Nanos) -> Result<(), MembersError> {
        match self.member(node) {
            None => Err(MembersError::Unknown { node }),
            Some(known) if known.voter => Ok(()),
            Some(_) => self.promote_all(&BTreeSet::from([node]), within).await,
        }
    }

    /// Makes a voter a learner. A node that does not vote is left unchanged.
    ///
    /// A node that leads hands over leadership first. So does a leader that has no vote any more: if the leader before
    /// it took its vote, it leads until it hands over.
    ///
    /// # Errors
    /// `MembersError`; `HandedOver` if the node led. The new leader then demotes it.
    pub async fn demote(&self, node: NodeId, within: Nanos) -> Result<(), MembersError> {
        match self.member(node) {
            Some(known) if known.voter => self.remove_voter(node, true, within).await,
            Some(_) if self.leads(node) => self.handed_over(within).await,
            Some(_) | None => Ok(()),
        }
    }

    /// Removes a node from the group. Succeeds if the node is not a member. A node that leads hands over leadership
    /// first.
    ///
    /// # Errors
    /// `MembersError`; `HandedOver` if the node led. The new leader then removes it.
    pub async fn remove_member(&self, node: NodeId, within: Nanos) -> Result<(), MembersError> {
        match self.member(node) {
            None => Ok(()),
            Some(known) if known.voter => self.remove_voter(node, false, within).await,
            Some(_) if self.leads(node) => self.handed_over(within).await,
            Some(_) => {
                self.change(ChangeMembers::RemoveNodes(BTreeSet::from([RaftId::of(node.0)])), within).await
            }
        }
    }

    /// Removes a voter. With `stays` the node remains as a learner.
    async fn remove_voter(&self, node: NodeId, stays: bool, within: Nanos) -> Result<(), MembersError> {
        if !self.members().iter().any(|other| other.voter && other.node != node) {
            return Err(MembersError::LastVoter);
        }
        if self.leads(node) {
            return self.handed_over(within).await;
        }
        self.quorum_answers(|other| other.voter && other.node != node, within).await?;
        self.change_retaining(
            ChangeMembers::RemoveVoters(BTreeSet::from([RaftId::of(node.0)])),
            stays,
            within,
        )
        .await
    }

    /// Waits until a majority of the future voters has answered this leader and has everything that is committed, and
    /// what the group's owner keeps beside the log. A
    /// change that began without it could not be taken back, and the group would take no write until such a majority
    /// returns. A voter whose log began anew gives no vote before it has these entries.
    async fn quorum_answers(
        &self,
        is_voter: impl Fn(&MemberState) -> bool,
        within: Nanos,
    ) -> Result<(), MembersError> {
        self.awake().await;
        let voters: Vec<RaftId> =
            self.members().iter().filter(|one| is_voter(one)).map(|one| RaftId::of(one.node.0)).collect();
        let begun = Core::current().now();
        let committed = self.watermarks().committed;
        let own = RaftId::of(self.node().0);
        let have_answered = || {
            let metrics = self.raft().metrics();
            let metrics = metrics.borrow_watched();
            let heard = metrics.heartbeat.as_ref()?;
            let matched = metrics.replication.as_ref()?;
            let has_answered = |voter: &&RaftId| {
                let is_heard = heard.get(voter).is_some_and(|at| at.as_ref().is_some_and(|at| at.0 >= begun));
                let has_all =
                    matched.get(voter).is_some_and(|at| LogPosition::of(at.as_ref()).index >= committed);
                **voter == own || (is_heard && has_all)
            };
            (voters.iter().filter(has_answered).count() * 2 > voters.len()).then_some(())
        };
        let end = begun.plus(within.min(ANSWER_TIMEOUT));
        while have_answered().is_none() && !broken::is(Broken::ChangeUnanswered) {
            if Core::current().now() >= end {
                return Err(MembersError::NoQuorum);
            }
            sleep(ANSWER_INTERVAL).await;
        }
        let future = voters.into_iter().map(NodeId::from).collect();
        match self.guard() {
            Some(has_all) if !has_all(future).await => Err(MembersError::NoQuorum),
            _ => Ok(()),
        }
    }

    fn leads(&self, node: NodeId) -> bool {
        node == self.node() && self.watermarks().role == GroupRole::Leader
    }

    async fn handed_over(&self, within: Nanos) -> Result<(), MembersError> {
        match self.hand_over(within).await {
            Ok(()) => Err(MembersError::HandedOver { leader: self.watermarks().leader }),
            Err(TransferError::Stopped { why }) => Err(MembersError::Stopped { why }),
            Err(_) => Err(MembersError::TimedOut { after: within }),
        }
    }

    /// Hands leadership to the other voter with the longest replicated log. Does nothing if there is no other voter.
    async fn hand_over(&self, within: Nanos) -> Result<(), TransferError> {
        let matched = self.figures().matched;
        let others = self.members().into_iter().filter(|other| other.voter && other.node != self.node());
        let furthest = others.map(|other| other.node).max_by_key(|node| matched.get(node));
        self.transfer_leader(furthest.unwrap_or_else(|| self.node()), within).await
    }

    async fn change(&self, change: Change, within: Nanos) -> Result<(), MembersError> {
        self.change_retaining(change, true, within).await
    }

    /// Changes the membership. With `retain`, a voter that loses its vote remains as a learner.
    async fn change_retaining(
        &self,
        change: Change,
        retain: bool,
        within: Nanos,
    ) -> Result<(), MembersError> {
        self.awake().await;
        let steps = async {
            let step = || self.raft().change_membership(Step(change.clone()), retain);
            let is_of_voters = matches!(change, Change::AddVoterIds(_) | Change::RemoveVoters(_));
            let first = step().await?;
            let is_joint = first.membership.as_ref().is_some_and(|now| now.get_joint_config().len() > 1);
            if is_joint && is_of_voters { step().await } else { Ok(first) }
        };
        match timeout(within, steps).await {
            Err(_elapsed) => Err(MembersError::TimedOut { after: within }),
            Ok(Ok(_response)) => Ok(()),
            Ok(Err(error)) => Err(error.into()),
        }
    }

    fn member(&self, node: NodeId) -> Option<MemberState> {
        self.members().into_iter().find(|member| member.node == node)
    }

    /// Hands leadership to another voter, and waits until that node leads.
    ///
    /// # Errors
    /// `TransferError`. Afterwards this node still leads, or another one does.
    pub async fn transfer_leader(&self, to: NodeId, within: Nanos) -> Result<(), TransferError> {
        let marks = self.watermarks();
        if marks.role != GroupRole::Leader {
            return Err(TransferError::NotLeader { leader: marks.leader });
        }
        if to == self.node() {
            return Ok(());
        }
        if !self.member(to).is_some_and(|member| member.voter) {
            return Err(TransferError::NotAVoter { node: to });
        }
        let stopped = |why| TransferError::Stopped { why };
        self.awake().await;
        self.raft()
            .trigger()
            .transfer_leader(RaftId::of(to.0))
            .await
            .map_err(|fatal| stopped(fatal.to_string()))?;
        let begun = Core::current().now();
        let taken = self.changed().until(|| {
            let now = self.watermarks();
            match now.role {
                GroupRole::Stopped => Some(Err(stopped(self.why_stopped()))),
                _ if now.term > marks.term && now.leader == Some(to) => Some(Ok(())),
                // A leader stands for election again if the other node does not take over.
                _ if now.term > marks.term && now.leader == Some(self.node()) => {
                    Some(Err(TransferError::TimedOut { after: Core::current().now().since(begun) }))
                }
                _ if now.term > marks.term && now.leader.is_some() => {
                    Some(Err(TransferError::NotLeader { leader: now.leader }))
                }
                GroupRole::Learner | GroupRole::Follower | GroupRole::Candidate | GroupRole::Leader => None,
            }
        });
        timeout(within, taken).await.unwrap_or(Err(TransferError::TimedOut { after: within }))
    }
}

impl From<RaftError<Types, ClientWriteError<Types>>> for MembersError {
    fn from(error: RaftError<Types, ClientWriteError<Types>>) -> Self {
        match error {
            RaftError::Fatal(fatal) => Self::Stopped { why: fatal.to_string() },
            RaftError::APIError(error) => refused(error),
        }
    }
}

fn refused(error: ClientWriteError<Types>) -> MembersError {
    match error {
        // This node leads, but no quorum has answered it lately or since its election.
        ClientWriteError::ForwardToLeader(forward) if forward.reason == ForwardReason::LeaseExpired => {
            MembersError::NoQuorum
        }
        ClientWriteError::ForwardToLeader(forward) => {
            MembersError::NotLeader { leader: forward.leader_id.map(NodeId::from) }
        }
        ClientWriteError::LogEntryDiscarded(forward) => {
            MembersError::NotLeader { leader: forward.leader_id.map(NodeId::from) }
        }
        ClientWriteError::ChangeMembershipError(error) => match error {
            ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_) => {
                MembersError::InProgress
            }
            ChangeMembershipError::EmptyMembership(_) => MembersError::LastVoter,
            ChangeMembershipError::LearnerNotFound(error) => {
                MembersError::Unknown { node: error.node_id.into() }
            }
            ChangeMembershipError::NodeMetadataChanged(error) => {
                MembersError::OtherLife { node: error.node_id.into() }
            }
            ChangeMembershipError::UnsupportedMembershipTransition(_)
            | ChangeMembershipError::UnprovenReadWriteIntersection(_)
            | ChangeMembershipError::WriteVoterWithoutReceiveLogs(_)
            | ChangeMembershipError::UserDefined(_) => MembersError::Refused { why: error.to_string() },
        },
        ClientWriteError::PreconditionFailed(error) => MembersError::Refused { why: error.to_string() },
    }
}
