//! Commands of an operator, except the recoveries. Their answers do not matter: each may fail, or take effect late.

use std::collections::BTreeSet;

use ringway::admin::duties::{LeaseKind, LeaseMode, LeaseRule, PlanChange};
use ringway::admin::members::{MemberRole, PlacementChange};
use ringway::internal::keys::ClusterKeys;
use ringway::status::GroupId;
use ringway::{Engine, NodeId, ShardId};

use crate::nodes::checks::Found;
use crate::nodes::{millis, secs};

use super::events::Aim;
use super::plan::Item;
use super::run::Run;

/// Commands that the operator has given since the cluster was whole.
#[derive(Default)]
pub struct Orders {
    /// Node that is to leave, or to give its vote up.
    pub away: Option<NodeId>,
    pub drained: BTreeSet<NodeId>,
    pins: BTreeSet<(ShardId, NodeId)>,
    /// Number of copies of each shard. With 0, every node has one.
    pub copies: u32,
    /// Nodes that were ever asked to leave.
    pub leavers: BTreeSet<NodeId>,
}

fn rules(copies: u32) -> PlacementChange {
    let mut change = PlacementChange::default();
    change.copies = Some(copies);
    change
}

impl Run {
    pub fn command(&mut self, item: Item, aim: Aim) -> Result<(), Found> {
        // Two voters do not outlive the loss of one. A holder gives its vote up before another node has its shards.
        let may_leave_two = self.cluster.shape.nodes == 3
            || self.recovery.is_some()
            || (item == Item::Vote && (self.plan.has(Item::Copies) || self.plan.has(Item::Replicas)));
        let node = match (matches!(item, Item::Join | Item::Leave | Item::Vote), self.orders.away) {
            // A removal moves the shards first, so its node was no victim.
            (true, Some(away)) if may_leave_two && item == Item::Vote => {
                if *self.victim.get_or_insert(away) != away {
                    return Ok(());
                }
                away
            }
            (true, Some(away)) => away,
            (true, None) if may_leave_two => self.victim(aim)?,
            _ => aim.node,
        };
        let running =
            (0..8).map(|_| self.any_member(aim.shard)).find_map(|asked| self.cluster.host(asked).engine());
        let Some(engine) = running.cloned() else { return Ok(()) };
        let (within, kept) = (secs(2 + self.choose(8)), Some(item));
        if item == Item::Leave {
            self.orders.away = Some(node);
            self.orders.leavers.insert(node);
            self.keep(kept, engine.admin().remove_member(node, within));
        } else if item == Item::Vote {
            self.orders.away = Some(node);
            self.keep(kept, engine.admin().set_member_role(node, MemberRole::NonVoter, within));
        } else if item == Item::Join {
            // Without a node that is away, one leaves first.
            if self.orders.away.is_none() {
                self.command(Item::Leave, Aim { node, ..aim })?;
            }
            let address = self.cluster.config(node).listen;
            self.keep(kept, trusting(&engine).admin().add_member(node, address, MemberRole::Voter, within));
            self.plan_member(kept, &engine, node, self.orders.drained.contains(&node));
        } else if item == Item::Drain {
            // One node at a time is drained, as far as the commands succeed.
            for before in self.orders.drained.clone().into_iter().filter(|before| *before != node) {
                self.plan_member(kept, &engine, before, false);
            }
            self.orders.drained.insert(node);
            self.plan_member(kept, &engine, node, true);
        } else if item == Item::Replicas {
            self.orders.copies =
                [0, 3, 4, 1, 1, 2][self.choose(if self.plan.allows_few_copies { 6 } else { 3 }) as usize];
            self.keep(kept, engine.admin().set_placement(rules(self.orders.copies), within));
        } else if item == Item::PinShard {
            self.orders.pins.insert((aim.shard, node));
            self.keep(kept, engine.admin().pin_shard(aim.shard, node, within));
        } else {
            self.hand_over(&engine, aim);
        }
        Ok(())
    }

    fn plan_member(&mut self, item: Option<Item>, engine: &Engine, node: NodeId, is_drained: bool) {
        for change in
            [PlanChange::Drained(is_drained), PlanChange::Priority(if is_drained { 0 } else { 100 })]
        {
            self.keep(item, engine.admin().plan_member(node, change, secs(5)));
        }
    }

    fn hand_over(&mut self, engine: &Engine, Aim { other, shard, .. }: Aim) {
        let (kind, needs) =
            [(LeaseKind::Writer, Item::WriterLease), (LeaseKind::Compactor, Item::CompactorLease)]
                [usize::from(self.choose(3) == 0)];
        let (kept, to) = (Some(Item::HandOver), (self.choose(2) == 0).then_some(other));
        if self.has_cuts(shard) && kind == LeaseKind::Writer {
            return self.keep(kept, engine.admin().hand_shard_lease_over(shard, kind, to, secs(5)));
        }
        match self.choose(if self.plan.has(needs) { 8 } else { 2 }) {
            0 => self.keep(kept, engine.admin().transfer_leader(GroupId::CLUSTER, other)),
            1 => self.keep(kept, engine.admin().transfer_leader(shard.group(), other)),
            2..5 => self.keep(kept, engine.admin().hand_lease_over(kind, to, secs(5))),
            5 | 6 => self.keep(kept, engine.admin().hand_shard_lease_over(shard, kind, to, secs(5))),
            _ => {
                let mode = if to.is_some() { LeaseMode::Automatic } else { LeaseMode::Off };
                self.keep(
                    kept,
                    engine.admin().set_shard_lease(
                        shard,
                        kind,
                        LeaseRule { mode, ..LeaseRule::default() },
                        secs(5),
                    ),
                );
            }
        }
    }

    /// Makes all nodes ordinary voters again, and repeats the last number of copies.
    pub fn withdraw_orders(&mut self) -> Result<(), Found> {
        while self.calls.iter().any(|(item, _)| *item == Some(Item::Leave)) {
            self.work(millis(100))?;
        }
        // A removal whose call has failed may end after the first round.
        for pause in [2, 0].into_iter().take(1 + usize::from(self.orders.away.is_some())) {
            if let Some(node) = self.orders.away {
                let address = self.cluster.config(node).listen;
                self.insist("a node returns", |engine| {
                    trusting(engine).admin().add_member(node, address, MemberRole::Voter, secs(3))
                })?;
            }
            for node in self.orders.drained.clone().into_iter().chain(self.orders.away) {
                for change in [PlanChange::Drained(false), PlanChange::Priority(100)] {
                    self.insist("a node is not drained", |engine| {
                        engine.admin().plan_member(node, change.clone(), secs(3))
                    })?;
                }
            }
            self.work(secs(if self.orders.away.is_some() { pause } else { 0 }))?;
        }
        for (shard, node) in std::mem::take(&mut self.orders.pins) {
            self.insist("a shard has no pin", |engine| engine.admin().unpin_shard(shard, node, secs(3)))?;
        }
        (self.orders.away, self.orders.drained) = (None, BTreeSet::new());
        if self.plan.has(Item::Replicas) {
            let copies = self.orders.copies;
            self.insist("the shards are placed", |engine| {
                engine.admin().set_placement(rules(copies), secs(3))
            })?;
        }
        Ok(())
    }

    /// Returns whether the cluster places its shards.
    pub fn is_placed(&self) -> bool {
        self.cluster.state().is_some_and(|state| state.borrow().placements().is_in_use())
    }
}

/// Lets a node add members although the cluster has access keys. Its links are plain, and not on loopback.
fn trusting(engine: &Engine) -> &Engine {
    ClusterKeys(engine).allow_plain_links(true);
    engine
}
