//! Overview of the whole cluster with one verdict. `ringway cluster` and the status page both show it.
//!
//! 1. `gather` asks the engine for the members and the placement, and each member for its `figures`.
//! 2. `grid` derives the state of each copy of each shard, and `engines` that of each engine.
//! 3. `verdict` judges the cluster by fields, never by texts.
//! 4. `findings` merges the problems of all members into lines for people, and `causes` groups them by event.
//! 5. `events` keeps the latest changes that this node has seen.

mod causes;
mod engines;
mod events;
mod figures;
mod findings;
mod gather;
mod grid;
#[cfg(test)]
mod tests;
mod verdict;

pub use causes::Cause;
pub use engines::age;
pub(super) use figures::Figures;
pub use findings::{Finding, numbers};
pub(super) use gather::{Gatherer, PendingFigures};
pub use gather::{NodeRow, Overview};
pub use verdict::{Grade, Verdict, VerdictWord};
