//! Requests to the admin endpoint of a running node.
//!
//! `args` and `address` name the node, and `choice` picks one of a list. `endpoint` is the client, whose requests
//! `silence` ends if the node is frozen or the command's time limit has passed.

pub(super) mod address;
pub(super) mod args;
mod choice;
pub(super) mod each_shard;
pub(super) mod endpoint;
mod silence;
