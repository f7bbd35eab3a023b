//! Prepares the entries of a cut beside the directory, so that their landing waits for no fetch.

use std::collections::BTreeMap;
use std::{io, mem};

use super::capture::COPIED_BYTES_MAX;
use super::commit::BATCH_MAX;
use super::files::{
    STAGING, clear_private, empty_private, have_folder, make_private, present, remove_private, staged_path,
};
use super::host::{At, Disk, Host, Stat};
use super::keeper::Keeper;
use super::memory::Known;
use super::naming::KeeperDisk;
use super::rules::Class;
use super::trouble::{Trouble, on};
use crate::flows::cut_format::format::{Content, Entry, Head};
use crate::store::blocking::landing::flush_staged;
use crate::store::blocking::paths::{below, parent};

/// Entry that waits in the staging folder, under its own path.
pub(super) struct Staged {
    pub(super) entry: Entry,
    is_linked: bool,
    /// Metadata of data that was linked together with other files. Their notes are written together too.
    pub(super) stat: Option<Stat>,
    /// Entry that the directory has at the path, and whether nothing is lost if that is replaced.
    pub(super) old: Option<Stat>,
    pub(super) is_expendable: bool,
    /// Whether that is a log or a numbered marker whose bytes the entry does not begin with.
    pub(super) is_other: bool,
    /// Whether the staged bytes go to the end of that file.
    pub(super) appends: bool,
}

impl Staged {
    pub(super) fn known(&self) -> Known {
        Known { lineage: self.entry.lineage().unwrap_or_default(), is_linked: self.is_linked }
    }

    /// Returns whether the path has a file that no cut has had.
    pub(super) fn has_rival(&self) -> bool {
        !self.is_expendable && self.old.as_ref().is_some_and(|old| !old.is_folder())
    }
}

impl<H: Host> Keeper<H> {
    /// Removes what an interrupted landing has left. A writer lands no further cut that would do so.
    pub(super) fn remove_staged(&mut self) -> Result<(), Trouble> {
        self.staged.clear();
        clear_private(self.host.disk(), STAGING, &mut self.has_staged).map_err(on(STAGING))
    }

    /// Prepares entries beside the directory. Markers come first, because the writer gives their pieces up first.
    /// With `may_append`, only the new bytes of a log are staged. An entry with a lost piece may be left out.
    pub(super) async fn stage_all(
        &mut self,
        head: Head,
        wanted: &BTreeMap<String, Entry>,
        may_append: bool,
    ) -> Result<(), Trouble> {
        let mut all = mem::take(&mut self.staged);
        self.has_staged = true;
        if all.is_empty() {
            empty_private(self.host.disk(), STAGING).map_err(on(STAGING))?;
        }
        let is_stale = |path: &String, one: &mut Staged| {
            wanted.get(path) != Some(&one.entry)
                || self.listing.entries.get(path) != one.old.as_ref()
                || (one.appends && !may_append)
        };
        for (path, one) in all.extract_if(.., is_stale) {
            let is_folder = |entry: &Entry| entry.content == Content::Folder;
            // The staged entries below a folder need it, also if the folder itself no longer differs.
            let is_needed =
                || wanted.get(&path).is_some_and(is_folder) || below(wanted, &path).next().is_some();
            if !is_folder(&one.entry) || !is_needed() {
                remove_private(self.host.disk(), &staged_path(&path)).map_err(on(&path))?;
            }
        }
        let mut paths = Vec::from_iter(wanted.keys().filter(|path| !all.contains_key(*path)).cloned());
        paths.sort_by_cached_key(|path| self.rules.class(path) == Class::Data);
        let mut folder = String::new();
        for (index, path) in paths.iter().enumerate() {
            if index.is_multiple_of(BATCH_MAX) {
                all.extend(self.link_many(&paths[index..paths.len().min(index + BATCH_MAX)], wanted).await?);
            }
            if all.contains_key(path) {
                continue;
            }
            let to = staged_path(path);
            have_parent(self.host.disk(), &to, &mut folder).map_err(on(path))?;
            match self.stage(head, path, wanted[path].clone(), may_append).await {
                Err(Trouble::Outdated) => {
                    // A first copy takes longer than the writer keeps a cut, so the next attempt goes on from here.
                    remove_private(self.host.disk(), &to).map_err(on(path))?;
                    self.staged = all;
                    self.report(Some(&Trouble::new(
                        "it is too far behind",
                        "give this node a faster disk or network",
                    )));
                    return Err(Trouble::Outdated);
                }
                staged => all.extend(staged?.map(|staged| (path.clone(), staged))),
            }
        }
        self.staged = all;
        Ok(())
    }

    /// Links the data among these paths whose pieces are here, and that replaces no unknown file.
    async fn link_many(
        &mut self,
        paths: &[String],
        wanted: &BTreeMap<String, Entry>,
    ) -> Result<Vec<(String, Staged)>, Trouble> {
        let is_simple = |(path, entry): &(&String, &Entry)| {
            let is_known = |old: &Stat| !old.is_folder() && self.memory.known(path, old).is_some();
            self.rules.class(path) == Class::Data
                && self.may_link(path, entry)
                && self.listing.entries.get(*path).is_none_or(is_known)
        };
        let simple = paths.iter().map(|path| (path, &wanted[path])).filter(is_simple);
        let simple = Vec::from_iter(simple.map(|(path, entry)| (path, entry, entry.pieces()[0].path(path))));
        let located = self.locate_ahead(simple.iter().map(|(.., piece)| piece.clone()).collect()).await;
        self.in_pass(|keeper| {
            let mut linked = Vec::new();
            let mut folder = String::new();
            for (path, entry, piece) in simple {
                let Some(located) = located.get(&piece) else { continue };
                let to = staged_path(path);
                let old = keeper.listing.entries.get(path).cloned();
                have_parent(keeper.host.disk(), &to, &mut folder).map_err(on(path))?;
                let stat = keeper.link_located(located, entry, At::Private(&to)).map_err(on(path))?;
                if stat.is_some() {
                    let staged = Staged {
                        entry: entry.clone(),
                        is_linked: true,
                        stat,
                        is_expendable: old.is_some(),
                        old,
                        is_other: false,
                        appends: false,
                    };
                    linked.push((path.clone(), staged));
                }
            }
            Ok(linked)
        })
    }

    /// Returns whether a file may share the inode of its only piece.
    fn may_link(&self, path: &str, entry: &Entry) -> bool {
        let [piece] = entry.pieces() else { return false };
        piece.merges.is_none()
            && (piece.bytes > COPIED_BYTES_MAX || self.rules.class(path) == Class::Data)
            && !self.rules.is_rewritten(path)
            && self.unlinked.as_deref() != Some(path)
    }

    async fn stage(
        &mut self,
        head: Head,
        path: &str,
        entry: Entry,
        may_append: bool,
    ) -> Result<Option<Staged>, Trouble> {
        let to = staged_path(path);
        let class = self.rules.class(path);
        let to = At::Private(&to);
        let is_optional = !self.tree.entries.contains_key(path);
        let listed = self.listing.entries.get(path).cloned();
        let old = listed.clone().filter(|stat| !stat.is_folder());
        let known = old.as_ref().and_then(|stat| self.memory.known(path, stat));
        // A marker is never extended in place: its states between two cuts name files that no cut has.
        let appends = (may_append && class == Class::Log)
            && known.is_some_and(|known| Some(known.lineage) == entry.lineage() && !known.is_linked)
            && old.as_ref().is_some_and(|stat| stat.bytes < entry.bytes() && stat.mode & 0o200 != 0);
        let mut skipped = old.as_ref().filter(|_| appends).map_or(0, |stat| stat.bytes);
        let mut is_linked = false;
        for piece in entry.pieces() {
            let from = skipped.min(piece.bytes);
            skipped -= from;
            if from == piece.bytes {
                continue;
            }
            let Some(stored) = self.await_segment(head, &piece.path(path), is_optional).await? else {
                return present(self.host.disk().remove(to)).map(|_| None).map_err(on(path));
            };
            if self.may_link(path, &entry) {
                is_linked = stored.link(self.host.disk(), &entry, to);
            }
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
        let is_ordered = class == Class::Log || self.rules.series(path).is_some();
        let is_part = match known {
            _ if old.is_none() || self.rules.is_rewritten(path) => old.is_some(),
            Some(known) if !is_ordered || Some(known.lineage) == entry.lineage() => true,
            Some(_) | None => self.is_part_of(path, &entry).await?,
        };
        let is_expendable = known.is_some() || is_part;
        let is_other = is_ordered && old.is_some() && !is_part;
        Ok(Some(Staged { entry, is_linked, stat: None, old: listed, is_expendable, is_other, appends }))
    }
}

/// Creates the folder of a private path, unless that is the `last` one.
fn have_parent(disk: &mut impl Disk, path: &str, last: &mut String) -> io::Result<()> {
    if parent(path) == last.as_str() {
        return Ok(());
    }
    parent(path).clone_into(last);
    make_private(disk, last)
}

/// Gives a file or a folder the attributes of its entry, and flushes it.
pub(super) fn seal(disk: &mut impl Disk, at: At<'_>, entry: &Entry) -> io::Result<()> {
    give_attributes(disk, at, entry)?;
    flush_staged(&mut KeeperDisk(disk), &at)
}

pub(super) fn give_attributes(disk: &mut impl Disk, at: At<'_>, entry: &Entry) -> io::Result<()> {
    let own = if entry.content == Content::Folder { 0o700 } else { 0o400 };
    disk.set_attributes(at, entry.mode | own, entry.modified)
}
