//! Reads and changes the access keys of the cluster, and tells whether their secrets are safe between the nodes.

use std::net::SocketAddr;

use super::question::{RETRY, commit_current};
use crate::base::broken::{self, Broken};
use crate::base::config::TlsMode;
use crate::base::ids::{LogIndex, Nanos};
use crate::node::state::control::Control;
use crate::node::state::gate;
use crate::raft::{CommandFormat, GroupRole};
use crate::shard::types::duties::DutyError;
use crate::state::cluster::{AccessKeys, CommandV11, KeyChange, KeyCommand};
use crate::uring::{Core, sleep};

/// Returns the keys, with every change that was committed before the call.
pub(crate) async fn current_keys(control: &Control, within: Nanos) -> Result<AccessKeys, DutyError> {
    let group = &control.group;
    let until = Core::current().now().plus(within);
    let left = || until.since(Core::current().now());
    // A barrier fails at once during an election.
    while !broken::is(Broken::KeysUnconfirmed) && group.read_barrier(left()).await.is_err() {
        if left() <= RETRY || group.watermarks().role == GroupRole::Stopped {
            return Err(DutyError::NoLeader { last: group.leader() });
        }
        sleep(RETRY).await;
    }
    Ok(known_keys(control))
}

/// Returns the keys once this node has applied a change after an index.
pub(crate) async fn changed_keys(control: &Control, after: LogIndex) -> AccessKeys {
    control.group.changed().until(|| Some(known_keys(control)).filter(|keys| keys.changed > after)).await
}

pub(crate) async fn change_key(control: &Control, change: KeyChange, within: Nanos) -> Result<(), DutyError> {
    let until = Core::current().now().plus(within);
    gate::pass(&control.group, until).await?;
    let make = || {
        let command = KeyCommand { change: change.clone(), seen: known_keys(control).changed };
        (CommandFormat::V11, CommandV11::Keys(Box::new(command)).encode())
    };
    commit_current(&control.group, &make, until).await
}

/// Returns whether this node may send the cluster's log in plain beyond loopback, to a member or to a newcomer.
pub(crate) fn has_plain_links(control: &Control, newcomer: Option<SocketAddr>) -> bool {
    let requires_tls = control.transport.secrets().tls_mode() == Some(TlsMode::Require);
    let addresses = control.addresses.borrow();
    let mut all = addresses.values().chain(&newcomer);
    let has_peers = addresses.len() > 1 || newcomer.is_some();
    !requires_tls && has_peers && all.any(|address| !address.ip().to_canonical().is_loopback())
}

pub(super) fn known_keys(control: &Control) -> AccessKeys {
    control.group.machine().borrow().access_keys().clone()
}
