//! Begins a landing, with a new staging file or with the one that an earlier attempt left.
//!
//! Chunks that an earlier attempt has checkpointed in this boot are trusted, as long as the file has not changed since.
//! All other content of the file is hashed in place. So no chunk is fetched twice, and no chunk is trusted that a power
//! cut may have reverted.

use std::rc::Rc;

use crate::broken::{self, Broken};
use crate::digest::{VerifiedChunks, chunk_offset, sidecar_decode, sidecar_encode, zeros_digest};
use crate::ids::SegmentId;
use crate::limits::{CHUNK_BYTES, INLINE_FILE_BYTES_MAX, IO_ALIGNMENT, LANDINGS_MAX};
use crate::uring::{Buffer, Core, Errno, File, OpenOptions, Priority, Reach, Room, yield_now};

use crate::segment::disk::bytes::{read_all, write_file};
use crate::segment::disk_error::{DiskError, Doing, failed};
use crate::segment::hooks::Edge;
use crate::segment::locks::Locked;
use crate::segment::path::is_cut_file;
use crate::segment::private_names::SegmentVersion;
use crate::segment::staging::bitmap::{Bits, map_decode};
use crate::segment::staging::error::BeginError;
use crate::segment::staging::handle::Landing;
use crate::segment::staging::staging_file::Staging;
use crate::segment::step::Step;
use crate::segment::store::{Inner, Store, Want};

impl Store {
    /// Begins to stage a segment, or continues with the data that is staged of this version.
    ///
    /// # Errors
    /// The segment is held (maybe only since the call began), is being landed, or was superseded. Other causes are a
    /// chunk list of another segment, too many landings at once, and a disk operation that fails.
    pub async fn begin(&self, want: Want, chunks: VerifiedChunks) -> Result<Landing, BeginError> {
        if (chunks.root(), chunks.len()) != (want.root, want.len) {
            return Err(BeginError::OtherSegment {
                expected: want.root,
                found: chunks.root(),
                expected_len: want.len,
                found_len: chunks.len(),
            });
        }
        if self.is_held(want.id, want.root) || self.end_landing(&want).await? {
            return Err(BeginError::Held);
        }
        let known = self.0.inventory.table().at_path(&want.path).map(|(record, _)| record.id);
        if let Some(by) = known.filter(|known| *known > want.id) {
            return Err(BeginError::Superseded { by });
        }
        if self.0.claims.len() >= LANDINGS_MAX {
            return Err(BeginError::TooMany { limit: LANDINGS_MAX });
        }
        let claim = self.0.claims.try_lock(&want.id).ok_or(BeginError::Busy)?;
        let version = want.version();
        self.discard_others(version).await?;
        let is_staged = self.0.staged.borrow().contains(&version);
        let (need, reach) = self.room_of(&want, &chunks, is_staged).await;
        let _room = self.grant(need, reach).await.map_err(|_| BeginError::DiskFull { needed: want.len })?;
        if !is_staged {
            self.0.hooks.reach(Step::Staged, Edge::Before).await;
        }
        let (opened, claim) = match is_staged {
            true => (Box::pin(self.0.open_staged(&want)).await.map_err(BeginError::from), claim),
            false => self.create_staged(&want, claim).await?,
        };
        let (file, direct) = opened?;
        let staging = Rc::new(Staging::new(Rc::clone(&self.0), want, chunks, file, direct, claim));
        staging.take_room().await?;
        if is_staged {
            staging.is_resumed.set(true);
            if !broken::is(Broken::ProgressForgotten) {
                Box::pin(staging.resume()).await?;
            }
        } else {
            staging.is_exact.set(staging.will_be_exact());
            self.0.hooks.reach(Step::Staged, Edge::After).await;
        }
        staging.progressed();
        self.0.landings.borrow_mut().insert(version.id, Rc::downgrade(&staging));
        Ok(Landing(staging))
    }

    /// Returns the room that a segment still needs. Repairs, small files, and the records and markers of cuts may use
    /// the reserve.
    async fn room_of(&self, want: &Want, chunks: &VerifiedChunks, is_staged: bool) -> (Room, Reach) {
        let small = if is_cut_file(want.path.as_str()) { CHUNK_BYTES as u64 } else { INLINE_FILE_BYTES_MAX };
        let is_repair = self.0.inventory.table().known(want.id).is_some();
        let reach = if want.len <= small || is_repair { Reach::IntoReserve } else { Reach::ToReserve };
        let zeros = (chunks.chunk_count() > 1).then(|| zeros_digest(self.0.options.kernel));
        let holes = chunks.digests().iter().filter(|digest| Some(**digest) == zeros).count();
        let mut has = (holes * CHUNK_BYTES) as u64;
        if is_staged && self.0.reserve.get().is_some() {
            let stat = self.0.folders.staging.stat_name(&want.version().to_string()).await;
            has = has.max(stat.map_or(0, |stat| stat.bytes));
        }
        match want.len.saturating_sub(has) {
            0 if is_staged => (Room::default(), reach),
            bytes => (Room::of_file(bytes), reach),
        }
    }

    /// Creates the staging file. The creation continues to its end with the claim, even if the caller drops the future.
    /// A removal of staged data waits for the claim and finds the file.
    async fn create_staged(
        &self,
        want: &Want,
        claim: Locked<SegmentId>,
    ) -> Result<(Result<(File, bool), BeginError>, Locked<SegmentId>), BeginError> {
        let (inner, theirs) = (Rc::clone(&self.0), want.clone());
        let created = Core::current().spawn(Priority::Bulk, async move {
            let created = inner.create_staged(&theirs).await;
            // The file may exist even if its creation has failed. The next attempt then removes it.
            inner.staged.borrow_mut().insert(theirs.version());
            (created, claim)
        });
        let canceled = || failed(Doing::Create, &want.path)(Errno::CANCELED).into();
        created.await.ok_or_else(canceled)
    }

    /// Returns the chunk list that was kept with a staged version, so that a restart need not request it again. Returns
    /// `None` if there is no valid list.
    pub async fn staged_chunks(&self, want: &Want) -> Option<VerifiedChunks> {
        self.0.read_list(want.version()).await
    }

    /// Removes the staged data of a segment that the manifest has dropped, after a landing in progress has ended. The
    /// segment cannot be begun again before the returned claim is dropped.
    pub(in crate::segment) async fn give_up(&self, id: SegmentId) -> Result<Locked<SegmentId>, DiskError> {
        let claim = self.0.claims.lock(id).await;
        let versions: Vec<SegmentVersion> =
            self.0.staged.borrow().range(SegmentVersion::all_of(id)).copied().collect();
        for version in versions.into_iter().filter(|_| !broken::is(Broken::GoneStaysStaged)) {
            self.0.unlink_staged(version).await?;
        }
        Ok(claim)
    }

    /// Removes the staged data of a segment that is no longer wanted. A segment that is being landed is left alone.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn discard_staged(&self, id: SegmentId) -> Result<(), DiskError> {
        let Some(_claim) = self.0.claims.try_lock(&id) else { return Ok(()) };
        let versions: Vec<SegmentVersion> =
            self.0.staged.borrow().range(SegmentVersion::all_of(id)).copied().collect();
        for version in versions {
            self.0.unlink_staged(version).await?;
        }
        Ok(())
    }

    /// Removes staged data of segments that are held. A crash during a landing can leave such data.
    pub async fn discard_useless(&self) {
        for version in self.staged().into_iter().filter(|version| self.is_held(version.id, version.root)) {
            if let Err(error) = self.discard_staged(version.id).await {
                tracing::debug!(%error, segment = %version.id, "staged data that is of no use stays for now");
            }
        }
    }

    /// Removes staged data of the same segment that cannot be resumed. Such data has another root, had a failed fsync,
    /// or has a second name, which may be a final one.
    async fn discard_others(&self, version: SegmentVersion) -> Result<(), DiskError> {
        let staged: Vec<SegmentVersion> =
            self.0.staged.borrow().range(SegmentVersion::all_of(version.id)).copied().collect();
        for other in staged {
            let mut is_useless = other != version || self.0.distrusted.borrow().contains(&other);
            if !is_useless {
                let stat = self.0.folders.staging.stat_name(&other.to_string()).await;
                is_useless = stat.map_or(true, |stat| stat.links > 1);
            }
            if is_useless {
                Box::pin(self.0.unlink_staged(other)).await?;
            }
        }
        Ok(())
    }
}

impl Landing {
    /// Marks the chunks of zeros as written, if the staging file is new and so reads as zeros there.
    pub async fn skip_holes(&self) {
        let staging = &self.0;
        if staging.leaves_holes()
            && staging.file.stat().await.is_ok_and(|stat| stat.bytes >= staging.want.len)
        {
            let (zeros, mut state) = (zeros_digest(staging.store.options.kernel), staging.state.borrow_mut());
            let holes = (0..).zip(staging.chunks.digests()).filter(|(_, digest)| **digest == zeros);
            holes.for_each(|(index, _)| state.written.insert(index));
        }
    }
}

impl Inner {
    async fn open_staged(&self, want: &Want) -> Result<(File, bool), DiskError> {
        let name = want.version().to_string();
        let options = OpenOptions { write: true, ..OpenOptions::default() };
        let mut opened = self.open_direct(&self.folders.staging, &name, want.len, options).await;
        // An earlier attempt may have given the file the mode of a segment that is read-only.
        if matches!(opened, Err(Errno(libc::EACCES)))
            && let Ok(file) = self.folders.staging.open(&name, OpenOptions::default()).await
            && file.set_mode(0o600, None).await.is_ok()
        {
            opened = self.open_direct(&self.folders.staging, &name, want.len, options).await;
        }
        opened.map_err(failed(Doing::Open, &want.path))
    }

    /// Creates a staging file, and returns whether it uses direct I/O. The space of a small file is allocated at once,
    /// because the file is written in one piece. Without the allocation, the workers of the ring would do that write.
    async fn create_staged(&self, want: &Want) -> Result<(File, bool), BeginError> {
        let (name, folder, len) = (want.version().to_string(), &self.folders.staging, want.len);
        let room = if len <= CHUNK_BYTES as u64 { len.next_multiple_of(IO_ALIGNMENT as u64) } else { 0 };
        let refused = |errno: Errno| match errno.is_disk_full() {
            true => self.refuse_for_space(len),
            false => failed(Doing::Create, &want.path)(errno).into(),
        };
        if !self.inherits_in_staging(want) {
            Box::pin(self.create_inheriting(want)).await.map_err(refused)?;
            return Ok(Box::pin(self.open_staged(want)).await?);
        }
        // Other cores open the file again to write to it.
        let mode = self.staged_mode(want.id) | 0o600;
        if self.goes_direct(len) {
            match folder.create_with_mode(&name, true, room, mode).await {
                Err(Errno::INVALID) => self.note_direct_refused(),
                created => return created.map(|file| (file, true)).map_err(refused),
            }
        }
        folder.create_with_mode(&name, false, 0, mode).await.map(|file| (file, false)).map_err(refused)
    }

    /// Returns the error for a file of `needed` bytes that the disk has refused, and asks the trash for that space.
    fn refuse_for_space(&self, needed: u64) -> BeginError {
        self.lacks_space(needed);
        BeginError::DiskFull { needed }
    }

    /// Removes the data and the map of a staged version.
    pub(in crate::segment) async fn unlink_staged(&self, version: SegmentVersion) -> Result<(), DiskError> {
        for name in [version.map(), version.to_string()] {
            self.folders.staging.remove(&name).await.map_err(failed(Doing::Unlink, &name))?;
        }
        self.staged.borrow_mut().remove(&version);
        self.distrusted.borrow_mut().remove(&version);
        if self.inventory.table().known(version.id).is_none() {
            self.unlink_list(version).await?;
        }
        Ok(())
    }

    /// Makes the content of a chunk list durable, but not its name.
    pub(in crate::segment) async fn write_list(
        &self,
        version: SegmentVersion,
        chunks: &VerifiedChunks,
    ) -> Result<(), DiskError> {
        write_file(&self.folders.digests, &version.to_string(), &sidecar_encode(chunks)).await.map(drop)
    }

    /// Returns the chunk list of a version, if its sidecar exists and is valid.
    pub(in crate::segment) async fn read_list(&self, version: SegmentVersion) -> Option<VerifiedChunks> {
        let name = version.to_string();
        let file = self.folders.digests.open(&name, OpenOptions::default()).await.ok()?;
        let bytes = read_all(&file, &name).await.ok()?;
        sidecar_decode(&bytes, version.root).ok()
    }

    /// Removes the chunk list of a version.
    pub(in crate::segment) async fn unlink_list(&self, version: SegmentVersion) -> Result<(), DiskError> {
        self.folders.digests.remove(&version.to_string()).await.map_err(failed(Doing::Unlink, version))
    }
}

impl Staging {
    /// Allocates the space that the file still lacks. A small file is written in one piece. Its space was allocated at
    /// its creation, or is allocated by that write.
    async fn take_room(&self) -> Result<(), BeginError> {
        let len = self.want.len;
        if len <= CHUNK_BYTES as u64 {
            return Ok(());
        }
        let room = len.next_multiple_of(IO_ALIGNMENT as u64);
        let before = self.file.stat().await.map_err(failed(Doing::Stat, &self.want.path))?.bytes;
        if before >= len {
            return Ok(());
        }
        let taken = match self.has_holes() {
            true => self.file.truncate(room).await,
            false => self.file.take_room(room, before).await,
        };
        match taken {
            Ok(()) | Err(Errno::NOT_SUPPORTED) => Ok(()),
            Err(errno) if errno.is_disk_full() => Err(self.store.refuse_for_space(len)),
            Err(errno) => Err(failed(Doing::Allocate, &self.want.path)(errno).into()),
        }
    }

    /// Finds the chunks that an earlier attempt has left, and marks them as written.
    async fn resume(&self) -> Result<(), DiskError> {
        let stat = self.file.stat().await.map_err(failed(Doing::Stat, &self.want.path))?;
        let count = self.chunks.chunk_count();
        let believed = self.read_map(count).await.unwrap_or_else(|| Bits::none(count));
        let mut buffer = Buffer::heap(CHUNK_BYTES);
        for index in 0..count {
            let end = chunk_offset(index) + self.chunk_len(index);
            if believed.contains(index) && end <= stat.bytes {
                self.state.borrow_mut().written.insert(index);
                continue;
            }
            if end > stat.bytes {
                break;
            }
            let (result, back) = self.read(index, buffer).await;
            buffer = back;
            if result.is_ok() {
                self.hash_in_place(index, &buffer); // an unreadable chunk is fetched again
            }
            yield_now().await;
        }
        let mut state = self.state.borrow_mut();
        state.kept = (state.written == believed).then(|| believed.len());
        Ok(())
    }

    fn chunk_len(&self, index: u32) -> u64 {
        self.chunks.chunk_bytes(index).expect("the index is below the count") as u64
    }

    fn hash_in_place(&self, index: u32, buffer: &Buffer) {
        if self.chunks.check(self.store.options.kernel, index, buffer.filled()).is_ok() {
            self.state.borrow_mut().written.insert(index);
        }
    }

    async fn read_map(&self, count: u32) -> Option<Bits> {
        let name = self.want.version().map();
        let options = OpenOptions { write: true, ..OpenOptions::default() };
        let file = self.store.folders.staging.open(&name, options).await.ok()?;
        let bytes = read_all(&file, &name).await.ok()?;
        let bits = map_decode(&bytes, &self.map_head().await.ok()?, count)?;
        self.set_map(file);
        Some(bits)
    }
}
