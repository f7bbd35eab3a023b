//! Rules by which commands change the `ClusterState`. No other code changes it.
//!
//! Each command is checked completely before it is performed, so nothing has to be undone. All builds of a level must
//! treat a command alike, so a change of a rule needs a new level.
//!
//! `apply` decodes the commands. A file calls only those that follow it here: `nodes`, `sections`, `generations`,
//! `leases`, `placement`.

mod apply;
mod generations;
mod leases;
mod nodes;
mod placement;
mod sections;
