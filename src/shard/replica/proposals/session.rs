//! The node's session in a shard. Proposals are numbered within a session, so that each is applied at most once.
//!
//! A committed entry opens the session. The session's record is durable on this disk, and reserves numbers in blocks.
//! So a restart never uses a number twice. Committed entries also retire the sessions in which no node proposes any
//! more.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::attempt::Encoded;
use super::session_numbers::{NoProposalId, ProposalId, Session, StoredSession};
use super::state::Proposals;
use crate::base::broken::{self, Broken};
use crate::base::ids::{LogIndex, Nanos, NodeId, SessionId};
use crate::base::limits::{PROPOSE_TIMEOUT, SESSION_NUMBERS_RESERVED, SESSIONS_MAX};
use crate::base::log_target;
use crate::raft::GroupRole;
use crate::shard::types::change::ChangeError;
use crate::state::manifest::{Command, Outcome, Refusal};
use crate::store::records::{SessionFileError, SessionRecord};
use crate::uring::{Core, Errno, Priority, deadline};

/// Longest time for which a node applies missing entries before it continues the session of an earlier process.
const APPLIED_WITHIN: Nanos = Nanos::from_secs(3);

/// Guard of the one task that may open the session or reserve numbers.
struct Turn<'a>(&'a Proposals);

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.0.session_busy.set(false);
        self.0.replica.changed.notify();
    }
}

impl Proposals {
    /// Reads the session record of an earlier process. A damaged record is set aside: a session under a new id replaces
    /// the old one, which is retired.
    pub(crate) async fn load_session(&self) -> Result<(), SessionFileError> {
        let record = match SessionRecord::load(&self.replica.journal).await {
            Err(error) if error.is_damage() => {
                let shard = self.replica.id;
                tracing::error!(
                    target: log_target::REPLICA,
                    %error,
                    %shard,
                    "the damaged session file is set aside, and a new session begins"
                );
                let aside = SessionRecord::set_damaged_aside(&self.replica.journal).await;
                aside.map_err(|errno| SessionFileError::Disk { errno })?;
                None
            }
            loaded => loaded?,
        };
        self.kept_session.set(StoredSession::Earlier(record));
        Ok(())
    }

    /// Sets whether new proposals wait for the outcome of one that an earlier process has made. A newer number would
    /// make the manifest forget that outcome.
    pub(crate) fn hold_numbers(&self, is_held: bool) {
        self.is_held.set(is_held);
    }

    /// Notes that the outcome of this number will not be asked for again.
    pub(crate) fn finish(&self, session: SessionId, number: u64) {
        if let Some(open) = self.session.borrow_mut().as_mut().filter(|open| open.id() == session) {
            open.finish(number);
        }
    }

    /// Returns a number to propose under. The session is open, and the number is reserved on this disk.
    pub(super) async fn ticket(self: &Rc<Self>, until: Nanos) -> Result<ProposalId, ChangeError> {
        let is_settled = || (!self.is_held.get()).then_some(());
        let settled = deadline(until, self.replica.changed.until(is_settled)).await;
        settled.map_err(|_| ChangeError::NoLeader { last: self.replica.group().leader() })?;
        loop {
            let ticket = self.session.borrow_mut().as_mut().map(Session::ticket);
            match ticket {
                Some(Ok(ticket)) => return Ok(ticket),
                Some(Err(NoProposalId::Full)) => return Err(ChangeError::TooMany),
                Some(Err(NoProposalId::Unreserved)) | None => {}
            }
            if self.session_busy.replace(true) {
                let is_free = || (!self.session_busy.get()).then_some(());
                let free = deadline(until, self.replica.changed.until(is_free)).await;
                free.map_err(|_| ChangeError::NoLeader { last: self.replica.group().leader() })?;
                continue;
            }
            let _turn = Turn(self);
            let open = self.session.borrow().as_ref().map(|open| (open.id(), open.reserved()));
            // Both calls are rare. They are boxed to keep the future of a proposal small.
            match open {
                None => Box::pin(self.open_session(until)).await?,
                Some((session, reserved)) => Box::pin(self.reserve(session, reserved)).await?,
            }
        }
    }

    /// Forgets a session that the manifest no longer has. The next proposal opens another one, under a new id.
    pub(crate) fn forget_session(&self, session: SessionId) {
        let mut open = self.session.borrow_mut();
        if open.as_ref().is_some_and(|open| open.id() == session) {
            *open = None;
            self.kept_session.set(StoredSession::Earlier(None));
        }
    }

    pub(super) async fn reserve(&self, session: SessionId, reserved: u64) -> Result<(), ChangeError> {
        let record = SessionRecord { session, reserved: reserved + SESSION_NUMBERS_RESERVED };
        record.store(&self.replica.journal).await.map_err(disk)?;
        if let Some(open) = self.session.borrow_mut().as_mut().filter(|open| open.id() == session) {
            open.reserve(record.reserved);
        }
        Ok(())
    }

    /// Opens the session of an earlier start again, or one under a new id. The session's record is durable before the
    /// first proposal in it.
    async fn open_session(self: &Rc<Self>, until: Nanos) -> Result<(), ChangeError> {
        loop {
            let (record, first) = self.reserved_record().await?;
            let session = record.session;
            let opened = match self
                .propose_until_answered(Encoded::v1(&Command::OpenSession { session }.encode()), until)
                .await
            {
                // Only the opening has an unknown outcome. The change itself was never sent.
                Err(ChangeError::OutcomeUnknown) => {
                    return Err(ChangeError::NoLeader { last: self.replica.group().leader() });
                }
                opened => opened?,
            };
            match opened.outcome {
                Outcome::SessionOpened if !self.is_current(session, first, opened.index).await => {}
                Outcome::SessionOpened => {
                    self.session.replace(Some(Session::new(session, first, record.reserved)));
                    self.session_opened(opened.index);
                    self.retire_soon();
                    return Ok(());
                }
                // This node was removed, or has come back in another incarnation.
                Outcome::Refused(Refusal::SessionRetired) => {
                    self.kept_session.set(StoredSession::Earlier(None))
                }
                Outcome::Refused(refusal) => return Err(ChangeError::refused(refusal)),
                // Only a faulty member, or one of another build, answers this.
                Outcome::Applied { .. } | Outcome::SessionRetired => {
                    tracing::error!(
                        target: log_target::REPLICA,
                        shard = %self.replica.id,
                        "a member gave the opening of a session another answer"
                    );
                    return Err(ChangeError::OutcomeUnknown);
                }
            }
        }
    }

    /// Returns the session record on the disk, and the first of its reserved numbers that was never used.
    async fn reserved_record(&self) -> Result<(SessionRecord, u64), ChangeError> {
        let earlier = match self.kept_session.get() {
            StoredSession::Reserved { record, first } => return Ok((record, first)),
            StoredSession::Earlier(earlier) => earlier,
        };
        let fresh = || SessionRecord {
            session: SessionId::of(self.replica.node, Core::current().random()),
            reserved: 0,
        };
        let earlier = earlier.unwrap_or_else(fresh);
        // A data root that was restored from a backup may have an older record than the manifest.
        let first = earlier.reserved.max(self.number_after_known(earlier.session));
        let record = SessionRecord { reserved: first + SESSION_NUMBERS_RESERVED, ..earlier };
        record.store(&self.replica.journal).await.map_err(disk)?;
        self.kept_session.set(StoredSession::Reserved { record, first });
        Ok((record, first))
    }

    /// Returns whether no number from `first` on was used in a session that the entry at `index` opened again. The data
    /// root may have been set back to an earlier state, manifest included. A proposal under a number that it used later
    /// would be answered with the outcome of another proposal. So the node first applies the log up to the entry. If
    /// that takes long, it begins a new session.
    async fn is_current(&self, session: SessionId, first: u64, index: LogIndex) -> bool {
        if first == 0 || broken::is(Broken::NumbersRepeated) {
            return true;
        }
        let end = Core::current().now().plus(APPLIED_WITHIN);
        let is_applied = || (self.replica.manifest().applied() >= index).then_some(());
        let applied = deadline(end, self.replica.changed.until(is_applied)).await.is_ok();
        if applied && self.number_after_known(session) <= first {
            return true;
        }
        let record = SessionRecord { session, reserved: first };
        self.kept_session.set(StoredSession::Earlier(applied.then_some(record)));
        false
    }

    fn number_after_known(&self, session: SessionId) -> u64 {
        let state = self.replica.manifest();
        state.session(session).map_or(0, |session| session.next_number())
    }

    /// Starts a task that retires the sessions in which no node proposes any more.
    pub(crate) fn retire_soon(self: &Rc<Self>) {
        if !self.retiring.replace(true) {
            self.replica.spawn(Priority::Urgent, Rc::clone(self).retire());
        }
    }

    async fn retire(self: Rc<Self>) {
        let until = Core::current().now().plus(PROPOSE_TIMEOUT);
        // Waits until the opening of this node's own session is applied here: older sessions are told by it.
        let is_known = || {
            let open = self.session.borrow().as_ref().map(Session::id);
            open.is_none_or(|id| self.replica.manifest().session(id).is_some()).then_some(())
        };
        let _in_time = deadline(until, self.replica.changed.until(is_known)).await;
        for session in self.left_behind() {
            let retired = self
                .propose_until_answered(Encoded::v1(&Command::RetireSession { session }.encode()), until)
                .await;
            match retired {
                Ok(_) => tracing::debug!(
                    target: log_target::REPLICA,
                    %session,
                    shard = %self.replica.id,
                    "an old session is retired"
                ),
                // The next derivation, or the next change of members, tries again to retire the session.
                Err(error) => {
                    tracing::debug!(
                        target: log_target::REPLICA,
                        ?error,
                        %session,
                        shard = %self.replica.id,
                        "an old session stays for now"
                    );
                    break;
                }
            }
        }
        self.retiring.set(false);
    }

    fn left_behind(&self) -> Vec<SessionId> {
        let state = self.replica.manifest();
        let sessions: Vec<_> = state.sessions().map(|(id, session)| (id, session.opened)).collect();
        let is_leader = self.replica.group().watermarks().role == GroupRole::Leader;
        // A node that returns asks for the outcome of its last proposal, so its session goes only to make room.
        let is_crowded = sessions.len() > SESSIONS_MAX / 2;
        let members: Option<BTreeSet<NodeId>> =
            (is_leader && is_crowded).then(|| self.replica.members().into_iter().collect());
        let open = self.session.borrow().as_ref().map(Session::id);
        left_behind(&sessions, self.replica.node, open, members.as_ref())
    }
}

/// Returns the sessions in which no node proposes any more:
/// - sessions of this node that are older than its open session
/// - sessions of nodes that are no members, if `members` is given: only the leader knows them
fn left_behind(
    sessions: &[(SessionId, LogIndex)],
    node: NodeId,
    open: Option<SessionId>,
    members: Option<&BTreeSet<NodeId>>,
) -> Vec<SessionId> {
    let opened = sessions.iter().find(|(id, _)| Some(*id) == open).map(|(_, opened)| *opened);
    let is_left = |(id, at): &&(SessionId, LogIndex)| {
        let owner = id.node();
        let is_older = owner == node && opened.is_some_and(|opened| *at < opened);
        is_older || members.is_some_and(|members| owner != node && !members.contains(&owner))
    };
    sessions.iter().filter(is_left).map(|(id, _)| *id).collect()
}

fn disk(errno: Errno) -> ChangeError {
    let why = format!("the session's file: {errno}");
    if errno.is_disk_full() { ChangeError::DiskFull { why } } else { ChangeError::Disk { why } }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(node: u64, chance: u8) -> SessionId {
        SessionId::of(NodeId(node), [chance; 8])
    }

    #[test]
    fn a_node_retires_its_older_sessions_and_none_of_another_node() {
        let at = LogIndex;
        let sessions = [(id(1, 1), at(2)), (id(1, 2), at(9)), (id(1, 3), at(12)), (id(2, 1), at(3))];
        assert_eq!(
            left_behind(&sessions, NodeId(1), Some(id(1, 2)), None),
            [id(1, 1)],
            "a later one may live"
        );
        assert_eq!(left_behind(&sessions, NodeId(1), None, None), [], "without an open one nothing is known");
        assert_eq!(left_behind(&sessions, NodeId(1), Some(id(1, 9)), None), [], "nor before it is applied");
    }

    #[test]
    fn the_leader_retires_the_sessions_of_nodes_that_were_removed() {
        let sessions = [(id(1, 1), LogIndex(2)), (id(2, 1), LogIndex(3)), (id(3, 1), LogIndex(4))];
        let members = BTreeSet::from([NodeId(1), NodeId(2)]);
        assert_eq!(left_behind(&sessions, NodeId(1), Some(id(1, 1)), Some(&members)), [id(3, 1)]);
        assert_eq!(left_behind(&sessions, NodeId(2), Some(id(2, 1)), None), [], "only the leader knows");
    }
}
