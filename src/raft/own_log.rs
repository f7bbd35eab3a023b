//! This node's log of one group, as a Raft server.
//!
//! A server in Raft is a log and not a node: a log that begins where another was lost must not pass for that one.
//! [`OwnLog`] keeps the mark of the log in the data root, and answers three questions with it:
//! - Does the log that made this node's promises exist? If not, the node is silent in this group until the group's
//!   leader has committed an entry without it, and admits the new log with that entry.
//! - Does a membership that names this node mean this log, or the one before it?
//! - Does the log have all that it acknowledged? If not, the node follows leaders, but it neither votes nor stands.

use std::cell::Cell;
use std::fmt;
use std::rc::Rc;

use crate::base::broken::{self, Broken};
use crate::base::ids::{GroupId, Incarnation, LogIndex, NodeId};
use crate::store::records::LogMark;
use crate::uring::{Core, Dir, Errno, Semaphore};

use super::group::OpenError;
use super::log::{LogOpenError, newest_file, summary};
use super::types::LogPosition;

/// Folder inside of a group's own one that keeps what is left of a lost log, for people.
const REMAINS: &str = "lost";

/// Number that a silent log draws, so that only an admission that was decided after it fell silent counts.
pub(super) type Challenge = [u8; 16];

/// This node's log of one group. Clones are the same.
#[derive(Clone)]
pub(super) struct OwnLog(Option<Rc<Inner>>);

struct Inner {
    group: GroupId,
    node: NodeId,
    /// Data root; none in tests that keep no mark.
    root: Option<Dir>,
    mark: Cell<LogMark>,
    /// Newest log file that the mark on the disk covers.
    covered: Cell<u64>,
    /// Newest log file that exists.
    newest: Cell<u64>,
    /// Newest log file that an earlier process has left.
    inherited: u64,
    challenge: Challenge,
    /// Whether the log has begun in this process.
    is_new: bool,
    writing: Semaphore,
}

impl OwnLog {
    /// Stand-in for a caller that reads logs and snapshots, and is no member.
    pub(super) const NOBODY: Self = Self(None);

    /// Compares the log in `dir` with its mark in the data root. What is left of a lost log is moved aside.
    pub(super) async fn open(
        root: Option<Dir>,
        dir: &Dir,
        group: GroupId,
        node: NodeId,
        incarnation: Incarnation,
    ) -> Result<Self, OpenError> {
        let newest = newest_file(dir).await.map_err(OpenError::Log)?;
        let known = match &root {
            Some(root) => LogMark::load(root, group).await.map_err(OpenError::Mark)?,
            None => None,
        };
        let known = known.filter(|mark| mark.incarnation == incarnation);
        let mut mark = known.unwrap_or(LogMark { incarnation, ..LogMark::default() });
        if known.is_none() && newest > 0 {
            // A build without marks has written the log, or a start that was killed before the first mark.
            let found = summary(dir, group).await.map_err(OpenError::Log)?;
            mark.earlier_until = if found.led_by == Some(node) { found.last.index } else { LogIndex(0) };
        }
        let is_lost = mark.is_lost || is_missing(newest, mark.newest_file);
        let own = Self(Some(Rc::new(Inner {
            group,
            node,
            root,
            mark: Cell::new(mark),
            covered: Cell::new(mark.newest_file),
            newest: Cell::new(newest),
            inherited: if is_lost { 0 } else { newest },
            challenge: if is_lost { Core::current().random() } else { Challenge::default() },
            is_new: is_lost || newest == 0,
            writing: Semaphore::new(1),
        })));
        if is_lost {
            match mark.is_lost {
                true => tracing::info!(%group, "the group's leader has to admit the new log of this node"),
                false => tracing::error!(
                    %group,
                    "the log that acknowledged entries is missing; the node waits to be admitted anew"
                ),
            }
            let file = || "what is left of it".to_owned();
            let disk = |errno| OpenError::Log(LogOpenError::Disk { doing: "set aside", file: file(), errno });
            own.lose().await.map_err(disk)?;
            move_remains(dir).await.map_err(disk)?;
        }
        Ok(own)
    }

    /// Whether a membership at entry `at` that names `node` in `incarnation` means this node's log before this one.
    pub(super) fn is_predecessor(&self, node: u64, incarnation: Incarnation, at: LogIndex) -> bool {
        let Some(inner) = self.0.as_ref().filter(|inner| inner.node.0 == node) else { return false };
        if broken::is(Broken::PredecessorTaken) {
            return false;
        }
        let mark = inner.mark.get();
        let is_other_life = incarnation != mark.incarnation && at > mark.earlier_until;
        mark.is_lost || at < mark.member_from || is_other_life
    }

    /// Whether the log is lost and the one that began in its place is not admitted yet.
    pub(super) fn is_lost(&self) -> bool {
        self.0.as_ref().is_some_and(|inner| inner.mark.get().is_lost)
    }

    /// Whether the log has begun in this process, so that it cannot have been set back.
    pub(super) fn is_new(&self) -> bool {
        self.0.as_ref().is_some_and(|inner| inner.is_new)
    }

    /// Whether a log that ends at `last` lacks entries that the node acknowledged.
    pub(super) fn owes(&self, last: LogPosition) -> bool {
        self.0.as_ref().is_some_and(|inner| {
            let (term, index) = inner.mark.get().owed;
            last < LogPosition { term, index }
        })
    }

    /// Returns the number that an admission has to repeat.
    pub(super) fn challenge(&self) -> Challenge {
        self.0.as_ref().map_or(Challenge::default(), |inner| inner.challenge)
    }

    /// Makes the mark cover all log files that exist. No peer may hear of a batch in them before.
    pub(super) async fn cover(&self) -> Result<(), Errno> {
        let Some(inner) = &self.0 else { return Ok(()) };
        if inner.covered.get() >= inner.newest.get() {
            return Ok(());
        }
        inner.writing.room().await;
        let _one_at_a_time = inner.writing.take();
        // The caller before this one may have done it.
        if inner.covered.get() >= inner.newest.get() {
            return Ok(());
        }
        inner.store(LogMark { newest_file: inner.newest.get(), ..inner.mark.get() }).await
    }

    /// Makes the mark cover the files of earlier processes. The writer covers each new file before it reports a batch,
    /// so heartbeats need not wait for those flushes.
    pub(super) async fn cover_inherited(&self) -> Result<(), Errno> {
        let is_due = self.0.as_ref().is_some_and(|inner| inner.covered.get() < inner.inherited);
        if is_due { self.cover().await } else { Ok(()) }
    }

    /// Notes that a new log file exists.
    pub(super) fn has_file(&self, number: u64) {
        if let Some(inner) = &self.0 {
            inner.newest.set(number);
        }
    }

    /// Notes that the log lacks entries up to `owed` that the node acknowledged.
    pub(super) async fn owe(&self, owed: LogPosition) -> Result<(), Errno> {
        let Some(inner) = &self.0 else { return Ok(()) };
        inner.change(|mark| mark.owed = mark.owed.max((owed.term, owed.index))).await
    }

    /// Lets the log that began after a loss take part in the group. The entry at `from` is the first whose members mean
    /// it; the node owes all up to there.
    pub(super) async fn admit(&self, from: LogPosition) -> Result<(), Errno> {
        let Some(inner) = &self.0 else { return Ok(()) };
        let began = |mark: &mut LogMark| {
            (mark.is_lost, mark.newest_file) = (false, inner.newest.get());
            (mark.member_from, mark.earlier_until) = (from.index, LogIndex(0));
            mark.owed = (from.term, from.index);
        };
        inner.change(began).await
    }

    async fn lose(&self) -> Result<(), Errno> {
        let Some(inner) = &self.0 else { return Ok(()) };
        inner.newest.set(0);
        inner.change(|mark| (mark.is_lost, mark.newest_file) = (true, 0)).await
    }
}

#[cfg(test)]
impl OwnLog {
    /// A log that nothing writes, whose memberships mean it from entry `from` on.
    pub(super) fn at_rest(node: NodeId, incarnation: Incarnation, from: LogIndex) -> Self {
        Self(Some(Rc::new(Inner {
            group: GroupId(1),
            node,
            root: None,
            mark: Cell::new(LogMark { incarnation, member_from: from, ..LogMark::default() }),
            covered: Cell::new(0),
            newest: Cell::new(0),
            inherited: 0,
            challenge: Challenge::default(),
            is_new: false,
            writing: Semaphore::new(1),
        })))
    }
}

impl Inner {
    /// Changes the mark, first on the disk, then here.
    async fn change(&self, change: impl Fn(&mut LogMark)) -> Result<(), Errno> {
        self.writing.room().await;
        let _one_at_a_time = self.writing.take();
        let mut mark = self.mark.get();
        change(&mut mark);
        self.store(mark).await
    }

    /// Replaces the mark. The caller holds `writing`.
    async fn store(&self, mark: LogMark) -> Result<(), Errno> {
        if let Some(root) = &self.root {
            mark.store(root, self.group).await?;
        }
        self.mark.set(mark);
        self.covered.set(mark.newest_file);
        Ok(())
    }
}

/// Whether log files are missing that existed when the mark was written.
fn is_missing(newest: u64, marked: u64) -> bool {
    match newest {
        0 => marked > 0 && !broken::is(Broken::LogLossForgotten),
        newest => newest < marked && !broken::is(Broken::NewestLossForgotten),
    }
}

/// Moves the files of a lost log out of the way. The remains of an earlier loss are removed.
async fn move_remains(dir: &Dir) -> Result<(), Errno> {
    let names = dir.list().await?.into_iter().filter_map(|name| String::from_utf8(name.bytes).ok());
    let files: Vec<String> =
        names.filter(|name| name.starts_with("log-") || name.starts_with("snapshot-")).collect();
    if files.is_empty() {
        return Ok(());
    }
    let remains = dir.make_dir(REMAINS).await?;
    for earlier in remains.list().await? {
        remains.remove(&String::from_utf8_lossy(&earlier.bytes)).await?;
    }
    for name in &files {
        dir.rename(name, &remains, name).await?;
    }
    remains.sync().await?;
    dir.sync().await
}

impl fmt::Debug for OwnLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "OwnLog({:?})", self.0.as_ref().map(|inner| inner.mark.get()))
    }
}
