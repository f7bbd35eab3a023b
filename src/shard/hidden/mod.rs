//! Contents that reach a majority before their entry: the results of a compaction, and large puts in a cluster below
//! level 16, whose older members take no streams.
//!
//! `register` commits a content as a hidden segment, which the other nodes fetch and the entry of the put renames.
//! `sweep` deletes the hidden segments that no call will rename, also after the level has risen.

mod register;
mod state;
mod sweep;

pub(crate) use register::UPLOADS_MAX;
pub(crate) use state::{Hidden, HiddenPaths};
