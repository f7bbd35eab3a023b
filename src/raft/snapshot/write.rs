//! Writes a snapshot file in slices, and defines the steps that make it durable.

use std::cell::RefCell;
use std::rc::Rc;

use crate::base::ids::{GroupId, LogIndex};
use crate::base::limits::{SNAPSHOT_FILES_KEPT, SNAPSHOT_SYNC_BYTES};
use crate::raft::machine::Machine;
use crate::uring::{Buffer, Dir, Errno, File, OpenOptions, WriteScheduler};

use super::error::SnapshotFault;
use super::format::{SnapshotHead, end_record, head_record, part_record};
use super::load::number;

/// Name of a file that is being written.
pub(super) const NEW: &str = "snapshot.new";

const _: () = assert!(SNAPSHOT_FILES_KEPT == 1, "an erasure leaves no older snapshot");

/// Returns a file's final name, which contains the index of the last entry in the snapshot.
pub(super) fn name(head: &SnapshotHead) -> String {
    name_at(head.point.index)
}

fn name_at(index: LogIndex) -> String {
    format!("snapshot-{:016x}.ring", index.0)
}

/// Complete snapshot. The open file remains readable after its name was removed.
#[derive(Clone, Debug)]
pub struct SnapshotFile {
    pub(in crate::raft) head: SnapshotHead,
    pub(in crate::raft) file: File,
    pub(in crate::raft) bytes: u64,
    /// Temporary name of a file that came from a peer. The file gets its final name when it is installed.
    pub(in crate::raft) unsettled: Option<Rc<str>>,
}

/// Steps that create a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SnapshotStep {
    /// Removes the remains of an earlier attempt.
    Discard,
    /// Creates the file under a name that opening the group removes.
    Make,
    /// Writes the head, the parts and the end.
    Write,
    /// Makes the content durable.
    Sync,
    /// Gives the file its final name.
    Rename,
    /// Makes the name durable.
    SyncDirectory,
    /// Removes older snapshots.
    Prune,
}

/// Order of the steps.
pub const WRITE: [SnapshotStep; 7] = [
    SnapshotStep::Discard,
    SnapshotStep::Make,
    SnapshotStep::Write,
    SnapshotStep::Sync,
    SnapshotStep::Rename,
    SnapshotStep::SyncDirectory,
    SnapshotStep::Prune,
];

/// Steps that give a complete file with a temporary name its final one.
const SETTLE: [SnapshotStep; 4] =
    [SnapshotStep::Sync, SnapshotStep::Rename, SnapshotStep::SyncDirectory, SnapshotStep::Prune];

impl SnapshotStep {
    fn doing(self) -> &'static str {
        match self {
            Self::Discard => "discard",
            Self::Make => "make",
            Self::Write => "write",
            Self::Sync => "flush",
            Self::Rename => "name",
            Self::SyncDirectory => "flush the name of",
            Self::Prune => "remove what is older than",
        }
    }
}

fn disk(step: SnapshotStep, file: &str) -> impl FnOnce(Errno) -> SnapshotFault {
    let file = file.to_owned();
    move |errno| SnapshotFault::Disk { doing: step.doing(), file, errno }
}

/// Writes the snapshot of a frozen view, while the state may change. A failed attempt leaves no file: on a full disk
/// the file would occupy space until the next attempt.
pub(in crate::raft) async fn write<M: Machine>(
    dir: &Dir,
    group: GroupId,
    scheduler: Option<&WriteScheduler>,
    head: SnapshotHead,
    machine: &Rc<RefCell<M>>,
    frozen: M::Frozen,
) -> Result<SnapshotFile, SnapshotFault> {
    let written = write_steps(dir, group, scheduler, head, machine, frozen).await;
    if written.is_err()
        && let Err(errno) = dir.remove(NEW).await
    {
        tracing::warn!(%group, %errno, "an incomplete snapshot could not be removed before the next one");
    }
    written
}

async fn write_steps<M: Machine>(
    dir: &Dir,
    group: GroupId,
    scheduler: Option<&WriteScheduler>,
    head: SnapshotHead,
    machine: &Rc<RefCell<M>>,
    mut frozen: M::Frozen,
) -> Result<SnapshotFile, SnapshotFault> {
    let name = name(&head);
    let mut out: Option<Slices<'_>> = None;
    for step in WRITE {
        match (step, &mut out) {
            (SnapshotStep::Discard, _) => dir.remove(NEW).await.map_err(disk(step, &name))?,
            (SnapshotStep::Make, _) => {
                let options =
                    OpenOptions { write: true, create: true, exclusive: true, ..OpenOptions::default() };
                let file = dir.open(NEW, options).await.map_err(disk(step, &name))?;
                // The next snapshot removes this file while it is open. Its last close then frees blocks and page
                // cache, and this core must not wait for that.
                file.close_aside();
                out = Some(Slices { file, bytes: 0, synced: 0, scheduler });
            }
            (SnapshotStep::Write, Some(out)) => {
                let failed = |errno| disk(step, &name)(errno);
                out.put(&head_record(group, &head)).await.map_err(failed)?;
                let mut parts = 0;
                loop {
                    let part =
                        machine.borrow().next_part(&mut frozen).map_err(|_| SnapshotFault::Replaced)?;
                    let Some(part) = part else { break };
                    out.put(&part_record(group, parts, &part)).await.map_err(failed)?;
                    parts += 1;
                }
                out.put(&end_record(group, parts)).await.map_err(failed)?;
            }
            (SnapshotStep::Write, None) => unreachable!("the recipe makes the file first"),
            (other, out) => {
                let Some(out) = out else { unreachable!("the recipe makes the file first") };
                settle_step(dir, &out.file, NEW, &name, other).await?;
            }
        }
    }
    let Some(out) = out else { unreachable!("the recipe has made it") };
    Ok(SnapshotFile { head, file: out.file, bytes: out.bytes, unsettled: None })
}

/// Gives a complete file that came from a peer its final name. The rename is repeated while `waits` returns true.
pub(in crate::raft) async fn settle(
    dir: &Dir,
    file: &SnapshotFile,
    waits: impl AsyncFn(&SnapshotFault) -> bool,
) -> Result<(), SnapshotFault> {
    let Some(from) = file.unsettled.as_deref() else { return Ok(()) };
    let name = name(&file.head);
    for step in SETTLE {
        while let Err(fault) = settle_step(dir, &file.file, from, &name, step).await {
            if step != SnapshotStep::Rename || !waits(&fault).await {
                return Err(fault);
            }
        }
    }
    Ok(())
}

async fn settle_step(
    dir: &Dir,
    file: &File,
    from: &str,
    name: &str,
    step: SnapshotStep,
) -> Result<(), SnapshotFault> {
    let done = match step {
        SnapshotStep::Sync => file.sync_data().await,
        SnapshotStep::Rename => dir.rename(from, dir, name).await,
        SnapshotStep::SyncDirectory => dir.sync().await,
        // The next snapshot removes what a shortage leaves.
        SnapshotStep::Prune => {
            prune(dir, name).await.or_else(|errno| if errno.is_shortage() { Ok(()) } else { Err(errno) })
        }
        SnapshotStep::Discard | SnapshotStep::Make | SnapshotStep::Write => {
            unreachable!("{step:?} comes before the name")
        }
    };
    done.map_err(disk(step, name))
}

/// Removes the snapshots before the one at this index durably. A crash or a shortage may have left them.
pub(in crate::raft) async fn remove_older(dir: &Dir, latest: LogIndex) -> Result<(), Errno> {
    prune(dir, &name_at(latest)).await?;
    dir.sync().await
}

/// Removes the snapshots before `latest`, except those within `SNAPSHOT_FILES_KEPT`.
async fn prune(dir: &Dir, latest: &str) -> Result<(), Errno> {
    let mut older: Vec<String> = Vec::new();
    for found in dir.list().await? {
        if !found.is_dir && number(&found.bytes).is_some() && found.bytes.as_slice() < latest.as_bytes() {
            older.extend(String::from_utf8(found.bytes).ok());
        }
    }
    let gone = older.len().saturating_sub(SNAPSHOT_FILES_KEPT - 1);
    for name in &older[..gone] {
        dir.remove(name).await?;
    }
    Ok(())
}

/// File that is written in slices.
struct Slices<'a> {
    file: File,
    bytes: u64,
    /// Number of bytes that are durable.
    synced: u64,
    scheduler: Option<&'a WriteScheduler>,
}

impl Slices<'_> {
    async fn put(&mut self, bytes: &[u8]) -> Result<(), Errno> {
        let permit = match self.scheduler {
            Some(scheduler) => Some(scheduler.bulk(bytes.len()).await),
            None => None,
        };
        let buffer = Buffer::from_bytes(bytes);
        let done = self.file.write_at(buffer, 0..bytes.len(), self.bytes).await.0;
        drop(permit);
        done?;
        self.bytes += bytes.len() as u64;
        // Flushed in steps: a flush of the whole file would delay the log's flushes for as long as the disk takes.
        if self.bytes - self.synced >= SNAPSHOT_SYNC_BYTES {
            self.file.sync_data().await?;
            self.synced = self.bytes;
        }
        Ok(())
    }
}
