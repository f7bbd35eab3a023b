//! Lands groups of files with known digests in one directory. This is the part of a placer that works on any disk.

use std::io::{self, Read};
use std::path::Path;

use super::digests::tree_digest_of;
use super::disk::{Existing, StagingDisk};
use super::landing::{Flushed, Names, flush_staged, remove_leftovers};
use super::placer::{Incoming, PlaceError, Placed, UNFINISHED, Wanted, refused};
use super::staging::Staged;
use crate::base::ids::Digest;
use crate::state::manifest::{RESERVED_COMPONENT, SafePath};
use crate::store::segment::Attributes;

/// Function that writes the next bytes of a file.
pub type Append<'a> = dyn FnMut(&[u8]) -> io::Result<()> + 'a;

/// Directory of a placer, with paths relative to it. `create` also makes the folder of the staged files.
pub trait PlacingDisk: StagingDisk<File: Read> {
    /// Opens a regular file for reading. Returns `None` for any other entry.
    fn open_regular(&mut self, path: &Path) -> io::Result<Option<Self::File>>;
    /// Returns hexadecimal digits that no other temporary name has.
    fn new_id(&mut self) -> String;
    /// Lets `write` give an empty file its content. The expected size only chooses the way of writing.
    fn fill<T>(
        file: &Self::File,
        expected_bytes: u64,
        write: impl FnOnce(&mut Append<'_>) -> Result<T, PlaceError>,
    ) -> Result<T, PlaceError>;
    /// Returns the mode of a new file.
    fn mode_of(&self, attributes: Option<Attributes>) -> u32;
    /// Gives a new file its owner, its mode and its time.
    fn give_attributes(&self, file: &Self::File, attributes: Option<Attributes>) -> io::Result<()>;
}

/// Writer of verified files into the directory of a disk.
#[derive(Debug)]
pub struct Placer<D> {
    pub(super) disk: D,
    pub(super) names: Names,
    /// Memory of each thread that has staged files.
    pub(super) buffers: Vec<Vec<u8>>,
}

impl<D: PlacingDisk> Placer<D> {
    /// Takes a directory, and removes the unfinished files of earlier placers.
    pub fn open(disk: D) -> Self {
        // Mostly there is no such folder. If it is unusable, the first file that is staged tells why.
        let _only_takes_space =
            remove_leftovers(&mut disk.clone(), Path::new(RESERVED_COMPONENT), UNFINISHED);
        Self { disk, names: Names::below(Path::new("")), buffers: Vec::new() }
    }

    /// Gives free paths their contents, on this thread and with one flush of the contents. Returns the result of each.
    pub fn place_in_turn(&mut self, files: Vec<Incoming<impl Read>>) -> Vec<Result<Placed, PlaceError>> {
        self.place_by(files, Existing::Keep, Self::stage_in_turn, |_| Ok(()))
    }

    /// Makes the names of the placed files durable.
    pub fn flush(&mut self) -> io::Result<()> {
        self.names.flush(&mut self.disk).map_err(|failed| failed.error)
    }

    /// Has the files staged that their paths lack, and names them after that. `before_name` gets each of these paths.
    pub(super) fn place_by<R>(
        &mut self,
        files: Vec<Incoming<R>>,
        existing: Existing,
        stage: impl FnOnce(&mut Self, Vec<(Wanted, R)>) -> Vec<Result<Staged<D>, PlaceError>>,
        mut before_name: impl FnMut(&str) -> io::Result<()>,
    ) -> Vec<Result<Placed, PlaceError>> {
        let mut results = Vec::new();
        let mut paths = Vec::new();
        let mut contents = Vec::new();
        let mut disk = self.disk.clone();
        for (at, Incoming { path, wanted, content }) in files.into_iter().enumerate() {
            let found = match self.adopt(&mut disk, &path, wanted.root) {
                Err(PlaceError::Occupied) if existing == Existing::Replace => None,
                found => found.transpose(),
            };
            if found.is_none() {
                paths.push((at, path));
                contents.push((wanted, content));
            }
            results.push(found);
        }
        // A folder that the disk keeps open may be moved away while the files are written.
        disk = self.disk.clone();
        for ((at, path), staged) in paths.into_iter().zip(stage(self, contents)) {
            results[at] = Some(staged.and_then(|staged| {
                before_name(&path).map_err(PlaceError::Write)?;
                self.name(&mut disk, staged, &path, existing)
            }));
        }
        results.into_iter().map(|result| result.expect("each file was found or staged")).collect()
    }

    /// Gives a staged file its path.
    fn name(
        &mut self,
        disk: &mut D,
        staged: Staged<D>,
        path: &str,
        existing: Existing,
    ) -> Result<Placed, PlaceError> {
        // The lock of the open file keeps other placers from removing it before the rename.
        let Flushed { name, file: _locked } = staged.flushed;
        match self.names.give(disk, name, Path::new(path), existing).map_err(refused) {
            Ok(()) => Ok(Placed::Written),
            // A running node may have landed the same content while this copy was written.
            Err(PlaceError::Occupied) if existing == Existing::Keep => {
                self.adopt(disk, path, staged.root)?.ok_or(PlaceError::Occupied)
            }
            Err(error) => Err(error),
        }
    }

    /// Accepts the file at a path if it has this content. Returns `None` if nothing has the path.
    fn adopt(&mut self, disk: &mut D, path: &str, root: Digest) -> Result<Option<Placed>, PlaceError> {
        SafePath::parse(path).map_err(|error| PlaceError::Path { why: error.to_string() })?;
        let mut found = match disk.open_regular(Path::new(path)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            found => found.map_err(refused)?.ok_or(PlaceError::Occupied)?,
        };
        let (found_root, _) = tree_digest_of(&mut found).map_err(PlaceError::Write)?;
        if found_root != root {
            return Err(PlaceError::Occupied);
        }
        // Another program may have written the file, without a flush.
        flush_staged(disk, &found).map_err(PlaceError::Write)?;
        // An interrupted run may have given the name, and not flushed it.
        self.names.note(Path::new(path));
        Ok(Some(Placed::Present))
    }
}
