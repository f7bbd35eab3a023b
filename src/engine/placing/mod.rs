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
//!
//! From level 11 on:
//!
//! - [`pins`] commits the pins of an operator, and those that this node requests.
//! - [`oversee`] finds out why moves make no progress, and [`leaders`] spreads the leaders of the shards' groups. Both
//!   run on the leader of the cluster group, and ask the members by [`question`]. [`board`] keeps the results.

mod away;
mod board;
mod calls;
mod change;
mod delete;
mod follow;
mod hooks;
mod inquiry;
mod lead;
mod leaders;
mod oversee;
mod pins;
mod progress;
mod question;
mod report;
mod survey;
mod vacate;
mod waits;

pub(super) use away::away;
pub(super) use board::PlacingBoard;
pub(super) use change::answer_placement;
pub(super) use delete::{is_elsewhere, is_here, may_have_segments};
pub(super) use follow::follow_placement;
pub use hooks::{HookRunner, HookStats};
pub(super) use lead::lead_placement;
pub(crate) use leaders::Offer;
pub(super) use leaders::{note_chosen, offer_lead};
pub(super) use oversee::oversee_placement;
pub(super) use pins::request_pins;
pub(super) use progress::ProgressReporter;
pub(crate) use question::{MemberShard, PlacingAnswer, PlacingQuestion};
pub(super) use question::{answer_placing, open_shards};
pub(super) use survey::answer_about_copy;
pub(super) use vacate::{catch_up, member_error, vacate};
pub(super) use waits::{placement_problems, removal_problem};
