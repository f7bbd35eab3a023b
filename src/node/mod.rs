//! One node: its data root, and everything that its cores do around the shards. The folders are layers, from the
//! bottom up. The first three need no running node.
//!
//! 1. `host` checks what the host can do.
//! 2. `root` has the names and the small files of the data root.
//! 3. `offline` works on the root of a stopped node.
//! 4. `state` has the state of a core, and the messages that reach it.
//! 5. `calls` has the longer work behind the calls of the handles.
//! 6. `control` is the control plane: members, leases and placement.
//! 7. `shards` opens, closes and deletes a core's shards as the control plane has decided.
//!
//! `open` starts a core with its tasks, and reads its mailbox. `accept` takes the streams of peers. `status_report`
//! describes the core, `observe` logs changes, and `generation` stops a node that a recovery has left behind.
//! `later_generation` asks for such a recovery at the start. `ready` founds or finds the cluster for an embedder.
//! `fitness` has the facts for load balancers, and `hung_disk` acts on a disk that does not answer. `migrate`
//! lifts old data, and `erasure` has the node's own part in erasing a bucket's past.

mod accept;
pub(crate) mod access;
pub(crate) mod calls;
pub(crate) mod control;
#[cfg(feature = "server")]
pub(crate) mod erasure;
pub(crate) mod fitness;
mod generation;
pub(crate) mod host;
mod hung_disk;
mod later_generation;
pub(crate) mod leader;
mod links;
mod migrate;
pub(crate) mod observe;
pub(crate) mod offline;
mod one_way;
pub(crate) mod open;
mod own_problems;
pub(crate) mod ready;
pub(crate) mod root;
mod shards;
mod sleeping;
pub(crate) mod state;
pub(crate) mod status_gather;
pub(crate) mod status_report;
mod trash_keeper;
