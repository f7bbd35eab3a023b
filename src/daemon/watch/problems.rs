//! Texts of the problems of a watched directory.

use crate::base::ids::ShardId;
use crate::base::problems::{Problem, ProblemKind};
use crate::handles::duties::has_own_writer;
use crate::handles::engine::Engine;
use crate::shard::types::change::ChangeError;

/// Remedy for a path that cannot be registered.
pub(super) const EXCLUDE: &str = "correct that, or add the path to `exclude` in the section `[register.N]`";

pub(super) fn not_registered(why: &str, remedy: &str) -> Problem {
    Problem::new(ProblemKind::NotRegistered, format!("not registered: {why}"), remedy)
}

/// Returns the problem for an error that keeps all files from being registered.
pub(super) fn nothing_registered(error: &ChangeError) -> Problem {
    let remedy = if matches!(error, ChangeError::Elsewhere(holders) if !holders.is_away()) {
        "the node registers the changes when the shard is open"
    } else if matches!(error, ChangeError::Elsewhere(_)) {
        "run the engine and `[register.N]` on a node that holds the shard, or raise the number of copies"
    } else {
        "the node tries again every second; `ringway cluster` shows the members that are down"
    };
    because_of(error, remedy)
}

/// Returns the problem for an error of a change, which may come from a lease that another node holds.
pub(super) fn change_failed(error: &ChangeError, engine: &Engine, shard: ShardId) -> Problem {
    if !matches!(error, ChangeError::NotHolder { .. }) {
        return nothing_registered(error);
    }
    let node = engine.config().node;
    let of_shard = format!("`ringway cluster hand-over writer --shard {shard} --to {node}`");
    let remedy = match has_own_writer(engine, shard).wait() {
        Ok(true) => format!("hand the writer lease to this node with {of_shard}, or stop its engine"),
        Ok(false) | Err(_) => format!(
            "hand the writer lease to this node with `ringway cluster hand-over writer --to {node}`, or stop its \
             engine; if other nodes write other shards, run `ringway cluster lease writer --shard {shard} --mode \
             automatic` and {of_shard} instead"
        ),
    };
    because_of(error, &remedy)
}

fn because_of(error: &ChangeError, remedy: &str) -> Problem {
    let message = format!("no change of the watched directory is registered: {error}");
    Problem::new(ProblemKind::NotRegistered, message, remedy)
}
