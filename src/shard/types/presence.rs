//! Tells the callers of a shard why it is not open on this node.
//!
//! The shard's core notes the holders when it closes the shard or turns a call away. The reply of every call to a shard
//! looks at this note when the call fails, so a call that was under way does not report a node that has stopped.

use std::panic::RefUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use super::change::ChangeError;
use super::checkpoint::CheckpointError;
use super::error::{EventsError, LocateError, ViewError, WaitError};
use super::log::LogError;
use super::registrar::EnqueueError;
use super::reply::NoAnswer;
use super::sync::SyncError;
use super::tail::{FollowError, TailError};
use crate::base::error::convertible;
use crate::base::ids::{LogIndex, ShardId};
use crate::state::cluster::Holders;

/// Error of a call to a shard that has no errors of its own. [`Reply::or_elsewhere`](crate::Reply) returns
/// it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ShardError {
    /// The shard is not open on this node. The holders say why.
    #[error("{0}")]
    Elsewhere(Holders),
    /// The node has stopped.
    #[error("{}", super::reply::SHARD_STOPPED)]
    Stopped,
    /// The limit on waiting requests is reached. This request was not accepted.
    #[error("{}", NoAnswer::Busy)]
    Busy,
}

convertible!(ShardError, Unavailable);

/// Notes on all shards of a node, shared by its cores and its handles.
#[derive(Clone, Debug)]
pub(crate) struct Presences(Arc<[Arc<ShardPresence>]>);

/// Note on one shard.
#[derive(Debug, Default)]
pub(crate) struct ShardPresence {
    /// Number of times that the core has found the shard absent.
    absences: AtomicU64,
    holders: Mutex<Holders>,
    is_unopened: AtomicBool,
    /// Generation of the shard at its last opening.
    generation: AtomicU64,
}

// Public handles are unwind safe, and parking_lot's locks are not by themselves.
impl RefUnwindSafe for ShardPresence {}

/// Watch on a shard from the beginning of a call.
#[derive(Clone, Debug)]
pub(crate) struct AbsenceWatch {
    presence: Arc<ShardPresence>,
    seen: u64,
}

/// Error of a call to a shard.
pub(crate) trait ShardFailure: From<NoAnswer> + Send + 'static {
    /// Returns the error of a call that was not taken, because the shard is not open.
    fn absent(holders: Holders) -> Self;

    /// Returns the error of a failed call during which the shard was closed.
    fn interrupted(self, holders: Holders) -> Self;
}

impl Presences {
    pub(crate) fn new(shards: u32) -> Self {
        Self((0..shards).map(|_| Arc::default()).collect())
    }

    /// Returns the note on a shard of the configuration.
    pub(crate) fn of(&self, shard: ShardId) -> &Arc<ShardPresence> {
        &self.0[shard.0 as usize]
    }

    /// Returns whether the node has tried to open a shard, and cannot. A number of any size may be asked for.
    pub(crate) fn is_unopened(&self, shard: ShardId) -> bool {
        self.0.get(shard.0 as usize).is_some_and(|presence| presence.is_unopened.load(Ordering::Relaxed))
    }
}

impl ShardPresence {
    /// Notes that the shard is not open now.
    pub(crate) fn note_absence(&self, holders: Holders) {
        *self.holders.lock() = holders;
        self.absences.fetch_add(1, Ordering::Release);
    }

    pub(crate) fn set_generation(&self, generation: LogIndex) {
        self.generation.store(generation.0, Ordering::Release);
    }

    pub(crate) fn generation(&self) -> LogIndex {
        LogIndex(self.generation.load(Ordering::Acquire))
    }

    pub(crate) fn set_unopened(&self, is_unopened: bool) {
        self.is_unopened.store(is_unopened, Ordering::Relaxed);
    }

    pub(crate) fn watch(self: &Arc<Self>) -> AbsenceWatch {
        AbsenceWatch { presence: Arc::clone(self), seen: self.absences.load(Ordering::Acquire) }
    }
}

impl AbsenceWatch {
    /// Returns the holders if the shard was absent at some time since the watch began.
    pub(crate) fn holders(&self) -> Option<Holders> {
        let was_absent = self.presence.absences.load(Ordering::Acquire) != self.seen;
        was_absent.then(|| *self.presence.holders.lock())
    }
}

/// Implements `ShardFailure` for errors with the variant `Elsewhere`. The pattern has the errors of a closed shard.
macro_rules! shard_failure {
    ($($error:ty: $closed:pat,)*) => {$(
        impl ShardFailure for $error {
            fn absent(holders: Holders) -> Self {
                Self::Elsewhere(holders)
            }

            fn interrupted(self, holders: Holders) -> Self {
                if matches!(self, $closed) { Self::Elsewhere(holders) } else { self }
            }
        }
    )*};
}

shard_failure! {
    EnqueueError: EnqueueError::Stopped,
    EventsError: EventsError::Stopped,
    FollowError: FollowError::Stopped,
    LocateError: LocateError::Stopped,
    LogError: LogError::Stopped | LogError::NotWriter { why: TailError::Stopped },
    SyncError: SyncError::Stopped,
    TailError: TailError::Stopped,
    ViewError: ViewError::Stopped | ViewError::NotReadable { .. },
    WaitError: WaitError::Stopped,
}

impl ShardFailure for ChangeError {
    fn absent(holders: Holders) -> Self {
        Self::Elsewhere(holders)
    }

    /// `Elsewhere` would say that the change has not happened.
    fn interrupted(self, _: Holders) -> Self {
        if self == Self::Stopped { Self::OutcomeUnknown } else { self }
    }
}

impl ShardFailure for CheckpointError {
    fn absent(holders: Holders) -> Self {
        Self::Change(ChangeError::Elsewhere(holders))
    }

    fn interrupted(self, holders: Holders) -> Self {
        if self == Self::Stopped { Self::absent(holders) } else { self }
    }
}

/// Programs match this enum exhaustively, so it gets no variant. They ask again after `Busy`.
impl ShardFailure for NoAnswer {
    fn absent(holders: Holders) -> Self {
        if holders.is_opening() { Self::Busy } else { Self::Stopped }
    }

    fn interrupted(self, holders: Holders) -> Self {
        if self == Self::Stopped { Self::absent(holders) } else { self }
    }
}

impl From<NoAnswer> for ShardError {
    fn from(why: NoAnswer) -> Self {
        match why {
            NoAnswer::Stopped => Self::Stopped,
            NoAnswer::Busy => Self::Busy,
        }
    }
}

impl From<ShardError> for ChangeError {
    fn from(error: ShardError) -> Self {
        match error {
            ShardError::Elsewhere(holders) => Self::Elsewhere(holders),
            ShardError::Stopped => Self::Stopped,
            ShardError::Busy => Self::TooMany,
        }
    }
}
