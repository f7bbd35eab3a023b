//! File of a version that verifies what is read from it, and turns to the repaired file after damage.

use std::fmt;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::panic::RefUnwindSafe;
use std::sync::{Arc, OnceLock};

use futures_util::FutureExt;
use parking_lot::{Mutex, RwLock};

use super::checked_blocks::CheckedBlocks;
use super::open_verified::{identity_of, open_verified};
use super::shard::{Segment, Shard};
use crate::base::error::{Error, ErrorKind};
use crate::base::limits::CHUNK_BYTES;
use crate::node::calls::find::Located;
use crate::node::calls::read::unread;
use crate::node::state::request::from_now;
use crate::shard::ObjectVersion;
use crate::shard::types::error::LocateError;
use crate::shard::types::lookup::SegmentInfo;
use crate::shard::types::reply::Reply;
use crate::uring::runs_core;

/// Open file of one version of a path. Every byte is verified before it is returned.
///
/// A read runs on the caller's thread. The first read of a leaf of 64 KiB compares its SHA-256 digest, and notes a
/// CRC-32 for each 4 KiB. A repeated read compares these CRCs, and costs one system call and no allocation. The file
/// takes 48 KiB of memory for each GiB of its size, and 1.5 KiB for each MiB of which a part was read.
///
/// Clones share the descriptor and the checksums, and each has its own position. The file stays readable after its
/// path is overwritten or deleted, and after the node has stopped. It delays no deletion and no move.
///
/// # Damage
///
/// A read that meets damaged bytes has the node repair the file, and later reads use the repaired one. The read itself
/// waits for the sound bytes from another node, as [`Object::read`](crate::Object::read) does. It fails with
/// `InvalidData` in these cases:
/// - No node has served the bytes within the shard's time-out, or this node has stopped.
/// - The version was overwritten or deleted, and no sound file of it is left on this node.
/// - The thread runs a core as a guest, and so cannot wait. Repeat the read later, or await `Object::read`.
#[derive(Clone)]
pub struct CheckedFile {
    shared: Arc<Shared>,
    position: u64,
    /// Position of the last seek. A reader that goes on from there gets more and more leaves verified at once.
    sought: u64,
}

/// State that the clones of a file share.
struct Shared {
    segment: Segment,
    info: SegmentInfo,
    version: ObjectVersion,
    shard: Shard,
    blocks: CheckedBlocks,
    /// File that has taken the place of the segment's after damage. Until then, a read takes no lock.
    repaired: OnceLock<RwLock<File>>,
    /// Request for the repaired file, which the node answers after the repair.
    repair: Mutex<Option<Reply<Located, LocateError>>>,
}

// Public handles are unwind safe, and parking_lot's locks are not by themselves.
impl RefUnwindSafe for Shared {}

impl CheckedFile {
    pub(super) fn new(
        segment: Segment,
        info: SegmentInfo,
        version: ObjectVersion,
        blocks: CheckedBlocks,
        shard: Shard,
    ) -> Self {
        let shared = Shared {
            segment,
            info,
            version,
            shard,
            blocks,
            repaired: OnceLock::new(),
            repair: Mutex::default(),
        };
        Self { shared: Arc::new(shared), position: 0, sought: 0 }
    }

    /// Fills the buffer with the bytes from an offset on, and returns their number. That is less than the buffer's
    /// length only at the end of the file. The position does not change.
    ///
    /// ```no_run
    /// # fn block(shard: &ringway::Shard) -> std::io::Result<()> {
    /// let table = shard.get("000017.sst").wait()?.open_checked().wait()?;
    /// let mut block = [0; 4096];
    /// table.read_at(&mut block, 8192)?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `InvalidData`, as [the type](Self#damage) describes. The buffer has no damaged bytes then.
    pub fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut filled = 0;
        loop {
            match self.shared.read_in_chunk(&mut buffer[filled..], offset + filled as u64, 0)? {
                0 => return Ok(filled),
                count => filled += count,
            }
        }
    }

    /// Returns the id, the size, the labels and the other facts of this version.
    #[must_use]
    pub fn info(&self) -> &SegmentInfo {
        &self.shared.info
    }

    /// Returns the segment. Its file is the one that was opened first, also after a repair.
    #[must_use]
    pub fn segment(&self) -> &Segment {
        &self.shared.segment
    }
}

impl Shared {
    /// Reads up to the end of the offset's chunk, and returns the number of bytes.
    fn read_in_chunk(&self, out: &mut [u8], offset: u64, ahead: usize) -> io::Result<usize> {
        let in_chunk = CHUNK_BYTES as u64 - offset % CHUNK_BYTES as u64;
        let count = out.len().min(in_chunk.min(self.info.bytes.saturating_sub(offset)) as usize);
        let out = &mut out[..count];
        if count > 0 && self.with_file(|file| self.blocks.read(file, out, offset, ahead)).is_err() {
            self.read_damaged(out, offset)?;
        }
        Ok(count)
    }

    fn with_file<T>(&self, work: impl FnOnce(&File) -> T) -> T {
        match self.repaired.get() {
            Some(file) => work(&file.read()),
            None => work(&self.segment.file),
        }
    }

    /// Reads bytes that were found damaged: from the repaired file if there is one, or else through the node.
    #[cold]
    fn read_damaged(&self, out: &mut [u8], offset: u64) -> io::Result<()> {
        self.take_repaired();
        let Err(damage) = self.with_file(|file| self.blocks.read(file, out, offset, 0)) else {
            return Ok(());
        };
        self.repair.lock().get_or_insert_with(|| self.ask_for_repair());
        let outlook = if runs_core() {
            "a thread that runs a core cannot wait for the repair; read again later".to_owned()
        } else {
            match self.fetch(offset, out.len()).wait() {
                Ok(bytes) => {
                    out.copy_from_slice(&bytes);
                    return Ok(());
                }
                Err(LocateError::NotHere { .. }) => "no node has served sound bytes in time".to_owned(),
                Err(error) => error.to_string(),
            }
        };
        let index = offset / CHUNK_BYTES as u64;
        let message = format!("{}: chunk {index} is damaged: {damage}; {outlook}", self.info.path);
        Err(Error::new(ErrorKind::Damaged, message).into())
    }

    /// Turns to the repaired file, if the node has answered the request for it.
    fn take_repaired(&self) {
        let mut repair = self.repair.lock();
        let Some(answer) = repair.as_mut().and_then(FutureExt::now_or_never) else { return };
        *repair = None;
        // After a failure, the next damaged read asks again.
        let Some(file) = answer.ok().and_then(|located| open_verified(&located).ok()) else { return };
        match self.repaired.get() {
            Some(earlier) => *earlier.write() = file,
            None => drop(self.repaired.set(RwLock::new(file))),
        }
    }

    fn ask_for_repair(&self) -> Reply<Located, LocateError> {
        let damaged = self.with_file(|file| file.metadata().ok()).as_ref().map(identity_of);
        let version = self.version.clone();
        let info = self.info.clone();
        let within = self.shard.timeout;
        self.shard.ask_read(async move |shard| {
            let file = shard.readers.bring_repaired(&version, damaged, from_now(within)).await;
            Ok(Located::of_version(&info, &file.map_err(unread(&version))?))
        })
    }

    /// Returns verified bytes from whatever place has them.
    fn fetch(&self, offset: u64, count: usize) -> Reply<Vec<u8>, LocateError> {
        let version = self.version.clone();
        let within = self.shard.timeout;
        self.shard.ask_read(async move |shard| {
            let mut bytes = Vec::new();
            let range = offset..offset + count as u64;
            shard
                .readers
                .read_object(&version, range, &mut bytes, within, &|| false)
                .await
                .map_err(unread(&version))?;
            Ok(bytes)
        })
    }
}

impl Read for CheckedFile {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let ahead = (self.position - self.sought).min(CHUNK_BYTES as u64) as usize;
        let count = self.shared.read_in_chunk(out, self.position, ahead)?;
        self.position += count as u64;
        Ok(count)
    }
}

impl Seek for CheckedFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let (from, by) = match to {
            SeekFrom::Start(position) => (position, 0),
            SeekFrom::End(by) => (self.info().bytes, by),
            SeekFrom::Current(by) => (self.position, by),
        };
        let position = from.checked_add_signed(by);
        let before = || io::Error::new(io::ErrorKind::InvalidInput, "the position is before the start");
        self.position = position.ok_or_else(before)?;
        self.sought = self.position;
        Ok(self.position)
    }
}

impl fmt::Debug for CheckedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CheckedFile({} at {})", self.info().path, self.position)
    }
}
