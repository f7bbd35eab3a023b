//! Commits the changes of a restore in batches. Each change requires the version that its plan has seen, so a restore
//! never overwrites what a client has written since.

use std::mem::take;

use super::buckets::make_way;
use super::content::{MEMORY_BYTES_MAX, Payload};
use crate::base::ids::{SegmentId, UnixNanos};
use crate::base::limits::INLINE_FILE_BYTES_MAX;
use crate::handles::repeat::repeat;
use crate::handles::shard::Shard;
use crate::shard::types::batch::Batch;
use crate::shard::types::buckets::{BucketVersion, segment_id};
use crate::shard::types::change::{ChangeError, NewSegment};
use crate::shard::types::condition::Condition;

/// Limits of one batch: its changes, its bytes in the log's entry, and its contents in memory.
const CHANGES_MAX: usize = 512;
const ENTRY_BYTES_MAX: u64 = 1 << 20;
const CONTENT_BYTES_MAX: u64 = 32 << 20;
/// Bytes of a change in its entry, besides its texts and its content.
const CHANGE_BYTES: u64 = 256;

/// Writer of one restore into a shard.
pub(crate) struct Writer {
    shard: Shard,
    /// Condition of every batch.
    guard: Option<Condition>,
    batch: Vec<Change>,
    size: BatchSize,
    outcomes: Vec<(usize, Outcome)>,
}

/// Change of one path.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Step {
    /// Path in the target.
    pub(crate) path: String,
    /// Log index and ordinal of the version that the plan has seen. `None` if the path was free.
    pub(crate) present: Option<(u64, u32)>,
    /// Version that the path gets, under its own path. `None` deletes the path.
    pub(crate) wanted: Option<BucketVersion>,
    /// Whether the target's shard has that version, as a key or as a kept version, so that a copy needs no bytes.
    pub(crate) is_copy: bool,
    /// Time and tier that the object gets back. Without them, it is a new put.
    pub(crate) first_put: Option<FirstPut>,
}

/// Facts of an object's first put.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FirstPut {
    pub(crate) at: UnixNanos,
    pub(crate) tier: u8,
}

/// Outcome of one step.
pub(crate) enum Outcome {
    /// The path is as the step wants it, or its bucket has no use for the object.
    Done,
    /// A client has changed the path since the plan. It stays as that client has left it.
    Changed,
    /// The manifest refuses this step.
    Refused(ChangeError),
}

/// Step that waits for its commit.
struct Change {
    /// Number by which the caller knows the step.
    position: usize,
    step: Step,
    /// Content of the step, unless that is a deletion or a copy.
    payload: Option<Payload>,
}

#[derive(Clone, Copy, Default)]
struct BatchSize {
    changes: usize,
    entry_bytes: u64,
    content_bytes: u64,
}

impl Writer {
    /// Returns a writer. If the guard does not hold, a flush fails with `ConditionFailed`.
    pub(crate) fn new(shard: Shard, guard: Option<Condition>) -> Self {
        Self { shard, guard, batch: Vec::new(), size: BatchSize::default(), outcomes: Vec::new() }
    }

    /// Flushes the batch if this step does not fit into it. The caller loads the step's content after that.
    pub(crate) async fn reserve(&mut self, step: &Step) -> Result<(), ChangeError> {
        if self.size.with(step).fits() { Ok(()) } else { self.flush().await }
    }

    /// Adds a step to the batch. Its outcome will have this position.
    pub(crate) fn add(&mut self, position: usize, step: Step, payload: Option<Payload>) {
        assert_eq!(payload.is_some(), step.content().is_some(), "a put has a content, and no other step");
        self.size = self.size.with(&step);
        self.batch.push(Change { position, step, payload });
    }

    /// Commits the batch. If the manifest refuses that, finds the steps that it takes, in their order.
    ///
    /// # Errors
    /// The errors of a commit that concern no single step. The steps without an outcome may have happened.
    pub(crate) async fn flush(&mut self) -> Result<(), ChangeError> {
        let batch = take(&mut self.batch);
        self.size = BatchSize::default();
        let steps = Vec::from_iter(batch.iter().map(|change| &change.step));
        let are_needed = make_way(&self.shard, &steps).await?;
        let mut needed = Vec::new();
        for (change, is_needed) in batch.iter().zip(are_needed) {
            if is_needed {
                needed.push(change);
            } else {
                self.outcomes.push((change.position, Outcome::Done));
            }
        }
        let mut parts = vec![&needed[..]];
        while let Some(changes) = parts.pop().filter(|changes| !changes.is_empty()) {
            match (self.commit(changes).await, changes) {
                (Ok(()), _) => self.outcomes.extend(changes.iter().map(|one| (one.position, Outcome::Done))),
                (Err(error), _) if !self.is_of_one_step(&error) => return Err(error),
                (Err(error), [change]) => {
                    let outcome = self.outcome_of_refused(&change.step, error).await?;
                    self.outcomes.push((change.position, outcome));
                }
                (Err(_), _) => parts.extend(changes.chunks(changes.len().div_ceil(2)).rev()),
            }
        }
        Ok(())
    }

    /// Removes the outcomes so far, and returns each with the position of its step.
    pub(crate) fn take_outcomes(&mut self) -> Vec<(usize, Outcome)> {
        take(&mut self.outcomes)
    }

    pub(crate) fn shard(&self) -> &Shard {
        &self.shard
    }

    /// Returns the number of the first steps that share a batch.
    #[cfg(feature = "server")]
    pub(crate) fn batch_len(steps: &[Step]) -> usize {
        let mut size = BatchSize::default();
        let fitting = steps.iter().take_while(|step| {
            size = size.with(step);
            size.fits()
        });
        fitting.count()
    }

    async fn commit(&self, changes: &[&Change]) -> Result<(), ChangeError> {
        let has_contents = changes.iter().any(|change| change.payload.is_some());
        let attempt = |token: String| {
            let batch = Batch::new().once(token);
            let batch = if has_contents { batch } else { batch.using_reserve() };
            let guarded = self.guard.iter().cloned().fold(batch, Batch::require);
            self.shard.commit(changes.iter().fold(guarded, |batch, change| change.add_to(batch)))
        };
        repeat(&self.shard, attempt).await.map(drop)
    }

    /// Returns whether a single step of a batch may cause an error.
    fn is_of_one_step(&self, error: &ChangeError) -> bool {
        if let ChangeError::ConditionFailed { condition, .. } = error {
            return *condition > 0 || self.guard.is_none();
        }
        matches!(error, ChangeError::Refused { .. } | ChangeError::NotFound { .. } | ChangeError::Path { .. })
    }

    async fn outcome_of_refused(&self, step: &Step, error: ChangeError) -> Result<Outcome, ChangeError> {
        let now = self.shard.current_versions(vec![step.path.clone()]).await?.pop().flatten();
        let is_unchanged = now.as_ref().map(|now| now.id) == step.present.map(segment_id);
        let is_done = match (&now, &step.wanted) {
            // A step that rewrites a lost object has this root and these labels before its commit too.
            (Some(now), Some(wanted)) => !is_unchanged && is_same(&now.root.to_string(), &now.labels, wanted),
            (now, wanted) => now.is_none() && wanted.is_none(),
        };
        Ok(match (is_done, is_unchanged) {
            (true, _) => Outcome::Done,
            (false, true) => Outcome::Refused(error),
            (false, false) => Outcome::Changed,
        })
    }
}

impl Step {
    /// Returns the step that puts an object again under its own path, in place of a version or at a free path.
    pub(crate) fn put_again(
        version: BucketVersion,
        first_put: FirstPut,
        replaces: Option<SegmentId>,
    ) -> Self {
        Self {
            path: version.path.clone(),
            present: replaces.map(|id| (id.index.0, id.ordinal)),
            wanted: Some(version),
            is_copy: false,
            first_put: Some(first_put),
        }
    }

    /// Returns the version whose bytes the step needs.
    pub(crate) fn content(&self) -> Option<&BucketVersion> {
        self.wanted.as_ref().filter(|_| !self.is_copy)
    }
}

impl Change {
    fn add_to(&self, batch: Batch) -> Batch {
        let Step { path, present, wanted, first_put, .. } = &self.step;
        let batch = batch.require(match present {
            Some(id) => Condition::segment(path, segment_id(*id)),
            None => Condition::not_registered(path),
        });
        let Some(wanted) = wanted else { return batch.delete(path).reason("restore") };
        let Some(payload) = &self.payload else {
            return batch.require(Condition::segment(&wanted.path, segment_id(wanted.id))).copy_again(
                &wanted.path,
                path,
                first_put.map(|first| first.at),
            );
        };
        let tier = first_put.map_or(0, |first| first.tier);
        let new = NewSegment { tier, labels: wanted.labels.clone(), ..NewSegment::at(path) };
        batch.put_again(new, payload.content(), first_put.map(|first| first.at), payload.root)
    }
}

impl BatchSize {
    fn with(self, step: &Step) -> Self {
        // A stream has a batch of its own, so that no finished content waits for a long one.
        let content_bytes = match step.content().map_or(0, |version| version.bytes) {
            bytes @ ..=MEMORY_BYTES_MAX => bytes,
            _ => CONTENT_BYTES_MAX + 1,
        };
        Self {
            changes: self.changes + 1,
            entry_bytes: self.entry_bytes + entry_bytes(step),
            content_bytes: self.content_bytes + content_bytes,
        }
    }

    /// Returns whether a batch may have this size. A single change always fits.
    fn fits(self) -> bool {
        self.changes == 1
            || (self.changes <= CHANGES_MAX
                && self.entry_bytes <= ENTRY_BYTES_MAX
                && self.content_bytes <= CONTENT_BYTES_MAX)
    }
}

/// Returns whether a client could tell no difference but the time between a content with its labels and a version.
pub(super) fn is_same(root: &str, labels: &[(String, String)], version: &BucketVersion) -> bool {
    root == version.root && labels == version.labels
}

/// Returns the most bytes that a change takes in its entry.
fn entry_bytes(step: &Step) -> u64 {
    let labels = step.wanted.iter().flat_map(|version| &version.labels);
    let texts =
        4 * step.path.len() + labels.map(|(name, value)| name.len() + value.len() + 16).sum::<usize>();
    let content = match &step.wanted {
        // Two conditions name the source.
        Some(source) if step.is_copy => 2 * source.path.len() as u64,
        Some(version) if version.bytes <= INLINE_FILE_BYTES_MAX => version.bytes,
        Some(_) | None => 0,
    };
    CHANGE_BYTES + texts as u64 + content
}
