//! Control plane: agrees on members, leases and placement in the cluster group, and lets every group follow.
//!
//! Its context is `Control`, on the first core. Only `membership::reconcile` and the reports of a move's progress run
//! beside each shard. From the bottom up:
//!
//! 1. `cluster_rpc` and `question` carry proposals and questions between the members. `level` raises the level, and
//!    `clocks` asks the voters for their time.
//! 2. `duties` judges the members' health, and grants the leases.
//! 3. `placing` moves the copies and the leaders of the shards.
//! 4. `membership` founds the cluster and changes its members. `recovery` continues a shard without a majority.
//! 5. `serve` answers the questions of other members, and `cluster_group` starts everything.

mod clocks;
pub(super) mod cluster_group;
pub(super) mod cluster_rpc;
pub(crate) mod duties;
pub(crate) mod keys;
pub(crate) mod level;
pub(crate) mod membership;
pub(crate) mod placing;
pub(crate) mod question;
pub(crate) mod recovery;
mod serve;
