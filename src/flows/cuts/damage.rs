//! Finds files with other bytes than their cut, although their size and time are the same.
//!
//! Nothing has shown a write to such a file (`writes`), so its bytes go into no cut. A writer's file with a new inode
//! may be a user's work, and stays. Any other one is repaired, and its bytes go to the quarantine.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use super::host::{At, Disk, Host, Kind, Stat};
use super::keeper::Keeper;
use super::memory::Known;
use super::order::Order;
use super::rules::Class;
use super::trouble::Trouble;
use crate::base::ids::Nanos;
use crate::base::log_target;
use crate::base::problems::{Action, advice};
use crate::flows::cut_format::format::{Entry, Head};

/// Interval at which the copies are compared with their pieces.
const VERIFY_INTERVAL: Nanos = Nanos::from_secs(24 * 3600);

impl<H: Host> Keeper<H> {
    /// Returns whether only the inode or the node's notes tell a file from that of the last cut. An engine may
    /// replace a marker twice in one tick of the clock, so a marker counts only after a move.
    pub(super) fn is_doubtful(&self, path: &str) -> bool {
        let Some((stat, entry)) = self.listing.entries.get(path).zip(self.tree.entries.get(path)) else {
            return false;
        };
        (stat.kind == Kind::File && !entry.pieces().is_empty())
            && (stat.bytes, stat.modified) == (entry.bytes(), entry.modified)
            && !self.listing.written.contains(path)
            && (self.may_be_moved || self.rules.class(path) == Class::Data)
            && !self.rules.is_rewritten(path)
            && !self.tree.is_broken
            && self.memory.known(path, stat).is_none()
            && !self.memory.is_overwritten(path, stat)
    }

    /// Compares the doubtful files with the last cut, as after a move to another disk.
    pub(super) async fn judge_doubtful(&mut self) -> Result<(), Trouble> {
        if self.tree.head.is_none() {
            return Ok(());
        }
        let is_known =
            |(path, entry): (&String, &Entry)| !entry.pieces().is_empty() && self.has_file(path, entry);
        let has_dispute = !self.listing.disputed.is_empty();
        self.may_be_moved = self.may_be_moved && (has_dispute || !self.tree.entries.iter().any(is_known));
        let mut paths = Vec::from_iter(self.differing.iter().filter(|path| self.is_doubtful(path)).cloned());
        // The first file that is found to be sound ends the doubt about the markers, so they come first.
        paths.sort_by_cached_key(|path| self.rules.class(path) == Class::Data);
        for path in paths {
            if self.listing.disputed.contains(&path) {
                return Err(self.dispute(&path));
            }
            let stat = self.listing.entries[&path].clone();
            let entry = self.tree.entries[&path].clone();
            let is_equal = self.is_part_of(&path, &entry).await.map_err(|trouble| {
                let remedy = advice!(
                    "start the nodes that are down; {} accepts the file as it is",
                    Action::ConfirmDeletions
                );
                Trouble::at(&path, format!("it cannot be compared with the last cut: {trouble}"), remedy)
            })?;
            if is_equal {
                let piece = self.host.disk().stat(At::Directory(&entry.pieces()[0].path(&path)));
                let is_linked = piece.is_ok_and(|piece| piece.inode == stat.inode);
                self.memory.note(&path, &stat, entry.lineage().map(|lineage| Known { lineage, is_linked }));
                self.compare(path);
            } else {
                return Err(self.dispute(&path));
            }
        }
        self.may_be_moved = false;
        Ok(())
    }

    /// Spares an empty directory the search after a large landing, which verifies each of its files.
    pub(super) fn postpone_verify(&mut self) {
        let is_empty = self.listing.entries.is_empty() && self.staged.is_empty();
        if is_empty && self.tree.entries.len() >= self.host.disk().many() {
            self.verify_at = self.host.now().plus(VERIFY_INTERVAL);
        }
    }

    /// Replaces rotten files. A scrub repairs the piece, and the engine's name keeps the old inode. A replica also
    /// reads its copies, and parts the names that an earlier version has given one inode.
    pub(super) async fn verify(&mut self, is_replica: bool) -> Result<(), Trouble> {
        let Some(head) = self.tree.head.filter(|_| self.host.now() >= self.verify_at) else { return Ok(()) };
        self.verify_at = self.host.now().plus(VERIFY_INTERVAL);
        let mut suspects = Vec::new();
        let mut inodes = BTreeSet::new();
        self.host.disk().keep_folders(true);
        let is_settled =
            |path: &String| !self.differing.contains(path) && !self.listing.touched.contains_key(path);
        for (path, entry) in self.tree.entries.iter().filter(|(path, _)| is_settled(path)) {
            let (Some(stat), Some(piece)) = (self.listing.entries.get(path), entry.pieces().first()) else {
                continue;
            };
            let is_shared = is_replica && !inodes.insert(stat.inode);
            let is_suspect = match self.memory.known(path, stat).is_some_and(|known| known.is_linked) {
                true => self
                    .host
                    .disk()
                    .stat(At::Directory(&piece.path(path)))
                    .is_ok_and(|it| it.inode != stat.inode),
                false => is_replica && !self.rules.is_rewritten(path),
            };
            suspects.extend((is_suspect || is_shared).then(|| (path.clone(), entry.clone(), stat.clone())));
        }
        self.host.disk().keep_folders(false);
        for (path, entry, stat) in suspects {
            // A piece that cannot be read is repaired, and that begins the next search.
            let is_damaged = matches!(self.is_part_of(&path, &entry).await, Ok(false));
            let is_linked = self.memory.known(&path, &stat).is_some_and(|known| known.is_linked);
            if is_damaged || (is_replica && is_linked) {
                let next = mem::take(&mut self.verify_at);
                self.repair(head, path, entry, stat, is_damaged).await?;
                self.verify_at = next;
            }
        }
        Ok(())
    }

    /// Gives a file the content of its entry, unless it changes meanwhile. A sound file is replaced by a copy.
    async fn repair(
        &mut self,
        head: Head,
        path: String,
        entry: Entry,
        stat: Stat,
        is_damaged: bool,
    ) -> Result<(), Trouble> {
        self.unlinked = (!is_damaged).then(|| path.clone());
        let staged = self.stage_all(head, &BTreeMap::from([(path.clone(), entry)]), false).await;
        self.unlinked = None;
        staged?;
        self.look()?;
        if self.listing.written.contains(&path) || self.listing.entries.get(&path) != Some(&stat) {
            return self.remove_staged();
        } else if is_damaged {
            tracing::warn!(
                target: log_target::CUTS,
                shard = %self.shard.id(),
                path,
                "a damaged file gets the content of the last cut"
            );
            self.staged.values_mut().for_each(|one| one.is_expendable = false);
            self.damaged.insert(path);
        }
        self.place_all(&Order::default())
    }
}
