//! Rehearses what users do with a store that has its default settings. docs/internals/proof.md describes the run.
//!
//! `run` founds the `nodes` that the `options` ask for, and starts the clients of S3. `steps` drains, stops, kills,
//! freezes and wipes the nodes meanwhile, and `restores` a bucket after each of these. It also makes and restores
//! `backups` during them. In the end, `run` checks the history, and the `directories`. `teams` gives the clients their
//! key and their limits.

mod backups;
mod directories;
mod nodes;
mod options;
mod restores;
mod run;
mod steps;
mod teams;

pub use run::main;
