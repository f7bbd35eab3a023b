//! Gives pinned files the names that somebody has removed, also after the removal of the whole directory.

use crate::ids::SegmentId;
use crate::uring::{Dir, Errno};

use crate::segment::disk_error::{DiskError, Doing, failed};
use crate::segment::inventory::record::Ownership;
use crate::segment::store::{Inner, Store};

/// Result of giving a segment its name again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Named {
    /// The name was free, and has the segment's file again.
    Restored,
    /// The name has the segment's file already.
    Present,
    /// The name has something else, which stays.
    Taken,
    /// This node has no file that could get the name. The segment has to be fetched.
    NoFile,
}

impl Store {
    /// Opens the segments' directory again if another one on the same file system has its path now. With `creates`, a
    /// directory that is gone is made again.
    ///
    /// # Errors
    /// A disk operation fails, or the path is on another file system now.
    pub async fn reopen_directory(&self, creates: bool) -> Result<(), DiskError> {
        let root = &self.0.options.segments_root;
        let before = self.0.segments().stat().await.map_err(failed(Doing::Stat, root))?;
        let on_same_device = async |dir: Dir| match dir.stat().await? {
            stat if stat.device == before.device => Ok((dir, stat.inode)),
            _ => Err(Errno::CROSSES),
        };
        let opened = match (Dir::open_root(root).await, root.trim_end_matches('/').rsplit_once('/')) {
            (Err(Errno::NOT_FOUND), Some((above, name))) if creates => {
                let make = async {
                    let (above, _) = on_same_device(Dir::open_root(&format!("{above}/")).await?).await?;
                    let made = above.make_dir(name).await?;
                    match self.gives_files_away() {
                        true => {
                            made.set_attributes(self.0.attributes.owner.get(), before.mode & 0o7777).await?
                        }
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
            *self.0.segments.borrow_mut() = now;
            self.0.durable_folders.borrow_mut().clear();
        }
        Ok(())
    }

    /// Gives the pinned file of a held segment its name, if that is free. The caller syncs the name with `sync_names`.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn name_again(&self, id: SegmentId) -> Result<Named, DiskError> {
        let Some(record) = self.record(id) else { return Ok(Named::NoFile) };
        let (path, _name) = (&record.path, self.0.names.lock(record.path.clone()).await);
        if self.record(id).as_ref() != Some(&record) {
            return Ok(Named::NoFile);
        }
        let folder = self.0.make_folder_like_root(path.folder()).await?;
        match folder.stat_name(path.name()).await {
            Ok(found) if record.identity == found.into() => return Ok(Named::Present),
            Ok(_) => return Ok(Named::Taken),
            Err(Errno::NOT_FOUND) if record.owner == Ownership::Engine => {}
            Err(Errno::NOT_FOUND) => return Ok(Named::NoFile),
            Err(errno) => return Err(failed(Doing::Stat, path)(errno)),
        }
        match self.0.folders.pins.link(&record.version().to_string(), &folder, path.name()).await {
            Ok(()) => Ok(Named::Restored),
            Err(Errno::EXISTS) => Ok(Named::Taken),
            Err(Errno::NOT_FOUND) => Ok(Named::NoFile),
            Err(errno) => Err(failed(Doing::Link, path)(errno)),
        }
    }

    /// Makes the names in a folder durable.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn sync_names(&self, folder: &str) -> Result<(), DiskError> {
        self.0.sync_folder(folder).await
    }
}

impl Inner {
    /// Opens a folder. Those that have to be made get the mode of the directory, so that its engine can use them.
    async fn make_folder_like_root(&self, folder: &str) -> Result<Dir, DiskError> {
        let make = async {
            let mut at = self.segments();
            for name in folder.split('/').filter(|name| !name.is_empty()) {
                at = match at.open_dir(name).await {
                    Err(Errno::NOT_FOUND) => {
                        self.forget_durable(folder);
                        let made = at.make_dir(name).await?;
                        made.set_mode(at.stat().await?.mode & 0o7777).await.map(|()| made)?
                    }
                    opened => opened?,
                };
            }
            Ok(at)
        };
        make.await.map_err(failed(Doing::Create, folder))
    }
}
