//! Commits of a log's writer (decision D51). One entry applies a batch, stores the checkpoint and trims the log.
//!
//! The entry has two conditions. The writer's present file must still have its epoch, which every later opening
//! replaces. And the checkpoint must be the one that the writer knows, because a paused writer can take its epoch back
//! from an opening that seemed to have failed.
//!
//! An attempt whose answer is lost is first barred by an entry of its own. Its receipt then tells the outcome.

use std::future::ready;
use std::mem::take;

use super::checkpoint::Checkpoint;
use super::covering::{Awaited, Covering, Gap, Unanswered};
use super::reader::LogReader;
use super::writer::{Log, Shared};
use crate::base::ids::{LogIndex, Nanos};
use crate::base::limits::{BACKOFF, BATCH_OPERATIONS_MAX};
use crate::base::problems::{Problem, ProblemKind, ProblemReporter};
use crate::flows::migrate::ask_new_formats;
use crate::handles::shard::Shard;
use crate::shard::types::batch::{Batch, Step};
use crate::shard::types::change::{ChangeError, Committed};
use crate::shard::types::content::PutContent;
use crate::shard::types::log::{LogError, LogPosition};
use crate::shard::types::reply::{NoAnswer, Reply, reply};
use crate::shard::types::tail::TailError;
use crate::shard::{self};
use crate::state::growing_rules::{LOG_HEADER_BYTES, LOG_TRIMMED};
use crate::state::manifest::{CallAttempt, Refusal};
use crate::uring::{Core, sleep};

/// Number of times that a stream may miss a majority beside a live leader. Its holders may have given it up for good.
const STREAM_FAILURES_MAX: u32 = 3;

/// Longest wait for the record after a new checkpoint, whose header shows that a record begins there.
const NEXT_RECORD_TIME: Nanos = Nanos::SECOND;
/// Reason why a commit may not cover its records.
const GAP: &str = "an earlier commit has failed, and its records are in no file";

/// Commits of one writer.
pub(super) struct Commits {
    checkpoint: Checkpoint,
    /// Reply that ends with the last commit which has reached the core.
    last: Option<Reply<()>>,
    unanswered: Unanswered,
}

impl Commits {
    pub(super) fn after(checkpoint: Checkpoint) -> Self {
        Self { checkpoint, last: None, unanswered: Unanswered::default() }
    }
}

/// One commit on the shard's core.
struct Commit<'a> {
    shard: &'a shard::Shard,
    shared: &'a Shared,
    batch: &'a Batch,
    covers: Option<LogPosition>,
    /// Name that all attempts share.
    call: String,
    reporter: ProblemReporter,
}

impl Log {
    /// Performs a batch if this is still the log's writer. With [`Batch::covers`], the same entry stores the
    /// [checkpoint](Self::checkpoint) and removes the log's files before it. A later writer thus finds either the files
    /// of a commit, or the records.
    ///
    /// The call repeats the batch until its outcome is known, so it waits for as long as there is no majority. Commits
    /// take effect in the order of the calls, and go on if their replies are dropped.
    ///
    /// # Errors
    /// After [`LogError::NotWriter`], [`LogError::Batch`], [`LogError::DiskFull`], [`LogError::Busy`] and
    /// [`LogError::Position`], nothing was changed. After any other error the writer has ended, and the checkpoint of
    /// the next one tells.
    ///
    /// No checkpoint passes the records of a failed commit unnoticed: a commit with `covers` is refused if an earlier
    /// such commit fails, and its reply was not awaited before this call. If that reply was dropped, the writer ends.
    pub fn commit(&self, mut batch: Batch) -> Reply<Committed, LogError> {
        let covers = batch.covers.take();
        let (covering, awaited) = covers.map(|_| self.shared().lock().commits.unanswered.begin()).unzip();
        let committed = match self.check(batch, covers) {
            Ok(batch) => self.commit_in_turn(batch, covers, covering),
            Err(error) => Reply::of(ready(Err(error))),
        };
        Reply::of(async move {
            let committed = committed.await;
            awaited.into_iter().for_each(Awaited::see);
            committed
        })
    }

    /// Returns the last position that a [commit](Self::commit) of any writer has covered. A replay begins there.
    #[must_use]
    pub fn checkpoint(&self) -> LogPosition {
        self.last_commit().position
    }

    pub(crate) fn last_commit(&self) -> Checkpoint {
        self.shared().lock().commits.checkpoint
    }

    fn commit_in_turn(
        &self,
        mut batch: Batch,
        covers: Option<LogPosition>,
        covering: Option<Covering>,
    ) -> Reply<Committed, LogError> {
        // The checkpoint takes no room to speak of, and deletions have to go on with a full disk.
        batch.uses_reserve = batch.contents.is_empty();
        let shared = self.shared();
        self.shared().files.on_core(move |_, shard, _| {
            let (until_done, done) = reply::<(), NoAnswer>();
            let earlier = shared.lock().commits.last.replace(done);
            async move {
                let _until_done = until_done;
                if let Some(earlier) = earlier {
                    let _ended = earlier.await;
                }
                let commit = Commit::new(&shard, &shared, &batch, covers);
                let committed = match covering.as_ref().and_then(Covering::gap) {
                    Some(Gap::Told) => Err(refused(GAP)),
                    Some(Gap::Untold) => {
                        let why = format!("{GAP}; its reply was dropped, so open the log again");
                        Err(commit.end(LogError::Refused { why }))
                    }
                    None => commit.run().await,
                };
                drop(commit);
                covering.iter().filter(|_| committed.is_ok()).for_each(Covering::succeed);
                shard.objects.remove_private(take(&mut batch.contents)).await;
                committed
            }
        })
    }

    fn check(&self, batch: Batch, covers: Option<LogPosition>) -> Result<Batch, LogError> {
        let shared = self.shared();
        let state = shared.lock();
        state.epoch()?;
        if let Some(position) = covers.filter(|at| *at > LogPosition::new(state.number, state.bytes)) {
            return Err(LogError::Position { position });
        }
        // The entry would trim records whose only other copy is a file on this node.
        if batch.steps.iter().any(|step| matches!(step, Step::Register(_))) {
            return Err(refused("the commit of a log registers no file; put it, or register it before"));
        }
        if batch.token.is_some() {
            return Err(refused("the commit of a log repeats itself, and takes no token"));
        }
        batch.checked().map_err(|error| LogError::Batch(Box::new(error)))
    }
}

impl<'a> Commit<'a> {
    fn new(
        shard: &'a shard::Shard,
        shared: &'a Shared,
        batch: &'a Batch,
        covers: Option<LogPosition>,
    ) -> Self {
        let call = hex::encode(Core::current().random::<16>());
        Self { shard, shared, batch, covers, call, reporter: shard.replica.problems.reporter() }
    }

    async fn run(&self) -> Result<Committed, LogError> {
        if !self.shard.replica.has_new_formats() {
            check_level(&self.shared.files.shard).await?;
        }
        self.check_place().await?;
        let has_streams = self.batch.contents.iter().any(|one| matches!(one, PutContent::Streamed { .. }));
        let mut backoff = BACKOFF;
        let mut stream_failures = 0;
        // The numbers between those of the attempts bar them.
        for number in (1..).step_by(2) {
            let error = match self.attempt(number).await? {
                Ok(committed) => return Ok(committed),
                Err(error) => error,
            };
            stream_failures += u32::from(has_streams && matches!(error, ChangeError::NoMajority { .. }));
            // The file has ended in a rotation, or the writer has yet to learn whether it was replaced.
            let is_outdated = error == ChangeError::refused(Refusal::Outdated);
            // The loss of the writer lease ends the writer in a moment. That of the compactor's only ends the session.
            let has_lost_right = matches!(error, ChangeError::NotHolder { .. }) && !self.batch.compacts;
            if !(is_outdated || has_lost_right || error.is_retryable())
                || stream_failures == STREAM_FAILURES_MAX
            {
                return Err(self.give_up(error));
            }
            self.report(&error);
            sleep(backoff.next_delay()).await;
        }
        unreachable!("the numbers do not end")
    }

    /// Refuses a checkpoint inside of a record, at which no reader could begin.
    async fn check_place(&self) -> Result<(), LogError> {
        let (end, checkpoint) = {
            let state = self.shared.lock();
            (LogPosition::new(state.number, state.bytes), state.commits.checkpoint.position)
        };
        let Some(position) = self.covers.filter(|at| *at > checkpoint && *at != end && at.offset > 0) else {
            return Ok(());
        };
        let is_in_last_header =
            position.file == end.file && position.offset + LOG_HEADER_BYTES as u64 > end.offset;
        let mut reader = LogReader::new(self.shared.files.clone(), position, None).telling_files();
        // The next record may never become durable, as on full disks. Only a wrong header counts.
        match is_in_last_header
            || matches!(reader.next(NEXT_RECORD_TIME).await, Err(LogError::Position { .. }))
        {
            true => Err(LogError::Position { position }),
            false => Ok(()),
        }
    }

    /// Makes one attempt, and finds its outcome. After an inner error, the attempt has changed nothing.
    async fn attempt(&self, number: u32) -> Result<Result<Committed, ChangeError>, LogError> {
        let files = &self.shared.files;
        let mut contents = Vec::new();
        for content in &self.batch.contents {
            match self.shard.objects.duplicate_content(content).await {
                Ok(content) => contents.push(content),
                Err(error) => return Ok(Err(error)),
            }
        }
        let (epoch, before) = {
            let state = self.shared.lock();
            (state.epoch(), state.commits.checkpoint)
        };
        let position = self.covers.unwrap_or_default().max(before.position);
        let batch = before.replace(files, self.batch.with_contents(contents), position);
        let mut batch = self
            .with_trim(batch, position)
            .once(format!("{}-{number}", self.call))
            .attempt_of(&self.call, number);
        batch.writer = Some(epoch?);
        let outline = batch.with_contents(Vec::new());
        let since = self.shard.replica.manifest().applied();
        let mut committed = match files.shard.within(self.shared.options.call_timeout).commit(batch).await {
            Ok(committed) => committed,
            Err(ChangeError::OutcomeUnknown | ChangeError::NotOnMajority { .. }) => {
                match self.find_outcome(&outline, number, since).await? {
                    Some(committed) => Committed { reached: outline.durability.is_none(), ..committed },
                    None => return Ok(Err(ChangeError::NoLeader { last: self.shard.group().leader() })),
                }
            }
            Err(error) => return Ok(Err(error)),
        };
        self.shared.lock().commits.checkpoint = Checkpoint { id: committed.segments.pop(), position };
        Ok(Ok(committed))
    }

    /// Adds the deletions of the log's files before the checkpoint. Those that are not sealed yet go with a later one.
    fn with_trim(&self, batch: Batch, before: LogPosition) -> Batch {
        let files = &self.shared.files;
        let listing = files.listing(&self.shard.replica.manifest());
        let room = BATCH_OPERATIONS_MAX.saturating_sub(batch.paths().count() + batch.contents.len());
        let trimmed = listing.trimmed(before.file).take(room);
        trimmed.fold(batch, |batch, number| batch.delete(files.path(number)).reason(LOG_TRIMMED))
    }

    /// Bars an attempt that began after the index `since`, and returns its commit if that came first.
    async fn find_outcome(
        &self,
        batch: &Batch,
        number: u32,
        since: LogIndex,
    ) -> Result<Option<Committed>, LogError> {
        let replica = &self.shard.replica;
        let mut backoff = BACKOFF;
        loop {
            let until = || Core::current().now().plus(self.shared.options.call_timeout);
            let later = CallAttempt::new(&self.call, number + 1);
            let is_barred = self.shard.proposals.supersede(later, until()).await.is_ok();
            if is_barred && replica.become_current(until()).await.is_some() {
                break;
            }
            if replica.is_stopped() {
                return Err(self.end(LogError::Stopped));
            }
            self.report(&ChangeError::OutcomeUnknown);
            sleep(backoff.next_delay()).await;
        }
        match self.shard.objects.earlier_commit(batch) {
            None if !replica.manifest().has_receipts_after(since) => {
                let why = "the outcome of a commit is too old to be known; open the log again".to_owned();
                Err(self.end(LogError::Refused { why }))
            }
            outcome => Ok(outcome),
        }
    }

    /// Returns the error of a commit whose last attempt has failed for good.
    fn give_up(&self, error: ChangeError) -> LogError {
        let own_condition = self.batch.conditions.len();
        if matches!(error, ChangeError::ConditionFailed { condition, .. } if condition as usize == own_condition)
        {
            let listing = self.shared.files.listing(&self.shard.replica.manifest());
            let epoch = listing.growing.into_values().max().unwrap_or_default();
            self.end(TailError::Superseded { epoch }.into())
        } else if matches!(error, ChangeError::Stopped | ChangeError::Elsewhere(_)) {
            self.end(error.into())
        } else if matches!(error, ChangeError::DiskFull { .. }) {
            LogError::DiskFull
        } else {
            LogError::Batch(Box::new(error))
        }
    }

    /// Ends the writer, and returns the reason.
    fn end(&self, why: LogError) -> LogError {
        let mut state = self.shared.lock();
        state.tail = Err(why.clone());
        state.wake = None;
        why
    }

    fn report(&self, error: &ChangeError) {
        let message = format!("the commit of a log is being repeated: {error}");
        let problem = Problem::new(ProblemKind::JournalWaits, message, "start the nodes that are down");
        self.reporter.set([problem.in_shard(self.shard.id()).at_path(&self.shared.files.name)]);
    }
}

/// Refuses a cluster with members that may not know the condition on a writer.
pub(crate) async fn check_level(shard: &Shard) -> Result<(), LogError> {
    ask_new_formats(shard.first_core()).await.map_err(|error| {
        let is_low = matches!(error, ChangeError::NeedsLevel { .. });
        if is_low { LogError::Batch(Box::new(error)) } else { error.into() }
    })
}

fn refused(why: &str) -> LogError {
    LogError::Batch(Box::new(ChangeError::Refused { ordinal: None, why: why.to_owned() }))
}
