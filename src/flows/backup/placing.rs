//! Hands the files of a restore to a placer in groups, and notes each file that does not come.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use rustix::io::Errno;

use super::directory::{is_shortage, other_content};
use super::document::Entry;
use super::error::BackupError;
use super::report::GapKind;
use super::restore::Restore;
use crate::store::blocking::host_disk::group_files_max;
use crate::store::blocking::placer::{FilePlacer, Incoming, PlaceError, Placed, Wanted};
use crate::store::segment::Attributes;

/// Size up to which a file is small. Small files get their names before the large ones are written.
const SMALL_BYTES_MAX: u64 = 256 << 10;
/// Bytes of a group of several files. A restore that is interrupted writes its last group again.
const GROUP_BYTES_MAX: u64 = 32 << 20;

/// Place that the files of a shard go to.
#[derive(Clone, Copy)]
pub(super) struct Destination<'a> {
    pub(super) shard: u32,
    /// Directory of the placer.
    pub(super) dir: &'a Path,
    /// Beginning of each path in that directory.
    pub(super) folder: &'a str,
}

impl Restore<'_> {
    /// Gives entries their paths. Returns the entries whose paths have their content, and notes the others.
    pub(super) fn place<'e>(
        &mut self,
        placer: &mut FilePlacer,
        to: Destination<'_>,
        entries: &[&'e Entry],
    ) -> Result<Vec<(&'e Entry, Placed)>, BackupError> {
        let backups = self.backups;
        let mut written = Vec::new();
        for group in groups(entries) {
            let mut valid = Vec::new();
            let mut files = Vec::new();
            for entry in group {
                let Ok(root) = entry.root.parse() else {
                    self.fail(to.shard, entry, GapKind::Damaged, "the document has no valid digest for it");
                    continue;
                };
                let path = format!("{}{}", to.folder, entry.path);
                let attributes = Attributes::among(&entry.labels);
                files.push(Incoming {
                    path,
                    wanted: Wanted { root, bytes: entry.bytes, attributes },
                    content: backups.content(entry),
                });
                valid.push(entry);
            }
            for (entry, result) in valid.into_iter().zip(placer.place_group(files)) {
                match result {
                    Ok(done) => written.push((entry, done)),
                    Err(error) => self.fail_to_place(to, entry, error)?,
                }
            }
        }
        Ok(written)
    }

    /// Notes why a file was not placed. A reason that stops every file is an error.
    fn fail_to_place(
        &mut self,
        to: Destination<'_>,
        entry: &Entry,
        error: PlaceError,
    ) -> Result<(), BackupError> {
        let Destination { shard, dir, folder } = to;
        let (kind, why) = match error {
            PlaceError::Damaged => (GapKind::Damaged, self.backups.note_damage(entry, &other_content())),
            PlaceError::Read(error) if is_shortage(&error) => {
                return Err(BackupError::Disk { path: self.backups.dir.clone(), error });
            }
            PlaceError::Read(error) => (GapKind::Damaged, self.backups.note_damage(entry, &error)),
            PlaceError::Write(error) if stops_every_file(&error) => {
                return Err(BackupError::Disk { path: dir.join(folder).join(&entry.path), error });
            }
            PlaceError::Path { .. } => (GapKind::Damaged, error.to_string()),
            PlaceError::Occupied => (GapKind::Occupied, format!("in {}, {error}", dir.display())),
            PlaceError::Write(_) => (GapKind::Refused, format!("in {}, {error}", dir.display())),
        };
        self.fail(shard, entry, kind, why);
        Ok(())
    }

    /// Gives the failures from a position on the order of their entries, which groups do not keep.
    pub(super) fn sort_failed(&mut self, from: usize, entries: &[&Entry]) {
        let failed = &mut self.report.failed[from..];
        if failed.len() > 1 {
            let order: BTreeMap<&str, usize> =
                entries.iter().map(|entry| entry.path.as_str()).zip(0..).collect();
            failed.sort_by_key(|gap| gap.path.as_deref().and_then(|path| order.get(path).copied()));
        }
    }
}

/// Divides entries into groups that share a flush: first the small files, and then the large ones.
pub(super) fn groups<'a>(entries: &[&'a Entry]) -> Vec<Vec<&'a Entry>> {
    let (small, large): (Vec<&Entry>, Vec<&Entry>) =
        entries.iter().copied().partition(|entry| entry.bytes <= SMALL_BYTES_MAX);
    let mut groups = Vec::new();
    let most = group_files_max();
    for mut rest in [&small[..], &large[..]] {
        while !rest.is_empty() {
            let (group, later) = rest.split_at(fitting(rest, most).max(1));
            groups.push(group.to_vec());
            rest = later;
        }
    }
    groups
}

/// Returns the number of the first entries that fit a group of at most `most` files.
fn fitting(entries: &[&Entry], most: usize) -> usize {
    let mut bytes = 0_u64;
    for (count, entry) in entries.iter().enumerate() {
        bytes = bytes.saturating_add(entry.bytes);
        if count == most || bytes > GROUP_BYTES_MAX {
            return count;
        }
    }
    entries.len()
}

fn stops_every_file(error: &io::Error) -> bool {
    is_shortage(error)
        || matches!(Errno::from_io_error(error), Some(Errno::NOSPC | Errno::DQUOT | Errno::ROFS))
}
