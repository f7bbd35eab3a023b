//! Files with the content of puts, before any segment has it. They share `checkpoints/`, which a start empties, and
//! become drafts as the files of a checkpoint do.

use std::ops::Range;
use std::rc::Rc;

use crate::base::limits::{CHUNK_BYTES, INLINE_FILE_BYTES_MAX};
use crate::base::log_target;
use crate::store::segment::base::Base;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::path::PRIVATE_FOLDER;
use crate::store::segment::pins::Pins;
use crate::store::segment::private_names::{SegmentVersion, captured_name};
use crate::store::segment::space::Space;
use crate::uring::{Buffer, Core, Dir, Errno, File, OpenOptions, Reach, Room};

/// Files of puts and checkpoints that no segment has yet.
pub struct PrivateFiles {
    base: Rc<Base>,
    space: Rc<Space>,
    pins: Rc<Pins>,
    /// The folder `checkpoints/`.
    pub(in crate::store::segment) folder: Dir,
}

impl PrivateFiles {
    pub(in crate::store::segment) fn new(
        base: &Rc<Base>,
        space: &Rc<Space>,
        pins: &Rc<Pins>,
        folder: Dir,
    ) -> Self {
        Self { base: Rc::clone(base), space: Rc::clone(space), pins: Rc::clone(pins), folder }
    }

    /// Creates a private file with this content, which is not flushed. Returns its name in `checkpoints_folder`.
    ///
    /// # Errors
    /// A disk operation fails. The file is removed again.
    pub async fn create_private(&self, content: &[u8]) -> Result<String, DiskError> {
        let name = private_name();
        let room = self.space.grant(Room::of_file(content.len() as u64), Reach::ToReserve).await;
        let _room = room.map_err(self.failed_private(Doing::Create, &name))?;
        self.create_named(&name, content).await?;
        Ok(name)
    }

    /// Writes pieces one after the other into a private file, from an offset on.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn write_private<'a>(
        &self,
        name: &str,
        offset: u64,
        pieces: impl Iterator<Item = &'a [u8]> + Clone,
        reach: Reach,
    ) -> Result<(), DiskError> {
        let bytes = pieces.clone().map(|piece| piece.len() as u64).sum();
        let room = self.space.grant(Room::of_bytes(bytes), reach).await;
        let _room = room.map_err(self.failed_private(Doing::Write, name))?;
        let file = self.open_private(name).await?;
        write_pieces(&file, offset, pieces).await.map_err(self.failed_private(Doing::Write, name))
    }

    /// Gives a private file a second private name, and returns that.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn link_private(&self, name: &str) -> Result<String, DiskError> {
        let folder = &self.folder;
        let second = private_name();
        folder.link(name, folder, &second).await.map_err(self.failed_private(Doing::Link, name))?;
        Ok(second)
    }

    /// Copies ranges of a private file one after the other into a new one, and returns its name.
    ///
    /// # Errors
    /// A disk operation fails. The new file is removed again.
    pub async fn join_private(
        &self,
        name: &str,
        parts: &[Range<u64>],
        reach: Reach,
    ) -> Result<String, DiskError> {
        let bytes = parts.iter().map(|part| part.end - part.start).sum();
        let room = self.space.grant(Room::of_bytes(bytes), reach).await;
        let _room = room.map_err(self.failed_private(Doing::Write, name))?;
        let joined = self.create_private(&[]).await?;
        let copy = async {
            let from = self.open_private(name).await?;
            let to = self.open_private(&joined).await?;
            let mut buffer = Buffer::heap(CHUNK_BYTES);
            let mut end = 0;
            for (part, at) in
                parts.iter().flat_map(|part| part.clone().step_by(CHUNK_BYTES).map(move |at| (part, at)))
            {
                let bytes = (part.end - at).min(CHUNK_BYTES as u64) as usize;
                let (read, filled) = from.read_at(buffer, 0..bytes, at).await;
                let read = read.and_then(|count| if count == bytes { Ok(()) } else { Err(Errno::IO) });
                read.map_err(self.failed_private(Doing::Read, name))?;
                let (written, returned) = to.write_at(filled, 0..bytes, end).await;
                written.map_err(self.failed_private(Doing::Write, &joined))?;
                (buffer, end) = (returned, end + bytes as u64);
            }
            Ok(())
        };
        if let Err(error) = copy.await {
            self.remove_private(&joined).await;
            return Err(error);
        }
        Ok(joined)
    }

    /// Makes content the durable pin of a version, unless the version has one.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn pin_content(&self, version: SegmentVersion, content: &[u8]) -> Result<(), DiskError> {
        let pin = version.to_string();
        self.pins.list_pins().await?;
        if !self.base.inventory.is_pinned(&version) {
            let name = private_name();
            let file = self.create_named(&name, content).await?;
            let named = async {
                file.sync_segment().await.map_err(self.failed_private(Doing::SyncData, &name))?;
                self.folder.rename(&name, &self.pins.folder, &pin).await.map_err(failed(Doing::Rename, &pin))
            };
            if let Err(error) = named.await {
                self.remove_private(&name).await;
                return Err(error);
            }
            self.base.inventory.set_pin(version, true);
        }
        self.pins.sync_pins().await
    }

    /// Returns the content of a private file that is small enough for the log. Returns `None` for any other file, and
    /// after an error, which `digest_taken` names.
    pub async fn read_private(&self, name: &str) -> Option<Vec<u8>> {
        let folder = &self.folder;
        match folder.stat_name(name).await.ok()?.bytes {
            0 => Some(Vec::new()),
            _ => Some(folder.read_small(name, INLINE_FILE_BYTES_MAX, false).await?.1.content),
        }
    }

    /// Returns so many bytes of a private file, or fewer if it ends.
    pub(crate) async fn read_private_at(
        &self,
        name: &str,
        offset: u64,
        bytes: usize,
    ) -> Result<Vec<u8>, DiskError> {
        let file = self.open_private(name).await?;
        let (read, buffer) = file.read_at(Buffer::heap(bytes), 0..bytes, offset).await;
        Ok(buffer.memory()[..read.map_err(self.failed_private(Doing::Read, name))?].to_vec())
    }

    /// Removes the name of a private file.
    pub async fn remove_private(&self, name: &str) {
        if let Err(errno) = self.folder.remove(name).await {
            tracing::warn!(
                target: log_target::SEGMENT,
                %errno,
                name,
                "the private file of a put is removed at the next start"
            );
        }
    }

    /// Returns the length of a private file, or 0 if that is not known.
    pub(crate) async fn private_bytes(&self, name: &str) -> u64 {
        self.folder.stat_name(name).await.map_or(0, |stat| stat.bytes)
    }

    async fn create_named(&self, name: &str, content: &[u8]) -> Result<File, DiskError> {
        let created = self.folder.create(name, false, content.len() as u64).await;
        let file = created.map_err(self.failed_private(Doing::Create, name))?;
        if let Err(errno) = write_pieces(&file, 0, [content].into_iter()).await {
            self.remove_private(name).await;
            return Err(self.failed_private(Doing::Write, name)(errno));
        }
        Ok(file)
    }

    async fn open_private(&self, name: &str) -> Result<File, DiskError> {
        let options = OpenOptions { write: true, ..OpenOptions::default() };
        self.folder.open(name, options).await.map_err(self.failed_private(Doing::Open, name))
    }

    fn failed_private(&self, doing: Doing, name: &str) -> impl FnOnce(Errno) -> DiskError {
        move |errno| failed(doing, format!("{}/{name}", self.checkpoints_folder()))(errno)
    }

    /// Returns the absolute path of the folder for the links and copies of checkpoints. Their names are made by
    /// `captured_name`. A start empties the folder.
    #[must_use]
    pub fn checkpoints_folder(&self) -> String {
        format!("{}/{PRIVATE_FOLDER}/checkpoints", self.base.disk.options.private)
    }
}

pub(in crate::store::segment) fn private_name() -> String {
    // No process has the number 0, so no checkpoint has this name.
    captured_name(0, u64::from_le_bytes(Core::current().random()))
}

/// Writes pieces one after the other, in writes of one chunk.
async fn write_pieces<'a>(
    file: &File,
    mut offset: u64,
    pieces: impl Iterator<Item = &'a [u8]> + Clone,
) -> Result<(), Errno> {
    let mut left: usize = pieces.clone().map(<[u8]>::len).sum();
    let mut buffer = Buffer::scratch(left.min(CHUNK_BYTES));
    let mut filled = 0;
    for mut piece in pieces {
        while let Some(part) =
            piece.split_off(..piece.len().min(CHUNK_BYTES - filled)).filter(|part| !part.is_empty())
        {
            buffer.memory_mut()[filled..filled + part.len()].copy_from_slice(part);
            (filled, left) = (filled + part.len(), left - part.len());
            if filled == CHUNK_BYTES || left == 0 {
                let (written, returned) = file.write_at(buffer, 0..filled, offset).await;
                written?;
                (buffer, offset, filled) = (returned, offset + filled as u64, 0);
            }
        }
    }
    Ok(())
}
