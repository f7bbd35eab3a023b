//! Copies a tree of files, folders and links into a directory, so that a repetition resumes the copy.
//!
//! The folder `.ringway` marks a copy that is not complete. A repetition needs that mark, and accepts only entries of
//! the tree, with the tree's content. It also accepts a complete copy. No file is ever replaced.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};
use std::path::Path;

use super::disk::{Existing, FoundEntry, PathDisk, PathError};
use super::landing::{Names, StagingFile, flush_staged, have_directory, remove_leftovers};
use super::outline::Shape;
use super::paths::join;
use super::placer::{UNFINISHED, is_staged_name};
use crate::state::manifest::RESERVED_COMPONENT;
use crate::store::segment::Attributes;

/// File, folder or link of a tree.
#[derive(Debug)]
pub struct TreeEntry {
    /// Folder or link. `None` for a file.
    pub shape: Option<Shape>,
    /// Mode and time of a file or a folder.
    pub attributes: Attributes,
}

/// Contents of the files of a tree.
pub trait TreeSource {
    /// Reason why a content cannot be read or written.
    type Error;

    /// Writes the content of a path.
    fn write(&self, path: &str, file: &mut dyn Write) -> Result<(), Self::Error>;
    /// Reads a file, and returns whether it has just the content of a path.
    fn compare(&self, path: &str, file: &mut dyn Read) -> Result<bool, Self::Error>;
}

/// Result of a copy that has tried each file.
#[derive(Debug)]
pub struct CopiedTree<E> {
    /// Paths of the files that are durable in the directory.
    pub files: Vec<String>,
    /// Paths of the other files, with the reasons.
    pub failed: Vec<(String, E)>,
}

/// Reason why a copy has stopped.
#[derive(Debug)]
pub enum TreeCopyError<E> {
    /// The entry at this path of the directory is not from a copy of the tree. Nothing in the directory was changed.
    Foreign(String),
    /// The file at this path of the directory cannot be compared. Nothing in the directory was changed.
    Uncompared(String, E),
    /// The disk refuses.
    Disk(PathError),
}

impl<E> From<PathError> for TreeCopyError<E> {
    fn from(error: PathError) -> Self {
        Self::Disk(error)
    }
}

/// Copy of a tree into one directory.
pub struct TreeCopy<'a, D, S> {
    /// Disk of the directory.
    pub disk: D,
    /// Directory, which is missing or empty, or has an earlier copy of the tree.
    pub directory: &'a Path,
    /// Entries by their paths, which stay inside of the directory.
    pub entries: &'a BTreeMap<String, TreeEntry>,
    /// Contents of the files.
    pub source: &'a S,
    /// Random number for the temporary names. With equal names, a run could rename the unfinished file of another one.
    pub random: u64,
}

impl<D: PathDisk, S: TreeSource> TreeCopy<'_, D, S> {
    /// Lands the entries that the directory lacks. The copy goes on after a file whose content does not come.
    pub fn run(mut self) -> Result<CopiedTree<S::Error>, TreeCopyError<S::Error>> {
        let directory = self.directory;
        have_directory(&mut self.disk, directory).map_err(PathError::at(directory))?;
        let found = self.survey()?;
        let is_complete = self.entries.keys().all(|path| found.contains(path));
        // Without the mark, a part of the tree is somebody's directory, such as the one that has lost the rest.
        if let Some(first) = found.first()
            && !found.contains(RESERVED_COMPONENT)
            && !is_complete
        {
            return Err(TreeCopyError::Foreign(first.clone()));
        }
        let private = directory.join(RESERVED_COMPONENT);
        let mut names = Names::below(directory);
        self.disk.have_folders(&private).map_err(PathError::at(directory))?;
        names.note(&private);
        names.flush(&mut self.disk)?;
        remove_leftovers(&mut self.disk, &private, UNFINISHED).map_err(PathError::at(&private))?;

        let copied = self.land_files(&found, &mut names)?;
        // Links come after the files, so that no file is written through one.
        for (path, entry) in self.entries {
            if let Some(Shape::Link(target)) = &entry.shape
                && !found.contains(path)
            {
                let place = directory.join(path);
                self.disk.symlink(target, &place).map_err(PathError::at(&place))?;
            }
        }
        names.flush(&mut self.disk)?;
        self.finish_folders()?;
        if copied.failed.is_empty() {
            self.disk.remove_folder(&private).map_err(PathError::at(&private))?;
            names.note(&private);
            names.flush(&mut self.disk)?;
        }
        Ok(copied)
    }

    /// Returns the paths of the entries that the directory has already. Refuses a directory with any other entry.
    fn survey(&mut self) -> Result<BTreeSet<String>, TreeCopyError<S::Error>> {
        let mut all = BTreeSet::new();
        let mut folders = vec![String::new()];
        while let Some(folder) = folders.pop() {
            let here = self.directory.join(&folder);
            for name in self.disk.list(&here).map_err(PathError::at(&here))? {
                let Some(name) = name.to_str() else {
                    return Err(TreeCopyError::Foreign(join(&folder, &name.to_string_lossy())));
                };
                if folder == RESERVED_COMPONENT && is_staged_name(name) {
                    continue;
                }
                let path = join(&folder, name);
                let place = here.join(name);
                let Some(found) = self.disk.find(&place).map_err(PathError::at(&place))? else { continue };
                if !self.is_expected(&path, &found) {
                    return Err(TreeCopyError::Foreign(path));
                }
                if found == FoundEntry::Folder {
                    folders.push(path.clone());
                }
                all.insert(path);
            }
        }
        // The contents come last, because a foreign name is much cheaper to find.
        let entries = self.entries;
        for path in all.iter().filter(|path| entries.get(*path).is_some_and(|entry| entry.shape.is_none())) {
            let place = self.directory.join(path);
            let mut file = self.disk.open_file(&place).map_err(PathError::at(&place))?;
            match self.source.compare(path, &mut file) {
                Ok(true) => {}
                Ok(false) => return Err(TreeCopyError::Foreign(path.clone())),
                Err(error) => return Err(TreeCopyError::Uncompared(path.clone(), error)),
            }
        }
        Ok(all)
    }

    /// Returns whether a copy would have made this kind of entry at a path.
    fn is_expected(&self, path: &str, found: &FoundEntry) -> bool {
        let expected = match self.entries.get(path).map(|entry| &entry.shape) {
            Some(None) => FoundEntry::File,
            Some(Some(Shape::Folder(_))) => FoundEntry::Folder,
            Some(Some(Shape::Link(target))) => FoundEntry::Link(target.into()),
            None if path == RESERVED_COMPONENT => FoundEntry::Folder,
            None => return false,
        };
        *found == expected
    }

    /// Makes the folders, and gives the files their names. Notes the names of all entries, also of the found ones.
    fn land_files(
        &mut self,
        found: &BTreeSet<String>,
        names: &mut Names,
    ) -> Result<CopiedTree<S::Error>, PathError> {
        let mut copied = CopiedTree { files: Vec::new(), failed: Vec::new() };
        for (path, entry) in self.entries {
            let place = self.directory.join(path);
            let at = PathError::at(&place);
            names.note(&place);
            match (&entry.shape, found.contains(path)) {
                (Some(Shape::Link(_)), _) => {}
                (Some(Shape::Folder(_)), false) => self.disk.have_folders(&place).map_err(at)?,
                (Some(Shape::Folder(_)), true) => {
                    // A run that lacked files has given the folder its mode, which may admit no further entry.
                    let attributes = Attributes { mode: entry.attributes.mode | 0o700, ..entry.attributes };
                    let folder = self.disk.open_folder(&place).map_err(at)?;
                    self.disk.set_attributes(&folder, attributes).map_err(at)?;
                }
                (None, true) => {
                    // Another program may have written the file, without a flush.
                    let file = self.disk.open_file(&place).map_err(at)?;
                    self.finish_in_place(&file, entry.attributes).map_err(at)?;
                    copied.files.push(path.clone());
                }
                (None, false) => match self.land_file(path, entry.attributes, names).map_err(at)? {
                    Ok(()) => copied.files.push(path.clone()),
                    Err(error) => copied.failed.push((path.clone(), error)),
                },
            }
        }
        Ok(copied)
    }

    /// Stages a file and gives it its name. The inner error is the source's.
    fn land_file(
        &mut self,
        path: &str,
        attributes: Attributes,
        names: &mut Names,
    ) -> io::Result<Result<(), S::Error>> {
        let temporary =
            self.directory.join(RESERVED_COMPONENT).join(format!("{UNFINISHED}{:016x}", self.random));
        let mut staging = StagingFile::create(&mut self.disk, temporary, 0o600)?;
        if let Err(error) = self.source.write(path, &mut staging.file) {
            return Ok(Err(error));
        }
        self.disk.set_attributes(&staging.file, attributes)?;
        let ready = staging.flush()?.close();
        names.give(&mut self.disk, ready, &self.directory.join(path), Existing::Keep).map(Ok)
    }

    /// Gives the folders their attributes. Inner ones come first, because a mode may close the way to them.
    fn finish_folders(&mut self) -> Result<(), PathError> {
        for (path, entry) in self.entries.iter().rev() {
            if matches!(entry.shape, Some(Shape::Folder(_))) {
                let place = self.directory.join(path);
                let folder = self.disk.open_folder(&place).map_err(PathError::at(&place))?;
                self.finish_in_place(&folder, entry.attributes).map_err(PathError::at(&place))?;
            }
        }
        Ok(())
    }

    fn finish_in_place(&mut self, file: &D::File, attributes: Attributes) -> io::Result<()> {
        self.disk.set_attributes(file, attributes)?;
        flush_staged(&mut self.disk, file)
    }
}
