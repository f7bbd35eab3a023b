//! Notices that this node has lost copies of listed files while it kept its incarnation.
//!
//! A voter without a record of a file says that it has promised and acknowledged nothing. That is false after its
//! folder was lost. So the folder has an id, which the data root has too. While the two differ, the node takes no step
//! for a file without a record. It then gives each such file a record that says that the copy is partial.
//!
//! The loss of a single record shows by its marker, an empty file beside it.

use std::cell::Cell;

use super::state::{Folder, Tails, disk};
use super::tail::Tail;
use crate::base::broken::{self, Broken};
use crate::base::ids::Nanos;
use crate::base::log_target;
use crate::base::problems::{Problem, ProblemKind};
use crate::shard::types::tail::TailError;
use crate::state::growing_rules::Ballot;
use crate::store::records::{open_existing, read_start, replace};
use crate::uring::{Core, Dir, Errno, File, OpenOptions};

/// Name of the id, in the folder of the copies and in the shard's folder of the data root.
const NAME: &str = "tails-id";
/// Ending of the marker's name.
pub(super) const MARKER: &str = ".engine";
/// Longest time for the leader's word on the end of the log.
const BARRIER: Nanos = Nanos::from_secs(2);

/// Sets the state back if the ids were not written after all.
struct Naming<'a>(&'a Tails);

impl Drop for Naming<'_> {
    fn drop(&mut self) {
        let state: &Cell<Folder> = &self.0.folder_state;
        if state.get() == Folder::Naming {
            state.set(Folder::Unnamed);
        }
        self.0.replica.changed.notify();
    }
}

impl Tails {
    /// Compares the ids at a start.
    pub(super) async fn check_folder(&self, folder: Option<&Dir>) {
        let own = match folder {
            Some(folder) => read_id(folder).await,
            None => Ok(None),
        };
        match (read_id(&self.replica.journal).await, own) {
            // The root gets the id last, before the first step.
            (Ok(None), Ok(_)) if !self.replica.group().is_log_lost() => {}
            (Ok(Some(root)), Ok(Some(own))) if root == own => self.folder_state.set(Folder::Named),
            _ if broken::is(Broken::TailFolderTrusted) => {}
            // A start that cannot write this finds the same reason again.
            _ => _ = self.distrust_folder().await,
        }
    }

    /// Notes durably that records may be missing.
    pub(super) async fn distrust_folder(&self) -> Result<(), Errno> {
        self.folder_state.set(Folder::Lost);
        self.wake();
        write_id(&self.replica.journal, Core::current().random()).await
    }

    /// Sees to it that a later start notices the loss of the folder.
    pub(super) async fn name_folder(&self) -> Result<(), TailError> {
        let state = &self.folder_state;
        self.replica.changed.until(|| (state.get() != Folder::Naming).then_some(())).await;
        if state.get() == Folder::Unnamed {
            state.set(Folder::Naming);
            let _naming = Naming(self);
            self.write_ids().await?;
            if state.get() == Folder::Naming {
                state.set(Folder::Named);
            }
        }
        match state.get() == Folder::Named {
            true => Ok(()),
            false => Err(disk("this node has lost copies of growing files, and has yet to learn which")),
        }
    }

    /// Gives a record to each file whose record may be lost. Returns the problem if the disk refuses.
    pub(super) async fn recall_lost(&self) -> Option<Problem> {
        // The node had applied the opening of every file that it has forgotten.
        self.replica.group().read_barrier(BARRIER).await.ok()?;
        let message =
            format!("the loss of copies of growing files cannot be noted: {}", self.mark_lost().await.err()?);
        Some(Problem::new(ProblemKind::FileBlocked, message, "check the disk").in_shard(self.replica.id))
    }

    async fn mark_lost(&self) -> Result<(), TailError> {
        let files: Vec<_> = self.replica.manifest().all_growing().cloned().collect();
        for file in &files {
            let Some(tail) = self.copy_of(file).await? else { continue };
            let _turn = tail.turn().await;
            if tail.is_gone.get() || tail.state.borrow().has_record() {
                tail.mark().await.map_err(disk)?;
                continue;
            }
            {
                let mut state = tail.state.borrow_mut();
                // The node may have promised any epoch up to the last one.
                state.copy.promised = Ballot { epoch: file.epoch, node: file.writer };
                state.set_partial(true);
            }
            tail.flush().await.map_err(disk)?;
            tracing::info!(
                target: log_target::GROWING,
                shard = %self.replica.id, path = %tail.path,
                "this node may have lost its copy of a growing file"
            );
        }
        if self.folder.borrow().is_none() {
            self.replica.journal.remove(NAME).await.map_err(disk)?;
            self.folder_state.set(Folder::Unnamed);
            return Ok(());
        }
        self.write_ids().await?;
        self.folder_state.set(Folder::Named);
        Ok(())
    }

    async fn write_ids(&self) -> Result<(), TailError> {
        let id = Core::current().random();
        write_id(&self.tails_folder().await?, id).await.map_err(disk)?;
        write_id(&self.replica.journal, id).await.map_err(disk)
    }
}

impl Tail {
    /// Sees to it that the record of a listed file has its marker. The caller has the turn, and has flushed the record:
    /// after a crash, a marker alone would look like a loss.
    pub(super) async fn mark(&self) -> Result<(), Errno> {
        if self.state.borrow().is_marked || self.id().is_none() || self.is_gone.get() {
            return Ok(());
        }
        let options = OpenOptions { write: true, create: true, ..OpenOptions::default() };
        self.folder.open(&format!("{}{MARKER}", self.name), options).await?;
        self.folder.sync().await?;
        self.state.borrow_mut().is_marked = true;
        Ok(())
    }
}

async fn read_id(dir: &Dir) -> Result<Option<Vec<u8>>, Errno> {
    let Some(file) = open_existing(dir, NAME).await? else { return Ok(None) };
    Ok(Some(read_start(&file, 16).await?.filled().to_vec()))
}

async fn write_id(dir: &Dir, id: [u8; 16]) -> Result<(), Errno> {
    replace(dir, NAME, async |_: &File| Ok(id)).await
}
