//! Opens the shards that are placed on this node, and closes and deletes those that are not, on one core.
//!
//! The work is level-triggered: the core compares the placement with its open shards again and again. It closes a shard
//! only after the cluster's leader has confirmed the placement, because a node that starts goes through earlier states.
//! The core deletes a shard only after the holders have said that they have its files (decision D32): the node may
//! have been away for any time since the shard's leader let the copy go.
//!
//! Each shard takes its steps in a task of its own, so no shard waits for another one. The task ends when the shard is
//! as the placement wants it.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use futures_util::FutureExt;

use super::delete::{delete, may_have_segments};
use super::open::open_placed;
use super::switch::switch;
use crate::base::broken::{self, Broken};
use crate::base::ids::{LogIndex, Nanos, NodeId, ShardId};
use crate::node::control::membership::reconcile::confirmed;
use crate::node::control::placing::inquiry::Inquiry;
use crate::node::control::placing::progress::tell_progress;
use crate::node::control::placing::report::placement_report;
use crate::node::state::core_node::CoreNode;
use crate::node::state::placement::Placement;
use crate::node::state::request::ask_control;
use crate::raft::Member;
use crate::shard::Shard;
use crate::shard::types::reply::Reply;
use crate::state::cluster::{MoveReason, Replica, ReplicaChange, ReplicaState};
use crate::uring::{Core, Priority, Semaphore, timeout};

/// Interval between two comparisons without a change.
const LOOK_INTERVAL: Nanos = Nanos::from_secs(5);
/// Interval while a shard has to be opened, closed or deleted.
const BUSY_INTERVAL: Nanos = Nanos::from_millis(250);
/// Interval between two looks at the planned moves, while a reader keeps a copy.
const PLAN_INTERVAL: Nanos = Nanos::from_secs(2);

/// State of a shard that is not on this node as the placement wants it.
#[derive(Default)]
struct Leftover {
    /// Log index at which the deletion was due, once the files are deleted.
    deleted: Option<LogIndex>,
    /// Question before the deletion, with the log index at which that became due.
    inquiry: Option<(LogIndex, Inquiry)>,
    /// Whether the shard was closed and kept for a reader. The holders are asked again before it is deleted.
    was_pinned: bool,
    /// Whether this process has closed the shard in order to delete it, and so has asked the question.
    is_cleared: bool,
}

impl Leftover {
    /// Returns the reporter of the reasons for which the copy of a shard that is not open is still here.
    fn reporter(&mut self, node: &CoreNode, id: ShardId) -> &Inquiry {
        let new = || (LogIndex(0), Inquiry::new(&node.parts.problems, id, node.parts.config.node));
        &self.inquiry.get_or_insert_with(new).1
    }

    /// Returns whether readers have files of a closed shard pinned, and reports these.
    fn is_pinned(&mut self, node: &CoreNode, id: ShardId) -> bool {
        let paths = node.shards.pinned(id);
        if !paths.is_empty() {
            (self.was_pinned, self.is_cleared) = (true, false);
            self.reporter(node, id).keeps_pinned(&paths);
        }
        !paths.is_empty()
    }
}

/// Confirmations of the placement. The shards of a core that wait at the same time share one.
struct Confirmations {
    turn: Semaphore,
    /// Number of confirmations that have begun.
    begun: Cell<u64>,
    last: RefCell<Option<Arc<Placement>>>,
    /// Shards that the rules would copy to this node, and the time until which that is not asked again.
    wanted: RefCell<(BTreeSet<u32>, Nanos)>,
}

impl Confirmations {
    /// Returns the placement, if the cluster's leader confirms it after this call has begun.
    async fn next(&self, node: &CoreNode) -> Option<Arc<Placement>> {
        let before = self.begun.get();
        self.turn.room().await;
        if self.begun.get() == before {
            let _turn = self.turn.take();
            self.begun.set(before + 1);
            let placement = confirmed(&node.parts.cores[0]).await;
            self.last.replace(placement);
        }
        self.last.borrow().clone()
    }

    /// Returns whether the rules would copy a shard to this node now.
    async fn is_wanted(&self, node: &CoreNode, id: ShardId) -> bool {
        let now = Core::current().now();
        if now >= self.wanted.borrow().1 {
            self.wanted.replace((BTreeSet::new(), now.plus(PLAN_INTERVAL)));
            let asked: Reply<_> =
                ask_control(&node.parts.cores[0], async |control| Ok(placement_report(control, None)));
            let report = asked.await.ok().filter(|report| !report.held);
            let moves = report.iter().flat_map(|report| &report.plan);
            let own = moves.filter(|one| one.to.contains(&node.parts.config.node.0));
            self.wanted.borrow_mut().0 = own.map(|one| one.shard).collect();
        }
        self.wanted.borrow().0.contains(&id.0)
    }
}

/// Place of a shard's state between two of its tasks. A task that runs has taken the state out.
type Slot = Rc<Cell<Option<Leftover>>>;

/// Follows the placement until the node stops.
pub(crate) async fn follow_placement(node: Rc<CoreNode>) {
    let config = &node.parts.config;
    let own = (0..config.shards).map(ShardId).filter(|id| config.core_of(id.group()) == node.parts.index);
    let slots: Vec<(ShardId, Slot)> =
        own.map(|id| (id, Rc::new(Cell::new(Some(Leftover::default()))))).collect();
    let confirmations = Rc::new(Confirmations {
        turn: Semaphore::new(1),
        begun: Cell::new(0),
        last: RefCell::default(),
        wanted: RefCell::default(),
    });
    while !node.is_stopping() {
        let changed = node.placed.notified();
        for (id, slot) in &slots {
            let Some(mut leftover) = slot.take() else { continue };
            let node = Rc::clone(&node);
            let id = *id;
            let slot = Rc::clone(slot);
            let confirmations = Rc::clone(&confirmations);
            let task = Core::current().spawn(Priority::Bulk, async move {
                settle(&node, id, &mut leftover, &confirmations).await;
                slot.set(Some(leftover));
            });
            if broken::is(Broken::PinStopsShards) {
                task.await;
            }
        }
        let _either = timeout(LOOK_INTERVAL, changed).await;
    }
}

/// Takes steps for one shard until none is left.
async fn settle(node: &Rc<CoreNode>, id: ShardId, leftover: &mut Leftover, confirmations: &Confirmations) {
    while !node.is_stopping() {
        let changed = node.placed.notified();
        let is_busy = match node.admission.placement() {
            Some(placement) => follow(node, id, placement, leftover, confirmations).await,
            None => node.shards.is_unopened(id) && !open(node, id).await,
        };
        if is_busy {
            let _either = timeout(BUSY_INTERVAL, changed).await;
        } else if changed.now_or_never().is_none() {
            return;
        }
    }
}

/// Takes the next step for one shard. Returns whether another one has to follow soon.
async fn follow(
    node: &Rc<CoreNode>,
    id: ShardId,
    placement: Arc<Placement>,
    leftover: &mut Leftover,
    confirmations: &Confirmations,
) -> bool {
    if !switch(node, id, &placement).await {
        return true;
    }
    let own = node.parts.config.node;
    let is_open = node.shards.get(&id).is_some();
    if placement.runs(own, id) {
        (leftover.inquiry, leftover.is_cleared, leftover.was_pinned) = (None, false, false);
        return !is_open && !open(node, id).await;
    }
    match deleting(&placement, own, id) {
        None if !is_open && !leftover.was_pinned && !node.shards.is_unopened(id) => return false,
        Some(replica) if leftover.deleted == Some(replica.since) => {
            return report(node, id, Some(replica), None);
        }
        replica if !is_open && leftover.is_pinned(node, id) => {
            // The leader gives this node no new copy while it has the old one, which may stay for long.
            if confirmations.is_wanted(node, id).await {
                report(node, id, replica, Some(ReplicaState::Copying));
            }
            return true;
        }
        _ if node.shards.rests(id) => return true,
        _ => {}
    }
    // An earlier state of the cluster may have placed the shard elsewhere.
    let Some(now) = confirmations.next(node).await else { return true };
    if now.runs(own, id)
        || now.admits(own, node.identity.incarnation).is_err()
        || !now.nodes.contains_key(&own)
    {
        leftover.inquiry = None;
        return true;
    }
    node.is_stopping() || Box::pin(give_up(node, id, &now, leftover)).await
}

/// Returns a node's replica of a shard if it is to be deleted.
fn deleting(placement: &Placement, node: NodeId, id: ShardId) -> Option<Replica> {
    placement.replica(node, id).filter(|replica| replica.state == ReplicaState::Deleting)
}

/// Takes the next step towards the deletion of a shard that the confirmed placement `now` has elsewhere.
async fn give_up(node: &CoreNode, id: ShardId, now: &Placement, leftover: &mut Leftover) -> bool {
    let own = node.parts.config.node;
    let shard = node.shards.get(&id);
    let replica = deleting(now, own, id);
    if let Some(shard) = &shard {
        let since = replica.map_or(LogIndex(0), |replica| replica.since);
        leftover.inquiry.take_if(|(begun, _)| *begun != since);
        let (_, inquiry) =
            leftover.inquiry.get_or_insert_with(|| (since, Inquiry::new(&shard.replica.problems, id, own)));
        let none = Replica { state: ReplicaState::Deleting, since: LogIndex(0), reason: MoveReason::Rules };
        let has_files = shard.store().inventory.next_held(None).is_some();
        // The removal of a node ends its replicas. If it is added again, its log shows that it has had the shard.
        let has_log = shard.group().figures().last.index > LogIndex(0);
        let has_drafts = shard.store().drafts.draft_count() > 0;
        let has_returned = (has_files || has_drafts) && has_log;
        if has_returned && has_drafts && replica.is_none() {
            // A draft may be the last copy of an object. Only a member learns which entries name its drafts.
            report(node, id, Some(none), Some(ReplicaState::Copying));
            return true;
        }
        match replica.or(has_returned.then_some(none)) {
            Some(replica) if !may_delete(node, shard, now, replica, inquiry) => return true,
            // The node has joined with segments of its own, which no other node may have.
            None if has_files => {
                let remedy = "register the files that are still needed on a holder of the shard";
                inquiry.keeps("other nodes hold the shard, and this node came with files of its own", remedy);
                return false;
            }
            Some(_) | None => {}
        }
        let left = shard.registrar().drain(Core::current().now()).await;
        if left > 0 {
            // Only a member can register them.
            inquiry.keeps(&format!("its engine has queued {left} changes"), "the node registers them first");
            // A node with an empty disk opens every shard, so its engine may have queued without a replica.
            report(node, id, replica.or(Some(none)), Some(ReplicaState::Copying));
            return true;
        }
        node.close_shard(id).await;
        if leftover.is_pinned(node, id) {
            return true;
        }
        leftover.is_cleared = true;
    } else if !leftover.is_cleared
        && (leftover.was_pinned || node.shards.is_unopened(id) || may_have_segments(&node.root, id).await)
    {
        // Only an open shard can ask the holders about its files.
        if !open_placed(node, id).await {
            let why = "the shard cannot be opened to ask the holders about its files";
            leftover.reporter(node, id).keeps(why, "see the problem `shard_unopened`");
        }
        return true;
    }
    if let Err(why) = delete(node, id, shard.as_ref()).await {
        let why = format!("its files cannot be deleted: {why}");
        leftover.reporter(node, id).keeps(&why, "repair the disk; the node tries again");
        // The repair may take any time, and the holders may lose a file meanwhile. So the next attempt asks them again.
        leftover.is_cleared = false;
        let _either = timeout(LOOK_INTERVAL, node.placed.notified()).await;
        return true;
    }
    tracing::info!(shard = %id, "other nodes hold the shard; its files were deleted here");
    *leftover = Leftover { deleted: replica.map(|replica| replica.since), ..Leftover::default() };
    report(node, id, replica, None)
}

/// Opens a shard that is placed on this node. Returns whether it is open now.
async fn open(node: &CoreNode, id: ShardId) -> bool {
    let is_open = open_placed(node, id).await;
    if is_open {
        tracing::info!(shard = %id, "this node holds the shard from now on");
    }
    is_open
}

/// Returns whether the holders have just said that they have this node's files. If they need any of them, the node asks
/// to become a member of the shard's group again, because only members serve files.
fn may_delete(
    node: &CoreNode,
    shard: &Shard,
    now: &Placement,
    replica: Replica,
    inquiry: &mut Inquiry,
) -> bool {
    if broken::is(Broken::CopiesUnasked) {
        return true;
    }
    let id = shard.id();
    let member = |holder: NodeId| Some((holder, now.nodes.get(&holder)?.member()));
    let holders: BTreeMap<NodeId, Member> = now.holders(id).into_iter().filter_map(member).collect();
    if holders.is_empty() {
        inquiry.keeps("no other node has a complete copy", "the node becomes a holder again");
        report(node, id, Some(replica), Some(ReplicaState::Copying));
        return false;
    }
    let shard = shard.clone();
    let Some(verdict) = inquiry.poll(|| async move { shard.copies.ask_before_deleting(&holders).await })
    else {
        return false;
    };
    // As a member the node also learns which growing files were sealed or removed without it.
    if verdict.short.without_copy > 0 || verdict.growing.count > 0 {
        report(node, id, Some(replica), Some(ReplicaState::Copying));
    }
    verdict.is_clear()
}

/// Reports the next state of this node's replica. Returns false if there is none.
fn report(node: &CoreNode, shard: ShardId, replica: Option<Replica>, to: Option<ReplicaState>) -> bool {
    let Some(Replica { since: seen, reason, .. }) = replica else { return false };
    let change = ReplicaChange { shard, node: node.parts.config.node, seen, to, reason };
    // If the mailbox is full, the next look reports it again.
    let _is_told = tell_progress(&node.parts.cores[0], vec![change]);
    true
}
