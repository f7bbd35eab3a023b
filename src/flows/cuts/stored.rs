//! Reads the hidden segments of a cut from the shard's store.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::ops::Range;
use std::sync::Arc;

use super::control::{CutRequest, Waiting};
use super::files::{present, reads};
use super::host::{At, Disk, Host, Kind, Stat};
use super::keeper::{BREATH, Keeper, TICK};
use super::trouble::{FROM_BACKUP, Trouble, on};
use crate::base::ids::{Nanos, SegmentId};
use crate::base::limits::ENTRY_BYTES_MAX;
use crate::base::log_target;
use crate::base::problems::{Action, Problem, ProblemKind, advice};
use crate::flows::cut_format::format::{Basis, Entry, Head, Id, Record};
use crate::node::calls::find::Located;
use crate::shard::types::error::LocateError;
use crate::shard::types::lookup::{SegmentFilter, SegmentInfo};
use crate::state::cluster::OfferedDirectory;
use crate::store::records::Facts;
use crate::store::segment::is_cut_file;

/// Open file of a segment.
pub(super) struct Stored<D: Disk> {
    id: SegmentId,
    path: String,
    pub(super) file: D::File,
    pub(super) stat: Stat,
}

impl<D: Disk> Stored<D> {
    /// Gives a piece a further name, if it has the time of its entry. Returns whether that has succeeded.
    pub(super) fn link(&self, disk: &mut D, entry: &Entry, to: At<'_>) -> bool {
        self.stat.modified == entry.modified && disk.link(&self.file, to).is_ok()
    }
}

/// Receiver of verified bytes.
type Sink<'a, D> = &'a mut dyn FnMut(&mut D, &[u8]) -> io::Result<()>;

impl Stat {
    pub(super) fn facts(&self) -> Facts {
        Facts { bytes: self.bytes, inode: self.inode, modified: self.modified }
    }
}

fn is_verified(located: &Located, stat: &Stat) -> bool {
    located.identity.is_none_or(|of| stat.facts().describes(of.bytes, of.inode, of.modified))
}

impl<H: Host> Keeper<H> {
    /// Opens the file that the store has verified.
    pub(super) async fn open_segment(&mut self, path: &str) -> Result<Stored<H::Disk>, LocateError> {
        let located = self.shard.locate(path.into()).await?;
        match self.open_located(&located) {
            Ok(stored) => Ok(stored),
            Err(why) => self.shard.look_again(located.id).await.and(Err(LocateError::File { why })),
        }
    }

    /// Locates many segments with one call of the core. Leaves out those whose files have no known identity.
    pub(super) async fn locate_ahead(&mut self, paths: Vec<String>) -> BTreeMap<String, Located> {
        if paths.len() < self.host.disk().many() {
            return BTreeMap::new();
        }
        // `await_segment` meets the same error, and reports it.
        let all = self.shard.locate_all(paths).await.unwrap_or_default();
        all.into_iter().filter(|one| one.identity.is_some()).map(|one| (one.path.clone(), one)).collect()
    }

    /// Gives a piece a further name and the attributes of its entry, without opening it. Returns `None` unless the
    /// segment's own path has the verified file, with the time of the entry.
    pub(super) fn link_located(
        &mut self,
        located: &Located,
        entry: &Entry,
        to: At<'_>,
    ) -> io::Result<Option<Stat>> {
        let disk = self.host.disk();
        let mode = entry.mode | 0o400;
        if disk.link_path(At::Directory(&located.path), to).is_err() {
            return Ok(None);
        }
        let stat = disk.stat(to)?;
        if stat.kind != Kind::File || !is_verified(located, &stat) || stat.modified != entry.modified {
            return disk.remove(to).map(|()| None);
        }
        if stat.mode != mode || disk.has_owner() {
            disk.set_attributes(to, mode, entry.modified)?;
        }
        Ok(Some(stat))
    }

    /// Opens the first place of a segment that has the verified file.
    fn open_located(&mut self, located: &Located) -> Result<Stored<H::Disk>, String> {
        let mut why = "it is not the verified file".to_owned();
        for place in &located.places {
            match self.host.disk().open_stored(place) {
                Ok((file, stat)) if is_verified(located, &stat) => {
                    return Ok(Stored { id: located.id, path: located.path.clone(), file, stat });
                }
                Ok(_) => {}
                Err(error) => why = error.to_string(),
            }
        }
        Err(why)
    }

    /// Waits for a segment of a cut, also while later cuts come: a slow replica would otherwise never land one. Returns
    /// `None` if the segment is lost, and an operator has accepted that or the segment `is_optional`.
    pub(super) async fn await_segment(
        &mut self,
        head: Head,
        path: &str,
        is_optional: bool,
    ) -> Result<Option<Stored<H::Disk>>, Trouble> {
        let since = self.host.now();
        let mut has_waited = false;
        loop {
            let error = match self.open_segment(path).await {
                Ok(stored) => {
                    // A holder keeps the lease for as long as its landing advances.
                    if has_waited && self.shard.writer().is_some() {
                        self.offered = OfferedDirectory::Replica;
                    }
                    return Ok(Some(stored));
                }
                Err(error @ (LocateError::Elsewhere(_) | LocateError::Stopped)) => {
                    return Err(Trouble::of_shard(error));
                }
                Err(error) => error,
            };
            let is_about =
                |one: &Problem| one.kind == ProblemKind::FileLost && one.path.as_deref() == Some(path);
            let is_lost = error == LocateError::NotFound || self.engine.problems().iter().any(is_about);
            if self.last_head().await? != Some(head) && is_lost {
                return Err(Trouble::Outdated);
            }
            if is_lost && is_optional {
                return Ok(None);
            }
            // A writer takes requests only before it looks.
            if !self.status.is_writer {
                self.take_requests();
            }
            if is_lost && self.may_give_up(path) {
                tracing::warn!(
                    target: log_target::CUTS,
                    shard = %self.shard.id(),
                    path,
                    "the cut lands without this lost file"
                );
                self.given_up.insert(path.to_owned());
                return Ok(None);
            }
            let remedy = advice!(
                "start the nodes that are down; if the file is lost, {} on this node takes the cut without it",
                Action::ConfirmDeletions
            );
            let waited = self.host.now().since(since);
            if waited > Nanos::SECOND {
                self.offered = OfferedDirectory::Unknown;
                self.check().await?;
                // The segment may wait for this space.
                self.remove_due(false)?;
            }
            self.report(Some(&Trouble::at(path, error, remedy)));
            has_waited = true;
            self.lost = is_lost.then(|| Arc::new(self.lost_pieces(path)));
            self.sleep(Nanos(waited.0 / 4).clamp(BREATH, TICK)).await;
            self.lost = None;
        }
    }

    /// Returns whether an operator accepts the loss of a segment. Refuses a confirmation whose list lacks it.
    fn may_give_up(&mut self, path: &str) -> bool {
        let accepts = |one: &Waiting| {
            one.request == CutRequest::Confirm
                && one.about.shown.as_ref().is_none_or(|shown| shown.held.contains_key(path))
        };
        let is_accepted = self.given_up.contains(path)
            || self.requests.iter().any(accepts)
            || self.control.lock().requests.iter().any(accepts);
        if !is_accepted && self.is_asked(CutRequest::Confirm) {
            let why = format!("{path:?} is lost, and was not listed; confirm again to see the present list");
            self.lost = Some(Arc::new(self.lost_pieces(path)));
            self.answer(|request| request == CutRequest::Confirm, &Err(why));
            self.lost = None;
        }
        is_accepted
    }

    /// Returns the awaited segment and the other lost ones of the cuts, so that one answer can give all of them up.
    fn lost_pieces(&self, awaited: &str) -> BTreeMap<String, u64> {
        let is_lost =
            |one: &Problem| one.kind == ProblemKind::FileLost && one.shard == Some(self.shard.id().0);
        let others = self.engine.problems().into_iter().filter(is_lost).filter_map(|one| one.path);
        others.filter(|path| is_cut_file(path)).chain([awaited.to_owned()]).map(|path| (path, 0)).collect()
    }

    /// Reads the records of a cut, the first one first, after `known` if the chain has that. Returns `None` if `open`
    /// finds no file of a record.
    pub(super) async fn read_records(
        &mut self,
        head: Head,
        known: Option<Id>,
        open: impl AsyncFn(&mut Self, &str) -> Result<Option<Stored<H::Disk>>, Trouble>,
    ) -> Result<Option<Vec<(Id, Record)>>, Trouble> {
        let mut records = Vec::new();
        let mut next = Some(head.record);
        let mut read = BTreeSet::new();
        while let Some(id) = next.filter(|id| known != Some(*id)) {
            let path = id.record_path();
            let bad = |why: String| Trouble::at(&path, why, FROM_BACKUP);
            let Some(stored) = open(self, &path).await? else { return Ok(None) };
            let mut bytes = Vec::new();
            let range = 0..stored.stat.bytes.min(ENTRY_BYTES_MAX as u64);
            self.read_stored(&stored, range, &mut |_, chunk| bytes.write_all(chunk)).await?;
            let record = Record::decode(&bytes).map_err(bad)?;
            if !read.insert(id) {
                return Err(bad("the records form a circle".into()));
            }
            next = if let Basis::After(before) = record.basis { Some(before) } else { None };
            records.push((id, record));
        }
        records.reverse();
        Ok(Some(records))
    }

    /// Returns the segments of the manifest that a filter and a function select.
    pub(super) async fn segments(
        &self,
        filter: SegmentFilter,
        is_wanted: &dyn Fn(&SegmentInfo) -> bool,
    ) -> Result<Vec<SegmentInfo>, Trouble> {
        let mut found = Vec::new();
        let mut after = None;
        loop {
            let page = self.shard.find(filter.clone(), after).await.map_err(Trouble::of_shard)?;
            found.extend(page.segments.into_iter().filter(is_wanted));
            after = page.next;
            if after.is_none() {
                return Ok(found);
            }
        }
    }

    /// Reads a range of a segment, and verifies each chunk. A copy of rotten bytes would escape every scrub.
    pub(super) async fn read_stored(
        &mut self,
        stored: &Stored<H::Disk>,
        wanted: Range<u64>,
        sink: Sink<'_, H::Disk>,
    ) -> Result<(), Trouble> {
        let chunks = self.shard.admin().chunks(stored.id).await.map_err(Trouble::of_shard)?;
        for (index, chunk) in (0..).zip(reads(0..chunks.bytes())) {
            let start = wanted.start.max(chunk.start);
            let end = wanted.end.min(chunk.end);
            if start >= end {
                continue;
            }
            let disk = self.host.disk();
            let Some(bytes) =
                disk.read(&stored.file, chunk.clone()).ok().filter(|bytes| chunks.is_chunk(index, bytes))
            else {
                return Err(self.have_repaired(stored));
            };
            sink(disk, &bytes[(start - chunk.start) as usize..(end - chunk.start) as usize])
                .map_err(on(&stored.path))?;
        }
        Ok(())
    }

    /// Asks the store to repair a segment, and returns the trouble that lasts until then.
    pub(super) fn have_repaired(&self, stored: &Stored<H::Disk>) -> Trouble {
        drop(self.shard.scrub_segment(stored.id));
        Trouble::at(&stored.path, "it is damaged", "the node fetches it again")
    }

    /// Returns whether the file at a path has the content of an entry, or the beginning of it.
    pub(super) async fn is_part_of(&mut self, path: &str, entry: &Entry) -> Result<bool, Trouble> {
        let Ok(Some((file, stat))) = present(self.host.disk().open(At::Directory(path))) else {
            return Ok(false);
        };
        let mut at = 0;
        let mut is_equal = stat.bytes <= entry.bytes();
        for piece in entry.pieces() {
            if is_equal && at < stat.bytes {
                let stored = self.open_segment(&piece.path(path)).await.map_err(Trouble::of_shard)?;
                if stored.stat.is_same_file(&stat) {
                    if self.memory.is_overwritten(path, &stat) && self.has_other_bytes(path, entry).await? {
                        return Err(self.have_repaired(&stored));
                    }
                    return Ok(true);
                }
                let range = 0..stat.bytes - at;
                let mut compare = |disk: &mut H::Disk, bytes: &[u8]| {
                    is_equal &= disk.read(&file, at..at + bytes.len() as u64).is_ok_and(|own| own == bytes);
                    at += bytes.len() as u64;
                    Ok(())
                };
                self.read_stored(&stored, range, &mut compare).await?;
            }
        }
        Ok(is_equal)
    }
}
