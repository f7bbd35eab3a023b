//! Finds the writes that leave a file with the size and the time of its cut, as `cp -p` may.
//!
//! Only a notification shows such a write. For the times without notifications, the time of the inode's last change
//! shows a *touched* file, which is compared with the digests of its cut. A link or a `chown` touches a rotten file
//! too, so other bytes that nothing has reported are *disputed*: they stay, and an operator decides.

use std::io;

use super::files::{present, reads};
use super::host::{At, Disk, Host, Kind, Stat};
use super::keeper::Keeper;
use super::listing::Seen;
use super::memory::{WATCHED, replace};
use super::rules::Class;
use super::trouble::{DECIDE, Trouble, on};
use crate::base::log_target;
use crate::flows::cut_format::format::Entry;
use crate::shard::types::lookup::SegmentFilter;
use crate::store::blocking::digests::RootHasher;

/// Nanoseconds by which the clock of a file system may lag. It advances with the kernel's tick.
pub(super) const CLOCK_LAG: i128 = 20_000_000;
/// Nanoseconds between two records of the time: while cuts come, and otherwise. A cut links its files, which touches
/// them, so a start reads those again that have come since the record.
const RECORD_BUSY: u128 = 10_000_000_000;
const RECORD_IDLE: u128 = 600_000_000_000;
const UNREPORTED: &str = "it has the size and the time of the last cut, and other bytes";

impl<H: Host> Keeper<H> {
    /// Notes a whole look that has begun at this time.
    pub(super) fn note_look(&mut self, began: i128) {
        self.watched.looked = Some(began - CLOCK_LAG);
        if self.memory.position.writer.is_none() {
            self.listing.touched.clear();
            self.listing.reported.clear();
        }
        if self.listing.touched.is_empty() {
            self.watched.until = self.watched.looked;
        }
    }

    /// Forgets the content of a file that a look has found changed, and compares the path with the cut.
    pub(super) fn note_change(&mut self, path: &str, seen: Seen) {
        let Some(stat) = self.listing.entries.get(path).cloned() else {
            return self.compare(path.to_owned());
        };
        if seen == Seen::Written {
            self.memory.note(path, &stat, None);
        }
        let entry = self.tree.entries.get(path).filter(|entry| !entry.pieces().is_empty());
        let in_cut = entry
            .filter(|entry| stat.kind == Kind::File && (seen != Seen::Grown || stat.bytes <= entry.bytes()))
            .map(|entry| Stat { bytes: entry.bytes(), modified: entry.modified, ..stat.clone() });
        // The file may get this metadata back, and no further write is reported then.
        if let Some(in_cut) = in_cut.as_ref().filter(|in_cut| **in_cut != stat) {
            self.memory.note(path, in_cut, None);
        }
        self.compare(path.to_owned());
        // After a start, nothing else would tell such a file from rot. A marker is doubted if it is touched, or moved.
        if self.memory.position.writer.is_some()
            && in_cut.as_ref() == Some(&stat)
            && (self.rules.class(path) == Class::Data || self.host.disk().keeps_changes())
            && self.listing.written.contains(path)
            && self.memory.known(path, &stat).is_none()
        {
            self.watched.has_unflushed |= self.memory.note_overwritten(path, &stat);
        }
    }

    /// Compares the touched files with their cut. The call follows a look.
    pub(super) async fn judge_touched(&mut self) -> Result<(), Trouble> {
        let now = self.host.wall();
        let mut judged = Ok(());
        for (path, changed) in self.listing.touched.clone() {
            // A time in the future is that of another clock, and would count in each walk.
            let one = if changed <= now { self.judge(&path).await } else { Ok(()) };
            if one.is_ok() {
                self.listing.touched.remove(&path);
            }
            judged = judged.and(one);
        }
        self.listing.reported.retain(|path| self.listing.touched.contains_key(path));
        if self.listing.touched.is_empty() {
            self.watched.until = self.watched.looked;
        }
        self.record_watched();
        judged
    }

    /// Lets other bytes under the size and the time of the cut count as a write if one is reported, and else as doubt.
    async fn judge(&mut self, path: &str) -> Result<(), Trouble> {
        let found = self.listing.entries.get(path).cloned().zip(self.tree.entries.get(path).cloned());
        let Some((stat, entry)) = found else { return Ok(()) };
        if self.listing.disputed.contains(path) {
            return Err(self.dispute(path));
        }
        let is_reported = self.listing.reported.contains(path);
        let Some(piece) = entry.pieces().first().map(|piece| piece.path(path)) else { return Ok(()) };
        let is_linked = self.host.disk().stat(At::Directory(&piece)).is_ok_and(|it| it.inode == stat.inode);
        // Any other file is a change already, or `damage` compares it with its piece.
        let is_judged = (stat.bytes, stat.modified) == (entry.bytes(), entry.modified)
            && (is_reported || self.has_file(path, &entry) || (is_linked && self.is_doubtful(path)));
        if !is_judged || !self.has_other_bytes(path, &entry).await? {
            return Ok(());
        }
        if is_reported {
            self.note_overwritten(path, &stat);
            return Ok(());
        }
        if is_linked && let Ok(stored) = self.open_segment(&piece).await {
            self.have_repaired(&stored);
        }
        Err(self.dispute(path))
    }

    /// Lets the next cut take a file that has the size and the time of the last one.
    pub(super) fn note_overwritten(&mut self, path: &str, stat: &Stat) {
        tracing::info!(
            target: log_target::CUTS,
            shard = %self.shard.id(),
            path,
            "a file was written to, and has its former time"
        );
        self.watched.has_unflushed |= self.memory.note_overwritten(path, stat);
        self.listing.written.insert(path.to_owned());
        self.appended.remove(path);
        self.compare(path.to_owned());
    }

    /// Notes a file with unexplained bytes. A later marker may rely on these, so no cut comes until the file changes.
    pub(super) fn dispute(&mut self, path: &str) -> Trouble {
        self.listing.disputed.insert(path.to_owned());
        self.listing.doubted.insert(path.to_owned());
        Trouble::at(path, UNREPORTED, DECIDE)
    }

    /// Compares a file with the digests of its pieces, because it may share its inode with them.
    pub(super) async fn has_other_bytes(&mut self, path: &str, entry: &Entry) -> Result<bool, Trouble> {
        // A capture reports a file that the node may not read.
        let (file, _) = match self.host.disk().open(At::Directory(path)) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Ok(false),
            opened => match present(opened).map_err(on(path))? {
                Some(opened) => opened,
                None => return Ok(false),
            },
        };
        let mut start = 0;
        for piece in entry.pieces() {
            let listed = self.segments(SegmentFilter::prefix(piece.path(path)), &|_| true).await?;
            // Without the segment, the piece is sent again anyway.
            let Some(segment) = listed.first() else { return Ok(false) };
            let mut hasher = RootHasher::default();
            for range in reads(start..start + piece.bytes) {
                // A read fails for damage, or for a write that the next look sees.
                let Ok(bytes) = self.host.disk().read(&file, range) else { return Ok(false) };
                hasher.update(&bytes);
            }
            if hasher.finish() != segment.root {
                return Ok(true);
            }
            start += piece.bytes;
        }
        Ok(false)
    }

    /// Makes new notes of writes durable, and from time to time the time up to which the notes have all.
    fn record_watched(&mut self) {
        let is_kept = self.memory.position.writer.is_some() && self.host.disk().keeps_changes();
        let Some(until) = self.watched.until.filter(|_| is_kept) else { return };
        let is_due = self.watched.recorded.is_none_or(|(at, head)| {
            until.abs_diff(at) >= if head == self.tree.head { RECORD_IDLE } else { RECORD_BUSY }
        });
        if !is_due && !self.watched.has_unflushed {
            return;
        }
        self.watched.recorded = Some((until, self.tree.head));
        self.watched.has_unflushed = false;
        let disk = self.host.disk();
        let recorded =
            self.memory.flush(disk).and_then(|()| replace(disk, WATCHED, &until.to_le_bytes(), true));
        // A full disk still has to give the cut that frees it.
        if let Err(error) = recorded {
            tracing::debug!(
                target: log_target::CUTS,
                %error,
                "the next start compares the files that were touched since an earlier time"
            );
        }
    }
}
