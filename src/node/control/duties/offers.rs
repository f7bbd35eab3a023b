//! Choice of the node that runs an unchanged engine, as the leader of the cluster group makes it.
//!
//! A node can write such a shard if its configuration has a *section* for it: a table `[register.N]` with `engine` or
//! `markers`. The leader asks each node for its *offer*: the state of its directory, and whether it is ready to run the
//! engine. `cluster::WriterChoice` then decides, and the leader commits the change of the writer lease.

use std::collections::BTreeMap;

use super::lead::{ANSWERS_WITHIN, commit_changes};
use super::member_report::ANSWER_TIMEOUT;
use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::base::wire::decode_value;
use crate::node::control::question::Question;
use crate::node::state::duty_keeper::DutyKeeper;
use crate::node::state::placement::members_of;
use crate::state::cluster::{
    ClusterState, HealthMonitor, LeaseChange, LeaseId, OfferedDirectory, Offers, ReplicaState, WriterChoice,
    WriterOffer, WriterSigns,
};
use crate::uring::{Core, Priority};

/// Interval between two looks at the offers.
const LOOK_INTERVAL: Nanos = Nanos::from_millis(200);

/// Observations of one leader about the holders of these writer leases.
#[derive(Default)]
pub(super) struct Writers {
    /// Time at which the offers are asked for again.
    again: Nanos,
    seen: BTreeMap<ShardId, Seen>,
}

/// Observations about the present holder of one writer lease.
#[derive(Clone, Copy)]
struct Seen {
    epoch: u64,
    /// Time at which the leader first saw this epoch.
    first: Nanos,
    /// Latest time at which the holder could use its directory.
    ready: Nanos,
    /// Latest time at which the holder was ready to run the engine.
    running: Nanos,
}

impl Writers {
    /// Adds the leader's measurements to a choice: which nodes are silent, and for how long the holder has had the
    /// lease, has lacked its directory, and has been without an engine.
    fn observe(&mut self, choice: &mut WriterChoice<'_>, monitor: &HealthMonitor, own: NodeId, now: Nanos) {
        let WriterChoice { state, shard, offers, signs } = choice;
        let id = LeaseId::writer(*shard);
        let lease = state.lease(id);
        let is_silent = |node: &NodeId| *node != own && monitor.is_silent(*node, now, lease.rule.silence());
        signs.silent = state.sections(*shard).iter().copied().filter(is_silent).collect();
        let new = Seen { epoch: lease.epoch, first: now, ready: now, running: now };
        let seen = self.seen.entry(*shard).or_insert(new);
        if seen.epoch != lease.epoch {
            *seen = new;
        }
        let holder = state.holder(id).filter(|node| !signs.silent.contains(node));
        let offer = holder.and_then(|node| offers.get(&node)?.get(shard));
        // A holder that returns has the whole time again.
        if holder.is_none() || offer.is_some_and(|offer| offer.directory != OfferedDirectory::Unknown) {
            seen.ready = now;
        }
        if holder.is_none() || offer.is_some_and(|offer| offer.has_runner) {
            seen.running = now;
        }
        [signs.held_for, signs.unknown_for, signs.idle_for] =
            [seen.first, seen.ready, seen.running].map(|time| now.since(time));
    }
}

/// Takes the steps that the writer leases of the shards with sections need. `monitor` has observed at `now`.
pub(super) async fn lead_writers(
    keeper: &DutyKeeper,
    writers: &mut Writers,
    monitor: &HealthMonitor,
    now: Nanos,
) {
    let machine = keeper.group.machine();
    if now < writers.again || machine.borrow().cut_shards().next().is_none() {
        return;
    }
    writers.again = now.plus(LOOK_INTERVAL);
    let offers = gather_offers(keeper, |node| !monitor.is_silent(node, now, ANSWERS_WITHIN)).await;
    let change = |shard| {
        let state = machine.borrow();
        let lease = LeaseId::writer(shard);
        let mut choice = choice(keeper, &state, shard, &offers);
        writers.observe(&mut choice, monitor, keeper.group.node(), now);
        let (to, way) = choice.due()?;
        tracing::info!(%shard, %to, ?way, "the writer of a directory is to change");
        Some(LeaseChange { lease, to, seen: state.lease(lease).epoch, way })
    };
    let changes: Vec<LeaseChange> = machine.borrow().cut_shards().filter_map(change).collect();
    keeper.offers.replace(offers);
    if !changes.is_empty() {
        commit_changes(keeper, changes).await;
    }
}

/// Returns the choice of a shard's writer, without the times that the leader measures.
pub(super) fn choice<'a>(
    keeper: &DutyKeeper,
    state: &'a ClusterState,
    shard: ShardId,
    offers: &'a Offers,
) -> WriterChoice<'a> {
    let leaving =
        keeper.placing.leavers().into_iter().filter(|one| one.0 == shard).map(|one| one.1).collect();
    WriterChoice { state, shard, offers, signs: WriterSigns { leaving, ..WriterSigns::default() } }
}

/// Returns the offers of this node and of the members that `is_asked`. No node is asked while none has a section.
pub(super) async fn gather_offers(keeper: &DutyKeeper, is_asked: impl Fn(NodeId) -> bool) -> Offers {
    let own = keeper.group.node();
    let is_used = keeper.group.machine().borrow().cut_shards().next().is_some();
    let members = members_of(&keeper.group.machine().borrow());
    let others = members.into_iter().filter(|(node, _)| is_used && *node != own && is_asked(*node));
    let ask = |(node, member)| {
        let group = keeper.group.clone();
        Core::current().spawn(Priority::Urgent, async move {
            let answer = group.ask((node, &member), Question::Offers.encode(), ANSWER_TIMEOUT).await;
            let offers: Vec<(ShardId, WriterOffer)> = decode_value(&answer.ok()?).ok()?;
            Some((node, BTreeMap::from_iter(offers)))
        })
    };
    let asked: Vec<_> = others.map(ask).collect();
    let mut offers = Offers::new();
    for one in asked {
        offers.extend(one.await.flatten());
    }
    offers.insert(own, own_offers(keeper).into_iter().collect());
    offers
}

/// Returns the offers of this node. It offers nothing for a copy that it has not opened. Without a section, it only
/// tells that it may have files, which a first cut of another node would move to the quarantine.
pub(crate) fn own_offers(keeper: &DutyKeeper) -> Vec<(ShardId, WriterOffer)> {
    let offer = |shard: ShardId| {
        let copy = keeper.group.machine().borrow().copy(keeper.group.node(), shard);
        let is_closed = copy.is_some_and(ReplicaState::is_open) && !keeper.board.is_open(shard);
        let offer = keeper.board.with_section(shard, |section, _| section.offer);
        (shard, offer.filter(|_| !is_closed).unwrap_or_default())
    };
    let sections = keeper.board.sections();
    let followed = |shard: ShardId| {
        let directory = keeper.board.ask_followed(shard);
        (directory != OfferedDirectory::Empty)
            .then_some((shard, WriterOffer { directory, has_runner: false }))
    };
    let mut others = Vec::from_iter(keeper.group.machine().borrow().cut_shards());
    others.retain(|shard| !sections.contains(shard));
    let own = sections.into_iter().filter(|shard| shard.0 < keeper.parts.config.shards).map(offer);
    own.chain(others.into_iter().filter_map(followed)).collect()
}
