//! Keeps the manifest in step with the last cut: deletes the segments that no cut needs, and sends lost ones again.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use super::commit::BATCH_MAX;
use super::files::present;
use super::host::{At, Disk, Host};
use super::keeper::Keeper;
use super::kept::KeptCuts;
use super::rules::Class;
use super::tenure::Tenure;
use super::trouble::{Trouble, on};
use crate::base::ids::Nanos;
use crate::base::limits::PROPOSE_TIMEOUT;
use crate::base::log_target;
use crate::base::problems::{Action, advice};
use crate::flows::cut_format::format::Keeping;
use crate::flows::cut_format::saved::real_path;
use crate::shard::types::change::{Change, NewSegment};
use crate::shard::types::lookup::{SegmentFilter, SegmentInfo};
use crate::store::blocking::outline::Outline;
use crate::store::blocking::paths::{join, split};
use crate::store::segment::{CUT_OUTDATED, CUTS_FOLDER, is_cut_file};

/// Time for which the manifest keeps the segments of a former cut. A slow replica still works towards that cut.
const RETENTION: Nanos = Nanos::from_secs(60);
/// Shorter time for a spoilt piece, which counts as a changed file at its origin.
const RETENTION_SPOILT: Nanos = Nanos::from_secs(5);
/// Time for which the disks have to stay full without other garbage before a kept cut goes.
const FREEING_TIME: Nanos = Nanos::from_secs(2);
/// Most entries of the log for one search. The next cut waits for them.
const BATCHES_MAX: usize = 4;
/// Pause between two sweeps, for each entry of the cut and a thousand more.
const SWEEP_MILLIS: u64 = 5;
/// Reasons of deletions. The trash keeps a deleted file longer than overwritten data, and nothing else.
pub(super) const REPLACED: &str = CUT_OUTDATED;
pub(super) const OVERWRITTEN: &str = "compaction:overwritten";
pub(super) const DELETED: &str = "gone from the directory";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    Replaced,
    Deleted,
    /// The engine has written to the inode of the piece. The store takes that for a file that it must not remove.
    Spoilt,
    /// An operator wants the space.
    Confirmed,
}

/// Segments of former cuts, with the times of their deletion. They outlast a tenure, so that no lapse renews a time.
#[derive(Default)]
pub(super) struct Garbage {
    pub(super) all: BTreeMap<String, (Nanos, Cause)>,
    /// Time at which this process first met each kept cut as the writer, and the cut's age by the node's clock then.
    pub(super) kept_since: BTreeMap<String, (Nanos, Nanos)>,
    /// Time of the next search for due ones.
    search_at: Nanos,
}

impl Garbage {
    /// Adds a segment, unless it is due earlier anyway.
    pub(super) fn add(&mut self, path: String, cause: Cause, now: Nanos) {
        let due = now.plus(match cause {
            Cause::Replaced | Cause::Deleted => RETENTION,
            Cause::Spoilt => RETENTION_SPOILT,
            Cause::Confirmed => Nanos(0),
        });
        let noted = self.all.entry(path).or_insert((due, cause));
        if due < noted.0 && noted.1 != Cause::Spoilt {
            *noted = (due, cause);
        }
    }

    /// Lets the time of the files that were deleted since a moment begin again. They are then due with their outline.
    fn renew_deleted(&mut self, since: Nanos, now: Nanos) {
        for (due, cause) in self.all.values_mut() {
            if *cause == Cause::Deleted && *due >= since.plus(RETENTION) {
                *due = now.plus(RETENTION);
            }
        }
    }
}

impl<H: Host> Keeper<H> {
    /// Finds the segments that an earlier writer has left, and makes the files count as new whose pieces are deleted.
    pub(super) async fn take_stock(&mut self, tenure: &mut Tenure) -> Result<(), Trouble> {
        let mut needed = self.tree.segments();
        let now = self.host.now();
        let is_wanted = |one: &SegmentInfo| is_cut_file(&one.path) || self.first_cut_lacks(one);
        let hidden = self.segments(SegmentFilter::All, &is_wanted).await?;
        if let Some(lacking) = hidden.iter().find(|one| !is_cut_file(&one.path)) {
            let why = "the shard lists this file, and the first cut would lack it";
            let remedy = advice!(
                "start the node that has the file, or hand the lease over to it; {} gives the file up",
                Action::DeleteFile
            );
            return Err(Trouble::at(&lacking.path, why, remedy));
        }
        // These segments have been garbage since the last cut at least. A wrong clock leaves them half of their time.
        let age = self.tree.head.map_or(0, |head| self.host.wall() - head.summary.time);
        let rest = Nanos(RETENTION.0 - u64::try_from(age.max(0)).unwrap_or(u64::MAX).min(RETENTION.0 / 2));
        let mut earlier = mem::take(&mut self.garbage.all);
        for SegmentInfo { path, here, .. } in hidden {
            // Without a head, a restore may still bring one for these segments.
            match here || self.tree.head.is_none() {
                _ if needed.remove(&path) || Keeping::parse(&path).is_some() => {}
                true => {
                    let noted = earlier.remove(&path).unwrap_or((now.plus(rest), Cause::Deleted));
                    self.garbage.all.insert(path, noted);
                }
                false => _ = tenure.useless.insert(path),
            }
        }
        self.kept = KeptCuts::default();
        tenure.captured.clear();
        self.has_losses = false;
        if needed.is_empty() {
            return Ok(());
        }
        tracing::warn!(
            target: log_target::CUTS,
            shard = %self.shard.id(),
            segments = needed.len(),
            "deleted parts of the cut are sent again"
        );
        self.tree.is_broken = true;
        let entries = self.tree.entries.iter();
        let lost =
            entries.filter(|(of, entry)| entry.pieces().iter().any(|piece| needed.contains(&piece.path(of))));
        for path in BTreeSet::from_iter(lost.map(|(path, _)| path.clone())) {
            if let Ok(stat) = self.host.disk().stat(At::Directory(&path)) {
                self.memory.note(&path, &stat, None);
            }
            self.appended.remove(&path);
            self.compare(path);
        }
        Ok(())
    }

    /// Returns whether another node has registered a file of the engine that this node has not fetched yet.
    fn first_cut_lacks(&self, segment: &SegmentInfo) -> bool {
        self.tree.head.is_none()
            && !segment.here
            && segment.origin != self.engine.config().node
            && self.rules.selects(&segment.path)
            && !self.listing.entries.contains_key(&segment.path)
    }

    /// Deletes the segments that no cut needs. A head and a record of an unfinished cut go before its pieces.
    pub(super) async fn collect(&mut self, tenure: &mut Tenure) -> Result<(), Trouble> {
        self.read_kept().await?;
        tenure.note_abandoned();
        tenure.useless.retain(|path| !self.kept.needs(path));
        while !tenure.useless.is_empty() {
            let paths = Vec::from_iter(tenure.useless.iter().rev().take(BATCH_MAX).cloned());
            self.delete(paths.iter().map(|path| Change::delete(path, REPLACED)).collect()).await?;
            for path in paths {
                present(self.host.disk().remove(At::Directory(&path))).map_err(on(&path))?;
                tenure.useless.remove(&path);
            }
        }
        self.delete_abandoned(tenure).await?;
        let tended = self.tend_kept(tenure).await;
        tended.and(self.collect_garbage(tenure, true).await)?;
        self.note_gone(tenure).await?;
        self.sweep_if_due().await?;
        if self.tree.head.is_some() && self.listing.is_whole && mem::take(&mut self.has_plain) {
            let retired = self.retire_plain().await;
            self.has_plain |= !matches!(retired, Ok(true));
            retired?;
        }
        Ok(())
    }

    /// Deletes the segments of former cuts whose time has come, and all of them if the disks are full. Those of one
    /// second share an entry of the log. With `frees_kept`, the kept cuts give way to full disks too.
    pub(super) async fn collect_garbage(
        &mut self,
        tenure: &mut Tenure,
        frees_kept: bool,
    ) -> Result<(), Trouble> {
        let now = self.host.now();
        let is_idle = self.garbage.all.is_empty() && self.kept.all.is_empty();
        if is_idle || now < self.garbage.search_at || self.tree.head.is_none() || !self.kept.is_whole {
            return Ok(());
        }
        self.garbage.search_at = now.plus(Nanos::SECOND);
        let lacks_space = self.shard.lacks_space().await;
        // The space of deleted segments takes a moment to be free.
        if !lacks_space || !self.garbage.all.is_empty() {
            tenure.full_since = now;
        } else if frees_kept && now.since(tenure.full_since) >= FREEING_TIME {
            self.free_kept(tenure).await?;
        }
        let is_due = |_: &String, (due, _): &mut (Nanos, Cause)| lacks_space || *due <= now;
        let mut due = Vec::from_iter(self.garbage.all.extract_if(.., is_due).take(BATCH_MAX * BATCHES_MAX));
        if due.len() == BATCH_MAX * BATCHES_MAX {
            self.garbage.search_at = now;
        }
        due.retain(|(path, (_, cause))| *cause == Cause::Spoilt || !self.kept.needs(path));
        self.garbage.all.extend(due.iter().cloned());
        for some in due.chunks(BATCH_MAX) {
            let changes =
                some.iter().map(|(path, (_, cause))| Change::delete(path, self.reason(path, *cause)));
            self.delete(changes.collect()).await?;
            for (path, (_, cause)) in some {
                if *cause == Cause::Spoilt {
                    present(self.host.disk().remove(At::Directory(path))).map_err(on(path))?;
                }
                self.garbage.all.remove(path);
            }
        }
        Ok(())
    }

    /// Returns the reason of a deletion. The trash gets no marker that the engine replaces with each commit.
    fn reason(&self, piece: &str, cause: Cause) -> &'static str {
        let Some(of) = real_path(piece).filter(|_| cause != Cause::Confirmed) else {
            return match cause {
                Cause::Confirmed => REPLACED,
                Cause::Replaced | Cause::Spoilt => OVERWRITTEN,
                Cause::Deleted => DELETED,
            };
        };
        let has_number = || split(&of).1.contains(|one: char| one.is_ascii_digit());
        match cause == Cause::Replaced || self.tree.entries.contains_key(&of) {
            true if self.rules.class(&of) == Class::Data || has_number() => OVERWRITTEN,
            true => REPLACED,
            false => DELETED,
        }
    }

    /// Registers the deleted folders and links as a segment, which goes to the trash with their files.
    async fn note_gone(&mut self, tenure: &mut Tenure) -> Result<(), Trouble> {
        let gone = mem::take(&mut tenure.gone);
        if gone.0.is_empty() || self.shard.lacks_space().await {
            return Ok(());
        }
        let path = format!("{}{}", Outline::GONE_PREFIX, tenure.next_id());
        self.create(tenure, &path, &gone.encode().0)?;
        self.delete(vec![Change::Register(NewSegment::at(&path).with_attributes(0o600, self.host.wall()))])
            .await?;
        tenure.useless.remove(&path);
        let now = self.host.now();
        self.garbage.add(path, Cause::Deleted, now);
        self.garbage.renew_deleted(tenure.gone_at, now);
        Ok(())
    }

    /// Deletes the segments under the engine's own names that the cut has taken over. The store would go on writing
    /// these names. Returns false if some have to wait for a later cut.
    async fn retire_plain(&mut self) -> Result<bool, Trouble> {
        let is_plain =
            |one: &SegmentInfo| self.rules.selects(&one.path) && self.listing.hides(&one.path).is_none();
        let (covered, waiting): (Vec<_>, Vec<_>) =
            self.segments(SegmentFilter::All, &is_plain).await?.into_iter().partition(|one| {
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

    /// Returns the number in the ids of this directory's cuts.
    pub(super) fn new_writer(&mut self) -> u64 {
        self.memory.position.writer.unwrap_or_else(|| self.host.random() << 32 | u64::from(self.writer_tag()))
    }

    /// Returns the low half of the numbers that this node draws as a writer.
    fn writer_tag(&self) -> u32 {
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
        let paths = names.map(|name| join(CUTS_FOLDER, &name));
        let needed = self.tree.segments();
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
