//! Campaign for growing files at the newest level. Its seed draws the cluster, the features and the kinds of events.
//!
//! - `plan` has the choices of a seed.
//! - `run` drives the cluster, the engines and the readers in steps, and has the tests.
//! - `engines` open, append to, cut, seal, remove and delete files. Several race for each file.
//! - `readers` follow the files.
//! - `logs` has the engines, the readers and the checker of a `Log`.
//! - `events` are faults, losses, an operator's commands and an upgrade.
//! - `ledger` knows which bytes each file must have. It has the checkers of safety.
//! - `settle` has the checkers for the time after the last fault.
//! - `broken` shows that each checker can fail.
//!
//! `FIRST_SEED=m SEEDS=n cargo test --test sim w1_growing_files -- --nocapture` runs the seeds from m to n. With
//! `TELL=1` it prints every event and call.

mod broken;
mod engines;
mod events;
mod ledger;
mod logs;
mod plan;
mod readers;
mod run;
mod settle;
