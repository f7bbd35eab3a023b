//! Entries of growing files in the manifest: proposes their commands, and keeps this node's copies in step with them.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::end::End;
use super::state::{Tail, disk, parse_path};
use super::survey::ANSWER;
use crate::broken::{self, Broken};
use crate::cluster::Level;
use crate::ids::{LogIndex, Nanos};
use crate::manifest::{CommandV10, GrowingFile, Opener, Opening, Outcome, Reason, Refusal, State};
use crate::segment::RelativePath;
use crate::shard::context::{Inner, Shard};
use crate::shard::proposals::{Encoded, ProposalError};
use crate::tail::{History, Listing, Reach, TailPlace};
use crate::types::tail::TailError;
use crate::uring::{Core, Priority, deadline, sleep, timeout};

/// Pause before the leader is asked again.
const RETRY: Nanos = Nanos::from_millis(20);

impl Shard {
    /// Ends a growing file without a segment. Returns whether the manifest had the file. With `by_engine`, the file of
    /// this node's engine stays at its path.
    ///
    /// # Errors
    /// The level is too low, the path is registered, this node may not write, or no leader has answered.
    pub async fn remove_tail(&self, path: &str, by_engine: bool, within: Nanos) -> Result<bool, TailError> {
        let (inner, until) = (&self.0, Core::current().now().plus(within));
        let path = parse_path(path)?;
        inner.be_current(until).await?;
        inner.need_tail_level(Level::GROWING).await?;
        inner.until_adopted(path.as_str(), until).await?;
        let (path, tail) = (path.as_str(), inner.tails.get(path.as_str()));
        tail.iter().for_each(|tail| tail.stays_with_engine.set(by_engine));
        let command = |ticket| CommandV10::Remove { ticket, path: path.to_owned() };
        let removed = async {
            let done =
                inner.propose_with_ticket(&command, until).await.map_err(|error| inner.tail_error(error))?;
            inner.until_applied(done.index, until).await.map(|()| done)
        };
        let removed =
            removed.await.inspect_err(|_| tail.iter().for_each(|tail| tail.stays_with_engine.set(false)))?;
        let is_registered = removed.unchanged > 0 && self.group().machine().borrow().by_path(path).is_some();
        if is_registered { Err(TailError::Registered) } else { Ok(removed.unchanged == 0) }
    }

    /// Returns the paths of the growing files that the shard had at some time during the call.
    ///
    /// # Errors
    /// The level is too low, or no leader has answered.
    pub async fn growing_files(&self, within: Nanos) -> Result<Vec<String>, TailError> {
        self.0.be_current(Core::current().now().plus(within)).await?;
        self.0.need_tail_level(Level::GROWING).await?;
        let mut paths: BTreeSet<String> = self.0.unlisted_paths().into_iter().collect();
        paths.extend(self.group().machine().borrow().all_growing().map(|file| file.path.clone()));
        Ok(paths.into_iter().collect())
    }

    /// Waits until this node's copy has every append that was acknowledged before the call. Returns the copy's end.
    ///
    /// # Errors
    /// The file has ended or is lost, too few voters answer, or the time is over.
    pub async fn catch_up_tail(&self, path: &str, within: Nanos) -> Result<TailPlace, TailError> {
        let (inner, until) = (&self.0, Core::current().now().plus(within));
        inner.be_current(until).await?;
        inner.need_tail_level(Level::GROWING).await?;
        inner.until_adopted(path, until).await?;
        let (id, mut due) = (inner.entry_at(path).ok_or_else(|| inner.why_ended(path))?.id, None::<Reach>);
        loop {
            let file =
                inner.entry_at(path).filter(|file| file.id == id).ok_or_else(|| inner.why_ended(path))?;
            let survey = inner.survey_tails(&file.voters.iter().map(|(node, _)| *node).collect()).await;
            // The voters may have ended their copies for an entry that this node has not applied.
            inner.be_current(until).await?;
            let found = survey.furthest_of(&file);
            // A busy writer is always ahead of its replicas, so the first answer stays the goal.
            due = due.into_iter().chain(found.clone().ok()).min();
            let tail = inner.tails.get(path).filter(|tail| tail.id() == Some(id));
            let reached = || {
                let history =
                    tail.as_ref().map(|tail| tail.state.borrow().copy.history.clone()).unwrap_or_default();
                let is_there = tail.as_ref().is_none_or(|tail| !tail.is_gone.get());
                (is_there && (due? <= history.rank() || (due?.1 == 0 && history.is_empty())))
                    .then(|| history.place(history.len()))
            };
            let changed = tail.as_ref().map_or(&inner.changed, |tail| &tail.changed);
            let is_same = || inner.entry_at(path).is_some_and(|file| file.id == id);
            match timeout(ANSWER, changed.until(reached)).await {
                Ok(place) if is_same() => return Ok(place),
                _ if found == Err(TailError::Lost) && is_same() => return Err(TailError::Lost),
                _ if inner.stopped.get() => return Err(TailError::Stopped),
                _ if Core::current().now() < until => {}
                _ => return Err(found.err().unwrap_or(TailError::TimedOut { durable: 0 })),
            }
        }
    }
}

impl Inner {
    /// Returns whether growing files have entries. After a start, the manifest may show the level before the cluster
    /// group does.
    pub(super) fn lists_tails(&self) -> bool {
        self.proposals.level.get() >= Level::GROWING || self.group().machine().borrow().lists_growing()
    }

    /// Fails unless the cluster has this level.
    pub(super) async fn need_tail_level(&self, level: Level) -> Result<(), TailError> {
        if self.lists_tails() || self.reaches_level(level).await {
            Ok(())
        } else {
            Err(TailError::LevelTooLow)
        }
    }

    /// Returns the entry of a path, as far as this node has applied the log.
    pub(super) fn entry_at(&self, path: &str) -> Option<Rc<GrowingFile>> {
        self.group().machine().borrow().growing(path).cloned()
    }

    /// Returns the error for a path that has no entry.
    pub(super) fn why_ended(&self, path: &str) -> TailError {
        match self.group().machine().borrow().by_path(path) {
            Some(_) => TailError::Registered,
            None => TailError::Removed,
        }
    }

    /// Waits until this node has applied all that was committed before the call. Returns that index.
    pub(super) async fn be_current(&self, until: Nanos) -> Result<LogIndex, TailError> {
        loop {
            let left = until.since(Core::current().now()).max(ANSWER);
            match self.group().read_barrier(left).await {
                Ok(index) => return Ok(index),
                Err(_) if self.stopped.get() => return Err(TailError::Stopped),
                Err(_) if Core::current().now() >= until => return Err(self.no_leader()),
                Err(_) => sleep(RETRY).await,
            }
        }
    }

    /// Commits an opening. Returns `None` if its condition has failed, or a later opening has followed at once.
    pub(super) async fn list_opening(
        self: &Rc<Self>,
        path: &RelativePath,
        opener: Opener,
        above: u64,
        is_owned: bool,
        until: Nanos,
    ) -> Result<Option<Rc<GrowingFile>>, TailError> {
        let promised =
            self.tails.get(path.as_str()).map_or(0, |tail| tail.state.borrow().copy.promised.epoch);
        let opening = Opening {
            path: path.as_str().to_owned(),
            node: self.node,
            opener,
            ticket: None,
            above: above.max(promised),
            voters: self.group().voters().into_iter().collect(),
            is_owned,
        };
        let proposed = if matches!(opener, Opener::Completion { .. }) {
            self.propose_plain(&CommandV10::Open(opening), until).await
        } else {
            let command = |ticket| CommandV10::Open(Opening { ticket: Some(ticket), ..opening.clone() });
            self.propose_with_ticket(&command, until).await.map(|done| done.index)
        };
        let index = match proposed {
            Err(ProposalError::Refused(Refusal::Outdated)) => return Ok(None),
            proposed => proposed.map_err(|error| self.tail_error(error))?,
        };
        self.until_applied(index, until).await?;
        Ok(self.entry_at(path.as_str()).filter(|file| file.changed_at == index))
    }

    /// Commits a command that needs no session, because applying it again changes nothing.
    pub(super) async fn propose_plain(
        &self,
        command: &CommandV10,
        until: Nanos,
    ) -> Result<LogIndex, ProposalError> {
        let answered = self.propose_until_answered(Encoded::v10(&command.encode()), until).await?;
        match answered.outcome {
            Outcome::Refused(refusal) => Err(ProposalError::Refused(refusal)),
            Outcome::Applied { .. } | Outcome::SessionOpened | Outcome::SessionRetired => Ok(answered.index),
        }
    }

    /// Returns this node's copy of a listed file, for a step that promises or acknowledges. Returns `None` if the file
    /// has ended.
    pub(super) async fn listed_copy(&self, file: &GrowingFile) -> Result<Option<Rc<Tail>>, TailError> {
        self.name_folder().await?;
        self.copy_of(file).await
    }

    /// Returns this node's copy of a listed file, and creates it if there is none. Returns `None` if the file has
    /// ended.
    pub(super) async fn copy_of(&self, file: &GrowingFile) -> Result<Option<Rc<Tail>>, TailError> {
        let tail = self.tail_at(&parse_path(&file.path)?).await?;
        let is_open = self.entry_at(&file.path).is_some_and(|now| now.id == file.id);
        if is_open {
            tail.list_as(file);
        } else {
            self.tails.forget_unused(&tail);
        }
        Ok(Some(tail).filter(|tail| is_open && tail.id() == Some(file.id) && !tail.is_gone.get()))
    }

    /// Compares the copies with the manifest. A copy ends once this node has applied its opening, and the manifest no
    /// longer has the file.
    pub(in crate::shard) fn compare_tails(self: &Rc<Self>, state: &State) {
        for tail in self.tails.all() {
            let file = state.growing(tail.path.as_str());
            let was_listed = tail.id().is_some();
            file.iter().for_each(|file| tail.list_as(file));
            if !was_listed && tail.id().is_some() {
                // This node has missed entries. The copy may be that of an earlier file of this name.
                let is_seen = state.has_changed_growing() && tail.id() == Some(state.applied());
                if !is_seen && !tail.state.borrow().copy.history.is_empty() {
                    tail.state.borrow_mut().set_partial(true);
                }
                drop(Core::current().spawn(Priority::Urgent, Rc::clone(&tail).record_adoption()));
            }
            tail.writing.borrow().iter().for_each(|writing| writing.nudged.notify());
            let Some(id) = tail.id().filter(|id| *id <= state.applied()) else { continue };
            if file.is_some_and(|file| file.id == id) {
                continue;
            }
            match state.by_path(tail.path.as_str()) {
                Some(entry) if self.store.is_held(entry.id, entry.root) => self.tail_landed(entry),
                // The copy ends when it has become the segment.
                Some(entry) => tail.stop_writer(entry.origin == self.node),
                None if broken::is(Broken::TailEndIgnored) => {}
                None => self.end_tail(&tail, End::Removed),
            }
        }
        self.tails.wake();
    }

    /// Returns the paths of this node's copies whose files are from before level 10, and still grow.
    pub(super) fn unlisted_paths(&self) -> Vec<String> {
        let is_unlisted = |tail: &Rc<Tail>| {
            let is_registered = self.group().machine().borrow().by_path(tail.path.as_str()).is_some();
            let is_open = tail.doubt.borrow().is_none() && !is_registered;
            is_open && tail.id().is_none() && tail.state.borrow().copy.history != History::default()
        };
        self.tails.all().into_iter().filter(is_unlisted).map(|tail| tail.path.as_str().to_owned()).collect()
    }

    /// Waits until a file from before level 10 has its entry, if this node knows one at the path.
    async fn until_adopted(&self, path: &str, until: Nanos) -> Result<(), TailError> {
        let is_adopted = || (!self.unlisted_paths().iter().any(|other| other == path)).then_some(());
        deadline(until, self.changed.until(is_adopted)).await.map_err(|_| self.no_leader())
    }

    async fn until_applied(&self, index: LogIndex, until: Nanos) -> Result<(), TailError> {
        let is_applied = || (self.applied_to() >= index).then_some(());
        let until = until.max(Core::current().now().plus(ANSWER));
        deadline(until, self.changed.until(is_applied)).await.map_err(|_| self.no_leader())
    }

    fn no_leader(&self) -> TailError {
        let needed = u32::try_from(self.group().voters().len() / 2 + 1).expect("few nodes");
        TailError::NoQuorum { found: 0, needed }
    }

    fn tail_error(&self, error: ProposalError) -> TailError {
        match error {
            ProposalError::Refused(Refusal::Operation { reason: Reason::AlreadyExists { .. }, .. }) => {
                TailError::Registered
            }
            ProposalError::Refused(Refusal::Operation { reason, .. }) => {
                TailError::Path { why: reason.to_string() }
            }
            ProposalError::Refused(Refusal::GrowingFull) => TailError::TooMany,
            ProposalError::Refused(Refusal::Fenced { holder, .. }) => TailError::NotHolder {
                holder: Some(holder).filter(|holder| holder.0 != 0 && *holder != self.node),
            },
            ProposalError::Refused(refusal) => TailError::Invalid { why: refusal.to_string() },
            ProposalError::TooMany => TailError::Busy,
            ProposalError::Disk { why } => disk(why),
            ProposalError::DiskFull(_) => TailError::DiskFull,
            ProposalError::Stopped => TailError::Stopped,
            ProposalError::NoLeader { .. }
            | ProposalError::OutcomeUnknown
            | ProposalError::Foreign
            | ProposalError::NoConditions
            | ProposalError::Path { .. }
            | ProposalError::Digest { .. }
            | ProposalError::Changed { .. }
            | ProposalError::FlatDiffers { .. } => self.no_leader(),
        }
    }
}

impl Tail {
    /// Writes the id to the record of an adopted copy. A later start could otherwise not tell that its file has ended.
    async fn record_adoption(self: Rc<Self>) {
        let _turn = self.turn().await;
        let is_recorded = !self.is_gone.get() && self.state.borrow().has_record();
        if is_recorded && self.restore().await.is_ok() {
            let _logged = self.flush().await;
        }
    }

    /// Makes this the copy of a listed file, unless it is that of another one. A copy from before level 10 is adopted.
    fn list_as(&self, file: &GrowingFile) {
        let mut state = self.state.borrow_mut();
        let listing = state.listing.get_or_insert(Listing { id: file.id, ..Listing::default() });
        if listing.id == file.id {
            listing.is_owned = file.is_owned;
        }
        self.doubt.take();
    }
}
