//! Entries that each member acknowledged to this leader. A member that lacks one of them was set back to an earlier
//! state: by a backup of its data root, or by a disk that lost what it had flushed.

use std::cell::RefCell;
use std::collections::BTreeMap;

use openraft::raft::{AppendError, AppendResult};

use super::error::CallError;
use crate::base::remote_reason::RemoteReason;
use crate::raft::types::{LogPosition, RaftId, Types, Vote};

/// Last entry that each member acknowledged, in the term of one leader.
#[derive(Debug, Default)]
pub(super) struct Acknowledged(RefCell<BTreeMap<RaftId, Known>>);

#[derive(Debug, Default)]
struct Known {
    vote: Option<Vote>,
    last: LogPosition,
    /// Reason for which the member has refused entries or a snapshot since `last` rose.
    refusal: Option<CallError>,
}

impl Acknowledged {
    /// Notes a member's answer to the leader of `vote`. If the member no longer has the last entry that it
    /// acknowledged, returns that entry. Only the term of one leader counts: entries of an earlier one may have been
    /// replaced. `before` is the member's last acknowledgement when the request was sent. A refusal says nothing about
    /// later ones, because requests overtake each other.
    pub(super) fn note(
        &self,
        member: RaftId,
        vote: Vote,
        before: LogPosition,
        reply: &AppendResult<Types>,
    ) -> Option<LogPosition> {
        let mut all = self.0.borrow_mut();
        let known = all.entry(member).or_default();
        // Answers of an earlier term may still arrive.
        if known.vote > Some(vote) {
            return None;
        }
        if known.vote != Some(vote) {
            *known = Known { vote: Some(vote), ..Known::default() };
        }
        match reply {
            Ok(last) => {
                let last = LogPosition::of(last.as_ref());
                if last > known.last {
                    (known.last, known.refusal) = (last, None);
                }
                None
            }
            Err(AppendError::Conflict { log_id, .. }) => (LogPosition::of(Some(log_id))
                <= known.last.min(before))
            .then(|| std::mem::take(&mut known.last)),
            Err(AppendError::HigherVote(_)) => None,
        }
    }

    /// Notes why a member refuses entries or a snapshot. The reason is kept until the member acknowledges more.
    pub(super) fn set_refusal(&self, member: RaftId, why: Option<CallError>) {
        self.0.borrow_mut().entry(member).or_default().refusal = why;
    }

    /// Returns the last entry that a member has acknowledged to the leader of `vote`.
    pub(super) fn last(&self, member: RaftId, vote: Vote) -> LogPosition {
        let all = self.0.borrow();
        all.get(&member).filter(|known| known.vote == Some(vote)).map(|known| known.last).unwrap_or_default()
    }

    /// Returns whether a member has refused a snapshot for lack of room.
    pub(super) fn lacks_room(&self, member: RaftId) -> bool {
        let all = self.0.borrow();
        let refusal = all.get(&member).and_then(|known| known.refusal.as_ref());
        refusal.is_some_and(|why| why.reason() == RemoteReason::NoRoom)
    }

    /// Returns the reason for which a member refuses entries or a snapshot.
    pub(super) fn refusal(&self, member: RaftId) -> Option<String> {
        self.0.borrow().get(&member)?.refusal.as_ref().map(ToString::to_string)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::{LogIndex, Term};

    fn at(index: u64) -> LogPosition {
        LogPosition { term: Term(1), index: LogIndex(index) }
    }

    #[test]
    fn a_member_that_lacks_what_it_acknowledged_is_told_from_one_that_lags() {
        let all = Acknowledged::default();
        let member = RaftId::of(2);
        let vote = Vote::new_committed(3, RaftId::of(1));
        let has = |vote, last| all.note(member, vote, at(0), &Ok(at(last).log_id()));
        let lacks = |vote, index| {
            let log_id = at(index).log_id().expect("an entry");
            all.note(member, vote, all.last(member, vote), &Err(AppendError::Conflict { log_id, hint: None }))
        };
        assert_eq!(lacks(vote, 9), None, "it never had entry 9");
        assert_eq!([has(vote, 10), has(vote, 8)], [None, None]);
        assert_eq!(lacks(vote, 11), None, "it acknowledged up to 10");
        let later = Vote::new_committed(4, RaftId::of(1));
        assert_eq!(lacks(later, 10), None, "another leader was in between");
        assert_eq!(has(later, 6), None);
        assert_eq!(has(vote, 2), None, "a late answer");
        assert_eq!(lacks(later, 5), Some(at(6)));
        assert_eq!(lacks(later, 4), None, "told once");
    }

    /// Under 500 clients, the leader logged that its followers had lost entries.
    #[test]
    fn a_refusal_that_an_acknowledgement_has_overtaken_is_no_loss() {
        let all = Acknowledged::default();
        let member = RaftId::of(2);
        let vote = Vote::new_committed(3, RaftId::of(1));
        let before = all.last(member, vote);
        let refusal = Err(AppendError::Conflict { log_id: at(7).log_id().expect("an entry"), hint: None });
        assert_eq!(all.note(member, vote, before, &Ok(at(7).log_id())), None);
        assert_eq!(all.note(member, vote, before, &refusal), None);
        assert_eq!(all.note(member, vote, all.last(member, vote), &refusal), Some(at(7)));
    }
}
