//! Opens a log, or inspects one that no node is running.

use std::rc::Rc;

use crate::base::broken::{self, Broken};
use crate::base::ids::{GroupId, NodeId};
use crate::base::limits::LOG_FILE_BYTES;
use crate::raft::own_log::OwnLog;
use crate::raft::types::LogPosition;
use crate::uring::{Core, Dir, Priority, WriteScheduler};

use super::error::LogOpenError;
use super::files;
use super::recovery;
use super::replay::Replay;
use super::store::Log;
use super::writer;

/// Summary of a log on disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LogSummary {
    /// Position of the last entry that is in a snapshot and purged.
    pub purged: LogPosition,
    /// Position of the last entry that is known to be committed.
    pub committed: LogPosition,
    /// Position of the last entry.
    pub last: LogPosition,
    /// Node that led the latest term of which the log knows the leader, if it knows none later.
    pub led_by: Option<NodeId>,
    /// Number of files; 0 if this node never had the group.
    pub files: usize,
}

/// Reads a log that no node is running, and changes nothing.
///
/// # Errors
/// Returns the error that opening the log would return.
pub async fn summary(dir: &Dir, group: GroupId) -> Result<LogSummary, LogOpenError> {
    let replay = recovery::read(dir, group).await?;
    Ok(LogSummary {
        purged: replay.index.purged(),
        committed: replay.committed,
        last: replay.index.last(),
        led_by: replay.vote.filter(|vote| vote.committed).map(|vote| vote.leader_id.voted_for.into()),
        files: replay.files.len(),
    })
}

/// Returns the number of the newest log file in `dir`; 0 if there is none.
pub(in crate::raft) async fn newest_file(dir: &Dir) -> Result<u64, LogOpenError> {
    let disk = |errno| LogOpenError::Disk { doing: "list", file: "its directory".to_owned(), errno };
    let names = dir.list().await.map_err(disk)?;
    Ok(names.iter().filter_map(|name| files::number(&name.bytes)).max().unwrap_or(0))
}

/// Removes a log that no node is running, newest file first: after a crash, the remaining files form an older state of
/// the log.
pub(in crate::raft) async fn discard(dir: &Dir) -> Result<(), LogOpenError> {
    let disk = |file: &str, errno| LogOpenError::Disk { doing: "discard", file: file.to_owned(), errno };
    let names = dir.list().await.map_err(|errno| disk("its directory", errno))?;
    let mut numbers: Vec<u64> = names.iter().filter_map(|name| files::number(&name.bytes)).collect();
    numbers.sort_unstable();
    for number in numbers.into_iter().rev() {
        let name = files::name(number);
        dir.unlink(&name).await.map_err(|errno| disk(&name, errno))?;
        dir.sync().await.map_err(|errno| disk(&name, errno))?;
    }
    Ok(())
}

/// Log that was read and is not open yet.
pub(in crate::raft) struct StoredLog(Replay);

impl StoredLog {
    /// Reads the log in `dir`, and changes nothing.
    pub(in crate::raft) async fn read(dir: &Dir, group: GroupId) -> Result<Self, LogOpenError> {
        recovery::read(dir, group).await.map(Self)
    }
}

impl Log {
    /// Opens the log in `dir` for a caller that is no member of the group, or creates one there.
    ///
    /// # Errors
    /// `LogOpenError`. If the log is damaged, the disk is left unchanged.
    pub(in crate::raft) async fn open(
        dir: Dir,
        group: GroupId,
        file_bytes: u64,
    ) -> Result<Self, LogOpenError> {
        Self::open_stored(StoredLog::read(&dir, group).await?, dir, group, OwnLog::NOBODY, None, file_bytes)
            .await
    }

    /// Opens the log in `dir` for reading, and changes nothing. This log has no writer, and is dropped without `close`.
    pub(in crate::raft) async fn read_only(dir: Dir, group: GroupId) -> Result<Self, LogOpenError> {
        let replay = recovery::read(&dir, group).await?;
        Ok(Self::new(group, OwnLog::NOBODY, dir, None, LOG_FILE_BYTES, replay, None))
    }

    /// Opens a log that was read from `dir`. Its writes pass the device's scheduler, if there is one.
    pub(in crate::raft) async fn open_stored(
        StoredLog(mut replay): StoredLog,
        dir: Dir,
        group: GroupId,
        own: OwnLog,
        scheduler: Option<WriteScheduler>,
        file_bytes: u64,
    ) -> Result<Self, LogOpenError> {
        if broken::is(Broken::VoteForgotten) {
            replay.vote = None;
        }
        let active = recovery::repair(&dir, &replay, file_bytes).await?;
        let next_batch = replay.next_batch;
        let next_file = replay.files.last().map_or(1, |last| last.number + 1);
        let log = Self::new(group, own, dir, scheduler, file_bytes, replay, active.as_ref());
        let run = writer::run(Rc::clone(&log.0), active, next_batch, next_file);
        drop(Core::current().spawn(Priority::Urgent, run));
        Ok(log)
    }
}
