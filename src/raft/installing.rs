//! Tracks the snapshot that is being installed, whose position openraft does not show yet. Meanwhile other snapshots
//! are refused, and so are appends that contradict it. openraft would stop the node on a contradiction.

use std::cell::Cell;

use crate::base::wire::CodecError;

use super::plausible::check_history;
use super::snapshot::SnapshotFault;
use super::types::LogPosition;

/// Position of the snapshot that is being installed.
#[derive(Debug, Default)]
pub(super) struct Installing(Cell<Option<LogPosition>>);

/// Registration of the snapshot that is being installed. It ends when this value is dropped.
#[derive(Debug)]
pub(super) struct Install<'a>(&'a Installing);

impl Installing {
    /// Registers the snapshot at `point`, unless another one is being installed.
    pub(super) fn begin(&self, point: LogPosition) -> Result<Install<'_>, SnapshotFault> {
        self.check_free()?;
        self.0.set(Some(point));
        Ok(Install(self))
    }

    /// Checks that no snapshot is being installed.
    pub(super) fn check_free(&self) -> Result<(), SnapshotFault> {
        self.0.get().map_or(Ok(()), |other| Err(SnapshotFault::Busy { other }))
    }

    /// Checks that committing entries up to `committed` does not contradict the registered snapshot.
    pub(super) fn check(&self, committed: LogPosition) -> Result<(), CodecError> {
        self.0.get().map_or(Ok(()), |snapshot| check_history(snapshot, committed))
    }
}

impl Drop for Install<'_> {
    fn drop(&mut self) {
        self.0.0.set(None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::{LogIndex, Term};

    fn point(term: u64, index: u64) -> LogPosition {
        LogPosition { term: Term(term), index: LogIndex(index) }
    }

    #[test]
    fn one_snapshot_is_installed_at_a_time_and_a_refused_one_does_not_end_it() {
        let installing = Installing::default();
        let committed = point(1, 9);
        let first = installing.begin(point(2, 4)).expect("the first");
        assert_eq!(installing.begin(point(2, 5)).err(), Some(SnapshotFault::Busy { other: point(2, 4) }));
        assert!(installing.check(committed).is_err(), "of another history at entry 4");
        drop(first);
        assert_eq!(installing.check(committed), Ok(()));
        installing.begin(point(2, 5)).expect("alone");
    }
}
