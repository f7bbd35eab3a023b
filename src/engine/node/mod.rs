//! One core of a running node. `open` opens its shards and runs it, and `core_node` has its state. `accept`
//! takes the streams of peers, `dispatch` answers requests from the handles, and `place` applies what the cluster has
//! agreed on. `status_report` describes the state, and `observe` logs changes and warns the operator.
//! `unopened` records a shard that cannot be opened, and `absent` answers the calls to a shard that is not open.

mod absent;
mod accept;
mod access;
pub(super) mod core_node;
pub(super) mod core_parts;
pub(super) mod dispatch;
pub(super) mod find;
pub(super) mod health;
pub(super) mod links;
pub(super) mod observe;
mod one_way;
pub(super) mod open;
pub(super) mod open_shards;
mod own_problems;
mod place;
pub(super) mod placement;
#[cfg(feature = "sim")]
pub(super) mod sim;
mod sleeping;
pub(super) mod status_report;
pub(super) mod test_hooks;
mod unopened;
