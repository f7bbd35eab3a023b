//! Handle of a journal, which turns the files, the records and the lease into one series of steps.

use std::fmt;
use std::future::poll_fn;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::task::Poll;

use super::files::JournalFiles;
use super::reader::JournalReader;
use super::watch::{Sight, watch};
use super::work::{Failure, Work};
use super::writer::JournalWriter;
use crate::base::ids::{LogIndex, Nanos, SegmentId};
use crate::embed::log::{Checkpoint, End, Log, LogFiles, LogReader};
use crate::handles::engine::Engine;
use crate::shard::types::log::{LogError, LogOptions, LogPosition, LogRecord};
use crate::shard::types::reply::{NoAnswer, Reply};

/// Time after which an idle journal asks for records again.
const IDLE: Nanos = Nanos::from_secs(5);

/// Replicated state of a storage engine: a set of files, and a log of the records after them.
///
/// Each node opens the journal with [`Engine::journal`], and applies its steps in order. One node at a time also gets a
/// writer. The journal keeps its node running, as a clone of the [`Engine`] does.
///
/// ```no_run
/// # use ringway::{Batch, Engine, JournalStep, LogError};
/// # async fn run(engine: &Engine) -> Result<(), LogError> {
/// let mut journal = engine.journal("db").await?;
/// while let Some(step) = journal.next().await? {
///     match step {
///         JournalStep::Files(files) => println!("{} files up to {}", files.len(), files.checkpoint()),
///         JournalStep::Record(record) => println!("{} bytes before {}", record.bytes.len(), record.position),
///         JournalStep::Lead(writer) => drop(writer.append(b"this node leads").await),
///     }
/// }
/// # Ok(())
/// # }
/// ```
pub struct Journal {
    engine: Engine,
    log: LogFiles,
    /// Beginning of the paths of the files.
    prefix: Arc<str>,
    options: LogOptions,
    /// Reference that ends when the journal is opened again on this node.
    is_latest: Weak<()>,
    reader: JournalReader,
    records: LogReader,
    /// Files of the last such step, with the generation of the shard.
    given: Option<(JournalFiles, LogIndex)>,
    /// Whether the next record has to wait for the present files.
    needs_files: bool,
    /// Last commit that this node has made or given to its engine. No step has files from before it.
    known_commit: Option<SegmentId>,
    /// Error of the last read if it has found the log trimmed, which a commit must have done.
    trimmed: Option<LogError>,
    seen: Sight,
    role: Role,
    watching: Work<Sight>,
    loading: Work<JournalFiles>,
    opening: Work<Log>,
}

// Public handles are unwind safe, and futures are not by themselves.
impl UnwindSafe for Journal {}
impl RefUnwindSafe for Journal {}

/// Step of a journal. An engine that applies all steps in order has the state of the cluster.
#[derive(Debug)]
pub enum JournalStep {
    /// These files replace all earlier ones. They have the records up to their checkpoint, so the engine forgets those.
    /// This step comes first, and again after commits. A node that lags gets it in the place of the covered records.
    Files(JournalFiles),
    /// Next record. It is durable on a majority, and comes after the checkpoint of the last files.
    Record(LogRecord),
    /// This node is the writer from now on. The earlier steps had everything that any earlier writer has written.
    Lead(JournalWriter),
}

enum Role {
    Follows,
    /// The log is open, and the engine has yet to get what earlier writers have left.
    Replays(Arc<Log>),
    Leads(Arc<Log>),
}

enum News {
    Sight(Result<Sight, Failure>),
    Files(Result<JournalFiles, Failure>),
    Opened(Result<Log, Failure>),
    Read(Result<Option<LogRecord>, LogError>),
}

impl Journal {
    pub(super) fn new(
        engine: Engine,
        log: LogFiles,
        prefix: String,
        options: LogOptions,
        is_latest: Weak<()>,
    ) -> Self {
        Self {
            reader: JournalReader::new(log.clone(), options.call_timeout),
            records: follow(&log, LogPosition::START),
            given: None,
            needs_files: true,
            known_commit: None,
            trimmed: None,
            seen: Sight::default(),
            role: Role::Follows,
            watching: Work::new(&engine),
            loading: Work::new(&engine),
            opening: Work::new(&engine),
            engine,
            log,
            prefix: prefix.into(),
            is_latest,
            options,
        }
    }

    /// Waits for the next step. Returns `None` when the node has stopped. No step is lost if the future is dropped.
    /// Without a runtime, pass the future to [`block_on`](crate::block_on).
    ///
    /// The call waits through elections, partitions and full disks, and the node reports `journal_waits` meanwhile.
    ///
    /// # Errors
    /// [`LogError::Damaged`] if no node that answers has a record or a file; the call may be repeated.
    /// [`LogError::Elsewhere`] if the shard is not on this node. [`LogError::Refused`] if the shard was recovered, and
    /// may lack steps that the engine has applied; forget the state then, and open the journal again.
    pub async fn next(&mut self) -> Result<Option<JournalStep>, LogError> {
        loop {
            match self.advance().await {
                Ok(None) => {}
                Err(LogError::Stopped) if self.has_node_stopped().await => return Ok(None),
                step => return step,
            }
        }
    }

    /// Returns a handle for linearizable reads of the engine's state.
    #[must_use]
    pub fn reader(&self) -> JournalReader {
        self.reader.clone()
    }

    /// Acts on the next news. Returns a step if that gives one.
    async fn advance(&mut self) -> Result<Option<JournalStep>, LogError> {
        self.end_if_outdated()?;
        if let Some((applied, (_, generation))) = self.applied().zip(self.given.as_ref()) {
            self.reader.advance(applied, *generation);
        }
        if let Some(writer) = self.update_role() {
            return Ok(Some(JournalStep::Lead(writer)));
        }
        self.begin_work();
        let news = self.news().await;
        self.end_if_outdated()?;
        match news {
            News::Sight(sight) => {
                if let Some(sight) = self.watching.end(sight, &self.log, "follow its shard")? {
                    self.watching.clear();
                    self.seen = sight;
                }
            }
            News::Files(files) => {
                let files = self.loading.end(files, &self.log, "open its files")?;
                return Ok(files.and_then(|files| self.install(files)).map(JournalStep::Files));
            }
            News::Opened(log) => {
                if let Some(log) = self.opening.end(log, &self.log, "open its log")? {
                    self.opening.clear();
                    self.set_role(Role::Replays(Arc::new(log)));
                }
            }
            News::Read(Ok(record)) => {
                self.loading.clear_if_idle();
                return Ok(record.map(JournalStep::Record));
            }
            News::Read(Err(error)) => self.read_has_failed(error)?,
        }
        Ok(None)
    }

    /// Returns the state that the steps so far give.
    fn applied(&self) -> Option<End> {
        let (files, _) = self.given.as_ref()?;
        Some(End { position: self.records.position(), commit: files.checkpoint.id })
    }

    /// Ends the journal if its steps can no longer be trusted.
    fn end_if_outdated(&mut self) -> Result<(), LogError> {
        let generation = self.log.shard.admin().generation();
        let why = if self.is_latest.strong_count() == 0 {
            "the journal was opened again on this node"
        } else if self.given.as_ref().is_some_and(|(_, own)| *own != generation) {
            "the shard was recovered, and may lack applied steps; open the journal again"
        } else {
            return Ok(());
        };
        self.reader.close();
        self.opening.give_up();
        self.loading.give_up();
        self.set_role(Role::Follows);
        Err(LogError::Refused { why: why.to_owned() })
    }

    /// Follows the writer. Returns it when the engine has all that earlier writers have left.
    fn update_role(&mut self) -> Option<JournalWriter> {
        let (Role::Replays(log) | Role::Leads(log)) = &self.role else { return None };
        let applied = self.applied().unwrap_or_default();
        let due = End { position: log.opened_at, commit: log.last_commit().id };
        // An engine that has just committed must not choose its next work from the files before that.
        self.known_commit = self.known_commit.max(due.commit);
        self.needs_files |= applied.commit < self.known_commit;
        if log.ended().is_some() {
            self.set_role(Role::Follows);
        } else if matches!(self.role, Role::Replays(_)) && !self.needs_files && applied.includes(&due) {
            let log = Arc::clone(log);
            self.role = Role::Leads(Arc::clone(&log));
            return Some(JournalWriter {
                log,
                shard: self.log.shard.clone(),
                prefix: Arc::clone(&self.prefix),
            });
        }
        None
    }

    fn set_role(&mut self, role: Role) {
        self.role = role;
        self.watching.give_up();
    }

    /// Begins the calls that are due and not under way.
    fn begin_work(&mut self) {
        let Self { engine, log, prefix, options, given, seen, role, .. } = self;
        self.watching.begin(engine, || {
            let writer = match &*role {
                Role::Follows => Weak::new(),
                Role::Replays(log) | Role::Leads(log) => Arc::downgrade(log),
            };
            let log = log.clone();
            let seen = *seen;
            async move { Ok(watch(&log, seen, writer).await?) }
        });
        let present = given.as_ref().map(|(files, _)| files);
        if self.needs_files || present.and_then(|files| files.checkpoint.id) < seen.commit {
            let known = self.known_commit;
            self.loading.begin(engine, || {
                let loaded = present.cloned().unwrap_or_default().reload(log.clone(), prefix.to_string());
                let trimmed = self.trimmed.take();
                let path = Checkpoint::path(log);
                async move {
                    let files = loaded.await?;
                    // The files are current, so only a change from outside can have taken a commit away.
                    let why = format!("{path:?} was deleted; restore it from the trash");
                    match trimmed.filter(|_| files.checkpoint.id.is_none()) {
                        Some(trimmed) => Err(Failure::Lasting(trimmed)),
                        None if files.checkpoint.id < known => {
                            Err(Failure::Lasting(LogError::Refused { why }))
                        }
                        None => Ok(files),
                    }
                }
            });
        }
        if !seen.has_lease {
            self.opening.give_up();
        } else if matches!(role, Role::Follows) {
            self.opening.begin(engine, || {
                let log = log.clone();
                let options = *options;
                async move { Ok(log.shard.open_log(&log.name, options).await?) }
            });
        }
    }

    /// Waits until a call has ended or a record has come. The calls go first, so that no flood of records delays them.
    async fn news(&mut self) -> News {
        let mut read = pin!(self.records.next(IDLE));
        poll_fn(|context| {
            if let Poll::Ready(sight) = self.watching.poll(context) {
                Poll::Ready(News::Sight(sight))
            } else if let Poll::Ready(files) = self.loading.poll(context) {
                Poll::Ready(News::Files(files))
            } else if let Poll::Ready(log) = self.opening.poll(context) {
                Poll::Ready(News::Opened(log))
            } else if self.needs_files {
                Poll::Pending
            } else {
                read.as_mut().poll(context).map(News::Read)
            }
        })
        .await
    }

    /// Goes on after these files. Returns them unless the engine has them.
    fn install(&mut self, files: JournalFiles) -> Option<JournalFiles> {
        // The call may have begun before a commit of this node.
        if files.checkpoint.id < self.known_commit {
            return None;
        }
        self.known_commit = files.checkpoint.id;
        self.needs_files = false;
        if self.given.as_ref().is_some_and(|(given, _)| given.checkpoint == files.checkpoint) {
            return None;
        }
        if self.records.position() < files.checkpoint() {
            self.records = follow(&self.log, files.checkpoint());
        }
        self.loading.clear();
        self.given = Some((files.clone(), self.log.shard.admin().generation()));
        Some(files)
    }

    /// Returns the error unless the present files, or a pause, may end it.
    fn read_has_failed(&mut self, error: LogError) -> Result<(), LogError> {
        let checkpoint = self.given.as_ref().map(|(files, _)| files.checkpoint());
        // The next writer moves a checkpoint whose place is lost.
        let is_gap = matches!(error, LogError::Trimmed { .. })
            || matches!(error, LogError::Position { position } if Some(position) == checkpoint);
        if error == LogError::TimedOut {
            self.loading.clear_if_idle();
            return Ok(());
        }
        if !is_gap && !error.is_retryable() {
            return Err(error);
        }
        self.needs_files = true;
        self.loading.fail(&error.to_string(), &self.log, "read its log");
        self.trimmed = Some(error).filter(|error| matches!(error, LogError::Trimmed { .. }));
        Ok(())
    }

    /// Returns whether the whole node has stopped, and not its copy of the shard alone.
    async fn has_node_stopped(&self) -> bool {
        let answered: Reply<(), NoAnswer> = self.log.shard.on_core(|_, _, replier| replier.answer(Ok(())));
        answered.await == Err(NoAnswer::Stopped)
    }
}

impl Drop for Journal {
    fn drop(&mut self) {
        self.reader.close();
    }
}

impl fmt::Debug for Journal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Journal({:?} at {})", self.log.name, self.records.position())
    }
}

fn follow(log: &LogFiles, from: LogPosition) -> LogReader {
    log.shard.follow_log(&log.name, from).telling_files()
}
