//! Looks at single files: their identities, their absence, and reads past the page cache.

use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::uring::{Dir, Errno, File, FileKind, OpenOptions, Stat};

use super::identity::Identity;

/// Opens a file so that reads bypass the page cache, whatever its size and the store's options. The cache may have
/// content that the disk has lost. Returns `None` if the file system does not allow that, or if the name is gone.
pub(in crate::store::segment) async fn open_past_cache(
    folder: &Dir,
    name: &str,
) -> Result<Option<(File, bool)>, Errno> {
    match folder.open(name, OpenOptions { direct: true, ..OpenOptions::default() }).await {
        Ok(file) => Ok(Some((file, true))),
        Err(Errno::INVALID | Errno::NOT_FOUND | Errno::NOT_SUPPORTED) => Ok(None),
        Err(errno) => Err(errno),
    }
}

/// Returns the identity of the regular file of this name; `None` for anything else.
pub(in crate::store::segment) async fn look_at(
    folder: &Dir,
    name: &str,
    path: &str,
) -> Result<Option<Identity>, DiskError> {
    match folder.stat_name(name).await {
        Ok(stat) => Ok(regular(stat)),
        Err(errno) => absent(errno, Doing::Stat, path),
    }
}

pub(in crate::store::segment) fn regular(stat: Stat) -> Option<Identity> {
    (stat.kind == FileKind::Regular).then(|| stat.into())
}

/// Returns `None` for errors which mean that a file is absent. Such a file does not exist, cannot exist, or is reached
/// over a link or through a file. All other errors are returned.
pub(in crate::store::segment) fn absent<T>(
    errno: Errno,
    doing: Doing,
    path: &str,
) -> Result<Option<T>, DiskError> {
    match errno {
        Errno::NOT_FOUND | Errno::NOT_A_DIRECTORY | Errno::LOOP | Errno::CROSSES | Errno::NAME_TOO_LONG => {
            Ok(None)
        }
        errno => Err(failed(doing, path)(errno)),
    }
}

/// Returns the identity of an open file.
pub(in crate::store::segment) async fn identity_of(file: &File, path: &str) -> Result<Identity, DiskError> {
    Ok(file.stat().await.map_err(failed(Doing::Stat, path))?.into())
}

/// Returns the identity of a file that was opened just now, without a second look at it.
pub(in crate::store::segment) async fn identity_at_open(
    file: &File,
    path: &str,
) -> Result<Identity, DiskError> {
    Ok(file.stat_at_open().await.map_err(failed(Doing::Stat, path))?.into())
}
