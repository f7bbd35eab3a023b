//! Makes the names of the new folders of many landings durable together.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::stream::{self, StreamExt};

use crate::store::segment::disk_error::DiskError;
use crate::uring::Core;

use super::folders::open_folders_max;
use super::state::Directory;

impl Directory {
    /// Makes the names of folders durable, and returns those for which that fails. Each folder above them is synced
    /// once. With spare descriptors, all of these share one flush.
    pub(in crate::store::segment) async fn sync_folder_names<'a>(
        &self,
        folders: &'a BTreeSet<String>,
    ) -> Vec<(&'a str, DiskError)> {
        if folders.is_empty() {
            return Vec::new();
        }
        let chains = Vec::from_iter(folders.iter().map(|folder| Vec::from_iter(self.unsynced_above(folder))));
        let due = BTreeSet::from_iter(chains.iter().flatten().copied());
        let most = open_folders_max();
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
}
