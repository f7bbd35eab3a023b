//! Remembers which imported files are equal to their copies, so that a repeated import need not read them.
//!
//! Size and mtime do not prove that a file is unchanged, because tools such as `cp -p` set the mtime. No call sets the
//! inode and the ctime. The list is a hint: a file that it lacks is compared with its copy.

use std::collections::BTreeSet;
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ring::digest::{SHA256, digest};

use super::plan::Plan;
use super::root::write_durably;

/// Time that is longer than a tick of the clock that file times come from.
const TICK: Duration = Duration::from_millis(20);
/// Tick of a file system that stores whole seconds.
const SECONDS_TICK: Duration = Duration::from_secs(2);

/// Digest of the metadata of a file and its copy.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pair([u8; 16]);

impl Pair {
    /// Returns the pair of a file that is read from `begun` on. Returns `None` if the file has changed within a tick
    /// before, or later: another write may keep its ctime.
    pub(super) fn of(original: &Metadata, begun: SystemTime, copy: &Metadata) -> Option<Self> {
        let seconds = u64::try_from(original.ctime()).ok()?;
        let nanos = u32::try_from(original.ctime_nsec()).ok()?;
        let age = begun.duration_since(UNIX_EPOCH.checked_add(Duration::new(seconds, nanos))?).ok()?;
        let original = [original.dev(), original.ino(), seconds, nanos.into()];
        let copy = [copy.ino(), copy.len(), copy.mtime().cast_unsigned(), copy.mtime_nsec().cast_unsigned()];
        let digest = digest(
            &SHA256,
            [original, copy].map(|four| four.map(u64::to_le_bytes)).as_flattened().as_flattened(),
        );
        (age > if nanos == 0 { SECONDS_TICK } else { TICK })
            .then(|| Self(*digest.as_ref().first_chunk().expect("a digest has 32 bytes")))
    }
}

/// Files of the last import whose copies had the same content.
pub(super) struct Compared {
    file: PathBuf,
    pairs: BTreeSet<Pair>,
}

impl Compared {
    pub(super) fn load(plan: &Plan) -> Self {
        let file = plan.root.join("compared");
        let pairs = fs::read(&file).unwrap_or_default().as_chunks().0.iter().copied().map(Pair).collect();
        Self { file, pairs }
    }

    /// Replaces the list by these files and their durable copies. A start without an import keeps the list.
    pub(super) fn save(self, equal: Vec<Pair>) {
        let pairs = BTreeSet::from_iter(equal);
        if !pairs.is_subset(&self.pairs)
            && let Err(failure) =
                write_durably(&self.file, &Vec::from_iter(pairs.iter().flat_map(|pair| pair.0)))
        {
            tracing::debug!(why = failure.message, "the next import reads all files again");
        }
    }

    pub(super) fn has(&self, pair: Pair) -> bool {
        self.pairs.contains(&pair)
    }
}
