//! Keeps the engine's logs open, so that a cut can have the end of a log that the engine has deleted meanwhile.
//!
//! A replica extends its logs before it replaces a marker. That is right only if they have no gap (`order`).

use std::collections::{BTreeMap, VecDeque};
use std::mem;

use super::capture::Captured;
use super::host::{At, Disk, Host, Kind};
use super::keeper::Keeper;
use super::loss::RECENT;
use super::rules::Class;
use super::tenure::Tenure;
use crate::base::ids::Nanos;
use crate::flows::cut_format::format::{Entry, Step};
use crate::store::blocking::paths::{join, parent};

/// Most logs that are open, and most deleted ones that a new chain of records repeats.
const LOGS_MAX: usize = 128;
/// Most bytes of deleted logs that one cut sends. A writer that is further behind would never catch up.
const ENDS_BYTES_MAX: u64 = 64 << 20;

/// Logs that the recent cuts have deleted, each with its last entry if that is known.
#[derive(Default)]
pub(super) struct EndedLogs(VecDeque<(Nanos, String, Option<Entry>)>);

impl EndedLogs {
    pub(super) fn note(&mut self, now: Nanos, logs: impl Iterator<Item = Step>) {
        self.0.extend(logs.map(|(path, entry)| (now, path, entry)));
        while self.0.len() > LOGS_MAX || self.0.front().is_some_and(|(at, ..)| now.since(*at) >= RECENT) {
            self.0.pop_front();
        }
    }

    pub(super) fn steps(&self) -> Vec<Step> {
        self.0.iter().map(|(_, path, entry)| (path.clone(), entry.clone())).collect()
    }
}

impl<H: Host> Keeper<H> {
    /// Opens the logs among these paths.
    pub(super) fn open_logs(&mut self, paths: Vec<String>) {
        for path in paths.into_iter().filter(|path| self.rules.class(path) == Class::Log) {
            let inode = self.listing.entries.get(&path).map(|stat| stat.inode);
            let is_open =
                self.logs.get(&path).is_some_and(|(_, open)| inode.is_none_or(|inode| inode == *open));
            if !is_open && self.logs.len() < LOGS_MAX {
                // A log that cannot be opened has no end in a cut.
                let opened = self.host.disk().open(At::Directory(&path)).ok();
                self.logs.extend(opened.map(|(file, stat)| (path, (file, stat.inode))));
            }
        }
    }

    /// Opens the new logs of the last look.
    pub(super) fn open_listed_logs(&mut self) {
        let is_log = |path: &&String| self.listing.marked.get(*path) == Some(&Class::Log);
        self.open_logs(self.differing.iter().filter(is_log).cloned().collect());
    }

    /// Opens the new logs beside the open ones without a look, while a cut is on its way.
    pub(super) fn open_next_logs(&mut self) {
        let mut folders = Vec::from_iter(self.logs.keys().map(|path| parent(path).to_owned()));
        folders.dedup();
        for folder in folders {
            let names = self.host.disk().list(At::Directory(&folder)).unwrap_or_default();
            let paths = names.into_iter().filter_map(|name| Some(join(&folder, str::from_utf8(&name).ok()?)));
            self.open_logs(paths.filter(|path| self.rules.selects(path)).collect());
        }
    }

    /// Forgets what the looks may have missed, if every open log is still there. An engine deletes the oldest first.
    pub(super) fn trust_logs(&mut self) {
        if self.logs.keys().all(|path| self.listing.entries.contains_key(path)) {
            self.listing.gone_logs = Some(Vec::new());
        }
    }

    /// Closes the deleted logs, and captures them unless a log may have come and gone unseen.
    pub(super) fn capture_ends(&mut self, tenure: &mut Tenure) -> BTreeMap<String, Captured> {
        let gone = self.listing.gone_logs.replace(Vec::new());
        let (open, deleted): (BTreeMap<_, _>, _) = mem::take(&mut self.logs)
            .into_iter()
            .partition(|(path, _)| self.listing.entries.contains_key(path));
        self.logs = open;
        let mut ends = BTreeMap::new();
        let mut bytes = 0;
        if !gone.is_some_and(|gone| gone.iter().all(|path| deleted.contains_key(path))) {
            return ends;
        }
        for (path, (file, _)) in deleted {
            let Some(stat) = self.host.disk().stat_file(&file).ok().filter(|stat| stat.kind == Kind::File)
            else {
                return BTreeMap::new();
            };
            bytes += stat.bytes.saturating_sub(self.tree.entries.get(&path).map_or(0, Entry::bytes));
            let captured =
                (bytes <= ENDS_BYTES_MAX).then(|| self.capture_open(tenure, &path, &file, stat).ok());
            let Some(captured) = captured.flatten() else { return BTreeMap::new() };
            ends.insert(path, captured);
        }
        ends
    }
}
