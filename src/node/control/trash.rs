//! Asks another member about its trash.

use super::question::Question;
use crate::cluster::Level;
use crate::ids::{Nanos, NodeId};
use crate::node::state::control::Control;

/// Time for another member to answer.
const ANSWER_TIMEOUT: Nanos = Nanos::from_secs(20);

/// Time for a member to answer with which this node has no connection.
const UNHEARD_TIMEOUT: Nanos = Nanos::from_secs(2);

/// Puts an encoded `TrashQuestion` to a member, and returns the answer.
pub(crate) async fn ask_about_trash(
    control: &Control,
    member: NodeId,
    question: Vec<u8>,
) -> Result<Vec<u8>, String> {
    let group = &control.group;
    if group.machine().borrow().level() < Level::TRASH {
        return Err(format!("other nodes are asked from level {} of the cluster on", Level::TRASH));
    }
    let is_lost = control.heard.borrow().get(&member).is_some_and(|presence| !presence.is_heard);
    let within = if is_lost { UNHEARD_TIMEOUT } else { ANSWER_TIMEOUT };
    let known = group.agreed_members().remove(&member).ok_or("there is no such node")?;
    let answer = group.ask_for_content((member, &known), Question::Trash(question).encode(), within).await;
    answer.map_err(|error| error.to_string())
}
