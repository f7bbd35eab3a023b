//! Entries that each member acknowledged to this leader. A member that lacks one of them was set back to an earlier
//! state: by a backup of its data root, or by a disk that lost what it had flushed.
//!
//! Answers travel on several connections. A success from before such a loss may therefore arrive after the answer that
//! shows the loss. openraft would count the lost entries again (D5), so it never hears of that success.

use std::cell::RefCell;
use std::collections::BTreeMap;

use openraft::raft::AppendEntriesResponse;

use crate::broken::{self, Broken};
use crate::raft::types::{LogId, LogPosition, RaftId, Types, Vote};

/// Last entry that each member acknowledged, in the term of one leader.
#[derive(Debug, Default)]
pub(super) struct Acknowledged(RefCell<BTreeMap<RaftId, Known>>);

#[derive(Debug, Default)]
struct Known {
    vote: Option<Vote>,
    last: LogPosition,
    /// Number of times that the member was found to lack entries that it had acknowledged.
    losses: u64,
    /// Reason for which the member has refused entries or a snapshot since `last` rose.
    refusal: Option<String>,
}

/// Append or snapshot that waits for its answer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sent {
    pub(super) vote: Vote,
    /// Entry that the member must have already.
    pub(super) previous: Option<LogId>,
    /// Last entry that the member has after a success.
    pub(super) last: Option<LogId>,
    /// Number of the member's losses that were known when the call was made.
    losses: u64,
}

/// Meaning of an answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Noted {
    /// The answer fits the earlier ones.
    Consistent,
    /// The member no longer has the last entry that it acknowledged, which is this one.
    Lost(LogPosition),
    /// The member has lost entries since the call was made, so the success proves nothing.
    Outdated,
}

impl Acknowledged {
    /// Returns the record of a call that is made now.
    pub(super) fn send(
        &self,
        member: RaftId,
        vote: Vote,
        previous: Option<LogId>,
        last: Option<LogId>,
    ) -> Sent {
        let losses = self.0.borrow().get(&member).map_or(0, |known| known.losses);
        Sent { vote, previous, last, losses }
    }

    /// Notes the answer of a member. Only the term of one leader counts: entries of an earlier one may have been
    /// replaced.
    pub(super) fn note(&self, member: RaftId, sent: &Sent, reply: &AppendEntriesResponse<Types>) -> Noted {
        let mut all = self.0.borrow_mut();
        let known = all.entry(member).or_default();
        if known.vote != Some(sent.vote) {
            *known = Known { vote: Some(sent.vote), losses: known.losses, ..Known::default() };
        }
        let last = match reply {
            AppendEntriesResponse::Success => LogPosition::of(sent.last.as_ref()),
            AppendEntriesResponse::PartialSuccess(last) => LogPosition::of(last.as_ref()),
            AppendEntriesResponse::Conflict => {
                let lacks = LogPosition::of(sent.previous.as_ref());
                if lacks == LogPosition::START || lacks > known.last {
                    return Noted::Consistent;
                }
                known.losses += 1;
                return Noted::Lost(std::mem::take(&mut known.last));
            }
            AppendEntriesResponse::HigherVote(_) => return Noted::Consistent,
        };
        if sent.losses != known.losses && !broken::is(Broken::LateSuccessCounted) {
            return Noted::Outdated;
        }
        if last > known.last {
            (known.last, known.refusal) = (last, None);
        }
        Noted::Consistent
    }

    /// Notes why a member refuses entries or a snapshot. The reason is kept until the member acknowledges more.
    pub(super) fn set_refusal(&self, member: RaftId, why: Option<String>) {
        self.0.borrow_mut().entry(member).or_default().refusal = why;
    }

    /// Returns the reason for which a member refuses entries or a snapshot.
    pub(super) fn refusal(&self, member: RaftId) -> Option<String> {
        self.0.borrow().get(&member)?.refusal.clone()
    }
}

#[cfg(test)]
mod tests {
    use AppendEntriesResponse::{Conflict, PartialSuccess, Success};

    use super::*;
    use crate::ids::{LogIndex, Term};

    fn at(index: u64) -> LogPosition {
        LogPosition { term: Term(1), index: LogIndex(index) }
    }

    fn id(index: u64) -> Option<LogId> {
        at(index).log_id()
    }

    #[test]
    fn a_member_that_lacks_what_it_acknowledged_is_told_from_one_that_lags() {
        let (all, member, vote) =
            (Acknowledged::default(), RaftId::of(2), Vote::new_committed(3, RaftId::of(1)));
        let note = |vote, previous, last, reply| {
            all.note(member, &all.send(member, vote, id(previous), id(last)), &reply)
        };
        assert_eq!(note(vote, 9, 9, Conflict), Noted::Consistent, "it never had entry 9");
        assert_eq!(note(vote, 4, 8, Success), Noted::Consistent);
        assert_eq!(note(vote, 8, 12, PartialSuccess(id(10))), Noted::Consistent);
        assert_eq!(note(vote, 11, 11, Conflict), Noted::Consistent, "it acknowledged up to 10");
        let later = Vote::new_committed(4, RaftId::of(1));
        assert_eq!(note(later, 10, 10, Conflict), Noted::Consistent, "another leader was in between");
        assert_eq!(note(later, 2, 6, Success), Noted::Consistent);
        assert_eq!(note(later, 5, 5, Conflict), Noted::Lost(at(6)));
        assert_eq!(note(later, 4, 4, Conflict), Noted::Consistent, "told once");
    }

    #[test]
    fn a_success_counts_only_if_no_loss_of_that_member_was_found_since_its_call() {
        let (all, vote) = (Acknowledged::default(), Vote::new_committed(3, RaftId::of(1)));
        let (member, other) = (RaftId::of(2), RaftId::of(3));
        let send = |to, previous, last| all.send(to, vote, id(previous), id(last));
        assert_eq!(all.note(member, &send(member, 4, 8), &Success), Noted::Consistent);
        let (late, beside) = (send(member, 8, 12), send(other, 8, 12));
        assert_eq!(all.note(member, &send(member, 8, 8), &Conflict), Noted::Lost(at(8)));
        assert_eq!(all.note(member, &late, &Success), Noted::Outdated);
        assert_eq!(all.note(member, &late, &PartialSuccess(id(9))), Noted::Outdated);
        assert_eq!(all.note(other, &beside, &Success), Noted::Consistent);
        assert_eq!(all.note(member, &send(member, 9, 9), &Conflict), Noted::Consistent, "9 never counted");
        assert_eq!(all.note(member, &send(member, 2, 12), &Success), Noted::Consistent);
    }
}
