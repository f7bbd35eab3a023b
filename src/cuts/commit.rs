//! Commits a captured cut: first its pieces and records, until a majority has them, and then its head.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use super::capture::Captured;
use super::control::CutSummary;
use super::files::{have_folder, present};
use super::format::{Basis, Content, Entry, Head, Id, Record};
use super::garbage::{Cause, Garbage, REPLACED};
use super::host::{At, Disk, Host, Kind};
use super::keeper::{Keeper, RETRY, TICK};
use super::land::COPIED_BYTES_MAX;
use super::memory::Known;
use super::paths::parent;
use super::rules::Class;
use super::tenure::Tenure;
use super::trouble::{IN_PLACE, Trouble, on};
use crate::broken::{self, Broken};
use crate::ids::Nanos;
use crate::limits::{INLINE_CHANGES_MAX, INLINE_FILE_BYTES_MAX};
use crate::segment::CUTS_FOLDER;
use crate::types::change::{Change, ChangeError, ChangeOptions, Condition, Durability, NewSegment};
use crate::types::error::LocateError;
use crate::wire::encode_value;

/// Changes of one entry of the log. A larger entry could keep a core from its heartbeats.
pub(super) const BATCH_MAX: usize = 256;
/// Time after which content that has reached no majority is registered again.
const LANDING_TIME: Nanos = Nanos::from_secs(600);
/// Time for which a large file has to rest before it is sent. The engine may only have paused in writing it.
const REST: Nanos = Nanos::from_millis(25);

/// Cut on its way.
struct Draft {
    captured: BTreeMap<String, Captured>,
    /// Steps without content: deletions, and times of folders.
    others: BTreeMap<String, Option<Entry>>,
    /// Segments that no majority has yet, with their sizes.
    unsent: BTreeMap<String, (NewSegment, u64)>,
    /// Engine's path of each piece that is a link.
    links: BTreeMap<String, String>,
}

impl<H: Host> Keeper<H> {
    /// Commits the captured entries and these deletions as one cut.
    pub(super) async fn commit(
        &mut self,
        tenure: &mut Tenure,
        others: BTreeMap<String, Option<Entry>>,
    ) -> Result<(), Trouble> {
        let captured = mem::take(&mut tenure.captured);
        let mut draft = Draft { captured, others, unsent: BTreeMap::new(), links: BTreeMap::new() };
        let number = self.tree.head.map_or(1, |head| head.summary.number + 1);
        let summary = CutSummary { number, node: self.engine.config().node, time: self.host.wall() };
        self.hide(tenure, &mut draft)?;
        if draft.links.keys().any(|piece| draft.unsent[piece].1 > COPIED_BYTES_MAX) {
            self.sleep(REST).await;
        }
        self.flush(&mut draft)?;
        loop {
            let links = Vec::from_iter(draft.links.keys().cloned());
            self.drop_written(&mut draft, &links)?;
            let mut steps = draft.others.clone();
            steps.extend(draft.captured.iter().map(|(path, one)| (path.clone(), Some(one.entry.clone()))));
            let (records, files) = (
                self.tree.next(self.rules.patterns(), steps, &mut || tenure.next_id()),
                draft.captured.len(),
            );
            for (id, record) in &records {
                let (path, bytes) = (id.record_path(), encode_value(record));
                self.create(tenure, &path, &bytes)?;
                draft.unsent.insert(path.clone(), (NewSegment::at(path), bytes.len() as u64));
            }
            // Small files travel in the entry of the head, so its commit shows that a majority has them.
            let is_small = |(_, bytes): &(NewSegment, u64)| {
                *bytes <= INLINE_FILE_BYTES_MAX || broken::is(Broken::CutHeadEarly)
            };
            if draft.unsent.len() + 2 > INLINE_CHANGES_MAX || !draft.unsent.values().all(is_small) {
                while !draft.unsent.is_empty() {
                    self.send(tenure, &mut draft).await?;
                }
                self.drop_written(&mut draft, &links)?;
            }
            let head = Head { summary, record: records.last().expect("a chain has a record").0 };
            if draft.captured.len() == files && self.register_head(tenure, &mut draft, head).await? {
                self.committed(tenure, draft, head, records);
                return self.memory.store(self.host.disk()).map_err(on(".ringway/cuts"));
            }
            records.iter().for_each(|(id, _)| _ = draft.unsent.remove(&id.record_path()));
        }
    }

    /// Gives the new pieces their paths in the hidden folder.
    fn hide(&mut self, tenure: &mut Tenure, draft: &mut Draft) -> Result<(), Trouble> {
        let disk = self.host.disk();
        have_folder(disk, At::Directory(CUTS_FOLDER)).map_err(on(CUTS_FOLDER))?;
        for (path, Captured { stat, new, is_linked, .. }) in &draft.captured {
            let Some(piece) = new else { continue };
            let hidden = piece.path(path);
            tenure.useless.insert(hidden.clone());
            disk.rename(At::Private(&piece.captured_path()), At::Directory(&hidden)).map_err(on(path))?;
            let mut segment =
                NewSegment { facts: is_linked.then(|| stat.facts()), ..NewSegment::at(&hidden) };
            if piece.merges.is_none() {
                segment = segment.with_attributes(stat.mode, stat.modified);
            }
            draft.links.extend(is_linked.then(|| (hidden.clone(), path.clone())));
            draft.unsent.insert(hidden, (segment, piece.bytes));
        }
        Ok(())
    }

    /// Makes the engine's own files and names durable. After a power cut, this node would otherwise take an older state
    /// for the engine's next one. Also notes the times of the folders.
    fn flush(&mut self, draft: &mut Draft) -> Result<(), Trouble> {
        let disk = self.host.disk();
        for (path, _) in
            draft.captured.iter().filter(|(_, one)| one.stat.kind == Kind::File && !one.is_linked)
        {
            present(disk.sync(At::Directory(path))).map_err(on(path))?;
        }
        let paths = draft.captured.keys().chain(draft.others.keys());
        for folder in BTreeSet::from_iter(paths.map(|path| parent(path).to_owned())) {
            let found = present(disk.stat(At::Directory(&folder))).map_err(on(&folder))?;
            let Some(modified) = found.filter(|stat| stat.is_folder()).map(|stat| stat.modified) else {
                continue;
            };
            present(disk.sync(At::Directory(&folder))).map_err(on(&folder))?;
            let is_older = |entry: &&Entry| entry.content == Content::Folder && entry.modified != modified;
            if let Some(one) = draft.captured.get_mut(&folder) {
                one.entry.modified = if one.stat.is_folder() { modified } else { one.entry.modified };
            } else if let Some(entry) = self.tree.entries.get(&folder).filter(is_older) {
                draft.others.entry(folder).or_insert_with(|| Some(Entry { modified, ..entry.clone() }));
            }
        }
        Ok(())
    }

    fn create(&mut self, tenure: &mut Tenure, path: &str, bytes: &[u8]) -> Result<(), Trouble> {
        tenure.useless.insert(path.to_owned());
        self.host.disk().append(At::Directory(path), bytes).map_err(on(path))
    }

    /// Leaves the data to a later cut that the engine has written to since its capture. No captured marker names it.
    fn drop_written(&mut self, draft: &mut Draft, pieces: &[String]) -> Result<Vec<String>, Trouble> {
        let mut dropped = Vec::new();
        for piece in pieces {
            let Some(path) = draft.links.get(piece).cloned() else { continue };
            if !self
                .host
                .disk()
                .stat(At::Directory(piece))
                .map_err(on(&path))?
                .is_same_file(&draft.captured[&path].stat)
            {
                if self.rules.class(&path) != Class::Data {
                    return Err(Trouble::at(&path, "the marker is written in place", IN_PLACE));
                }
                draft.captured.remove(&path);
                draft.unsent.remove(piece);
                dropped.extend(draft.links.remove_entry(piece).map(|(piece, _)| piece));
            }
        }
        Ok(dropped)
    }

    /// Registers some of the content, and waits until a majority has it.
    async fn send(&mut self, tenure: &mut Tenure, draft: &mut Draft) -> Result<(), Trouble> {
        let paths = Vec::from_iter(draft.unsent.keys().take(BATCH_MAX).cloned());
        let changes = paths.iter().map(|path| Change::Register(draft.unsent[path].0.clone()));
        let mut reply =
            self.shard.apply(changes, ChangeOptions::durable(Durability::LandedQuorum).within(LANDING_TIME));
        let mut spoilt = Vec::new();
        let sent = loop {
            if let Some(sent) = self.within(TICK, &mut reply).await {
                break sent;
            }
            self.check_lease(tenure)?;
            self.report(Some(&Trouble::of_shard("no majority has the files of the next cut yet")));
            // The replicas may wait for this space.
            let _repeated_later = self.collect_garbage(tenure).await;
            // No node can fetch such a piece any more, so only its deletion ends the wait.
            spoilt.extend(self.drop_written(draft, &paths)?);
            if let Some(first) = spoilt.first()
                && self.shard.locate(first.as_str().into()).await.err() != Some(LocateError::NotFound)
            {
                self.delete(spoilt.drain(..).map(|piece| Change::delete(piece, REPLACED)).collect()).await?;
            }
        };
        match sent {
            Ok(done) => paths.iter().filter(|_| done.reached).for_each(|path| _ = draft.unsent.remove(path)),
            Err(_) if !spoilt.is_empty() || !self.drop_written(draft, &paths)?.is_empty() => {}
            Err(error) => self.pause_after(tenure, &error).await?,
        }
        Ok(())
    }

    /// Replaces the head, together with the unsent content. Returns false if a file has left the draft instead.
    async fn register_head(
        &mut self,
        tenure: &mut Tenure,
        draft: &mut Draft,
        head: Head,
    ) -> Result<bool, Trouble> {
        let (path, record, before) =
            (head.path(), head.record.record_path(), self.tree.head.map(|head| head.path()));
        self.create(tenure, &path, b"\n")?;
        let unsent = Vec::from_iter(draft.unsent.keys().cloned());
        let mut changes = Vec::from_iter(draft.unsent.values().map(|(new, _)| Change::Register(new.clone())));
        changes.push(Change::register(&path));
        changes.extend(before.iter().map(|before| Change::delete(before, REPLACED)));
        // A later tenure deletes the records of an unfinished cut before its pieces.
        let sent = (!draft.unsent.contains_key(&record)).then_some(record);
        let conditions = Vec::from_iter(before.into_iter().chain(sent).map(Condition::registered));
        let mut is_in_doubt = false;
        loop {
            let applied =
                self.shard.apply_once(&path, conditions.clone(), changes.clone(), Durability::Committed);
            let Err(error) = applied.await else { return Ok(true) };
            if !error.is_retryable() && is_in_doubt {
                return Err(Trouble::Outdated);
            } else if !error.is_retryable() && !self.drop_written(draft, &unsent)?.is_empty() {
                return Ok(false);
            }
            is_in_doubt |= error == ChangeError::OutcomeUnknown;
            self.pause_after(tenure, &error).await?;
        }
    }

    /// Waits before a change is repeated, or returns why it must not be.
    async fn pause_after(&mut self, tenure: &mut Tenure, error: &ChangeError) -> Result<(), Trouble> {
        if !error.is_retryable() {
            return Err(refused(error));
        }
        self.report(Some(&Trouble::of_shard(error)));
        self.sleep(RETRY).await;
        self.check_lease(tenure)
    }

    /// Deletes segments, unless the shard has another cut than the tree.
    pub(super) async fn delete(&mut self, changes: Vec<Change>) -> Result<(), Trouble> {
        let condition = self.tree.head.map(|head| Condition::registered(head.path()));
        self.shard
            .apply_if(condition, changes, Durability::Committed)
            .await
            .map(drop)
            .map_err(|error| refused(&error))
    }

    /// Makes a committed cut the tree, and notes the segments that it no longer needs.
    fn committed(&mut self, tenure: &mut Tenure, draft: Draft, head: Head, records: Vec<(Id, Record)>) {
        let mut unneeded = Vec::new();
        let deleted = draft.others.iter().filter(|(_, entry)| entry.is_none()).map(|(path, _)| (path, None));
        for (path, now) in deleted.chain(draft.captured.iter().map(|(path, one)| (path, Some(one)))) {
            tenure.appended.remove(path);
            let Some(before) = self.tree.entries.get(path) else { continue };
            let kept = now.map_or(&[][..], |one| one.entry.pieces());
            for (_, piece) in
                before.pieces().iter().enumerate().filter(|(at, piece)| kept.get(*at) != Some(piece))
            {
                let hidden = piece.path(path);

                let is_spoilt = self.host.disk().stat(At::Directory(&hidden)).is_ok_and(|stat| {
                    stat.bytes != piece.bytes || now.is_some_and(|one| one.stat.inode == stat.inode)
                });
                let cause = if now.is_some() { Cause::Replaced } else { Cause::Deleted };
                unneeded.push((hidden, if is_spoilt { Cause::Spoilt } else { cause }));
            }
        }
        if matches!(records[0].1.basis, Basis::Empty(_)) {
            unneeded.extend(self.tree.chain.iter().map(|id| (id.record_path(), Cause::Replaced)));
        }
        let since = self.host.now();
        tenure.garbage.extend(unneeded.into_iter().map(|(path, cause)| Garbage::new(path, cause, since)));
        for path in records.iter().map(|(id, _)| id.record_path()).chain([head.path()]) {
            tenure.useless.remove(&path);
        }
        let mut changed = self.tree.advance(head, records);
        for (path, Captured { stat, entry, new, is_linked, ends }) in draft.captured {
            new.iter().for_each(|piece| _ = tenure.useless.remove(&piece.path(&path)));
            tenure.appended.extend(ends.map(|ends| (path.clone(), (stat.inode, ends))));
            stat.remounted().iter().for_each(|before| self.memory.note(&path, before, None));
            self.memory.note(
                &path,
                &stat,
                Some(Known { lineage: entry.lineage().unwrap_or_default(), is_linked }),
            );
            changed.push(path);
        }
        changed.into_iter().for_each(|path| self.compare(path));
        self.memory.shrink(&self.listing.entries);
        (self.status.last, self.status.landed) = (Some(head.summary), Some(head.summary));
        tracing::debug!(shard = %self.shard.id(), cut = head.summary.number, "a cut is committed");
    }
}

fn refused(error: &ChangeError) -> Trouble {
    use ChangeError::{ConditionFailed, Elsewhere, NotHolder, Stopped};
    let ends_tenure = matches!(error, ConditionFailed { .. } | NotHolder { .. } | Elsewhere(_) | Stopped);
    if ends_tenure { Trouble::Outdated } else { Trouble::of_shard(error) }
}
