//! Problems of a node: everything that waits, is skipped or was given up, with what helps (decision D31).
//!
//! A node has one list, [`Problems`]. Each part that can get stuck holds a [`ProblemReporter`], and sets its present
//! problems there. The list dates them, logs their beginning and their end, and hides those that pass soon.

mod action;
mod kind;
mod list;
mod problem;
mod remedy;
mod severity;
#[cfg(test)]
mod tests;

pub(crate) use action::{Action, Advice, Tools, advice};
pub use kind::ProblemKind;
pub use list::{ProblemChange, ProblemReporter, Problems, name_config_file};
pub use problem::Problem;
pub(crate) use remedy::shell_word;
pub use remedy::{remedy_of_shards, remedy_pattern};
pub use severity::Severity;
