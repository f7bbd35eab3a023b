//! Prepares drafts for a recovery, which may lose acknowledged entries and all other copies.

use std::collections::BTreeSet;
use std::rc::Rc;

use crate::base::broken::{self, Broken};
use crate::base::digest::{ChunkList, VerifiedChunks};
use crate::base::ids::Digest;
use crate::base::log_target;
use crate::store::segment::disk::copy::copy_start;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::uring::{Dir, File, OpenOptions};

use super::folder::{DRAFTS_FOLDER, Drafts, open_drafts};
use super::table::DraftName;

impl Drafts {
    /// Copies the drafts with these lengths and roots from the private folder of another node's root. The store of
    /// a stopped node uses no direct I/O.
    pub(crate) async fn import_drafts(
        self: &Rc<Self>,
        private: &Dir,
        wanted: &BTreeSet<(u64, Digest)>,
    ) -> Result<(), DiskError> {
        let Some(dir) = open_drafts(private).await? else { return Ok(()) };
        let lengths = BTreeSet::from_iter(wanted.iter().map(|(bytes, _)| *bytes));
        for name in names_in(&dir).await?.iter().map(DraftName::to_string) {
            let (file, chunks) = match self.hash_foreign(&dir, &name, &lengths).await {
                Ok(Some(found)) => found,
                Ok(None) => continue,
                // Most drafts are orphans. If an object needs this one, the recovery reports its file as missing.
                Err(error) => {
                    tracing::warn!(
                        target: log_target::SEGMENT,
                        %error,
                        "the recovery goes on without a draft of another root"
                    );
                    continue;
                }
            };
            if wanted.contains(&(chunks.len(), chunks.root())) && !self.has_draft(chunks.root()) {
                let draft = self.create_joined_draft(chunks.len()).await?;
                copy_start(&file, &draft.file()?, chunks.len()).await?;
                draft.finish(chunks).await?;
            }
        }
        Ok(())
    }

    /// Opens and hashes a draft of another root, if it has one of these lengths.
    async fn hash_foreign(
        &self,
        dir: &Dir,
        name: &str,
        lengths: &BTreeSet<u64>,
    ) -> Result<Option<(File, VerifiedChunks)>, DiskError> {
        let (file, stat) =
            dir.open_with_stat(name, OpenOptions::default()).await.map_err(failed(Doing::Open, name))?;
        if !lengths.contains(&stat.bytes) {
            return Ok(None);
        }
        let tree = self.base.digests.tree(&(file.clone(), false), name, stat.bytes).await?;
        let root = tree.root;
        Ok(ChunkList::from(tree).verify(root).ok().map(|chunks| (file, chunks)))
    }
}

/// Marks the drafts in a private folder that no store uses, before their log is replaced. The drafts still serve the
/// objects of the new log. A sweep moves the others to the quarantine.
pub(crate) async fn mark_drafts_recovered(private: &Dir) -> Result<(), DiskError> {
    let dir = open_drafts(private).await?.filter(|_| !broken::is(Broken::RecoveryDeletesDrafts));
    let Some(dir) = dir else { return Ok(()) };
    for name in names_in(&dir).await?.into_iter().filter(|name| !name.is_recovered) {
        dir.rename(&name.to_string(), &dir, &name.recovered().to_string())
            .await
            .map_err(failed(Doing::Rename, name))?;
    }
    dir.sync().await.map_err(failed(Doing::SyncFolder, DRAFTS_FOLDER))
}

async fn names_in(dir: &Dir) -> Result<Vec<DraftName>, DiskError> {
    let names = dir.list().await.map_err(failed(Doing::List, DRAFTS_FOLDER))?;
    Ok(names
        .iter()
        .filter(|found| !found.is_dir)
        .filter_map(|found| DraftName::parse(&found.bytes))
        .collect())
}
