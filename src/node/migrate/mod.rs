//! The lift of data from below the level of the last release (decision D21). Logs and snapshots stay as they are: Raft
//! settles their different ends, and the rules that made them apply them again.
//!
//! 1. `root`: the node promises this build's level before any other write. Older builds then refuse its root, and it
//!    refuses their connections.
//! 2. `cluster`: a majority commits that level. A new cluster gets its level in the same way.
//! 3. `state::gate`: calls wait for that entry. No other code of a running node asks for a level.
//!
//! Each step is one rename or one entry, so a crash leaves nothing half done. A shard has steps of its own.

pub(super) mod cluster;
pub(super) mod root;
