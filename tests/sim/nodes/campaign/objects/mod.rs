//! Objects in the campaign. Clients on all nodes change and read a few names of each shard.
//!
//! - `writes` and `reads` are the clients.
//! - `model` says what a batch does, and `history` gives each call its place among the entries of the log.
//! - `bytes` checks that a majority has the content of each name. `settle` checks progress, and the end of a run.
//! - `busy` ends some runs with bit rot, full disks and a large deletion.

mod busy;
mod bytes;
mod history;
mod model;
mod reads;
mod settle;
pub mod writes;
