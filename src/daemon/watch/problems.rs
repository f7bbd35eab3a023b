//! Texts of the problems of a watched directory.

use crate::base::ids::ShardId;
use crate::base::problems::{Action, Advice, Problem, ProblemKind, advice};
use crate::handles::duties::has_own_writer;
use crate::handles::engine::Engine;
use crate::shard::types::change::ChangeError;

/// Remedy for a path that cannot be registered.
pub(super) const EXCLUDE: &str = "correct that, or add the path to `exclude` in the section `[register.N]`";

pub(super) fn not_registered(why: &str, remedy: impl Into<Advice>) -> Problem {
    Problem::advising(ProblemKind::NotRegistered, format!("not registered: {why}"), remedy)
}

/// Returns the problem for an error that keeps all files from being registered.
pub(super) fn nothing_registered(error: &ChangeError) -> Problem {
    let remedy = if matches!(error, ChangeError::Elsewhere(holders) if !holders.is_away()) {
        "the node registers the changes when the shard is open".into()
    } else if matches!(error, ChangeError::Elsewhere(_)) {
        "run the engine and `[register.N]` on a node that holds the shard, or raise the number of copies"
            .into()
    } else {
        advice!("the node tries again every second; {} shows the members that are down", Action::ShowCluster)
    };
    because_of(error, remedy)
}

/// Returns the problem for an error of a change, which may come from a lease that another node holds.
pub(super) fn change_failed(error: &ChangeError, engine: &Engine, shard: ShardId) -> Problem {
    if !matches!(error, ChangeError::NotHolder { .. }) {
        return nothing_registered(error);
    }
    let node = engine.config().node;
    let hand_over = |shard| Action::HandOver { lease: "writer", shard, to: node };
    let remedy = match has_own_writer(engine, shard).wait() {
        Ok(true) => {
            advice!("hand the writer lease to this node with {}, or stop its engine", hand_over(Some(shard)))
        }
        Ok(false) | Err(_) => advice!(
            "hand the writer lease to this node with {}, or stop its engine; if other nodes write other shards, run \
             {} and {} instead",
            hand_over(None),
            Action::SetLease { lease: "writer", shard: Some(shard), rule: "automatic" },
            hand_over(Some(shard))
        ),
    };
    because_of(error, remedy)
}

fn because_of(error: &ChangeError, remedy: Advice) -> Problem {
    let message = format!("no change of the watched directory is registered: {error}");
    Problem::advising(ProblemKind::NotRegistered, message, remedy)
}
