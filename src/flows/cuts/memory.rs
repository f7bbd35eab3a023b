//! Records of a node about its directory: the cut that it goes on from, and which of its files a cut has had.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use rkyv::{Archive, Deserialize, Serialize};

use super::files::{make_private, present};
use super::host::{At, Disk, Kind, Stat};
use crate::base::digest::FlatHasher;
use crate::base::wire::{decode_value, encode_value};
use crate::flows::cut_format::format::{Head, Id};

const FOLDER: &str = "cuts";
const POSITION: &str = "cuts/position";
const KNOWN: &str = "cuts/known";
pub(super) const WATCHED: &str = "cuts/watched";
const NEW: &str = "cuts/new";
/// Bytes of one note in the file `known`: stamp, lineage and state.
const NOTE_BYTES: usize = 32;
/// State in the note of a file that was written to.
const OVERWRITTEN: u64 = 3;
/// Notes that the file may have beyond two for each entry of the directory.
const NOTES_FREE: usize = 4096;

/// Place of a directory in the series of cuts. If it is lost, the last cut lands again.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Archive, Serialize, Deserialize)]
pub(super) struct Position {
    /// Record and number of the last cut that the directory has had whole.
    pub(super) landed: Option<Id>,
    pub(super) number: u64,
    /// Generation of the shard at that time.
    pub(super) generation: u64,
    /// Number in the ids of this directory's own cuts, if an engine may have written to it since.
    pub(super) writer: Option<u64>,
}

/// Content of a file that a committed cut has had.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Known {
    pub(super) lineage: Id,
    /// Whether the file and its piece were one inode.
    pub(super) is_linked: bool,
}

/// Only a replica flushes new notes. A file without one is sent again, or is set aside and not removed.
#[derive(Default)]
pub(super) struct Memory {
    pub(super) position: Position,
    known: BTreeMap<u64, Known>,
    /// Files that were written to, and have the size and the time of their cut again. They are no rot.
    overwritten: BTreeSet<u64>,
    unwritten: Vec<u8>,
    /// Number of notes in the file. `None` if the file has to be written anew.
    written: Option<usize>,
}

/// Time up to which the keeper knows every write, in nanoseconds since 1970.
#[derive(Default)]
pub(super) struct Watched {
    pub(super) until: Option<i128>,
    /// Beginning of the last look. It becomes `until` once no touched file waits.
    pub(super) looked: Option<i128>,
    /// Time of this process's last record, and the cut of that time.
    pub(super) recorded: Option<(i128, Option<Head>)>,
    /// Whether the notes have a write that is not durable yet.
    pub(super) has_unflushed: bool,
}

impl Watched {
    pub(super) fn load(disk: &mut impl Disk) -> io::Result<Self> {
        if !disk.keeps_changes() {
            return Ok(Self::default());
        }
        let Some((file, stat)) = present(disk.open(At::Private(WATCHED)))? else {
            return Ok(Self::default());
        };
        let until = disk.read(&file, 0..stat.bytes)?.try_into().ok().map(i128::from_le_bytes);
        Ok(Self { until, ..Self::default() })
    }
}

impl Position {
    /// Returns whether the directory has a cut, or has gone on from it.
    pub(super) fn has(&self, head: &Head) -> bool {
        // A disk that was set back lacks its own later cuts.
        let is_own = self.writer == Some(head.record.writer) && head.summary.number <= self.number + 1;
        self.landed == Some(head.record) || is_own
    }
}

impl Memory {
    pub(super) fn load(disk: &mut impl Disk) -> io::Result<Self> {
        let mut read = |path| match present(disk.open(At::Private(path)))? {
            Some((file, stat)) => disk.read(&file, 0..stat.bytes),
            None => Ok(Vec::new()),
        };
        let mut memory =
            Self { position: decode_value(&read(POSITION)?).unwrap_or_default(), ..Self::default() };
        for note in read(KNOWN)?.as_chunks::<NOTE_BYTES>().0 {
            let [stamp, writer, serial, state] =
                [0, 1, 2, 3].map(|at| u64::from_le_bytes(note.as_chunks().0[at]));
            if state == OVERWRITTEN {
                memory.overwritten.insert(stamp);
            } else {
                memory.overwritten.remove(&stamp);
            }
            match state {
                1 | 2 => memory
                    .known
                    .insert(stamp, Known { lineage: Id { writer, serial }, is_linked: state == 2 }),
                _ => memory.known.remove(&stamp),
            };
        }
        Ok(memory)
    }

    /// Stores the position. It is durable if the directory has or had a writer.
    pub(super) fn move_to(&mut self, disk: &mut impl Disk, position: Position) -> io::Result<()> {
        if position == self.position {
            return Ok(());
        }
        let is_durable = position.writer.or(self.position.writer).is_some();
        replace(disk, POSITION, &encode_value(&position), is_durable)?;
        self.position = position;
        Ok(())
    }

    /// Notes the content of a file, or that it is unknown.
    pub(super) fn note(&mut self, path: &str, stat: &Stat, known: Option<Known>) {
        let stamp = stamp(path, stat);
        let before = match known {
            Some(known) => self.known.insert(stamp, known),
            None => self.known.remove(&stamp),
        };
        if before != known {
            self.overwritten.remove(&stamp);
            self.unwritten.extend(note(stamp, known));
        }
    }

    /// Notes that a file has other content than a cut has had with this metadata. Returns whether that is new.
    pub(super) fn note_overwritten(&mut self, path: &str, stat: &Stat) -> bool {
        let stamp = stamp(path, stat);
        self.known.remove(&stamp);
        let is_new = self.overwritten.insert(stamp);
        if is_new {
            self.unwritten.extend(overwritten_note(stamp));
        }
        is_new
    }

    pub(super) fn forget_files(&mut self) {
        *self = Self { position: self.position, ..Self::default() };
    }

    /// Forgets the files that the directory no longer has, if these are many.
    pub(super) fn shrink(&mut self, present: &BTreeMap<String, Stat>) {
        if self.known.len().max(self.written.unwrap_or(0)) > 2 * present.len() + NOTES_FREE {
            let stamps = present.iter().map(|(path, stat)| stamp(path, stat));
            self.overwritten = stamps.clone().filter(|stamp| self.overwritten.contains(stamp)).collect();
            self.known = stamps.filter_map(|stamp| Some((stamp, *self.known.get(&stamp)?))).collect();
            self.written = None;
        }
    }

    /// Writes the new notes.
    pub(super) fn store(&mut self, disk: &mut impl Disk) -> io::Result<()> {
        let new = std::mem::take(&mut self.unwritten);
        debug_assert!(new.len().is_multiple_of(NOTE_BYTES), "only whole notes are appended");
        self.written = Some(match self.written.take() {
            Some(written) if new.is_empty() => written,
            Some(written) => {
                disk.append(At::Private(KNOWN), &new).map(|()| written + new.len() / NOTE_BYTES)?
            }
            None => {
                let known = self.known.iter().flat_map(|(stamp, known)| note(*stamp, Some(*known)));
                let all =
                    Vec::from_iter(known.chain(self.overwritten.iter().copied().flat_map(overwritten_note)));
                replace(disk, KNOWN, &all, true).map(|()| all.len() / NOTE_BYTES)?
            }
        });
        Ok(())
    }

    /// Writes the new notes, and makes them durable.
    pub(super) fn flush(&mut self, disk: &mut impl Disk) -> io::Result<()> {
        self.store(disk)?;
        disk.sync(At::Private(KNOWN)).inspect_err(|_| self.written = None)
    }

    pub(super) fn known(&self, path: &str, stat: &Stat) -> Option<Known> {
        self.known.get(&stamp(path, stat)).copied()
    }

    pub(super) fn is_overwritten(&self, path: &str, stat: &Stat) -> bool {
        !self.overwritten.is_empty() && self.overwritten.contains(&stamp(path, stat))
    }
}

fn overwritten_note(stamp: u64) -> impl Iterator<Item = u8> {
    [stamp, 0, 0, OVERWRITTEN].into_iter().flat_map(u64::to_le_bytes)
}

fn note(stamp: u64, known: Option<Known>) -> impl Iterator<Item = u8> {
    let Known { lineage, is_linked } = known.unwrap_or_default();
    let state = u64::from(known.is_some()) + u64::from(is_linked);
    [stamp, lineage.writer, lineage.serial, state].into_iter().flat_map(u64::to_le_bytes)
}

/// Returns a number that changes with the content of a path. For a folder it changes with a mount.
fn stamp(path: &str, stat: &Stat) -> u64 {
    let mut hasher = FlatHasher::new();
    hasher.update(path.as_bytes());
    match &stat.kind {
        Kind::Folder { is_mount } => hasher.update(&[1 + u8::from(*is_mount)]),
        Kind::File | Kind::Link(_) | Kind::Special => {
            [stat.inode.into(), stat.bytes.into(), stat.modified]
                .iter()
                .for_each(|of: &i128| hasher.update(&of.to_le_bytes()));
        }
    }
    u64::from_le_bytes(hasher.finish().0.as_chunks().0[0])
}

pub(super) fn replace(disk: &mut impl Disk, path: &str, bytes: &[u8], is_durable: bool) -> io::Result<()> {
    make_private(disk, FOLDER)?;
    present(disk.remove(At::Private(NEW)))?;
    disk.append(At::Private(NEW), bytes)?;
    if is_durable {
        disk.sync(At::Private(NEW))?;
    }
    disk.rename(At::Private(NEW), At::Private(path))?;
    [FOLDER, ""].into_iter().filter(|_| is_durable).try_for_each(|folder| disk.sync(At::Private(folder)))
}
