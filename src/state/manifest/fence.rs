//! Fence: the nodes that may change a manifest. The rule holds where log entries are applied, so it asks nothing of the
//! proposer. A node that was paused while it lost its lease is refused, whatever it had sent before.
//!
//! A fence ends the sessions of the nodes that lose a right, and of all nodes that have none. Only nodes with a right
//! may open a session. A proposal of an ended session is refused for good, even if its node has got a right again
//! since.
//!
//! The archived types never change. A change needs a new format version, with new types beside these.

use rkyv::util::AlignedVec;
use rkyv::{Archive, Deserialize, Serialize};

use super::changes::Effect;
use super::command;
use super::outcome::{Outcome, Refusal};
use super::session::Session;
use super::state::State;
use crate::base::broken::{self, Broken};
use crate::base::ids::{LogIndex, NodeId, SessionId};
use crate::base::wire::{DecodeError, ValueBytes, access_value, encode_value};

/// Most ended sessions whose outcomes a state keeps.
const FENCED_SESSIONS_MAX: usize = 64;

/// Command that exists from level 5 of the cluster on.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum CommandV5 {
    /// Sets the fence. A right whose epoch is not higher than the present one has no effect.
    Fence(Fence),
}

/// Rights to change a manifest.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Archive, Serialize, Deserialize)]
pub struct Fence {
    /// Right to write. Without a holder, every node may write.
    pub writer: Right,
    /// Right to compact. Its holder may open sessions too.
    pub compactor: Right,
}

/// Holder of a right, and the epoch since which it has that right.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Archive, Serialize, Deserialize)]
pub struct Right {
    /// Epoch of the lease.
    pub epoch: u64,
    /// Holder. Node 0 means nobody.
    pub holder: NodeId,
}

impl CommandV5 {
    /// Returns the bytes to propose.
    #[must_use]
    pub fn encode(&self) -> ValueBytes {
        encode_value(self)
    }

    /// Checks that the bytes are a command of this format.
    ///
    /// # Errors
    /// They are not, or there are too many.
    pub fn check(bytes: &[u8]) -> Result<(), DecodeError> {
        let mut scratch = ValueBytes::new();
        access_value::<ArchivedCommandV5>(bytes, &mut scratch).map(|_| ())
    }
}

impl Fence {
    /// Returns whether a node may open a session.
    #[must_use]
    pub fn allows(&self, node: NodeId) -> bool {
        self.writer.holder == NodeId(0) || self.writer.holder == node || self.compactor.holder == node
    }

    /// Returns whether neither right is older than the one in `other`.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        self.writer.epoch >= other.writer.epoch && self.compactor.epoch >= other.compactor.epoch
    }

    /// Takes the newer rights of `new`, and returns the nodes that lose one.
    fn advance(&mut self, new: &Self) -> [Option<NodeId>; 2] {
        [(&mut self.writer, new.writer), (&mut self.compactor, new.compactor)].map(|(right, new)| {
            if new.epoch <= right.epoch {
                return None;
            }
            let before = std::mem::replace(right, new).holder;
            (before != new.holder).then_some(before)
        })
    }
}

impl State {
    /// Returns the present fence.
    #[must_use]
    pub fn fence(&self) -> Fence {
        self.fence
    }

    /// Applies a command of level 5 that the log carries at `index`. If the bytes are not a command, only the index
    /// advances.
    ///
    /// # Panics
    /// If `index` is not greater than the last index applied. Such an entry would be applied twice.
    pub fn apply_v5(&mut self, index: LogIndex, command: &[u8]) -> Effect {
        self.pass(index);
        let mut scratch = AlignedVec::new();
        let new = match access_value::<ArchivedCommandV5>(command, &mut scratch) {
            Ok(ArchivedCommandV5::Fence(fence)) => fence.native(),
            Err(error) => return Effect::new(Outcome::Refused(command::refusal(&error))),
        };
        if self.fence.covers(&new) {
            return Effect::new(Outcome::Applied { index, changed: 0, unchanged: 1 });
        }
        let lost = self.fence.advance(&new);
        self.fenced_at = index;
        let fence = self.fence;
        let ends =
            |session: &SessionId| !fence.allows(session.node()) || lost.contains(&Some(session.node()));
        let ended: Vec<_> = self
            .sessions
            .iter()
            .filter(|(id, _)| ends(id))
            .map(|(id, session)| (id, session.clone()))
            .collect();
        if !broken::is(Broken::FenceIgnored) {
            for (id, session) in ended {
                self.sessions.retire(id, index);
                self.fenced_sessions.push((id, session));
            }
            self.fenced_sessions.drain(..self.fenced_sessions.len().saturating_sub(FENCED_SESSIONS_MAX));
        }
        Effect::new(Outcome::Applied { index, changed: 1, unchanged: 0 })
    }

    /// Returns a session as it was when a fence ended it, if this state has applied that fence from the log.
    pub(crate) fn fenced_session(&self, id: SessionId) -> Option<&Session> {
        self.fenced_sessions.iter().find(|(ended, _)| *ended == id).map(|(_, session)| session)
    }

    /// Opens a session, if its node may have one.
    pub(super) fn open_session(&mut self, session: SessionId, index: LogIndex) -> Outcome {
        if !self.fence.allows(session.node()) && !broken::is(Broken::FenceIgnored) {
            return Outcome::Refused(self.fenced());
        }
        self.sessions.open(session, index)
    }

    /// Returns the refusal of a proposal. If the fence ended the session, the proposer hears of the fence.
    pub(super) fn refusal_of(&self, session: SessionId, refusal: Refusal) -> Refusal {
        let is_retired = refusal == Refusal::SessionRetired
            && self.sessions.retired_at(session).is_some_and(|at| at <= self.fenced_at);
        let is_shut_out = refusal == Refusal::SessionUnknown && !self.fence.allows(session.node());
        let is_ended = self.fenced_at > LogIndex(0) && (is_retired || is_shut_out);
        if is_ended { self.fenced() } else { refusal }
    }

    fn fenced(&self) -> Refusal {
        Refusal::Fenced { epoch: self.fence.writer.epoch, holder: self.fence.writer.holder }
    }
}

impl ArchivedFence {
    fn native(&self) -> Fence {
        Fence { writer: self.writer.native(), compactor: self.compactor.native() }
    }
}

impl ArchivedRight {
    fn native(&self) -> Right {
        Right { epoch: self.epoch.to_native(), holder: self.holder.native() }
    }
}

/// Payload of a snapshot's head from the first fence on.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct FenceRecord {
    pub(super) fence: Fence,
    pub(super) at: LogIndex,
}

impl ArchivedFenceRecord {
    pub(super) fn native(&self) -> (Fence, LogIndex) {
        (self.fence.native(), self.at.native())
    }
}
