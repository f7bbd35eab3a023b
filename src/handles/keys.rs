//! Calls about the access keys of the cluster, for the program's endpoint for S3.

use super::engine::Engine;
use crate::base::ids::{LogIndex, Nanos};
use crate::node::control::keys::{change_key, changed_keys, current_keys, has_plain_links};
use crate::node::state::request::{ask_control, read_control};
use crate::shard::types::duties::DutyError;
use crate::shard::types::reply::Reply;
use crate::state::cluster::{AccessKeys, KeyChange};

/// Access keys as one node knows them.
#[derive(Clone, Copy, Debug)]
pub struct ClusterKeys<'a>(pub &'a Engine);

impl ClusterKeys<'_> {
    /// Returns the keys, with every change that was committed before the call. That needs the cluster's leader.
    pub fn current(self, within: Nanos) -> Reply<AccessKeys, DutyError> {
        ask_control(self.0.first_core(), async move |control| Box::pin(current_keys(control, within)).await)
    }

    /// Returns the keys once they have changed after an index. A node that starts goes through earlier states, so the
    /// first index has to come from [`current`](Self::current).
    pub fn changed(self, after: LogIndex) -> Reply<AccessKeys> {
        ask_control(self.0.first_core(), async move |control| Ok(changed_keys(control, after).await))
    }

    /// Adds or removes a key.
    pub fn change(self, change: KeyChange, within: Nanos) -> Reply<(), DutyError> {
        ask_control(self.0.first_core(), async move |control| {
            Box::pin(change_key(control, change, within)).await
        })
    }

    /// Returns whether this node's links to the other members may be plain and lead beyond loopback.
    pub fn has_plain_links(self) -> Reply<bool> {
        read_control(self.0.first_core(), |control| has_plain_links(control, None))
    }

    /// Sets whether this node adds a member that it reaches by such a link, while the cluster has keys.
    pub fn allow_plain_links(self, is_allowed: bool) {
        self.0.facts().allow_plain_keys(is_allowed);
    }
}
