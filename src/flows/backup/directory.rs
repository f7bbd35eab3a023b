//! Directory of backups: a mark, content in files that are named by their SHA-256, and one document for each backup.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::document::{Backup, Document, Entry, VERSION, read_json, time_of};
use super::error::BackupError;
use super::report::{BackupCheck, BackupGap, BackupList, BackupNote, BackupSummary, GapKind};
use super::settings::Settings;
use crate::base::digest::FlatHasher;
use crate::base::problems::{Action, Tools, advice};
use crate::store::blocking::digests::{each_chunk_on_disk, leave_cache, open_regular};

/// File that marks the directory as one of backups.
pub(super) const MARK: &str = "ringway-backups.json";
/// Folder of the content.
pub(super) const FILES: &str = "files";
/// Folder of the documents.
pub(super) const DOCUMENTS: &str = "backups";
/// Extension of the empty file that exists beside a stored file with known damage.
const DAMAGED: &str = "damaged";
/// Reason for a file of a later version.
pub(super) const NEWER: &str = "a newer version of ringway has written it";

/// Directory of backups. All calls block; in an asynchronous runtime, call them on a thread that may block.
///
/// ```no_run
/// # use ringway::admin::backup::{BackupError, BackupOptions, Backups, RestoreOptions};
/// # use ringway::Engine;
/// # fn nightly(engine: &Engine, new_cluster: &Engine) -> Result<(), BackupError> {
/// Backups::create("/backup", engine, &BackupOptions::default().keep(30))?;
/// Backups::open("/backup")?.restore(new_cluster, &RestoreOptions::default())?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Backups {
    pub(super) dir: PathBuf,
}

/// Content of the mark.
#[derive(Serialize, Deserialize, Debug, Default)]
pub(super) struct Mark {
    pub(super) version: u32,
    /// Number of the last backup.
    #[serde(default)]
    pub(super) last: u64,
}

/// Documents of a directory.
#[derive(Debug, Default)]
pub(super) struct Catalog {
    /// Backups, the oldest first.
    pub(super) backups: Vec<Backup>,
    pub(super) unreadable: Vec<BackupNote>,
}

impl Backups {
    /// Opens a directory that has backups. Nothing is changed.
    ///
    /// # Errors
    /// The directory cannot be read, or is not one of backups.
    pub fn open(dir: impl AsRef<Path>) -> Result<Self, BackupError> {
        let dir = dir.as_ref();
        refuse_url(dir)?;
        match fs::metadata(dir.join(DOCUMENTS)) {
            Ok(facts) if facts.is_dir() => Ok(Self { dir: dir.to_owned() }),
            Err(error) if !is_absent(&error) => Err(BackupError::disk(dir)(error)),
            Ok(_) | Err(_) => {
                let why =
                    advice!("no backups are here; {} makes the first one", Action::CreateBackup.or_call())
                        .text(Tools::Commands);
                Err(BackupError::NotFound { why: format!("{}: {why}", dir.display()) })
            }
        }
    }

    /// Returns the backups.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub fn list(&self) -> Result<BackupList, BackupError> {
        let Catalog { backups, unreadable } = self.catalog()?;
        let summary = |Backup { name, document }: Backup| BackupSummary {
            name,
            number: document.number,
            shards: document.shards.len(),
            files: document.entries().count(),
            bytes: document.bytes(),
            complete: document.is_complete(),
            layout: document.settings.as_ref().and_then(Settings::layout),
            cluster: document.cluster,
            founding: document.founding,
        };
        Ok(BackupList { backups: backups.into_iter().map(summary).collect(), unreadable })
    }

    /// Compares every stored file that a backup needs with its SHA-256. Damage is noted in the directory, and the next
    /// backup writes the file again if the cluster still has its content.
    ///
    /// # Errors
    /// [`BackupError::Damaged`] with the findings, or the directory cannot be read.
    pub fn check(&self) -> Result<BackupCheck, BackupError> {
        for document in fs::read_dir(self.dir.join(DOCUMENTS)).into_iter().flatten().flatten() {
            let _the_catalog_names_a_failure = open_regular(&document.path()).map(|file| leave_cache(&file));
        }
        let mut catalog = self.catalog()?;
        let entries = catalog.backups.iter().flat_map(|backup| backup.document.entries());
        let stored: BTreeMap<&str, &Entry> = entries.map(|entry| (entry.sha256.as_str(), entry)).collect();
        let mut check = BackupCheck { files: stored.len(), ..BackupCheck::default() };
        let mut damaged = BTreeMap::new();
        for entry in stored.into_values() {
            check.bytes = check.bytes.saturating_add(entry.bytes);
            match self.verify(entry) {
                Ok(()) => self.forget_damage(&entry.sha256),
                Err(error) if is_shortage(&error) => return Err(BackupError::disk(&self.dir)(error)),
                Err(error) => drop(damaged.insert(entry.sha256.clone(), self.note_damage(entry, &error))),
            }
        }
        if !damaged.is_empty() {
            // Backups may have been removed meanwhile, with their files.
            catalog = self.catalog()?;
        }
        let mut names = BTreeSet::new();
        let mut affected = BTreeSet::new();
        for part in catalog.backups.iter().flat_map(|backup| &backup.document.shards) {
            for entry in &part.segments {
                let Some(why) = damaged.get(&entry.sha256) else { continue };
                names.insert(entry.sha256.clone());
                affected.insert(BackupGap::new(part.shard, Some(&entry.path), GapKind::Damaged, why));
            }
        }
        (check.damaged, check.affected) = (names.into_iter().collect(), affected.into_iter().collect());
        check.unreadable = catalog.unreadable;
        match check.damaged.is_empty() && check.unreadable.is_empty() {
            true => Ok(check),
            false => Err(BackupError::Damaged(Box::new(check))),
        }
    }

    /// Reads the documents. A file that has neither the name nor the content of a document is another program's.
    pub(super) fn catalog(&self) -> Result<Catalog, BackupError> {
        let folder = self.dir.join(DOCUMENTS);
        let mut catalog = Catalog::default();
        for entry in fs::read_dir(&folder).map_err(BackupError::disk(&folder))? {
            let path = entry.map_err(BackupError::disk(&folder))?.path();
            let name = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".json"));
            let Some(name) = name else { continue };
            let why = match read_json::<Document>(&path) {
                Ok(document) if document.version <= VERSION => {
                    catalog.backups.push(Backup { name: name.to_owned(), document });
                    continue;
                }
                Ok(_) => NEWER.to_owned(),
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) if error.raw_os_error().is_none() && time_of(name).is_none() => continue,
                Err(error) => error.to_string(),
            };
            catalog
                .unreadable
                .push(BackupNote::new(name, format!("{} cannot be read: {why}", path.display())));
        }
        sort(&mut catalog.backups);
        catalog.unreadable.sort_by(|one, other| one.backup.cmp(&other.backup));
        Ok(catalog)
    }

    /// Returns the content of the mark. The documents have the numbers too, so a damaged mark does no harm.
    pub(super) fn mark(&self) -> Mark {
        read_json(&self.dir.join(MARK)).unwrap_or_default()
    }

    pub(super) fn document_path(&self, name: &str) -> PathBuf {
        self.dir.join(DOCUMENTS).join(format!("{name}.json"))
    }

    /// Returns the path of a stored file. No text of a document leads to any other path.
    pub(super) fn stored(&self, sha256: &str) -> io::Result<PathBuf> {
        match sha256.len() == 64 && sha256.bytes().all(|sign| matches!(sign, b'0'..=b'9' | b'a'..=b'f')) {
            true => Ok(self.dir.join(FILES).join(&sha256[..2]).join(sha256)),
            false => Err(io::Error::other("the document has no valid SHA-256 for it")),
        }
    }

    /// Reads the stored file of an entry from the disk, and compares it with its name.
    pub(super) fn verify(&self, entry: &Entry) -> io::Result<()> {
        let mut hasher = FlatHasher::new();
        each_chunk_on_disk(&self.stored(&entry.sha256)?, |bytes| hasher.update(bytes))?;
        match hasher.finish().to_string() == entry.sha256 {
            true => Ok(()),
            false => Err(other_content()),
        }
    }

    /// Returns whether the stored file of an entry exists, has its size, and has no known damage.
    pub(super) fn has(&self, entry: &Entry) -> bool {
        self.stored(&entry.sha256).is_ok_and(|path| {
            fs::metadata(&path).is_ok_and(|facts| facts.is_file() && facts.len() == entry.bytes)
                && !path.with_extension(DAMAGED).exists()
        })
    }

    /// Notes that a stored file is damaged, and returns a description. The file stays: most of it may be right.
    pub(super) fn note_damage(&self, entry: &Entry, error: &io::Error) -> String {
        let Ok(path) = self.stored(&entry.sha256) else { return error.to_string() };
        if is_absent(error) {
            return format!("{} is missing in the backup", path.display());
        }
        if is_shortage(error) {
            return format!("{} cannot be read now: {error}", path.display());
        }
        let remedy = match File::create_new(path.with_extension(DAMAGED)) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => "remove it, and the next backup",
            Ok(_) | Err(_) => "the next backup",
        };
        format!(
            "{} is damaged in the backup: {error}; {remedy} writes it again if the cluster has it",
            path.display()
        )
    }

    /// Removes the note of damage. A note that stays costs one more copy of the file.
    pub(super) fn forget_damage(&self, sha256: &str) {
        let _rarely_there =
            self.stored(sha256).and_then(|path| fs::remove_file(path.with_extension(DAMAGED)));
    }
}

/// Returns the error for a stored file that does not have its digest.
pub(super) fn other_content() -> io::Error {
    io::Error::other("it has other content")
}

/// Returns whether the process or the host lacks descriptors or memory, which says nothing about a file.
pub(super) fn is_shortage(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE | libc::ENOMEM))
}

pub(super) fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}

/// Sorts backups by their numbers. One without a number comes before the first backup that has found it in the
/// directory, or last if none has: an older version may still write to the directory.
fn sort(backups: &mut [Backup]) {
    let mut found_by: BTreeMap<String, u64> = BTreeMap::new();
    for Backup { document, .. } in backups.iter() {
        let Some(number) = document.number else { continue };
        for name in &document.follows {
            found_by.entry(name.clone()).and_modify(|first| *first = number.min(*first)).or_insert(number);
        }
    }
    backups.sort_by_cached_key(|backup| {
        let unnumbered = || match backup.is_renamed() {
            true => 0,
            false => found_by.get(&backup.name).copied().unwrap_or(u64::MAX),
        };
        let number = backup.document.number;
        (number.unwrap_or_else(unnumbered), number.is_some(), !backup.is_renamed(), backup.name.clone())
    });
}

/// Refuses a URL, which would become a local folder such as `s3:`. A folder of that name is reached as `./s3:`.
pub(super) fn refuse_url(dir: &Path) -> Result<(), BackupError> {
    let text = dir.to_string_lossy();
    let is_scheme = |scheme: &str| {
        scheme.starts_with(|one: char| one.is_ascii_alphabetic())
            && scheme.chars().all(|one| one.is_ascii_alphanumeric() || "+-.".contains(one))
    };
    match text.trim_start().split_once("://") {
        Some((scheme, _)) if is_scheme(scheme) => Err(BackupError::Url { given: text.to_string() }),
        Some(_) | None => Ok(()),
    }
}
