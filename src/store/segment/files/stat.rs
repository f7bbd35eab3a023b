//! Checks which files have the names of segments, by their metadata and without reading content.

use std::collections::BTreeMap;

use futures_util::stream::{self, StreamExt, TryStreamExt};

use crate::base::log_target;
use crate::store::segment::directory::folders::open_folders_max;
use crate::store::segment::directory::look::Folders;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk::look::{absent, look_at, regular};
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::inventory::record::Record;
use crate::store::segment::options::Ownership;
use crate::store::segment::want::Want;
use crate::uring::Dir;

use super::state::Files;

/// Folder in which a record's file is looked up.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Place<'a> {
    Pins,
    Folder(&'a str),
}

impl Files {
    /// Returns the identity of a record's file, or `None` if there is no file. For an engine's file the pin comes
    /// first, because it keeps a file that the engine has deleted. Any other file is looked up at its path. A file
    /// whose metadata the disk cannot read any more counts as lost.
    pub(in crate::store::segment) async fn look(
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
        if record.owner == Ownership::Engine && self.pins.may_be_pinned(&version) {
            let name = version.to_string();
            if let Some(found) = look_at(&self.pins.folder, &name, &name).await? {
                return Ok(Some(found));
            }
        }
        self.base.directory.look_at_path(&record.path, folders).await
    }

    /// Returns the identities of many records' files, in the order of the records. The files are looked up folder by
    /// folder (kernel-notes/many-names.md).
    pub(in crate::store::segment) async fn look_at_all(
        &self,
        records: &[Record],
        folders: &Folders,
    ) -> Result<Vec<Option<Identity>>, DiskError> {
        let mut places = BTreeMap::<Place<'_>, Vec<usize>>::new();
        for (at, record) in records.iter().enumerate() {
            let is_pinned = record.owner == Ownership::Engine && self.pins.may_be_pinned(&record.version());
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
        let mut found = identities(&self.pins.folder, &names, "pins").await?;
        for (at, found) in members.iter().zip(&mut found).filter(|(_, found)| found.is_none()) {
            *found = self.base.directory.look_at_path(&records[*at].path, folders).await.or_else(lost)?;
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
        let folder = match self.base.directory.known_folder(path, folders).await {
            Ok(folder) => folder,
            Err(errno) => {
                absent::<Identity>(errno, Doing::Open, path.as_str()).or_else(lost)?;
                return Ok(vec![None; members.len()]);
            }
        };
        let names: Vec<&str> = members.iter().map(|at| records[*at].path.name()).collect();
        identities(&folder, &names, path.folder()).await
    }

    /// Returns the identity of a file that may be a wanted segment without a record: its pin, or the file at its path.
    pub(in crate::store::segment) async fn look_at_want(
        &self,
        want: &Want,
        folders: &Folders,
    ) -> Result<Option<Identity>, DiskError> {
        let version = want.version();
        if self.pins.may_be_pinned(&version) {
            let name = version.to_string();
            if let Some(found) = look_at(&self.pins.folder, &name, &name).await? {
                return Ok(Some(found));
            }
        }
        self.base.directory.look_at_path(&want.path, folders).await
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
    tracing::warn!(target: log_target::SEGMENT, %error, "a file is lost");
    Ok(None)
}
