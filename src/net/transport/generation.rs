//! Generation of a shard's group on the wire (decision D37). The streams of a recovered shard name its generation, so
//! that logs of different generations never meet.
//!
//! Transfers name none: a segment is asked for by its id and verified by its digest, whichever log lists it.

use std::cell::Cell;
use std::rc::Rc;

use crate::base::ids::LogIndex;
use crate::base::wire::Purpose;

use super::stream::Incoming;
use super::transport::Transport;

/// Generation for which the clones of a transport speak.
pub(super) struct Generation {
    id: LogIndex,
    is_silent: Cell<bool>,
    has_spoken: Cell<bool>,
}

impl Transport {
    /// Returns a handle for one shard, whose log is of this generation. The handle is silent at first.
    #[must_use]
    pub fn in_generation(&self, id: LogIndex) -> Self {
        Self(
            Rc::clone(&self.0),
            Some(Rc::new(Generation { id, is_silent: Cell::new(true), has_spoken: Cell::new(false) })),
        )
    }

    /// Returns the generation that this handle names. The first one is 0.
    #[must_use]
    pub fn generation(&self) -> LogIndex {
        self.1.as_ref().map_or(LogIndex(0), |generation| generation.id)
    }

    /// Sets whether the handle of a shard opens and takes no streams but transfers.
    pub fn set_silent(&self, is_silent: bool) {
        if let Some(generation) = &self.1 {
            generation.is_silent.set(is_silent);
            generation.has_spoken.set(generation.has_spoken.get() || !is_silent);
        }
    }

    /// Returns whether this handle was not always silent. Streams from that time may still be open.
    #[must_use]
    pub fn has_spoken(&self) -> bool {
        self.1.as_ref().is_none_or(|generation| generation.has_spoken.get())
    }

    /// Returns whether this handle opens and takes no streams but transfers.
    #[must_use]
    pub fn is_silent(&self) -> bool {
        self.1.as_ref().is_some_and(|generation| generation.is_silent.get())
    }

    /// Returns whether the shard of this handle may serve a peer's stream.
    #[must_use]
    pub fn takes(&self, incoming: &Incoming) -> bool {
        self.named(incoming.purpose) == Some(incoming.generation)
    }

    /// Returns the generation that a stream names, or `None` if there may be no such stream now.
    pub(super) fn named(&self, purpose: Purpose) -> Option<LogIndex> {
        match purpose {
            Purpose::Transfer | Purpose::CatchUp => Some(LogIndex(0)),
            Purpose::Raft | Purpose::Manifest | Purpose::Soft | Purpose::Tail | Purpose::Put => {
                (!self.is_silent()).then(|| self.generation())
            }
        }
    }
}
