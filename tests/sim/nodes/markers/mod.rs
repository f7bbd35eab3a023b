//! Model of an engine that writes data and then markers, with the product's keeper of cuts on every node.
//!
//! - `files` is a node's directory on the simulated disk, with its notifications.
//! - `engine` writes the directory. `history` has the states of all engines, and opens a directory as a reader does.
//! - `site` is the keeper's host. Between two calls of the keeper it runs the engine, the faults and the reader.
//! - `model` starts and stops keepers and engines, and checks what a failover keeps. `ending` checks the end of a run.
//! - `stops` has planned stops and crash loops, for a third of the seeds.
//! - `scene` is a small test of the model. The campaign has it as the item `Markers`.
//! - `scripted` has the scenes of single bugs, in which the test makes the commits.

mod ending;
mod engine;
mod files;
mod history;
mod model;
mod scene;
mod scripted;
mod site;
mod stops;

pub use ending::{Driver, confirm, finish, make_equal};
pub use model::Markers;
