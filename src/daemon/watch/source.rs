//! Watched directory with its notifications, as a listing reads it.

use std::collections::BTreeSet;
use std::mem;

use ringway::engine::PathFilter;
use ringway::internal::cuts::{At, Changes, LocalDisk, Source};

use super::notifications::Notifications;

pub(super) struct WatchedSource {
    pub(super) shard: u32,
    pub(super) disk: LocalDisk,
    pub(super) notifications: Notifications,
    /// Whether the next look has to read the whole directory, and whether one has done so.
    pub(super) must_walk: bool,
    pub(super) has_walked: bool,
    /// Files that were written to since these were last taken, and those that have got their names.
    pub(super) written: BTreeSet<String>,
    pub(super) arrived: BTreeSet<String>,
}

impl Source for WatchedSource {
    type Disk = LocalDisk;

    fn disk(&mut self) -> &mut LocalDisk {
        &mut self.disk
    }

    fn watch(&mut self, folder: &str) {
        if folder.is_empty() {
            tracing::debug!(shard = self.shard, "reads the directory");
            self.notifications.begin_walk();
            self.has_walked = true;
        }
        // The listing reports a folder that cannot be opened.
        if let Ok(opened) = self.disk.open_folder(At::Directory(folder)) {
            self.notifications.watch(folder, &opened);
        }
    }

    fn take_changes(&mut self, filter: &PathFilter) -> Changes {
        self.notifications.receive(filter);
        let mut changes = self.notifications.take_changes();
        changes.is_unknown |= mem::take(&mut self.must_walk);
        self.written.extend(changes.written.iter().cloned());
        self.arrived.extend(changes.arrived.iter().cloned());
        changes
    }
}
