//! Finds one bucket in a directory of backups, and reads its contents.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use super::claims::Claim;
use super::directory::{Backups, Catalog};
use super::document::{Backup, ShardPart, time_of};
use super::error::BackupError;
use crate::base::buckets::BUCKET_RECORDS;
use crate::shard::types::buckets::BucketVersion;
use crate::store::blocking::digests::open_regular;

/// Bucket in one backup. No run removes that backup while the value exists.
pub struct SavedBucket {
    /// Name of the backup.
    pub backup: String,
    /// Time of the backup, in seconds since 1970.
    pub time: Option<u64>,
    /// Keys whose contents the directory has. Their ids are 0.
    pub keys: Vec<BucketVersion>,
    /// Paths that the backup lacks, each with the reason. An empty path stands for any.
    pub lacking: Vec<(String, String)>,
    /// Stored file of each root.
    files: BTreeMap<String, PathBuf>,
    _held: (File, Option<Claim>),
}

/// Returns the keys with a prefix in the newest backup that has a bucket, and that is not later than a time.
///
/// # Errors
/// The directory cannot be read, or has no such backup.
pub fn saved_bucket(
    backups: &Backups,
    bucket: &str,
    prefix: &str,
    at: Option<u64>,
) -> Result<SavedBucket, BackupError> {
    let Catalog { backups: all, unreadable } = backups.catalog()?;
    let record = format!("{BUCKET_RECORDS}{bucket}");
    let has_bucket = |part: &&ShardPart| part.segments.iter().any(|entry| entry.path == record);
    let is_early = |backup: &&Backup| at.is_none_or(|at| seconds_of(backup).is_some_and(|time| time <= at));
    let found = all
        .iter()
        .rev()
        .filter(is_early)
        .find_map(|backup| Some((backup, backup.document.shards.iter().find(has_bucket)?)));
    let Some((backup, part)) = found else {
        let early = if at.is_some() { " up to that time" } else { "" };
        let why = format!(
            "{}: no backup{early} has the bucket {bucket:?}; see `ringway backup list`",
            backups.dir.display()
        );
        return Err(BackupError::NotFound { why });
    };
    let mut saved = SavedBucket {
        backup: backup.name.clone(),
        time: seconds_of(backup),
        keys: Vec::new(),
        lacking: Vec::new(),
        files: BTreeMap::new(),
        _held: backups.hold(&backup.name)?,
    };
    let keys = format!("{bucket}/{prefix}");
    for entry in part.segments.iter().filter(|entry| entry.path.starts_with(&keys)) {
        let stored = backups.stored(&entry.sha256).and_then(|path| Ok((fs::metadata(&path)?.len(), path)));
        match stored {
            Ok((bytes, path)) if bytes == entry.bytes => {
                saved.files.insert(entry.root.clone(), path);
                let labels = entry.labels.clone();
                saved.keys.push(BucketVersion {
                    path: entry.path.clone(),
                    id: (0, 0),
                    root: entry.root.clone(),
                    bytes,
                    labels,
                });
            }
            Ok(_) => {
                saved.lacking.push((entry.path.clone(), "its file in the backup has another size".to_owned()))
            }
            Err(error) => {
                saved.lacking.push((entry.path.clone(), format!("its file in the backup: {error}")))
            }
        }
    }
    saved.lacking.extend(gaps_of(backup, part, &keys));
    let lacks_shard = |newer: &&Backup| {
        newer.document.missing.iter().any(|gap| gap.shard == part.shard && gap.path.is_none())
    };
    let newer = all.iter().rev().take_while(|newer| newer.name != backup.name).filter(is_early);
    saved.lacking.extend(newer.filter(lacks_shard).map(|newer| {
        (String::new(), format!("the newer backup {} lacks the shard of the bucket", newer.name))
    }));
    let is_meant = |name: &str| {
        name > &*backup.name && at.is_none_or(|at| time_of(name).is_none_or(|time| time.unsigned_abs() <= at))
    };
    let newer = unreadable.iter().filter(|note| is_meant(&note.backup));
    saved.lacking.extend(newer.map(|note| (String::new(), format!("a newer backup cannot be read: {note}"))));
    Ok(saved)
}

impl SavedBucket {
    /// Reads a part of the content with this root. The bytes are not verified.
    ///
    /// # Errors
    /// No key has this content, or its file cannot be read.
    pub fn read(&self, root: &str, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        let file = open_regular(self.files.get(root).ok_or(io::ErrorKind::NotFound)?)?;
        let mut part = vec![0; bytes];
        file.read_exact_at(&mut part, offset)?;
        Ok(part)
    }
}

/// Returns what a backup says that it lacks of the keys with this beginning.
fn gaps_of(backup: &Backup, part: &ShardPart, keys: &str) -> impl Iterator<Item = (String, String)> {
    let gaps = backup.document.missing.iter().filter(|gap| gap.shard == part.shard);
    let gaps = gaps.filter(move |gap| gap.path.as_ref().is_none_or(|path| path.starts_with(keys)));
    let stale = (String::new(), "the backup of the shard may lack acknowledged changes".to_owned());
    gaps.map(|gap| (gap.path.clone().unwrap_or_default(), format!("it was not backed up: {}", gap.why)))
        .chain(part.stale.then_some(stale))
}

fn seconds_of(backup: &Backup) -> Option<u64> {
    time_of(backup.document.name.as_ref().unwrap_or(&backup.name))?.try_into().ok()
}
