//! Begins a landing, with a new staging file or with the one that an earlier attempt left.
//!
//! Chunks that an earlier attempt has checkpointed in this boot are trusted, as long as the file has not changed since.
//! All other content of the file is hashed in place. So no chunk is fetched twice, and no chunk is trusted that a power
//! cut may have reverted.

use std::rc::Rc;

use crate::base::broken::{self, Broken};
use crate::base::digest::{VerifiedChunks, chunk_offset, zeros_digest};
use crate::base::ids::SegmentId;
use crate::base::limits::{CHUNK_BYTES, INLINE_FILE_BYTES_MAX, IO_ALIGNMENT, LANDINGS_MAX};
use crate::base::log_target;
use crate::store::segment::disk::bytes::read_all;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::hooks::Edge;
use crate::store::segment::locks::Locked;
use crate::store::segment::path::{PRIVATE_FOLDER, is_cut_file, is_part_file};
use crate::store::segment::permissions::modes::upwards;
use crate::store::segment::private_names::SegmentVersion;
use crate::store::segment::step::Step;
use crate::store::segment::want::Want;
use crate::uring::{Buffer, Core, Errno, File, OpenOptions, Priority, Reach, Room, yield_now};

use super::bitmap::{Bits, map_decode};
use super::error::BeginError;
use super::handle::StagingHandle;
use super::staging_file::Staging;
use super::state::StagingArea;

impl StagingArea {
    /// Creates an empty staging file in its final folder, or the nearest existing one, and moves it to `staging/`.
    async fn create_inheriting(&self, want: &Want) -> Result<(), Errno> {
        let mut folder = self.base.directory.segments();
        for at in upwards(want.path.folder()).filter(|at| !at.is_empty()) {
            if let Ok(found) = folder.open_dir(at).await {
                folder = found;
                break;
            }
        }
        let staging = &self.folder;
        let name = want.version().to_string();
        if let (Ok(file), _) = folder.create_whole(None, 0o600, Buffer::heap(0)).await
            && file.link(staging, &name).await.is_ok()
        {
            return Ok(());
        }
        // Some file systems, such as NFS, have no unnamed files.
        let first = format!("{PRIVATE_FOLDER}-{name}");
        folder.remove(&first).await?;
        drop(folder.create(&first, false, 0).await?);
        match folder.rename(&first, staging, &name).await {
            Ok(()) => Ok(()),
            Err(errno) => folder.remove(&first).await.and(Err(errno)),
        }
    }

    /// Claims a segment, and opens its staging file. `chunks` is the list of this segment.
    pub(in crate::store::segment) async fn open_staging(
        self: &Rc<Self>,
        want: Want,
        chunks: VerifiedChunks,
    ) -> Result<StagingHandle, BeginError> {
        if self.claims.len() >= LANDINGS_MAX {
            return Err(BeginError::TooMany { limit: LANDINGS_MAX });
        }
        let claim = self.claims.try_lock(&want.id).ok_or(BeginError::Busy)?;
        let version = want.version();
        self.discard_others(version).await?;
        let is_staged = self.staged.borrow().contains(&version);
        let (need, reach) = self.room_of(&want, &chunks, is_staged).await;
        let _room =
            self.space.grant(need, reach).await.map_err(|_| BeginError::DiskFull { needed: want.len })?;
        if !is_staged {
            self.base.disk.hooks.reach(Step::Staged, Edge::Before).await;
        }
        let (opened, claim) = match is_staged {
            true => (Box::pin(self.open_staged(&want)).await.map_err(BeginError::from), claim),
            false => self.create_staged(&want, claim).await?,
        };
        let (file, direct) = opened?;
        let staging = Rc::new(Staging::new(Rc::clone(self), want, chunks, file, direct, claim));
        staging.take_room().await?;
        if is_staged {
            staging.is_resumed.set(true);
            if !broken::is(Broken::ProgressForgotten) {
                Box::pin(staging.resume()).await?;
            }
        } else {
            staging.is_exact.set(staging.will_be_exact());
            self.base.disk.hooks.reach(Step::Staged, Edge::After).await;
        }
        staging.progressed();
        Ok(self.publish(staging))
    }

    /// Returns the room that a segment still needs. Repairs, small files, and the records and markers of cuts may use
    /// the reserve. Larger parts stop before it.
    async fn room_of(&self, want: &Want, chunks: &VerifiedChunks, is_staged: bool) -> (Room, Reach) {
        let small = if is_cut_file(want.path.as_str()) { CHUNK_BYTES as u64 } else { INLINE_FILE_BYTES_MAX };
        let is_repair = self.base.inventory.table().known(want.id).is_some();
        let reach = match want.len <= small || is_repair {
            true => Reach::IntoReserve,
            false if is_part_file(want.path.as_str()) => Reach::BeforeReserve,
            false => Reach::ToReserve,
        };
        let zeros = (chunks.chunk_count() > 1).then(|| zeros_digest(self.base.disk.options.kernel));
        let holes = chunks.digests().iter().filter(|digest| Some(**digest) == zeros).count();
        let mut has = (holes * CHUNK_BYTES) as u64;
        if is_staged && self.space.reserve().is_some() {
            let stat = self.folder.stat_name(&want.version().to_string()).await;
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
        self: &Rc<Self>,
        want: &Want,
        claim: Locked<SegmentId>,
    ) -> Result<(Result<(File, bool), BeginError>, Locked<SegmentId>), BeginError> {
        let area = Rc::clone(self);
        let theirs = want.clone();
        let created = Core::current().spawn(Priority::Bulk, async move {
            let created = area.create_file(&theirs).await;
            // The file may exist even if its creation has failed. The next attempt then removes it.
            area.staged.borrow_mut().insert(theirs.version());
            (created, claim)
        });
        let canceled = || failed(Doing::Create, &want.path)(Errno::CANCELED).into();
        created.await.ok_or_else(canceled)
    }

    /// Returns the chunk list that was kept with a staged version, so that a restart need not request it again. Returns
    /// `None` if there is no valid list.
    pub async fn staged_chunks(&self, want: &Want) -> Option<VerifiedChunks> {
        self.base.digests.read_list(want.version()).await
    }

    /// Removes the staged data of a segment that the manifest has dropped, after a landing in progress has ended. The
    /// segment cannot be begun again before the returned claim is dropped.
    pub(in crate::store::segment) async fn give_up(
        &self,
        id: SegmentId,
    ) -> Result<Locked<SegmentId>, DiskError> {
        let claim = self.claims.lock(id).await;
        let versions: Vec<SegmentVersion> =
            self.staged.borrow().range(SegmentVersion::all_of(id)).copied().collect();
        for version in versions.into_iter().filter(|_| !broken::is(Broken::GoneStaysStaged)) {
            self.unlink_staged(version).await?;
        }
        Ok(claim)
    }

    /// Removes the staged data of a segment that is no longer wanted. A segment that is being landed is left alone.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn discard_staged(&self, id: SegmentId) -> Result<(), DiskError> {
        let Some(_claim) = self.claims.try_lock(&id) else { return Ok(()) };
        let versions: Vec<SegmentVersion> =
            self.staged.borrow().range(SegmentVersion::all_of(id)).copied().collect();
        for version in versions {
            self.unlink_staged(version).await?;
        }
        Ok(())
    }

    /// Removes staged data of segments that are held. A crash during a landing can leave such data.
    pub async fn discard_useless(&self) {
        for version in
            self.staged().into_iter().filter(|version| self.base.inventory.is_held(version.id, version.root))
        {
            if let Err(error) = self.discard_staged(version.id).await {
                tracing::debug!(
                    target: log_target::SEGMENT,
                    %error,
                    segment = %version.id,
                    "staged data that is of no use stays for now"
                );
            }
        }
    }

    /// Removes staged data of the same segment that cannot be resumed. Such data has another root, had a failed fsync,
    /// or has a second name, which may be a final one.
    async fn discard_others(&self, version: SegmentVersion) -> Result<(), DiskError> {
        let staged: Vec<SegmentVersion> =
            self.staged.borrow().range(SegmentVersion::all_of(version.id)).copied().collect();
        for other in staged {
            let mut is_useless = other != version || self.distrusted.borrow().contains(&other);
            if !is_useless {
                let stat = self.folder.stat_name(&other.to_string()).await;
                is_useless = stat.map_or(true, |stat| stat.links > 1);
            }
            if is_useless {
                Box::pin(self.unlink_staged(other)).await?;
            }
        }
        Ok(())
    }

    async fn open_staged(&self, want: &Want) -> Result<(File, bool), DiskError> {
        let name = want.version().to_string();
        let options = OpenOptions { write: true, ..OpenOptions::default() };
        let mut opened = self.base.disk.open_direct(&self.folder, &name, want.len, options).await;
        // An earlier attempt may have given the file the mode of a segment that is read-only.
        if matches!(opened, Err(Errno(libc::EACCES)))
            && let Ok(file) = self.folder.open(&name, OpenOptions::default()).await
            && file.set_mode(0o600, None).await.is_ok()
        {
            opened = self.base.disk.open_direct(&self.folder, &name, want.len, options).await;
        }
        opened.map_err(failed(Doing::Open, &want.path))
    }

    /// Creates a staging file, and returns whether it uses direct I/O. The space of a small file is allocated at once,
    /// because the file is written in one piece. Without the allocation, the workers of the ring would do that write.
    async fn create_file(&self, want: &Want) -> Result<(File, bool), BeginError> {
        let name = want.version().to_string();
        let folder = &self.folder;
        let len = want.len;
        let room = if len <= CHUNK_BYTES as u64 { len.next_multiple_of(IO_ALIGNMENT as u64) } else { 0 };
        let refused = |errno: Errno| match errno.is_disk_full() {
            true => self.refuse_for_space(len),
            false => failed(Doing::Create, &want.path)(errno).into(),
        };
        if !self.base.permissions.inherits_in_staging(want) {
            Box::pin(self.create_inheriting(want)).await.map_err(refused)?;
            return Ok(Box::pin(self.open_staged(want)).await?);
        }
        // Other cores open the file again to write to it. None does so for a small object, which saves a chmod.
        let mode = match len <= INLINE_FILE_BYTES_MAX && self.base.permissions.has_plain_object(&want.path) {
            true => 0o400,
            false => self.base.permissions.staged_mode(want.id) | 0o600,
        };
        if self.base.disk.goes_direct(len) {
            match folder.create_with_mode(&name, true, room, mode).await {
                Err(Errno::INVALID) => self.base.disk.note_direct_refused(),
                created => return created.map(|file| (file, true)).map_err(refused),
            }
        }
        folder.create_with_mode(&name, false, 0, mode).await.map(|file| (file, false)).map_err(refused)
    }

    /// Returns the error for a file of `needed` bytes that the disk has refused, and asks the trash for that space.
    fn refuse_for_space(&self, needed: u64) -> BeginError {
        self.trash.report_no_space(needed);
        BeginError::DiskFull { needed }
    }
}

impl StagingHandle {
    /// Marks the chunks of zeros as written, if the staging file is new and so reads as zeros there.
    pub async fn skip_holes(&self) {
        let staging = &self.0;
        if staging.leaves_holes()
            && staging.file.stat().await.is_ok_and(|stat| stat.bytes >= staging.want.len)
        {
            let zeros = zeros_digest(staging.area.base.disk.options.kernel);
            let mut state = staging.state.borrow_mut();
            let holes = (0..).zip(staging.chunks.digests()).filter(|(_, digest)| **digest == zeros);
            holes.for_each(|(index, _)| state.written.insert(index));
        }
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
            Err(errno) if errno.is_disk_full() => Err(self.area.refuse_for_space(len)),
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
        if self.chunks.check(self.area.base.disk.options.kernel, index, buffer.filled()).is_ok() {
            self.state.borrow_mut().written.insert(index);
        }
    }

    async fn read_map(&self, count: u32) -> Option<Bits> {
        let name = self.want.version().map();
        let options = OpenOptions { write: true, ..OpenOptions::default() };
        let file = self.area.folder.open(&name, options).await.ok()?;
        let bytes = read_all(&file, &name).await.ok()?;
        let bits = map_decode(&bytes, &self.map_head().await.ok()?, count)?;
        self.set_map(file);
        Some(bits)
    }
}
