//! Finds the files whose names somebody has removed and that need them again, also after the removal of the directory.

use crate::base::ids::SegmentId;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::landing::unstaged::Named;
use crate::store::segment::store::Store;
use crate::uring::{Dir, Errno};

/// Gives the removed files their names that are no longer in custody, and that the manifest still lists.
pub(crate) async fn review_removed(
    store: &Store,
    is_listed: impl Fn(SegmentId) -> bool,
) -> Result<(), DiskError> {
    let ids = store.custody.unnamed();
    let removed = store.custody.detect_removals(ids.clone()).await?;
    for id in ids {
        if removed.contains(&id) {
            store.custody.note_still_free(id);
            continue;
        }
        if is_listed(id) {
            // The landing of the pin has yet to write its record.
            let Some(record) = store.inventory.record(id) else { continue };
            if store.lander.name_again(id).await? == Named::Restored {
                store.custody.note_returned(&record);
                store.directory.sync_folder(record.path.folder()).await?;
            }
        }
        store.custody.end_review(id);
    }
    Ok(())
}

/// Opens the segments' directory again if another one on the same file system has its path now. With `creates`, a
/// directory that is gone is made again.
///
/// # Errors
/// A disk operation fails, or the path is on another file system now.
pub async fn reopen_directory(store: &Store, creates: bool) -> Result<(), DiskError> {
    let root = &store.disk.options.segments_root;
    let before = store.directory.segments().stat().await.map_err(failed(Doing::Stat, root))?;
    let on_same_device = async |dir: Dir| match dir.stat().await? {
        stat if stat.device == before.device => Ok((dir, stat.inode)),
        _ => Err(Errno::CROSSES),
    };
    let opened = match (Dir::open_root(root).await, root.trim_end_matches('/').rsplit_once('/')) {
        (Err(Errno::NOT_FOUND), Some((above, name))) if creates => {
            let make = async {
                let (above, _) = on_same_device(Dir::open_root(&format!("{above}/")).await?).await?;
                let made = above.make_dir(name).await?;
                match store.permissions.gives_files_away() {
                    true => made.set_attributes(store.permissions.owner(), before.mode & 0o7777).await?,
                    false => made.set_mode(before.mode & 0o7777).await?,
                }
                above.sync().await.map(|()| made)
            };
            make.await
        }
        (opened, _) => opened,
    };
    let opened = opened.map_err(failed(Doing::Open, root))?;
    let (now, inode) = on_same_device(opened).await.map_err(failed(Doing::Open, root))?;
    if inode != before.inode {
        store.custody.end_custody().await?;
        store.directory.replace_segments(now);
    }
    Ok(())
}
