//! The destination of a pull: its store, and how the files in it compare with the source's list.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::{fmt, fs};

use super::delete::{Deletion, Gone, keep_left_out, take_in_the_way};
use super::fetch::Files;
use super::listing::Boxed;
use super::other_file_systems::Place;
use super::remote_listing::Listing;
use super::report::PullError;
use crate::base::error::ErrorKind;
use crate::base::ids::{LogIndex, SegmentId};
use crate::base::limits::PAGE_ENTRIES_MAX;
use crate::base::log_target;
use crate::flows::directory::entry::{Entries, Entry, ROOT, folders_above};
use crate::flows::directory::path_filter::PathFilter;
use crate::flows::directory::survey::PART;
use crate::flows::pull::archive::record::Record;
use crate::flows::pull::archive::tree::Tree;
use crate::store::blocking::digests::kernel;
use crate::store::blocking::new_file::close_folder;
use crate::store::segment::{
    DiskError, Ownership, PRIVATE_FOLDER, RelativePath, Store, StoreOptions, Want, recovery,
};
use crate::uring::{Acl, FirstName, WriteScheduler};

/// A place of the destination, compared with the list.
pub(crate) struct Destination {
    /// Path relative to the whole destination, with a `/` at its end. All other paths here are relative to the place.
    pub(crate) prefix: String,
    pub(crate) store: Rc<Store>,
    /// Number of files that are complete.
    pub(crate) have_count: u64,
    /// Bytes of those files.
    pub(crate) have_bytes: u64,
    /// Files to fetch.
    pub(crate) want: Files,
    /// Files that an earlier pull created and the source no longer has.
    pub(crate) gone: Gone,
    /// Paths of the source that cannot be created, because files of `gone` are in the way and must not be deleted.
    pub(crate) blocked: Vec<String>,
    /// Folders and links, if this pull or an earlier one has `archive`.
    pub(crate) tree: Option<Tree>,
}

impl Destination {
    /// Compares a place with the selected files, folders and links that the source lists there.
    pub(crate) async fn compare(
        store: &Rc<Store>,
        Place { root, prefix }: Place,
        listed: Vec<Boxed>,
        entries: Entries,
        listing: &Listing,
        filter: &PathFilter,
    ) -> Result<Self, PullError> {
        let archive = !listing.entries.is_empty();
        if archive {
            store.directory.leave_folders_alone();
            recovery::forget_unnamed(store).await.map_err(|error| refused(&error))?;
        }
        let (mut have, mut want, gone) = sort_out(store, listed);
        recognise(store, &mut have, &mut want).await?;
        let have_count = have.len() as u64;
        let have_bytes = have.values().map(|file| file.bytes).sum();
        let store = Rc::clone(store);
        let blocked = Vec::new();
        let mut dest = Self { prefix, store, have_count, have_bytes, want, gone, blocked, tree: None };
        dest.compare_tree(root, entries, archive, &have).await?;
        let Self { prefix, gone, .. } = &mut dest;
        keep_left_out(gone, prefix, &listing.left_out);
        let whole = |path: &str| format!("{prefix}{}", path.trim_end_matches('/'));
        gone.retain(|path, _| filter.selects(&whole(path)));
        if archive {
            // A folder goes with its last entry, unless the source has the folder.
            let mut folders = BTreeSet::new();
            folders.extend(
                gone.keys().flat_map(|path| folders_above(path).skip(1)).map(|path| format!("{path}/")),
            );
            gone.extend(folders.into_iter().map(|path| (path, None)));
            // A listed link replaces a file or another link without a deletion.
            gone.retain(|path, _| {
                listing.entries.get(&whole(path)).map(Entry::is_folder) != Some(path.ends_with('/'))
            });
        }
        Ok(dest)
    }

    /// Compares folders and links, and adds those of earlier pulls to `gone` unless a file replaces them.
    async fn compare_tree(
        &mut self,
        root: PathBuf,
        entries: Entries,
        archive: bool,
        have: &Files,
    ) -> Result<(), PullError> {
        let Some(record) = Record::load(&root).or_else(|| archive.then(Record::default)) else {
            return Ok(());
        };
        let have = if archive { have } else { &Files::new() };
        let tree = Tree::compare(root, &self.store, record, entries, have).await?;
        // Without `archive`, the list does not tell which folders the source has.
        let ours = tree.ours.iter().filter(|(path, entry)| *path != ROOT && (archive || !entry.is_folder()));
        self.gone.extend(ours.map(|(path, entry)| (entry.marked(path), None)));
        for file in self.want.values() {
            self.gone.remove(&file.path);
        }
        self.tree = Some(tree);
        Ok(())
    }

    /// Removes staged files that an interrupted pull left and this one does not need.
    pub(crate) async fn discard_unwanted(&self) -> Result<(), PullError> {
        for version in self.store.staging.staged() {
            if self.want.get(&version.id).is_none_or(|file| file.root != version.root) {
                let discarded = self.store.staging.discard_staged(version.id).await;
                discarded.map_err(|error| refused(&error))?;
            }
        }
        Ok(())
    }

    /// Deletes the files of `gone` that are in the way of the source's files. Without a deletion the blocked files are
    /// not fetched. Then creates the folders. Returns the number of deleted files.
    pub(crate) async fn make_way(&mut self, deletion: Option<&Deletion>) -> Result<u64, PullError> {
        let files = || self.want.values().map(|file| file.path.as_str());
        if let Some(tree) = &mut self.tree {
            let deleted = self.gone.keys().filter(|_| deletion.is_some()).map(String::as_str);
            let mut changed: Vec<&str> = deleted.collect();
            changed.extend(self.want.values().map(|file| file.path.as_str()));
            tree.begin(changed).await?;
            for path in files() {
                if tree.ours.get(path).is_some_and(|ours| !ours.is_folder()) {
                    tree.remove(path).await;
                }
            }
        }
        let entries: Vec<String> = self.tree.iter().flat_map(Tree::to_create).collect();
        let (in_the_way, mut blocked) =
            take_in_the_way(files().chain(entries.iter().map(String::as_str)), &mut self.gone);
        let mut removed = 0;
        if let Some(deletion) = deletion {
            removed = deletion.delete(&self.store, self.tree.as_mut(), &self.prefix, &in_the_way).await?;
            blocked.clear();
        }
        self.want.retain(|_, file| !blocked.contains(&file.path));
        if let Some(tree) = &mut self.tree {
            tree.wanted.retain(|path, entry| !blocked.contains(&entry.marked(path)));
            tree.make_folders().await;
        }
        self.blocked = blocked.into_iter().map(|path| format!("{}{path}", self.prefix)).collect();
        Ok(removed)
    }
}

/// Moves files from `want` to `have` whose content is right already, although no pull created them.
async fn recognise(store: &Store, have: &mut Files, want: &mut Files) -> Result<(), PullError> {
    let mut known = Vec::new();
    let mut wants = want
        .iter()
        .filter_map(|(id, file)| {
            Some(Want {
                id: *id,
                path: RelativePath::parse(&file.path).ok()?,
                len: file.bytes,
                root: file.root,
            })
        })
        .peekable();
    while wants.peek().is_some() {
        for wanted in
            recovery::mark_occupied(store, &Vec::from_iter(wants.by_ref().take(PAGE_ENTRIES_MAX))).await
        {
            if recovery::recognise_wanted(store, wanted).await.map_err(|error| refused(&error))? {
                known.push(wanted.id);
            }
        }
    }
    have.extend(known.into_iter().filter_map(|id| want.remove_entry(&id)));
    Ok(())
}

pub(super) fn refused(error: &DiskError) -> PullError {
    if error.is_disk_full() { PullError::DiskFull } else { PullError::Dest { why: error.to_string() } }
}

/// Returns the file mode creation mask of the process. If the kernel does not tell it, only the owner can access new
/// files.
fn umask() -> u32 {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("Umask:"));
    mask.and_then(|mask| u32::from_str_radix(mask.trim(), 8).ok()).unwrap_or(0o077)
}

/// Returns the path of the destination without links. A missing one is created, as a copy of a folder with this mode.
/// An empty one is closed if that folder is private, because its files may rely on that.
pub(crate) fn resolve(dest: &Path, mode: Option<u32>) -> Result<PathBuf, PullError> {
    let create = |path: &Path, mode| fs::DirBuilder::new().recursive(true).mode(mode).create(path);
    if mode.is_some_and(|mode| mode & 0o011 == 0) && is_open_by_default(dest) {
        close_folder(dest);
    }
    create(dest, mode.unwrap_or(0) | 0o700).and_then(|()| fs::canonicalize(dest)).map_err(|error| match error
        .raw_os_error()
    {
        Some(libc::ENOSPC | libc::EDQUOT) => PullError::DiskFull,
        _ => PullError::Dest { why: format!("{}: {error}", dest.display()) },
    })
}

/// Returns whether a folder is empty, and admits other users although neither a setgid bit nor an ACL asks for that.
fn is_open_by_default(folder: &Path) -> bool {
    fs::metadata(folder).is_ok_and(|facts| facts.mode() & 0o011 != 0 && facts.mode() & 0o3000 == 0)
        && fs::read_dir(folder).is_ok_and(|mut entries| entries.next().is_none())
        && Acl::at(folder).is_ok_and(|acl| acl.is_none())
}

/// Opens the store of a place. Files of a replica that was moved, restored or copied are recognised by their content.
pub(crate) async fn open_store(place: &Place, boot: [u8; 16]) -> Result<Rc<Store>, PullError> {
    let root = &place.root;
    let bad = |why: &dyn fmt::Display| PullError::Dest { why: format!("{}: {why}", root.display()) };
    let dest = root.to_str().ok_or_else(|| bad(&"the path is not UTF-8"))?.to_owned();
    let store = StoreOptions {
        segments_root: dest.clone(),
        private: dest,
        ownership: Ownership::Ours,
        direct: true,
        kernel: kernel(),
        boot,
        scheduler: WriteScheduler::new(),
        removes_engine_files: false,
        is_owned: |_| false,
        looks_first: usize::MAX,
        may_have_engine: false,
        keeps_replaced: false,
        whole_files: Some(FirstName::of(&root.join(PRIVATE_FOLDER))),
    };
    let (store, recovery) = Store::open(store)
        .await
        .map_err(|error| if error.is_disk_full() { PullError::DiskFull } else { bad(&error) })?;
    tracing::debug!(target: log_target::COPY, ?recovery, "the destination's state");
    if let Some(cut) = &recovery.inventory_damage {
        tracing::warn!(
            target: log_target::COPY,
            %cut,
            "the destination's inventory is damaged; what it lost is hashed again"
        );
    }
    store.staging.follow_umask(umask()).await;
    if !place.prefix.is_empty() {
        let part = root.join(PRIVATE_FOLDER).join(PART);
        let opened = fs::File::options().append(true).create(true).open(part);
        opened.map_err(|error| match ErrorKind::of_io(&error) == ErrorKind::DiskFull {
            true => PullError::DiskFull,
            false => bad(&error),
        })?;
    }
    recovery::recognise_recorded(&store).await.map_err(|error| refused(&error))?;
    Ok(Rc::new(store))
}

/// Compares the destination with the list: returns files that are complete, files to fetch, and files that the source
/// no longer lists. New ids are above all old ones, because a later version of a path supersedes an earlier one. The
/// list is in the order of its paths.
fn sort_out(store: &Store, listed: Vec<Boxed>) -> (Files, Files, Gone) {
    let has_records = store.inventory.last_and_count().is_some();
    // A record whose file changed keeps its id, so it counts here too.
    let known =
        |path: &str| if has_records { store.inventory.id_at(&RelativePath::parse(path).ok()?) } else { None };
    let mut generation = listed.iter().filter_map(|file| known(&file.path)).max().unwrap_or_default().index;
    let mut gone = Gone::new();
    for record in store.inventory.held().filter_map(|segment| store.record(segment.id)) {
        generation = generation.max(record.id.index);
        let path = record.path.as_str();
        if listed.binary_search_by(|file| file.path.as_str().cmp(path)).is_err() {
            gone.insert(path.to_owned(), Some(record.id));
        }
    }
    for staged in store.staging.staged() {
        generation = generation.max(staged.id.index);
    }
    let staged: BTreeMap<_, _> =
        store.staging.staged().into_iter().map(|version| (version.root, version.id)).collect();
    let mut have = Files::new();
    let mut want = Files::new();
    for (ordinal, file) in listed.into_iter().enumerate() {
        match known(&file.path) {
            Some(id) if store.is_held(id, file.root) => drop(have.insert(id, file)),
            superseded => {
                let new = SegmentId {
                    index: LogIndex(generation.0 + 1),
                    ordinal: u32::try_from(ordinal).unwrap_or(u32::MAX),
                };
                // A partly staged file keeps its id, so that the fetch resumes, unless a later pull has replaced
                // the path.
                let is_free = |id: &SegmentId| {
                    !want.contains_key(id)
                        && store.record(*id).is_none()
                        && superseded.is_none_or(|by| by < *id)
                };
                let id = staged.get(&file.root).copied().filter(is_free).unwrap_or(new);
                want.insert(id, file);
            }
        }
    }
    (have, want, gone)
}
