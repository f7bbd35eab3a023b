//! Finds the files whose names somebody has removed and that need them again, also after the removal of the directory.

use crate::base::ids::SegmentId;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::landing::unstaged::Named;
use crate::uring::{Dir, Errno};

use super::state::Healing;

impl Healing {
    /// Gives the removed files their names that are no longer in custody, and that the manifest still lists.
    pub(crate) async fn review_removed(
        &self,
        is_listed: impl Fn(SegmentId) -> bool,
    ) -> Result<(), DiskError> {
        let ids = self.custody.unnamed();
        let removed = self.custody.detect_removals(ids.clone()).await?;
        for id in ids {
            if removed.contains(&id) {
                self.custody.note_still_free(id);
                continue;
            }
            if is_listed(id) {
                // The landing of the pin has yet to write its record.
                let Some(record) = self.inventory.record(id) else { continue };
                if self.lander.name_again(id).await? == Named::Restored {
                    self.custody.note_returned(&record);
                    self.directory.sync_folder(record.path.folder()).await?;
                }
            }
            self.custody.end_review(id);
        }
        Ok(())
    }

    /// Opens the segments' directory again if another one on the same file system has its path now. With `creates`, a
    /// directory that is gone is made again.
    ///
    /// # Errors
    /// A disk operation fails, or the path is on another file system now.
    pub async fn reopen_directory(&self, creates: bool) -> Result<(), DiskError> {
        let root = &self.disk.options.segments_root;
        let before = self.directory.segments().stat().await.map_err(failed(Doing::Stat, root))?;
        let on_same_device = async |dir: Dir| match dir.stat().await? {
            stat if stat.device == before.device => Ok((dir, stat.inode)),
            _ => Err(Errno::CROSSES),
        };
        let opened = match (Dir::open_root(root).await, root.trim_end_matches('/').rsplit_once('/')) {
            (Err(Errno::NOT_FOUND), Some((above, name))) if creates => {
                let make = async {
                    let (above, _) = on_same_device(Dir::open_root(&format!("{above}/")).await?).await?;
                    let made = above.make_dir(name).await?;
                    match self.permissions.gives_files_away() {
                        true => made.set_attributes(self.permissions.owner(), before.mode & 0o7777).await?,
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
            self.custody.end_custody().await?;
            self.directory.replace_segments(now);
        }
        Ok(())
    }
}
