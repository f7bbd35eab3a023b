//! Registers a checkpoint of a storage engine's active files. Only one checkpoint is under way at a time, and all of
//! its changes are one batch.

use std::sync::Arc;

use super::digest::FileSource;
use super::pending::Pending;
use super::state::Commits;
use crate::base::stats::CheckpointStats;
use crate::shard::replica::Prepared;
use crate::shard::types::change::{ChangeError, ChangeOptions, Committed};
use crate::shard::types::sync::SyncError;
use crate::store::records::{Change, Facts, NewSegment};
use crate::uring::Core;

/// Folder for the links and copies of a checkpoint. The shard begins no other checkpoint while this value exists.
#[derive(Debug)]
pub struct CheckpointPlace {
    /// Absolute path of the folder.
    pub folder: String,
    /// Counters of the shard's checkpoints.
    pub stats: Arc<CheckpointStats>,
    _hold: Arc<()>,
}

/// File that was linked or copied into a checkpoint.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Captured {
    /// Path of the segment.
    pub path: String,
    /// Name of the file in the checkpoint's folder.
    pub name: String,
    /// Metadata of the file, which does not change any more.
    pub facts: Facts,
}

impl Commits {
    /// Returns the place for a new checkpoint, or `None` while another one is under way.
    #[must_use]
    pub fn begin_checkpoint(&self) -> Option<CheckpointPlace> {
        let mut under_way = self.checkpoint.borrow_mut();
        if under_way.strong_count() > 0 {
            return None;
        }
        let hold = Arc::new(());
        *under_way = Arc::downgrade(&hold);
        let folder = self.replica.store.private_files.checkpoints_folder();
        let stats = Arc::clone(&self.checkpoints);
        Some(CheckpointPlace { folder, stats, _hold: hold })
    }

    /// Registers the captured files and deletes paths, all of it or nothing. A file whose path is registered already
    /// becomes an update. The deletion of a growing file's path is left out: its earlier segment is deleted already.
    ///
    /// # Errors
    /// As for any batch. The call also fails if no leader says what is committed.
    pub async fn checkpoint(
        &self,
        files: Vec<Captured>,
        mut deleted: Vec<String>,
        options: ChangeOptions,
    ) -> Result<Committed, ChangeError> {
        // A read barrier brings the manifest up to date first. An entry that this node has not applied yet may register
        // one of the paths.
        self.replica.committed_index(Core::current().now().plus(options.timeout)).await.map_err(|why| {
            match why {
                SyncError::Stopped => ChangeError::Stopped,
                SyncError::NoLeader { .. }
                | SyncError::Late(_)
                | SyncError::NotAMember { .. }
                | SyncError::Elsewhere(_)
                | SyncError::Busy => ChangeError::NoLeader { last: self.replica.group().live_leader() },
            }
        })?;
        let mut names = Vec::with_capacity(files.len());
        let mut asked = Vec::with_capacity(files.len() + deleted.len());
        {
            let state = self.replica.manifest();
            deleted.retain(|path| state.growing(path).is_none());
            for Captured { path, name, facts } in files {
                if state.growing(&path).is_some() {
                    let why = "a growing file has it; give the checkpoint's file another path".to_owned();
                    return Err(ChangeError::Path { path, why });
                }
                let update = state.by_path(&path).is_some();
                let new = NewSegment { facts: Some(facts), ..NewSegment::at(path) };
                asked.push(if update { Change::Update(new) } else { Change::Register(new) });
                names.push(name);
            }
        }
        let reason = || "checkpoint".to_owned();
        asked.extend(deleted.into_iter().map(|path| Change::Delete { path, reason: reason() }));
        let mut pending = Pending::begin(self, Prepared::default()).await;
        let add_all = async {
            for (at, change) in asked.iter().enumerate() {
                pending
                    .add(change, names.get(at).map_or(FileSource::File, |name| FileSource::Private(name)))
                    .await?;
            }
            Ok(())
        };
        let added = add_all.await;
        pending.finish(added, &asked, options).await?.map_err(ChangeError::refused)
    }

    /// Returns the counters of the shard's checkpoints.
    #[must_use]
    pub fn checkpoints(&self) -> &CheckpointStats {
        &self.checkpoints
    }
}
