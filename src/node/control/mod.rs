//! Control plane: agrees on members, leases and placement in the cluster group, and lets every group follow.
//!
//! Its context is `Control`, on the first core. It reaches the cores through their mailboxes. From the bottom up:
//!
//! 1. `cluster_rpc` and `question` carry proposals and questions between the members. `level` raises the level.
//! 2. `duties` judges the members' health, and grants the leases.
//! 3. `placing` moves the copies and the leaders of the shards.
//! 4. `membership` founds the cluster and changes its members. `recovery` continues a shard without a majority.
//! 5. `serve` answers the questions of other members, and `cluster_group` starts everything.

pub(super) mod cluster_group;
pub(super) mod cluster_rpc;
pub(super) mod duties;
pub(super) mod level;
pub(crate) mod membership;
pub(super) mod placing;
mod question;
pub(crate) mod recovery;
pub(super) mod serve;
