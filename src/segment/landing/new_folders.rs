//! Creates the new folders of many landings together.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::stream::{self, StreamExt};

use crate::uring::{Dir, Errno};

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
