//! Requests at the admin endpoint that wait until other nodes have a node's files.

use ringway::engine::{CopyReport, Engine, MemberError, RemovalOptions};
use ringway::ids::{Nanos, NodeId};
use serde::{Deserialize, Serialize};

use super::admin::{json, parse};
use super::http::Refusal;

/// Request to wait until every file of the node has a good copy elsewhere.
#[derive(Serialize, Deserialize, Debug)]
pub(crate) struct CopiesBody {
    pub(crate) timeout_millis: u64,
}

/// Answer to the removal of a node, and to `CopiesBody`.
#[derive(Serialize, Deserialize, Debug)]
pub(crate) struct RemovalReport {
    /// Files that depend on the node. `None` if an older node answers.
    #[serde(default)]
    pub(crate) copies: Option<CopyReport>,
}

pub(super) fn wait(engine: &Engine, body: &str) -> Result<String, Refusal> {
    let asked: CopiesBody = parse(body)?;
    answer(engine.wait_for_copies(Nanos::from_millis(asked.timeout_millis)).wait())
}

pub(super) fn remove(
    engine: &Engine,
    node: NodeId,
    options: RemovalOptions,
    timeout: Nanos,
) -> Result<String, Refusal> {
    answer(engine.remove_member_with(node, options, timeout).wait())
}

fn answer(done: Result<CopyReport, MemberError>) -> Result<String, Refusal> {
    done.map(|report| json(RemovalReport { copies: Some(report) })).map_err(|error| refusal(&error))
}

/// Returns the answer to a change of the members that has failed.
pub(super) fn refusal(error: &MemberError) -> Refusal {
    let code =
        if matches!(error, MemberError::HoldsShards { .. } | MemberError::CopiesNeeded { answers: true, .. })
        {
            423
        } else if matches!(error, MemberError::CopiesNeeded { .. }) {
            424
        } else if error.is_retryable() || *error == MemberError::Stopped {
            503
        } else {
            409
        };
    (code, error.to_string())
}
