//! Routes that change the members, the leaders and the level, or wait until other nodes have a node's files.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::base::ids::{GroupId, Nanos, NodeId};
use crate::daemon::http::{Empty, Refusal, declined};
use crate::daemon::watch;
use crate::handles::engine::Engine;
use crate::shard::types::copies::{CopyReport, RemovalOptions};
use crate::shard::types::error::TransferLeaderError;
use crate::shard::types::members::{LevelError, MemberError};

/// Request to wait until every file of the node has a good copy elsewhere.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct CopiesBody {
    /// Time to wait.
    pub timeout_millis: u64,
    /// Whether the node registers the closed files of its watched directories instead. It answers without `copies`,
    /// or with 424 while it cannot.
    #[serde(default)]
    pub closed_files: bool,
}

/// Answer to `MemberBody` and to `CopiesBody`.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RemovalReport {
    /// Files that depend on the node. `None` in answer to `closed_files`, and to a change that removes no node.
    pub copies: Option<CopyReport>,
}

pub(super) fn wait_for_copies(engine: &Engine, args: &CopiesBody) -> Result<RemovalReport, Refusal> {
    if args.closed_files {
        watch::register_closed_files(engine, watch::LEAVING_TIME).map_err(|why| Refusal::new(424, why))?;
        return Ok(RemovalReport { copies: None });
    }
    answer(engine.admin().wait_for_copies(Nanos::from_millis(args.timeout_millis)).wait())
}

pub(super) fn remove(
    engine: &Engine,
    node: NodeId,
    options: RemovalOptions,
    timeout: Nanos,
) -> Result<RemovalReport, Refusal> {
    if node == engine.config().node {
        let registered = watch::register_closed_files(engine, watch::LEAVING_TIME);
        registered.or_else(|why| if options.accept_loss { Ok(()) } else { Err(Refusal::new(424, why)) })?;
    }
    answer(engine.admin().remove_member_with(node, options, timeout).wait())
}

fn answer(done: Result<CopyReport, MemberError>) -> Result<RemovalReport, Refusal> {
    done.map(|report| RemovalReport { copies: Some(report) }).map_err(refusal)
}

/// Returns the answer to a change of the members that has failed.
fn refusal(error: MemberError) -> Refusal {
    let code =
        if matches!(error, MemberError::HoldsShards { .. } | MemberError::CopiesNeeded { answers: true, .. })
        {
            423
        } else if matches!(error, MemberError::CopiesNeeded { .. }) {
            424
        } else if error.is_retryable() || error == MemberError::Stopped {
            503
        } else {
            409
        };
    Refusal::new(code, error)
}

/// Request to raise the level of the cluster.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LevelBody {
    /// Time to wait.
    pub timeout_millis: u64,
}

/// Answer to `LevelBody`.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LevelReport {
    /// Level of the cluster.
    pub level: u32,
}

/// Request to change the members.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "change", rename_all = "snake_case")]
pub enum MemberBody {
    /// Adds a node.
    Add {
        /// Number of the member.
        node: u64,
        /// Address for the other nodes.
        address: SocketAddr,
        /// Role of the member.
        role: MemberRole,
        /// Time to wait.
        timeout_millis: u64,
    },
    /// Changes the role of a member.
    Role {
        /// Number of the member.
        node: u64,
        /// Role of the member.
        role: MemberRole,
        /// Time to wait.
        timeout_millis: u64,
    },
    /// Removes a node.
    Remove {
        /// Number of the member.
        node: u64,
        /// Time to wait.
        timeout_millis: u64,
        /// Whether the removal does not wait for copies.
        #[serde(default)]
        accept_loss: bool,
        /// Whether a node that does not answer is awaited, and not taken for dead.
        #[serde(default)]
        expect_answer: bool,
        /// Time to wait for copies, if it is shorter than `timeout_millis`.
        #[serde(default)]
        wait_millis: Option<u64>,
    },
}

/// Requested role of a member.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "daemon", derive(clap::ValueEnum))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum MemberRole {
    /// Votes once it has every segment.
    #[default]
    Voter,
    /// Has every segment, and never votes.
    NonVoter,
}

/// Request to transfer leadership of a group.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TransferBody {
    /// Number of the Raft group.
    pub group: u32,
    /// New leader.
    pub to: u64,
}

pub(super) fn change_members(engine: &Engine, body: MemberBody) -> Result<RemovalReport, Refusal> {
    let role = |role| match role {
        MemberRole::Voter => crate::shard::types::members::MemberRole::Voter,
        MemberRole::NonVoter => crate::shard::types::members::MemberRole::NonVoter,
    };
    let done = match body {
        MemberBody::Add { node, address, role: given, timeout_millis } => {
            engine.admin().add_member(NodeId(node), address, role(given), Nanos::from_millis(timeout_millis))
        }
        MemberBody::Role { node, role: given, timeout_millis } => {
            engine.admin().set_member_role(NodeId(node), role(given), Nanos::from_millis(timeout_millis))
        }
        MemberBody::Remove { node, timeout_millis, accept_loss, expect_answer, wait_millis } => {
            let mut options = RemovalOptions::default();
            (options.accept_loss, options.expect_answer) = (accept_loss, expect_answer);
            options.wait = wait_millis.map(Nanos::from_millis);
            return remove(engine, NodeId(node), options, Nanos::from_millis(timeout_millis));
        }
    };
    done.wait().map(|()| RemovalReport { copies: None }).map_err(refusal)
}

pub(super) fn raise_level(engine: &Engine, args: &LevelBody) -> Result<LevelReport, Refusal> {
    let raised = engine.admin().raise_level(Nanos::from_millis(args.timeout_millis)).wait();
    raised.map(|level| LevelReport { level }).map_err(|error| {
        let is_later = error.is_retryable() || error == LevelError::Stopped;
        declined(is_later, error)
    })
}

pub(super) fn transfer_leader(engine: &Engine, args: &TransferBody) -> Result<Empty, Refusal> {
    let done = engine.admin().transfer_leader(GroupId(args.group), NodeId(args.to)).wait();
    done.map(|()| Empty {}).map_err(|error| {
        let is_later = matches!(
            error,
            TransferLeaderError::NotLeader { leader: None }
                | TransferLeaderError::TimedOut
                | TransferLeaderError::Stopped
                | TransferLeaderError::Busy
        );
        declined(is_later, error)
    })
}
