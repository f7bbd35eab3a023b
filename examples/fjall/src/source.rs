//! Commits each cut of the database as one batch of changes to the shard's manifest. The batch registers the new cut
//! and deletes an old one, so every version of the manifest names complete databases only.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use ringway::admin::directory::{CommitError, DirectoryAdapter, SealRule};
use ringway::{ChangeOptions, Committed, Nanos, Shard, block_on};

use crate::cut::{copy_to_open, cut_closed, remove, take_cut};
use crate::load::{Load, Model, difference, read_all};

/// Any error, to be printed.
pub type Failure = Box<dyn Error + Send + Sync>;

/// Number of cuts that stay in the manifest. A replica that still fetches the last but one can finish it.
const KEPT: usize = 2;
/// Time for which a batch is retried while the cluster has no leader.
const PATIENCE: Duration = Duration::from_secs(30);
/// Pause between two attempts.
const RETRY: Duration = Duration::from_millis(100);

/// Database whose cuts are replicated.
pub struct Source {
    live: PathBuf,
    shard: Shard,
    adapter: DirectoryAdapter,
    cuts: usize,
}

/// Cut that the manifest names.
pub struct Named {
    /// Name of the cut's directory inside the shard's directory, on the source and on every replica.
    pub name: String,
    /// Keys and values that the database held.
    pub model: Model,
    /// Result of the batch.
    pub committed: Committed,
}

impl Source {
    /// Replicates the database at `live`, which has to be on the file system of the shard's directory.
    ///
    /// # Errors
    /// The node has stopped.
    pub fn new(live: &Path, shard: Shard) -> Result<Self, Failure> {
        // The adapter starts from the segments that an earlier run of this process has registered.
        // A cut is complete before the adapter scans it, and nothing writes to it afterwards. So all of its files are
        // sealed.
        let adapter = block_on(DirectoryAdapter::of(&shard, SealRule::All))?;
        Ok(Self { live: live.to_owned(), shard, adapter, cuts: 0 })
    }

    /// Takes a cut while the writer is paused, and commits the cut after the writer has resumed.
    ///
    /// # Errors
    /// The cut cannot be taken or committed.
    pub fn cut(&mut self, load: &Load, options: ChangeOptions) -> Result<Named, Failure> {
        let name = directory(self.cuts);
        let to = self.shard.directory().join(&name);
        let taken =
            |model: &mut Model| take_cut(load.db(), load.keyspaces(), &self.live, &to).map(|_| model.clone());
        let model = load.paused(taken)?;
        if let Some(old) = self.cuts.checked_sub(KEPT) {
            remove(&self.shard.directory().join(directory(old)))?;
        }
        self.cuts += 1;
        Ok(Named { name, model, committed: self.commit(options)? })
    }

    /// Commits a cut of the closed database, in place of all earlier cuts.
    ///
    /// # Errors
    /// The database cannot be copied or committed.
    pub fn closed(&mut self, model: Model, options: ChangeOptions) -> Result<Named, Failure> {
        let name = "closed".to_owned();
        for old in (0..self.cuts).rev().take(KEPT) {
            remove(&self.shard.directory().join(directory(old)))?;
        }
        cut_closed(&self.live, &self.shard.directory().join(&name))?;
        Ok(Named { name, model, committed: self.commit(options)? })
    }

    fn commit(&mut self, options: ChangeOptions) -> Result<Committed, Failure> {
        let until = Instant::now() + PATIENCE;
        loop {
            match block_on(self.adapter.commit(&self.shard, options)) {
                Ok(committed) => return Ok(committed.ok_or("the cut has no changes")?),
                // A retry is safe: if the batch was committed after all, the shard finds that its changes are already
                // made.
                Err(CommitError::Change(error)) if error.is_retryable() && Instant::now() < until => {
                    thread::sleep(RETRY);
                }
                // The database is open and has just flushed, so the files have gone by its own compaction.
                Err(CommitError::MassDeletion { .. }) => self.adapter.confirm_deletions(),
                Err(error) => return Err(error.into()),
            }
        }
    }
}

fn directory(number: usize) -> String {
    format!("cut-{number:04}")
}

/// Makes a change wait until its files have landed on `nodes` nodes, for at most `seconds`.
pub fn landed(nodes: u32, seconds: u64) -> ChangeOptions {
    let durability = ringway::Durability::Landed(nodes);
    ChangeOptions { durability, timeout: Nanos::from_secs(seconds) }
}

/// Opens a replica's copy of a cut and compares every key and value with the source's. Returns the number of keys.
///
/// fjall writes to a database that it opens, and the replica's files belong to Ringway. So this opens a copy of them.
///
/// The copy does not open, or its data differs.
pub fn compare(replica: &Path, cut: &Named, scratch: &Path) -> Result<usize, Failure> {
    remove(scratch)?;
    copy_to_open(&replica.join(&cut.name), scratch)?;
    let found = read_all(scratch)?;
    match difference(&cut.model, &found) {
        None => Ok(found.values().map(|rows| rows.len()).sum()),
        Some(what) => Err(format!("{}: {what}", replica.join(&cut.name).display()).into()),
    }
}
