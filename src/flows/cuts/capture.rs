//! Takes a cut of a directory in which an engine goes on writing.
//!
//! A look is no snapshot. So the markers come from one look, the data from the next one, and a third one proves that no
//! marker has changed and no name has gone. Otherwise the looks go on, and only the difference is captured again.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};

use super::files::{clear_private, copy, is_absent, present};
use super::host::{At, Disk, Host, Kind, Stat};
use super::keeper::Keeper;
use super::listing::{Seen, UNREADABLE};
use super::rules::{Class, Rank};
use super::tenure::Tenure;
use super::trouble::{EXCLUDE, Trouble, on, rename_marker};
use crate::base::broken::{self, Broken};
use crate::flows::cut_format::format::{Content, Entry, Piece};
use crate::store::blocking::paths::split;

/// Private folder of the pieces that are not registered yet.
pub(super) const CAPTURED: &str = "cuts/captured";
/// Size up to which a marker is a copy of its piece and no link, because an engine may rewrite it in place.
pub(super) const COPIED_BYTES_MAX: u64 = 1 << 20;
/// Looks of one attempt.
const LOOKS_MAX: usize = 32;
/// Number of ranges of an appended file that become one, so that a file has few pieces.
pub(super) const MERGED_PIECES: usize = 16;
/// Size above which ranges are not merged, because that sends their bytes again.
pub(super) const MERGED_BYTES_MAX: u64 = 16 << 20;
/// Pieces of one file. The next cut sends it whole.
const PIECES_MAX: usize = 16_384;
/// Bytes at each end of an appended file that show whether it is still the same.
const ENDS_BYTES: u64 = 4096;

/// Entry of the next cut.
pub(super) struct Captured {
    pub(super) stat: Stat,
    pub(super) entry: Entry,
    /// Piece that no earlier cut has.
    pub(super) new: Option<Piece>,
    /// Whether the piece is the engine's own inode, which the engine may still write to.
    pub(super) is_linked: bool,
    /// Checksum of the ends of an appended file.
    pub(super) ends: Option<u32>,
    /// Whether the piece is a copy of a file that the engine still writes to. A later cut takes the file again.
    pub(super) is_provisional: bool,
}

impl Captured {
    fn of(stat: Stat) -> Self {
        let entry =
            Entry { content: Content::Folder, mode: stat.mode, modified: stat.modified, is_held: false };
        Self { stat, entry, new: None, is_linked: false, ends: None, is_provisional: false }
    }
}

/// Returns the private path of a piece. It has the name of the segment, so that its folder can become the hidden one.
pub(super) fn captured_path(piece: &Piece, of: &str) -> String {
    format!("{CAPTURED}/{}", split(&piece.path(of)).1)
}

impl<H: Host> Keeper<H> {
    /// Captures the differences between the directory and the tree. Without `takes_data`, these are only the ends of
    /// logs, unless a marker changes. Returns whether it has taken the data.
    pub(super) fn capture(&mut self, tenure: &mut Tenure, mut takes_data: bool) -> Result<bool, Trouble> {
        let mut quiet_looks = 0;
        let mut cause = String::new();
        for _ in 0..LOOKS_MAX {
            let is_wanted = |path: &&String| {
                self.listing.entries.contains_key(*path) && !tenure.captured.contains_key(*path)
            };
            let wanted = self.differing.iter().chain(self.tree.held.sizes().keys()).filter(is_wanted);
            let mut wanted: Vec<_> = wanted.map(|path| self.rules.order(path)).collect();
            wanted.sort_unstable();
            wanted.dedup();
            wanted.retain(|(class, ..)| takes_data || *class != Class::Data);
            let missed = self.in_pass(|keeper| keeper.capture_each(tenure, wanted))?;
            self.listing.doubted.extend(missed.iter().cloned());
            if broken::is(Broken::CutLookedOnce) {
                return Ok(takes_data);
            }
            let changes = self.look_for_cut(tenure)?;
            let breaks = |path: &&String| match (self.rules.class(path), changes.get(*path)) {
                // A marker may name a file that has only got another mode or time.
                (Class::Data, Some(Seen::Changed)) => tenure
                    .captured
                    .get(*path)
                    .zip(self.listing.entries.get(*path))
                    .is_some_and(|(was, is)| was.stat.bytes == is.bytes),
                (Class::Data, Some(Seen::Written | Seen::Grown)) => false,
                (Class::Log, Some(Seen::Grown)) => {
                    !tenure.captured.contains_key(*path) && missed.contains(path)
                }
                (Class::Data | Class::Marker(_) | Class::Log, _) => true,
            };
            match changes.keys().chain(&missed).find(breaks) {
                Some(path) => (quiet_looks, takes_data, cause) = (0, true, path.clone()),
                None => quiet_looks += 1,
            }
            // A log that has grown is good with any length since the markers were seen.
            self.forget_captured(tenure, changes, quiet_looks == 2)?;
            if quiet_looks == 2 {
                return Ok(takes_data);
            }
        }
        let remedy = "let the engine commit less often, or add its temporary files to `exclude`";
        Err(Trouble::at(&cause, "the directory changes faster than the node reads it", remedy))
    }

    /// Captures paths, the last one first. Returns those that have changed since the last look.
    fn capture_each(&mut self, tenure: &mut Tenure, wanted: Vec<Rank>) -> Result<Vec<String>, Trouble> {
        let mut missed = Vec::new();
        for (class, _, path) in wanted.into_iter().rev() {
            match self.capture_one(tenure, &path) {
                Ok(Some(captured)) => _ = tenure.captured.insert(path, captured),
                Err(error) if error.kind() == ErrorKind::PermissionDenied && self.is_unreadable(&path) => {
                    if class != Class::Data {
                        return Err(Trouble::at(&path, UNREADABLE, EXCLUDE));
                    }
                    tenure.unreadable.insert(path);
                }
                Err(error) if !is_absent(&error) && error.kind() != ErrorKind::UnexpectedEof => {
                    return Err(on(&path)(error));
                }
                Ok(None) | Err(_) => missed.push(path),
            }
        }
        Ok(missed)
    }

    /// Looks, and opens the new logs. A file that is copied for a wait may grow as a log does.
    fn look_for_cut(&mut self, tenure: &Tenure) -> Result<BTreeMap<String, Seen>, Trouble> {
        self.doubt_unclosed();
        let mut changes = self.look()?;
        self.open_listed_logs();
        for (path, seen) in changes.iter_mut().filter(|(path, _)| tenure.copied.contains(*path)) {
            let is_same_inode = |(was, is): (&Captured, &Stat)| was.stat.inode == is.inode;
            if self.rules.class(path) == Class::Data
                && tenure.captured.get(path).zip(self.listing.entries.get(path)).is_some_and(is_same_inode)
            {
                *seen = Seen::Grown;
            }
        }
        Ok(changes)
    }

    /// Refuses a marker that is not complete, and leaves out the open data that is newer than all markers.
    pub(super) fn leave_unfinished(&mut self, tenure: &mut Tenure) -> Result<(), Trouble> {
        let mut newest = None;
        let mut open = Vec::new();
        for (path, Captured { stat, .. }) in
            tenure.captured.iter().filter(|(_, one)| one.stat.kind == Kind::File)
        {
            let class = self.rules.class(path);
            if class == Class::Data {
                open.extend(
                    (self.host.is_open(path) && !tenure.copied.contains(path))
                        .then_some((path, stat.modified)),
                );
                continue;
            }
            newest = newest.max(Some(stat.modified));
            // Some engines have empty markers. Those of the others are empty before a write, and after a power cut.
            let is_torn = || {
                let mut alike = self
                    .tree
                    .entries
                    .iter()
                    .filter(|(of, entry)| entry.lineage().is_some() && self.rules.class(of) == class);
                self.rules.unit(path).is_none()
                    && alike.clone().next().is_some()
                    && alike.all(|(_, entry)| entry.bytes() > 0)
            };
            let is_whole = tenure.is_confirmed || self.rules.is_appended(path);
            if !is_whole && (self.host.is_open(path) || (stat.bytes == 0 && is_torn())) {
                return Err(Trouble::at(path, "the marker is empty, or is being written", rename_marker()));
            }
        }
        let later = open.into_iter().filter(|(_, modified)| Some(*modified) > newest);
        let later = later.map(|(path, _)| (path.clone(), Seen::Written)).collect();
        self.forget_captured(tenure, later, false)
    }

    /// Drops the captures of paths that have changed.
    pub(super) fn forget_captured(
        &mut self,
        tenure: &mut Tenure,
        changes: BTreeMap<String, Seen>,
        keeps_grown: bool,
    ) -> Result<(), Trouble> {
        let mut pieces = Vec::new();
        for (path, seen) in changes {
            if seen != Seen::Grown {
                tenure.changed_at = self.host.now();
            }
            if !keeps_grown || seen != Seen::Grown {
                pieces.extend(
                    tenure.captured.remove(&path).and_then(|one| Some(captured_path(&one.new?, &path))),
                );
            }
        }
        let mut remove = |piece: &str| present(self.host.disk().remove(At::Private(piece)));
        pieces.iter().try_for_each(|piece| remove(piece).map(drop)).map_err(on(CAPTURED))
    }

    /// Removes the pieces that no cut will take. A link among them keeps the space of a file that the engine deletes.
    pub(super) fn remove_captures(&mut self) -> Result<(), Trouble> {
        clear_private(self.host.disk(), CAPTURED, &mut self.has_captures).map_err(on(CAPTURED))
    }

    fn is_unreadable(&mut self, path: &str) -> bool {
        self.host
            .disk()
            .open(At::Directory(path))
            .is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
    }

    /// Captures a path as the listing has it. Returns `None` if it has changed since.
    fn capture_one(&mut self, tenure: &mut Tenure, path: &str) -> io::Result<Option<Captured>> {
        let stat = self.listing.entries[path].clone();
        let mut captured = Captured::of(stat.clone());
        match &stat.kind {
            Kind::Folder { .. } | Kind::Special => {}
            Kind::Link(target) => {
                captured.entry.content = Content::Link(String::from_utf8_lossy(target).into())
            }
            Kind::File => match self.earlier_content(path, &stat) {
                Some(earlier) => (captured.entry.content, captured.is_linked) = earlier,
                None if self.is_doubtful(path) && !tenure.is_confirmed => return Ok(None),
                None => {
                    let (file, now) = self.host.disk().open(At::Directory(path))?;
                    let may_grow = self.rules.is_appended(path) || tenure.copied.contains(path);
                    let is_listed = now.is_same_file(&stat)
                        || (may_grow && now.inode == stat.inode && now.bytes >= stat.bytes);
                    return is_listed.then(|| self.capture_open(tenure, path, &file, stat)).transpose();
                }
            },
        }
        Ok(Some(captured))
    }

    /// Returns the content of a file if the last cut or a kept one has it, and whether the file is its piece.
    fn earlier_content(&self, path: &str, stat: &Stat) -> Option<(Content, bool)> {
        let known = self.memory.known(path, stat)?;
        let kept = self.kept.all.values().filter(|_| self.kept.is_whole);
        let kept = kept.filter_map(|one| one.tree.entries.get(path).filter(|entry| one.has(path, entry)));
        let mut entries = self.tree.entries.get(path).into_iter().chain(kept);
        let entry =
            entries.find(|entry| (entry.lineage(), entry.bytes()) == (Some(known.lineage), stat.bytes))?;
        Some((entry.content.clone(), known.is_linked))
    }

    /// Captures the bytes of a file that no cut has yet.
    pub(super) fn capture_open(
        &mut self,
        tenure: &mut Tenure,
        path: &str,
        file: &<H::Disk as Disk>::File,
        stat: Stat,
    ) -> io::Result<Captured> {
        let disk = self.host.disk();
        let is_appended = self.rules.is_appended(path);
        let mut captured =
            Captured { is_provisional: tenure.copied.contains(path), ..Captured::of(stat.clone()) };
        let id = tenure.next_id();
        let mut lineage = id;
        let mut pieces = Vec::new();
        let mut piece = Piece { id, bytes: stat.bytes, merges: is_appended.then_some(0) };
        if is_appended {
            // A log with the same size was rewritten, unless this is its last capture.
            let is_deleted = !self.listing.entries.contains_key(path);
            captured.ends = Some(ends(disk, file, stat.bytes)?);
            if let Some(before) = self
                .tree
                .entries
                .get(path)
                .filter(|before| before.bytes() < stat.bytes + u64::from(is_deleted))
                && before.pieces().len() < PIECES_MAX
                && self.appended.get(path) == Some(&(stat.inode, ends(disk, file, before.bytes())?))
            {
                (lineage, pieces) = (before.lineage().unwrap_or(id), before.pieces().to_vec());
                piece.bytes -= before.bytes();
                if !is_deleted {
                    merge(&mut pieces, &mut piece);
                }
            }
        }
        self.note_writers(path, file, lineage != id)?;
        let disk = self.host.disk();
        if piece.bytes > 0 {
            let name = captured_path(&piece, path);
            let may_link = !is_appended
                && !captured.is_provisional
                && !self.rules.is_rewritten(path)
                && (self.rules.class(path) == Class::Data || stat.bytes > COPIED_BYTES_MAX);
            captured.is_linked = may_link && disk.link(file, At::Private(&name)).is_ok();
            if !captured.is_linked
                && let Err(error) = copy(disk, file, stat.bytes - piece.bytes..stat.bytes, At::Private(&name))
            {
                return present(disk.remove(At::Private(&name))).and(Err(error));
            }
            pieces.push(piece);
            captured.new = Some(piece);
        }
        captured.entry.content = Content::File { lineage, pieces };
        Ok(captured)
    }
}

/// Lets a new range take the place of the last ones, if enough of these have been merged equally often.
pub(super) fn merge(pieces: &mut Vec<Piece>, new: &mut Piece) {
    while let Some(first) = pieces.len().checked_sub(MERGED_PIECES - 1) {
        let bytes = new.bytes + pieces[first..].iter().map(|piece| piece.bytes).sum::<u64>();
        if bytes > MERGED_BYTES_MAX || pieces[first..].iter().any(|piece| piece.merges != new.merges) {
            return;
        }
        pieces.truncate(first);
        (new.bytes, new.merges) = (bytes, new.merges.map(|merges| merges + 1));
    }
}

/// Returns a checksum of the first and the last bytes that a file had at some size.
pub(super) fn ends<D: Disk>(disk: &mut D, file: &D::File, bytes: u64) -> io::Result<u32> {
    let first = disk.read(file, 0..bytes.min(ENDS_BYTES))?;
    Ok(crc32fast::hash(&[first, disk.read(file, bytes.saturating_sub(ENDS_BYTES)..bytes)?].concat()))
}
