//! Receives a snapshot from the leader. Pieces arrive in order, and each is written at its offset. The whole file is
//! checked when it is installed.
//!
//! Every incoming snapshot has a file of its own. The file that was checked is therefore the one that is renamed, even
//! if another snapshot begins meanwhile.

use std::rc::Rc;

use crate::base::ids::NodeId;
use crate::base::limits::SNAPSHOT_PIECE_BYTES_MAX;
use crate::raft::types::LogPosition;
use crate::uring::{Buffer, Dir, File, OpenOptions, WriteScheduler};

use super::error::SnapshotFault;

/// File name that earlier builds gave to their only incoming snapshot.
const EARLIER: &str = "snapshot.incoming";
const PREFIX: &str = "incoming-";

/// Returns the file name of an incoming snapshot. No number is used twice while the group is open.
fn name(number: u64) -> String {
    format!("{PREFIX}{number:016x}")
}

/// Returns whether a file was left by an incomplete transfer. Opening the group removes such files.
pub(super) fn is_left_over(name: &[u8]) -> bool {
    name == EARLIER.as_bytes() || name.starts_with(PREFIX.as_bytes())
}

/// Snapshot that is being received.
#[derive(Debug)]
pub struct Incoming {
    from: NodeId,
    point: LogPosition,
    bytes: u64,
    received: u64,
    file: File,
    name: Rc<str>,
}

impl Incoming {
    /// Begins to receive a snapshot of `bytes` bytes from a member. Its file name was not used since the group was
    /// opened.
    pub(in crate::raft) async fn begin(
        dir: &Dir,
        number: u64,
        from: NodeId,
        point: LogPosition,
        bytes: u64,
    ) -> Result<Self, SnapshotFault> {
        let name: Rc<str> = name(number).into();
        let options = OpenOptions { write: true, create: true, exclusive: true, ..OpenOptions::default() };
        let file = dir.open(&name, options).await;
        let file =
            file.map_err(|errno| SnapshotFault::Disk { doing: "make", file: (*name).into(), errno })?;
        file.close_aside();
        Ok(Self { from, point, bytes, received: 0, file, name })
    }

    /// Returns the member that sends the snapshot.
    pub(in crate::raft) fn from(&self) -> NodeId {
        self.from
    }

    /// Removes the part that was received so far.
    pub(in crate::raft) async fn give_up(self, dir: &Dir) {
        give_up(dir, &self.name).await;
    }

    /// Returns whether the snapshot has this sender, position and size.
    pub(in crate::raft) fn is_of(&self, from: NodeId, point: LogPosition, bytes: u64) -> bool {
        (self.from, self.point, self.bytes) == (from, point, bytes)
    }

    /// Returns the position of the snapshot.
    pub(in crate::raft) fn point(&self) -> LogPosition {
        self.point
    }

    /// Returns the offset of the next piece.
    pub(in crate::raft) fn received(&self) -> u64 {
        self.received
    }

    /// Writes the piece at `offset`.
    pub(in crate::raft) async fn piece(
        &mut self,
        scheduler: Option<&WriteScheduler>,
        offset: u64,
        piece: &[u8],
    ) -> Result<(), SnapshotFault> {
        let end = offset.checked_add(piece.len() as u64);
        let fits = piece.len() <= SNAPSHOT_PIECE_BYTES_MAX && end.is_some_and(|end| end <= self.bytes);
        if offset != self.received || !fits {
            return Err(SnapshotFault::Order { due: self.received, found: offset });
        }
        let permit = match scheduler {
            Some(scheduler) => Some(scheduler.bulk(piece.len()).await),
            None => None,
        };
        let done = self.file.write_at(Buffer::from_bytes(piece), 0..piece.len(), offset).await.0;
        drop(permit);
        done.map_err(|errno| SnapshotFault::Disk { doing: "write", file: (*self.name).into(), errno })?;
        self.received += piece.len() as u64;
        Ok(())
    }

    /// Checks that all bytes were received.
    pub(in crate::raft) fn check_whole(&self) -> Result<(), SnapshotFault> {
        if self.received != self.bytes {
            return Err(SnapshotFault::Order { due: self.bytes, found: self.received });
        }
        Ok(())
    }

    /// Returns the file and its temporary name.
    pub(in crate::raft) fn file(&self) -> (File, Rc<str>) {
        (self.file.clone(), Rc::clone(&self.name))
    }
}

/// Removes a received file that was not installed. If that fails, the next opening of the group removes the file.
pub(in crate::raft) async fn give_up(dir: &Dir, name: &str) {
    if let Err(errno) = dir.remove(name).await {
        tracing::warn!(file = name, %errno, "an incomplete snapshot could not be removed before the next start");
    }
}
