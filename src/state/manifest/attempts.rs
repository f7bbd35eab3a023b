//! Later attempts of calls, which a manifest keeps from level 16 of the cluster on.
//!
//! A client begins an attempt only when it has given the earlier ones up. These may have paused anywhere, and would
//! undo what the client writes after its call. So the highest number of each call is kept, and lower ones are refused.
//! A first attempt refuses nothing, and is not kept: only calls that were repeated take room.
//!
//! No attempt succeeds through this table, as it does through a receipt. So calls that share a name lose no write.
//!
//! The archived types never change. A change needs a new format version, with new types beside these.

use std::collections::{BTreeMap, BTreeSet};

use rkyv::{Archive, Deserialize, Serialize};

use super::receipt::{Key, token_key};
use super::state::State;
use crate::base::broken::{self, Broken};
use crate::base::ids::LogIndex;
use crate::base::limits::REPEATED_CALLS_MAX;

const FIRST: u32 = 1;

/// One attempt of a client's call.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct CallAttempt {
    call: Key,
    number: u32,
}

/// Highest attempt of a call, and the entry that has last named it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub(super) struct AttemptRecord {
    index: LogIndex,
    attempt: CallAttempt,
}

/// Highest attempts of the latest `REPEATED_CALLS_MAX` calls that were repeated.
#[derive(Debug, Default)]
pub(super) struct Attempts {
    by_call: BTreeMap<Key, AttemptRecord>,
    by_age: BTreeSet<(LogIndex, Key)>,
}

impl CallAttempt {
    /// Returns an attempt of the call with this token. Numbers count from 1.
    #[must_use]
    pub fn new(token: &str, number: u32) -> Self {
        Self { call: token_key(token), number }
    }
}

impl ArchivedCallAttempt {
    pub(super) fn native(&self) -> CallAttempt {
        CallAttempt { call: self.call, number: self.number.to_native() }
    }
}

impl State {
    /// Returns whether all earlier attempts of a call are refused.
    pub(crate) fn refuses_before(&self, attempt: CallAttempt) -> bool {
        attempt.number <= self.attempts.highest(&attempt.call).unwrap_or(FIRST)
    }
}

impl Attempts {
    /// Returns the attempts of a snapshot at `index`, or `None` if they break a rule.
    pub(super) fn restore(records: &[ArchivedAttemptRecord], index: LogIndex) -> Option<Self> {
        let mut attempts = Self::default();
        for record in records.iter().filter(|record| record.index.native() <= index) {
            attempts.keep(record.attempt.native(), record.index.native());
        }
        (attempts.by_call.len() == records.len()).then_some(attempts)
    }

    /// Notes that the entry at `index` has named an attempt.
    pub(super) fn keep(&mut self, attempt: CallAttempt, index: LogIndex) {
        if attempt.number <= FIRST || self.has_later_than(attempt) {
            return;
        }
        if let Some(earlier) = self.by_call.insert(attempt.call, AttemptRecord { index, attempt }) {
            self.by_age.remove(&(earlier.index, attempt.call));
        }
        self.by_age.insert((index, attempt.call));
        if self.by_age.len() > REPEATED_CALLS_MAX
            && let Some((_, oldest)) = self.by_age.pop_first()
        {
            self.by_call.remove(&oldest);
        }
    }

    pub(super) fn has_later_than(&self, attempt: CallAttempt) -> bool {
        let is_later = |highest| highest > attempt.number;
        self.highest(&attempt.call).is_some_and(is_later) && !broken::is(Broken::LaterAttemptIgnored)
    }

    /// Returns all attempts, in order of their calls.
    pub(super) fn records(&self) -> Vec<AttemptRecord> {
        self.by_call.values().copied().collect()
    }

    fn highest(&self, call: &Key) -> Option<u32> {
        self.by_call.get(call).map(|record| record.attempt.number)
    }
}
