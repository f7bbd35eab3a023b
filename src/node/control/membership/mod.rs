//! Membership of the cluster, and how each Raft group follows it.
//!
//! 1. [`cluster_group`] runs group 0, which holds the agreed list of nodes. [`found`] founds the cluster.
//! 2. [`change_members`](self::change_members()) commits an operator's change of that list in group 0.
//! 3. [`reconcile`] runs on the leader of each group and changes the group's voters and learners, one step at a time,
//!    until they match the list.
//! 4. [`admission`] decides on each core which peers may connect.
//! 5. [`level_keeper`] and [`level`] raise the cluster's level once every member's build supports a higher one.
//! 6. [`moved`] finds members that answer at another address than the agreed one.
//! 7. [`cluster_rpc`] carries proposals, leadership transfers and the node directory between nodes.
//! 8. [`founding`] commits the random id of the cluster's founding.

pub(crate) mod change_members;
pub(crate) mod found;
pub(super) mod founding;
pub(crate) mod moved;
pub(crate) mod reconcile;
