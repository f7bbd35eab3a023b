//! Numbers a node's proposals in its session. A proposal that is sent again keeps its number, so it is applied at most
//! once.

use std::collections::BTreeSet;

use crate::base::ids::SessionId;
use crate::base::limits::PROPOSALS_IN_FLIGHT_MAX;
use crate::store::records::SessionRecord;

/// Session record on the disk, as this process knows it while no session is open.
#[derive(Clone, Copy, Debug)]
pub(crate) enum StoredSession {
    /// Record of an earlier process, if there is one. Its reserved numbers may have been used.
    Earlier(Option<SessionRecord>),
    /// This process has reserved the numbers from `first` on, and has used none.
    Reserved {
        /// The record on the disk.
        record: SessionRecord,
        /// First free number.
        first: u64,
    },
}

/// Session of a node, and its proposals that have no outcome yet.
#[derive(Debug)]
pub struct Session {
    id: SessionId,
    next: u64,
    /// Numbers below this are reserved on the disk.
    reserved: u64,
    outstanding: BTreeSet<u64>,
}

/// Number for one proposal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProposalId {
    /// Session of the proposal.
    pub session: SessionId,
    /// Number in this session.
    pub number: u64,
    /// Every lower number has its outcome, or will never be sent again.
    pub low_water: u64,
}

/// Reason why no number is available now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NoProposalId {
    /// Too many proposals are outstanding. Or the oldest one is so old that the manifest would no longer keep the
    /// outcomes up to the next number.
    Full,
    /// The next number is not reserved on the disk yet.
    Unreserved,
}

impl Session {
    /// Creates a session. No proposal has used the numbers from `first` on, and those below `reserved` are reserved.
    #[must_use]
    pub fn new(id: SessionId, first: u64, reserved: u64) -> Self {
        Self { id, next: first, reserved, outstanding: BTreeSet::new() }
    }

    /// Returns the session's id.
    #[must_use]
    pub fn id(&self) -> SessionId {
        self.id
    }

    /// Returns the end of the reserved numbers.
    #[must_use]
    pub fn reserved(&self) -> u64 {
        self.reserved
    }

    /// Notes that numbers below `reserved` are reserved.
    pub fn reserve(&mut self, reserved: u64) {
        assert!(reserved >= self.reserved, "reserved goes from {} back to {reserved}", self.reserved);
        self.reserved = reserved;
    }

    /// Returns a number for a new proposal.
    ///
    /// # Errors
    /// `NoProposalId`.
    pub fn ticket(&mut self) -> Result<ProposalId, NoProposalId> {
        let low_water = self.outstanding.first().copied().unwrap_or(self.next);
        if self.outstanding.len() >= PROPOSALS_IN_FLIGHT_MAX
            || self.next - low_water >= PROPOSALS_IN_FLIGHT_MAX as u64
        {
            return Err(NoProposalId::Full);
        }
        if self.next >= self.reserved {
            return Err(NoProposalId::Unreserved);
        }
        let number = self.next;
        self.next += 1;
        let is_new = self.outstanding.insert(number);
        // A second proposal under one number would be answered with the outcome of the first.
        assert!(is_new && low_water <= number, "number {number} is given out twice");
        Ok(ProposalId { session: self.id, number, low_water })
    }

    /// Notes that a proposal has its outcome, or will not be sent again.
    pub fn finish(&mut self, number: u64) {
        self.outstanding.remove(&number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: SessionId = SessionId([1; 16]);

    #[test]
    fn the_low_water_mark_is_the_oldest_without_an_outcome() {
        let mut session = Session::new(ID, 0, 4096);
        let first = session.ticket().expect("free");
        let second = session.ticket().expect("free");
        assert_eq!((first.number, first.low_water), (0, 0));
        assert_eq!((second.number, second.low_water), (1, 0));
        session.finish(second.number);
        assert_eq!(session.ticket().expect("free").low_water, 0);
        session.finish(first.number);
        assert_eq!(session.ticket().expect("free").low_water, 2);
    }

    #[test]
    fn the_window_of_the_manifest_is_never_left() {
        let mut session = Session::new(ID, 0, 1 << 20);
        let first = session.ticket().expect("free");
        for _ in 1..PROPOSALS_IN_FLIGHT_MAX {
            let ticket = session.ticket().expect("free");
            session.finish(ticket.number);
        }
        assert_eq!(session.ticket(), Err(NoProposalId::Full), "the oldest is too old");
        session.finish(first.number);
        assert!(session.ticket().is_ok());
    }

    #[test]
    fn no_number_is_given_that_is_not_reserved() {
        let mut session = Session::new(ID, 4096, 4098);
        let numbers = [session.ticket(), session.ticket()].map(|ticket| ticket.expect("reserved").number);
        assert_eq!(numbers, [4096, 4097], "after a restart it goes on where the reserved ones ended");
        assert_eq!(session.ticket(), Err(NoProposalId::Unreserved));
        session.reserve(4099);
        assert_eq!(session.ticket().expect("reserved").number, 4098);
        assert_eq!(session.ticket(), Err(NoProposalId::Unreserved));
    }
}
