//! Texts of the problems of a watched directory.

use ringway::engine::{ChangeError, Problem, ProblemKind};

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
    } else if matches!(error, ChangeError::NotHolder { .. }) {
        "hand the writer lease to this node with `ringway cluster hand-over writer`, with `--shard N` if the shard has \
         a lease of its own, or stop its engine"
    } else {
        "the node tries again every second; `ringway cluster` shows the members that are down"
    };
    let message = format!("no change of the watched directory is registered: {error}");
    Problem::new(ProblemKind::NotRegistered, message, remedy)
}
