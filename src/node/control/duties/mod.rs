//! Duties of the nodes' engines, and the leases for work that only one node may do.
//!
//! 1. The cluster group holds the plans and the leases (`cluster::Duties`). `change` commits changes by an operator.
//! 2. `keeper` runs on every node. On the leader of the cluster group, `lead` judges the members' health and grants
//!    the leases. `hold` follows the leases of this node, notes them on the `DutyBoard`, and hands them over.
//! 3. Each shard's log enforces the leases (`shard::Shard::demand_fence`).
//! 4. `member_report` and `problems` ask the members, and `report` joins their answers. `vacancy` says why no node can
//!    use a lease.
//! 5. `send` takes the engine's requests to other nodes.
//! 6. Shards that replicate cuts choose their writers differently. `sections` is each node's side, and `offers` is the
//!    leader's.

pub(crate) mod change;
mod hold;
pub(super) mod keeper;
mod lead;
pub(crate) mod leave;
pub(super) mod member_report;
pub(super) mod offers;
pub(super) mod problems;
pub(crate) mod report;
mod sections;
pub(crate) mod send;
pub(crate) mod vacancy;

pub(crate) use hold::next_lease_look;
