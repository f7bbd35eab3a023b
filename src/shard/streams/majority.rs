//! Keeps enough lanes of a stream running for a majority, and decides when a wait for them has failed.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::flow::{BEHIND_BYTES_MAX, Flow};
use super::site::Holders;
use super::tally::Phase;
use super::{own_lane, peer_lane};
use crate::base::ids::{Nanos, NodeId};
use crate::shard::replica::FullDisks;
use crate::shard::types::change::ChangeError;
use crate::uring::{Core, deadline};

/// Wait after which broken lanes begin again. Without progress in that time, so do those to voters that rest.
const STALL: Nanos = Nanos::from_millis(200);

/// Begins the first lanes of a stream.
pub(super) fn begin_lanes(flow: &Rc<Flow>, holders: Holders) {
    flow.tally.borrow_mut().voters = holders.voters;
    flow.tally.borrow_mut().lane_mut(flow.home.terms().node).phase = Phase::Running;
    flow.home.begin_task(own_lane::run(Rc::clone(flow)));
    for node in holders.members.into_iter().filter(|node| !flow.home.site().link(*node).is_resting()) {
        begin_lane(flow, node, false);
    }
}

/// Waits until the holders' answers have met a goal. The time-out limits each wait in which no bytes move.
pub(super) async fn wait_for(
    flow: &Rc<Flow>,
    timeout: Nanos,
    is_met: impl Fn() -> bool,
) -> Result<(), ChangeError> {
    let mut moved_at = Core::current().now();
    // The first loss of a majority is mended at once. Later attempts have a pause, because a dial may fail at once.
    let mut is_first = true;
    while !is_met() {
        let answers = flow.answers.get();
        let of_lacking = answers_of_lacking(flow);
        let is_short = || !flow.tally.borrow().is_majority_running();
        let is_due = || is_met() || flow.tally.borrow().is_hopeless() || (is_first && is_short());
        let look_at = Core::current().now().plus(STALL).min(moved_at.plus(timeout));
        let _either = deadline(look_at, flow.answered.until(|| is_due().then_some(()))).await;
        if flow.home.is_stopped() {
            return Err(ChangeError::Stopped);
        }
        if is_met() {
            break;
        }
        let voters = flow.home.call(|shard| (!shard.replica.is_stopped()).then(|| shard.holders().voters));
        let voters = voters.await?.ok_or(ChangeError::Stopped)?;
        flow.tally.borrow_mut().voters.clone_from(&voters);
        let has_moved = flow.answers.get() != answers
            || of_lacking.iter().any(|(node, before)| flow.home.terms().answers.of(*node) != *before);
        if has_moved {
            moved_at = Core::current().now();
        }
        if flow.tally.borrow().is_hopeless() || Core::current().now() >= moved_at.plus(timeout) {
            flow.has_failed.set(true);
            return Err(Box::pin(failure(flow)).await);
        }
        is_first = false;
        let is_needed = is_short() || !has_moved;
        // A lane that begins too late is cut at once, and its healthy peer would rest for all other puts.
        let can_follow = flow.secured() <= BEHIND_BYTES_MAX;
        for node in voters.into_iter().flatten() {
            if is_needed || (can_follow && !flow.home.site().link(node).is_resting()) {
                begin_lane(flow, node, is_needed);
            }
        }
    }
    flow.tally.borrow_mut().forget_mended_failures();
    Ok(())
}

fn begin_lane(flow: &Rc<Flow>, node: NodeId, is_needed: bool) {
    if flow.tally.borrow().lane(node).phase == Phase::Idle {
        flow.tally.borrow_mut().lane_mut(node).phase = Phase::Running;
        flow.home.begin_task(peer_lane::run(Rc::clone(flow), node, is_needed));
    }
}

/// Returns the number of all answers of each holder that lacks pieces. These may wait behind those of other streams.
fn answers_of_lacking(flow: &Flow) -> BTreeMap<NodeId, u64> {
    let bytes = flow.script.borrow().bytes();
    let tally = flow.tally.borrow();
    let lacking = tally.running().filter(|(_, lane)| lane.written < bytes);
    lacking.map(|(node, _)| (node, flow.home.terms().answers.of(node))).collect()
}

/// Returns the reason why no majority takes a stream. The commit knows the path of the put.
async fn failure(flow: &Flow) -> ChangeError {
    if let Some(error) = flow.own.error.borrow().clone() {
        return error;
    }
    if flow.tally.borrow().has_full_voter() {
        return ChangeError::from(FullDisks::Others);
    }
    let by_leader = flow.home.call(|shard| match shard.replica.group().live_leader() {
        None => ChangeError::NoLeader { last: shard.replica.group().leader() },
        Some(_) => ChangeError::NoMajority { path: "the put".to_owned() },
    });
    by_leader.await.unwrap_or_else(|stopped| stopped)
}
