//! Builder of the changes that a shard commits together.

use std::sync::{Arc, OnceLock};

use super::caller::{Caller, LATER_ATTEMPT};
use super::change::{ChangeError, Durability};
use super::condition::Condition;
use super::content::{Content, PutContent};
use super::log::LogPosition;
use crate::base::ids::{Digest, UnixNanos};
use crate::base::limits::BATCH_OPERATIONS_MAX;
use crate::state::manifest::{CallAttempt, Refusal};
use crate::store::records::{Change, NewSegment};

/// Reason why an empty token is refused.
pub(crate) const EMPTY_TOKEN: &str = "the token is empty; give each batch a token of its own";

/// Changes that [`Shard::commit`](crate::Shard::commit) performs together or not at all. Each one sees the
/// results of those before it.
///
/// A batch has at most 10,000 changes. A rename counts twice, and so does a put that does not travel in the log: one
/// of more than 16 KiB, or one after the first MiB of small contents. Each copy or rename takes 16 KiB of that MiB.
#[derive(Debug, Default)]
#[must_use = "a batch does nothing until it is committed"]
pub struct Batch {
    pub(crate) steps: Vec<Step>,
    /// Content of each put, in order.
    pub(crate) contents: Vec<PutContent>,
    /// Positions of the puts that restore an object, in order, each with the time of that object.
    pub(crate) times: Vec<(usize, UnixNanos)>,
    /// Positions of contents that a restore has verified, each with its root.
    pub(crate) known_roots: Vec<(usize, Digest)>,
    /// Cell for the root of the first put's content.
    pub(crate) root: Option<Arc<OnceLock<Digest>>>,
    pub(crate) conditions: Vec<Condition>,
    pub(crate) token: Option<String>,
    /// Mark by which the token's receipt tells the attempt that has left it.
    pub(crate) mark: Option<u64>,
    pub(crate) attempt: Option<CallAttempt>,
    pub(crate) caller: Option<Caller>,
    pub(crate) compacts: bool,
    /// Whether the batch may change the records and parts of uploads.
    pub(crate) is_of_upload: bool,
    /// Whether the batch is one of a restore. Its copies may have kept versions as sources, and never carry bytes.
    pub(crate) is_of_restore: bool,
    /// Whether the batch needs so little room that a disk at its reserve takes it.
    pub(crate) uses_reserve: bool,
    /// Durability to wait for after the commit. `None` is a majority.
    pub(crate) durability: Option<Durability>,
    /// Position of the log up to which the files have the records. Only a log's commit takes it.
    pub(crate) covers: Option<LogPosition>,
    /// Epoch of the growing file whose writer commits the batch.
    pub(crate) writer: Option<u64>,
    /// First wrong use of the builder, which the commit reports.
    mistake: Option<&'static str>,
}

impl Batch {
    /// Returns a batch without changes.
    pub fn new() -> Self {
        Self::default()
    }

    /// Gives a path this content, whether the path exists or not. The segment gets a new id, also for equal bytes.
    pub fn put(mut self, path: impl Into<String>, content: impl Into<Content>) -> Self {
        self.contents.push(content.into().0);
        self.step(Step::Put(NewSegment::at(path)))
    }

    /// Has the commit store the root of the first put's content in a cell, as soon as that is digested.
    #[doc(hidden)]
    pub fn note_root(mut self, cell: Arc<OnceLock<Digest>>) -> Self {
        self.root = Some(cell);
        self
    }

    /// Puts an object whose root is known. With the time of its first put, it gets that time.
    pub(crate) fn put_again(
        mut self,
        new: NewSegment,
        content: Content,
        at: Option<UnixNanos>,
        root: Digest,
    ) -> Self {
        self.known_roots.push((self.contents.len(), root));
        self.contents.push(content.0);
        self.times.extend(at.map(|at| (self.steps.len(), at)));
        self.step(Step::Put(new))
    }

    /// Registers a sealed file that the engine has written in the shard's directory, whether its path is registered or
    /// not. A path that has this content and these labels keeps its id.
    ///
    /// The path is listed before other nodes have the bytes. Callers that race for a path need [`put`](Self::put).
    pub fn register(self, file: impl Into<NewSegment>) -> Self {
        self.step(Step::Register(file.into()))
    }

    /// Gives `to` the content and the labels of `from`, under a new id. The nodes use the bytes that they have.
    pub fn copy(self, from: impl Into<String>, to: impl Into<String>) -> Self {
        self.step(Step::Copy { from: from.into(), to: NewSegment::at(to), has_labels: true })
    }

    /// Copies as [`copy`](Self::copy) does, without the labels of `from`.
    pub fn copy_content(self, from: impl Into<String>, to: impl Into<String>) -> Self {
        self.step(Step::Copy { from: from.into(), to: NewSegment::at(to), has_labels: false })
    }

    /// Copies as [`copy`](Self::copy) does, and deletes `from` unless it is `to`.
    pub fn rename(self, from: impl Into<String>, to: impl Into<String>) -> Self {
        self.step(Step::Rename { from: from.into(), to: NewSegment::at(to) })
    }

    /// Deletes a path if it exists.
    pub fn delete(self, path: impl Into<String>) -> Self {
        self.step(Step::Delete { path: path.into(), reason: String::new() })
    }

    /// Adds a label to the file of the last change. A copy or a rename loses other labels of that name.
    pub fn label(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        match self.steps.last_mut() {
            Some(Step::Put(to) | Step::Register(to) | Step::Copy { to, .. } | Step::Rename { to, .. }) => {
                to.labels.push((name.into(), value.into()));
                self
            }
            Some(Step::Delete { .. }) | None => {
                self.wrong("a label must follow the change that makes its file")
            }
        }
    }

    /// Sets the reason of the last change, which is a deletion. Events and the trash report it.
    pub fn reason(mut self, text: impl Into<String>) -> Self {
        let Some(Step::Delete { reason, .. }) = self.steps.last_mut() else {
            return self.wrong("a reason must follow its deletion");
        };
        *reason = text.into();
        self
    }

    /// Adds a condition on the manifest before the batch. If it does not hold, the commit fails with
    /// [`ChangeError::ConditionFailed`].
    pub fn require(mut self, condition: Condition) -> Self {
        self.conditions.push(condition);
        self
    }

    /// Performs the batch at most once for this token. A repetition, on any node, changes nothing and returns the first
    /// commit. Callers that race need different tokens. A shard remembers its latest 16,384 tokens.
    pub fn once(mut self, token: impl Into<String>) -> Self {
        let is_empty = self.token.insert(token.into()).is_empty();
        if is_empty { self.wrong(EMPTY_TOKEN) } else { self }
    }

    /// Performs the batch at most once for a token that stands for its changes, and that several calls may share.
    /// `first` is a random number for the first attempt of a call, and `None` for a later attempt.
    ///
    /// A later attempt succeeds through any commit with the token, and a first one only through its own. After another
    /// first attempt it is a new batch. After a later attempt it is refused, because its call may be over.
    #[doc(hidden)]
    pub fn once_as_attempt(mut self, token: impl Into<String>, first: Option<u64>) -> Self {
        self.mark = Some(first.map_or(LATER_ATTEMPT, |number| number | 1));
        self.once(token)
    }

    /// Names the batch as an attempt of a call, counted from 1. It is refused once a higher attempt has succeeded.
    /// Unlike with [`once`](Self::once), several attempts may be performed, in their order.
    #[doc(hidden)]
    pub fn attempt_of(mut self, call: &str, number: u32) -> Self {
        self.attempt = Some(CallAttempt::new(call, number));
        self
    }

    /// Sends the batch to no leader once `has_left` returns true. The commit then fails with `Refused`, or with
    /// `OutcomeUnknown` if it was sent before. The shard's core calls the function, which must not block.
    #[doc(hidden)]
    pub fn unless_left(mut self, has_left: Arc<dyn Fn() -> bool + Send + Sync>) -> Self {
        self.caller = Some(Caller::new(has_left));
        self
    }

    /// Marks the batch as one of a restore, whose copies may have kept versions as their sources.
    #[doc(hidden)]
    pub fn of_restore(mut self) -> Self {
        self.is_of_restore = true;
        self
    }

    /// Lets a disk at its reserve take the batch. This is for copies, and for the small objects that describe a bucket.
    #[doc(hidden)]
    pub fn using_reserve(mut self) -> Self {
        self.uses_reserve = true;
        self
    }

    /// Copies an object for a restore. With `at`, the copy gets that time.
    pub(crate) fn copy_again(mut self, from: &str, to: &str, at: Option<UnixNanos>) -> Self {
        self.times.extend(at.map(|at| (self.steps.len(), at)));
        self.of_restore().copy(from, to)
    }

    /// Marks the batch as a compaction. While the compactor lease is on, the batch needs that lease and no other.
    /// A majority gets the content of its registered files before the commit deletes their sources.
    pub fn compaction(mut self) -> Self {
        self.compacts = true;
        self
    }

    /// Sets the durability that the commit waits for, instead of a majority. Only registered files can have less than
    /// a majority. If it is not reached in time, the answer is `OutcomeUnknown`.
    pub fn durability(mut self, durability: Durability) -> Self {
        self.durability = Some(durability);
        self
    }

    /// Says that the files have the effects of all records up to this position, once the batch is applied. The same
    /// entry stores the position as the checkpoint, and trims the log. A checkpoint never moves back.
    ///
    /// Only [`Log::commit`](crate::Log::commit) and [`JournalWriter::commit`](crate::JournalWriter::commit) take such
    /// a batch.
    pub fn covers(mut self, position: LogPosition) -> Self {
        self.covers = self.covers.max(Some(position));
        self
    }

    /// Puts a prefix before every path of the changes and the conditions.
    pub(crate) fn below(mut self, prefix: &str) -> Self {
        let conditions = self.conditions.iter_mut().filter_map(Condition::path_mut);
        let paths = self.steps.iter_mut().flat_map(Step::paths_mut).flatten();
        let mut has_prefix = false;
        for path in paths.chain(conditions) {
            has_prefix |= path.starts_with(prefix);
            path.insert_str(0, prefix);
        }
        // The deletion of such a path would succeed, and change nothing.
        if has_prefix {
            self.wrong("a journal takes the names of its files, and not their whole paths")
        } else {
            self
        }
    }

    /// Returns the changes and the conditions as a new batch, with other contents for the puts.
    pub(crate) fn with_contents(&self, contents: Vec<PutContent>) -> Self {
        Self {
            steps: self.steps.clone(),
            contents,
            conditions: self.conditions.clone(),
            token: self.token.clone(),
            compacts: self.compacts,
            uses_reserve: self.uses_reserve,
            durability: self.durability,
            ..Self::default()
        }
    }

    /// Returns the batch, unless the builder was used wrongly.
    pub(crate) fn checked(self) -> Result<Self, ChangeError> {
        match self.mistake.or(self.covers.map(|_| "`covers` needs the commit of a log or of a journal")) {
            Some(why) => Err(ChangeError::Refused { ordinal: None, why: why.to_owned() }),
            None => Ok(self),
        }
    }

    /// Returns the path of each operation, with whether the operation gives it a file.
    pub(crate) fn paths(&self) -> impl Iterator<Item = (&str, bool)> {
        self.steps.iter().flat_map(|step| {
            let left = step.renamed().map(|from| (from, false));
            left.into_iter().chain([(step.path(), step.target().is_some())])
        })
    }

    /// Checks the number of operations, if this many puts do not travel in the log.
    pub(crate) fn check_length(&self, large: usize) -> Result<(), ChangeError> {
        match self.paths().count() + large {
            0 => Err(ChangeError::refused(Refusal::BatchEmpty)),
            1..=BATCH_OPERATIONS_MAX => Ok(()),
            more => {
                let operations = u32::try_from(more).unwrap_or(u32::MAX);
                Err(ChangeError::refused(Refusal::BatchTooLong { operations }))
            }
        }
    }

    fn step(mut self, step: Step) -> Self {
        self.steps.push(step);
        self
    }

    fn wrong(mut self, why: &'static str) -> Self {
        self.mistake.get_or_insert(why);
        self
    }
}

/// Collects the changes of a directory's cut.
impl FromIterator<Change> for Batch {
    fn from_iter<I: IntoIterator<Item = Change>>(changes: I) -> Self {
        changes.into_iter().fold(Self::new(), |batch, change| match change {
            Change::Register(file) | Change::Update(file) => batch.register(file),
            Change::Delete { path, reason } => batch.delete(path).reason(reason),
        })
    }
}

/// One step. It sees the results of the steps before it.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    Put(NewSegment),
    Register(NewSegment),
    Copy { from: String, to: NewSegment, has_labels: bool },
    Rename { from: String, to: NewSegment },
    Delete { path: String, reason: String },
}

impl Step {
    /// Returns the file that the step makes.
    pub(crate) fn target(&self) -> Option<&NewSegment> {
        match self {
            Self::Put(to) | Self::Register(to) | Self::Copy { to, .. } | Self::Rename { to, .. } => Some(to),
            Self::Delete { .. } => None,
        }
    }

    /// Returns the path of the target, or the deleted one.
    pub(crate) fn path(&self) -> &str {
        match self {
            Self::Put(to) | Self::Register(to) | Self::Copy { to, .. } | Self::Rename { to, .. } => &to.path,
            Self::Delete { path, .. } => path,
        }
    }

    pub(crate) fn source(&self) -> Option<&str> {
        match self {
            Self::Copy { from, .. } | Self::Rename { from, .. } => Some(from),
            Self::Put(_) | Self::Register(_) | Self::Delete { .. } => None,
        }
    }

    fn paths_mut(&mut self) -> [Option<&mut String>; 2] {
        match self {
            Self::Put(to) | Self::Register(to) => [None, Some(&mut to.path)],
            Self::Copy { from, to, .. } | Self::Rename { from, to } => [Some(from), Some(&mut to.path)],
            Self::Delete { path, .. } => [None, Some(path)],
        }
    }

    /// Returns the path that a rename frees. A rename onto itself frees none.
    pub(crate) fn renamed(&self) -> Option<&str> {
        self.source().filter(|from| matches!(self, Self::Rename { .. }) && *from != self.path())
    }
}
