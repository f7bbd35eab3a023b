//! Replicated state of duties: the plan of each node, and the two leases. Commands of level 5 change it.

use std::collections::BTreeMap;

use rkyv::{Archive, Deserialize, Serialize};

use super::duty::{NodePlan, Unfit};
use super::grants::ShardLease;
use super::lease::{Lease, LeaseId, LeaseKind, LeaseRule};
use super::outcome::{Change, Effect, Refusal};
use super::state::ClusterState;
use crate::ids::{LogIndex, NodeId};
use crate::wire::{DecodeError, ValueBytes, decode_value, encode_value};

/// Command of the cluster group that exists from level 5 on. Its log record has a kind of its own. The type never
/// changes, because an archived value is found from its end, by the size of its type.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum CommandV5 {
    /// Sets the plan of a node.
    SetPlan {
        /// Node that the plan is for.
        node: NodeId,
        /// New plan.
        plan: NodePlan,
        /// Log index of the plan's latest change, as the proposer saw it. 0 if there was no plan.
        seen: LogIndex,
    },
    /// Sets the rule of a lease. A lease that is switched off ends, and every node may do its work.
    SetLease {
        /// Lease to change.
        lease: LeaseKind,
        /// New rule.
        rule: LeaseRule,
    },
    /// Grants a lease to a node, under the next epoch.
    Grant {
        /// Lease to grant.
        lease: LeaseKind,
        /// New holder.
        to: NodeId,
        /// Epoch that the proposer saw.
        seen: u64,
        /// Whether the present holder lost the lease by its silence.
        by_silence: bool,
    },
    /// Asks the holder to hand its lease over, or withdraws that.
    HandOver {
        /// Lease to hand over.
        lease: LeaseKind,
        /// Next holder.
        to: Option<NodeId>,
        /// Epoch that the proposer saw.
        seen: u64,
    },
}

/// Plans of the nodes, and the leases.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Duties {
    plans: BTreeMap<NodeId, (NodePlan, LogIndex)>,
    writer: Lease,
    compactor: Lease,
    /// Leases that shards have for themselves, from level 11 on.
    pub(super) shards: BTreeMap<LeaseId, ShardLease>,
}

/// Archived form of `Duties` in a snapshot.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct DutiesRecord {
    plans: Vec<(NodeId, NodePlan, LogIndex)>,
    writer: Lease,
    compactor: Lease,
}

impl CommandV5 {
    /// Returns the bytes to propose.
    #[must_use]
    pub fn encode(&self) -> ValueBytes {
        encode_value(self)
    }

    /// Decodes a command.
    ///
    /// # Errors
    /// The bytes are not a command of level 5.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode_value(bytes)
    }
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

    /// Returns the state of a record, or the rule that the record breaks.
    pub(super) fn restore(record: DutiesRecord, state: &ClusterState) -> Result<Self, &'static str> {
        let DutiesRecord { plans, writer, compactor } = record;
        let mut duties = Self { writer, compactor, ..Self::default() };
        for (node, plan, changed) in plans {
            if let Some(rule) = plan.fault() {
                return Err(rule);
            }
            if state.node(node).is_none() || changed > state.applied() {
                return Err("a plan is for a node, and did not change after the snapshot");
            }
            if duties.plans.last_key_value().is_some_and(|(last, _)| *last >= node) {
                return Err("plans ascend");
            }
            duties.plans.insert(node, (plan, changed));
        }
        if writer.is_valid() && compactor.is_valid() {
            Ok(duties)
        } else {
            Err("a lease has a valid rule, and no holder while it is off")
        }
    }
}

impl ClusterState {
    /// Returns the plans of the nodes, and the leases.
    #[must_use]
    pub fn duties(&self) -> &Duties {
        &self.duties
    }

    /// Applies a command of level 5.
    ///
    /// # Panics
    /// If `index` is not higher than that of the last applied entry.
    pub fn apply_v5(&mut self, index: LogIndex, command: &[u8]) -> Effect {
        self.pass(index);
        let changed = match CommandV5::decode(command) {
            Err(_) => Err(Refusal::Undecodable),
            Ok(_) if self.cluster().is_none() => Err(Refusal::NotBootstrapped),
            Ok(CommandV5::SetPlan { node, plan, seen }) => self.set_plan(index, node, plan, seen),
            Ok(CommandV5::SetLease { lease, rule }) => self.set_lease(lease, rule),
            Ok(CommandV5::Grant { lease, to, seen, by_silence }) => {
                self.grant(lease.into(), to, seen, self.last_epoch(lease) + 1, by_silence)
            }
            Ok(CommandV5::HandOver { lease, to, seen }) => self.hand_over(lease.into(), to, seen, false),
        };
        Effect::of(changed.map(|changed| changed.then_some(Change::Duties)))
    }

    fn set_plan(
        &mut self,
        index: LogIndex,
        node: NodeId,
        plan: NodePlan,
        seen: LogIndex,
    ) -> Result<bool, Refusal> {
        let (before, changed) = self.duties.plan(node);
        if before == plan {
            return Ok(false);
        }
        if self.node(node).is_none() {
            return Err(Refusal::Unfit { node, reason: Unfit::Unknown });
        }
        if seen < changed {
            return Err(Refusal::Stale { changed });
        }
        if plan.fault().is_some() {
            return Err(Refusal::Plan { node });
        }
        self.duties.plans.insert(node, (plan, index));
        Ok(true)
    }
}
