//! Files in the data root in which a watcher keeps its state across restarts.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use super::deletions::Hold;
use super::scan::Known;
use crate::base::ids::ShardId;
use crate::base::problems::{Action, Problem, ProblemKind, ProblemReporter, advice};
use crate::store::blocking::new_file::write_anew;

/// Extension of the file that has the generation of the shard.
const GENERATION: &str = "generation";
/// Time by which the times of files may lag behind the clock.
const LAG: Duration = Duration::from_secs(1);

/// Record of the registered files. Without it, the files are digested again.
pub(super) struct Memory {
    shard: ShardId,
    pub(super) file: PathBuf,
    /// Generation of the shard that the record describes. A file beside the record has it, unless it is 0.
    pub(super) generation: u64,
    /// Time up to which the record shows every write. The file has it as its time of modification.
    pub(super) complete_to: Option<SystemTime>,
    /// Time of the last check that has found a change. The registration of a file is a change of its metadata.
    news_at: SystemTime,
}

/// Record of the held deletions, and their problem.
pub(super) struct HeldRecord {
    pub(super) shard: ShardId,
    pub(super) file: PathBuf,
    /// Content of the file.
    pub(super) stored: Hold,
    pub(super) problem: ProblemReporter,
}

impl Memory {
    /// Reads the record of a shard. One that cannot be read counts as empty.
    pub(super) fn load(root: &Path, shard: ShardId) -> (Self, Known) {
        let file = memory_file(root, shard.0);
        let known = fs::read(&file).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let generation = fs::read_to_string(file.with_extension(GENERATION)).unwrap_or_default();
        let generation = generation.parse().unwrap_or_default();
        let complete_to = fs::metadata(&file).and_then(|found| found.modified()).ok();
        (Self { shard, file, generation, complete_to, news_at: SystemTime::now() }, known.unwrap_or_default())
    }

    /// Notes that the stored record agrees with a scan that began at this time. An idle directory causes no write.
    pub(super) fn note_scan(&mut self, began: SystemTime, has_news: bool) {
        if has_news {
            self.news_at = SystemTime::now();
        }
        let to = began - LAG;
        let is_due = self.complete_to.is_none_or(|before| before <= self.news_at);
        if is_due && File::open(&self.file).and_then(|file| file.set_modified(to)).is_ok() {
            self.complete_to = Some(to);
        }
    }

    /// Replaces the record, without a flush. Returns whether that has succeeded.
    pub(super) fn store(&self, known: &Known) -> bool {
        let new = self.file.with_extension("new");
        let beside = self.file.with_extension(GENERATION);
        let bytes = serde_json::to_vec(known).expect("plain values serialise");
        let note_generation = |()| match self.generation {
            0 if !beside.exists() => Ok(()),
            generation => fs::write(&beside, generation.to_string()),
        };
        let stored = write_anew(&new, &bytes, 0o600)
            .and_then(|file| self.complete_to.map_or(Ok(()), |to| file.set_modified(to)))
            .and_then(|()| fs::rename(&new, &self.file))
            .and_then(note_generation);
        if let Err(error) = &stored {
            tracing::debug!(%error, "what is registered is not kept; a restart digests it again");
        }
        stored.is_ok()
    }

    /// Returns the paths that only this node had at the last recovery, one in each line.
    pub(super) fn lost_paths(&self) -> String {
        let list = self.file.with_file_name(format!("only-here.{}", self.shard.group().folder()));
        fs::read_to_string(list).unwrap_or_default()
    }
}

impl HeldRecord {
    /// Records the held deletions if they have changed, and reports them.
    pub(super) fn publish(&mut self, hold: &Hold) {
        let mut unrecorded = String::new();
        if self.stored.files != hold.files {
            match hold.store(&self.file) {
                Ok(()) => self.stored = hold.clone(),
                Err(error) => unrecorded = format!(" (a restart may forget the hold: {error})"),
            }
        }
        let id = self.shard;
        self.problem.set(hold.files.keys().next().map(|first| {
            let files = hold.files.len();
            let bytes = hold.files.values().map(|bytes| u128::from(*bytes)).sum::<u128>();
            let message = format!(
                "files have vanished from the directory, and are not deleted on any node: {files} with {bytes} bytes, \
                 such as {first:?}{unrecorded}"
            );
            let remedy = advice!(
                "mount the disk if it is missing; on this node, {} brings the files back, and {} deletes them",
                Action::DiscardDeletions,
                Action::ConfirmDeletions
            );
            Problem::advising(ProblemKind::DeletionsHeld, message, remedy).in_shard(id)
        }));
    }
}

/// Returns the file in which a watcher keeps the metadata of its registered files.
pub(super) fn memory_file(root: &Path, shard: u32) -> PathBuf {
    root.join(format!("registered-{shard:04}.json"))
}
