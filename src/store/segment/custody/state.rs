//! Tells a file that an engine has removed from one that the disk has lost, where no pin keeps the file.
//!
//! A watcher or an adapter deletes the paths whose files are gone. It has *custody* of these files, which the file
//! `.ringway/custody` remembers. A record proves that its file was durable under its name. So a free name in the same
//! directory is the engine's deletion. The content of such a file lands as a pin, and the name stays free.
//!
//! In any doubt the custody ends, before the first file gets its name again. Such files count as *returned*. The next
//! custody begins when no file is missing.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use crate::base::ids::{LogIndex, NodeId, SegmentId};
use crate::store::segment::base::Base;
use crate::store::segment::directory::look::Folders;
use crate::store::segment::disk::bytes::{read_all, write_file};
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::inventory::record::Record;
use crate::store::segment::locks::Locks;
use crate::store::segment::path::parent_folder;
use crate::uring::{Errno, OpenOptions};

const FILE: &str = "custody";
/// Number of records among which a folder has to show a file.
const WITNESSES_MAX: usize = 4096;

/// Files that are in custody.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Scope {
    /// The files of this node, and those of these former watchers.
    Watcher(BTreeSet<NodeId>),
    /// All files, unless another node has registered one after this index.
    Adapter(LogIndex),
}

/// Removes the segments from a list that a scope does not cover.
type Covered = Box<dyn Fn(&Scope, &mut Vec<SegmentId>)>;

/// Knowledge of which free names are an engine's deletions.
pub struct Custody {
    base: Rc<Base>,
    scope: RefCell<Option<Scope>>,
    covered: OnceCell<Covered>,
    /// Lock of the file.
    changing: Locks<()>,
    is_used: Cell<bool>,
    is_inherited: Cell<bool>,
    /// Removed files whose content has landed as a pin, and whether a review has found the name still free.
    unnamed: RefCell<BTreeMap<SegmentId, bool>>,
    returned: RefCell<BTreeSet<SegmentId>>,
}

impl Custody {
    pub(in crate::store::segment) fn new(base: &Rc<Base>) -> Self {
        Self {
            base: Rc::clone(base),
            scope: RefCell::default(),
            covered: OnceCell::default(),
            changing: Locks::default(),
            is_used: Cell::default(),
            is_inherited: Cell::default(),
            unnamed: RefCell::default(),
            returned: RefCell::default(),
        }
    }

    /// Reads the custody of an earlier process, before any file lands. Ends it unless `goes_on` holds.
    pub(crate) async fn load_custody(&self, goes_on: bool) -> Result<(), DiskError> {
        let read = match self.base.disk.private.open(FILE, OpenOptions::default()).await {
            Err(Errno::NOT_FOUND) => return Ok(()),
            Err(errno) => Err(failed(Doing::Open, FILE)(errno)),
            Ok(file) => read_all(&file, FILE).await,
        };
        let bytes = match read {
            Err(error) if error.errno.is_shortage() => return Err(error),
            read => read.unwrap_or_default(),
        };
        self.is_used.set(goes_on);
        let directory = self.directory_mark().await?;
        let Some(scope) = decode(&bytes, &directory).filter(|_| goes_on) else {
            return self.remove_custody().await;
        };
        *self.scope.borrow_mut() = Some(scope.clone());
        // A file that lands later would vouch for a folder that was emptied.
        self.detect_free_names(&scope, self.base.inventory.suspects()).await?;
        self.is_inherited.set(self.scope().is_some());
        Ok(())
    }

    /// Sets the function that tells which segments a scope covers.
    pub(crate) fn find_covered_by(&self, covered: impl Fn(&Scope, &mut Vec<SegmentId>) + 'static) {
        self.covered.get_or_init(|| Box::new(covered));
    }

    /// Begins or changes the custody, durably.
    pub(crate) async fn take_custody(&self, scope: Scope) -> Result<(), DiskError> {
        let _alone = self.changing.lock(()).await;
        self.scope.take();
        let text = encode(&scope, &self.directory_mark().await?);
        write_file(&self.base.disk.private, FILE, text.as_bytes()).await?;
        self.base.disk.private.sync().await.map_err(failed(Doing::SyncFolder, FILE))?;
        *self.scope.borrow_mut() = Some(scope);
        Ok(())
    }

    /// Notes that a watcher or an adapter uses the directory.
    pub(crate) fn note_scanned(&self) {
        self.is_used.set(true);
    }

    /// Forgets that a file was removed, because somebody has asked for it.
    pub(crate) fn forget_removal(&self, id: SegmentId) {
        self.unnamed.borrow_mut().remove(&id);
        self.returned.borrow_mut().remove(&id);
    }

    /// Returns the files that are in custody.
    pub(crate) fn scope(&self) -> Option<Scope> {
        self.scope.borrow().clone()
    }

    /// Returns the segments whose files were removed and have their names again. Forgets those that `matters` refuses.
    pub(crate) fn prune_returned(&self, matters: impl Fn(&SegmentId) -> bool) -> Vec<SegmentId> {
        let mut returned = self.returned.borrow_mut();
        returned.retain(matters);
        returned.iter().copied().collect()
    }

    /// Returns the segments whose names the last review has left free.
    pub(crate) fn left_unnamed(&self) -> Vec<SegmentId> {
        self.unnamed.borrow().iter().filter(|(_, is_seen)| **is_seen).map(|(id, _)| *id).collect()
    }

    /// Ends the custody, durably.
    pub(crate) async fn end_custody(&self) -> Result<(), DiskError> {
        if !self.is_used.get() {
            return Ok(());
        }
        let _alone = self.changing.lock(()).await;
        self.scope.take();
        self.remove_custody().await
    }

    /// Notes that a file gets the name that was found free.
    pub(in crate::store::segment) fn note_returned(&self, record: &Record) {
        if self.is_used.get() {
            self.returned.borrow_mut().insert(record.id);
        }
    }

    /// Notes that a removed file lands as a pin.
    pub(in crate::store::segment) fn note_unnamed(&self, id: SegmentId) {
        self.returned.borrow_mut().remove(&id);
        self.unnamed.borrow_mut().insert(id, false);
    }

    /// Returns those of the segments whose files the engine has removed. A doubt about that ends the custody.
    pub(crate) async fn detect_removals(
        &self,
        mut ids: Vec<SegmentId>,
    ) -> Result<BTreeSet<SegmentId>, DiskError> {
        let scope = self.scope.borrow().clone().filter(|_| !ids.is_empty());
        let Some((scope, covered)) = scope.zip(self.covered.get()) else {
            return Ok(BTreeSet::new());
        };
        covered(&scope, &mut ids);
        Box::pin(self.detect_free_names(&scope, ids)).await
    }

    /// Returns the recorded segments whose names are free. An adapter holds no deletion back and knows no disks. So its
    /// custody ends if such a name is in a folder that shows no recorded file, as after a wipe or an unmount.
    async fn detect_free_names(
        &self,
        scope: &Scope,
        ids: Vec<SegmentId>,
    ) -> Result<BTreeSet<SegmentId>, DiskError> {
        let mut free = BTreeSet::new();
        let mut folders = BTreeSet::new();
        for id in ids {
            let path = self.base.inventory.table().known(id).map(|(record, _)| record.path.clone());
            let Some(path) = path else { continue };
            let found =
                async { self.base.directory.folder_of(&path).await?.stat_name(path.name()).await }.await;
            if matches!(found, Err(Errno::NOT_FOUND)) {
                free.insert(id);
                folders.insert(path.folder().to_owned());
            }
        }
        for folder in folders.iter().filter(|_| matches!(scope, Scope::Adapter(_))) {
            if !self.shows_recorded_file(folder).await {
                self.end_custody().await?;
                return Ok(BTreeSet::new());
            }
        }
        Ok(free)
    }

    /// Returns whether a recorded file is below a folder, or below the nearest one that exists.
    async fn shows_recorded_file(&self, mut folder: &str) -> bool {
        while !folder.is_empty()
            && matches!(self.base.directory.segments().open_dir(folder).await, Err(Errno::NOT_FOUND))
        {
            folder = parent_folder(folder);
        }
        let records =
            Vec::from_iter(self.base.inventory.table().held_below(folder).take(WITNESSES_MAX).cloned());
        let open = Folders::default();
        for record in records {
            if self
                .base
                .directory
                .look_at_path(&record.path, &open)
                .await
                .is_ok_and(|found| found == Some(record.identity))
            {
                return true;
            }
        }
        false
    }

    async fn remove_custody(&self) -> Result<(), DiskError> {
        self.base.disk.private.remove(FILE).await.map_err(failed(Doing::Unlink, FILE))?;
        self.base.disk.private.sync().await.map_err(failed(Doing::SyncFolder, FILE))
    }

    /// Returns the inode of the directory and the time of its creation. A new directory may get the old inode.
    async fn directory_mark(&self) -> Result<String, DiskError> {
        let stat = self
            .base
            .directory
            .segments()
            .stat()
            .await
            .map_err(failed(Doing::Stat, &self.base.disk.options.segments_root))?;
        Ok(format!("{}-{}", stat.inode, stat.born.map_or(0, |born| born.0)))
    }

    /// Notes that a review has found the name of a removed file still free.
    pub(in crate::store::segment) fn note_still_free(&self, id: SegmentId) {
        self.unnamed.borrow_mut().entry(id).and_modify(|is_seen| *is_seen = true);
    }

    /// Notes that a removed file needs no further review.
    pub(in crate::store::segment) fn end_review(&self, id: SegmentId) {
        self.unnamed.borrow_mut().remove(&id);
    }

    /// Returns the removed files whose content has landed as a pin.
    pub(in crate::store::segment) fn unnamed(&self) -> Vec<SegmentId> {
        self.unnamed.borrow().keys().copied().collect()
    }

    /// Returns whether a watcher or an adapter has used the directory, with or without custody.
    pub(in crate::store::segment) fn is_used(&self) -> bool {
        self.is_used.get()
    }

    /// Returns whether the store has opened with the custody of an earlier process.
    pub(in crate::store::segment) fn is_inherited(&self) -> bool {
        self.is_inherited.get()
    }
}

fn encode(scope: &Scope, directory: &str) -> String {
    let words = match scope {
        Scope::Watcher(nodes) => {
            nodes.iter().fold("watcher".to_owned(), |text, node| format!("{text} {}", node.0))
        }
        Scope::Adapter(index) => format!("adapter {}", index.0),
    };
    format!("{directory} {words}\n")
}

/// Returns the scope of a whole record of this directory.
fn decode(bytes: &[u8], directory: &str) -> Option<Scope> {
    let mut words = std::str::from_utf8(bytes).ok()?.strip_suffix('\n')?.split(' ');
    words.next().filter(|first| *first == directory)?;
    let kind = words.next()?;
    let numbers: Vec<u64> = words.map(|word| word.parse().ok()).collect::<Option<_>>()?;
    match (kind, &numbers[..]) {
        ("watcher", _) => Some(Scope::Watcher(numbers.into_iter().map(NodeId).collect())),
        ("adapter", [index]) => Some(Scope::Adapter(LogIndex(*index))),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_record_of_the_same_directory_gives_custody() {
        let nodes = |count: u64| Scope::Watcher((0..count).map(|node| NodeId(node * 17 + 1)).collect());
        for scope in [nodes(0), nodes(3), Scope::Adapter(LogIndex(u64::MAX))] {
            let text = encode(&scope, "12-34").into_bytes();
            assert_eq!(decode(&text, "12-34"), Some(scope));
            assert_eq!(decode(&text, "12-3"), None);
            assert!((0..text.len()).all(|end| decode(&text[..end], "12-34").is_none()));
        }
    }
}
