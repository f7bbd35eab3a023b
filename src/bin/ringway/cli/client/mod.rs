//! Requests to the admin endpoint of a running node.
//!
//! `args` and `address` name the node, and `choice` picks one of a list. `endpoint` is the client. It takes the path,
//! the types and the right of each request from the table `daemon::routes`. `silence` ends a request if the node is
//! frozen or the command's time limit has passed. `bearer` gives each request its token. `time` counts an age
//! from the time of the nodes.

pub(super) mod address;
pub(super) mod args;
pub(super) mod bearer;
mod choice;
pub(super) mod each_shard;
pub(super) mod endpoint;
mod silence;
pub(super) mod time;
