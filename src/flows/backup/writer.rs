//! Writes to a directory of backups, as its only writer.
//!
//! The ledger lists the stored files that a backup has written and that no document may need: those of a run that
//! failed, and those of removed backups. Only a file that was in the ledger is ever removed.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::claims::{Claim, other_claim};
use super::directory::{Backups, DOCUMENTS, FILES, MARK, Mark, NEWER};
use super::document::{Document, Entry, VERSION};
use super::error::BackupError;
use super::files::BackupFiles;
use crate::flows::backup::claims;
use crate::store::blocking::digests::open_regular;
use crate::store::blocking::direct::DirectFile;
use crate::store::blocking::disk::{PathError, StagingDisk};
use crate::store::blocking::host_disk::{HostDisk, flush_folder};
use crate::store::blocking::landing::{StagingFile, have_directory};
use crate::store::blocking::new_file::close_folder;

/// File of the ledger. Its lock is that of the directory, also for versions without a mark.
const LEDGER: &str = "copied";
/// Number of files that are copied at the same time.
pub(super) const COPIERS: usize = 4;
/// Number of shards whose versions are asked for at the same time, and whose growing files are copied. A shard without
/// a leader takes seconds.
pub(super) const HOLDERS: usize = 8;
/// Types of ext4, XFS and btrfs in statfs(2). On network file systems, syncfs(2) may succeed without any effect.
const FLUSHED_AS_A_WHOLE: [u32; 3] = [0xef53, 0x5846_5342, 0x9123_683e];

/// Directory of backups that no other process changes.
pub(super) struct Writer {
    pub(super) backups: Backups,
    ledger: Mutex<File>,
    /// Entries that the ledger had at the start, and those of growing files that this run has given up.
    pub(super) leftovers: Vec<Entry>,
    /// SHA-256 of each content that an earlier backup lists.
    pub(super) listed: BTreeSet<String>,
    /// Claim in place of the lock, if the file system has no locks.
    pub(super) claim: Option<Claim>,
    files: BackupFiles<HostDisk>,
}

impl Writer {
    /// Opens a directory, and creates it if it is missing.
    pub(super) fn open(dir: &Path) -> Result<Self, BackupError> {
        let backups = Backups { dir: dir.to_owned() };
        take(&backups)?;
        let path = dir.join(LEDGER);
        let at = BackupError::disk(&path);
        let mut ledger =
            OpenOptions::new().create(true).mode(0o600).read(true).append(true).open(&path).map_err(&at)?;
        let busy = |claim| BackupError::Busy { directory: dir.to_owned(), claim };
        let claim = match ledger.try_lock() {
            Ok(()) => None,
            Err(TryLockError::WouldBlock) => return Err(busy(None)),
            Err(TryLockError::Error(_)) => {
                Some(Claim::new(dir, claims::BACKUP).map_err(BackupError::disk(dir))?)
            }
        };
        if let Some(other) = other_claim(dir, claims::BACKUP, claim.as_ref())? {
            return Err(busy(Some(other)));
        }
        let mut lines = Vec::new();
        ledger.read_to_end(&mut lines).map_err(&at)?;
        if lines.last().is_some_and(|last| *last != b'\n') {
            ledger.write_all(b"\n").map_err(&at)?;
        }
        let lines = lines.split(|byte| *byte == b'\n');
        let leftovers = lines.filter_map(|line| serde_json::from_slice(line).ok()).collect();
        #[allow(clippy::unnecessary_cast, reason = "the type differs between architectures")]
        let has_syncfs = crate::uring::syncfs_reports_errors()
            && rustix::fs::fstatfs(&ledger).is_ok_and(|of| FLUSHED_AS_A_WHOLE.contains(&(of.f_type as u32)));
        let disk = match has_syncfs {
            true => HostDisk::with_whole_flush(ledger.try_clone().map_err(&at)?),
            false => HostDisk::default(),
        };
        let files = BackupFiles::open(disk, dir, COPIERS.max(HOLDERS));
        Ok(Self { backups, ledger: Mutex::new(ledger), leftovers, listed: BTreeSet::new(), claim, files })
    }

    /// Creates the file of a copier. Dropping the value removes the file.
    pub(super) fn create(&self, copier: usize) -> Result<StagingFile<HostDisk>, BackupError> {
        self.files.create(copier).map_err(refused)
    }

    /// Gives a copier's complete file the name of its content.
    pub(super) fn store(&self, staging: StagingFile<HostDisk>, entry: &Entry) -> Result<(), BackupError> {
        self.note([entry])?;
        self.name(staging, entry)
    }

    /// Writes verified contents, and gives each file the name of its content.
    pub(super) fn store_all(&self, copier: usize, files: &[(Entry, &[u8])]) -> Result<(), BackupError> {
        self.note(files.iter().map(|(entry, _)| entry))?;
        for (entry, content) in files {
            let staging = self.create(copier)?;
            let mut file = DirectFile::new(&staging.file, entry.bytes);
            file.append(content).and_then(|()| file.finish()).map_err(BackupError::disk(staging.path()))?;
            self.name(staging, entry)?;
        }
        Ok(())
    }

    /// Renames a copier's file, whose entry is in the ledger.
    fn name(&self, staging: StagingFile<HostDisk>, entry: &Entry) -> Result<(), BackupError> {
        let path = self.backups.stored(&entry.sha256).map_err(BackupError::disk(staging.path()))?;
        self.files.store(staging, &path, self.listed.contains(&entry.sha256)).map_err(refused)
    }

    /// Makes the newly stored files durable, and then writes the document of a backup.
    pub(super) fn finish(&self, name: &str, document: &Document, new: &[&Entry]) -> Result<(), BackupError> {
        let dir = &self.backups.dir;
        let stored = new.iter().map(|entry| self.backups.stored(&entry.sha256));
        let stored = stored.collect::<io::Result<Vec<_>>>().map_err(BackupError::disk(dir))?;
        let forget_damage = || new.iter().for_each(|entry| self.backups.forget_damage(&entry.sha256));
        let path = self.backups.document_path(name);
        self.files
            .commit(&stored, forget_damage, &path, |file| write_json(file, document))
            .map_err(refused)?;
        write_mark(dir, document.number.unwrap_or_default())
    }

    /// Adds entries to the ledger.
    pub(super) fn note<'a>(&self, entries: impl IntoIterator<Item = &'a Entry>) -> Result<(), BackupError> {
        let mut lines = Vec::new();
        for entry in entries {
            serde_json::to_writer(&mut lines, entry).expect("plain values are written to memory");
            lines.push(b'\n');
        }
        self.with_ledger(|ledger| ledger.write_all(&lines))
    }

    /// Empties the ledger.
    pub(super) fn clear_ledger(&self) -> Result<(), BackupError> {
        self.with_ledger(|ledger| ledger.set_len(0))
    }

    fn with_ledger(&self, call: impl FnOnce(&mut File) -> io::Result<()>) -> Result<(), BackupError> {
        let done = call(&mut self.ledger.lock());
        done.map_err(BackupError::disk(&self.backups.dir.join(LEDGER)))
    }
}

fn refused(failed: PathError) -> BackupError {
    BackupError::Disk { path: failed.path, error: failed.error }
}

/// Marks a directory as one of backups, unless another program uses one of the names that backups need.
fn take(backups: &Backups) -> Result<(), BackupError> {
    let dir = &backups.dir;
    // A new directory is as private as the data root whose files it gets.
    have_directory(&mut HostDisk::default(), dir).map_err(BackupError::disk(dir))?;
    // The names are looked at before the mark, which another first run writes before it uses them.
    let used = [FILES, DOCUMENTS, LEDGER].into_iter().find(|name| is_used(&dir.join(name)));
    if !dir.join(MARK).exists() {
        if let Some(name) = used.filter(|_| !is_of_older_version(backups)) {
            let why =
                format!("`{name}` is here, and no backup has written it; choose an empty or new directory");
            return Err(BackupError::unusable(dir, why));
        }
        write_mark(dir, 0)?;
    }
    if backups.mark().version > VERSION {
        return Err(BackupError::unusable(&dir.join(MARK), NEWER));
    }
    let create = |folder: PathBuf| {
        let made = HostDisk::default().have_folders(&folder).and_then(|()| fs::metadata(&folder));
        // Earlier versions left these folders, and the files in them, open.
        if made.map_err(BackupError::disk(&folder))?.mode() & 0o077 != 0 {
            close_folder(&folder);
        }
        Ok(())
    };
    create(dir.join(DOCUMENTS)).and_then(|()| create(dir.join(FILES)))
}

/// Returns whether a path exists, and is anything but an empty folder.
fn is_used(path: &Path) -> bool {
    fs::read_dir(path)
        .map_or_else(|_| path.symlink_metadata().is_ok(), |mut entries| entries.next().is_some())
}

/// Returns whether a directory without a mark has a backup, or the traces of a first run that failed.
fn is_of_older_version(backups: &Backups) -> bool {
    let Ok(catalog) = backups.catalog() else { return false };
    let expected = br#"{"path":"#;
    let mut start = Vec::new();
    let read = open_regular(&backups.dir.join(LEDGER))
        .and_then(|ledger| ledger.take(expected.len() as u64).read_to_end(&mut start));
    !catalog.backups.is_empty() || (read.is_ok() && expected.starts_with(&start))
}

fn write_mark(dir: &Path, last: u64) -> Result<(), BackupError> {
    let path = dir.join(MARK);
    OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&path)
        .and_then(|file| write_json(&file, &Mark { version: VERSION, last }).and_then(|()| file.sync_all()))
        .map_err(BackupError::disk(&path))
}

fn write_json(file: &File, value: &impl serde::Serialize) -> io::Result<()> {
    let mut file = BufWriter::new(file);
    serde_json::to_writer(&mut file, value)?;
    file.flush()
}

pub(super) fn flush_path(folder: &Path) -> Result<(), BackupError> {
    File::open(folder).and_then(|folder| flush_folder(&folder)).map_err(BackupError::disk(folder))
}
