//! Gives the files of a cut their names: data first, then the markers in their order, then the logs. Each of these
//! steps is durable before the next one, so the directory opens at every moment, also after a power cut.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::{io, mem};

use super::control::CutRequest;
use super::files::{
    STAGING, clear_private, copy, empty_private, have_folder, make_private, present, remove_private,
};
use super::format::{Content, Entry, Head};
use super::host::{At, Disk, Host, Kind, Stat};
use super::keeper::Keeper;
use super::memory::{Known, Position};
use super::paths::{below, parent};
use super::rules::Class;
use super::trouble::{Trouble, on};
use crate::broken::{self, Broken};
use crate::ids::Nanos;

/// Size up to which a marker is a copy of its piece and no link, because an engine may rewrite it in place.
pub(super) const COPIED_BYTES_MAX: u64 = 1 << 20;
/// Interval at which the copies are compared with their pieces.
const VERIFY_INTERVAL: Nanos = Nanos::from_secs(24 * 3600);

/// Entry that waits in the staging folder, under its own path.
pub(super) struct Staged {
    entry: Entry,
    is_linked: bool,
    /// Entry that the directory has at the path, and whether nothing is lost if that is replaced.
    old: Option<Stat>,
    is_expendable: bool,
    /// Whether the staged bytes go to the end of that file.
    appends: bool,
}

impl Staged {
    /// Returns whether the path has a file that no cut has had.
    pub(super) fn has_rival(&self) -> bool {
        !self.is_expendable && self.old.as_ref().is_some_and(|old| !old.is_folder())
    }
}

fn staged_path(path: &str) -> String {
    format!("{STAGING}/new/{path}")
}

impl<H: Host> Keeper<H> {
    /// Makes the directory equal to the tree.
    pub(super) async fn land(&mut self, head: Head) -> Result<(), Trouble> {
        self.answer(|request| request == CutRequest::Wait, &Err("another node makes the cuts".to_owned()));
        if self.host.has_engine() {
            return Err(Trouble::new("the engine still runs on this node", "end its processes"));
        }
        let position = self.memory.position;
        let has_lost_cuts = head.summary.number <= position.number || self.generation != position.generation;
        if has_lost_cuts && position.landed.is_some() {
            // A recovery has lost cuts, so the directory may have the only copies of their files.
            self.memory.forget_files();
            self.memory.store(self.host.disk()).map_err(on(".ringway/cuts"))?;
            self.begin_anew();
        }
        if has_lost_cuts || position.writer.is_some() {
            self.sweep(has_lost_cuts).await?;
            self.memory.move_to(self.host.disk(), Position::default()).map_err(on(".ringway/cuts"))?;
        }
        self.follow(&self.tree.patterns.clone())?;
        self.look()?;
        self.remove_due(false)?;
        let wanted =
            self.differing.iter().filter(|path| self.tree.entries.contains_key(*path)).cloned().collect();
        self.stage_all(head, wanted).await?;
        self.look()?;
        self.evict_strangers(true)?;
        self.place_all().await?;
        self.evict_strangers(false)?;
        self.schedule_removals();
        self.store_position(None)?;
        self.answer(|request| request != CutRequest::Wait, &Ok(Some(head.summary)));
        self.remove_due(false)?;
        self.memory.shrink(&self.listing.entries);
        Ok(())
    }

    /// Keeps a directory that has the last cut whole. It is left alone if an engine may have gone on in it.
    pub(super) async fn mend(&mut self, has_lease: bool) -> Result<(), Trouble> {
        let Some(head) = self.tree.head else { return Ok(()) };
        self.follow(&self.tree.patterns.clone())?;
        self.look()?;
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
            self.bring_back(head, !has_gone_on).await?;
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
        self.memory.move_to(self.host.disk(), Position::default()).map_err(on(".ringway/cuts"))?;
        Err(Trouble::Outdated)
    }

    /// Lands the entries of the tree that the directory lacks, and with `replaces` also those that differ.
    pub(super) async fn bring_back(&mut self, head: Head, replaces: bool) -> Result<(), Trouble> {
        let is_wanted = |path: &&String| {
            let is_given_up =
                |entry: &Entry| entry.pieces().iter().any(|one| self.given_up.contains(&one.path(path)));
            let is_free = || !self.listing.entries.contains_key(*path) && self.listing.hides(path).is_none();
            self.tree.entries.get(*path).is_some_and(|entry| !is_given_up(entry)) && (replaces || is_free())
        };
        let wanted: Vec<String> = self.differing.iter().filter(is_wanted).cloned().collect();
        if !wanted.is_empty() {
            tracing::info!(shard = %self.shard.id(), paths = wanted.len(), "files of the last cut land again");
            self.stage_all(head, wanted).await?;
            self.place_all().await?;
        }
        self.answer(|request| request == CutRequest::Discard, &Ok(Some(head.summary)));
        Ok(())
    }

    /// Replaces rotten files. A scrub repairs the piece, and the engine's name keeps the old inode.
    pub(super) async fn verify(&mut self, reads_copies: bool) -> Result<(), Trouble> {
        let Some(head) = self.tree.head.filter(|_| self.host.now() >= self.verify_at) else { return Ok(()) };
        self.verify_at = self.host.now().plus(VERIFY_INTERVAL);
        let mut suspects = Vec::new();
        for (path, entry) in self.tree.entries.iter().filter(|(path, _)| !self.differing.contains(*path)) {
            let (Some(stat), Some(piece)) = (self.listing.entries.get(path), entry.pieces().first()) else {
                continue;
            };
            let is_suspect = match self.memory.known(path, stat).is_some_and(|known| known.is_linked) {
                true => self
                    .host
                    .disk()
                    .stat(At::Directory(&piece.path(path)))
                    .is_ok_and(|it| it.inode != stat.inode),
                false => reads_copies,
            };
            suspects.extend(is_suspect.then(|| (path.clone(), entry.clone(), stat.clone())));
        }
        for (path, entry, stat) in suspects {
            // A piece that cannot be read is repaired, and that begins the next search.
            if matches!(self.is_part_of(&path, &entry).await, Ok(false)) {
                let next = mem::take(&mut self.verify_at);
                self.stage_all(head, vec![path.clone()]).await?;
                self.look()?;
                if !self.differing.contains(&path) && self.listing.entries.get(&path) == Some(&stat) {
                    tracing::warn!(shard = %self.shard.id(), path, "a damaged file gets the content of the last cut");
                    self.staged.values_mut().for_each(|one| one.is_expendable = false);
                    self.place_all().await?;
                }
                self.verify_at = next;
            }
        }
        Ok(())
    }

    /// Removes what an interrupted landing has left. A writer lands no further cut that would do so.
    pub(super) fn remove_staged(&mut self) -> Result<(), Trouble> {
        self.staged.clear();
        clear_private(self.host.disk(), STAGING, &mut self.has_staged).map_err(on(STAGING))
    }

    /// Prepares entries beside the directory. Markers come first, because the writer gives their pieces up first.
    async fn stage_all(&mut self, head: Head, mut paths: Vec<String>) -> Result<(), Trouble> {
        let mut all = mem::take(&mut self.staged);
        self.has_staged = true;
        if all.is_empty() {
            empty_private(self.host.disk(), STAGING).map_err(on(STAGING))?;
        }
        let wanted = |path: &String| paths.binary_search(path).ok().map(|_| &self.tree.entries[path]);
        let is_stale = |path: &String, one: &mut Staged| {
            wanted(path) != Some(&one.entry) || self.listing.entries.get(path) != one.old.as_ref()
        };
        for (path, one) in all.extract_if(.., is_stale) {
            let is_folder = |entry: &Entry| entry.content == Content::Folder;
            if !is_folder(&one.entry) || !self.tree.entries.get(&path).is_some_and(is_folder) {
                remove_private(self.host.disk(), &staged_path(&path)).map_err(on(&path))?;
            }
        }
        paths.retain(|path| !all.contains_key(path));
        paths.sort_by_cached_key(|path| self.rules.class(path) == Class::Data);
        let mut folder = String::new();
        for path in paths {
            let to = staged_path(&path);
            if parent(&to) != folder {
                parent(&to).clone_into(&mut folder);
                make_private(self.host.disk(), &folder).map_err(on(&path))?;
            }
            match self.stage(head, &path, At::Private(&to)).await {
                Err(Trouble::Outdated) => {
                    // A first copy takes longer than the writer keeps a cut, so the next attempt goes on from here.
                    remove_private(self.host.disk(), &to).map_err(on(&path))?;
                    self.staged = all;
                    self.report(Some(&Trouble::new(
                        "it is too far behind",
                        "give this node a faster disk or network",
                    )));
                    return Err(Trouble::Outdated);
                }
                staged => all.extend(staged?.map(|staged| (path, staged))),
            }
        }
        self.staged = all;
        Ok(())
    }

    async fn stage(&mut self, head: Head, path: &str, to: At<'_>) -> Result<Option<Staged>, Trouble> {
        let (entry, class) = (self.tree.entries[path].clone(), self.rules.class(path));
        let listed = self.listing.entries.get(path).cloned();
        let old = listed.clone().filter(|stat| !stat.is_folder());
        let known = old.as_ref().and_then(|stat| self.memory.known(path, stat));
        // A marker is never extended in place: its states between two cuts name files that no cut has.
        let appends = class == Class::Log
            && known.is_some_and(|known| Some(known.lineage) == entry.lineage() && !known.is_linked)
            && old.as_ref().is_some_and(|stat| stat.bytes < entry.bytes() && stat.mode & 0o200 != 0);
        let (mut skipped, mut is_linked) =
            (old.as_ref().filter(|_| appends).map_or(0, |stat| stat.bytes), false);
        for piece in entry.pieces() {
            let from = skipped.min(piece.bytes);
            skipped -= from;
            if from == piece.bytes {
                continue;
            }
            let Some(stored) = self.await_segment(head, &piece.path(path)).await? else {
                return present(self.host.disk().remove(to)).map(|_| None).map_err(on(path));
            };
            is_linked = piece.merges.is_none()
                && entry.pieces().len() == 1
                && (class == Class::Data || piece.bytes > COPIED_BYTES_MAX)
                && stored.stat.modified == entry.modified
                && self.host.disk().link(&stored.file, to).is_ok();
            if !is_linked {
                self.read_stored(&stored, from..piece.bytes, &mut |disk, bytes| disk.append(to, bytes))
                    .await?;
            }
        }
        let disk = self.host.disk();
        let finished = match &entry.content {
            Content::Folder => have_folder(disk, to),
            Content::Link(target) => disk.symlink(target, to),
            Content::File { .. } if appends => Ok(()),
            Content::File { .. } if is_linked => disk.set_attributes(to, entry.mode | 0o400, entry.modified),
            Content::File { .. } => disk.append(to, &[]).and_then(|()| seal(disk, to, &entry)),
        };
        finished.map_err(on(path))?;
        let is_expendable = known.is_some() || (old.is_some() && self.is_part_of(path, &entry).await?);
        Ok(Some(Staged { entry, is_linked, old: listed, is_expendable, appends }))
    }

    async fn place_all(&mut self) -> Result<(), Trouble> {
        let staged = mem::take(&mut self.staged);
        let rules = Rc::clone(&self.rules);
        let mut order: Vec<_> = staged.keys().map(|path| rules.order(path)).collect();
        for (class, bytes, path) in &mut order {
            if staged[path].entry.content == Content::Folder && rules.unit(path).is_none() {
                (*class, *bytes) = (Class::Data, 0);
            }
        }
        order.sort_unstable();
        if broken::is(Broken::CutMarkersFirst) {
            order.sort_by_key(|(class, _, path)| {
                *class == Class::Data && staged[path].entry.lineage().is_some()
            });
        }
        have_folder(self.host.disk(), At::Directory("")).map_err(on(""))?;
        let (mut touched, mut whole) = (BTreeSet::new(), BTreeSet::new());
        let mut present_class = Class::Data;
        for (class, _, path) in &order {
            if rules.unit(path).is_some_and(|unit| whole.contains(unit)) {
                continue;
            }
            let one = &staged[path];
            if *class != Class::Data {
                self.settle(mem::take(&mut touched))?;
            }
            if mem::replace(&mut present_class, *class) != Class::Log && *class == Class::Log {
                self.schedule_removals();
            }
            if *class == Class::Log && one.entry.bytes() > 0 && self.host.now() < self.logs_wait_until {
                self.sleep(self.logs_wait_until.since(self.host.now())).await;
            }
            if rules.unit(path) == Some(path) && !self.listing.is_folder(path) && whole.insert(path.as_str())
            {
                self.place_whole(path, &staged).map_err(on(path))?;
            } else {
                self.place(path, one).map_err(on(path))?;
            }
            touched.extend((!one.appends).then(|| parent(path).to_owned()));
            touched.extend((one.entry.content == Content::Folder).then(|| path.clone()));
        }
        self.settle(touched)?;
        self.look()?;
        staged.into_keys().for_each(|path| self.compare(path));
        self.remove_staged()
    }

    fn place(&mut self, path: &str, staged: &Staged) -> io::Result<()> {
        let (from, to) = (staged_path(path), At::Directory(path));
        let found = present(self.host.disk().stat(to))?;
        let is_expected = staged.is_expendable
            && found.as_ref().zip(staged.old.as_ref()).is_some_and(|(is, was)| is.is_same_file(was));
        let is_folder = staged.entry.content == Content::Folder;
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
        } else if staged.appends {
            let (file, stat) = disk.open(At::Private(&from))?;
            copy(disk, &file, 0..stat.bytes, to)?;
            seal(disk, to, &staged.entry)?;
        } else {
            self.remember(path, At::Private(&from), staged)?;
            return self.host.disk().rename(At::Private(&from), to);
        }
        self.remember(path, to, staged)
    }

    /// Lets a marker folder appear by one rename.
    fn place_whole(&mut self, unit: &str, staged: &BTreeMap<String, Staged>) -> io::Result<()> {
        for path in below(staged, unit).map(String::as_str).chain([unit]) {
            let (one, from) = (&staged[path], staged_path(path));
            if one.entry.content == Content::Folder {
                seal(self.host.disk(), At::Private(&from), &one.entry)?;
            }
            self.remember(path, At::Private(&from), one)?;
        }
        self.evict(unit)?;
        self.host.disk().rename(At::Private(&staged_path(unit)), At::Directory(unit))
    }

    /// Notes that the file at a place has the content of a staged entry.
    fn remember(&mut self, path: &str, at: At<'_>, staged: &Staged) -> io::Result<()> {
        let known =
            Known { lineage: staged.entry.lineage().unwrap_or_default(), is_linked: staged.is_linked };
        self.memory.note(path, &self.host.disk().stat(at)?, Some(known));
        if self.rules.class(path) == Class::Data || self.rules.unit(path).is_some_and(|unit| unit != path) {
            return self.memory.store(self.host.disk());
        }
        // A marker without its note would count as an engine's after a power cut, and go before its successor comes.
        self.memory.flush(self.host.disk())
    }

    /// Gives folders their times again, and makes their names durable.
    pub(super) fn settle(&mut self, folders: BTreeSet<String>) -> Result<(), Trouble> {
        for folder in folders.into_iter().filter(|_| !broken::is(Broken::CutUnflushed)) {
            let (disk, at) = (self.host.disk(), At::Directory(&folder));
            let settled =
                match self.tree.entries.get(&folder).filter(|entry| entry.content == Content::Folder) {
                    Some(entry) => seal(disk, at, entry),
                    None => disk.sync(at),
                };
            present(settled).map_err(on(&folder))?;
        }
        Ok(())
    }
}

/// Gives a file or a folder the attributes of its entry, and flushes it.
fn seal(disk: &mut impl Disk, at: At<'_>, entry: &Entry) -> io::Result<()> {
    let own = if entry.content == Content::Folder { 0o700 } else { 0o400 };
    disk.set_attributes(at, entry.mode | own, entry.modified)?;
    disk.sync(at)
}
