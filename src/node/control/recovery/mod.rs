//! Recovery of one shard while the cluster runs (decision D37).
//!
//! 1. `command` asks every member for its log of the shard (`survey`), and commits the next generation.
//! 2. `GenerationGuard` keeps a shard's group silent on a node unless its log is of the latest generation.
//! 3. `node::shards::switch` brings the shard's files into that generation: the chosen node writes the new group, and
//!    every other node sets its log aside and keeps the files that only it has.
//! 4. `root::shard_generation` stores these facts in the data root.

pub(crate) mod command;
pub(crate) mod survey;
