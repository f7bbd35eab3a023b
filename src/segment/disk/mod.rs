//! Work on the disk that knows no segment: whole small files, the identity of a file, and flushes of folders.

pub(super) mod bytes;
pub(super) mod folder_sync;
pub(super) mod identity;
