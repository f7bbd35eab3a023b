//! Checks which files have the names of segments, by their metadata and without reading content.

use std::cell::RefCell;
use std::collections::BTreeMap;

use futures_util::stream::{self, StreamExt, TryStreamExt};

use crate::uring::{Dir, Errno, FileKind, Stat};

use crate::segment::disk::identity::Identity;
use crate::segment::disk_error::{DiskError, Doing, failed};
use crate::segment::inventory::record::{Ownership, Record};
use crate::segment::path::RelativePath;
use crate::segment::store::{Inner, Store, open_folders_max};

/// Folder in which a record's file is looked up.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Place<'a> {
    Pins,
    Folder(&'a str),
}

impl Store {
    /// Returns the identity of the regular file at a path, unless Ringway has put it there or cannot look at it.
    pub async fn unknown_file_at(&self, path: &RelativePath) -> Option<Identity> {
        let found = self.0.look_at_path(path, &Folders::default()).await.ok()?;
        found.filter(|found| !self.0.is_known(path, found))
    }
}

impl Inner {
    /// Returns the identity of a record's file, or `None` if there is no file. For an engine's file the pin comes
    /// first, because it keeps a file that the engine has deleted. Any other file is looked up at its path. A file
    /// whose metadata the disk cannot read any more counts as lost.
    pub(in crate::segment) async fn look(
        &self,
        record: &Record,
        folders: &Folders,
    ) -> Result<Option<Identity>, DiskError> {
        self.look_at_record(record, folders).await.or_else(lost)
    }

    async fn look_at_record(
        &self,
        record: &Record,
        folders: &Folders,
    ) -> Result<Option<Identity>, DiskError> {
        let version = record.version();
        if record.owner == Ownership::Engine && self.may_be_pinned(&version) {
            let name = version.to_string();
            if let Some(found) = look_at(&self.folders.pins, &name, &name).await? {
                return Ok(Some(found));
            }
        }
        self.look_at_path(&record.path, folders).await
    }

    /// Returns the identities of many records' files, in the order of the records. The files are looked up folder by
    /// folder (kernel-notes/many-names.md).
    pub(in crate::segment) async fn look_at_all(
        &self,
        records: &[Record],
        folders: &Folders,
    ) -> Result<Vec<Option<Identity>>, DiskError> {
        let mut places = BTreeMap::<Place<'_>, Vec<usize>>::new();
        for (at, record) in records.iter().enumerate() {
            let is_pinned = record.owner == Ownership::Engine && self.may_be_pinned(&record.version());
            let place = if is_pinned { Place::Pins } else { Place::Folder(record.path.folder()) };
            places.entry(place).or_default().push(at);
        }
        let mut found = vec![None; records.len()];
        let mut looks = stream::iter(places)
            .map(async |(place, members)| {
                let found = match place {
                    Place::Pins => self.look_at_pins(records, &members, folders).await,
                    Place::Folder(_) => self.look_in_folder(records, &members, folders).await,
                };
                found.map(|found| members.into_iter().zip(found))
            })
            .buffer_unordered(open_folders_max());
        while let Some(of_place) = looks.try_next().await? {
            of_place.for_each(|(at, identity)| found[at] = identity);
        }
        drop(looks);
        Ok(found)
    }

    /// Looks up engines' files by their pins, and by their names if the pin is gone.
    async fn look_at_pins(
        &self,
        records: &[Record],
        members: &[usize],
        folders: &Folders,
    ) -> Result<Vec<Option<Identity>>, DiskError> {
        let names: Vec<String> = members.iter().map(|at| records[*at].version().to_string()).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let mut found = identities(&self.folders.pins, &names, "pins").await?;
        for (at, found) in members.iter().zip(&mut found).filter(|(_, found)| found.is_none()) {
            *found = self.look_at_path(&records[*at].path, folders).await.or_else(lost)?;
        }
        Ok(found)
    }

    /// Looks up the files of one folder.
    async fn look_in_folder(
        &self,
        records: &[Record],
        members: &[usize],
        folders: &Folders,
    ) -> Result<Vec<Option<Identity>>, DiskError> {
        let path = &records[members[0]].path;
        let folder = match self.known_folder(path, folders).await {
            Ok(folder) => folder,
            Err(errno) => {
                absent::<Identity>(errno, Doing::Open, path.as_str()).or_else(lost)?;
                return Ok(vec![None; members.len()]);
            }
        };
        let names: Vec<&str> = members.iter().map(|at| records[*at].path.name()).collect();
        identities(&folder, &names, path.folder()).await
    }

    /// Returns the identity of the file at a path; `None` if no regular file is there.
    pub(in crate::segment) async fn look_at_path(
        &self,
        path: &RelativePath,
        folders: &Folders,
    ) -> Result<Option<Identity>, DiskError> {
        match self.known_folder(path, folders).await {
            Ok(folder) => look_at(&folder, path.name(), path.as_str()).await,
            Err(errno) => absent(errno, Doing::Open, path.as_str()),
        }
    }

    async fn known_folder(&self, path: &RelativePath, folders: &Folders) -> Result<Dir, Errno> {
        let known = folders.0.borrow().get(path.folder()).cloned();
        match known {
            Some(folder) => Ok(folder),
            None => self.folder_of(path).await.map(|folder| folders.note(path.folder(), folder)),
        }
    }
}

/// Open folders, for looking up many files. They are closed after the look-up, because a folder may be replaced.
#[derive(Default)]
pub(in crate::segment) struct Folders(RefCell<BTreeMap<String, Dir>>);

impl Folders {
    fn note(&self, name: &str, folder: Dir) -> Dir {
        let mut open = self.0.borrow_mut();
        if open.len() >= open_folders_max() {
            open.clear();
        }
        open.insert(name.to_owned(), folder.clone());
        folder
    }
}

/// Returns the identity of the regular file of this name; `None` for anything else.
pub(in crate::segment) async fn look_at(
    folder: &Dir,
    name: &str,
    path: &str,
) -> Result<Option<Identity>, DiskError> {
    match folder.stat_name(name).await {
        Ok(stat) => Ok(regular(stat)),
        Err(errno) => absent(errno, Doing::Stat, path),
    }
}

/// Returns the identities of many files in a folder.
async fn identities(folder: &Dir, names: &[&str], path: &str) -> Result<Vec<Option<Identity>>, DiskError> {
    let stats = folder.stat_names(names).await.map_err(failed(Doing::Stat, path))?;
    let found = names.iter().zip(stats).map(|(name, stat)| match stat {
        Ok(stat) => Ok(regular(stat)),
        Err(errno) => absent(errno, Doing::Stat, &format!("{path}/{name}")).or_else(lost),
    });
    found.collect()
}

/// Returns `None` for a file whose metadata cannot be read because the disk or the file system is damaged.
fn lost(error: DiskError) -> Result<Option<Identity>, DiskError> {
    if !error.errno.is_damage() {
        return Err(error);
    }
    tracing::warn!(%error, "a file is lost");
    Ok(None)
}

fn regular(stat: Stat) -> Option<Identity> {
    (stat.kind == FileKind::Regular).then(|| stat.into())
}

/// Returns `None` for errors which mean that a file is absent. Such a file does not exist, cannot exist, or is reached
/// over a link or through a file. All other errors are returned.
pub(in crate::segment) fn absent<T>(errno: Errno, doing: Doing, path: &str) -> Result<Option<T>, DiskError> {
    match errno {
        Errno::NOT_FOUND | Errno::NOT_A_DIRECTORY | Errno::LOOP | Errno::CROSSES | Errno::NAME_TOO_LONG => {
            Ok(None)
        }
        errno => Err(failed(doing, path)(errno)),
    }
}
