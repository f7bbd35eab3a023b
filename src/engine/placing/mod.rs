//! Placement of the shards in a running cluster, from level 6 on.
//!
//! 1. The cluster group holds the rules and the replicas (`cluster::Placements`). [`change`] commits new rules.
//! 2. [`lead`] runs on the leader of the cluster group and commits the next step of each move.
//! 3. [`progress`] runs beside the leader of each shard's group, and reports the replicas that are complete or
//!    have left.
//! 4. [`follow`] runs on every core. It opens the shards that are placed on this node, and closes and deletes the
//!    others.
//! 5. [`report`] describes replicas, moves, and the reasons for which shards wait.
//! 6. [`vacate`](self::vacate()) empties a node before it is removed. [`survey`] asks every shard whether it can do
//!    without that node. [`inquiry`] repeats the same question for steps 3 and 4.
//! 7. [`hooks`] calls functions of the engine for every event of the cluster.

mod away;
mod calls;
mod change;
mod delete;
mod follow;
mod hooks;
mod inquiry;
mod lead;
mod progress;
mod report;
mod survey;
mod vacate;
mod waits;

pub(super) use away::away;
pub(super) use change::answer_placement;
pub(super) use delete::{is_elsewhere, is_here, may_have_segments};
pub(super) use follow::follow_placement;
pub use hooks::{HookRunner, HookStats};
pub(super) use lead::lead_placement;
pub(super) use progress::ProgressReporter;
pub(super) use survey::answer_about_copy;
pub(super) use vacate::{member_error, vacate};
pub(super) use waits::{placement_problems, removal_problem};
