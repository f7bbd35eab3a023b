//! Creates the new folders of many landings together, and makes their names durable.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::stream::{self, StreamExt};

use crate::uring::{Core, Dir, Errno};

use crate::segment::disk_error::DiskError;
use crate::segment::path::parent_folder;
use crate::segment::store::{Inner, open_folders_max};

impl Inner {
    /// Opens those of the folders that may be new. They are created level by level, each one once, and without a look:
    /// the ring needs a worker to find that a name is absent. A folder with an error is left to `open_or_make_folder`.
    pub(super) async fn make_together<'a>(&self, folders: &BTreeSet<&'a str>) -> BTreeMap<&'a str, Dir> {
        // The caller has locked its names in the folders, so no removal begins after this one has ended.
        drop(self.folder_removal.lock(()).await);
        let (mut levels, mut open) = (BTreeMap::<usize, BTreeSet<&str>>::new(), BTreeMap::new());
        for folder in folders.iter().copied().flat_map(|folder| self.not_durable(folder)) {
            levels.entry(folder.matches('/').count()).or_default().insert(folder);
        }
        for level in levels.into_values() {
            let made = stream::iter(level).map(async |folder| (folder, self.make_in_parent(folder).await));
            let mut made = made.buffer_unordered(open_folders_max());
            while let Some((folder, dir)) = made.next().await {
                open.extend(dir.ok().filter(|_| folders.contains(folder)).map(|dir| (folder, dir)));
            }
        }
        open
    }

    /// Makes the names of folders durable, and returns those for which that fails. Each folder above them is synced
    /// once. With spare descriptors, all of these share one flush.
    pub(super) async fn sync_folder_names<'a>(
        &self,
        folders: &'a BTreeSet<String>,
    ) -> Vec<(&'a str, DiskError)> {
        if folders.is_empty() {
            return Vec::new();
        }
        let chains = Vec::from_iter(folders.iter().map(|folder| Vec::from_iter(self.unsynced_above(folder))));
        let (due, most) = (BTreeSet::from_iter(chains.iter().flatten().copied()), open_folders_max());
        let spare =
            Vec::from_iter((most..due.len()).map_while(|_| Core::current().spare_descriptors().try_take()));
        let syncs = stream::iter(due).map(async |folder| (folder, self.sync_one(folder).await));
        let synced: BTreeMap<_, _> = syncs.buffer_unordered(most + spare.len()).collect().await;
        let mut unsynced = Vec::new();
        for (folder, chain) in folders.iter().zip(&chains) {
            match chain.iter().try_for_each(|above| synced[above].clone()) {
                Ok(()) => self.note_durable(folder),
                Err(error) => unsynced.push((folder.as_str(), error)),
            }
        }
        unsynced
    }

    async fn make_in_parent(&self, folder: &str) -> Result<Dir, Errno> {
        // The folders above a new one may have been removed and made again.
        self.forget_durable(folder);
        let above = match parent_folder(folder) {
            "" => self.segments(),
            parent => self.segments().open_dir(parent).await?,
        };
        self.make_one(&above, folder).await
    }
}
