//! Moves the files that no record knows out of a folder in which only Ringway has names.

use crate::store::segment::disk::look::look_at;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::path::RelativePath;
use crate::uring::{Errno, yield_now};

use super::state::{Quarantine, Why};

/// Names that are compared with the records in one turn.
const NAMES_IN_A_TURN: usize = 1024;

impl Quarantine {
    /// Moves each file of a folder to the quarantine that has no record, and for whose path `is_listed` is false.
    pub(crate) async fn set_strays_aside(
        &self,
        folder: &str,
        is_listed: impl Fn(&str) -> bool,
    ) -> Result<(), DiskError> {
        let dir = match self.base.directory.segments().open_dir(folder).await {
            Err(Errno::NOT_FOUND) => return Ok(()),
            opened => opened.map_err(failed(Doing::Open, folder))?,
        };
        let is_stray =
            |path: &RelativePath| !is_listed(path.as_str()) && self.base.inventory.id_at(path).is_none();
        let mut has_moved = false;
        for names in dir.list().await.map_err(failed(Doing::List, folder))?.chunks(NAMES_IN_A_TURN) {
            let files =
                names.iter().filter(|name| !name.is_dir).filter_map(|name| str::from_utf8(&name.bytes).ok());
            for path in files.filter_map(|name| RelativePath::parse(&format!("{folder}/{name}")).ok()) {
                if !is_stray(&path) {
                    continue;
                }
                let _name = self.base.directory.lock_name(path.clone()).await;
                let found = look_at(&dir, path.name(), path.as_str()).await?;
                if let Some(found) =
                    found.filter(|found| is_stray(&path) && !self.base.inventory.is_landing(&path, found))
                {
                    self.set_aside(&dir, &path, &found, &Why::Unknown(found)).await?;
                    has_moved = true;
                }
            }
            yield_now().await;
        }
        if has_moved { self.base.directory.sync_folder(folder).await } else { Ok(()) }
    }
}
