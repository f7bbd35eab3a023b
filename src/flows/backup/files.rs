//! Lands the stored files and the document of a backup.
//!
//! No stored file counts before a document names it. So the files get their names without a flush where the file system
//! allows that, and one flush before the document covers them all.

use std::io;
use std::path::{Path, PathBuf};

use super::directory::{DOCUMENTS, FILES};
use crate::store::blocking::disk::{Existing, PathDisk, PathError};
use crate::store::blocking::landing::{Names, StagingFile, replace_file};

/// Files in a directory of backups, for its only writer. Each copier has one temporary name.
pub struct BackupFiles<D> {
    disk: D,
    dir: PathBuf,
}

impl<D: PathDisk> BackupFiles<D> {
    /// Takes a directory, and removes the unfinished files that this number of copiers may have left.
    pub fn open(disk: D, dir: &Path, copiers: usize) -> Self {
        let mut files = Self { disk, dir: dir.to_owned() };
        for copier in 0..copiers {
            let _rarely_there = files.disk.remove(&files.unfinished(copier));
        }
        files
    }

    /// Creates the file of a copier.
    pub fn create(&self, copier: usize) -> Result<StagingFile<D>, PathError> {
        let path = self.unfinished(copier);
        StagingFile::create(&mut self.disk.clone(), path.clone(), 0o600).map_err(PathError::at(&path))
    }

    /// Gives a complete file the path of its content. `is_listed` says whether an earlier backup lists that content.
    pub fn store(&self, staging: StagingFile<D>, path: &Path, is_listed: bool) -> Result<(), PathError> {
        // A network file system reports a failed write only once, and a close would swallow it. Earlier backups may
        // rely on the name, and later ones then trust the file by its size, which a power cut can keep alone.
        let needs_flush =
            !self.disk.has_whole_flush() || is_listed || matches!(self.disk.find(path), Ok(Some(_)));
        let ready = if needs_flush {
            let unfinished = staging.path().to_owned();
            staging.flush().map_err(PathError::at(&unfinished))?.close()
        } else {
            staging.defer_flush()
        };
        // `commit` gets the paths again, together with those of an interrupted run.
        let mut names = Names::below(&self.dir);
        names.give(&mut self.disk.clone(), ready, path, Existing::Replace).map_err(PathError::at(path))
    }

    /// Makes the stored files at the `new` paths durable. Then calls `on_durable`, and lands the document.
    pub fn commit(
        &self,
        new: &[PathBuf],
        on_durable: impl FnOnce(),
        document: &Path,
        write: impl FnOnce(&mut D::File) -> io::Result<()>,
    ) -> Result<(), PathError> {
        let mut disk = self.disk.clone();
        let mut names = Names::below(&self.dir);
        // The first backup has made the folders of the directory, also if it stores no file.
        names.note_folder(&self.dir.join(FILES));
        names.flush_with_contents(&mut disk, new)?;
        on_durable();
        let unfinished = self.dir.join(DOCUMENTS).join("new");
        let written = replace_file(&mut disk, document, &unfinished, 0o600, write);
        written.map_err(PathError::at(document))?.flush(&mut disk)
    }

    fn unfinished(&self, copier: usize) -> PathBuf {
        self.dir.join(FILES).join(format!("new-{copier}"))
    }
}
