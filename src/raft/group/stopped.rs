//! Work on the files of a group that no node is running:
//! - `inspect` reads its progress.
//! - `condense` converts the files into those of a node that was never a member but has the committed state.
//! - `StoppedGroup` reads them to the end of the log, and `begin_anew` begins the group from them with this node as its
//!   only voter. That is the way back after a majority was lost (decision D22).

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::Rc;

use openraft::EntryPayload;

use crate::base::ids::{GroupId, LogIndex, NodeId};
use crate::base::limits::{LOG_BATCH_BYTES_MAX, LOG_FILE_BYTES};
use crate::raft::log::{Log, discard, summary};
use crate::raft::machine::Machine;
use crate::raft::own_log::OwnLog;
use crate::raft::payload::CommandBytes;
use crate::raft::state_store::StateMachineStore;
use crate::raft::types::{LogPosition, Member, Membership, RaftId, Vote};
use crate::uring::{Dir, Notify};

use super::error::OpenError;

/// Progress of a group, read from its files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Inspected {
    /// Index of the last entry that the group knew to be committed, in its snapshot or in its log.
    pub committed: LogIndex,
    /// The group never wrote anything here.
    pub is_fresh: bool,
}

/// State of a stopped group at the end of its log. Entries count that were never known to be committed.
pub struct StoppedGroup<M: Machine> {
    state_store: StateMachineStore<M>,
}

impl<M: Machine> StoppedGroup<M> {
    /// Reads a group's snapshot and log. Truncates an incomplete last write, as opening the group would.
    ///
    /// # Errors
    /// Returns the error that opening the group would return.
    pub async fn read(dir: &Dir, group: GroupId) -> Result<Self, OpenError> {
        Ok(Self { state_store: read_state(dir, group, |log| log.ends().1).await? })
    }

    /// Reads a group as `read` does, but leaves its log as it is for the opening that follows.
    pub(crate) async fn peek(dir: &Dir, group: GroupId) -> Result<Self, OpenError> {
        let state_store = open_state::<M>(dir, group).await?;
        let log = Log::read_only(dir.clone(), group).await?;
        read_up_to(&log, &state_store, log.ends().1.index).await?;
        Ok(Self { state_store })
    }

    /// Returns the position of the last entry; `LogPosition::START` if there is none.
    #[must_use]
    pub fn last(&self) -> LogPosition {
        self.state_store.applied()
    }

    /// Returns the state after the last entry.
    #[must_use]
    pub fn machine(&self) -> Rc<RefCell<M>> {
        Rc::clone(self.state_store.machine())
    }

    /// Returns the state after the last entry, for a caller that does not write the group.
    #[must_use]
    pub fn into_machine(self) -> M {
        self.state_store.machine().replace(M::empty())
    }

    /// Returns the sets of voters in the latest membership. A decision takes a majority of each.
    #[must_use]
    pub fn voter_sets(&self) -> Vec<BTreeSet<NodeId>> {
        self.state_store.voter_sets()
    }
}

/// Reads a group's snapshot and log as `Group::open` does, but starts nothing.
///
/// # Errors
/// Returns the error that opening the group would return.
pub async fn inspect<M: Machine>(dir: &Dir, group: GroupId) -> Result<Inspected, OpenError> {
    let state_store = open_state::<M>(dir, group).await?;
    let log = summary(dir, group).await?;
    let snapshot = state_store.applied();
    let purged = log.purged;
    if purged > snapshot {
        return Err(OpenError::Gap { snapshot: snapshot.index, purged: purged.index });
    }
    let committed = log.committed.index.max(snapshot.index);
    Ok(Inspected { committed, is_fresh: log.files == 0 && snapshot == LogPosition::START })
}

/// Writes a snapshot of everything that the group knew to be committed, without members, and then removes the log and
/// with it the vote. Returns the state. It is safe to repeat.
///
/// # Errors
/// Returns the error that opening the group would return, or the error of the disk.
pub async fn condense<M: Machine>(dir: &Dir, group: GroupId) -> Result<M, OpenError> {
    let state_store = read_state::<M>(dir, group, Log::committed).await?;
    let applied = state_store.applied();
    if applied > LogPosition::START {
        state_store.forget_members();
        state_store.write_snapshot().await?;
    }
    discard(dir).await?;
    Ok(state_store.machine().replace(M::empty()))
}

/// Writes a group with this state into the empty directory `to`. It goes on after entry `at`, with `node` as its only
/// voter.
///
/// # Errors
/// The error of the disk.
pub async fn begin_anew<M: Machine>(
    machine: M,
    to: &Dir,
    group: GroupId,
    at: LogPosition,
    node: NodeId,
    member: Member,
) -> Result<(), OpenError> {
    let id = RaftId::of(node.0);
    let members = Membership::new(vec![BTreeSet::from([id])], BTreeMap::from([(id, member)]));
    let members = members.expect("the voter is among the members");
    let state_store = open_state::<M>(to, group).await?;
    state_store.begin_at(machine, at, members);
    state_store.write_snapshot().await?;
    // An election begins in the term after the vote's, and no entry has an earlier term than one before it.
    let log = open_log(to, group).await?;
    let kept = log.keep_vote(Vote::new(at.term.0, id)).await;
    let closed = log.close().await;
    kept.and(closed).map_err(OpenError::Stopped)
}

/// Returns what `read` finds in the commands after entry `end` in the log of a stopped group, with their indexes.
/// The flag is false if a snapshot has taken the place of some of those entries.
///
/// # Errors
/// Returns the error that opening the group would return.
pub async fn commands_after<T>(
    dir: &Dir,
    group: GroupId,
    end: LogPosition,
    read: &dyn Fn(LogIndex, &CommandBytes) -> Option<T>,
) -> Result<(Vec<(LogIndex, T)>, bool), OpenError> {
    let log = open_log(dir, group).await?;
    let (purged, last) = log.ends();
    let mut found = Vec::new();
    let mut next = purged.index.0 + 1;
    let reading = async {
        while next <= last.index.0 {
            let entries = log.read(next..last.index.0 + 1, LOG_BATCH_BYTES_MAX).await?;
            next += entries.len().max(1) as u64;
            let later = entries.iter().filter(|entry| LogPosition::of_entry(entry) > end);
            let commands = later.filter_map(|entry| match &entry.payload {
                EntryPayload::Normal(command) => {
                    let index = LogPosition::of_entry(entry).index;
                    Some((index, read(index, command)?))
                }
                EntryPayload::Blank | EntryPayload::Membership(_) => None,
            });
            found.extend(commands);
        }
        Ok(())
    };
    let done = reading.await;
    let closed = log.close().await;
    done.and(closed).map_err(OpenError::Stopped)?;
    Ok((found, purged <= end))
}

/// Returns the state after the entry that `last` chooses in the log.
async fn read_state<M: Machine>(
    dir: &Dir,
    group: GroupId,
    last: fn(&Log) -> LogPosition,
) -> Result<StateMachineStore<M>, OpenError> {
    let state_store = open_state::<M>(dir, group).await?;
    let log = open_log(dir, group).await?;
    let read = read_up_to(&log, &state_store, last(&log).index).await;
    let closed = log.close().await;
    read?;
    closed.map_err(OpenError::Stopped)?;
    Ok(state_store)
}

/// Applies the entries of the log after those in the snapshot, up to `last`.
async fn read_up_to<M: Machine>(
    log: &Log,
    state_store: &StateMachineStore<M>,
    last: LogIndex,
) -> Result<(), OpenError> {
    let (purged, _) = log.ends();
    let snapshot = state_store.applied();
    if purged > snapshot {
        return Err(OpenError::Gap { snapshot: snapshot.index, purged: purged.index });
    }
    while state_store.applied().index < last {
        let range = state_store.applied().index.0 + 1..last.0 + 1;
        let entries = log.read(range, LOG_BATCH_BYTES_MAX).await.map_err(OpenError::Stopped)?;
        if entries.is_empty() {
            let at = state_store.applied().index;
            return Err(OpenError::Gap { snapshot: at, purged: at });
        }
        entries.into_iter().for_each(|entry| drop(state_store.take(entry)));
    }
    Ok(())
}

async fn open_state<M: Machine>(dir: &Dir, group: GroupId) -> Result<StateMachineStore<M>, OpenError> {
    Ok(StateMachineStore::open(group, OwnLog::NOBODY, dir.clone(), None, Rc::new(Notify::default())).await?)
}

async fn open_log(dir: &Dir, group: GroupId) -> Result<Log, OpenError> {
    Ok(Log::open(dir.clone(), group, LOG_FILE_BYTES).await?)
}

impl<M: Machine> fmt::Debug for StoppedGroup<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StoppedGroup(last {})", self.last())
    }
}
