//! Uploads in parts. A record and its parts are objects, so they are replicated, moved and repaired as any others.
//!
//! - `table` follows the manifest, and knows which uploads are open and which have left objects behind. It is pure.
//! - `ages` tells which uploads have had no use for seven days, without a wall clock.
//! - `state` answers look-ups, and `sweep` lets the leader delete what has ended.

mod ages;
mod state;
mod sweep;
mod table;

pub use state::Uploads;
