//! Keeps a commit out of the cuts that a power cut has torn, so that the replicas stay with the last whole one.
//!
//! Some engines flush nothing. A power cut then leaves their new names, and takes the bytes that were not written back:
//! a file is empty, ends at a page, or ends with zeros. The keeper does not know the engine's formats. So it takes such
//! a file for torn only if the last cut has files of its kind, and none of these ends in that way.

use std::collections::BTreeMap;

use super::capture::Captured;
use super::host::{At, Disk, Host, Kind};
use super::keeper::Keeper;
use super::rules::Class;
use super::trouble::{TORN, Trouble};
use crate::flows::cut_format::format::Entry;
use crate::store::blocking::paths::split;

/// Size of the smallest page. The kernel writes a file back in whole pages.
const PAGE_BYTES: u64 = 4096;
/// Bytes at the end of a file that are compared. The signatures of Parquet and Lance have this length.
const END_BYTES: u64 = 4;
/// Files of the last cut that stand for their kind.
const SAMPLES: usize = 16;
/// Nanoseconds for which bytes may stay unwritten. The kernel's default is half a minute.
const UNWRITTEN_MAX: i128 = 3600 * 1_000_000_000;

/// Size and last bytes of a file.
struct End {
    bytes: u64,
    last: Vec<u8>,
}

impl End {
    fn read(disk: &mut impl Disk, path: &str) -> Option<Self> {
        let (file, stat) = disk.open(At::Directory(path)).ok()?;
        let last = disk.read(&file, stat.bytes.saturating_sub(END_BYTES)..stat.bytes).ok()?;
        Some(Self { bytes: stat.bytes, last })
    }

    /// Returns whether a power cut leaves such ends.
    fn is_abrupt(&self) -> bool {
        self.bytes.is_multiple_of(PAGE_BYTES) || self.last.iter().all(|byte| *byte == 0)
    }

    /// Returns whether the file is torn, judging by whole files of its kind.
    fn is_torn_beside(&self, samples: &[Self]) -> bool {
        let is_usual = |sample: &Self| sample.last == self.last;
        // One sound file in 4,096 ends at a page too. A kind of whole pages has many.
        let abrupt = samples.iter().filter(|sample| sample.is_abrupt()).count();
        self.is_abrupt() && 2 * abrupt < samples.len() && !samples.iter().any(is_usual)
    }
}

/// Returns what the files of one kind share: their class, and the extension of their names.
fn kind_of(class: Class, path: &str) -> (Class, &str) {
    (class, split(path).1.rsplit_once('.').map_or("", |(_, extension)| extension))
}

impl<H: Host> Keeper<H> {
    /// Refuses the first cut since the host's start if a marker may name a file that the host's last end has torn.
    pub(super) fn refuse_torn(&mut self, captured: &BTreeMap<String, Captured>) -> Result<(), Trouble> {
        let Some((head, booted)) = self.tree.head.zip(self.host.booted()) else { return Ok(()) };
        if head.summary.time >= booted {
            return Ok(());
        }
        // Older times are those of files that were copied, such as by `rsync -a`.
        let at_risk = head.summary.time - UNWRITTEN_MAX..booted;
        let is_marker = |path: &str| matches!(self.rules.class(path), Class::Marker(_));
        let markers = captured.iter().filter(|(path, _)| is_marker(path));
        let newest = markers.map(|(_, one)| one.stat.modified).filter(|time| *time < booted).max();
        let mut samples = BTreeMap::new();
        for (path, Captured { stat, .. }) in captured {
            let is_other = |entry: &Entry| (entry.bytes(), entry.modified) != (stat.bytes, stat.modified);
            // An engine reads its logs up to a torn end, and names no file that is newer than its markers.
            let may_be_torn = stat.kind == Kind::File
                && at_risk.contains(&stat.modified)
                && Some(stat.modified) <= newest
                && !self.rules.is_appended(path)
                && !self.rules.is_rewritten(path)
                && self.tree.entries.get(path).is_none_or(is_other);
            let end = may_be_torn.then(|| End::read(self.host.disk(), path)).flatten();
            let Some(end) = end.filter(End::is_abrupt) else { continue };
            let kind = kind_of(self.rules.class(path), path);
            if end.is_torn_beside(samples.entry(kind).or_insert_with(|| self.sample(kind))) {
                let why = "it is from before the host's start, and looks as if a power cut has taken its end";
                return Err(Trouble::at(path, why, TORN));
            }
        }
        Ok(())
    }

    /// Returns the ends of some files of the last cut. Their pieces are whole, whatever the directory has.
    fn sample(&mut self, kind: (Class, &str)) -> Vec<End> {
        let files = self.tree.entries.iter().filter(|(_, entry)| entry.lineage().is_some());
        let alike = files.filter(|(path, _)| kind_of(self.rules.class(path), path) == kind);
        let mut ends = Vec::new();
        for (path, entry) in alike.take(SAMPLES) {
            let Some(piece) = entry.pieces().last() else {
                ends.push(End { bytes: 0, last: Vec::new() });
                continue;
            };
            ends.extend(End::read(self.host.disk(), &piece.path(path)));
        }
        ends
    }
}
