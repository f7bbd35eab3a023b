//! Replicated records of duties: the plan of each node, the leases, and the nodes that can make a shard's cuts.

use std::collections::BTreeMap;

use rkyv::{Archive, Deserialize, Serialize};

use super::duty::NodePlan;
use super::lease::{Lease, LeaseId, LeaseKind};
use crate::base::ids::{LogIndex, NodeId};

/// Plans of the nodes, and the leases.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Duties {
    pub(super) plans: BTreeMap<NodeId, (NodePlan, LogIndex)>,
    pub(super) writer: Lease,
    pub(super) compactor: Lease,
    /// Leases that shards have for themselves, from level 11 on.
    pub(super) shards: BTreeMap<LeaseId, ShardLease>,
}

/// Lease that a shard has for itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub(super) struct ShardLease {
    pub(super) lease: Lease,
    /// Whether the rule is the shard's own. Otherwise it is kept equal to the cluster's.
    pub(super) has_rule: bool,
    /// Whether an operator has chosen the holder, so that the cluster's holder is not preferred.
    pub(super) is_chosen: bool,
}

/// Shard that replicates cuts. Some node has a *section* for it: a table `[register.N]` in its configuration.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub(super) struct CutShard {
    /// Nodes with a section, in ascending order.
    pub(super) nodes: Vec<NodeId>,
    /// Whether an operator has set the rule of the writer lease. Otherwise the rule ends with the last section.
    pub(super) has_set_rule: bool,
}

/// Archived form of `Duties` in a snapshot.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct DutiesRecord {
    pub(super) plans: Vec<(NodeId, NodePlan, LogIndex)>,
    pub(super) writer: Lease,
    pub(super) compactor: Lease,
}

impl Duties {
    /// Returns the plan of a node, with the log index of its latest change. A node without a plan has the default.
    #[must_use]
    pub fn plan(&self, node: NodeId) -> (NodePlan, LogIndex) {
        self.plans.get(&node).cloned().unwrap_or_default()
    }

    /// Returns a lease of the cluster.
    #[must_use]
    pub fn lease(&self, kind: LeaseKind) -> &Lease {
        match kind {
            LeaseKind::Writer => &self.writer,
            LeaseKind::Compactor => &self.compactor,
        }
    }

    /// Returns whether a lease is in use.
    #[must_use]
    pub fn has_leases(&self) -> bool {
        self.writer.is_on() || self.compactor.is_on() || self.shards.values().any(|own| own.lease.is_on())
    }

    pub(super) fn lease_mut(&mut self, kind: LeaseKind) -> &mut Lease {
        match kind {
            LeaseKind::Writer => &mut self.writer,
            LeaseKind::Compactor => &mut self.compactor,
        }
    }

    /// Forgets a node that was removed. A lease that it holds stays with it until it is granted to another one.
    pub(super) fn removed(&mut self, node: NodeId) {
        self.plans.remove(&node);
        let of_shards = self.shards.values_mut().map(|own| &mut own.lease);
        for lease in of_shards.chain([&mut self.writer, &mut self.compactor]) {
            lease.successor = lease.successor.filter(|successor| *successor != node);
        }
    }

    pub(super) fn record(&self) -> DutiesRecord {
        let plans = self.plans.iter().map(|(node, (plan, changed))| (*node, plan.clone(), *changed));
        DutiesRecord { plans: plans.collect(), writer: self.writer, compactor: self.compactor }
    }
}
