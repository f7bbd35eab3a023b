//! Follows the entries of a directory. A look reads only the paths that the host has reported.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::mem;

use super::files::{is_absent, present};
use super::host::{At, Changes, Disk, Kind, Source, Stat};
use super::rules::{Class, Rules};
use super::trouble::{Trouble, on};
use crate::state::manifest::SafePath;
use crate::store::blocking::paths::{below, join, parent, with_folders};
use crate::store::segment::is_inside_link;

/// Reason for an entry whose content is unknown.
pub(super) const UNREADABLE: &str = "the node's user cannot read it";
/// Reason for an entry without content.
const SPECIAL: &str = "it is neither a file, a folder nor a link";
/// Most deleted logs that are noted.
const GONE_LOGS_MAX: usize = 1024;

/// Change of a path between two looks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Seen {
    /// An appended file has grown.
    Grown,
    /// The path is new, or has other metadata.
    Changed,
    /// A file was written to, whatever its metadata says.
    Written,
    Gone,
}

/// Entries of a directory that its patterns select.
#[derive(Default)]
pub struct Listing {
    pub(super) entries: BTreeMap<String, Stat>,
    /// Entries that no cut can have, with the reason.
    pub(super) skipped: BTreeMap<String, &'static str>,
    /// Number of files that are markers.
    pub(super) markers: usize,
    /// Markers and logs.
    pub(super) marked: BTreeMap<String, Class>,
    /// Files that were seen to be written to or renamed. The keeper takes out those that a cut has.
    pub(super) written: BTreeSet<String>,
    /// Time up to which notifications have told of every write. `None` if no caller needs the next field.
    pub(super) watched_until: Option<i128>,
    /// Files that may have been written to, although no look has seen that, with the time of the inode's change.
    pub(super) touched: BTreeMap<String, i128>,
    /// Files with the size and the time of their cut, and with other bytes that no notification explains.
    pub(super) disputed: BTreeSet<String>,
    /// Files that a writer has closed, while this node may have an engine.
    pub(super) closed: BTreeSet<String>,
    /// Appended files with a reported write. The keeper finds out whether that was an append.
    pub(super) reported: BTreeSet<String>,
    /// Logs that have gone, also unseen ones. `None` after a look without notifications, which misses those.
    pub(super) gone_logs: Option<Vec<String>>,
    /// Whether an earlier look has seen this very directory, so that a new inode shows a rename.
    pub(super) has_looked: bool,
    /// Whether the last look has come to its end.
    pub(super) is_whole: bool,
    /// Paths that the next look visits in any case.
    pub(super) doubted: BTreeSet<String>,
    seen: BTreeMap<String, Seen>,
}

impl Listing {
    /// Brings the listing of a watched directory up to date.
    ///
    /// # Errors
    /// The directory itself cannot be read.
    pub fn refresh(&mut self, source: &mut impl Source, rules: &Rules) -> Result<(), String> {
        let looked = self.look(source, rules);
        self.written.clear();
        looked.map(drop).map_err(|trouble| trouble.to_string())
    }

    /// Returns the files, folders and links.
    #[must_use]
    pub fn entries(&self) -> &BTreeMap<String, Stat> {
        &self.entries
    }

    /// Returns the other entries, each with its path, a printable form of that, and the reason.
    pub fn skipped(&self) -> impl Iterator<Item = (&str, String, &'static str)> {
        self.skipped.iter().map(|(path, why)| (path.as_str(), shown(path), *why))
    }

    /// Returns the skipped entries that have content, each with the reason. A socket has none.
    pub fn lacking(&self) -> impl Iterator<Item = (&String, &&'static str)> {
        self.skipped.iter().filter(|(_, why)| **why != SPECIAL)
    }

    /// Returns whether an entry could not be read. That may end without a notification.
    #[must_use]
    pub fn has_unreadable(&self) -> bool {
        self.skipped.values().any(|why| *why == UNREADABLE)
    }

    /// Returns the changes since the last look. It finds each change that was complete before the call.
    pub(super) fn look(
        &mut self,
        host: &mut impl Source,
        rules: &Rules,
    ) -> Result<BTreeMap<String, Seen>, Trouble> {
        let mut changes = host.take_changes(rules.filter());
        changes.paths.append(&mut self.doubted);
        if self.watched_until.is_some() {
            self.closed.append(&mut changes.closed);
        }
        for path in &changes.written {
            self.disputed.remove(path);
            let is_file = self.entries.get(path).is_some_and(|stat| stat.kind == Kind::File);
            if is_file && rules.is_appended(path) {
                self.reported.insert(path.clone());
            } else if is_file {
                self.see(path, Seen::Written);
                self.written.insert(path.clone());
            }
        }
        host.disk().keep_folders(true);
        let visited = self.visit_all(host, rules, &changes);
        host.disk().keep_folders(false);
        visited?;
        (self.is_whole, self.has_looked) = (true, true);
        Ok(mem::take(&mut self.seen))
    }

    /// Visits the changed paths, and reads the folders whose entries are unknown.
    fn visit_all(&mut self, host: &mut impl Source, rules: &Rules, changes: &Changes) -> Result<(), Trouble> {
        let mut unread = Vec::new();
        if !mem::take(&mut self.is_whole) || changes.is_unknown {
            unread.push(String::new());
            self.gone_logs = None;
        } else {
            for path in &changes.paths {
                let above = parent(path);
                let was_read = self.is_folder(path) && !self.skipped.contains_key(path);
                if above.is_empty() || self.is_folder(above) {
                    // The report of an append may come after the look that has seen its bytes.
                    let is_unsure = changes.written.contains(path) && rules.is_appended(path);
                    self.visit(host, rules, path, is_unsure)?;
                    if self.is_folder(path) && (!was_read || changes.written.contains(path)) {
                        unread.push(path.clone());
                    }
                }
            }
        }
        while let Some(folder) = unread.pop() {
            // An open folder may have been replaced before its parent was watched. No notification would tell of that.
            host.disk().keep_folders(true);
            let paths = self.read(host, rules, &folder)?;
            unread.extend(paths.into_iter().filter(|path| self.is_folder(path)));
        }
        Ok(())
    }

    pub(super) fn is_folder(&self, path: &str) -> bool {
        self.entries.get(path).is_some_and(Stat::is_folder)
    }

    /// Returns the skipped entry that a path is, or is below.
    pub(super) fn hides<'a>(&self, path: &'a str) -> Option<&'a str> {
        with_folders(path).find(|part| self.skipped.contains_key(*part))
    }

    /// Visits the entries of a folder, and returns their paths.
    fn read(
        &mut self,
        host: &mut impl Source,
        rules: &Rules,
        folder: &str,
    ) -> Result<BTreeSet<String>, Trouble> {
        host.watch(folder);
        let names = match present(host.disk().list(At::Directory(folder))) {
            Err(error) if is_skipped(&error, rules) && !folder.is_empty() => {
                self.skipped.insert(folder.to_owned(), UNREADABLE);
                Vec::new()
            }
            names => names.map_err(on(folder))?.unwrap_or_default(),
        };
        let mut paths = BTreeSet::new();
        for name in names {
            let path = join(folder, &String::from_utf8_lossy(&name));
            if str::from_utf8(&name).is_ok() {
                self.visit(host, rules, &path, true)?;
            } else if !rules.filter().excludes(&path) {
                self.skipped.insert(path.clone(), "its name is not UTF-8");
            }
            paths.insert(path);
        }
        let before = below(&self.entries, folder).chain(below(&self.skipped, folder));
        for path in
            Vec::from_iter(before.filter(|path| parent(path) == folder && !paths.contains(*path)).cloned())
        {
            self.set(rules, &path, None);
        }
        Ok(paths)
    }

    /// Reads an entry. `is_unsure` says that no notification tells whether its bytes were overwritten.
    fn visit(
        &mut self,
        host: &mut impl Source,
        rules: &Rules,
        path: &str,
        is_unsure: bool,
    ) -> Result<(), Trouble> {
        if rules.filter().excludes(path) {
            return Ok(());
        }
        let is_inside = |target| str::from_utf8(target).is_ok_and(|target| is_inside_link(path, target));
        // A watcher names the links that no pattern includes, and knows the folders of a `Log`.
        let is_selected = |stat: &Stat| match rules.is_plain() {
            true => matches!(stat.kind, Kind::Link(_)) || rules.filter().selects(path),
            false => rules.selects(path),
        };
        let found = host.disk().stat_with_change(At::Directory(path)).map(|(stat, changed)| {
            // A write alone gives both times one value.
            let is_touched = |changed: &i128| {
                *changed != stat.modified && self.watched_until.is_some_and(|until| *changed >= until)
            };
            if let Some(changed) = changed.filter(is_touched).filter(|_| is_unsure && stat.kind == Kind::File)
            {
                self.touched.insert(path.to_owned(), changed);
            }
            stat
        });
        let judged = match &found {
            Err(error) if is_absent(error) => Ok(None),
            Err(error) if error.kind() == ErrorKind::InvalidFilename => Err("its path is too long"),
            Err(error) if is_skipped(error, rules) => Err(UNREADABLE),
            Err(_) => return found.map(drop).map_err(on(path)),
            Ok(stat) if !stat.is_folder() && !is_selected(stat) => Ok(None),
            Ok(_) if SafePath::parse(path).is_err() => Err("a manifest does not take its name"),
            Ok(Stat { kind: Kind::Special, .. }) => Err(SPECIAL),
            Ok(Stat { kind: Kind::Link(to), .. }) if !is_inside(to) => {
                Err("the link may lead out of the directory")
            }
            Ok(stat) => Ok(Some(stat.clone())),
        };
        self.set(rules, path, judged.clone().unwrap_or_default());
        self.skipped.extend(judged.err().map(|why| (path.to_owned(), why)));
        Ok(())
    }

    fn set(&mut self, rules: &Rules, path: &str, now: Option<Stat>) {
        if self.is_folder(path) && !now.as_ref().is_some_and(Stat::is_folder) {
            let inside =
                Vec::from_iter(below(&self.entries, path).chain(below(&self.skipped, path)).cloned());
            inside.iter().rev().for_each(|path| self.set(rules, path, None));
        }
        self.skipped.remove(path);
        let before = self.entries.get(path);
        let class = rules.class(path);
        if now.is_none() {
            self.written.remove(path);
            self.closed.remove(path);
            self.gone_logs.take_if(|gone| gone.len() >= GONE_LOGS_MAX);
            self.gone_logs
                .iter_mut()
                .filter(|_| class == Class::Log)
                .for_each(|gone| gone.push(path.to_owned()));
        }
        let seen = match (before, &now) {
            (before, now) if before == now.as_ref() => return,
            // The time of a folder also changes with its excluded files.
            (Some(was), Some(is)) if is.is_folder() && (&was.kind, was.mode) == (&is.kind, is.mode) => return,
            (Some(was), Some(is))
                if was.inode == is.inode && was.bytes <= is.bytes && rules.is_appended(path) =>
            {
                Seen::Grown
            }
            (Some(was), Some(is)) if was.is_folder() != is.is_folder() => Seen::Gone,
            (_, Some(_)) => Seen::Changed,
            (_, None) => Seen::Gone,
        };
        let is_new = |is: &Stat| is.kind == Kind::File && before.is_none_or(|was| !was.is_same_file(is));
        if self.has_looked && now.as_ref().is_some_and(is_new) {
            self.written.insert(path.to_owned());
        }
        if matches!(class, Class::Marker(_)) {
            let count = |stat: Option<&Stat>| usize::from(stat.is_some_and(|stat| !stat.is_folder()));
            self.markers = self.markers + count(now.as_ref()) - count(before);
        }
        match now.as_ref().filter(|stat| class != Class::Data && !stat.is_folder()) {
            Some(_) => self.marked.insert(path.to_owned(), class),
            None => self.marked.remove(path),
        };
        self.disputed.remove(path);
        self.see(path, seen);
        match now {
            Some(now) => self.entries.insert(path.to_owned(), now),
            None => self.entries.remove(path),
        };
    }

    fn see(&mut self, path: &str, seen: Seen) {
        let noted = self.seen.entry(path.to_owned()).or_insert(seen);
        *noted = seen.max(*noted);
    }
}

/// Returns whether an error leaves one entry out. Other errors end the look, because a marker may name the entry.
fn is_skipped(error: &io::Error, rules: &Rules) -> bool {
    error.kind() == ErrorKind::PermissionDenied || rules.is_plain()
}

/// Returns a path without control characters.
pub(super) fn shown(path: &str) -> String {
    if path.contains(char::is_control) { path.escape_debug().to_string() } else { path.to_owned() }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::PathBuf;

    use super::*;
    use crate::flows::cut_format::format::Patterns;
    use crate::flows::cuts::local::LocalDisk;
    use crate::flows::directory::path_filter::PathFilter;

    /// Directory `data` in `top`. Its engine puts `top/next` in the place of `a/b`, just before `a` gets its watch.
    struct Replacing {
        top: PathBuf,
        disk: LocalDisk,
        changes: Changes,
    }

    impl Source for Replacing {
        type Disk = LocalDisk;

        fn disk(&mut self) -> &mut LocalDisk {
            &mut self.disk
        }

        fn watch(&mut self, folder: &str) {
            if folder == "a" && self.top.join("next").exists() {
                for (from, to) in [("data/a/b", "former"), ("next", "data/a/b")] {
                    fs::rename(self.top.join(from), self.top.join(to)).expect("renamed");
                }
            }
        }

        fn take_changes(&mut self, _: &PathFilter) -> Changes {
            mem::take(&mut self.changes)
        }
    }

    /// A look opened a folder for a reported path, and read it later. The engine replaced it in between, without a
    /// notification. The new names were looked up in the former folder, and stayed missing from the listing.
    #[test]
    fn a_look_finds_the_files_of_a_folder_that_is_replaced_after_the_look_has_opened_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let top = dir.path();
        let rules = Rules::new(Patterns::default()).expect("no pattern");
        fs::create_dir_all(top.join("data/a/b")).expect("made");
        let disk = LocalDisk::new(&top.join("data"), (None, None));
        let mut source = Replacing { top: top.to_owned(), disk, changes: Changes::default() };
        let mut listing = Listing::default();
        listing.look(&mut source, &rules).expect("looked");
        fs::create_dir(top.join("next")).expect("made");
        for path in ["data/a/b/old", "next/new"] {
            fs::write(top.join(path), "content").expect("written");
        }
        source.changes.paths.extend(["a", "a/b/old"].map(str::to_owned));
        source.changes.written.insert("a".to_owned());
        let seen = listing.look(&mut source, &rules).expect("looked");
        assert_eq!(seen.get("a/b/old"), Some(&Seen::Gone), "the look has been in both folders");
        assert_eq!(Vec::from_iter(listing.entries.keys().map(String::as_str)), ["a", "a/b", "a/b/new"]);
    }
}
