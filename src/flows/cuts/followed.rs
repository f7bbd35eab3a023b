//! Directories that follow the cuts without a section of their own.

use crate::handles::shard::Shard;
use crate::state::cluster::OfferedDirectory;

/// Tells the cluster whether a directory without a section has files of its own, if a leader has asked for that.
/// Returns whether it has called `has_files`.
pub fn tell_followed(shard: &Shard, has_files: impl FnOnce() -> bool) -> bool {
    let is_asked = shard.duties.is_followed_asked(shard.id());
    if is_asked {
        let directory = if has_files() { OfferedDirectory::HasFiles } else { OfferedDirectory::Empty };
        shard.duties.note_followed(shard.id(), directory);
    }
    is_asked
}
