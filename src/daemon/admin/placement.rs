//! Requests about the placement of the shards at the admin endpoint.

use serde::{Deserialize, Serialize};

use super::duties::duty_refusal;
use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::base::problems::{Problem, ProblemKind};
use crate::daemon::http::{Refusal, conflict, declined, unavailable};
use crate::handles::engine::Engine;
use crate::shard::types::placement::{PlacementChange, PlacementReport};
use crate::shard::types::presence::ShardError;

/// Request to change the rules of placement. Values that are missing stay as they are.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PlacementBody {
    /// Number of nodes that hold each shard. 0 means all of them.
    #[serde(default)]
    pub copies: Option<u32>,
    /// Number of shards that are copied at a time.
    #[serde(default)]
    pub moves: Option<u32>,
    /// Whether no new move begins.
    #[serde(default)]
    pub held: Option<bool>,
    /// Silence after which a node's shards get copies elsewhere. 0 means never.
    #[serde(default)]
    pub replace_after_seconds: Option<u32>,
    /// Only returns the moves that the change would cause.
    #[serde(default)]
    pub dry_run: bool,
    /// Time to wait.
    pub timeout_millis: u64,
}

/// Request to set or remove an operator's pin of a shard on a node.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PinBody {
    /// Number of the shard.
    pub shard: u32,
    /// Node that the shard is kept on.
    pub node: u64,
    /// Whether the pin exists afterwards.
    pub pinned: bool,
    /// Time to wait.
    pub timeout_millis: u64,
}

/// Returns the nodes that have a complete copy of a shard if this node has none open, and the refusal that says so.
pub(super) fn elsewhere(engine: &Engine, shard: ShardId) -> Option<(Vec<u64>, Refusal)> {
    if let Err(ShardError::Elsewhere(holders)) = engine.shard(shard).ok()?.admin().check_open().wait() {
        let is_cause = |one: &Problem| one.kind == ProblemKind::ShardUnopened && one.shard == Some(shard.0);
        let why = match engine.problems().into_iter().find(is_cause).filter(|_| holders.is_unopened()) {
            Some(problem) => format!("{holders}. {problem}"),
            None => holders.to_string(),
        };
        return Some((holders.nodes().map(|node| node.0).collect(), declined(holders.is_opening(), why)));
    }
    let nodes: Vec<u64> = show(engine).ok()?.nodes_of(shard).map(|node| node.0).collect();
    let names: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    let is_here = nodes.is_empty() || nodes.contains(&engine.config().node.0);
    (!is_here)
        .then(|| (nodes, conflict(format!("the shard is elsewhere, on these nodes: {}", names.join(", ")))))
}

pub(super) fn show(engine: &Engine) -> Result<PlacementReport, Refusal> {
    engine.admin().placement().wait().map_err(unavailable)
}

pub(super) fn change(engine: &Engine, args: &PlacementBody) -> Result<PlacementReport, Refusal> {
    let mut change = PlacementChange::default();
    (change.copies, change.moves, change.held) = (args.copies, args.moves, args.held);
    change.replace_after_seconds = args.replace_after_seconds;
    if args.dry_run {
        return engine.admin().try_placement(change).wait().map_err(unavailable);
    }
    let done = engine.admin().set_placement(change, Nanos::from_millis(args.timeout_millis)).wait();
    done.map_err(duty_refusal)?;
    show(engine)
}

pub(super) fn pin(engine: &Engine, args: &PinBody) -> Result<PlacementReport, Refusal> {
    let shard = ShardId(args.shard);
    let node = NodeId(args.node);
    let timeout = Nanos::from_millis(args.timeout_millis);
    let done = match args.pinned {
        true => engine.admin().pin_shard(shard, node, timeout),
        false => engine.admin().unpin_shard(shard, node, timeout),
    };
    done.wait().map_err(duty_refusal)?;
    show(engine)
}
