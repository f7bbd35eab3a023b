//! Brings back the files of the manifest that somebody has removed from this node's directory.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::state::Health;
use crate::base::ids::{Nanos, SegmentId};
use crate::shard::types::absence::MissingFiles;
use crate::store::segment::{DiskError, Named, healing};
use crate::uring::{Core, sleep};

/// Interval between two looks at the files that are being fetched.
const LOOK: Nanos = Nanos::from_millis(100);

impl Health {
    /// Gives paths of the manifest their files again, from the pins or from other nodes. No file is replaced.
    ///
    /// # Errors
    /// The directory cannot be opened or made.
    pub async fn restore_missing(
        self: &Rc<Self>,
        paths: Vec<String>,
        until: Nanos,
    ) -> Result<MissingFiles, DiskError> {
        let store = &self.replica.store;
        healing::reopen_directory(store, !paths.is_empty()).await?;
        let mut done = MissingFiles::default();
        let mut left = paths;
        let mut fetched = BTreeSet::new();
        while !left.is_empty() {
            let is_late = Core::current().now() >= until || self.replica.is_stopped();
            for path in std::mem::take(&mut left) {
                match self.restore_name(&path, &mut fetched).await {
                    Ok(true) => done.restored.push(path),
                    Ok(false) if is_late => {
                        done.failed.push((path, "the file is still on its way".to_owned()))
                    }
                    Ok(false) => left.push(path),
                    Err(why) => done.failed.push((path, why)),
                }
            }
            if !left.is_empty() {
                sleep(LOOK).await;
            }
        }
        let folders = done.restored.iter().map(|path| path.rsplit_once('/').map_or("", |(folder, _)| folder));
        for folder in folders.collect::<BTreeSet<_>>() {
            store.directory.sync_folder(folder).await?;
        }
        Ok(done)
    }

    /// Returns whether a path has its file now. `fetched` has the segments whose fetch the caller has begun.
    async fn restore_name(
        self: &Rc<Self>,
        path: &str,
        fetched: &mut BTreeSet<SegmentId>,
    ) -> Result<bool, String> {
        let store = &self.replica.store;
        let id = self.replica.manifest().by_path(path).map(|entry| entry.id);
        let id = id.ok_or("the manifest does not have the path")?;
        if let Some(why) = self.replication.absence(id) {
            return Err(why.to_string());
        }
        match store.lander.name_again(id).await.map_err(|error| error.to_string())? {
            Named::Restored | Named::Present => {
                store.custody.forget_removal(id);
                Ok(true)
            }
            Named::Taken => Err("another file has the path now".to_owned()),
            Named::NoFile => {
                if store.record(id).is_some() && fetched.insert(id) {
                    self.heal(id, 0).await;
                }
                Ok(false)
            }
        }
    }
}
