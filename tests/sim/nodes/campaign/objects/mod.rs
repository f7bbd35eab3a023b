//! Objects in the campaign. Clients on all nodes change and read a few names of each shard.
//!
//! - `writes` and `reads` are the clients. `feeds` brings contents by streams and uploads, and `ambush` aims at puts.
//! - `restores` brings the objects of a backup back beside these clients.
//! - `entries` checks the floor, the times of objects, and that parts have their uploads.
//! - `model` says what a batch does, and `history` gives each call its place among the entries of the log.
//! - `bytes` checks that a majority has the content of each name. `settle` checks progress, and the end of a run.
//! - `busy` ends some runs with bit rot, full disks and a large deletion.

mod ambush;
mod busy;
mod bytes;
pub mod entries;
mod feeds;
mod history;
mod model;
mod reads;
pub mod restores;
mod settle;
pub mod writes;
