//! Directory of backups: content in files that are named by their SHA-256, and one document for each backup.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use ringway::engine::flat_digest;
use serde::{Deserialize, Serialize};

use crate::cli::exit::{Exit, Failure};

/// Version of the documents.
const VERSION: u32 = 1;
/// Folder of the content.
const FILES: &str = "files";
/// Folder of the documents.
const BACKUPS: &str = "backups";
/// List of the files that an unfinished backup has copied.
const COPIED: &str = "copied";

/// Document of a backup.
#[derive(Serialize, Deserialize, Debug)]
pub(super) struct Backup {
    pub(super) version: u32,
    /// Id of the cluster.
    pub(super) cluster: String,
    pub(super) shards: Vec<ShardBackup>,
}

/// Version of a shard that was backed up.
#[derive(Serialize, Deserialize, Debug)]
pub(super) struct ShardBackup {
    pub(super) shard: u32,
    /// Log index of the version.
    pub(super) index: u64,
    pub(super) segments: Vec<Entry>,
}

/// File of a backup.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(super) struct Entry {
    pub(super) path: String,
    pub(super) bytes: u64,
    /// SHA-256 of the content, which is also the name of the file with it.
    pub(super) sha256: String,
    /// Root of the content's digest tree, by which a manifest knows it.
    pub(super) root: String,
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(super) tier: u8,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) labels: Vec<(String, String)>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(tier: &u8) -> bool {
    *tier == 0
}

/// Directory of backups.
#[derive(Debug)]
pub(super) struct Store {
    dir: PathBuf,
}

/// Directory of backups that no other process changes.
pub(super) struct Locked {
    pub(super) store: Store,
    copied: File,
}

impl Store {
    /// Opens a directory that exists.
    pub(super) fn open(dir: &Path) -> Result<Self, Failure> {
        if !dir.join(BACKUPS).is_dir() {
            let why = "no backups are here; `ringway backup create` makes the first one";
            return Err(Failure::new(Exit::Usage, why).at(dir.display()));
        }
        Ok(Self { dir: dir.to_owned() })
    }

    /// Returns all backups, the oldest first.
    pub(super) fn backups(&self) -> Result<Vec<(String, Backup)>, Failure> {
        let mut all = Vec::new();
        for entry in fs::read_dir(self.dir.join(BACKUPS))? {
            let path = entry?.path();
            let name = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".json"));
            let Some(name) = name else { continue };
            let unusable = |why: &dyn std::fmt::Display| Failure::new(Exit::Config, why).at(path.display());
            let backup: Backup =
                serde_json::from_slice(&fs::read(&path)?).map_err(|error| unusable(&error))?;
            if backup.version > VERSION {
                return Err(unusable(&"a newer version of ringway has written this backup"));
            }
            all.push((name.to_owned(), backup));
        }
        all.sort_by(|(one, _), (other, _)| one.cmp(other));
        Ok(all)
    }

    /// Returns the file with some content.
    pub(super) fn file(&self, sha256: &str) -> PathBuf {
        let folder = sha256.get(..2).unwrap_or_default();
        self.dir.join(FILES).join(folder).join(sha256)
    }

    /// Returns whether the file of an entry has the right content.
    pub(super) fn is_sound(&self, entry: &Entry) -> bool {
        flat_digest(&self.file(&entry.sha256)).is_ok_and(|(digest, _)| digest.to_string() == entry.sha256)
    }

    /// Returns whether the file of an entry exists and has its size.
    fn has(&self, entry: &Entry) -> bool {
        fs::metadata(self.file(&entry.sha256)).is_ok_and(|facts| facts.len() == entry.bytes)
    }

    /// Returns the content that the directory already has, by the roots of its digest trees.
    pub(super) fn known(&self) -> Result<BTreeMap<String, Entry>, Failure> {
        let mut known = BTreeMap::new();
        for (_, backup) in self.backups()? {
            let entries = backup.shards.into_iter().flat_map(|shard| shard.segments);
            known.extend(entries.filter(|entry| self.has(entry)).map(|entry| (entry.root.clone(), entry)));
        }
        // A backup that was interrupted has not made its files durable, so they are read again.
        if let Ok(copied) = File::open(self.dir.join(COPIED)) {
            for line in BufReader::new(copied).lines() {
                let Ok(entry) = serde_json::from_str::<Entry>(&line?) else { break };
                if !known.contains_key(&entry.root) && self.is_sound(&entry) {
                    known.insert(entry.root.clone(), entry);
                }
            }
        }
        Ok(known)
    }
}

impl Locked {
    /// Opens a directory to change it, and creates it if it is missing.
    pub(super) fn open(dir: &Path) -> Result<Self, Failure> {
        let at = |error: io::Error| Failure::from(error).at(dir.display());
        let files = dir.join(FILES);
        // A new directory is as private as the data root whose files it gets.
        fs::DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(at)?;
        fs::create_dir_all(dir.join(BACKUPS)).and_then(|()| fs::create_dir_all(&files)).map_err(at)?;
        let copied = OpenOptions::new().create(true).append(true).open(dir.join(COPIED)).map_err(at)?;
        copied.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => {
                Failure::failed("another backup to this directory runs").at(dir.display())
            }
            TryLockError::Error(error) => at(error),
        })?;
        for entry in fs::read_dir(&files).map_err(at)? {
            // Files outside of the folders were being written when an earlier backup ended.
            let entry = entry.map_err(at)?;
            if entry.file_type().map_err(at)?.is_file() {
                fs::remove_file(entry.path()).map_err(at)?;
            }
        }
        Ok(Self { store: Store { dir: dir.to_owned() }, copied })
    }

    /// Returns the path of a new file, which gets its name later.
    pub(super) fn new_file(&self, number: usize) -> PathBuf {
        self.store.dir.join(FILES).join(format!("new-{number}"))
    }

    /// Gives a complete file the name of its content.
    pub(super) fn keep(&self, new: &Path, entry: &Entry) -> io::Result<()> {
        let file = self.store.file(&entry.sha256);
        fs::create_dir_all(file.parent().expect("it has a folder"))?;
        fs::rename(new, file)?;
        let mut line = serde_json::to_vec(entry)?;
        line.push(b'\n');
        (&self.copied).write_all(&line)
    }

    /// Makes all files durable, and then writes the document of a backup.
    pub(super) fn finish(&self, name: &str, backup: &Backup) -> Result<(), Failure> {
        rustix::fs::syncfs(&self.copied).map_err(io::Error::from)?;
        let folder = self.store.dir.join(BACKUPS);
        let (new, path) = (folder.join("new"), folder.join(format!("{name}.json")));
        let mut file = File::create(&new)?;
        serde_json::to_writer(&mut file, backup).map_err(io::Error::from)?;
        file.sync_all()?;
        fs::rename(new, path)?;
        File::open(folder)?.sync_all()?;
        self.copied.set_len(0)?;
        Ok(())
    }

    /// Removes backups, and the files that no other backup needs. Returns the number of removed files.
    pub(super) fn remove(&self, names: &[String]) -> Result<usize, Failure> {
        let (gone, left): (Vec<_>, Vec<_>) =
            self.store.backups()?.into_iter().partition(|(name, _)| names.contains(name));
        let files = |backups: &[(String, Backup)]| -> BTreeSet<String> {
            let shards = backups.iter().flat_map(|(_, backup)| &backup.shards);
            shards.flat_map(|shard| &shard.segments).map(|entry| entry.sha256.clone()).collect()
        };
        for (name, _) in &gone {
            fs::remove_file(self.store.dir.join(BACKUPS).join(format!("{name}.json")))?;
        }
        File::open(self.store.dir.join(BACKUPS))?.sync_all()?;
        let needed = files(&left);
        let mut removed = 0;
        for sha256 in files(&gone).difference(&needed) {
            match fs::remove_file(self.store.file(sha256)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error.into()),
                done => removed += usize::from(done.is_ok()),
            }
        }
        Ok(removed)
    }
}
