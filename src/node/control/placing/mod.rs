//! Placement of the shards in a running cluster. On each core, `node::shards` follows it.
//!
//! 1. The cluster group holds the rules and the replicas (`cluster::Placements`). `change` commits new rules.
//! 2. `lead` runs on the leader of the cluster group and commits the next step of each move.
//! 3. `progress` runs beside the leader of each shard's group, and reports the replicas that are complete or have left.
//! 4. `report` describes replicas and moves, and `waits` the reasons for which shards wait.
//! 5. `vacate` empties a node before it is removed. `survey` asks every shard whether it can do without that node.
//!    `inquiry` repeats the same question for a single copy that is about to go.
//! 6. `assignments` commits the assignments of an operator, and those that this node requests.
//! 7. `oversee` finds out why moves make no progress, and `leaders` spreads the leaders of the shards' groups. Both
//!    run on the leader of the cluster group, and ask the members by `question`. The `PlacingBoard` keeps the results.
//! 8. `room` asks for the disks and relieves nearly full nodes.

pub(crate) mod assignments;
pub(crate) mod change;
pub(crate) mod inquiry;
pub(super) mod lead;
pub(crate) mod leaders;
pub(crate) mod oversee;
pub(crate) mod progress;
pub(super) mod question;
pub(crate) mod report;
mod room;
pub(super) mod survey;
pub(crate) mod vacate;
pub(crate) mod waits;
