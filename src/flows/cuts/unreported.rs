//! Finds the writes that send no notification: through a mapping, or through a name outside of the directory.
//!
//! Such a write changes the file's time, unless it goes to a mapped page that was written to since its last flush. So a
//! file that had a writer at its capture is flushed, and is read once more. From then on its time tells, and each cut
//! looks at that. Any other file may get a writer or a further name unseen, so a *survey* looks at the times of all.
//!
//! Some file systems give a mapped write no time at all. There, each survey reads the files that have writers.

use std::collections::BTreeSet;
use std::{io, mem};

use super::files::present;
use super::host::{At, Disk, Host, Kind, Writers};
use super::keeper::Keeper;
use super::trouble::{Trouble, on};
use super::unclosed::Evidence;
use super::writes::CLOCK_LAG;
use crate::base::ids::Nanos;

/// Pause after a survey that nobody has asked for, in multiples of its time.
const SURVEY_PAUSE_FACTOR: u64 = 50;

impl<H: Host> Keeper<H> {
    /// Notes whether a file has a writer, before its capture reads it. `is_continued` holds for the end of a log.
    pub(super) fn note_writers(
        &mut self,
        path: &str,
        file: &<H::Disk as Disk>::File,
        is_continued: bool,
    ) -> io::Result<()> {
        let is_timed = self.is_timed(file)?;
        let evidence = match self.host.disk().writers(file) {
            Writers::None => None,
            // A second read of a whole log for each of its records would take ever longer.
            Writers::Some | Writers::Unknown if is_continued => Some(Evidence::Time),
            // This is every file of an engine with another user. A flush costs less than a second read.
            Writers::Unknown if is_timed && !self.host.is_open(path) => {
                self.host.disk().flush_mappings(file).map(|_| None)?
            }
            Writers::Some | Writers::Unknown => Some(Evidence::Bytes),
        };
        match evidence {
            Some(evidence) => self.unclosed.files.insert(path.to_owned(), evidence),
            None => self.unclosed.files.remove(path),
        };
        Ok(())
    }

    /// Lets the next look visit the files that have writers.
    pub(super) fn doubt_unclosed(&mut self) {
        self.listing.doubted.extend(self.unclosed.files.keys().cloned());
    }

    /// Lets the next look visit each file whose metadata is not that of the listing.
    pub(super) fn survey(&mut self) {
        self.in_pass(|keeper| {
            for (path, listed) in keeper.listing.entries.iter().filter(|(_, stat)| stat.kind == Kind::File) {
                if !keeper.host.disk().stat(At::Directory(path)).is_ok_and(|found| found == *listed) {
                    keeper.listing.doubted.insert(path.clone());
                }
            }
        });
    }

    /// Makes the files differ that were written to under the time of their cut. The call follows a look. A request has
    /// had its survey before that look, and a commit gets one here if that is due.
    pub(super) async fn find_unreported(&mut self, is_asked: bool, has_commit: bool) -> Result<(), Trouble> {
        if !self.host.disk().keeps_changes() {
            return Ok(());
        }
        let began = self.host.now();
        let is_due = !is_asked && has_commit && began >= self.unclosed.survey_at;
        if is_due {
            self.survey();
        }
        let is_surveyed = is_asked || is_due;
        let is_untimed = self.unclosed.is_timed == Some(false);
        self.unclosed.files.retain(|path, _| self.listing.entries.contains_key(path));
        self.note_closed();
        if !self.unclosed.has_probed || (is_untimed && is_surveyed) {
            self.in_pass(Self::probe_all)?;
        }
        if is_surveyed || self.unclosed.is_timed != Some(false) {
            let unread = self.unclosed.files.keys().filter(|path| self.unclosed.needs_reading(path));
            for path in Vec::from_iter(unread.filter(|path| !self.differing.contains(*path)).cloned()) {
                self.read_again(&path).await?;
            }
        }
        if is_due {
            let now = self.host.now();
            self.unclosed.survey_at = now.plus(Nanos(now.since(began).0.saturating_mul(SURVEY_PAUSE_FACTOR)));
        }
        Ok(())
    }

    /// Follows the files that a writer has closed. The kernel reports that after the last mapping has gone too.
    fn note_closed(&mut self) {
        let closed: BTreeSet<String> = mem::take(&mut self.listing.closed);
        for path in closed.into_iter().filter(|path| !self.differing.contains(path)) {
            let disk = self.host.disk();
            if self.unclosed.is_timed == Some(false) {
                self.unclosed.files.insert(path, Evidence::Bytes);
            } else if self.unclosed.files.get(&path) == Some(&Evidence::Time)
                && disk.open(At::Directory(&path)).is_ok_and(|(file, _)| disk.writers(&file) != Writers::Some)
            {
                self.unclosed.files.remove(&path);
            }
        }
    }

    /// Finds the files of the last cut that have writers.
    fn probe_all(&mut self) -> Result<(), Trouble> {
        let has_bytes = self.tree.entries.iter().filter(|(_, entry)| !entry.pieces().is_empty());
        let paths = has_bytes.map(|(path, _)| path).filter(|path| !self.differing.contains(*path));
        for path in Vec::from_iter(paths.cloned()) {
            // The listing reports a file that has gone, and a capture one that cannot be read.
            let Ok((file, _)) = self.host.disk().open(At::Directory(&path)) else { continue };
            let is_timed = self.is_timed(&file).map_err(on(&path))?;
            match self.host.disk().writers(&file) {
                Writers::Some if is_timed => {
                    // Other bytes in such a file may as well be rot, so they count as no write.
                    self.host.disk().flush_mappings(&file).map_err(on(&path))?;
                    self.listing.touched.insert(path.clone(), self.host.wall());
                    self.unclosed.files.insert(path, Evidence::Time);
                }
                Writers::Some | Writers::Unknown if !is_timed => {
                    self.unclosed.files.entry(path).or_insert(Evidence::Bytes);
                }
                Writers::None | Writers::Some | Writers::Unknown => {}
            }
        }
        self.unclosed.has_probed = true;
        Ok(())
    }

    /// Compares a file with its cut. Other bytes are a write, because the file has had a writer since its capture.
    async fn read_again(&mut self, path: &str) -> Result<(), Trouble> {
        let found = self.listing.entries.get(path).cloned().zip(self.tree.entries.get(path).cloned());
        let opened = present(self.host.disk().open(At::Directory(path))).map_err(on(path))?;
        let Some(((stat, entry), (file, _))) = found.zip(opened) else { return Ok(()) };
        let writers = self.host.disk().writers(&file);
        // A write in the tick of the file's time would leave that time as it is.
        let is_old = self.host.wall().abs_diff(stat.modified) > CLOCK_LAG.unsigned_abs();
        let is_timed = self.host.disk().flush_mappings(&file).map_err(on(path))?;
        if self.has_other_bytes(path, &entry).await? {
            self.listing.doubted.insert(path.to_owned());
            self.note_overwritten(path, &stat);
        } else if writers == Writers::None || (writers == Writers::Unknown && is_timed) {
            self.unclosed.files.remove(path);
        } else if is_timed && is_old {
            self.unclosed.files.insert(path.to_owned(), Evidence::Time);
        }
        Ok(())
    }

    fn is_timed(&mut self, file: &<H::Disk as Disk>::File) -> io::Result<bool> {
        match self.unclosed.is_timed {
            Some(is_timed) => Ok(is_timed),
            None => Ok(*self.unclosed.is_timed.insert(self.host.disk().flush_mappings(file)?)),
        }
    }
}
