//! Calls of the engine about duties, leases and the cluster as a whole.

use super::admin::{EngineAdmin, ShardAdmin};
use super::engine::Engine;
use super::router::RouteError;
use super::shard::Shard;
use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::node::control::duties::change::{bucket_shards, change_duties, fix_bucket_shards};
use crate::node::control::duties::report::report_cluster;
use crate::node::control::duties::send::{check_member, read_at};
use crate::node::state::request::{Request, ask, ask_control, ask_shard, read_control};
use crate::node::state::section::HandOverDelay;
use crate::shard::types::duties::{
    ClusterEvent, ClusterReport, DutyChange, DutyError, EngineRequest, EngineStats, NotAllowed, PlanChange,
};
use crate::shard::types::reply::Reply;
use crate::state::cluster::{Capability, LeaseId, LeaseKind, LeaseRule, WriterOffer};

impl Engine {
    /// Returns the epoch under which this node is the primary writer, or `None` if it is not.
    ///
    /// The answer may be outdated when the caller uses it: the process may be paused in between. The manifest refuses
    /// the changes of a node that has lost the lease. A job with effects outside of Ringway has to pass the epoch on,
    /// so that its target can refuse an older one.
    ///
    /// Where shards are placed, the primary writes the shards that it holds. [`Shard::writer`] answers for one shard.
    #[must_use]
    pub fn primary_writer(&self) -> Option<u64> {
        self.duties().held(LeaseKind::Writer.into())
    }

    /// Returns the epoch under which this node is the one that compacts, or `None` if it is not.
    #[must_use]
    pub fn active_compactor(&self) -> Option<u64> {
        self.duties().held(LeaseKind::Compactor.into())
    }

    /// Checks that the duty of this node's engine includes some work.
    ///
    /// # Errors
    /// The duty does not include the work.
    pub fn check_duty(&self, work: Capability) -> Result<(), NotAllowed> {
        let duty = self.duties().duty();
        if duty.can(work) { Ok(()) } else { Err(NotAllowed { duty, work }) }
    }

    /// Tells the other nodes the address at which clients reach this node's engine.
    pub fn tell_client_address(&self, address: impl Into<String>) {
        self.facts().set_client_address(address.into());
    }

    /// Tells the other nodes the statistics of this node's engine. Call this now and then.
    pub fn tell_stats(&self, stats: EngineStats) {
        self.facts().set_stats(stats);
    }

    /// Returns the first event after number `after`, with its own number, and waits until there is one. Begin with 0.
    /// The node keeps the last 1024 events since its start, and eight more for each shard.
    pub fn cluster_event(&self, after: u64) -> Reply<(u64, ClusterEvent)> {
        ask_control(self.first_core(), async move |control| Ok(control.duties.event_after(after).await))
    }

    /// Returns the next request that a [`Router`](crate::admin::duties::Router) on another node has sent to this node's
    /// engine, and waits until there is one. A dropped reply takes no further request. If it has one already, the
    /// sender of that request is told that the engine has refused it.
    pub fn next_request(&self) -> Reply<EngineRequest> {
        ask(self.first_core(), |replier| {
            Request::control_task(async move |control| control.duties.requests.take(replier))
        })
    }
}

impl EngineAdmin<'_> {
    /// Gathers a report on the whole cluster: members, health, duties and leases. The node asks every member; those
    /// that do not answer within a moment are in the report too.
    pub fn cluster(self) -> Reply<ClusterReport> {
        ask_control(
            self.engine.first_core(),
            async move |control| Ok(Box::pin(report_cluster(control)).await),
        )
    }

    /// Returns whether a member answers within this time.
    pub fn check_member(self, member: NodeId, timeout: impl Into<Nanos>) -> Reply<bool> {
        let timeout = timeout.into();
        ask_control(self.engine.first_core(), async move |control| {
            Ok(check_member(control, member, timeout).await)
        })
    }

    /// Changes the plan for a member: its duty, its priority, whether it is drained, or its zone.
    pub fn plan_member(
        self,
        member: NodeId,
        change: PlanChange,
        timeout: impl Into<Nanos>,
    ) -> Reply<(), DutyError> {
        self.change_duties(DutyChange::Plan(member, change), timeout.into())
    }

    /// Switches a lease on or off, and sets its times.
    ///
    /// With a writer lease, only the primary writer may change the manifests. If it falls silent, an automatic lease
    /// gets another holder; its silence, and the election of new leaders, take less than three seconds together.
    pub fn set_lease(
        self,
        lease: LeaseKind,
        rule: LeaseRule,
        timeout: impl Into<Nanos>,
    ) -> Reply<(), DutyError> {
        self.change_duties(DutyChange::Rule(lease.into(), rule), timeout.into())
    }

    /// Hands a lease over to a member, or to the best one. The present holder first completes the changes that it has
    /// begun. The call answers when the next holder has the lease, also in the shards that it holds.
    pub fn hand_lease_over(
        self,
        lease: LeaseKind,
        to: Option<NodeId>,
        timeout: impl Into<Nanos>,
    ) -> Reply<(), DutyError> {
        self.change_duties(DutyChange::HandOver(lease.into(), to), timeout.into())
    }

    /// Gives the lease of one shard a rule of its own, whether the cluster's lease is on or off. With the mode `Off`,
    /// the shard has the cluster's rule again.
    pub fn set_shard_lease(
        self,
        shard: ShardId,
        lease: LeaseKind,
        rule: LeaseRule,
        timeout: impl Into<Nanos>,
    ) -> Reply<(), DutyError> {
        self.change_duties(DutyChange::Rule(LeaseId::of_shard(lease, shard), rule), timeout.into())
    }

    /// Hands the lease of one shard over to another of its holders, or to the best one. The lease stays there, even if
    /// the primary holds the shard too. The shard must be placed, or have a rule of its own.
    pub fn hand_shard_lease_over(
        self,
        shard: ShardId,
        lease: LeaseKind,
        to: Option<NodeId>,
        timeout: impl Into<Nanos>,
    ) -> Reply<(), DutyError> {
        self.change_duties(DutyChange::HandOver(LeaseId::of_shard(lease, shard), to), timeout.into())
    }

    /// Sends a request to the program that runs another member, which gets it from [`next_read`](Self::next_read). The
    /// request is sent once, and needs no lease. `ringway node` reaches the shards of other nodes this way.
    pub fn read_at(
        self,
        member: NodeId,
        request: Vec<u8>,
        timeout: impl Into<Nanos>,
    ) -> Reply<Vec<u8>, RouteError> {
        let timeout = timeout.into();
        let sent = ask_control(self.engine.first_core(), async move |control| {
            Box::pin(read_at(control, member, request, timeout)).await
        });
        Reply::of(async move { sent.await.map_err(RouteError::from) })
    }

    /// Returns the next request that another node has sent by [`read_at`](Self::read_at), and waits until there is one.
    /// Dropping the reply has the same effect as for [`Engine::next_request`].
    pub fn next_read(self) -> Reply<EngineRequest> {
        ask(self.engine.first_core(), |replier| {
            Request::control_task(async move |control| control.duties.reads.take(replier))
        })
    }

    /// Returns the shards among which the hash of a bucket's name chooses. There are none until they are fixed.
    pub fn bucket_shards(self, timeout: impl Into<Nanos>) -> Reply<Vec<ShardId>, DutyError> {
        let timeout = timeout.into();
        ask_control(self.engine.first_core(), async move |control| {
            Box::pin(bucket_shards(control, timeout)).await
        })
    }

    /// Returns the shards for buckets. The first call in a cluster fixes them for good: to these, or to all without an
    /// engine's directory.
    pub fn fix_bucket_shards(
        self,
        shards: Option<Vec<ShardId>>,
        timeout: impl Into<Nanos>,
    ) -> Reply<Vec<ShardId>, DutyError> {
        let shards = shards.unwrap_or_default();
        let timeout = timeout.into();
        ask_control(self.engine.first_core(), async move |control| {
            Box::pin(fix_bucket_shards(control, shards, timeout)).await
        })
    }

    /// Returns whether this node is drained or is being removed, as far as it knows.
    pub fn is_drained(self) -> Reply<bool> {
        ask_control(self.engine.first_core(), async move |control| {
            Ok(control.group.machine().borrow().duties().plan(control.group.node()).0.is_drained)
        })
    }

    pub(crate) fn change_duties(self, change: DutyChange, timeout: Nanos) -> Reply<(), DutyError> {
        ask_control(self.engine.first_core(), async move |control| {
            Box::pin(change_duties(control, change, timeout)).await
        })
    }
}

impl Shard {
    /// Returns the epoch under which this node holds the writer lease in this shard. Returns `None` if it does not, or
    /// if the lease is off. The node has applied every change of the earlier writers by then.
    ///
    /// The answer may be outdated, as that of [`Engine::primary_writer`]. The events
    /// [`ClusterEvent::ShardLeaseGained`] and [`ClusterEvent::ShardLeaseLost`] report its changes.
    #[must_use]
    pub fn writer(&self) -> Option<u64> {
        self.duties.held(LeaseId::of_shard(LeaseKind::Writer, self.id()))
    }

    /// Tells the cluster whether this node can write a shard of
    /// [`cut_shards`](crate::Builder::cut_shards). The offer counts until the next one, or until the node
    /// stops. A node without a copy may offer its files too.
    #[doc(hidden)]
    pub fn offer_writer(&self, offer: WriterOffer) {
        self.duties.with_section(self.id(), |section, _| section.offer = offer);
    }

    /// Returns the bytes that the shard has served, and whether it is reading a new file.
    pub(crate) fn work_for_peers(&self) -> Reply<(u64, bool)> {
        ask_shard(&self.core, self.id(), async |shard| {
            Ok((shard.stats().bytes_served.get(), shard.store().registration.is_digesting()))
        })
    }

    /// Makes a hand-over of the writer lease wait until the guard is dropped, in a shard of
    /// [`cut_shards`](crate::Builder::cut_shards). Check [`writer`](Self::writer) afterwards: it returns
    /// `None` if the hand-over has gone ahead already.
    ///
    /// A holder has ten seconds to make its guard after a start, or after a time without a majority.
    #[doc(hidden)]
    #[must_use]
    pub fn delay_hand_over(&self) -> HandOverDelay {
        HandOverDelay::new(&self.duties, self.id())
    }
}

/// Returns whether the writer lease of a shard is granted by itself, and not with the cluster's.
pub fn has_own_writer(engine: &Engine, shard: ShardId) -> Reply<bool> {
    read_control(engine.first_core(), move |control| {
        control.group.machine().borrow().is_separate(LeaseId::writer(shard))
    })
}

/// Returns the shards for buckets, as far as this node knows them.
pub fn known_bucket_shards(engine: &Engine) -> Reply<Vec<ShardId>> {
    read_control(engine.first_core(), |control| control.group.machine().borrow().bucket_shards().to_vec())
}

impl ShardAdmin<'_> {
    /// Returns the epoch under which this node holds the compactor lease in this shard, or `None` if it does not.
    #[must_use]
    pub fn compactor(self) -> Option<u64> {
        self.shard.duties.held(LeaseId::of_shard(LeaseKind::Compactor, self.shard.id()))
    }
}
