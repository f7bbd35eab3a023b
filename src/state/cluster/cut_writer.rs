//! Choice of the writer of a shard with sections, from the offers of the nodes. It takes the place of `failover`.
//!
//! Every move restarts an engine, so no node is preferred to a holder that works. Before the first cut, the wrong
//! holder would send the files of another node to the quarantine, so every doubt leaves the lease vacant.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

use rkyv::{Archive, Deserialize, Serialize};

use super::duty::{Duty, Unfit};
use super::lease::{LeaseId, LeaseMode, Way};
use super::replicas::ReplicaState;
use super::state::ClusterState;
use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::base::problems::{Action, Advice, advice};

/// Time for which a holder may lack a runner, or be unable to use its directory. A restart takes less.
pub const WRITER_PATIENCE: Nanos = Nanos::from_secs(10);

/// Offer of a node to write a shard for which it has a section.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Archive, Serialize, Deserialize)]
pub struct WriterOffer {
    /// State of the node's directory.
    pub directory: OfferedDirectory,
    /// Whether the engine can work on this node: a program waits to run it or runs it, or its commits wait for a cut.
    pub has_runner: bool,
}

/// State of the directory of a node that offers to write.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Archive, Serialize, Deserialize)]
pub enum OfferedDirectory {
    /// The node has not looked yet, or cannot use the directory. It is no candidate.
    #[default]
    Unknown,
    /// The node knows of no cut, and the directory has no files, or only such as a reader leaves.
    Empty,
    /// The node knows of no cut, and the directory has files that may be an engine's.
    HasFiles,
    /// The shard has a cut, and the node can land it.
    Replica,
}

/// Offers of the nodes that have answered. A node has one for each of its sections, and for each other
/// shard with sections whose directory may have files.
pub type Offers = BTreeMap<NodeId, BTreeMap<ShardId, WriterOffer>>;

/// Facts about the writer lease that only the leader knows.
#[derive(Clone, Default, Debug)]
pub struct WriterSigns {
    /// Nodes with a section that have been silent for as long as the lease allows.
    pub silent: Vec<NodeId>,
    /// Nodes whose replicas are about to leave.
    pub leaving: Vec<NodeId>,
    /// Time since the leader first saw the present epoch.
    pub held_for: Nanos,
    /// Time for which the holder's directory has been unknown.
    pub unknown_for: Nanos,
    /// Time for which the holder has had no runner.
    pub idle_for: Nanos,
}

/// Reason why no node gets the writer lease.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NoWriter {
    /// None of the nodes with a section, which are these, answers.
    AllSilent(Vec<NodeId>),
    /// No cut is known, and these nodes may have files.
    Unheard(Vec<NodeId>),
    /// The shard has no cut, and these nodes have files.
    Several(Vec<NodeId>),
    /// The shard has no cut, and the node with the files cannot hold the lease.
    Barred(NodeId, Unfit),
    /// The shard has no cut, and no node has files or a runner.
    Unused,
    /// No node but the holder is ready and may hold the lease.
    NoCandidate,
}

/// Choice of the writer of one shard.
pub struct WriterChoice<'a> {
    /// State of the cluster.
    pub state: &'a ClusterState,
    /// Shard with sections.
    pub shard: ShardId,
    /// Offers of the nodes.
    pub offers: &'a Offers,
    /// Observations of the leader.
    pub signs: WriterSigns,
}

impl WriterChoice<'_> {
    /// Returns the change of the lease that is due. A hand-over to the holder withdraws the one that is under way.
    #[must_use]
    pub fn due(&self) -> Option<(NodeId, Way)> {
        let state = self.state;
        let id = LeaseId::writer(self.shard);
        let lease = state.lease(id);
        let holder = state.holder_with_copy(id);
        let is_heard = |node: &NodeId| !self.signs.silent.contains(node);
        let next = state.next_writer(self.shard).filter(is_heard);
        let named = Way::HandOver { is_chosen: false };
        if let Some(holder) = holder.filter(is_heard) {
            return match lease.successor {
                Some(_) => next.is_none().then_some((holder, named)),
                None => Some((self.relief(holder)?, named)),
            };
        }
        let has_copy = |node: NodeId| state.unfit(node, id).is_none();
        let to = match next.filter(|to| if self.has_cut() { has_copy(*to) } else { state.is_chosen(id) }) {
            Some(to) => to,
            None if holder.is_some() && lease.rule.mode == LeaseMode::Manual => return None,
            None => self.best().ok()?,
        };
        match has_copy(to) {
            true => Some((to, Way::Grant { by_silence: holder.is_some() })),
            false => (lease.successor != Some(to)).then_some((to, named)),
        }
    }

    /// Returns the best node other than the holder. Before the first cut, that node may have no copy yet.
    ///
    /// # Errors
    /// No node should get the lease without an operator's choice.
    pub fn best(&self) -> Result<NodeId, NoWriter> {
        let state = self.state;
        let id = LeaseId::writer(self.shard);
        let lease = state.lease(id);
        let holder = state.holder(id);
        let has_copy = |node: NodeId| state.unfit(node, id).is_none() && !self.signs.leaving.contains(&node);
        let mut nodes = self.offering(OfferedDirectory::Replica);
        if nodes.is_empty() {
            nodes = self.first_writers()?;
        } else {
            nodes.retain(|node| has_copy(*node));
        }
        nodes.retain(|node| Some(*node) != holder && state.may_cut(*node, self.shard));
        let avoided = lease.lost_by.filter(|_| self.signs.held_for < lease.rule.cool_down());
        let rank = |&node: &NodeId| {
            let (plan, _) = state.duties().plan(node);
            let readiness = (self.has_runner(node), has_copy(node), avoided != Some(node));
            (readiness, plan.priority, plan.duty == Duty::Writer, Reverse(node))
        };
        nodes.into_iter().max_by_key(rank).ok_or(NoWriter::NoCandidate)
    }

    /// Returns whether a holder has to give the lease up, because of its plan or a move of its replica.
    #[must_use]
    pub fn has_to_go(&self, holder: NodeId) -> bool {
        self.signs.leaving.contains(&holder)
            || self.state.copy(holder, self.shard) == Some(ReplicaState::Leaving)
            || !self.state.may_cut(holder, self.shard)
    }

    /// Returns the node with a runner that follows a holder which is about to stop, unless an operator decides that.
    #[must_use]
    pub fn standby(&self) -> Option<NodeId> {
        let is_automatic = self.state.lease(LeaseId::writer(self.shard)).rule.mode == LeaseMode::Automatic;
        let is_free = is_automatic && self.state.next_writer(self.shard).is_none();
        self.best().ok().filter(|to| is_free && self.has_runner(*to))
    }

    /// Returns the node to which a holder that answers should hand over.
    fn relief(&self, holder: NodeId) -> Option<NodeId> {
        let id = LeaseId::writer(self.shard);
        let to = self.best().ok()?;
        let rule = self.state.lease(id).rule;
        let is_chosen = self.state.is_chosen(id);
        let WriterOffer { directory, has_runner } = self.offer(holder)?;
        if self.has_to_go(holder) {
            return Some(to);
        }
        if self.offer(to)?.directory == OfferedDirectory::HasFiles {
            return (directory == OfferedDirectory::Empty && !has_runner && !is_chosen).then_some(to);
        }
        let is_spared = is_chosen && self.signs.held_for < rule.cool_down();
        let is_idle = self.signs.idle_for >= WRITER_PATIENCE && self.has_runner(to) && !is_spared;
        let is_due = is_idle || self.signs.unknown_for >= WRITER_PATIENCE;
        (is_due && rule.mode == LeaseMode::Automatic).then_some(to)
    }

    /// Returns the nodes that may make the first cut.
    fn first_writers(&self) -> Result<Vec<NodeId>, NoWriter> {
        let state = self.state;
        let id = LeaseId::writer(self.shard);
        let sections = state.sections(self.shard);
        let with_files = self.offering(OfferedDirectory::HasFiles);
        // Any silent member may have the files, also one that has neither a copy nor the section yet.
        let is_unheard = |node: &NodeId| match self.offer(*node) {
            Some(offer) => offer.directory == OfferedDirectory::Unknown,
            None => !self.offers.contains_key(node),
        };
        let unheard: Vec<NodeId> = state.nodes().map(|node| node.record.id).filter(is_unheard).collect();
        let is_silent = |node: &NodeId| !self.offers.contains_key(node);
        if sections.iter().all(is_silent) {
            return Err(NoWriter::AllSilent(sections.to_vec()));
        }
        if let Some(node) = with_files.iter().find(|node| !sections.contains(node)) {
            return Err(NoWriter::Barred(*node, Unfit::NoSection));
        }
        match with_files[..] {
            [_, _, ..] => Err(NoWriter::Several(with_files)),
            _ if !unheard.is_empty() => Err(NoWriter::Unheard(unheard)),
            [node] => match state.unfit(node, id).filter(|reason| *reason != Unfit::NoCopy) {
                Some(reason) => Err(NoWriter::Barred(node, reason)),
                None => Ok(with_files),
            },
            [] => {
                let mut nodes = self.offering(OfferedDirectory::Empty);
                nodes.retain(|node| self.has_runner(*node) || state.holder(id).is_some());
                if nodes.is_empty() { Err(NoWriter::Unused) } else { Ok(nodes) }
            }
        }
    }

    fn has_cut(&self) -> bool {
        !self.offering(OfferedDirectory::Replica).is_empty()
    }

    fn has_runner(&self, node: NodeId) -> bool {
        self.offer(node).is_some_and(|offer| offer.has_runner)
    }

    fn offering(&self, directory: OfferedDirectory) -> Vec<NodeId> {
        let offers = |node: &NodeId| self.offer(*node).is_some_and(|offer| offer.directory == directory);
        self.offers.keys().copied().filter(offers).collect()
    }

    fn offer(&self, node: NodeId) -> Option<WriterOffer> {
        self.offers.get(&node)?.get(&self.shard).copied()
    }
}

impl NoWriter {
    /// Returns the advice for an operator.
    pub(crate) fn remedy(&self, shard: ShardId) -> Advice {
        let choose = advice!("choose the writer with {}", Action::ChooseWriter(shard));
        match self {
            Self::AllSilent(_) => "start one of them, or give another node the section".into(),
            Self::Unheard(_) => advice!("start those nodes and see their problems, or {}", choose),
            Self::Several(nodes) => {
                let one =
                    |to: &NodeId| Action::HandOver { lease: "writer", shard: Some(shard), to: *to }.into();
                let each = Advice::join(&Vec::from_iter(nodes.iter().map(one)), |each| {
                    Vec::from_iter(each).join(" or ")
                });
                advice!("run {}; the other nodes move their files to the quarantine", each)
            }
            Self::Barred(node, Unfit::NoSection) => advice!(
                "give node {node} the section and restart it, or remove the files there, which its log names; to let \
                 them go to the quarantine instead, {}",
                choose
            ),
            Self::Barred(node, _) => advice!("run {}, or {}", Action::AllowLeases(*node), choose),
            Self::Unused => advice!("start the engine with {}", Action::RunEngine(shard, "COMMAND")),
            Self::NoCandidate => {
                "start another node with the section, and see its problems and its plan".into()
            }
        }
    }
}

impl fmt::Display for NoWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |nodes: &[NodeId]| nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        match self {
            Self::AllSilent(nodes) => {
                write!(f, "the nodes with the shard's section do not answer: {}", list(nodes))
            }
            Self::Unheard(nodes) => write!(
                f,
                "no node offers a cut, and nodes that may have files are silent or not ready: {}",
                list(nodes)
            ),
            Self::Several(nodes) => write!(f, "the shard has no cut, and nodes {} have files", list(nodes)),
            Self::Barred(node, why) => {
                write!(f, "the shard has no cut, and node {node} has files, but {why}")
            }
            Self::Unused => {
                f.write_str("the shard has no cut, and no node has files or waits to run an engine")
            }
            Self::NoCandidate => {
                f.write_str("no other node with the shard's section is ready and may hold it")
            }
        }
    }
}
