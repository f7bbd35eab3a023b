//! Finishes a landing that a crash has interrupted between two states, from the staged files and without a peer.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use rkyv::{Archive, Deserialize, Serialize};

use super::files::{present, staged_path};
use super::host::{At, Disk, Host};
use super::keeper::Keeper;
use super::memory::{Known, Memory, replace};
use super::naming::{KeeperDisk, name_staged};
use super::trouble::{Trouble, on, on_memory};
use crate::base::log_target;
use crate::base::wire::{decode_value, encode_value};
use crate::store::blocking::landing::Names;
use crate::store::blocking::paths::{folders, parent};

const PLAN: &str = "cuts/plan";

/// Changes of the names that lead from one state to the next.
#[derive(Default, Debug, Archive, Serialize, Deserialize)]
struct Plan {
    /// Files that go first, with their inodes.
    first_out: Vec<(String, u64)>,
    /// Paths that get their staged files then.
    placed: Vec<String>,
}

impl<H: Host> Keeper<H> {
    /// Makes the staged files and the order of their landing durable.
    pub(super) fn store_plan(
        &mut self,
        first_out: &[String],
        placed: Vec<(String, Known)>,
    ) -> io::Result<()> {
        let disk = self.host.disk();
        let mut above = BTreeSet::new();
        for (path, known) in &placed {
            let staged = staged_path(path);
            self.memory.note(path, &disk.stat(At::Private(&staged))?, Some(*known));
            above.extend(folders(&staged).map(str::to_owned));
        }
        self.memory.flush(disk)?;
        above.iter().try_for_each(|folder| disk.sync(At::Private(folder)))?;
        let inode = |path: &String| Some((path.clone(), self.listing.entries.get(path)?.inode));
        let placed = placed.into_iter().map(|(path, _)| path).collect();
        let plan = Plan { first_out: first_out.iter().filter_map(inode).collect(), placed };
        self.has_plan = true;
        replace(disk, PLAN, &encode_value(&plan), true)
    }

    /// Removes the plan for good. A later landing stages other files under its paths.
    pub(super) fn remove_plan(&mut self) -> Result<(), Trouble> {
        let disk = self.host.disk();
        let removed =
            present(disk.remove(At::Private(PLAN))).and_then(|_| disk.sync(At::Private(parent(PLAN))));
        present(removed).map_err(on(PLAN))?;
        self.has_plan = false;
        Ok(())
    }

    /// Carries out what is left of a plan.
    pub(super) fn finish_plan(&mut self, has_memory: bool) -> Result<(), Trouble> {
        if !self.has_plan {
            return Ok(());
        }
        let disk = self.host.disk();
        let Some((file, stat)) = present(disk.open(At::Private(PLAN))).map_err(on(PLAN))? else {
            return self.remove_plan();
        };
        let plan: Plan =
            decode_value(&disk.read(&file, 0..stat.bytes).map_err(on(PLAN))?).unwrap_or_default();
        if !has_memory {
            self.memory = Memory::load(disk).map_err(on_memory)?;
        }
        tracing::info!(
            target: log_target::CUTS, shard = %self.shard.id(), "an interrupted landing is finished"
        );
        for (path, inode) in &plan.first_out {
            let found = present(self.host.disk().stat(At::Directory(path))).map_err(on(path))?;
            if found.is_some_and(|found| found.inode == *inode) {
                self.evict(path).map_err(on(path))?;
            }
            present(self.host.disk().sync(At::Directory(parent(path)))).map_err(on(path))?;
        }
        plan.placed
            .iter()
            .try_for_each(|path| present(self.place_again(path)).map(drop).map_err(on(path)))?;
        self.staged.clear();
        self.remove_plan()
    }

    fn place_again(&mut self, path: &str) -> io::Result<()> {
        let from = staged_path(path);
        let to = At::Directory(path);
        let mut names = Names::in_known_folders();
        if let Some(staged) = present(self.host.disk().stat(At::Private(&from)))? {
            match present(self.host.disk().stat(to))? {
                Some(found) if found.is_folder() && staged.is_folder() => return Ok(()),
                Some(found) if found.is_folder() != staged.is_folder() => self.evict(path)?,
                Some(found) if self.memory.known(path, &found).is_none() => self.set_aside(path, true)?,
                Some(_) | None => {}
            }
            name_staged(self.host.disk(), &mut names, path)?;
        }
        // Without a staged file, the interrupted landing has given the name, and may not have flushed it.
        names.note(Path::new(path));
        names.flush(&mut KeeperDisk(self.host.disk())).map_err(|failed| failed.error)
    }
}
