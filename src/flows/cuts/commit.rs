//! Commits a captured cut: first its pieces and records, until a majority has them, and then its head.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::rc::Rc;

use super::capture::{CAPTURED, COPIED_BYTES_MAX, Captured, captured_path};
use super::files::{have_folder, may_move_folder, present};
use super::garbage::{Cause, REPLACED};
use super::host::{At, Disk, Host, Kind};
use super::keeper::{Keeper, RETRY};
use super::kept::{Losses, is_lost};
use super::memory::Known;
use super::rules::Class;
use super::tenure::Tenure;
use super::trouble::{Trouble, on, on_memory, on_path, rename_marker, wait_for_cluster};
use crate::base::broken::{self, Broken};
use crate::base::ids::Nanos;
use crate::base::limits::{INLINE_CHANGES_MAX, INLINE_FILE_BYTES_MAX};
use crate::base::log_target;
use crate::base::wire::encode_value;
use crate::flows::cut_format::format::{Basis, Content, CutSummary, Entry, Head, Id, Keeping, Record, Step};
use crate::handles::files::FileChanges;
use crate::shard::types::change::{Change, ChangeError, Durability, NewSegment};
use crate::shard::types::condition::Condition;
use crate::store::blocking::paths::parent;
use crate::store::segment::CUTS_FOLDER;

/// Changes of one entry of the log. A larger entry could keep a core from its heartbeats.
pub(super) const BATCH_MAX: usize = 256;
/// Time for which a large file has to rest before it is sent. The engine may only have paused in writing it.
const REST: Nanos = Nanos::from_millis(25);

/// Cut on its way.
pub(super) struct Draft {
    pub(super) captured: BTreeMap<String, Captured>,
    /// Steps without content: deletions, and times of folders.
    others: BTreeMap<String, Option<Entry>>,
    /// Last states of the deleted logs.
    ends: BTreeMap<String, Captured>,
    pub(super) losses: Losses,
    /// Segments that no majority has yet, with their sizes.
    pub(super) unsent: BTreeMap<String, (NewSegment, u64)>,
    /// Engine's path of each piece that is a link.
    links: BTreeMap<String, String>,
}

impl Draft {
    /// Returns each path with its new entry, or with `None` if it is gone.
    fn steps(&self) -> impl Iterator<Item = (&String, Option<&Entry>)> {
        let others = self.others.iter().filter(|(path, _)| !self.captured.contains_key(*path));
        others
            .map(|(path, entry)| (path, entry.as_ref()))
            .chain(self.captured.iter().map(|(path, one)| (path, Some(&one.entry))))
    }
}

impl<H: Host> Keeper<H> {
    /// Commits the captured entries and these deletions as one cut.
    pub(super) async fn commit(
        &mut self,
        tenure: &mut Tenure,
        others: BTreeMap<String, Option<Entry>>,
        ends: BTreeMap<String, Captured>,
    ) -> Result<(), Trouble> {
        let captured = mem::take(&mut tenure.captured);
        let mut draft = Draft {
            captured,
            others,
            ends,
            losses: Losses::default(),
            unsent: BTreeMap::new(),
            links: BTreeMap::new(),
        };
        let number = self.tree.head.map_or(1, |head| head.summary.number + 1);
        let summary = CutSummary { number, node: self.engine.config().node, time: self.host.wall() };
        self.in_pass(|keeper| keeper.hide(tenure, &mut draft))?;
        if draft.links.keys().any(|piece| draft.unsent[piece].1 > COPIED_BYTES_MAX) {
            self.sleep(REST).await;
        }
        self.flush(&mut draft)?;
        self.keep_formers(tenure, &mut draft)?;
        loop {
            let links = Vec::from_iter(draft.links.keys().cloned());
            self.drop_written(&mut draft, &links)?;
            let steps = draft.steps().map(|(path, entry)| (path.clone(), entry.cloned())).collect();
            let earlier = self.ended_logs.steps();
            let ends = self.ended_steps(&draft);
            let files = draft.captured.len();
            let records =
                self.tree.next(self.rules.patterns(), steps, earlier, ends, &mut || tenure.next_id());
            for (id, record) in &records {
                let path = id.record_path();
                let bytes = encode_value(record);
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
                return self.memory.store(self.host.disk()).map_err(on_memory);
            }
            records.iter().for_each(|(id, _)| _ = draft.unsent.remove(&id.record_path()));
        }
    }

    /// Returns the logs that a cut deletes, each with its last entry if that is known.
    fn ended_steps(&self, draft: &Draft) -> Vec<Step> {
        let is_lost =
            |path: &&String| self.rules.class(path) == Class::Log && !draft.ends.contains_key(*path);
        let others =
            draft.others.iter().filter(|(_, entry)| entry.is_none()).map(|(path, _)| path).filter(is_lost);
        let ends = draft.ends.iter().map(|(path, one)| (path.clone(), Some(one.entry.clone())));
        ends.chain(others.map(|path| (path.clone(), None))).collect()
    }

    /// Adds the segments to a cut that keep former ones because of its loss.
    fn keep_formers(&mut self, tenure: &mut Tenure, draft: &mut Draft) -> Result<(), Trouble> {
        let lost = draft.steps().filter_map(|(path, now)| {
            let before =
                self.tree.entries.get(path).filter(|before| is_lost(&self.rules, path, before, now))?;
            Some((path.as_str(), before.bytes()))
        });
        draft.losses = self.losses(tenure, &Vec::from_iter(lost));
        for segment in &draft.losses.segments {
            self.create(tenure, segment, b"\n")?;
            draft.unsent.insert(segment.clone(), (NewSegment::at(segment), 1));
        }
        Ok(())
    }

    /// Gives the new pieces their paths in the hidden folder. A large first cut brings that folder along.
    fn hide(&mut self, tenure: &mut Tenure, draft: &mut Draft) -> Result<(), Trouble> {
        let disk = self.host.disk();
        let is_moved = draft.captured.len() >= disk.many()
            && may_move_folder(disk, CAPTURED, CUTS_FOLDER)
            && disk.rename(At::Private(CAPTURED), At::Directory(CUTS_FOLDER)).is_ok();
        if !is_moved {
            have_folder(disk, At::Directory(CUTS_FOLDER)).map_err(on(CUTS_FOLDER))?;
        }
        for (path, Captured { stat, new, is_linked, .. }) in draft.captured.iter().chain(&draft.ends) {
            let Some(piece) = new else { continue };
            let hidden = piece.path(path);
            tenure.useless.insert(hidden.clone());
            if !is_moved {
                disk.rename(At::Private(&captured_path(piece, path)), At::Directory(&hidden))
                    .map_err(on(path))?;
            }
            let mut segment =
                NewSegment { facts: is_linked.then(|| stat.facts()), ..NewSegment::at(&hidden) };
            if piece.merges.is_none() {
                segment = segment.with_attributes(stat.mode, stat.modified);
            }
            draft.links.extend(is_linked.then(|| (hidden.clone(), path.clone())));
            draft.unsent.insert(hidden, (segment, piece.bytes));
        }
        if !is_moved {
            return Ok(());
        }
        // After a power cut, the folder must not be the private one again, which a start empties.
        let parents = [At::Directory(""), At::Private(parent(CAPTURED))];
        parents.into_iter().try_for_each(|at| disk.sync(at)).map_err(on(CUTS_FOLDER))?;
        // The next cut may have to free a full disk, and the ballast has no block for a folder.
        have_folder(disk, At::Private(CAPTURED)).map_err(on(CAPTURED))
    }

    /// Makes the engine's own files and names durable. After a power cut, this node would otherwise take an older state
    /// for the engine's next one. Also notes the times of the folders.
    fn flush(&mut self, draft: &mut Draft) -> Result<(), Trouble> {
        let disk = self.host.disk();
        let copied = draft.captured.iter().filter(|(_, one)| one.stat.kind == Kind::File && !one.is_linked);
        disk.sync_all(&Vec::from_iter(copied.map(|(path, _)| path.clone()))).map_err(on_path)?;
        let mut folders = Vec::new();
        let paths = draft.captured.keys().chain(draft.others.keys());
        for folder in BTreeSet::from_iter(paths.map(|path| parent(path).to_owned())) {
            let found = present(disk.stat(At::Directory(&folder))).map_err(on(&folder))?;
            let Some(modified) = found.filter(|stat| stat.is_folder()).map(|stat| stat.modified) else {
                continue;
            };
            folders.push(folder.clone());
            let is_older = |entry: &&Entry| entry.content == Content::Folder && entry.modified != modified;
            if let Some(one) = draft.captured.get_mut(&folder) {
                one.entry.modified = if one.stat.is_folder() { modified } else { one.entry.modified };
            } else if let Some(entry) = self.tree.entries.get(&folder).filter(is_older) {
                draft.others.entry(folder).or_insert_with(|| Some(Entry { modified, ..entry.clone() }));
            }
        }
        disk.sync_all(&folders).map_err(on_path)
    }

    pub(super) fn create(&mut self, tenure: &mut Tenure, path: &str, bytes: &[u8]) -> Result<(), Trouble> {
        tenure.useless.insert(path.to_owned());
        self.host.disk().append(At::Directory(path), bytes).map_err(on(path))
    }

    /// Leaves the data to a later cut that the engine has written to since its capture. No captured marker names it.
    pub(super) fn drop_written(
        &mut self,
        draft: &mut Draft,
        pieces: &[String],
    ) -> Result<Vec<String>, Trouble> {
        self.in_pass(|keeper| keeper.drop_each_written(draft, pieces))
    }

    fn drop_each_written(&mut self, draft: &mut Draft, pieces: &[String]) -> Result<Vec<String>, Trouble> {
        let mut dropped = Vec::new();
        for piece in pieces {
            let Some(path) = draft.links.get(piece).cloned() else { continue };
            let now = self.host.disk().stat(At::Directory(piece)).map_err(on(&path))?;
            let before = &draft.captured[&path].stat;
            if !now.is_same_file(before) {
                if self.rules.class(&path) != Class::Data {
                    return Err(Trouble::at(&path, "the marker is written in place", rename_marker()));
                } else if now.bytes == before.bytes
                    && draft.captured.keys().any(|path| self.rules.class(path) != Class::Data)
                {
                    // A marker may name a file that has only got another time.
                    return Err(Trouble::at(
                        &path,
                        "it has changed while its cut was on the way",
                        wait_for_cluster(),
                    ));
                }
                draft.captured.remove(&path);
                draft.unsent.remove(piece);
                dropped.extend(draft.links.remove_entry(piece).map(|(piece, _)| piece));
            }
        }
        Ok(dropped)
    }

    /// Replaces the head, together with the unsent content. Returns false if a file has left the draft instead.
    async fn register_head(
        &mut self,
        tenure: &mut Tenure,
        draft: &mut Draft,
        head: Head,
    ) -> Result<bool, Trouble> {
        let path = head.path();
        let record = head.record.record_path();
        let before = self.tree.head.map(|head| head.path());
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
            let changes = FileChanges::from(changes.clone()).require(conditions.clone()).once(&path);
            let applied = self.shard.batch(changes, Durability::Committed.into());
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
    pub(super) async fn pause_after(
        &mut self,
        tenure: &mut Tenure,
        error: &ChangeError,
    ) -> Result<(), Trouble> {
        if !error.is_retryable() {
            return Err(refused(error));
        }
        self.report(Some(&Trouble::of_shard(error)));
        self.sleep(RETRY).await;
        self.check_lease(tenure)
    }

    /// Changes segments, unless the shard has another cut than the tree.
    pub(super) async fn delete(&mut self, changes: Vec<Change>) -> Result<(), Trouble> {
        let condition = self.tree.head.map(|head| Condition::registered(head.path()));
        self.shard
            .batch(FileChanges::from(changes).require(condition), Durability::Committed.into())
            .await
            .map(drop)
            .map_err(|error| refused(&error))
    }

    /// Notes the segments that a committed cut no longer needs, and those that it needs again.
    fn note_garbage(&mut self, tenure: &mut Tenure, draft: &Draft, begins_chain: bool) {
        let now = self.host.now();
        for (path, entry) in draft.steps() {
            let pieces = entry.map_or(&[][..], Entry::pieces);
            let captured = draft.captured.get(path);
            if captured.is_some_and(|one| one.new.is_none()) {
                for piece in pieces.iter().map(|piece| piece.path(path)) {
                    self.garbage.all.remove(&piece);
                    tenure.useless.remove(&piece);
                }
            }
            let Some(before) = self.tree.entries.get(path) else { continue };
            tenure
                .add_gone(before.shape().filter(|_| entry.is_none()).map(|shape| (path.clone(), shape)), now);
            for (_, piece) in
                before.pieces().iter().enumerate().filter(|(at, piece)| pieces.get(*at) != Some(piece))
            {
                let hidden = piece.path(path);
                let is_spoilt = self.host.disk().stat(At::Directory(&hidden)).is_ok_and(|stat| {
                    stat.bytes != piece.bytes || captured.is_some_and(|one| one.stat.inode == stat.inode)
                });
                let cause = if entry.is_some() { Cause::Replaced } else { Cause::Deleted };
                self.kept
                    .all
                    .values_mut()
                    .filter(|_| is_spoilt)
                    .for_each(|one| _ = one.segments.remove(&hidden));
                self.garbage.add(hidden, if is_spoilt { Cause::Spoilt } else { cause }, now);
            }
        }
        let records = self.tree.chain.iter().filter(|_| begins_chain).map(|id| id.record_path());
        for path in records.chain(draft.ends.iter().filter_map(|(path, one)| Some(one.new?.path(path)))) {
            tenure.useless.remove(&path);
            self.garbage.add(path, Cause::Replaced, now);
        }
    }

    /// Makes a committed cut the tree.
    fn committed(&mut self, tenure: &mut Tenure, mut draft: Draft, head: Head, records: Vec<(Id, Record)>) {
        let before = self.tree.head.map_or(0, |before| before.summary.number);
        debug_assert_eq!(head.summary.number, before + 1, "the tree stays while a cut is on its way");
        let now = self.host.now();
        self.note_garbage(tenure, &draft, matches!(records[0].1.basis, Basis::Empty(_)));
        self.ended_logs.note(now, self.ended_steps(&draft).into_iter());
        let is_new = |(path, one): &(&String, &Captured)| {
            self.tree
                .entries
                .get(*path)
                .is_none_or(|before| is_lost(&self.rules, path, before, Some(&one.entry)))
        };
        let new = draft.captured.iter().filter(is_new).map(|(path, _)| path.clone()).collect();
        self.kept.formers.note(head.summary.number, now, draft.losses.formers.take(), new);
        let is_of_last = |segment: &&String| Keeping::parse(segment).map(|(_, head)| head) == self.tree.head;
        let last =
            draft.losses.segments.iter().find(is_of_last).map(|segment| (segment.clone(), self.tree.clone()));
        self.kept.is_whole &= draft.losses.segments.len() == usize::from(last.is_some());
        for path in
            records.iter().map(|(id, _)| id.record_path()).chain([head.path()]).chain(draft.losses.segments)
        {
            tenure.useless.remove(&path);
        }
        draft.others.keys().chain(draft.captured.keys()).for_each(|path| _ = self.appended.remove(path));
        let mut changed = self.tree.advance(head, records);
        self.tree.ended.clear();
        for (path, Captured { stat, entry, new, is_linked, ends, is_provisional }) in draft.captured {
            new.iter().for_each(|piece| _ = tenure.useless.remove(&piece.path(&path)));
            self.appended.extend(ends.map(|ends| (path.clone(), (stat.inode, ends))));
            stat.remounted().iter().for_each(|before| self.memory.note(&path, before, None));
            let known = Known { lineage: entry.lineage().unwrap_or_default(), is_linked };
            self.memory.note(&path, &stat, (!is_provisional).then_some(known));
            self.listing.written.extend(is_provisional.then(|| path.clone()));
            changed.push(path);
        }
        self.kept.compare(&self.rules, &self.tree, &changed);
        if let Some((segment, tree)) = last {
            let mut segments = tree.segments();
            segments
                .retain(|path| self.garbage.all.get(path).is_none_or(|(_, cause)| *cause != Cause::Spoilt));
            segments.remove(&tree.head.map(|head| head.path()).unwrap_or_default());
            self.add_kept(segment, Rc::new(tree), segments);
        }
        changed.into_iter().for_each(|path| self.compare(path));
        self.memory.shrink(&self.listing.entries);
        (self.status.last, self.status.landed) = (Some(head.summary), Some(head.summary));
        tracing::debug!(
            target: log_target::CUTS,
            shard = %self.shard.id(),
            cut = head.summary.number,
            "a cut is committed"
        );
    }
}

pub(super) fn refused(error: &ChangeError) -> Trouble {
    use ChangeError::{ConditionFailed, Elsewhere, NotHolder, Stopped};
    let ends_tenure = matches!(error, ConditionFailed { .. } | NotHolder { .. } | Elsewhere(_) | Stopped);
    if ends_tenure { Trouble::Outdated } else { Trouble::of_shard(error) }
}
