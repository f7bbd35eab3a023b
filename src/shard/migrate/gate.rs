//! Holds a replica back until its node knows that every peer reads the formats of the last release.
//!
//! While the gate is closed, the replica proposes no change, and opens no growing file and no stream. It also sends no
//! frame and writes no record that an earlier build lacks. It still reads, replicates, and takes forwarded proposals.

use std::cell::Cell;

use crate::base::ids::Nanos;
use crate::uring::{Notify, deadline};

/// Gate of one replica. It never closes again.
#[derive(Default)]
pub(crate) struct Gate {
    is_open: Cell<bool>,
    is_raised: Cell<bool>,
    is_given_up: Cell<bool>,
    changed: Notify,
}

impl Gate {
    /// Opens the gate. Returns whether it was closed.
    pub(crate) fn open(&self) -> bool {
        let was_open = self.is_open.replace(true);
        self.changed.notify();
        !was_open
    }

    /// Notes that every peer reads the formats of this build too.
    pub(crate) fn raise(&self) {
        self.is_raised.set(true);
    }

    pub(crate) fn is_raised(&self) -> bool {
        self.is_raised.get()
    }

    /// Ends all waits, because the replica stops.
    pub(crate) fn give_up(&self) {
        self.is_given_up.set(true);
        self.changed.notify();
    }

    pub(crate) fn is_open(&self) -> bool {
        self.is_open.get()
    }

    /// Waits until the gate is open, and returns whether it is.
    pub(crate) async fn opens_by(&self, until: Nanos) -> bool {
        let is_decided = || (self.is_open() || self.is_given_up.get()).then_some(());
        let _either = deadline(until, self.changed.until(is_decided)).await;
        self.is_open()
    }
}
