//! Writes to a directory of backups, as its only writer.
//!
//! The ledger lists the stored files that a backup has written and that no document may need: those of a run that
//! failed, and those of removed backups. Only a file that was in the ledger is ever removed.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use rustix::io::Errno;

use super::claims::{Claim, other_claim};
use super::directory::{Backups, DOCUMENTS, FILES, MARK, Mark, NEWER};
use super::document::{Document, Entry, VERSION};
use super::error::BackupError;
use crate::backup::claims;
use crate::host::digests::open_regular;
use crate::host::direct::DirectFile;
use crate::host::new_file::{create_anew, replace_flushed};
use crate::host::placer::flush_folder;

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
    has_syncfs: bool,
}

impl Writer {
    /// Opens a directory, and creates it if it is missing.
    pub(super) fn open(dir: &Path) -> Result<Self, BackupError> {
        let backups = Backups { dir: dir.to_owned() };
        take(&backups)?;
        let path = dir.join(LEDGER);
        let at = BackupError::disk(&path);
        let mut ledger = OpenOptions::new().create(true).read(true).append(true).open(&path).map_err(&at)?;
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
        let writer = Self {
            backups,
            ledger: Mutex::new(ledger),
            leftovers,
            listed: BTreeSet::new(),
            claim,
            has_syncfs,
        };
        (0..COPIERS.max(HOLDERS)).for_each(|copier| writer.discard(copier));
        Ok(writer)
    }

    /// Returns the path of the file that a copier writes.
    pub(super) fn unfinished(&self, copier: usize) -> PathBuf {
        self.backups.dir.join(FILES).join(format!("new-{copier}"))
    }

    /// Creates the file of a copier, for a content of this size.
    pub(super) fn create(&self, copier: usize, bytes: u64) -> Result<DirectFile<File>, BackupError> {
        let path = self.unfinished(copier);
        let created = create_anew(&path, 0o666).map(|file| DirectFile::new(file, bytes));
        created.map_err(BackupError::disk(&path))
    }

    /// Removes the unfinished file of a copier.
    pub(super) fn discard(&self, copier: usize) {
        let _rarely_there = fs::remove_file(self.unfinished(copier));
    }

    /// Gives a copier's complete file the name of its content.
    pub(super) fn store(&self, copier: usize, file: File, entry: &Entry) -> Result<(), BackupError> {
        self.note([entry])?;
        self.name(copier, file, entry)
    }

    /// Writes verified contents, and gives each file the name of its content.
    pub(super) fn store_all(&self, copier: usize, files: &[(Entry, &[u8])]) -> Result<(), BackupError> {
        self.note(files.iter().map(|(entry, _)| entry))?;
        let unfinished = self.unfinished(copier);
        files.iter().try_for_each(|(entry, content)| {
            let mut file = self.create(copier, entry.bytes)?;
            let file =
                file.append(content).and_then(|()| file.finish()).map_err(BackupError::disk(&unfinished))?;
            self.name(copier, file, entry)
        })
    }

    /// Renames a copier's file, whose entry is in the ledger.
    fn name(&self, copier: usize, file: File, entry: &Entry) -> Result<(), BackupError> {
        let unfinished = self.unfinished(copier);
        let path = self.backups.stored(&entry.sha256).map_err(BackupError::disk(&unfinished))?;
        // A network file system reports a failed write only once, and a close would swallow it. Earlier backups may
        // rely on the name, and later ones then trust the file by its size, which a power cut can keep alone.
        if !self.has_syncfs || self.listed.contains(&entry.sha256) || path.exists() {
            file.sync_all().map_err(BackupError::disk(&unfinished))?;
        }
        drop(file);
        let folder = path.parent().expect("a stored file has a folder");
        let renamed = match fs::rename(&unfinished, &path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                fs::create_dir_all(folder).and_then(|()| fs::rename(&unfinished, &path))
            }
            renamed => renamed,
        };
        renamed.map_err(BackupError::disk(&path))
    }

    /// Makes the newly stored files durable, and then writes the document of a backup.
    pub(super) fn finish(&self, name: &str, document: &Document, new: &[&Entry]) -> Result<(), BackupError> {
        self.flush(new)?;
        new.iter().for_each(|entry| self.backups.forget_damage(&entry.sha256));
        let folder = self.backups.dir.join(DOCUMENTS);
        let (unfinished, path) = (folder.join("new"), self.backups.document_path(name));
        let written = replace_flushed(&path, &unfinished, 0o666, |file| write_json(file, document));
        if written.is_err() {
            let _replaced_by_the_next_backup = fs::remove_file(&unfinished);
        }
        written.map_err(BackupError::disk(&path))?;
        flush_path(&folder)?;
        write_mark(&self.backups.dir, document.number.unwrap_or_default())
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
        let done = call(&mut self.ledger.lock().unwrap_or_else(PoisonError::into_inner));
        done.map_err(BackupError::disk(&self.backups.dir.join(LEDGER)))
    }

    fn flush(&self, new: &[&Entry]) -> Result<(), BackupError> {
        if self.has_syncfs {
            match rustix::fs::syncfs(&*self.ledger.lock().unwrap_or_else(PoisonError::into_inner)) {
                Ok(()) => return Ok(()),
                // The host refuses the call. Any other error may be that of a write, which is reported only once.
                Err(Errno::NOSYS | Errno::PERM | Errno::INVAL) => {}
                Err(errno) => {
                    return Err(BackupError::Disk { path: self.backups.dir.clone(), error: errno.into() });
                }
            }
        }
        let dir = &self.backups.dir;
        let mut folders = BTreeSet::from([dir.clone(), dir.join(FILES)]);
        for entry in new {
            let path = self.backups.stored(&entry.sha256).map_err(BackupError::disk(dir))?;
            open_regular(&path).and_then(|file| file.sync_all()).map_err(BackupError::disk(&path))?;
            folders.extend(path.parent().map(Path::to_owned));
        }
        folders.iter().try_for_each(|folder| flush_path(folder))
    }
}

/// Marks a directory as one of backups, unless another program uses one of the names that backups need.
fn take(backups: &Backups) -> Result<(), BackupError> {
    let dir = &backups.dir;
    // A new directory is as private as the data root whose files it gets.
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(BackupError::disk(dir))?;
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
    let create = |folder: PathBuf| fs::create_dir_all(&folder).map_err(BackupError::disk(&folder));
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
    let (expected, mut start) = (br#"{"path":"#, Vec::new());
    let read = open_regular(&backups.dir.join(LEDGER))
        .and_then(|ledger| ledger.take(expected.len() as u64).read_to_end(&mut start));
    !catalog.backups.is_empty() || (read.is_ok() && expected.starts_with(&start))
}

fn write_mark(dir: &Path, last: u64) -> Result<(), BackupError> {
    let path = dir.join(MARK);
    File::create(&path)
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
