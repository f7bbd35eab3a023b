//! State that the tasks of a node share, and the messages between its threads.
//!
//! - Every core has a `core_node`, made from `core_parts`, with its `open_shards`, the `admission` of peers and the
//!   latest `placement`. Other threads reach it by a `request`, and their reads wait in the `read_queues`.
//! - The first core also has `control`, the context of the control plane, with `level_keeper`, `duty_keeper`,
//!   `placing_board` and `facts`. Its calls pass the `gate`.
//! - All cores and the handles share the `duty_board`, which has a `section` for each shard that replicates cuts.

mod absent;
pub(super) mod admission;
pub(super) mod control;
pub(crate) mod core_node;
pub(crate) mod core_parts;
pub(crate) mod duty_board;
pub(super) mod duty_keeper;
pub(crate) mod facts;
pub(crate) mod founding;
pub(super) mod gate;
pub(super) mod generation;
pub(super) mod generation_guard;
pub(super) mod level_keeper;
pub(super) mod open_shards;
pub(super) mod placement;
pub(super) mod placing_board;
pub(crate) mod read_queues;
pub(crate) mod request;
pub(crate) mod section;
pub(crate) mod test_hooks;
pub(super) mod unopened;
