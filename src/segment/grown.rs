//! Files that were replicated while they grew. Their copies are in the private folder `tails/` until the file is
//! sealed. Sealing then moves no bytes: the copy is checked against the segment's root and lands like a fetched
//! segment.

use std::ops::Range;
use std::rc::Rc;

use crate::digest::ChunkList;
use crate::ids::{Digest, LogIndex};
use crate::limits::CHUNK_BYTES;
use crate::uring::{Buffer, Dir, Errno, File, OpenOptions};

use super::disk::bytes::{read_all, write_file};
use super::disk::identity::Identity;
use super::disk_error::{DiskError, Doing, failed, failed_at};
use super::file::hash::identity_of;
use super::file::stat::{absent, look_at};
use super::inventory::record::{Ownership, Record};
use super::landed::LandError;
use super::landed::Landed;
use super::path::RelativePath;
use super::quarantine::Why;
use super::staging::error::BeginError;
use super::staging::handle::Landing;
use super::staging::staging_file::Staging;
use super::store::{Store, Want};

/// Name of the folder inside of `.ringway`.
pub const FOLDER: &str = "tails";
/// Beginning of the names in `quarantine/` of copies that may have acknowledged appends.
const APPENDS: &str = "appends-";

impl Store {
    /// Opens the folder of growing files. Returns `None` if there has never been one.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn tails(&self) -> Result<Option<Dir>, DiskError> {
        match self.0.folders.private.open_dir(FOLDER).await {
            Ok(folder) => Ok(Some(folder)),
            Err(Errno::NOT_FOUND) => Ok(None),
            Err(errno) => Err(failed(Doing::Open, FOLDER)(errno)),
        }
    }

    /// Opens the folder of growing files, and creates it if it is absent.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn make_tails(&self) -> Result<Dir, DiskError> {
        let private = &self.0.folders.private;
        let folder = private.make_dir(FOLDER).await.map_err(failed(Doing::Create, FOLDER))?;
        private.sync().await.map_err(failed(Doing::SyncFolder, FOLDER))?;
        Ok(folder)
    }

    /// Opens the file to which this node's engine appends. `create` makes an empty one if there is none.
    ///
    /// # Errors
    /// There is no file, or a disk operation fails.
    pub async fn open_growing(&self, path: &RelativePath, create: bool) -> Result<File, DiskError> {
        let options = OpenOptions { write: true, create, ..OpenOptions::default() };
        let folder = match create {
            true => self.0.make_folder(path.folder()).await?,
            false => self.0.folder_of(path).await.map_err(failed(Doing::Open, path))?,
        };
        let file = folder.open(path.name(), options).await.map_err(failed(Doing::Open, path))?;
        if create {
            folder.sync().await.map_err(failed(Doing::SyncFolder, path))?;
        }
        Ok(file)
    }

    /// Gives a copy the name to which the engine appends from now on. Another file of that name is moved to quarantine.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn give_growing(&self, tails: &Dir, name: &str, path: &RelativePath) -> Result<(), DiskError> {
        let _name = self.0.names.lock(path.clone()).await;
        // After an attempt that failed half-way, the file under the name is the copy itself.
        let own = tails.stat_name(name).await.map_err(failed(Doing::Stat, path))?;
        let folder = self.0.make_folder(path.folder()).await?;
        let found = match folder.open(path.name(), OpenOptions::default()).await {
            Ok(old) => Some(identity_of(&old, path.as_str()).await?),
            Err(Errno::NOT_FOUND) => None,
            Err(errno) => return Err(failed(Doing::Open, path)(errno)),
        };
        if found.is_some_and(|found| found.inode == own.inode) {
            // A power cut between the two flushes below has left both names.
            tails.remove(name).await.map_err(failed(Doing::Unlink, path))?;
        } else {
            if let Some(found) = found {
                self.0.set_aside(&folder, path, &found, &Why::Unknown(found)).await?;
            }
            tails.rename(name, &folder, path.name()).await.map_err(failed(Doing::Rename, path))?;
        }
        folder.sync().await.map_err(failed(Doing::SyncFolder, path))?;
        tails.sync().await.map_err(failed(Doing::SyncFolder, FOLDER))
    }

    /// Moves the file of a former writer to quarantine, if it still has its name and is no segment. With a reason, its
    /// appends are listed by `appends_set_aside`. `opened` is the index at which the log has listed the growing file.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn set_growing_aside(
        &self,
        file: &File,
        path: &RelativePath,
        opened: Option<LogIndex>,
        why: Option<&str>,
    ) -> Result<(), DiskError> {
        let _name = self.0.names.lock(path.clone()).await;
        let Some((folder, own)) = self.named_growing(file, path, opened).await? else { return Ok(()) };
        match why {
            Some(why) => self.set_appends_aside(file, &folder, path.name(), path, why).await,
            None => {
                self.0.set_aside(&folder, path, &own, &Why::Unknown(own)).await?;
                folder.sync().await.map_err(failed(Doing::SyncFolder, path))
            }
        }
    }

    /// Removes the name of a growing file that Ringway owns, if the file still has it and is no segment.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn remove_growing(&self, file: &File, path: &RelativePath) -> Result<(), DiskError> {
        let _name = self.0.names.lock(path.clone()).await;
        let Some((folder, _)) = self.named_growing(file, path, None).await? else { return Ok(()) };
        folder.remove(path.name()).await.map_err(failed(Doing::Unlink, path))?;
        folder.sync().await.map_err(failed(Doing::SyncFolder, path))
    }

    /// Gives up a file that Ringway owns and has named for a seal, unless it is a segment. The trash keeps its bytes.
    pub(crate) async fn give_up_growing(&self, path: &RelativePath) -> Result<(), DiskError> {
        let file = match self.open_growing(path, false).await {
            Ok(file) => file,
            Err(error) => return absent::<()>(error.errno, Doing::Open, path.as_str()).map(drop),
        };
        let Some((folder, found)) = self.named_growing(&file, path, None).await? else { return Ok(()) };
        self.move_grown_to_trash(path, found.bytes, &folder, path.name()).await;
        self.remove_growing(&file, path).await?;
        folder.sync().await.map_err(failed(Doing::SyncFolder, path))
    }

    /// Returns the folder and the identity of a file that has this path and is no segment.
    async fn named_growing(
        &self,
        file: &File,
        path: &RelativePath,
        opened: Option<LogIndex>,
    ) -> Result<Option<(Dir, Identity)>, DiskError> {
        let folder = match self.0.folder_of(path).await {
            Ok(folder) => folder,
            Err(errno) => return absent(errno, Doing::Open, path.as_str()),
        };
        let own = identity_of(file, path.as_str()).await?;
        let found = look_at(&folder, path.name(), path.as_str()).await?;
        // The record of a deleted segment stays for a while, also if its engine has begun another file at the path.
        // The engine may have emptied the segment's own file for that.
        let is_given_up = |record: &Record| {
            record.owner == Ownership::Engine && opened.is_some_and(|at| record.id.index < at)
        };
        let record = self.id_at(path).and_then(|id| self.record(id)).filter(|record| !is_given_up(record));
        let is_segment = record.is_some_and(|record| record.identity.inode == own.inode);
        let is_named = found.is_some_and(|found| found.inode == own.inode) && !is_segment;
        Ok(is_named.then_some((folder, own)))
    }

    /// Moves the copy of a growing file to quarantine, where `appends_set_aside` lists it. A repeated call is no error.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn set_appends_aside(
        &self,
        file: &File,
        folder: &Dir,
        name: &str,
        path: &RelativePath,
        why: &str,
    ) -> Result<(), DiskError> {
        quarantine_appends(&self.0.folders.quarantine, file, folder, name, path.as_str(), why).await
    }

    /// Returns the copies of growing files in `quarantine/`: the name there, the former path, and the reason.
    ///
    /// # Errors
    /// The folder cannot be listed.
    pub async fn appends_set_aside(&self) -> Result<Vec<(String, String, String)>, DiskError> {
        let quarantine = &self.0.folders.quarantine;
        let names = quarantine.list().await.map_err(failed(Doing::Read, "quarantine"))?;
        let mut kept = Vec::new();
        for name in names.iter().filter_map(|name| std::str::from_utf8(&name.bytes).ok()) {
            if !name.starts_with(APPENDS) || name.contains('.') {
                continue;
            }
            let text = match quarantine.open(&format!("{name}.why"), OpenOptions::default()).await {
                Ok(file) => read_all(&file, name).await.unwrap_or_default(),
                Err(_) => Vec::new(),
            };
            let text = String::from_utf8_lossy(&text);
            let told = text.trim_end().rsplit_once('\n');
            let (path, why) = told.unwrap_or((name, "the copy of a growing file was set aside"));
            kept.push((name.to_owned(), path.to_owned(), why.to_owned()));
        }
        Ok(kept)
    }

    /// Lands a segment whose file grew here. `chunks` are the digests that were computed while it grew. Without them
    /// the file is hashed first.
    ///
    /// # Errors
    /// The copy is not the whole segment, or a disk operation fails. The copy may have become staged data by then, from
    /// which a fetch goes on.
    pub async fn land_grown(
        &self,
        want: &Want,
        tails: &Dir,
        name: &str,
        chunks: Option<ChunkList>,
    ) -> Result<Landed, LandGrownError> {
        let options = OpenOptions { write: true, ..OpenOptions::default() };
        let file = tails.open(name, options).await.map_err(failed(Doing::Open, name))?;
        let chunks = match chunks.filter(|chunks| chunks.len == want.len) {
            Some(chunks) => chunks,
            None => self.0.tree(&(file.clone(), false), name, want.len).await?.into(),
        };
        let verified = chunks.verify(want.root);
        let claim = self.0.claims.try_lock(&want.id).ok_or(LandGrownError::Begin(BeginError::Busy))?;
        let version = want.version();
        if self.0.staged.borrow().contains(&version) {
            self.0.unlink_staged(version).await?;
        }
        let staging = &self.0.folders.staging;
        tails.rename(name, staging, &version.to_string()).await.map_err(failed(Doing::Rename, name))?;
        self.0.staged.borrow_mut().insert(version);
        let Ok(chunks) = verified else { return Err(LandGrownError::Differs { expected: want.root }) };
        let staged = Rc::new(Staging::new(Rc::clone(&self.0), want.clone(), chunks, file, false, claim));
        staged.fill();
        self.0.landings.borrow_mut().insert(version.id, Rc::downgrade(&staged));
        Landing(staged).land().await.map_err(LandGrownError::Land)
    }
}

/// Moves the copy of a growing file to the folder `quarantine`. A repeated call is no error.
///
/// # Errors
/// A disk operation fails.
pub async fn quarantine_appends(
    quarantine: &Dir,
    file: &File,
    folder: &Dir,
    file_name: &str,
    path: &str,
    why: &str,
) -> Result<(), DiskError> {
    let found = identity_of(file, path).await?;
    // No other file has this inode while the copy exists, so the rename replaces none.
    let name = format!("{APPENDS}{:x}-{:x}", found.inode, found.modified.0);
    file.sync_data().await.map_err(failed(Doing::SyncData, path))?;
    if look_at(folder, file_name, path).await?.is_some() {
        write_file(quarantine, &format!("{name}.why"), format!("{path}\n{why}\n").as_bytes()).await?;
        folder.rename(file_name, quarantine, &name).await.map_err(failed(Doing::Rename, path))?;
    }
    quarantine.sync().await.map_err(failed(Doing::SyncFolder, "quarantine"))?;
    folder.sync().await.map_err(failed(Doing::SyncFolder, path))
}

/// Copies the first bytes of a file into an empty one, or shares them where the file system can.
///
/// # Errors
/// The disk's error, or a file that is shorter.
pub async fn copy_start(from: &File, to: &File, len: u64) -> Result<(), DiskError> {
    if len > 0 && from.reflink_to(to).await.is_ok() {
        return to.truncate(len).await.map_err(failed(Doing::Truncate, FOLDER));
    }
    copy_range(from, to, 0..len).await
}

/// Copies bytes of a file to the same offsets of another one, or of the file itself.
///
/// # Errors
/// The disk's error, or a file that is shorter.
pub async fn copy_range(from: &File, to: &File, range: Range<u64>) -> Result<(), DiskError> {
    let (mut at, len, mut buffer) = (range.start, range.end, Buffer::heap(CHUNK_BYTES));
    while at < len {
        let bytes = usize::try_from((len - at).min(CHUNK_BYTES as u64)).expect("a chunk fits the memory");
        let (read, back) = from.read_at(buffer, 0..bytes, at).await;
        if read.map_err(failed_at(Doing::Read, FOLDER, at))? < bytes {
            return Err(failed_at(Doing::Read, FOLDER, at)(Errno::IO));
        }
        let (written, back) = to.write_at(back, 0..bytes, at).await;
        written.map_err(failed_at(Doing::Write, FOLDER, at))?;
        buffer = back;
        at += bytes as u64;
    }
    Ok(())
}

/// Reasons why the copy of a growing file did not land as a segment. The segment is fetched.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LandGrownError {
    /// The copy lacks bytes of the segment, or has others. It is staged, so that only those chunks are fetched.
    #[error("the copy is not the segment with the root {expected}")]
    Differs {
        /// Root of the segment.
        expected: Digest,
    },
    /// The landing was not begun.
    #[error(transparent)]
    Begin(BeginError),
    /// The landing failed.
    #[error(transparent)]
    Land(LandError),
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}
