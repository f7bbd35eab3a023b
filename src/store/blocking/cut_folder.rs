//! Recognises a directory with cuts from outside of its node.

use std::fs;
use std::path::Path;

use crate::store::segment::CUTS_FOLDER;

/// Returns whether a directory follows cuts or gives them, judging by its hidden folder. That is closed to other users.
pub(crate) fn holds_cuts(directory: &Path) -> bool {
    let folder = directory.join(CUTS_FOLDER);
    // A head is away for a moment with each cut, and a record stays.
    let is_record = |entry: fs::DirEntry| entry.file_name().as_encoded_bytes().starts_with(b"record-");
    fs::read_dir(&folder).map_or_else(|_| folder.is_dir(), |entries| entries.flatten().any(is_record))
}
