//! Gives the files of a cut their names: data first, then the logs, then the markers in their order. Each of these
//! steps is durable before the next one, and none waits for a timer or a fetch. `order` has the exceptions.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;
use std::{io, mem};

use super::control::CutRequest;
use super::files::{copy, have_folder, present, staged_path};
use super::host::{At, Disk, Host, Kind, Stat};
use super::keeper::Keeper;
use super::memory::Position;
use super::naming::{KeeperDisk, name_staged, text};
use super::order::Order;
use super::rules::{Class, Rank};
use super::stage::{Staged, give_attributes, seal};
use super::trouble::{Trouble, on, on_memory, on_path};
use crate::base::broken::{self, Broken};
use crate::base::log_target;
use crate::flows::cut_format::format::{Content, Entry, Head, Keeping};
use crate::shard::types::lookup::SegmentInfo;
use crate::store::blocking::landing::Names;
use crate::store::blocking::paths::{below, folders};

impl<H: Host> Keeper<H> {
    /// Makes the directory equal to the tree.
    pub(super) async fn land(&mut self, head: Head) -> Result<(), Trouble> {
        let refusal = Err(self.with_writer("another node makes the cuts"));
        self.answer(|request| request == CutRequest::Wait, &refusal);
        if self.host.has_engine() {
            return Err(Trouble::new("the engine still runs on this node", "end its processes"));
        }
        if self.is_survivor_behind(head) {
            self.await_or_go_on(head).await?;
        }
        let position = self.memory.position;
        let has_lost_cuts = head.summary.number <= position.number || self.generation != position.generation;
        if has_lost_cuts && position.landed.is_some() {
            // A recovery has lost cuts, so the directory may have the only copies of their files.
            self.memory.forget_files();
            self.memory.store(self.host.disk()).map_err(on_memory)?;
            self.begin_anew();
        }
        if has_lost_cuts || position.writer.is_some() {
            self.sweep(has_lost_cuts).await?;
            self.memory.move_to(self.host.disk(), Position::default()).map_err(on_memory)?;
        }
        self.follow(&self.tree.patterns.clone())?;
        self.look()?;
        self.postpone_verify();
        self.remove_due(false)?;
        let order = self.stage_in_order(head, self.differing_entries(&|_, _| true)).await?;
        self.evict_strangers(true)?;
        self.place_all(&order)?;
        self.evict_strangers(false)?;
        self.schedule_removals();
        self.remove_due(false)?;
        self.tree.ended.clear();
        self.store_position(None)?;
        self.answer(
            |request| matches!(request, CutRequest::Confirm | CutRequest::Discard),
            &Ok(Some(head.summary)),
        );
        self.memory.shrink(&self.listing.entries);
        Ok(())
    }

    /// Keeps a directory that has the last cut whole. It is left alone if an engine may have gone on in it.
    pub(super) async fn mend(&mut self, has_lease: bool) -> Result<(), Trouble> {
        let Some(head) = self.tree.head else { return Ok(()) };
        self.follow(&self.tree.patterns.clone())?;
        self.look()?;
        if !has_lease {
            if self.memory.position.writer.is_some() && self.is_asked(CutRequest::Wait) {
                Box::pin(self.find_unreported(true, false)).await?;
            }
            Box::pin(self.judge_touched()).await?;
        }
        let is_commit = |path: &String| {
            let is_unknown = |stat: &Stat| stat.kind == Kind::File && self.memory.known(path, stat).is_none();
            self.rules.class(path) != Class::Data && self.listing.entries.get(path).is_some_and(is_unknown)
        };
        let is_replica = self.memory.position.writer.is_none();
        let has_gone_on = !is_replica || (self.section.is_some() && self.differing.iter().any(is_commit));
        // No engine starts in a directory that has lost its markers.
        if !is_replica && has_lease && self.is_bare() && !self.host.has_engine() {
            return self.land_anew();
        }
        if !has_gone_on || (!has_lease && self.is_asked(CutRequest::Discard)) {
            // No engine starts with a file that a reader has rewritten.
            let replaces =
                |keeper: &Self, path: &str| !has_gone_on && (has_lease || !keeper.rules.is_rewritten(path));
            self.bring_back(head, &replaces).await?;
            if !has_lease {
                self.answer_discards_without_lease(head).await?;
            }
        }
        if is_replica {
            self.store_position(None)?;
            self.schedule_removals();
            self.remove_due(false)?;
        }
        self.verify(!has_gone_on).await
    }

    /// Lets the last cut land like that of another node, also if the node is killed meanwhile.
    pub(super) fn land_anew(&mut self) -> Result<(), Trouble> {
        self.memory.move_to(self.host.disk(), Position::default()).map_err(on_memory)?;
        Err(Trouble::Outdated)
    }

    /// Lands the entries of the tree that the directory lacks, and those that differ and that `replaces` selects.
    pub(super) async fn bring_back(
        &mut self,
        head: Head,
        replaces: &dyn Fn(&Self, &str) -> bool,
    ) -> Result<(), Trouble> {
        let wanted = self.differing_entries(&|path, entry| {
            let is_given_up = entry.pieces().iter().any(|one| self.given_up.contains(&one.path(path)));
            let is_free = || !self.listing.entries.contains_key(path) && self.listing.hides(path).is_none();
            !is_given_up && (replaces(self, path) || is_free())
        });
        if !wanted.is_empty() {
            tracing::info!(
                target: log_target::CUTS,
                shard = %self.shard.id(),
                paths = wanted.len(),
                "files of the last cut land again"
            );
            self.stage_all(head, &wanted, true).await?;
            self.place_all(&Order::default())?;
        }
        Ok(())
    }

    /// Answers after the directory has got the files of the last cut. Those of a kept cut need a writer.
    async fn answer_discards_without_lease(&mut self, head: Head) -> Result<(), Trouble> {
        if self.is_asked(CutRequest::Discard) {
            let is_kept = |one: &SegmentInfo| !one.path.starts_with(&Keeping::Former.prefix());
            let answer = match self.keeping_segments().await?.iter().any(is_kept) {
                true => {
                    Err("only the node that makes the cuts brings a kept cut back; `ringway status` shows it"
                        .to_owned())
                }
                false => Ok(Some(head.summary)),
            };
            self.answer(|request| request == CutRequest::Discard, &answer);
        }
        Ok(())
    }

    fn differing_entries(&self, is_wanted: &dyn Fn(&str, &Entry) -> bool) -> BTreeMap<String, Entry> {
        let entries = self.differing.iter().filter_map(|path| self.tree.entries.get_key_value(path));
        entries
            .filter(|(path, entry)| is_wanted(path, entry))
            .map(|(path, entry)| (path.clone(), entry.clone()))
            .collect()
    }

    /// Gives the staged entries their names.
    pub(super) fn place_all(&mut self, order: &Order) -> Result<(), Trouble> {
        self.note_returning();
        let staged = mem::take(&mut self.staged);
        let rules = Rc::clone(&self.rules);
        let is_folder =
            |path: &&String| staged[*path].entry.content == Content::Folder && rules.unit(path).is_none();
        let (new_folders, others): (Vec<_>, Vec<_>) = staged.keys().partition(is_folder);
        let mut others = Vec::from_iter(others.into_iter().map(|path| rules.order(path)));
        others.sort_unstable();
        others.sort_by_key(|(class, _, path)| {
            order.late.contains(path) || (broken::is(Broken::CutMarkersFirst) && *class == Class::Data)
        });
        have_folder(self.host.disk(), At::Directory("")).map_err(on(""))?;
        self.begin_names()?;
        self.remember_linked(&staged).map_err(on_memory)?;
        let mut names = Names::in_known_folders();
        // A plan has the path of each file.
        let moved = self.place_folders(&new_folders, &staged, order.is_usual(), &mut names)?;
        others.retain(|(.., path)| !folders(path).any(|above| moved.contains(above)));
        if !order.is_usual() {
            self.settle(&mut names)?;
            let placed = others.iter().map(|(.., path)| (path.clone(), staged[path].known())).collect();
            self.store_plan(&order.first_out, placed).map_err(on_memory)?;
            for path in &order.first_out {
                self.evict(path).map_err(on(path))?;
                names.note(Path::new(path));
                self.settle(&mut names)?;
            }
        }
        self.in_pass(|keeper| keeper.place_each(&others, &staged, &mut names))?;
        self.settle(&mut names)?;
        self.has_unflushed_names = false;
        self.tend_spares();
        if !order.is_usual() {
            self.remove_plan()?;
        }
        self.look()?;
        staged.into_keys().for_each(|path| self.compare(path));
        self.remove_staged()
    }

    /// Makes durable what an interrupted step has named or removed. That no longer differs, so no other step would.
    /// The caller clears `has_unflushed_names` after its own last flush.
    pub(super) fn begin_names(&mut self) -> Result<(), Trouble> {
        let was_interrupted = self.has_unflushed_names;
        self.has_unflushed_names = true;
        if !was_interrupted || broken::is(Broken::CutUnflushed) {
            return Ok(());
        }
        // A folder that the node's user cannot read cannot be flushed either.
        let is_readable =
            |path: &&String| self.listing.is_folder(path) && !self.listing.skipped.contains_key(*path);
        let below = self.listing.entries.keys().filter(is_readable).cloned();
        let folders = Vec::from_iter(below.chain([String::new()]));
        self.host.disk().sync_all(&folders).map_err(on_path)
    }

    /// Places entries in this order. Each log and each marker waits until all earlier names are durable.
    fn place_each(
        &mut self,
        paths: &[Rank],
        staged: &BTreeMap<String, Staged>,
        names: &mut Names,
    ) -> Result<(), Trouble> {
        let rules = Rc::clone(&self.rules);
        let mut whole = BTreeSet::new();
        for (class, _, path) in paths {
            if rules.unit(path).is_some_and(|unit| whole.contains(unit)) {
                continue;
            }
            let one = &staged[path];
            if *class != Class::Data {
                self.settle(names)?;
            }
            if rules.unit(path) == Some(path) && !self.listing.is_folder(path) {
                whole.insert(path.as_str());
                self.place_whole(path, staged, names).map_err(on(path))?;
            } else {
                self.place(path, one, names).map_err(on(path))?;
            }
            if one.entry.content == Content::Folder {
                names.note_folder(Path::new(path));
            }
        }
        Ok(())
    }

    /// Makes a folder, extends a log, or gives a staged file its name.
    pub(super) fn place(&mut self, path: &str, staged: &Staged, names: &mut Names) -> io::Result<()> {
        let from = staged_path(path);
        let to = At::Directory(path);
        let found = present(self.host.disk().stat(to))?;
        let is_unchanged =
            found.as_ref().zip(staged.old.as_ref()).is_some_and(|(is, was)| is.is_same_file(was));
        let is_expected = staged.is_expendable && (is_unchanged || self.rules.is_rewritten(path));
        let is_folder = staged.entry.content == Content::Folder;
        let is_extended = is_expected && !is_folder && !staged.is_other && self.has_spares(path);
        // A marker from before its pattern was one of `appended` may be the store's own file.
        let is_own = |found: &Stat| self.memory.known(path, found).is_none_or(|known| !known.is_linked);
        let extended = found.clone().filter(|found| is_extended && found.kind == Kind::File && is_own(found));
        match found {
            _ if staged.appends && !is_expected => {
                return Err(io::Error::other("another process changes the log"));
            }
            Some(found) if found.is_folder() != is_folder => self.evict(path)?,
            Some(_) if !is_folder && !is_expected => self.set_aside(path, true)?,
            Some(_) | None => {}
        }
        let disk = self.host.disk();
        if is_folder {
            have_folder(disk, to)?;
            disk.set_attributes(to, staged.entry.mode | 0o700, staged.entry.modified)?;
            names.note(Path::new(path));
        } else if staged.appends {
            let (file, stat) = disk.open(At::Private(&from))?;
            copy(disk, &file, 0..stat.bytes, to)?;
            seal(disk, to, &staged.entry)?;
        } else {
            if let Some(named) = extended {
                self.stage_spare(path, &named, &staged.entry)?;
            }
            if staged.stat.is_none() {
                self.remember(path, At::Private(&from), staged)?;
            }
            return name_staged(self.host.disk(), names, path);
        }
        self.remember(path, to, staged)
    }

    /// Lets a marker folder appear by one rename.
    fn place_whole(
        &mut self,
        unit: &str,
        staged: &BTreeMap<String, Staged>,
        names: &mut Names,
    ) -> io::Result<()> {
        for path in below(staged, unit).map(String::as_str).chain([unit]) {
            let one = &staged[path];
            let from = staged_path(path);
            if one.entry.content == Content::Folder {
                seal(self.host.disk(), At::Private(&from), &one.entry)?;
            }
            self.remember(path, At::Private(&from), one)?;
        }
        self.evict(unit)?;
        name_staged(self.host.disk(), names, unit)
    }

    /// Notes the content of the files that were linked together, with one write before the first of them has its name.
    fn remember_linked(&mut self, staged: &BTreeMap<String, Staged>) -> io::Result<()> {
        let mut has_any = false;
        for (path, one) in staged {
            let Some(stat) = &one.stat else { continue };
            self.memory.note(path, stat, Some(one.known()));
            has_any = true;
        }
        if has_any { self.memory.store(self.host.disk()) } else { Ok(()) }
    }

    /// Notes that the file at a place has the content of a staged entry.
    fn remember(&mut self, path: &str, at: At<'_>, staged: &Staged) -> io::Result<()> {
        self.memory.note(path, &self.host.disk().stat(at)?, Some(staged.known()));
        if self.rules.class(path) == Class::Data || self.rules.unit(path).is_some_and(|unit| unit != path) {
            return self.memory.store(self.host.disk());
        }
        // A marker without its note would count as an engine's after a power cut, and go before its successor comes.
        self.memory.flush(self.host.disk())
    }

    /// Gives folders their times again, and makes their names durable.
    pub(super) fn settle(&mut self, names: &mut Names) -> Result<(), Trouble> {
        if broken::is(Broken::CutUnflushed) {
            return Ok(());
        }
        let disk = self.host.disk();
        for folder in names.folders().map(text) {
            if let Some(entry) =
                self.tree.entries.get(folder).filter(|entry| entry.content == Content::Folder)
            {
                present(give_attributes(disk, At::Directory(folder), entry)).map_err(on(folder))?;
            }
        }
        names.flush(&mut KeeperDisk(disk)).map_err(|failed| on(text(&failed.path))(failed.error))
    }
}
