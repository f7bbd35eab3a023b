//! Rules by which commands change the `ClusterState`. No other code changes it.
//!
//! Each command is checked completely before it is performed, so nothing has to be undone. All builds of a level must
//! treat a command alike, so a change of a rule needs a new level.
//!
//! A file calls only those that follow it here: `nodes`, `sections`, `generations`, `leases`, `placement`.

pub(super) mod generations;
pub(super) mod leases;
pub(super) mod nodes;
pub(super) mod placement;
pub(super) mod sections;
