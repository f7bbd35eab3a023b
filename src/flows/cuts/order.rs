//! Finds the folders in which a cut does not go on from what a replica has, and the order that avoids a mixed state.
//!
//! The usual order is data, logs, markers, and much later the deletions. It needs a gapless series of logs, and markers
//! that follow the present ones. Where either is missing, the markers of the former state go first.

use std::collections::{BTreeMap, BTreeSet};

use super::host::{Host, Kind};
use super::keeper::Keeper;
use super::rules::Class;
use super::trouble::Trouble;
use crate::base::broken::{self, Broken};
use crate::flows::cut_format::format::{Entry, Head};
use crate::store::blocking::paths::{below, folders, parent};

/// Departures of a landing from the usual order.
#[derive(Default, Debug)]
pub(super) struct Order {
    /// Markers and logs that go before anything lands, in this order.
    pub(super) first_out: Vec<String>,
    /// Logs that land after the markers.
    pub(super) late: BTreeSet<String>,
}

impl Order {
    pub(super) fn is_usual(&self) -> bool {
        self.first_out.is_empty() && self.late.is_empty()
    }
}

impl<H: Host> Keeper<H> {
    /// Stages the entries of the last cut and what their landing needs besides, and returns its order.
    pub(super) async fn stage_in_order(
        &mut self,
        head: Head,
        mut wanted: BTreeMap<String, Entry>,
    ) -> Result<Order, Trouble> {
        self.stage_all(head, &wanted, true).await?;
        self.look()?;
        let mut order = Order::default();
        let mut broken = self.broken_series();
        for folder in self.log_folders() {
            let had = self.listed_in(&folder, Class::Log);
            let has = self.cut_in(&folder, Class::Log);
            let Some((last, first)) = had.last().zip(has.first()) else { continue };
            let is_other =
                |keeper: &Self, path: &String| keeper.staged.get(path).is_some_and(|one| one.is_other);
            if had.iter().any(|path| is_other(self, path)) || broken.contains(&folder) {
                broken.insert(folder);
            } else if self.tree.entries.contains_key(last) {
            } else if self.rules.order(last) > self.rules.order(first) {
                broken.insert(folder);
            } else if !self.stage_ends(head, last, &mut wanted).await? {
                // An engine that has one log has put all earlier records into its data.
                match has.len() {
                    1 => order.late.insert(first.clone()),
                    _ => broken.insert(folder),
                };
            }
        }
        for folder in broken.iter().filter(|_| !broken::is(Broken::CutSpliced)) {
            order.first_out.extend(self.former_state(folder));
        }
        if !order.is_usual() {
            let again = order.first_out.iter().filter_map(|path| self.tree.entries.get_key_value(path));
            wanted.extend(again.map(|(path, entry)| (path.clone(), entry.clone())));
            // A landing that a crash has interrupted goes on by renames alone.
            self.stage_all(head, &wanted, false).await?;
            self.look()?;
        }
        Ok(order)
    }

    /// Returns the folders in which a numbered marker gets other content, or in which the numbers go back.
    fn broken_series(&self) -> BTreeSet<String> {
        let others =
            self.staged.iter().filter(|(path, one)| one.is_other && self.rules.series(path).is_some());
        let mut broken = BTreeSet::from_iter(others.map(|(path, _)| parent(path).to_owned()));
        let mut last_gone = BTreeMap::new();
        for path in self.differing.iter().filter(|path| self.is_surplus_file(path)) {
            if let Some(series) = self.rules.series(path) {
                let last = last_gone.entry(series).or_insert(None);
                *last = last.take().max(Some(self.rules.order(path)));
            }
        }
        for (series, gone) in last_gone {
            let is_of = |path: &&String| self.rules.series(path) == Some(series);
            let is_later = |path: &String| Some(self.rules.order(path)) > gone;
            if !self.staged.keys().filter(is_of).any(is_later) {
                let mut remaining = below(&self.tree.entries, series.1).filter(is_of).peekable();
                broken.extend(
                    (remaining.peek().is_some() && !remaining.any(is_later)).then(|| series.1.to_owned()),
                );
            }
        }
        broken
    }

    /// Returns the folders in which a log comes or goes.
    fn log_folders(&self) -> BTreeSet<String> {
        let new = self.staged.iter().filter(|(_, one)| !one.appends).map(|(path, _)| path);
        let gone = self
            .differing
            .iter()
            .filter(|path| self.is_surplus_file(path) && !self.leaving.contains_key(*path));
        let logs = new.chain(gone).filter(|path| self.rules.class(path) == Class::Log);
        logs.map(|path| parent(path).to_owned()).collect()
    }

    /// Stages the deleted logs from the directory's last one on. Returns false if the cuts do not have all of them.
    async fn stage_ends(
        &mut self,
        head: Head,
        last: &str,
        wanted: &mut BTreeMap<String, Entry>,
    ) -> Result<bool, Trouble> {
        let is_needed = |path: &str| {
            parent(path) == parent(last)
                && self.rules.class(path) == Class::Log
                && self.rules.order(path) >= self.rules.order(last)
        };
        let ends = self.tree.ended.iter().filter(|(path, _)| is_needed(path));
        let ends: Option<BTreeMap<_, _>> =
            ends.map(|(path, entry)| Some((path.clone(), entry.clone()?))).collect();
        let Some(mut ends) = ends.filter(|ends| ends.contains_key(last)) else {
            return Ok(broken::is(Broken::CutLogGap));
        };
        ends.retain(|path, entry| !self.has_file(path, entry));
        let mut all = wanted.clone();
        all.extend(ends.clone());
        self.stage_all(head, &all, true).await?;
        let is_whole = ends.keys().all(|path| self.staged.get(path).is_some_and(|one| !one.is_other));
        match is_whole {
            true => *wanted = all,
            false => self.stage_all(head, wanted, true).await?,
        }
        Ok(is_whole)
    }

    /// Returns the markers and logs that have to leave a folder before another state comes, the last one first.
    fn former_state(&self, folder: &str) -> Vec<String> {
        let is_part = |path: &&String| parent(path) == folder && self.is_ordered_file(path);
        let mut paths = Vec::from_iter(below(&self.listing.marked, folder).filter(is_part));
        paths.sort_by_cached_key(|path| self.rules.order(path));
        let has_logs = paths.iter().any(|path| self.rules.class(path) == Class::Log);
        let mut replaced = BTreeSet::new();
        // The first marker of each series is replaced in its place, so that a reader always finds one.
        paths.retain(|path| match self.staged.get(*path) {
            Some(one) => {
                one.is_other && self.rules.series(path).is_some_and(|series| !replaced.insert(series))
            }
            None => !self.tree.entries.contains_key(*path),
        });
        // Every order of logs and markers would show a state that no engine had. Without this marker, readers fail.
        let last_in = |folder: &str| {
            let is_marker =
                |path: &&String| self.listing.marked[*path] != Class::Log && self.is_ordered_file(path);
            let markers =
                below(&self.listing.marked, folder).filter(|path| parent(path) == folder).filter(is_marker);
            markers.max_by_key(|path| self.rules.order(path))
        };
        let above = Vec::from_iter([""].into_iter().chain(folders(folder)).chain([folder]));
        paths.extend(above.into_iter().rev().filter(|_| has_logs).find_map(last_in));
        paths.into_iter().rev().cloned().collect()
    }

    /// Returns whether a listed marker or log is a file that belongs to one state with its neighbours.
    fn is_ordered_file(&self, path: &str) -> bool {
        self.listing.entries[path].kind == Kind::File
            && self.rules.unit(path).is_none()
            && !self.rules.is_loose(path)
    }

    fn is_surplus_file(&self, path: &str) -> bool {
        self.listing.marked.contains_key(path) && !self.tree.entries.contains_key(path)
    }

    /// Returns the files of a class that the directory has in a folder, in the order of landing.
    pub(super) fn listed_in(&self, folder: &str, class: Class) -> Vec<String> {
        self.sorted(below(&self.listing.marked, folder), folder, class)
    }

    /// Returns such files of the last cut.
    fn cut_in(&self, folder: &str, class: Class) -> Vec<String> {
        let listed = below(&self.listing.marked, folder).filter(|path| !self.staged.contains_key(*path));
        let is_file =
            |path: &&String| self.tree.entries.get(*path).is_some_and(|entry| entry.lineage().is_some());
        self.sorted(listed.chain(below(&self.staged, folder)).filter(is_file), folder, class)
    }

    fn sorted<'a>(&self, paths: impl Iterator<Item = &'a String>, folder: &str, class: Class) -> Vec<String> {
        let paths = paths.filter(|path| parent(path) == folder && self.rules.class(path) == class);
        let mut paths = Vec::from_iter(paths.cloned());
        paths.sort_by_cached_key(|path| self.rules.order(path));
        paths
    }
}
