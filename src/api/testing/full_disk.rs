//! Limit of the space below a node's root, which stands for a small file system that needs no right to mount.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use parking_lot::{Mutex, MutexGuard};

use crate::uring::{Errno, Op, Outcome, Space};

/// Size that the file system claims. Its reserve is the smallest one.
const TOTAL_BYTES: u64 = 256 << 20;

/// Root, and the bytes that its files may take, while the disk is filled.
#[derive(Default)]
pub(super) struct FullDisk(Mutex<Option<(PathBuf, u64)>>);

impl FullDisk {
    pub(super) fn fill(&self, root: PathBuf, free_bytes: u64) {
        let limit = used(&root).saturating_add(free_bytes);
        *self.lock() = Some((root, limit));
    }

    pub(super) fn empty(&self) {
        *self.lock() = None;
    }

    /// Returns the answer to an operation that the real ring must not get.
    #[expect(clippy::wildcard_enum_match_arm, reason = "few operations allocate")]
    pub(super) fn answer(&self, op: &Op) -> Option<Result<Outcome, Errno>> {
        let needed = match op {
            Op::Space { .. } => None,
            Op::Create { room, .. } => Some(*room),
            Op::CreateWhole { buffer, .. } => Some(buffer.filled().len() as u64),
            Op::Allocate { bytes, .. } => Some(*bytes),
            Op::Open { options, .. } if options.exclusive => Some(0),
            _ => return None,
        };
        let (root, limit) = self.lock().clone()?;
        let available = limit.saturating_sub(used(&root));
        match needed {
            None => {
                Some(Ok(Outcome::Space(Space { total: TOTAL_BYTES, available, inodes: 0, free_inodes: 0 })))
            }
            Some(bytes) => (bytes >= available).then_some(Err(Errno::NO_SPACE)),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<(PathBuf, u64)>> {
        self.0.lock()
    }
}

/// Returns the bytes of the blocks of all files below a folder. Files may come and go meanwhile.
fn used(root: &Path) -> u64 {
    let mut folders = vec![root.to_owned()];
    let mut seen = BTreeSet::new();
    let mut bytes = 0;
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            match entry.metadata() {
                Ok(found) if found.is_dir() => folders.push(entry.path()),
                Ok(found) if seen.insert(found.ino()) => bytes += found.blocks() * 512,
                Ok(_) | Err(_) => {}
            }
        }
    }
    bytes
}
