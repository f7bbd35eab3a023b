//! Tells a disk that hangs from a slow one, by regular looks at a core's operations. The data path reads no clock.
//!
//! The watch notes the operations in flight, and waits until all of them have ended. The disk hangs while none of them
//! ends. So a long queue that moves is no hang, and the progress of another disk hides none.

use super::core::Core;
use super::op::Op;
use crate::base::ids::Nanos;

/// Time without progress after which a disk hangs. It is twenty flushes of a very slow disk.
const BOUNDED_TIME: Nanos = Nanos::from_secs(10);
/// Time for operations on whole files. A flush may have gigabytes to write.
const WHOLE_FILES_TIME: Nanos = Nanos::from_secs(60);

/// Amount of work that an operation gives a disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DiskWork {
    /// One buffer or one name.
    Bounded,
    /// As much as its files have.
    WholeFiles,
}

/// Watch on the disks that one core uses.
#[derive(Default)]
pub(crate) struct DiskWatch {
    bounded: Noted,
    whole_files: Noted,
}

/// Tokens of operations that have not ended, and the time since one of their batch did.
#[derive(Default)]
struct Noted {
    tokens: Vec<u64>,
    still: Nanos,
}

impl DiskWork {
    /// Returns `None` for an operation that may wait for something else than a disk.
    #[expect(clippy::wildcard_enum_match_arm, reason = "every use of a disk includes one of these")]
    #[inline]
    pub(super) fn of(op: &Op) -> Option<Self> {
        match op {
            Op::Open { .. }
            | Op::Create { .. }
            | Op::CreateWhole { .. }
            | Op::Read { .. }
            | Op::ReadSmall { .. }
            | Op::Write { .. }
            | Op::Link { .. }
            | Op::MakeDir { .. }
            | Op::StatName { .. } => Some(Self::Bounded),
            Op::Sync { .. }
            | Op::SyncAll { .. }
            | Op::Allocate { .. }
            | Op::Truncate { .. }
            | Op::Rename { .. }
            | Op::Unlink { .. } => Some(Self::WholeFiles),
            _ => None,
        }
    }
}

impl DiskWatch {
    /// Returns whether a disk hangs. The caller tells the planned interval of its looks, so that the time of a frozen
    /// process does not count.
    pub(crate) fn look(&mut self, core: &Core, interval: Nanos) -> bool {
        self.bounded.look(core.operations().on_disk(DiskWork::Bounded), interval);
        self.whole_files.look(core.operations().on_disk(DiskWork::WholeFiles), interval);
        self.bounded.still >= BOUNDED_TIME || self.whole_files.still >= WHOLE_FILES_TIME
    }
}

impl Noted {
    fn look(&mut self, mut in_flight: Vec<u64>, interval: Nanos) {
        in_flight.sort_unstable();
        let before = self.tokens.len();
        self.tokens.retain(|token| in_flight.binary_search(token).is_ok());
        let stands = before > 0 && self.tokens.len() == before;
        self.still = if stands { self.still.plus(interval) } else { Nanos(0) };
        if self.tokens.is_empty() {
            self.tokens = in_flight;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether a hang is seen beside a queue of this depth, of which one operation ends in so many looks.
    fn hangs(depth: u64, looks_each: u64, stuck: Option<u64>) -> bool {
        let mut noted = Noted::default();
        (0..depth * looks_each + 22).any(|look| {
            let first = look / looks_each;
            noted.look((first..first + depth).chain(stuck).collect(), Nanos::from_millis(500));
            noted.still >= BOUNDED_TIME
        })
    }

    #[test]
    fn a_slow_queue_of_any_depth_is_no_hang_and_hides_none() {
        for depth in [0, 1, 2, 7, 64] {
            for looks_each in 1..20 {
                assert!(!hangs(depth, looks_each, None), "{depth}, {looks_each}");
                assert!(hangs(depth, looks_each, Some(u64::MAX)), "{depth}, {looks_each}");
            }
        }
    }
}
