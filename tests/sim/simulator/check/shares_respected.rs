//! Checks that limits of bytes per second hold in any period. A kind of work that waits must also get its share of the
//! bytes that pass.

use std::collections::BTreeMap;

use ringway::admin::config::Direction;
use ringway::{Nanos, NodeId, ShardId};

use super::{Verdict, hold};

/// Bytes of one kind of work that have passed a limit until now.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Passed {
    pub bytes: u64,
    /// Number of times that a task had to wait.
    pub waits: u64,
    /// Total time during which at least one task waited.
    pub held_back: Nanos,
}

/// One limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limit {
    /// Bytes per second.
    pub rate: u64,
    /// Bytes that may pass at once after a rest.
    pub burst: u64,
    /// Most bytes that pass in one go.
    pub most: u64,
    /// Share of each kind of work, in per cent.
    pub shares: [u8; 3],
}

/// Scope of a limit: a process of a node, and one of its shards or all of them.
type Of = (NodeId, u32, Option<ShardId>, Direction);

/// Last state that was seen of a limit.
#[derive(Default, Debug)]
struct Seen {
    at: Nanos,
    passed: [Passed; 3],
    /// Bytes that passed beyond the limit. They drain at the limit's rate.
    over: u64,
    /// Bytes that each kind lacks to its share.
    behind: [u64; 3],
}

/// Limits of all processes.
#[derive(Default, Debug)]
pub struct SharesRespected {
    limits: BTreeMap<Of, Seen>,
    /// Highest values of `over` and `behind` that were seen. They show whether the bounds are ever approached.
    pub over_max: u64,
    pub behind_max: [u64; 3],
}

impl SharesRespected {
    /// Records the bytes that have passed a limit until now.
    ///
    /// # Errors
    /// More bytes passed than the limit allows in some period, or a kind of work that waited got less than its share.
    pub fn observe(&mut self, of: Of, limit: Limit, at: Nanos, passed: [Passed; 3]) -> Verdict {
        let seen = self.limits.entry(of).or_default();
        let in_time = |length: Nanos, rate: u64| {
            u64::try_from(u128::from(length.0) * u128::from(rate) / 1_000_000_000).expect("a time of a test")
        };
        let bytes = |passed: &[Passed; 3]| passed.iter().map(|passed| passed.bytes).sum::<u64>();
        let more = bytes(&passed) - bytes(&seen.passed);
        seen.over = (seen.over + more).saturating_sub(in_time(at.since(seen.at), limit.rate));
        self.over_max = self.over_max.max(seen.over);
        // One byte is allowed for the rounding of the division.
        hold(seen.over <= limit.burst + 1, || {
            format!("{of:?}: {} bytes beyond {limit:?} at {at}", seen.over)
        })?;
        for kind in 0..3 {
            let (now, before) = (passed[kind], seen.passed[kind]);
            // The share is one of the bytes that pass, not of the time: in a frozen process every task waits.
            let due =
                if now.held_back > before.held_back { more * u64::from(limit.shares[kind]) / 100 } else { 0 };
            // A waiting task may wait for one transfer of the other kinds, each time.
            let had = now.bytes - before.bytes + (now.waits - before.waits) * limit.most;
            let behind = &mut seen.behind[kind];
            *behind = (*behind + due).saturating_sub(had);
            self.behind_max[kind] = self.behind_max[kind].max(*behind);
            // Each of the two other kinds may have saved up a burst.
            let most = 2 * limit.burst + limit.most;
            hold(*behind <= most, || {
                format!(
                    "{of:?}: kind {kind} is {behind} bytes behind its share of {limit:?} at {at}: {passed:?}"
                )
            })?;
        }
        (seen.at, seen.passed) = (at, passed);
        Ok(())
    }

    /// Checks that the bytes that were moved under a limit, as another counter reports them, have passed the limit.
    ///
    /// # Errors
    /// More bytes were moved than have passed the limit.
    pub fn moved(&self, of: Of, bytes: u64) -> Verdict {
        let passed =
            self.limits.get(&of).map_or(0, |seen| seen.passed.iter().map(|passed| passed.bytes).sum());
        hold(bytes <= passed, || format!("{of:?}: {bytes} bytes moved, {passed} passed"))
    }
}
