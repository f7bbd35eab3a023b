//! Frames of a file of notes. docs/internals/formats.md has the layouts.
//!
//! Each frame begins with a mark and has a checksum of its own. A reader skips damage up to the next valid frame, so a
//! torn or rotten frame costs one note. It also costs the ranges that rest on that note: a frame of ranges counts only
//! if the reader has found as many frames before it as its writer had written.

use std::collections::BTreeMap;

use super::fields::{after_checksum, numbers, text};
use super::migrate::{BucketRules, History, NO_KEEP, Noted, RANGES_MARK, RANGES_MAX, RULES_MARK};
use super::note::TrashNote;
use crate::base::buckets::{NotedRange, Stamp};
use crate::base::limits::PATH_BYTES_MAX;
use crate::store::segment::private_names::SegmentVersion;

/// Content of a file of notes. The last frame of a version or of a bucket counts.
#[derive(Default)]
pub(super) struct Stored {
    pub(super) notes: BTreeMap<SegmentVersion, TrashNote>,
    pub(super) history: History,
    /// Number of valid frames.
    pub(super) frames: usize,
    pub(super) has_damage: bool,
}

impl Stored {
    pub(super) fn decode(mut bytes: &[u8]) -> Self {
        let mut stored = Self::default();
        while !bytes.is_empty() {
            let rest = stored.take_frame(bytes);
            stored.frames += usize::from(rest.is_some());
            stored.has_damage |= rest.is_none();
            bytes = rest.unwrap_or(&bytes[1..]);
        }
        stored
    }

    /// Takes the frame at the beginning of `bytes`, and returns the bytes after it.
    fn take_frame<'a>(&mut self, bytes: &'a [u8]) -> Option<&'a [u8]> {
        if let Some(mut rest) = bytes.strip_prefix(&RULES_MARK) {
            let name = text(&mut rest, PATH_BYTES_MAX)?;
            let [keep, held_until, index, time] = numbers(&mut rest)?;
            let rest = after_checksum(bytes, rest)?;
            let keep = (keep != NO_KEEP).then_some(keep);
            let rules = BucketRules { keep, held_until, forgotten: Stamp { index, time } };
            self.history.buckets.insert(name.into(), rules);
            Some(rest)
        } else if let Some(mut rest) = bytes.strip_prefix(&RANGES_MARK) {
            let [frames, era, settings_at, count] = numbers(&mut rest)?;
            let range = |_| {
                numbers(&mut rest).map(|[index, time, to]| NotedRange { from: Stamp { index, time }, to })
            };
            let ranges = (0..count.min(RANGES_MAX as u64)).map(range).collect::<Option<_>>()?;
            let rest = after_checksum(bytes, rest)?;
            if frames == self.frames as u64 {
                self.history.noted = Noted { era, settings_at, ranges };
            } else {
                self.has_damage = true;
            }
            Some(rest)
        } else {
            let (note, rest) = TrashNote::decode(bytes)?;
            self.notes.insert(note.version, note);
            Some(rest)
        }
    }
}
