//! Entries of growing files in the manifest: proposes their commands, and keeps this node's copies in step with them.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::end::End;
use super::state::{Tails, disk, parse_path};
use super::survey::ANSWER;
use super::tail::Tail;
use crate::base::broken::{self, Broken};
use crate::base::ids::{LogIndex, Nanos};
use crate::shard::replica::{Encoded, FOREIGN_SESSION};
use crate::shard::types::change::ChangeError;
use crate::shard::types::tail::TailError;
use crate::state::growing_rules::{Listing, Reach, Resumed, TailPlace, Term};
use crate::state::manifest::{CommandV10, GrowingFile, Opener, Opening, Outcome, Reason, Refusal, State};
use crate::store::segment::RelativePath;
use crate::uring::{Core, Priority, deadline, sleep, timeout};

/// Pause before the leader is asked again.
const RETRY: Nanos = Nanos::from_millis(20);

impl Tails {
    /// Ends a growing file without a segment. Returns whether the manifest had the file. With `by_engine`, the file of
    /// this node's engine stays at its path.
    ///
    /// # Errors
    /// The path is registered, this node may not write, or no leader has answered.
    pub async fn remove(&self, path: &str, by_engine: bool, within: Nanos) -> Result<bool, TailError> {
        let until = Core::current().now().plus(within);
        let path = parse_path(path)?;
        self.be_current(until).await?;
        self.until_adopted(path.as_str(), until).await?;
        let path = path.as_str();
        let tail = self.get(path);
        tail.iter().for_each(|tail| tail.stays_with_engine.set(by_engine));
        let command = |ticket| CommandV10::Remove { ticket, path: path.to_owned() };
        let removed = async {
            let done = self
                .proposals
                .propose_with_ticket(&command, until)
                .await
                .map_err(|error| self.tail_error(error))?
                .map_err(|refusal| self.tail_refused(refusal))?;
            self.until_applied(done.index, until).await.map(|()| done)
        };
        let removed =
            removed.await.inspect_err(|_| tail.iter().for_each(|tail| tail.stays_with_engine.set(false)))?;
        let is_registered = removed.unchanged > 0 && self.replica.manifest().by_path(path).is_some();
        if is_registered { Err(TailError::Registered) } else { Ok(removed.unchanged == 0) }
    }

    /// Returns the paths of the growing files that the shard had at some time during the call.
    ///
    /// # Errors
    /// No leader has answered.
    pub async fn growing_files(&self, within: Nanos) -> Result<Vec<String>, TailError> {
        self.be_current(Core::current().now().plus(within)).await?;
        let mut paths: BTreeSet<String> = self.unlisted_or_doubted().into_iter().collect();
        paths.extend(self.replica.manifest().all_growing().map(|file| file.path.clone()));
        Ok(paths.into_iter().collect())
    }

    /// Waits until this node's copy has every append that was acknowledged before the call. Returns the copy's end.
    ///
    /// # Errors
    /// The file has ended or is lost, too few voters answer, or the time is over.
    pub async fn catch_up(&self, path: &str, within: Nanos) -> Result<TailPlace, TailError> {
        let until = Core::current().now().plus(within);
        self.be_current(until).await?;
        self.until_adopted(path, until).await?;
        let id = self.entry_at(path).ok_or_else(|| self.why_ended(path))?.id;
        let mut due = None::<Reach>;
        loop {
            let file =
                self.entry_at(path).filter(|file| file.id == id).ok_or_else(|| self.why_ended(path))?;
            let voters = file.voters.iter().map(|(node, _)| *node).collect();
            let survey = self.survey_until(&voters, |so_far| so_far.furthest_of(&file).is_ok()).await;
            // The voters may have ended their copies for an entry that this node has not applied.
            self.be_current(until).await?;
            let found = survey.furthest_of(&file);
            // A busy writer is always ahead of its replicas, so the first answer stays the goal.
            due = due.into_iter().chain(found.clone().ok()).min();
            let tail = self.get(path).filter(|tail| tail.id() == Some(id));
            let reached = || {
                let history =
                    tail.as_ref().map(|tail| tail.state.borrow().copy.history.clone()).unwrap_or_default();
                let is_there = tail.as_ref().is_none_or(|tail| !tail.is_gone.get());
                (is_there && (due? <= history.rank() || (due?.1 == 0 && history.is_empty())))
                    .then(|| history.place(history.len()))
            };
            let changed = tail.as_ref().map_or(&self.replica.changed, |tail| &tail.changed);
            let is_same = || self.entry_at(path).is_some_and(|file| file.id == id);
            match timeout(ANSWER, changed.until(reached)).await {
                Ok(place) if is_same() => return Ok(place),
                _ if found == Err(TailError::Lost) && is_same() => return Err(TailError::Lost),
                _ if self.replica.is_stopped() => return Err(TailError::Stopped),
                _ if Core::current().now() < until => {}
                _ => return Err(found.err().unwrap_or(TailError::TimedOut { durable: 0 })),
            }
        }
    }

    /// Returns a length that includes every append that was acknowledged before the call. A majority has these bytes,
    /// so a durable reader comes to their end.
    ///
    /// # Errors
    /// Those of `catch_up`.
    pub(crate) async fn durable_end(&self, path: &str, until: Nanos) -> Result<u64, TailError> {
        loop {
            let place = self.catch_up(path, until.since(Core::current().now())).await?;
            let Some(tail) = self.get(path).filter(|_| place.offset > 0) else {
                match place.offset {
                    0 => return Ok(0),
                    _ => continue,
                }
            };
            // The copy may end in bytes that the next writer takes back.
            let is_durable = || {
                let state = tail.state.borrow();
                let is_there = !tail.is_gone.get() && state.copy.history.resume(place) == Resumed::Here;
                (!is_there || state.majority() >= place.offset).then_some(is_there)
            };
            match timeout(ANSWER, tail.changed.until(is_durable)).await {
                Ok(true) => return Ok(place.offset),
                _ if Core::current().now() >= until => return Err(TailError::TimedOut { durable: 0 }),
                Ok(false) | Err(_) => {}
            }
        }
    }

    /// Returns whether this node's copy has lately heard from a writer that is an engine, and no completion.
    pub(crate) fn hears_engine(&self, path: &str) -> bool {
        let heard = self.get(path).filter(|tail| tail.is_heard());
        let last = heard.map(|tail| tail.state.borrow().copy.history.last().0);
        last.is_some_and(|term| term != Term::completion(term.epoch))
    }

    /// Returns the entry of a path, as far as this node has applied the log.
    pub(super) fn entry_at(&self, path: &str) -> Option<Rc<GrowingFile>> {
        self.replica.manifest().growing(path).cloned()
    }

    /// Returns the error for a path that has no entry.
    pub(super) fn why_ended(&self, path: &str) -> TailError {
        match self.replica.manifest().by_path(path) {
            Some(_) => TailError::Registered,
            None => TailError::Removed,
        }
    }

    /// Waits until this node has applied all that was committed before the call. Returns that index.
    pub(super) async fn be_current(&self, until: Nanos) -> Result<LogIndex, TailError> {
        loop {
            let left = until.since(Core::current().now()).max(ANSWER);
            match self.replica.group().read_barrier(left).await {
                Ok(index) => return Ok(index),
                Err(_) if self.replica.is_stopped() => return Err(TailError::Stopped),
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
        let promised = self.get(path.as_str()).map_or(0, |tail| tail.state.borrow().copy.promised.epoch);
        let opening = Opening {
            path: path.as_str().to_owned(),
            node: self.replica.node,
            opener,
            ticket: None,
            above: above.max(promised),
            voters: self.replica.group().voters().into_iter().collect(),
            is_owned,
        };
        let proposed = if matches!(opener, Opener::Completion { .. }) {
            self.propose_plain(&CommandV10::Open(opening), until).await
        } else {
            let command = |ticket| CommandV10::Open(Opening { ticket: Some(ticket), ..opening.clone() });
            self.proposals
                .propose_with_ticket(&command, until)
                .await
                .map(|decided| decided.map(|done| done.index))
        };
        let index = match proposed.map_err(|error| self.tail_error(error))? {
            Err(Refusal::Outdated) => return Ok(None),
            decided => decided.map_err(|refusal| self.tail_refused(refusal))?,
        };
        self.until_applied(index, until).await?;
        Ok(self.entry_at(path.as_str()).filter(|file| file.changed_at == index))
    }

    /// Commits a command that needs no session, because applying it again changes nothing.
    pub(super) async fn propose_plain(
        &self,
        command: &CommandV10,
        until: Nanos,
    ) -> Result<Result<LogIndex, Refusal>, ChangeError> {
        let answered = self.proposals.propose_until_answered(Encoded::v10(&command.encode()), until).await?;
        match answered.outcome {
            Outcome::Refused(refusal) => Ok(Err(refusal)),
            Outcome::Applied { .. } | Outcome::SessionOpened | Outcome::SessionRetired => {
                Ok(Ok(answered.index))
            }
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
            self.forget_unused(&tail);
        }
        Ok(Some(tail).filter(|tail| is_open && tail.id() == Some(file.id) && !tail.is_gone.get()))
    }

    /// Compares the copies with the manifest. A copy ends once this node has applied its opening, and the manifest no
    /// longer has the file.
    pub(crate) fn compare(self: &Rc<Self>, state: &State) {
        for tail in self.all() {
            let file = state.growing(tail.path.as_str());
            let was_listed = tail.id().is_some();
            file.iter().for_each(|file| tail.list_as(file));
            if !was_listed && tail.id().is_some() {
                // This node has missed entries. The copy may be that of an earlier file of this name.
                let is_seen = state.has_changed_growing() && tail.id() == Some(state.applied());
                if !is_seen && !tail.state.borrow().copy.history.is_empty() {
                    tail.state.borrow_mut().set_partial(true);
                }
                self.replica.spawn_to_end(Priority::Urgent, Rc::clone(&tail).record_adoption());
            }
            tail.writing.borrow().iter().for_each(|writing| writing.nudged.notify());
            let Some(id) = tail.id().filter(|id| *id <= state.applied()) else { continue };
            if file.is_some_and(|file| file.id == id) {
                continue;
            }
            match state.by_path(tail.path.as_str()) {
                Some(entry) if self.replica.store.is_held(entry.id, entry.root) => self.segment_landed(entry),
                // The copy ends when it has become the segment.
                Some(entry) => tail.stop_writer(entry.origin == self.replica.node),
                None if broken::is(Broken::TailEndIgnored) => {}
                None => self.end_tail(&tail, End::Removed),
            }
        }
        self.wake();
    }

    async fn until_applied(&self, index: LogIndex, until: Nanos) -> Result<(), TailError> {
        let is_applied = || (self.applied_to() >= index).then_some(());
        let until = until.max(Core::current().now().plus(ANSWER));
        deadline(until, self.replica.changed.until(is_applied)).await.map_err(|_| self.no_leader())
    }

    fn tail_refused(&self, refusal: Refusal) -> TailError {
        if matches!(refusal, Refusal::Operation { reason: Reason::AlreadyExists { .. }, .. }) {
            return TailError::Registered;
        }
        if refusal == Refusal::GrowingFull {
            TailError::TooMany
        } else {
            self.tail_error(ChangeError::refused(refusal))
        }
    }

    pub(super) fn tail_error(&self, error: ChangeError) -> TailError {
        match error {
            ChangeError::Refused { ordinal: Some(_), why } => TailError::Path { why },
            ChangeError::Refused { why, .. } if why == FOREIGN_SESSION => self.no_leader(),
            ChangeError::Refused { why, .. } | ChangeError::ConditionFailed { why, .. } => {
                TailError::Invalid { why }
            }
            ChangeError::NotHolder { holder, .. } => {
                TailError::NotHolder { holder: holder.filter(|holder| *holder != self.replica.node) }
            }
            ChangeError::TooMany => TailError::Busy,
            ChangeError::Disk { why } => disk(why),
            ChangeError::DiskFull { .. } => TailError::DiskFull,
            ChangeError::Stopped => TailError::Stopped,
            ChangeError::NoLeader { .. } | ChangeError::OutcomeUnknown => self.no_leader(),
            // Only a batch with files has these errors.
            ChangeError::Path { .. }
            | ChangeError::File { .. }
            | ChangeError::Changed { .. }
            | ChangeError::FlatDiffers { .. }
            | ChangeError::LevelTooLow
            | ChangeError::Elsewhere(_)
            | ChangeError::NotFound { .. }
            | ChangeError::NoMajority { .. }
            | ChangeError::NotOnMajority { .. }
            | ChangeError::NeedsLevel { .. } => self.no_leader(),
        }
    }

    pub(super) fn no_leader(&self) -> TailError {
        let needed = u32::try_from(self.replica.group().voters().len() / 2 + 1).expect("few nodes");
        TailError::NoQuorum { found: 0, needed }
    }
}

impl Tail {
    /// Makes this the copy of a listed file, unless it is that of another one. An unlisted copy is adopted.
    fn list_as(&self, file: &GrowingFile) {
        let mut state = self.state.borrow_mut();
        let listing = state.listing.get_or_insert(Listing { id: file.id, ..Listing::default() });
        if listing.id == file.id {
            listing.is_owned = file.is_owned;
        }
        self.doubt.take();
    }
}
