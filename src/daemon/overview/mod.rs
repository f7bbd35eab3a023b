//! Overview of the whole cluster with one verdict. `ringway cluster` and the status page both show it.
//!
//! 1. `gather` asks the engine for the members and the placement, and each member for its `figures`.
//! 2. `grid` derives the state of each copy of each shard.
//! 3. `verdict` judges the cluster, and `findings` merges the problems of all members into lines for people.
//! 4. `events` keeps the latest changes that this node has seen.

mod events;
mod figures;
mod findings;
mod gather;
mod grid;
mod verdict;

pub(super) use figures::Figures;
pub(crate) use findings::numbers;
pub(super) use gather::{Gatherer, PendingFigures};
pub(crate) use gather::{NodeRow, Overview};
pub(crate) use verdict::{Grade, RESTART_REMEDY, Verdict};
