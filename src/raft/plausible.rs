//! Sanity checks on messages of faulty members. openraft assumes these invariants: a message that breaks one would stop
//! this node, or end the group for good.

use crate::base::limits::TERM_LEAP_MAX;
use crate::base::wire::CodecError;

use super::types::{Entry, LogId, LogPosition, Vote};

/// Returns the codec error for an implausible value.
fn no(of: &'static str) -> CodecError {
    CodecError::Unknown { of, found: 0 }
}

/// Checks that the entries follow each other and `before`, and that no entry has a later term than its leader. openraft
/// assumes this order, and the log stops the node if it is broken.
pub(super) fn check_order(vote: &Vote, before: Option<&LogId>, entries: &[Entry]) -> Result<(), CodecError> {
    let mut last = before.map_or((0, 0), |id| (id.committed_leader_id().term, id.index));
    let mut is_first = before.is_none();
    for entry in entries {
        let found = (entry.log_id.committed_leader_id().term, entry.log_id.index);
        let next = if is_first { Some(0) } else { last.1.checked_add(1) };
        if Some(found.1) != next || found.0 < last.0 || found.0 > vote.leader_id().term {
            return Err(no("place in the log"));
        }
        (last, is_first) = (found, false);
    }
    Ok(())
}

/// Checks that the vote is a leader's: a quorum has granted it.
pub(super) fn leaders(vote: Vote) -> Result<Vote, CodecError> {
    if vote.committed { Ok(vote) } else { Err(no("leader's vote")) }
}

/// Checks that the vote is a candidate's: no quorum has granted it yet.
pub(super) fn candidates(vote: Vote) -> Result<Vote, CodecError> {
    if vote.committed { Err(no("candidate's vote")) } else { Ok(vote) }
}

/// Checks that elections can have reached the vote's term since the term `known`. A node that knows no term yet accepts
/// any.
pub(super) fn check_leap(vote: &Vote, known: u64) -> Result<(), CodecError> {
    if known == 0 || vote.leader_id.term.saturating_sub(known) <= TERM_LEAP_MAX {
        Ok(())
    } else {
        Err(no("term so far ahead"))
    }
}

/// Returns the vote of an answer, limited to what the caller may believe. A later vote makes no node a leader, and its
/// term is at most `TERM_LEAP_MAX` ahead of the caller's. A term beyond that is not an error: the caller has to catch
/// up with a member that was led so far ahead, in several steps.
pub(super) fn believed(answered: Vote, asked_by: Vote) -> Vote {
    let theirs = answered.leader_id;
    let ours = asked_by.leader_id;
    if answered == asked_by || theirs.term <= ours.term {
        return answered;
    }
    Vote::new(theirs.term.min(ours.term.saturating_add(TERM_LEAP_MAX)), theirs.voted_for)
}

/// Checks that a snapshot does not contradict the committed entries. A snapshot of a later term at an index that is
/// committed already belongs to another history.
pub(super) fn check_history(snapshot: LogPosition, committed: LogPosition) -> Result<(), CodecError> {
    let is_other = snapshot > committed && snapshot.index <= committed.index;
    if is_other { Err(no("snapshot of what is committed here")) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::{LogIndex, Term};
    use crate::raft::types::RaftId;

    #[test]
    fn one_message_cannot_exhaust_the_terms() {
        let of = |term| Vote::new(term, RaftId::of(2));
        for (term, known) in [(5, 4), (3, 9), (TERM_LEAP_MAX, 0), (u64::MAX, u64::MAX - 1)] {
            assert_eq!(check_leap(&of(term), known), Ok(()), "{term} after {known}");
        }
        for (term, known) in [(TERM_LEAP_MAX + 2, 1), (u64::MAX, 7)] {
            assert!(check_leap(&of(term), known).is_err(), "{term} after {known}");
        }
        assert_eq!(check_leap(&of(u64::MAX), 0), Ok(()), "who knows none takes any");
    }

    #[test]
    fn a_reply_elects_no_leader_and_a_far_term_is_reached_in_steps() {
        let ours = Vote::new_committed(4, RaftId::of(1));
        assert_eq!(believed(ours, ours), ours, "it agrees");
        assert_eq!(
            believed(Vote::new_committed(3, RaftId::of(2)), ours),
            Vote::new_committed(3, RaftId::of(2)),
            "a late one"
        );
        assert_eq!(
            believed(Vote::new_committed(5, RaftId::of(1)), ours),
            Vote::new(5, RaftId::of(1)),
            "nobody has elected the asker"
        );
        let far = Vote::new(3 * TERM_LEAP_MAX, RaftId::of(2));
        let mut steps = vec![ours.leader_id.term];
        while *steps.last().expect("one") < far.leader_id.term {
            steps.push(believed(far, Vote::new(steps[steps.len() - 1], RaftId::of(1))).leader_id.term);
        }
        assert_eq!(steps.len(), 4, "{steps:?}");
    }

    #[test]
    fn a_snapshot_is_later_or_known_but_never_of_another_history() {
        let point = |term, index| LogPosition { term: Term(term), index: LogIndex(index) };
        for sound in [point(3, 11), point(2, 10), point(1, 4), LogPosition::START] {
            assert_eq!(check_history(sound, point(2, 10)), Ok(()), "{sound}");
        }
        for other in [point(3, 10), point(9, 1)] {
            assert!(check_history(other, point(2, 10)).is_err(), "{other}");
        }
    }
}
