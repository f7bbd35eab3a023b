//! Opens the shards that are placed on this node, and closes and deletes those that are not, on one core.
//!
//! The work is level-triggered: the core compares the placement with its open shards again and again. It closes a shard
//! only after the cluster's leader has confirmed the placement, because a node that starts goes through earlier states.
//! The core deletes a shard only after the holders have said that they have its files (decision D32): the node may
//! have been away for any time since the shard's leader let the copy go.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use crate::broken::{self, Broken};
use crate::cluster::{Level, Replica, ReplicaChange, ReplicaState};
use crate::ids::{LogIndex, Nanos, NodeId, ShardId};
use crate::problems::{Problem, ProblemKind, ProblemReporter};
use crate::raft::Member;
use crate::shard::Shard;
use crate::uring::{Core, timeout};

use super::delete::{delete, is_here, may_have_segments};
use super::inquiry::Inquiry;
use crate::engine::membership::confirmed;
use crate::engine::node::core_node::CoreNode;
use crate::engine::node::placement::Placement;
use crate::engine::types::request::{ClusterRequest, PlacementRequest, Request};

/// Interval between two comparisons without a change.
const LOOK_INTERVAL: Nanos = Nanos::from_secs(5);
/// Interval while a shard has to be opened, closed or deleted.
const BUSY_INTERVAL: Nanos = Nanos::from_millis(250);

/// State of a shard that is not on this node as the placement wants it.
#[derive(Default)]
struct Leftover {
    /// Log index at which the deletion was due, once the files are deleted.
    deleted: Option<LogIndex>,
    /// Question before the deletion, with the log index at which that became due.
    inquiry: Option<(LogIndex, Inquiry)>,
    /// Problem of a shard that this node should hold, and cannot open.
    unopened: Option<ProblemReporter>,
    /// Whether this process has closed the shard in order to delete it, and so has asked the question.
    is_cleared: bool,
}

impl Leftover {
    /// Reports why the copy of a shard that is not open is still here.
    fn keeps(&mut self, node: &CoreNode, id: ShardId, why: &str) {
        let new = || (LogIndex(0), Inquiry::new(&node.parts.problems, id, node.parts.config.node));
        self.inquiry.get_or_insert_with(new).1.keeps(why, "repair the disk; the node tries again");
    }
}

/// Follows the placement until the node stops.
pub(in crate::engine) async fn follow_placement(node: Rc<CoreNode>) {
    let config = &node.parts.config;
    let own: Vec<ShardId> =
        (0..config.shards).map(ShardId).filter(|id| config.core_of(id.group()) == node.parts.index).collect();
    let mut leftovers: BTreeMap<ShardId, Leftover> = BTreeMap::new();
    while !node.is_stopping() {
        let changed = node.placed.notified();
        let mut is_busy = false;
        for id in &own {
            if let Some(placement) = node.admission.placement()
                && !node.is_stopping()
            {
                is_busy |= follow(&node, *id, placement, leftovers.entry(*id).or_default()).await;
            }
        }
        let _either = timeout(if is_busy { BUSY_INTERVAL } else { LOOK_INTERVAL }, changed).await;
    }
}

/// Takes the next step for one shard. Returns whether another one has to follow soon.
async fn follow(
    node: &Rc<CoreNode>,
    id: ShardId,
    placement: Arc<Placement>,
    leftover: &mut Leftover,
) -> bool {
    let own = node.parts.config.node;
    let shard = node.shards.get(&id);
    if placement.runs(own, id) {
        (leftover.inquiry, leftover.is_cleared) = (None, false);
        return shard.is_none() && !open(node, id, leftover).await;
    }
    leftover.unopened = None;
    let is_deleting = |placement: &Placement| {
        placement.replica(own, id).filter(|replica| replica.state == ReplicaState::Deleting)
    };
    match is_deleting(&placement) {
        None if shard.is_none() => return false,
        Some(replica) if leftover.deleted == Some(replica.since) => {
            return report(node, id, Some(replica), None);
        }
        _ => {}
    }
    // An earlier state of the cluster may have placed the shard elsewhere.
    let Some(now) = confirmed(&node.parts.cores[0]).await else { return true };
    if now.runs(own, id)
        || now.admits(own, node.identity.incarnation).is_err()
        || !now.nodes.contains_key(&own)
    {
        leftover.inquiry = None;
        return true;
    }
    if let Some(shard) = &shard {
        let replica = is_deleting(&now);
        let since = replica.map_or(LogIndex(0), |replica| replica.since);
        leftover.inquiry.take_if(|(begun, _)| *begun != since);
        let (_, inquiry) =
            leftover.inquiry.get_or_insert_with(|| (since, Inquiry::new(shard.problems(), id, own)));
        match replica {
            Some(replica) if !may_delete(node, shard, (&now, replica), inquiry) => return true,
            // The node has joined with segments of its own, which no other node may have.
            None if shard.store().next_held(None).is_some() => {
                let remedy = "register the files that are still needed on a holder of the shard";
                inquiry.keeps("other nodes hold the shard, and this node came with files of its own", remedy);
                return false;
            }
            Some(_) | None => {}
        }
        let left = shard.drain(Core::current().now()).await;
        if left > 0 {
            // Only a member can register them.
            inquiry.keeps(&format!("its engine has queued {left} changes"), "the node registers them first");
            report(node, id, is_deleting(&now), Some(ReplicaState::Copying));
            return true;
        }
        node.shards.remove(&id);
        shard.stop().await;
        leftover.is_cleared = true;
    } else if !leftover.is_cleared && may_have_segments(&node.root, id).await {
        reopen(node, id, leftover).await;
        return true;
    }
    if let Err(why) = delete(node, id, shard.as_ref()).await {
        leftover.keeps(node, id, &format!("its files cannot be deleted: {why}"));
        return true;
    }
    tracing::info!(shard = %id, "other nodes hold the shard; its files were deleted here");
    *leftover = Leftover { deleted: is_deleting(&now).map(|replica| replica.since), ..Leftover::default() };
    report(node, id, is_deleting(&now), None)
}

/// Opens a shard whose deletion an earlier process has begun, so that the holders are asked about the rest of it.
async fn reopen(node: &CoreNode, id: ShardId, leftover: &mut Leftover) {
    // The marker goes last, because a shard without one that cannot be opened keeps the node from starting.
    let opened = match node.open_placed(id).await {
        Ok(()) => is_here(&node.root, id).await.map_err(|errno| errno.to_string()),
        Err(error) => Err(error.to_string()),
    };
    if let Err(why) = opened {
        leftover.keeps(node, id, &format!("it cannot be opened to ask the holders about its files: {why}"));
    }
}

/// Opens a shard that is placed on this node. Returns whether it is open now.
async fn open(node: &CoreNode, id: ShardId, leftover: &mut Leftover) -> bool {
    let opened = match is_here(&node.root, id).await {
        Ok(()) => node.open_placed(id).await.map_err(|error| error.to_string()),
        Err(errno) => Err(errno.to_string()),
    };
    if let Err(why) = opened {
        let message = format!("the shard is placed on this node, and cannot be opened: {why}");
        let problem =
            Problem::new(ProblemKind::ShardUnopened, message, "repair its files; the node tries again");
        leftover.unopened.get_or_insert_with(|| node.parts.problems.reporter()).set([problem.in_shard(id)]);
        return false;
    }
    leftover.unopened = None;
    tracing::info!(shard = %id, "this node holds the shard from now on");
    true
}

/// Returns whether the holders have just said that they have this node's files. If they need any of them, the node asks
/// to become a member of the shard's group again, because only members serve files.
fn may_delete(
    node: &CoreNode,
    shard: &Shard,
    (now, replica): (&Placement, Replica),
    inquiry: &mut Inquiry,
) -> bool {
    if broken::is(Broken::CopiesUnasked) {
        return true;
    }
    let (id, is_exact) = (shard.id(), shard.has_exact_holdings());
    if !is_exact && now.level >= Level::HOLDINGS {
        // The shard hears of the level in a moment.
        return false;
    }
    let member = |holder: NodeId| Some((holder, now.nodes.get(&holder)?.member()));
    let holders: BTreeMap<NodeId, Member> = now.holders(id).into_iter().filter_map(member).collect();
    if holders.is_empty() {
        inquiry.keeps("no other node has a complete copy", "the node becomes a holder again");
        report(node, id, Some(replica), Some(ReplicaState::Copying));
        return false;
    }
    let mut replicas = now.replicas.get(&id).into_iter().flatten();
    if !is_exact && replicas.any(|(_, other)| other.state == ReplicaState::Copying) {
        let remedy = "wait for that copy; from level 9 of the cluster on, the holders are asked file by file";
        inquiry.keeps("another node is still fetching the shard", remedy);
        return false;
    }
    let shard = shard.clone();
    let Some(verdict) = inquiry.poll(|| async move { shard.ask_before_deleting(&holders).await }) else {
        return false;
    };
    // As a member the node also learns which growing files were sealed or removed without it.
    if verdict.short.without_copy > 0 || (is_exact && verdict.growing.count > 0) {
        report(node, id, Some(replica), Some(ReplicaState::Copying));
    }
    verdict.is_clear()
}

/// Reports the next state of this node's replica. Returns false if there is none.
fn report(node: &CoreNode, shard: ShardId, replica: Option<Replica>, to: Option<ReplicaState>) -> bool {
    let Some(Replica { since: seen, reason, .. }) = replica else { return false };
    let change = ReplicaChange { shard, node: node.parts.config.node, seen, to, reason };
    let told = Request::Cluster(ClusterRequest::Placing(PlacementRequest::Progress(vec![change])));
    // If the mailbox is full, the next look reports it again.
    let _is_told = node.parts.cores[0].try_send(told);
    true
}
