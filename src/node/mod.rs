//! Running node: everything that its cores do around the shards. The folders are layers, from the bottom up:
//!
//! 1. `state` has the state of a core, and the messages that reach it.
//! 2. `calls` has the longer work behind the calls of the handles.
//! 3. `control` is the control plane: members, leases and placement.
//! 4. `shards` opens, closes and deletes a core's shards as the control plane has decided.
//!
//! `open` starts a core with its tasks, and reads its mailbox. `accept` takes the streams of peers. `status_report`
//! describes the core, `observe` logs changes, and `generation` stops a node that a recovery has left behind.
//! `ready` founds or finds the cluster for an embedder.
//! `fitness` has the facts for load balancers, and `hung_disk` acts on a disk that does not answer.

mod accept;
pub(crate) mod access;
pub(crate) mod calls;
pub(crate) mod control;
pub(crate) mod fitness;
mod generation;
mod hung_disk;
pub(crate) mod leader;
mod links;
pub(crate) mod observe;
mod one_way;
pub(crate) mod open;
mod own_problems;
pub(crate) mod ready;
mod shards;
mod sleeping;
pub(crate) mod state;
pub(crate) mod status_gather;
pub(crate) mod status_report;
mod trash_keeper;
