//! Recovery of one shard while the cluster runs (decision D37).
//!
//! 1. [`command`] asks every member for its log of the shard ([`survey`](mod@survey)), and commits the next generation.
//! 2. [`gate`] keeps a shard's group silent on this node unless its log is of the latest generation.
//! 3. [`switch`] brings the shard's files into that generation: the chosen node writes the new group, and every other
//!    node sets its log aside and keeps the files that only it has.
//! 4. [`files`] stores these facts in the data root.

pub(crate) mod command;
pub(super) mod survey;
