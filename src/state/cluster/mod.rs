//! Replicated state of the cluster, in group 0: nodes, incarnations, roles, shards and limits.
//!
//! The module is pure: it does no I/O, and reads neither a clock nor random numbers. Its layers, from the bottom up:
//!
//! 1. The records are plain values: `node_record`, `level`, `duty`, `lease`, `duties`, `replicas`, `assignments`,
//!    `access_keys` and `shard_generation`. `command` and `outcome` define the log entries and their results.
//! 2. `state` holds the records, and reads them. `grants` answers the questions about leases. Read `state` first.
//! 3. `apply` decodes the commands, and `rules` performs them. `snapshot` stores the state, and `restore` checks the
//!    parts of a stored one.
//! 4. The plans follow from the state and from the present `conditions`. `targets` chooses the nodes of the shards by
//!    `spread` or `placement`, and `moves` plans the way there. `space` and `relief` mind the disks. `failover`
//!    chooses the holders of leases, and `cut_writer` the writers of the shards that replicate cuts of a directory.
//!
//! Three files need no state. `health` judges the members, `generation` describes recoveries after the loss of a
//! majority, and `last_copy` says which files need a copy that is to go.

mod access_keys;
mod apply;
mod assignments;
mod command;
mod conditions;
mod cut_writer;
mod directory;
mod duties;
#[cfg(test)]
mod duties_tests;
mod duty;
mod failover;
mod generation;
mod grants;
#[cfg(test)]
mod grants_tests;
mod health;
mod holders;
mod last_copy;
mod lease;
mod level;
mod moves;
mod node_record;
mod outcome;
mod placement;
#[cfg(test)]
mod placement_tests;
mod relief;
mod replicas;
mod restore;
mod rules;
mod shard_generation;
#[cfg(test)]
mod shard_generation_tests;
mod snapshot;
mod space;
#[cfg(test)]
mod space_tests;
mod spread;
#[cfg(test)]
mod spread_tests;
mod state;
mod targets;
#[cfg(test)]
mod tests;

pub use access_keys::{AccessKey, AccessKeys, KeyChange, KeyCommand};
pub use assignments::{Assignment, AssignmentCommand, AssignmentObstacle};
pub use command::{
    Bootstrap, Command, CommandV2, CommandV5, CommandV6, CommandV9, CommandV11, Limit, Replicas,
};
pub use conditions::{Conditions, Stall};
pub use cut_writer::{
    NoWriter, OfferedDirectory, Offers, WRITER_PATIENCE, WriterChoice, WriterOffer, WriterSigns,
};
pub use directory::NodeDirectory;
pub use duties::Duties;
pub use duty::{Capability, Duty, NodePlan, PRIORITY_DEFAULT, Unfit};
pub use failover::{Candidate, LeaseSigns, Step, choose, due};
pub use generation::{Generation, Lineage, Relation, Standing};
pub use health::{Health, HealthChange, HealthMonitor, HealthRules, MemberHealth};
pub use holders::Holders;
pub(crate) use holders::NotHere;
pub use last_copy::{Evidence, Fate, Has, Holding, HoldingBuilder, Witness};
pub use lease::{Holder, Lease, LeaseChange, LeaseCommand, LeaseId, LeaseKind, LeaseMode, LeaseRule, Way};
pub use level::Level;
pub use moves::{MovePlan, Wait};
pub use node_record::{Node, NodeReason, NodeRecord, Role};
pub use outcome::{Change, Effect, Outcome, Refusal};
pub use relief::Relief;
pub use replicas::{
    MoveReason, PlacementRules, Placements, Replica, ReplicaChange, ReplicaState, ShardReplicas,
};
pub use rules::generations::next_start;
pub use shard_generation::{GenerationCommand, ShardGeneration, ShardGenerations, TakenLog};
pub use snapshot::{SNAPSHOT_VERSION, SnapshotError};
pub use space::{Disk, Spaces};
pub use state::{Admission, ClusterState};
pub use targets::{LedGroup, Targets, spread_leaders};
