//! Remembers which imported files are equal to their copies, so that a repeated import need not read them.
//!
//! Size and mtime do not prove that a file is unchanged, because tools such as `cp -p` set the mtime. No call sets the
//! inode and the ctime. The list is a hint: a file that it lacks is compared with its copy.

use std::collections::BTreeSet;
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use ring::digest::{SHA256, digest};

use super::import::{Content, Item};
use super::plan::Plan;
use super::root::write_durably;

/// Time that is longer than a tick of the clock that file times come from.
const TICK: Duration = Duration::from_millis(20);
/// Tick of a file system that stores whole seconds.
const SECONDS_TICK: Duration = Duration::from_secs(2);

/// Digest of the metadata of a file and its copy.
type Pair = [u8; 16];

/// Device, inode and ctime of a file to import, before it is read.
#[derive(Clone, Copy)]
pub(super) struct Original([u64; 4]);

impl Original {
    /// Returns `None` for the sample, and for a file that has changed within a tick: another write may keep its ctime.
    pub(super) fn of(item: &Item) -> Option<Self> {
        let Content::File(dir, found) = &item.content else { return None };
        let facts = fs::symlink_metadata(dir.join(&found.path)).ok().filter(|facts| found.is(facts))?;
        let (seconds, nanos) = (u64::try_from(facts.ctime()).ok()?, u32::try_from(facts.ctime_nsec()).ok()?);
        let age = UNIX_EPOCH.checked_add(Duration::new(seconds, nanos))?.elapsed().ok()?;
        (age > if nanos == 0 { SECONDS_TICK } else { TICK })
            .then(|| Self([facts.dev(), facts.ino(), seconds, nanos.into()]))
    }

    fn with(self, copy: &Metadata) -> Pair {
        let copy = [copy.ino(), copy.len(), copy.mtime().cast_unsigned(), copy.mtime_nsec().cast_unsigned()];
        let bytes = Vec::from_iter(self.0.into_iter().chain(copy).flat_map(u64::to_le_bytes));
        *digest(&SHA256, &bytes).as_ref().first_chunk().expect("a digest has 32 bytes")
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
        let pairs = fs::read(&file).unwrap_or_default().as_chunks().0.iter().copied().collect();
        Self { file, pairs }
    }

    /// Replaces the list by these files and their durable copies. A start without an import keeps the list.
    pub(super) fn save(self, equal: impl Iterator<Item = (Original, Metadata)>) {
        let pairs = BTreeSet::from_iter(equal.map(|(original, copy)| original.with(&copy)));
        if !pairs.is_subset(&self.pairs)
            && let Err(failure) = write_durably(&self.file, Vec::from_iter(pairs).as_flattened())
        {
            tracing::debug!(why = failure.message, "the next import reads all files again");
        }
    }

    pub(super) fn has(&self, original: Original, copy: &Metadata) -> bool {
        self.pairs.contains(&original.with(copy))
    }
}
