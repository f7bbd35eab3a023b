//! Runs the work behind the commands of `ringway` that need no running node: `rejoin`, `adopt`, `seal`, `take`,
//! `recover` and `doctor`.
//!
//! Each function works on the calling thread, and returns when the work is done.

use std::fs;
use std::path::Path;
use std::sync::atomic::AtomicBool;

use crate::base::config::NodeConfig;
use crate::base::ids::{GroupId, Incarnation};
use crate::node::host::doctor::{CheckStatus, DoctorError, HostCheck, examine};
use crate::node::host::run_core::{core, drive};
use crate::node::offline::adopt::{AdoptError, Adopted, adopt_root};
use crate::node::offline::generation::recover::RecoverError;
use crate::node::offline::generation::recover::{Disks, RecoverRequest, Recovery, recover_root};
use crate::node::offline::rejoin::{RejoinError, Rejoining, set_aside};
use crate::node::offline::seal::{SealError, seal_root, take_seal};
use crate::node::offline::stopped_root::RootError;
use crate::shard::types::access::Access;

/// Sets groups of a stopped node aside: the named ones, or the damaged ones if none is named. After the next start, the
/// leader of each group admits the node's new log, and its peers send it the group again. A shard that a running node
/// cannot open is set aside too, and the node then opens it by itself.
///
/// # Errors
/// `RejoinError`. Nothing was set aside then, unless the disk refused an operation in between.
pub fn rejoin(config: NodeConfig, groups: Vec<GroupId>) -> Result<Rejoining, RejoinError> {
    offline(async move { set_aside(&config, &groups).await })
}

/// Makes a copied root the root of the node that `config` names. No node may run on the copy. The node is no member
/// before it is added. If it was a member, it comes back in its new incarnation.
///
/// The copied segments count as soon as they were read and digested again. So the peers send only what was committed
/// since the copy.
///
/// # Errors
/// `AdoptError`. The root is then still refused, as before.
pub fn adopt(config: NodeConfig) -> Result<Adopted, AdoptError> {
    offline(async move { adopt_root(&config).await })
}

/// Seals the root of a stopped node, so that it can be moved. No node starts on a sealed root. After [`take`], the copy
/// continues with the node's logs and votes. Returns the root's incarnation.
///
/// # Errors
/// `SealError`.
pub fn seal(config: NodeConfig) -> Result<Incarnation, SealError> {
    offline(async move { seal_root(&config).await })
}

/// Removes the seal of a copied root, so that the node starts on it. Returns the root's incarnation.
///
/// Only one copy may be started: two nodes with the same logs and votes would break the promises of Raft. With `undo`,
/// the call removes the seal of the original, if no copy was started.
///
/// # Errors
/// `SealError`.
pub fn take(config: NodeConfig, undo: bool) -> Result<Incarnation, SealError> {
    offline(async move { take_seal(&config, undo).await })
}

/// Recovers a cluster that has lost a majority, on the root of a stopped node that has the cluster's logs. The cluster
/// continues with this node alone. The other nodes join it with their segments when they start.
///
/// Unless the request is `confirmed`, the call only reports what it would do. The call uses `access` to ask the
/// members that still run.
///
/// # Errors
/// `RecoverError`. After an error of the disk, the node does not start on the root until the call is repeated.
pub fn recover_secured(request: RecoverRequest, access: Access) -> Result<Recovery, RecoverError> {
    offline(async move { recover_root(request, access.secrets(), Disks::Real).await })
}

/// Works on the data root of a stopped node, on a core made for this.
fn offline<T: 'static, E: From<RootError> + 'static>(
    work: impl Future<Output = Result<T, E>> + 'static,
) -> Result<T, E> {
    let core = core().map_err(RootError::ring)?;
    drive(&core, work, &AtomicBool::new(false)).expect("nothing stops the work before its end")
}

/// Checks what this host can do for a node: its kernel, limits, processor and network, and the file system of `dir`.
/// The call writes a file of 64 MiB in `dir` and removes it again. It takes well under a second unless the disk is
/// slow.
///
/// # Errors
/// No file can be created in `dir`. A missing ring is no error, but a failed check.
pub fn doctor(dir: &Path) -> Result<Vec<HostCheck>, DoctorError> {
    let core = match core() {
        Ok(core) => core,
        Err(error) => return Ok(vec![HostCheck::new("io_uring", CheckStatus::Bad, error.to_string())]),
    };
    let failed = |error: std::io::Error| DoctorError { dir: dir.to_owned(), errno: error.into() };
    let dir = fs::canonicalize(dir).map_err(failed)?;
    let never = AtomicBool::new(false);
    drive(&core, examine(dir), &never).expect("nobody says stop, so it was driven to its end")
}
