//! Gives the staged folders their names. A new folder with many entries and only data takes these along.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use super::files::{may_move_folder, staged_path};
use super::host::{At, Disk, Host};
use super::keeper::Keeper;
use super::naming::name_staged;
use super::rules::Class;
use super::stage::{Staged, give_attributes};
use super::trouble::{Trouble, on};
use crate::flows::cut_format::format::Content;
use crate::store::blocking::landing::Names;
use crate::store::blocking::paths::{below, entries_below, folders, parent};

impl<H: Host> Keeper<H> {
    /// Places folders, each after its parent. Returns those that have taken their entries along, which needs
    /// `may_move`.
    pub(super) fn place_folders<'a>(
        &mut self,
        paths: &[&'a String],
        staged: &BTreeMap<String, Staged>,
        may_move: bool,
        names: &mut Names,
    ) -> Result<BTreeSet<&'a str>, Trouble> {
        let mut moved = BTreeSet::new();
        for path in paths.iter().copied().map(String::as_str) {
            // A folder that has come with the one above it needs its flushes too.
            names.note(Path::new(path));
            names.note_folder(Path::new(path));
            if folders(path).any(|above| moved.contains(above)) {
                continue;
            }
            let has_moved = match may_move {
                true => self.move_folder(path, staged, names).map_err(on(path))?,
                false => false,
            };
            if has_moved {
                moved.insert(path);
            } else {
                self.place(path, &staged[path], names).map_err(on(path))?;
            }
        }
        // Without a journal, a power cut may leave a folder with both names, and e2fsck may then keep the former one.
        for left in BTreeSet::from_iter(moved.iter().map(|path| parent(&staged_path(path)).to_owned())) {
            self.host.disk().sync(At::Private(&left)).map_err(on(&left))?;
        }
        Ok(moved)
    }

    /// Lets a new folder of data appear by one rename. Returns false if its entries have to be placed one by one.
    fn move_folder(
        &mut self,
        folder: &str,
        staged: &BTreeMap<String, Staged>,
        names: &mut Names,
    ) -> io::Result<bool> {
        let disk = self.host.disk();
        let from = staged_path(folder);
        let is_new_data = staged[folder].old.is_none()
            && below(staged, folder).take(disk.many()).count() == disk.many()
            && below(staged, folder).all(|path| self.rules.class(path) == Class::Data);
        if !is_new_data || !may_move_folder(disk, &from, folder) {
            return Ok(false);
        }
        let all = entries_below(staged, folder).chain(staged.get_key_value(folder));
        for (path, one) in all.filter(|(_, one)| one.stat.is_none()) {
            let at = staged_path(path);
            if one.entry.content == Content::Folder {
                give_attributes(disk, At::Private(&at), &one.entry)?;
            }
            self.memory.note(path, &disk.stat(At::Private(&at))?, Some(one.known()));
        }
        self.memory.store(disk)?;
        // The single steps report an error that lasts, with its path.
        let renamed = name_staged(disk, names, folder);
        Ok(renamed.is_ok())
    }
}
