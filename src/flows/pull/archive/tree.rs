//! Folders and links of one place of the destination, and the attributes of the files that it has already.
//!
//! A pull changes them in this order:
//! 1. `begin` records the entries, and makes folders writable in which a name changes.
//! 2. `make_folders` precedes the files, so that no file is ever in a folder with wider permissions.
//! 3. `make_links` follows the files, so that a link changes its target when the target is complete.
//! 4. `finish` follows the deletions, because each change of a name changes the time of its folder.
//!
//! An entry that fails does not stop the others. Each pull compares with the disk, and so completes an interrupted one.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

use super::beneath::Beneath;
use super::record::Record;
use crate::base::ids::SegmentId;
use crate::base::log_target;
use crate::flows::directory::entry::{Entries, Entry, ROOT, attributes_of, folders_above};
use crate::flows::pull::fetch::Files;
use crate::flows::pull::report::PullError;
use crate::store::segment::{Attributes, RelativePath, Store, recovery};
use crate::uring::yield_now;

/// Permissions of a folder in which the pull changes names.
const WRITABLE: u32 = 0o700;

/// Place of the destination, compared with the source's folders, links and attributes.
pub(crate) struct Tree {
    root: PathBuf,
    disk: Beneath,
    store: Rc<Store>,
    /// Record as the disk has it.
    record: Record,
    /// Existing entries that came from a source.
    pub(crate) ours: Entries,
    /// Entries that the place is to have.
    pub(crate) wanted: Entries,
    /// Paths of the wanted entries that do not exist, or have another target.
    missing: BTreeSet<String>,
    /// Paths of the wanted entries that differ only in mode or time.
    stale: BTreeSet<String>,
    /// Complete files that differ in mode or time, by path.
    stale_files: BTreeMap<String, (SegmentId, Attributes)>,
    /// Former modes of the folders that were made writable.
    unlocked: BTreeMap<String, u32>,
    /// First error of an entry.
    failure: Option<PullError>,
}

impl Tree {
    /// Compares a place with the wanted entries and its complete files. The call changes nothing.
    pub(crate) async fn compare(
        root: PathBuf,
        store: &Rc<Store>,
        record: Record,
        wanted: Entries,
        have: &Files,
    ) -> Result<Self, PullError> {
        let bad = |error| PullError::Dest { why: format!("{}: {error}", root.display()) };
        let disk = Beneath::new(&root).map_err(bad)?;
        let mut ours = Entries::new();
        let mut stale_files = BTreeMap::new();
        let mut missing = BTreeSet::new();
        let mut stale = BTreeSet::new();
        for (path, target) in &record.entries {
            ours.extend(
                disk.entry(path).filter(|found| found.target == *target).map(|found| (path.clone(), found)),
            );
            yield_now().await;
        }
        for (path, entry) in &wanted {
            match disk.entry(path).filter(|found| found.target == entry.target) {
                Some(found) => stale.extend((found != *entry).then(|| path.clone())),
                None => missing.extend([path.clone()]),
            }
            yield_now().await;
        }
        for (id, file) in have {
            let attributes = file.attributes;
            if !disk.metadata(&file.path).is_ok_and(|facts| attributes_of(&facts) == attributes) {
                stale_files.insert(file.path.clone(), (*id, attributes));
            }
            yield_now().await;
        }
        let store = Rc::clone(store);
        let unlocked = BTreeMap::new();
        Ok(Self {
            root,
            disk,
            store,
            record,
            ours,
            wanted,
            missing,
            stale,
            stale_files,
            unlocked,
            failure: None,
        })
    }

    /// Prepares all changes. `changed` are the paths that the pull fetches or deletes.
    pub(crate) async fn begin(&mut self, changed: Vec<&str>) -> Result<(), PullError> {
        let mut record = self.record_of_ours();
        let is_claimed =
            |(path, entry): &(&String, &Entry)| entry.is_folder() || self.missing.contains(*path);
        record.entries.extend(targets(self.wanted.iter().filter(is_claimed)));
        record.is_durable = self.record.is_durable
            && record.entries == self.record.entries
            && changed.is_empty()
            && self.to_create().chain(self.to_update()).next().is_none();
        self.save(record).await?;
        let mut folders = BTreeSet::new();
        folders.extend(
            changed.into_iter().chain(self.missing.iter().map(String::as_str)).flat_map(folders_above),
        );
        for path in folders {
            let Some(Entry { target: None, attributes }) = self.disk.entry(path) else { continue };
            // A folder of another user may be writable all the same. Otherwise the change in it reports the error.
            let mode = attributes.mode;
            if mode & WRITABLE != WRITABLE && self.disk.set_folder_mode(path, mode | WRITABLE).is_ok() {
                self.unlocked.insert(path.to_owned(), mode);
            }
            yield_now().await;
        }
        Ok(())
    }

    /// Removes a link or an empty folder that came from a source. Returns whether it was removed.
    pub(crate) async fn remove(&mut self, marked: &str) -> bool {
        let path = marked.trim_end_matches('/');
        let target = self.ours.get(path).and_then(|ours| ours.target.clone());
        let Some(found) = self.disk.entry(path).filter(|found| found.target == target) else { return false };
        let removed = match self.disk.remove(path, &found) {
            // The folder has foreign files, or is a mount point.
            Err(error) if matches!(error.raw_os_error(), Some(libc::ENOTEMPTY | libc::EBUSY)) => Ok(false),
            removed => removed.map(|()| true),
        };
        let Some(is_removed) = self.check(path, removed).await else { return false };
        self.ours.remove(path);
        is_removed
    }

    /// Creates the missing folders, and gives existing folders and files their new modes.
    pub(crate) async fn make_folders(&mut self) {
        for (path, entry) in self.wanted.clone().into_iter().filter(|(_, entry)| entry.is_folder()) {
            let mode = entry.attributes.mode | WRITABLE;
            let is_missing = self.missing.contains(&path);
            let made = match is_missing {
                true => self.free(&path).await.and_then(|()| self.disk.make_folder(&path, mode)),
                false if self.stale.contains(&path) => self.disk.set_folder_mode(&path, mode),
                false => Ok(()),
            };
            if self.check(&path, made).await.is_some() {
                self.missing.remove(&path);
                self.ours.insert(path, entry);
            }
        }
        let stale = std::mem::take(&mut self.stale_files);
        for (path, error) in recovery::change_attributes(&self.store, stale.into_values().collect()).await {
            self.check::<()>(path.as_str(), Err(error.errno.into())).await;
        }
    }

    /// Creates the missing links, and replaces those that have another target.
    pub(crate) async fn make_links(&mut self) {
        for path in self.missing.clone() {
            let Some(entry) = self.wanted.get(&path).cloned() else { continue };
            let Some(target) = &entry.target else { continue };
            let made = self.make_link(&path, target).await;
            if self.check(&path, made).await.is_some() {
                self.missing.remove(&path);
                self.ours.insert(path, entry);
            }
        }
    }

    /// Sets the modes and times of folders and links, and makes all changes durable.
    ///
    /// # Errors
    /// The first error of any entry since `begin`. The log has all of them.
    pub(crate) async fn finish(&mut self) -> Result<(), PullError> {
        if !self.record.is_durable {
            for (path, mode) in std::mem::take(&mut self.unlocked) {
                if !self.wanted.contains_key(&path)
                    && self.disk.entry(&path).is_some_and(|found| found.is_folder())
                {
                    self.check(&path, self.disk.set_folder_mode(&path, mode)).await;
                }
            }
            self.wanted.retain(|path, _| !self.missing.contains(path));
            for (path, entry) in std::mem::take(&mut self.wanted) {
                if entry.is_folder() {
                    self.check(&path, self.disk.set_folder_mode(&path, entry.attributes.mode)).await;
                }
                self.check(&path, self.disk.set_modified(&path, entry.attributes.modified)).await;
            }
            self.disk.sync().await.map_err(|error| self.error(ROOT, &error))?;
            self.save(self.record_of_ours()).await?;
        }
        self.failure.take().map_or(Ok(()), Err)
    }

    /// Returns the paths of the entries to create, those of folders with a `/` at the end.
    pub(crate) fn to_create(&self) -> impl Iterator<Item = String> {
        self.missing.iter().filter_map(|path| Some(self.wanted.get(path)?.marked(path)))
    }

    /// Returns the paths at which only the mode or the time changes, in the same form.
    pub(crate) fn to_update(&self) -> impl Iterator<Item = String> {
        let entries = self.stale.iter().filter_map(|path| Some(self.wanted.get(path)?.marked(path)));
        entries.chain(self.stale_files.keys().cloned())
    }

    async fn make_link(&self, path: &str, target: &str) -> io::Result<()> {
        let found = self.disk.entry(path).and_then(|found| found.target);
        if found.is_none() || self.ours.get(path).is_none_or(|ours| ours.target != found) {
            if let Some(id) =
                RelativePath::parse(path).ok().and_then(|path| self.store.inventory.id_at(&path))
            {
                self.store.removal.remove(id).await.map_err(io::Error::other)?;
            }
            self.free(path).await?;
        }
        self.disk.put_link(path, target)
    }

    async fn free(&self, path: &str) -> io::Result<()> {
        let path = RelativePath::parse(path).map_err(io::Error::other)?;
        self.store.lander.free_name(&path).await.map_err(|error| error.errno.into())
    }

    fn record_of_ours(&self) -> Record {
        Record { is_durable: true, entries: targets(self.ours.iter()).collect() }
    }

    async fn save(&mut self, record: Record) -> Result<(), PullError> {
        if record != self.record {
            record.save(&self.root).await.map_err(|error| self.error(ROOT, &error))?;
            self.record = record;
        }
        Ok(())
    }

    /// Notes the error of an operation. The operation has blocked the core, so other tasks run next.
    async fn check<T>(&mut self, path: &str, done: io::Result<T>) -> Option<T> {
        if let Err(error) = &done {
            tracing::warn!(
                target: log_target::COPY, path = %self.root.join(path).display(), %error, "cannot be changed"
            );
            let error = self.error(path, error);
            self.failure.get_or_insert(error);
        }
        yield_now().await;
        done.ok()
    }

    fn error(&self, path: &str, error: &io::Error) -> PullError {
        if matches!(error.raw_os_error(), Some(libc::ENOSPC | libc::EDQUOT)) {
            return PullError::DiskFull;
        }
        let path = self.root.join(path);
        let advice = "check its owner and content, then pull again";
        PullError::Dest {
            why: format!("cannot make {} equal to the source: {error}; {advice}", path.display()),
        }
    }
}

/// Returns entries as the record has them: each path with the target of its link.
fn targets<'a>(
    entries: impl Iterator<Item = (&'a String, &'a Entry)>,
) -> impl Iterator<Item = (String, Option<String>)> {
    entries.map(|(path, entry)| (path.clone(), entry.target.clone()))
}
