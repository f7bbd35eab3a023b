//! Sends requests of this node's engine to the engines of other nodes.

use crate::base::backoff::Backoff;
use crate::base::ids::{Nanos, NodeId};
use crate::base::remote_reason::RemoteReason;
use crate::node::control::question::{CAPABILITIES, Question, report_of};
use crate::node::state::control::Control;
use crate::raft::CallError;
use crate::shard::types::duties::SendError;
use crate::state::cluster::Capability;
use crate::uring::{Core, sleep};

/// Back-off between two attempts.
const BACKOFF: Backoff = Backoff::new(Nanos::from_millis(20), Nanos::from_millis(500));

/// Sends a request to the first of these nodes whose engine takes it, and returns the answer. A node that may have done
/// the work is not followed by another one, except for queries, which change nothing.
pub(crate) async fn send(
    control: &Control,
    work: Capability,
    targets: Vec<NodeId>,
    bytes: Vec<u8>,
    within: Nanos,
) -> Result<(NodeId, Vec<u8>), SendError> {
    let until = Core::current().now().plus(within);
    let number = CAPABILITIES.iter().position(|one| *one == work).unwrap_or_default();
    let question = Question::Request { work: number as u8, bytes }.encode();
    let mut backoff = BACKOFF;
    let mut why = "there is no such node".to_owned();
    for (attempt, to) in targets.into_iter().enumerate() {
        if attempt > 0 {
            sleep(backoff.next_delay()).await;
        }
        let left = until.since(Core::current().now());
        if left == Nanos(0) {
            break;
        }
        let Some(member) = control.group.agreed_members().remove(&to) else { continue };
        match control.group.ask((to, &member), question.clone(), left).await {
            Ok(answer) => return Ok((to, answer)),
            Err(CallError::Refused { text }) => why = text,
            Err(error) if work == Capability::Query || !may_have_come(&error) => why = error.to_string(),
            Err(_) => return Err(SendError::Unknown),
        }
    }
    Err(SendError::NotTaken { why })
}

/// Returns whether the member may have received the request of a failed call.
fn may_have_come(error: &CallError) -> bool {
    !matches!(error, CallError::Refused { .. } | CallError::Dial(_))
}

/// Sends a request that only reads to the program that runs another member, and returns the answer.
pub(crate) async fn read_at(
    control: &Control,
    member: NodeId,
    bytes: Vec<u8>,
    within: Nanos,
) -> Result<Vec<u8>, SendError> {
    let not_taken = |why: String| SendError::NotTaken { why };
    let group = &control.group;
    let known = group.agreed_members().remove(&member);
    let known = known.ok_or_else(|| not_taken("there is no such node".to_owned()))?;
    let answer = group.ask_for_content((member, &known), Question::Read(bytes).encode(), within).await;
    answer.map_err(|error| match error.reason() == RemoteReason::NotServed {
        true => SendError::NotServed,
        false => not_taken(error.to_string()),
    })
}

/// Returns whether a member answers within this time.
pub(crate) async fn check_member(control: &Control, member: NodeId, within: Nanos) -> bool {
    if member == control.parts.config.node {
        return true;
    }
    let Some(known) = control.group.agreed_members().remove(&member) else { return false };
    report_of(&control.group, (member, &known), within).await.is_ok()
}
