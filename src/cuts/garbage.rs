//! Keeps the manifest in step with the last cut: deletes the segments that no cut needs, and sends lost ones again.

use std::collections::BTreeSet;
use std::mem;

use super::commit::BATCH_MAX;
use super::files::present;
use super::host::{At, Disk, Host};
use super::keeper::Keeper;
use super::paths::join;
use super::rules::Class;
use super::saved::real_path;
use super::tenure::Tenure;
use super::trouble::{Trouble, on};
use crate::ids::Nanos;
use crate::limits::PROPOSE_TIMEOUT;
use crate::segment::{CUT_OUTDATED, CUTS_FOLDER, is_cut_file};
use crate::types::change::Change;
use crate::types::lookup::{SegmentFilter, SegmentInfo};

/// Time for which the manifest keeps the segments of a former cut. A slow replica still works towards that cut.
const RETENTION: Nanos = Nanos::from_secs(60);
/// Shorter time for a spoilt piece, which counts as a changed file at its origin.
const RETENTION_SPOILT: Nanos = Nanos::from_secs(5);
/// Pause between two sweeps, for each entry of the cut and a thousand more.
const SWEEP_MILLIS: u64 = 5;
/// Reasons of deletions. The trash keeps a deleted file longer than overwritten data, and nothing else.
pub(super) const REPLACED: &str = CUT_OUTDATED;
pub(super) const OVERWRITTEN: &str = "compaction:overwritten";
pub(super) const DELETED: &str = "gone from the directory";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    Replaced,
    Deleted,
    /// The engine has written to the inode of the piece. The store takes that for a file that it must not remove.
    Spoilt,
}

/// Segment of a former cut.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Garbage {
    due: Nanos,
    path: String,
    cause: Cause,
}

impl Garbage {
    pub(super) fn new(path: String, cause: Cause, now: Nanos) -> Self {
        Self { due: now.plus(if cause == Cause::Spoilt { RETENTION_SPOILT } else { RETENTION }), path, cause }
    }
}

impl<H: Host> Keeper<H> {
    /// Finds the segments that an earlier writer has left, and makes the files count as new whose pieces are deleted.
    pub(super) async fn take_stock(&mut self, tenure: &mut Tenure) -> Result<(), Trouble> {
        let (mut needed, now) = (self.tree.segments(), self.host.now());
        for SegmentInfo { path, here, .. } in self.segments(&|one| is_cut_file(&one.path)).await? {
            // Without a head, a restore may still bring one for these segments.
            match here || self.tree.head.is_none() {
                _ if needed.remove(&path) => {}
                true => _ = tenure.garbage.insert(Garbage::new(path, Cause::Deleted, now)),
                false => _ = tenure.useless.insert(path),
            }
        }
        self.has_losses = false;
        if needed.is_empty() {
            return Ok(());
        }
        tracing::warn!(shard = %self.shard.id(), segments = needed.len(), "deleted parts of the cut are sent again");
        self.tree.is_broken = true;
        let entries = self.tree.entries.iter();
        let lost =
            entries.filter(|(of, entry)| entry.pieces().iter().any(|piece| needed.contains(&piece.path(of))));
        for path in BTreeSet::from_iter(lost.map(|(path, _)| path.clone())) {
            if let Ok(stat) = self.host.disk().stat(At::Directory(&path)) {
                self.memory.note(&path, &stat, None);
            }
            tenure.appended.remove(&path);
            self.compare(path);
        }
        tenure.captured.clear();
        Ok(())
    }

    /// Deletes the segments that nobody needs. A head and a record of an unfinished cut go before its pieces.
    pub(super) async fn collect(&mut self, tenure: &mut Tenure) -> Result<(), Trouble> {
        while !tenure.useless.is_empty() {
            let paths = Vec::from_iter(tenure.useless.iter().rev().take(BATCH_MAX).cloned());
            self.delete(paths.iter().map(|path| Change::delete(path, REPLACED)).collect()).await?;
            for path in paths {
                present(self.host.disk().remove(At::Directory(&path))).map_err(on(&path))?;
                tenure.useless.remove(&path);
            }
        }
        self.collect_garbage(tenure).await?;
        self.sweep_if_due().await?;
        if self.tree.head.is_some() && self.listing.is_whole && mem::take(&mut self.has_plain) {
            let retired = self.retire_plain().await;
            self.has_plain |= !matches!(retired, Ok(true));
            retired?;
        }
        Ok(())
    }

    /// Deletes the segments of former cuts whose time has come, and all of them if the disks are full. Those of one
    /// second share an entry of the log.
    pub(super) async fn collect_garbage(&mut self, tenure: &mut Tenure) -> Result<(), Trouble> {
        let now = self.host.now();
        let Some(first) = tenure.garbage.first().filter(|_| self.tree.head.is_some()) else { return Ok(()) };
        let is_due = now >= first.due.plus(Nanos::SECOND);
        let lacks_space = self.shard.lacks_space().await;
        if !is_due && !lacks_space {
            return Ok(());
        }
        let due = tenure.garbage.iter().take(BATCH_MAX).take_while(|one| lacks_space || one.due <= now);
        let due = Vec::from_iter(due.cloned());
        self.delete(due.iter().map(|one| Change::delete(&one.path, self.reason(one))).collect()).await?;
        for one in due {
            if one.cause == Cause::Spoilt {
                present(self.host.disk().remove(At::Directory(&one.path))).map_err(on(&one.path))?;
            }
            tenure.garbage.remove(&one);
        }
        Ok(())
    }

    /// Returns the reason of a deletion. An earlier writer does not tell which of its pieces were replaced markers.
    fn reason(&self, one: &Garbage) -> &'static str {
        let marker = real_path(&one.path).filter(|of| self.rules.class(of) != Class::Data);
        match (one.cause, marker) {
            (Cause::Spoilt, _) | (Cause::Replaced, Some(_)) => REPLACED,
            (Cause::Deleted, Some(of)) if self.tree.entries.contains_key(&of) => REPLACED,
            (Cause::Replaced, None) => OVERWRITTEN,
            (Cause::Deleted, _) => DELETED,
        }
    }

    /// Deletes the segments under the engine's own names that the cut has taken over. The store would go on writing
    /// these names. Returns false if some have to wait for a later cut.
    async fn retire_plain(&mut self) -> Result<bool, Trouble> {
        let is_plain =
            |one: &SegmentInfo| self.rules.selects(&one.path) && self.listing.hides(&one.path).is_none();
        let (covered, waiting): (Vec<_>, Vec<_>) =
            self.segments(&is_plain).await?.into_iter().partition(|one| {
                self.tree.entries.contains_key(&one.path)
                    || (one.here && !self.listing.entries.contains_key(&one.path))
            });
        for some in covered.chunks(BATCH_MAX) {
            self.delete(
                some.iter().map(|one| Change::delete(&one.path, "compaction:the shard has cuts")).collect(),
            )
            .await?;
        }
        Ok(waiting.is_empty())
    }

    async fn segments(&self, is_wanted: &dyn Fn(&SegmentInfo) -> bool) -> Result<Vec<SegmentInfo>, Trouble> {
        let (mut found, mut after) = (Vec::new(), None);
        loop {
            let page = self.shard.find(SegmentFilter::All, after).await.map_err(Trouble::of_shard)?;
            found.extend(page.segments.into_iter().filter(is_wanted));
            after = page.next;
            if after.is_none() {
                return Ok(found);
            }
        }
    }

    /// Returns the low half of the numbers that this node draws as a writer.
    pub(super) fn writer_tag(&self) -> u32 {
        self.tag_of(u64::MAX)
    }

    /// Returns the tag that builds up to ad2e2ea use in a generation. They leave the files of lost cuts in place.
    fn tag_of(&self, generation: u64) -> u32 {
        crc32fast::hash(&[self.engine.config().node.0, generation].map(u64::to_le_bytes).concat())
    }

    /// Sweeps some time after deletions. The store leaves a file that it has not recorded before a crash.
    pub(super) async fn sweep_if_due(&mut self) -> Result<(), Trouble> {
        let now = self.host.now();
        if self.has_deletions && now >= self.sweep_at && self.section.is_some() && self.tree.head.is_some() {
            self.sweep_at =
                now.plus(Nanos::from_millis(SWEEP_MILLIS * (1000 + self.tree.entries.len() as u64)));
            self.sweep(false).await?;
            self.has_deletions = false;
        }
        Ok(())
    }

    /// Removes the hidden files that this node has made and that the manifest does not have.
    /// After the loss of cuts, such files may be the only copies, and go to the quarantine.
    pub(super) async fn sweep(&mut self, has_lost_cuts: bool) -> Result<(), Trouble> {
        let present_writer = self.memory.position.writer.map(|writer| format!("{writer:016x}-"));
        let mark = |tag: u32| self.tree.head.map(|_| format!("{tag:08x}-"));
        let own = [mark(self.writer_tag()), mark(self.tag_of(self.generation)), present_writer];
        let former = Vec::from_iter((0..self.generation).map(|generation| mark(self.tag_of(generation))));
        let has =
            |path: &str, marks: &[Option<String>]| marks.iter().flatten().any(|mark| path.contains(mark));
        let names = present(self.host.disk().list(At::Directory(CUTS_FOLDER))).map_err(on(CUTS_FOLDER))?;
        let names = names.into_iter().flatten().filter_map(|name| String::from_utf8(name).ok());
        let (paths, needed) = (names.map(|name| join(CUTS_FOLDER, &name)), self.tree.segments());
        for paths in Vec::from_iter(
            paths.filter(|path| (has(path, &own) || has(path, &former)) && !needed.contains(path)),
        )
        .chunks(BATCH_MAX)
        {
            let listed = self
                .shard
                .are_registered(paths.to_vec(), PROPOSE_TIMEOUT)
                .await
                .map_err(Trouble::of_shard)?;
            for (path, _) in paths.iter().zip(listed).filter(|(_, is_listed)| !is_listed) {
                let gone = if has_lost_cuts || !has(path, &own) {
                    self.set_aside(path, false)
                } else {
                    self.host.disk().remove(At::Directory(path))
                };
                present(gone).map_err(on(path))?;
            }
        }
        // No later search finds the files of this writer that a power cut brings back.
        present(self.host.disk().sync(At::Directory(CUTS_FOLDER))).map(drop).map_err(on(CUTS_FOLDER))
    }
}
