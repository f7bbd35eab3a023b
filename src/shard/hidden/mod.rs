//! Results of a compaction, which reach a majority before their entry.
//!
//! `register` commits a result as a hidden segment, which the other nodes fetch. `sweep` deletes the hidden segments
//! that no call needs, and those that the puts of earlier versions have left.

mod register;
mod state;
mod sweep;

pub(crate) use state::{Hidden, HiddenPaths};
