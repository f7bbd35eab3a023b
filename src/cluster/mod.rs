//! Replicated state of the cluster, in group 0: nodes, incarnations, roles, shards and limits.
//!
//! The module is pure: it does no I/O, and reads neither a clock nor random numbers.
//!
//! Read `state` first. `command` and `outcome` define the log entries and their results. `replicas` has the placement
//! of the shards, and `shard_pins` keeps shards on nodes. `targets` chooses the nodes by `spread` or `placement`, and
//! `moves` plans the way there under the present `conditions`. `duty`, `lease` and `duties` say what
//! each storage engine does, `grants` moves the leases, `health` judges the members, and
//! `failover` chooses the holders of leases. `generation` describes recoveries after the loss of a majority. `level`
//! says which formats the members may use. `last_copy` says which files need a copy that is to go.
//! `cut_shards` has the shards that replicate cuts of a directory, and `cut_writer` chooses their writers.

mod bucket_shards;
mod command;
mod command_v11;
mod conditions;
mod cut_shards;
mod cut_writer;
mod directory;
mod duties;
#[cfg(test)]
mod duties_tests;
mod duty;
mod failover;
mod founding;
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
mod outcome;
mod placement;
#[cfg(test)]
mod placement_tests;
mod replicas;
mod shard_generation;
#[cfg(test)]
mod shard_generation_tests;
mod shard_pins;
mod snapshot;
mod spread;
#[cfg(test)]
mod spread_tests;
mod state;
mod targets;
#[cfg(test)]
mod tests;
mod validate;

pub use command::{Bootstrap, Command, Limit, NodeRecord, Replicas, Role};
pub use command_v11::CommandV11;
pub use conditions::{Conditions, Stall};
pub use cut_writer::{
    NoWriter, OfferedDirectory, Offers, WRITER_PATIENCE, WriterChoice, WriterOffer, WriterSigns,
};
pub use directory::NodeDirectory;
pub use duties::{CommandV5, Duties};
pub use duty::{Capability, Duty, NodePlan, PRIORITY_DEFAULT, Unfit};
pub use failover::{Candidate, LeaseSigns, Step, choose, due};
pub use founding::CommandV9;
pub use generation::{Generation, Lineage, Relation, Standing};
pub use grants::{LeaseChange, LeaseCommand, Way};
pub use health::{Health, HealthChange, HealthMonitor, HealthRules, MemberHealth};
pub use holders::Holders;
pub(crate) use holders::NotHere;
pub use last_copy::{Evidence, Fate, Has, Holding, HoldingBuilder, Witness};
pub use lease::{Holder, Lease, LeaseId, LeaseKind, LeaseMode, LeaseRule};
pub use level::{CommandV2, Level};
pub use moves::{MovePlan, Wait};
pub use outcome::{Change, Effect, NodeReason, Outcome, Refusal};
pub use replicas::{
    CommandV6, MoveReason, PlacementRules, Placements, Replica, ReplicaChange, ReplicaState, ShardReplicas,
};
pub use shard_generation::{GenerationCommand, ShardGeneration, ShardGenerations, TakenLog};
pub use shard_pins::{PinCommand, PinObstacle, ShardPin};
pub use snapshot::{SNAPSHOT_VERSION, SnapshotError};
pub use state::{Admission, ClusterState, Node};
pub use targets::{LedGroup, Targets, spread_leaders};
