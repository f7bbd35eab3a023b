//! Keeps the copies of growing files that have no writer.
//!
//! The shard's leader *completes* such a file if the file has to move, or if a member lacks bytes or does not know that
//! a majority has them. It opens the file without a lease, wins an election, and is the writer until every member has
//! the bytes. An unlisted file gets its entry in the same way, from the first member that has a copy.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use super::elect::{ANSWER, Candidacy};
use super::open::Standing;
use super::state::{Folder, Tails, parse_path};
use super::survey::Survey;
use super::tail::Tail;
use super::voters::FORGOTTEN;
use super::writing::Writing;
use crate::base::backoff::Backoff;
use crate::base::broken::{self, Broken};
use crate::base::ids::{Nanos, NodeId};
use crate::base::limits::TAIL_SILENCE;
use crate::base::problems::{Action, Problem, ProblemKind, advice};
use crate::raft::GroupRole;
use crate::shard::types::tail::TailError;
use crate::state::manifest::{CommandV10, GrowingFile, Opener, Voters};
use crate::uring::{Core, Priority, sleep, timeout};

/// Shortest and longest interval between two looks.
const LOOK_FIRST: Nanos = Nanos::from_millis(100);
const LOOK_MAX: Nanos = Nanos::from_secs(4);
/// Back-off between two completions of one file. Each costs entries of the log.
const COMPLETION_BACKOFF: Backoff = Backoff::new(LOOK_FIRST, Nanos::from_secs(16));
/// Completions that run at the same time.
const COMPLETIONS_MAX: usize = 16;

/// Files that seem to have no writer, with the epochs of their entries. The epoch of a file without an entry is 0.
type Quiet = BTreeMap<String, u64>;

impl Tails {
    /// Looks after the growing files until the shard stops.
    pub(crate) async fn keep_forever(self: Rc<Self>) {
        let reporter = self.replica.problems.reporter();
        let mut quiet = Quiet::new();
        let mut backoff = Backoff::new(LOOK_FIRST, LOOK_MAX);
        while !self.replica.is_stopped() {
            let woken = self.keeping.woken.notified();
            let mut problems = Vec::new();
            if self.folder_state.get() == Folder::Lost {
                problems.extend(self.recall_lost().await);
            }
            let is_leader = self.replica.group().watermarks().role == GroupRole::Leader;
            if is_leader {
                self.aim_at_voters().await;
            }
            let now = self.quiet_files(is_leader);
            let before = std::mem::replace(&mut quiet, now);
            // A file that was just opened has a writer in a moment.
            let due: Quiet = before
                .iter()
                .filter(|(path, epoch)| quiet.get(*path) == Some(epoch))
                .map(|(path, epoch)| (path.clone(), *epoch))
                .collect();
            let is_busy = self.complete_all(&due, &mut problems).await;
            reporter.set(problems);
            let is_lost = self.folder_state.get() == Folder::Lost;
            if is_busy || is_lost || quiet != before {
                backoff.reset();
            } else {
                backoff.double();
            }
            let has_files = !self.is_empty() || !self.replica.manifest().aim().is_empty();
            if is_lost || has_files {
                sleep(LOOK_FIRST).await;
                let _either = timeout(backoff.delay().since(LOOK_FIRST), woken).await;
            } else {
                woken.await;
            }
        }
    }

    /// Makes the group's voters the aim, unless a change of them asks for another one.
    async fn aim_at_voters(&self) {
        let now = Core::current().now();
        let voters = self.replica.group().voters().into_iter().collect::<Voters>();
        let is_asked = self.keeping.aimed_at.get().is_some_and(|at| now.since(at) < FORGOTTEN);
        if !is_asked && !self.replica.group().is_changing() {
            self.set_aim(voters).await;
        }
    }

    /// Commits an aim, if the manifest has files and another one. The caller looks at the manifest for the outcome.
    pub(super) async fn set_aim(&self, voters: Voters) {
        let aim = self.replica.manifest().aim().clone();
        if !aim.is_empty() && aim != voters {
            let _outcome =
                self.propose_plain(&CommandV10::Aim(voters), Core::current().now().plus(ANSWER)).await;
        }
    }

    fn quiet_files(&self, is_leader: bool) -> Quiet {
        let state = self.replica.manifest();
        // A writer that has just ended was heard lately. A move does not wait for that time to pass.
        // A writer that is no member any more sends nothing to new members.
        let members = self.replica.members();
        let is_written = |file: &GrowingFile| {
            let stays = file.voters == *state.aim() && members.contains(&file.writer);
            self.get(&file.path).is_some_and(|tail| tail.writes() || (tail.is_heard() && stays))
        };
        let listed = state.all_growing().filter(|file| is_leader && !is_written(file));
        let unlisted = self.unlisted_paths().into_iter().map(|path| (path, 0));
        listed.map(|file| (file.path.clone(), file.epoch)).chain(unlisted).collect()
    }

    /// Begins the completions that are due. Returns whether some file waits for its turn.
    async fn complete_all(self: &Rc<Self>, due: &Quiet, problems: &mut Vec<Problem>) -> bool {
        let completions = &self.keeping.completions;
        completions.borrow_mut().retain(|path, _| self.entry_at(path).is_some() || self.get(path).is_some());
        if due.is_empty() || broken::is(Broken::TailUncompleted) {
            return false;
        }
        let survey = self.survey(&self.replica.members().into_iter().collect()).await;
        let aim = self.replica.manifest().aim().clone();
        let mut is_busy = false;
        for (path, epoch) in due {
            let file = self.entry_at(path);
            if file.as_ref().map_or(0, |file| file.epoch) != *epoch
                || survey.has_writer(path, file.as_deref())
            {
                continue;
            }
            let found = match &file {
                Some(file) if file.voters == aim && survey.is_complete(path) && !survey.is_lost(file) => {
                    completions.borrow_mut().remove(path);
                    continue;
                }
                Some(file) => survey.furthest_of(file).map(drop),
                None => match survey.adopts(self.replica.node, path, &self.replica.group().voters()) {
                    Some(found) => found,
                    None => continue,
                },
            };
            let mut all = completions.borrow_mut();
            let has_room = all.values().filter(|one| one.is_running).count() < COMPLETIONS_MAX;
            let completion = all.entry(path.clone()).or_default();
            let error = found.err().filter(|_| !self.is_loss_accepted(path, survey.epoch_of(path)));
            problems.extend(
                error.as_ref().or(completion.error.as_ref()).map(|error| self.incomplete(path, error)),
            );
            let is_due = completion.aim != aim || Core::current().now() >= completion.next;
            if error.is_none() && !completion.is_running && is_due {
                is_busy = true;
                if has_room {
                    (completion.is_running, completion.aim) = (true, aim.clone());
                    let work = Rc::clone(self).complete_once(path.clone(), *epoch, survey.members());
                    self.replica.spawn_to_end(Priority::Urgent, work);
                }
            }
        }
        is_busy
    }

    async fn complete_once(self: Rc<Self>, path: String, seen: u64, members: BTreeSet<NodeId>) {
        let done = self.complete(&path, seen, &members).await;
        if let Some(completion) = self.keeping.completions.borrow_mut().get_mut(&path) {
            let delay = COMPLETION_BACKOFF.nth_delay(completion.attempts);
            completion.attempts = completion.attempts.saturating_add(1);
            (completion.is_running, completion.next) = (false, Core::current().now().plus(delay));
            completion.error = done.err();
        }
        self.wake();
    }

    /// Copies a file to these members, and moves it to the aim.
    async fn complete(
        self: &Rc<Self>,
        path: &str,
        seen: u64,
        members: &BTreeSet<NodeId>,
    ) -> Result<(), TailError> {
        let opener = Opener::Completion { seen };
        let until = Core::current().now().plus(ANSWER);
        if seen == 0 {
            // The file may have ended in entries that this node has not applied.
            self.be_current(until).await?;
            if !self.unlisted_paths().iter().any(|other| other == path) {
                return Ok(());
            }
        }
        let above = self.get(path).map_or(0, |tail| tail.refused_for.get());
        let opened = self.list_opening(&parse_path(path)?, opener, above, false, until).await?;
        let Some(file) = opened else { return Ok(()) };
        let Some(tail) = self.listed_copy(&file).await? else { return Ok(()) };
        let _standing = Standing::for_copy(&tail);
        let candidacy = Candidacy::of(&file, true);
        let best = self.elect(&tail, &candidacy).await.map_err(|defeat| {
            tail.refused_for.set(defeat.promised);
            defeat.error
        })?;
        let taken = self.take_over(&tail, &candidacy, best, Arc::new(|| Ok(())), None, &|| false).await?;
        let Some(writing) = taken else { return Ok(()) };
        // A writer lives as long as a handle has its length.
        let _handle = Arc::clone(&writing.advanced);
        writing.wanted.set(writing.start.offset);
        let copied = self.until_copied(&tail, &writing, members).await;
        tail.refused_for.set(writing.outbid.get());
        tail.end(&writing, TailError::Stopped);
        copied
    }

    /// Waits until the file is on the aim and on these members, for as long as any of them makes progress.
    async fn until_copied(
        &self,
        tail: &Tail,
        writing: &Writing,
        members: &BTreeSet<NodeId>,
    ) -> Result<(), TailError> {
        let history = tail.state.borrow().copy.history.clone();
        let path = tail.path.as_str();
        let received = || members.iter().map(|node| writing.progress.borrow().of(*node).0).sum::<u64>();
        let copies = || {
            let progress = writing.progress.borrow();
            members.iter().filter(|node| progress.has_durable(**node, &history, history.len())).count()
        };
        let is_moved =
            || self.entry_at(path).is_none_or(|file| file.voters == *self.replica.manifest().aim());
        let is_done = || (writing.is_over() || (copies() == members.len() && is_moved())).then_some(());
        loop {
            let before = received();
            match timeout(TAIL_SILENCE, tail.changed.until(is_done)).await {
                Ok(()) => return Ok(()),
                Err(_) if received() > before => {}
                Err(_) => {
                    return Err(TailError::TimedOut { durable: u32::try_from(copies()).expect("few nodes") });
                }
            }
        }
    }

    fn incomplete(&self, path: &str, error: &TailError) -> Problem {
        let problem = match *error == TailError::Lost {
            true => Problem::advising(
                ProblemKind::FileLost,
                "no voter has kept its copy of this growing file",
                advice!("remove the file, or let it go on empty with {}", Action::AcceptTailLoss),
            ),
            false => Problem::advising(
                ProblemKind::GrowingFileBehind,
                format!("the copies of this growing file without a writer cannot be completed: {error}"),
                advice!(
                    "check the members and their disks; if voters are gone for good, give their bytes up with {}",
                    Action::AcceptTailLoss
                ),
            ),
        };
        problem.in_shard(self.replica.id).at_path(path)
    }
}

impl Survey {
    fn is_lost(&self, file: &GrowingFile) -> bool {
        self.furthest_of(file) == Err(TailError::Lost)
    }
}
