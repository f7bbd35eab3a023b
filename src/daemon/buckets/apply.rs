//! Commits the changes of a restore in batches. Each change requires the version that the plan has seen.

use super::change::{commit, find, refusal_of};
use super::contents::Contents;
use super::members::{PIECE_BYTES, segment_id};
use super::messages::{Phase, Stop};
use crate::base::ids::SegmentId;
use crate::base::limits::INLINE_FILE_BYTES_MAX;
use crate::flows::restore::plan::{Step, is_same};
use crate::handles::put_stream::PutStream;
use crate::handles::shard::Shard;
use crate::s3::{key_of, record_of};
use crate::shard::types::batch::Batch;
use crate::shard::types::change::ChangeError;
use crate::shard::types::condition::Condition;

/// Limits of one batch: its changes, its bytes in the log's entry, and its contents in memory.
const CHANGES_MAX: usize = 512;
const ENTRY_BYTES_MAX: u64 = 1 << 20;
const CONTENT_BYTES_MAX: u64 = 16 << 20;
/// Bytes of a change in its entry, besides its texts and its content.
const CHANGE_BYTES: u64 = 256;

/// Writer of one restore into its target.
pub(super) struct Writer<'a> {
    pub(super) shard: &'a Shard,
    pub(super) contents: Contents<'a>,
    /// Id of the target's record. A bucket that is deleted meanwhile gets no further key, even if it is made again.
    pub(super) record: SegmentId,
}

/// Content of a change that is ready to be committed.
enum Payload {
    /// The change is a deletion or a copy.
    None,
    Bytes(Vec<u8>),
    Stream(PutStream),
}

impl Writer<'_> {
    /// Performs the first of these changes that fit one batch, and returns the others.
    pub(super) fn write_some<'s>(&self, steps: &'s [Step]) -> Result<&'s [Step], Stop> {
        let mut entry = 0;
        let mut content = 0;
        let fitting = steps.iter().take(CHANGES_MAX).take_while(|step| {
            entry += entry_bytes(step);
            content += read_bytes(step);
            entry <= ENTRY_BYTES_MAX && content <= CONTENT_BYTES_MAX && read_bytes(step) <= PIECE_BYTES
        });
        let (batch, rest) = steps.split_at(fitting.count().max(1));
        self.commit(&self.load(batch)?)?;
        Ok(rest)
    }

    /// Reads the contents of some changes, and names those whose content cannot be had.
    fn load<'s>(&self, steps: &'s [Step]) -> Result<Vec<(&'s Step, Payload)>, Stop> {
        let needed = |step: &'s Step| step.wanted.as_ref().filter(|_| !step.is_copy);
        let small = Vec::from_iter(
            steps.iter().filter_map(needed).filter(|version| (1..=PIECE_BYTES).contains(&version.bytes)),
        );
        let mut small = self.contents.read_small(&small)?.into_iter();
        let mut loaded = Vec::new();
        for step in steps {
            let payload = match needed(step) {
                None => Ok(Payload::None),
                Some(version) if version.bytes == 0 => Ok(Payload::Bytes(Vec::new())),
                Some(version) if version.bytes <= PIECE_BYTES => {
                    small.next().expect("it was read").map(Payload::Bytes)
                }
                Some(version) => {
                    let begin = || PutStream::begin(self.shard, Some(version.bytes)).wait().map_err(stop_for);
                    let write =
                        |stream: &mut PutStream, piece| stream.write(vec![piece]).wait().map_err(stop_for);
                    self.contents.read(version, &begin, &write)?.map(Payload::Stream)
                }
            };
            match payload {
                Ok(payload) => loaded.push((step, payload)),
                Err(why) => self.fail(step, why),
            }
        }
        Ok(loaded)
    }

    /// Commits changes together. If the manifest refuses that, finds the changes that it takes.
    fn commit(&self, changes: &[(&Step, Payload)]) -> Result<(), Stop> {
        if changes.is_empty() {
            return Ok(());
        }
        self.contents.job.proceed()?;
        let target = self.contents.job.order.target();
        let begun = || Batch::new().require(Condition::segment(record_of(target), self.record));
        match commit(self.shard, || {
            changes.iter().fold(begun(), |batch, (step, payload)| add(batch, step, payload))
        }) {
            Ok(()) => changes.iter().for_each(|(step, _)| self.count(step)),
            Err(ChangeError::ConditionFailed { condition: 0, .. }) => {
                return Err(Stop(
                    Phase::Failed,
                    format!("the bucket {target} was deleted during the restore"),
                ));
            }
            Err(
                error @ (ChangeError::ConditionFailed { .. }
                | ChangeError::Refused { .. }
                | ChangeError::NotFound { .. }
                | ChangeError::Path { .. }),
            ) => match changes {
                [(step, _)] => self.settle(step, &error)?,
                _ => changes.chunks(changes.len().div_ceil(2)).try_for_each(|half| self.commit(half))?,
            },
            Err(error) => return Err(stop_for(error)),
        }
        Ok(())
    }

    /// Decides about a change that the manifest has refused.
    fn settle(&self, step: &Step, error: &ChangeError) -> Result<(), Stop> {
        let now = find(self.shard, &step.path)?;
        let is_done = match (&now, &step.wanted) {
            (Some(now), Some(wanted)) => is_same(&now.root.to_string(), &now.labels, wanted),
            (now, wanted) => now.is_none() && wanted.is_none(),
        };
        if is_done {
            self.count(step);
        } else if now.map(|now| now.id) != step.present.map(segment_id) {
            self.fail(step, "a client has changed it since the plan; it stays as that client has left it");
        } else if step.is_copy {
            // The source of the copy has changed, and its earlier version is on the way to the trash.
            self.commit(&self.load(&[Step { is_copy: false, ..step.clone() }])?)?;
        } else {
            self.fail(step, error.to_string());
        }
        Ok(())
    }

    fn count(&self, step: &Step) {
        self.contents.job.note(|progress| {
            progress.done += 1;
            progress.done_bytes += step.wanted.as_ref().map_or(0, |version| version.bytes);
            progress.moving_bytes = 0;
        });
    }

    fn fail(&self, step: &Step, why: impl Into<String>) {
        let job = self.contents.job;
        job.note(|progress| {
            progress.moving_bytes = 0;
            progress.fail(key_of(job.order.target(), &step.path), why);
        });
    }
}

pub(super) fn stop_for(error: ChangeError) -> Stop {
    if matches!(error, ChangeError::DiskFull { .. }) {
        Stop(Phase::Full, error.to_string())
    } else {
        refusal_of(&error).into()
    }
}

fn add(batch: Batch, step: &Step, payload: &Payload) -> Batch {
    let batch = batch.require(match step.present {
        Some(id) => Condition::segment(&step.path, segment_id(id)),
        None => Condition::not_registered(&step.path),
    });
    let Some(wanted) = &step.wanted else { return batch.delete(&step.path).reason("restore") };
    let batch = match payload {
        Payload::None => {
            return batch
                .require(Condition::segment(&wanted.path, segment_id(wanted.id)))
                .copy(&wanted.path, &step.path);
        }
        Payload::Bytes(bytes) => batch.put(&step.path, bytes.clone()),
        Payload::Stream(stream) => batch.put(&step.path, stream.content()),
    };
    wanted.labels.iter().fold(batch, |batch, (name, value)| batch.label(name, value))
}

/// Returns the bytes that a change has to read.
fn read_bytes(step: &Step) -> u64 {
    step.wanted.as_ref().filter(|_| !step.is_copy).map_or(0, |version| version.bytes)
}

/// Returns the most bytes that a change takes in its entry. A copy of a small key may carry the content.
fn entry_bytes(step: &Step) -> u64 {
    let labels = step.wanted.iter().flat_map(|version| &version.labels);
    let texts =
        4 * step.path.len() + labels.map(|(name, value)| name.len() + value.len() + 16).sum::<usize>();
    let content = match &step.wanted {
        Some(_) if step.is_copy => INLINE_FILE_BYTES_MAX,
        Some(version) if version.bytes <= INLINE_FILE_BYTES_MAX => version.bytes,
        Some(_) | None => 0,
    };
    CHANGE_BYTES + texts as u64 + content
}
