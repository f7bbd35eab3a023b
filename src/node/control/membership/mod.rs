//! Membership of the cluster, and how each Raft group follows it.
//!
//! 1. `found` founds the cluster, and commits the random id of that founding.
//! 2. `change_members` commits an operator's change of the list of nodes in the cluster group.
//! 3. `reconcile` runs on the leader of each group and changes the group's voters and learners, one step at a time,
//!    until they match the list.
//! 4. `moved` finds members that answer at another address than the agreed one.

pub(crate) mod change_members;
pub(crate) mod found;
pub(crate) mod moved;
pub(crate) mod reconcile;
