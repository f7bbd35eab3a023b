//! Takes paths out of a directory that the last cut does not have. Only what a committed cut has had is removed.
//! Everything else goes to the quarantine.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::rc::Rc;

use super::files::{STAGING, make_private, present, remove_private};
use super::host::{At, Disk, Host};
use super::keeper::Keeper;
use super::rules::{Class, Rank};
use super::stage::Staged;
use super::trouble::{Trouble, on};
use crate::base::ids::Nanos;
use crate::base::log_target;
use crate::base::problems::{Problem, ProblemKind};
use crate::node::root::layout::beside;
use crate::store::blocking::landing::Names;
use crate::store::blocking::paths::{below, folders, join, parent};
use crate::store::segment::PRIVATE_FOLDER;

/// Time for which deleted data outlasts its markers. A reader that has read one of them still opens the data.
const DATA_GRACE: Nanos = Nanos::from_secs(5);
const QUARANTINE: &str = "quarantine";
/// Beginning of the name of a folder in the quarantine. The number of the cut follows.
const SET_ASIDE: &str = "cut-";
/// Most damaged files that the problem names.
const NAMED_MAX: usize = 10;

impl<H: Host> Keeper<H> {
    /// Returns the paths that only the directory has, in the order of landing. A marker folder counts as one path.
    fn surplus(&self, is_known: bool) -> Vec<Rank> {
        let is_surplus = |path: &&String| {
            let is_whole = |unit: &str| unit == *path || self.tree.entries.contains_key(unit);
            !self.tree.entries.contains_key(*path)
                && (!is_known || !self.leaving.contains_key(*path))
                && self
                    .listing
                    .entries
                    .get(*path)
                    .is_some_and(|stat| self.memory.known(path, stat).is_some() == is_known)
                && self.rules.unit(path).is_none_or(is_whole)
        };
        let mut paths =
            Vec::from_iter(self.differing.iter().filter(is_surplus).map(|path| self.rules.order(path)));
        paths.sort_unstable();
        paths
    }

    /// Sets aside what no cut has had, the last marker first.
    pub(super) fn evict_strangers(&mut self, are_markers: bool) -> Result<(), Trouble> {
        // Another marker may name an appended one until the cut has landed.
        let is_marker = |(class, _, path): &Rank| {
            *class == Class::Log || (*class != Class::Data && !self.rules.is_appended(path))
        };
        let mut paths = self.surplus(false);
        paths.retain(|(.., path)| !self.staged.contains_key(path));
        if are_markers {
            let is_rival = |path: &&String| {
                self.staged.get(*path).is_some_and(Staged::has_rival) && self.rules.unit(path).is_none()
            };
            let mut rivals =
                Vec::from_iter(self.differing.iter().filter(is_rival).map(|path| self.rules.order(path)));
            rivals.sort_unstable();
            // The first marker of each pattern is replaced in its place. Later ones would be a second history then.
            paths.extend(rivals.windows(2).filter(|two| two[0].0 == two[1].0).map(|two| two[1].clone()));
            paths.retain(is_marker);
            if paths.iter().any(|(class, ..)| *class == Class::Log) {
                // The new markers ignore a log before theirs. The old ones need it: a crash may have lost its note.
                let logs = self.tree.entries.keys().map(|path| self.rules.order(path));
                let first = logs.filter(|(class, ..)| *class == Class::Log).min();
                paths.retain(|one| one.0 != Class::Log || first.as_ref().is_none_or(|first| one > first));
            }
            // A former writer's logs go before its markers, which they follow.
            paths.sort_unstable_by(|one, other| {
                (one.0 == Class::Log, one).cmp(&(other.0 == Class::Log, other))
            });
        }
        self.evict_all(paths.into_iter().rev().collect())
    }

    /// Gives each path of an earlier cut a time for its removal. A reader may have just listed it. But a marker stays
    /// only beside a later one, because it would otherwise show a state that has ended.
    pub(super) fn schedule_removals(&mut self) {
        let now = self.host.now();
        let soon = now.plus(self.engine.config().transfer.delete_grace);
        let mut has_successor = BTreeMap::new();
        self.leaving.retain(|path, _| !self.tree.entries.contains_key(path));
        for (class, _, path) in self.surplus(true) {
            let folder_of = |path| parent(self.rules.unit(path).unwrap_or(path));
            let is_later = |other: &String| {
                self.listing.marked[other] == class
                    && self.tree.entries.contains_key(other)
                    && parent(self.rules.unit(other).unwrap_or(other)) == folder_of(&path)
            };
            let mut stays = || {
                let beside = || below(&self.listing.marked, folder_of(&path)).any(is_later);
                *has_successor.entry((class, folder_of(&path).to_owned())).or_insert_with(beside)
            };
            let due = match class {
                Class::Marker(_) if self.rules.is_loose(&path) || !stays() => now,
                Class::Marker(_) => soon,
                Class::Data | Class::Log => soon.plus(DATA_GRACE),
            };
            self.leaving.insert(path, due);
        }
    }

    /// Removes the paths whose time has come, or all of them. Markers go first, and a folder after its entries.
    pub(super) fn remove_due(&mut self, takes_all: bool) -> Result<(), Trouble> {
        let now = self.host.now();
        let rules = Rc::clone(&self.rules);
        let due = self.leaving.extract_if(.., |_, at| takes_all || *at <= now).map(|(path, _)| path);
        let due = due.filter(|path| !self.tree.entries.contains_key(path));
        // An engine may have a new file under such a path by now.
        let is_known = |path: &String| {
            self.listing.entries.get(path).is_some_and(|stat| self.memory.known(path, stat).is_some())
        };
        let (data, mut all): (Vec<_>, Vec<_>) = due
            .filter(is_known)
            .map(|path| rules.order(&path))
            .partition(|(class, ..)| *class == Class::Data);
        all.sort_unstable_by(|one, other| (one.0 == Class::Log, one).cmp(&(other.0 == Class::Log, other)));
        all.extend(data.into_iter().rev());
        self.evict_all(all)
    }

    fn evict_all(&mut self, paths: Vec<Rank>) -> Result<(), Trouble> {
        let Some((mut last, ..)) = paths.first().cloned() else { return Ok(()) };
        self.begin_names()?;
        let mut names = Names::in_known_folders();
        for (class, _, path) in paths {
            // The removal of a marker or a log is durable before the next path goes.
            if last != Class::Data {
                self.settle(&mut names)?;
            }
            last = class;
            if !self.listing.is_folder(&path) || self.rules.unit(&path) == Some(&path) {
                self.evict(&path).map_err(on(&path))?;
            } else if let Err(error) = self.host.disk().remove(At::Directory(&path)) {
                tracing::debug!(target: log_target::CUTS, %error, path, "a folder stays for its files");
                continue;
            }
            names.note(Path::new(&path));
        }
        self.settle(&mut names)?;
        self.has_unflushed_names = false;
        self.look().map(drop)
    }

    /// Takes a path out of the directory in one step.
    pub(super) fn evict(&mut self, path: &str) -> io::Result<()> {
        let Some(stat) = present(self.host.disk().stat(At::Directory(path)))? else { return Ok(()) };
        if !self.is_expendable(path)? {
            return self.set_aside(path, false);
        }
        let disk = self.host.disk();
        let gone = join(STAGING, "gone");
        if !stat.is_folder() {
            return disk.remove(At::Directory(path));
        }
        make_private(disk, STAGING)?;
        remove_private(disk, &gone)?;
        disk.rename(At::Directory(path), At::Private(&gone))?;
        disk.sync(At::Directory(parent(path)))?;
        remove_private(disk, &gone)
    }

    /// Returns whether committed cuts have had all files at and below a path.
    fn is_expendable(&mut self, path: &str) -> io::Result<bool> {
        let stat = self.host.disk().stat(At::Directory(path))?;
        if !stat.is_folder() {
            return Ok(self.memory.known(path, &stat).is_some());
        }
        for name in self.host.disk().list(At::Directory(path))? {
            let Ok(name) = String::from_utf8(name) else { return Ok(false) };
            if !self.is_expendable(&join(path, &name))? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Moves a path to the quarantine. A file that is about to be replaced keeps its name until then.
    pub(super) fn set_aside(&mut self, path: &str, keeps_name: bool) -> io::Result<()> {
        let disk = self.host.disk();
        let number = self.tree.head.map_or(0, |head| head.summary.number);
        let mut to = format!("{QUARANTINE}/{SET_ASIDE}{number}/{path}");
        for attempt in 2_u64.. {
            match disk.stat(At::Private(&to)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => break,
                taken => present(taken)?,
            };
            to = format!("{QUARANTINE}/{SET_ASIDE}{number}.{attempt}/{path}");
        }
        make_private(disk, parent(&to))?;
        [""].into_iter().chain(folders(parent(&to))).try_for_each(|folder| disk.sync(At::Private(folder)))?;
        let mut link =
            || disk.open(At::Directory(path)).and_then(|(file, _)| disk.link(&file, At::Private(&to)));
        if !keeps_name || link().is_err() {
            disk.rename(At::Directory(path), At::Private(&to))?;
        }
        tracing::warn!(
            target: log_target::CUTS,
            shard = %self.shard.id(),
            path,
            to,
            "no cut has this file, so it goes to the quarantine"
        );
        disk.sync(At::Private(parent(&to)))
    }

    pub(super) fn report_quarantine(&mut self) {
        let Ok(names) = present(self.host.disk().list(At::Private(QUARANTINE))) else { return };
        let has_any = names.iter().flatten().any(|name| name.starts_with(SET_ASIDE.as_bytes()));
        self.damaged.retain(|_| has_any);
        self.set_aside.set(has_any.then(|| {
            let folder = beside(self.shard.directory()).join(PRIVATE_FOLDER).join(QUARANTINE);
            let mut message = format!("files that no cut has were moved to {}/{SET_ASIDE}*", folder.display());
            let mut remedy = "take from them what you need, and remove these folders";
            if !self.damaged.is_empty() {
                let named = self.damaged.iter().take(NAMED_MAX).map(|path| format!("{path:?}"));
                let more = (self.damaged.len() > NAMED_MAX).then(|| "others".to_owned());
                message += ", among them the damaged bytes of ";
                message += &Vec::from_iter(named.chain(more)).join(", ");
                remedy = "if a program wrote these bytes and kept the size and the time, copy them back with a new \
                          time; otherwise check the disk; take what else you need, and remove these folders";
            }
            Problem::new(ProblemKind::FilesSetAside, message, remedy).in_shard(self.shard.id())
        }));
    }
}
