//! Unlinks files of the trash: those that are too old, those whose space is needed, and all on request.

use futures_util::stream::{self, StreamExt};

use crate::base::ids::ShardId;
use crate::base::limits::{CHUNK_BYTES, STORE_OPERATIONS_MAX};
use crate::base::problems::{Problem, ProblemKind};
use crate::uring::{Core, Dir, Errno, Room, Space, yield_now};

use super::folder::Trash;
use super::index::{Loss, TrashState, charge};
use super::note::TrashNote;
use super::rules::TrashStatus;
use super::surplus::Lack;
use crate::store::segment::private_names::SegmentVersion;

/// Part of the trash that goes if a write lacks space although the disk has some. A quota may be used up.
const UNEXPLAINED_PART: u64 = 8;

impl Trash {
    /// Brings the trash within its limits on every file system. With `lacks_space`, some write has failed for lack of
    /// space, and the function looks at file systems without trash too. Returns whether a file system lacks space, or
    /// could not be looked at for lack of descriptors or memory.
    pub async fn shrink(&self, lacks_space: bool) -> bool {
        let mut is_short = false;
        let _reported = self.unlink_left().await;
        for number in self.devices() {
            let Some((path, bytes, refused, part)) =
                self.index().lock().devices.get_mut(&number).map(|device| {
                    (
                        device.path.clone(),
                        device.room.bytes,
                        device.refused.take(),
                        device.refused_part.take(),
                    )
                })
            else {
                continue;
            };
            let mut lack = Lack::default();
            let look = async || {
                let dir = Dir::open_root(&path).await?;
                let shown = dir.space().await?;
                let is_decisive = lacks_space || part.is_some() || self.would_drop(number, shown);
                if is_decisive { dir.true_space().await } else { Ok(shown) }
            };
            let space = if bytes > 0 || lacks_space { Some(look().await) } else { None };
            is_short |= matches!(space, Some(Err(errno)) if errno.is_shortage());
            if let Some(Ok(space)) = space {
                self.index().lock().resize(number, Some(space));
                let needed = refused.map(|file| file + space.reserve().bytes);
                lack = lack_of(space, self.index().lock().rules.free_percent, bytes, needed);
                if let Some(part) = part {
                    let lacking = space.left_by_parts().plus(Room::of_file(part)).less(space.free());
                    // The part may not fit even without a trash.
                    if lacking.bytes <= bytes {
                        lack.for_share = lack.for_share.plus(lacking.less(lack.for_share));
                    }
                }
            }
            // A protected bucket may keep the free share in use for days, and that explains no failed write.
            let gives_way = self.index().lock().unprotected(number).inodes > 0;
            let lacks_share = lack.for_share != Room::default() && (gives_way || bytes == 0);
            is_short |= lacks_share || lack.for_writes != Room::default() || refused.is_some();
            self.shrink_device(number, lack).await;
        }
        is_short
    }

    /// Tells the next `shrink` that a folder had no room for a file that may use the reserve.
    pub(crate) async fn note_refused(&self, dir: &Dir, bytes: u64) -> Result<(), Errno> {
        let number = dir.stat().await?.device;
        let beyond_reserve = bytes.saturating_sub(dir.space().await?.reserve().bytes);
        let mut table = self.index().lock();
        table
            .devices
            .entry(number)
            .and_modify(|device| device.refused = device.refused.max(Some(beyond_reserve)));
        Ok(())
    }

    /// Returns a problem for each file system of a shard on which even an empty trash would leave too little free.
    pub async fn without_room(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        for number in self.devices().into_iter().filter(|_| self.index().keeps_files()) {
            let (percent, used) = {
                let table = self.index().lock();
                let device = table
                    .devices
                    .get(&number)
                    .filter(|_| table.bins.values().any(|bin| bin.device == number));
                (
                    table.rules.free_percent,
                    device.map(|device| (device.path.clone(), table.unprotected(number))),
                )
            };
            if let Some((path, yielding)) = used
                && let Ok(dir) = Dir::open_root(&path).await
                && let Ok(space) = dir.space().await
                && let lacking = space.share(percent).less(space.free().plus(yielding))
                && lacking != Room::default()
            {
                let what = if lacking.bytes > 0 { "space is" } else { "inodes are" };
                let message =
                    format!("the trash keeps nothing here: less than {percent}% of the disk's {what} free");
                let remedy = "free some space, or lower trash.free_percent; until then no deletion can be undone here, \
                     except in buckets with `--keep`";
                problems.push(Problem::new(ProblemKind::TrashFailing, message, remedy).at_path(&path));
            }
        }
        problems
    }

    /// Drops a part of the trash on every file system, because writes fail for lack of space that no figure shows.
    /// The versions of protected buckets go only if the kernel has refused a write, which `has_failed` tells.
    pub async fn shrink_blindly(&self, has_failed: bool) {
        for number in self.devices() {
            let bytes = self.index().lock().devices.get(&number).map_or(0, |device| device.room.bytes);
            let part = Room::of_bytes(bytes.div_ceil(UNEXPLAINED_PART));
            let lack = match has_failed {
                true => Lack { for_writes: part, ..Lack::default() },
                false => Lack { for_share: part, ..Lack::default() },
            };
            self.shrink_device(number, lack).await;
        }
    }

    /// Unlinks all files of one shard's trash, or of all shards. Returns their number and their space. With
    /// `spares_buckets`, the versions of buckets stay.
    ///
    /// # Errors
    /// The kernel's error for a file that is still there. The other files were unlinked.
    pub async fn empty(&self, only: Option<ShardId>, spares_buckets: bool) -> Result<TrashStatus, Errno> {
        let stays = |note: &TrashNote| spares_buckets && note.bucket().is_some();
        let shards: Vec<ShardId> = self.index().lock().bins.keys().copied().collect();
        let mut gone = TrashStatus::default();
        let mut result = self.unlink_left().await;
        for shard in shards.into_iter().filter(|shard| only.is_none_or(|only| only == *shard)) {
            let mut after = None;
            loop {
                let Some((last, notes)) = self.index().lock().take_after(shard, after, stays) else { break };
                after = Some(last);
                gone.files += notes.len() as u64;
                gone.bytes += notes.iter().map(|note| charge(note.bytes)).sum::<u64>();
                let files: Vec<_> = notes.iter().map(|note| (shard, note.version)).collect();
                result = result.and(self.unlink(&files, false).await);
            }
        }
        result.map(|()| gone)
    }

    fn devices(&self) -> Vec<u64> {
        self.index().lock().devices.keys().copied().collect()
    }

    /// Returns whether files would go for lack of space, if a file system had these figures.
    fn would_drop(&self, number: u64, space: Space) -> bool {
        let table = self.index().lock();
        let lack = lack_of(space, table.rules.free_percent, 0, None);
        lack.for_writes != Room::default()
            || (lack.for_share != Room::default() && table.unprotected(number).inodes > 0)
    }

    async fn shrink_device(&self, number: u64, mut lack: Lack) {
        let is_needed = lack.is_some();
        loop {
            let surplus = {
                let (mut table, now) = self.index().lock_now();
                table.take_surplus(number, &mut lack, now)
            };
            let Some(mut files) = surplus else { return };
            files.sort_unstable();
            let _reported = self.unlink(&files, is_needed).await;
        }
    }

    /// Unlinks files that are sorted by shard. With `flush`, their space is free when the call ends. A file system with
    /// a journal counts it only after a commit, and the next look would drop more files.
    pub(super) async fn unlink(&self, files: &[(ShardId, SegmentVersion)], flush: bool) -> Result<(), Errno> {
        let mut result = Ok(());
        for files in files.chunk_by(|one, other| one.0 == other.0) {
            match self.unlink_in(files[0].0, files, flush).await {
                Ok(()) | Err(Errno::NOT_FOUND) => {}
                Err(errno) if errno.is_shortage() => {
                    self.left().borrow_mut().extend_from_slice(files);
                    result = Err(errno);
                }
                Err(errno) => {
                    let loss = Loss::Failure(format!("cannot remove files from it: {errno}"));
                    self.index().lock().report(files[0].0, loss, Core::current().wall());
                    result = Err(errno);
                }
            }
        }
        yield_now().await;
        result
    }

    /// Unlinks the files that have left the table during a shortage of descriptors or memory.
    async fn unlink_left(&self) -> Result<(), Errno> {
        let mut files = self.left().take();
        if files.is_empty() {
            return Ok(());
        }
        files.retain(|(shard, version)| {
            self.index().lock().item(*shard, *version).is_none_or(|(_, state)| *state == TrashState::Dropped)
        });
        self.unlink(&files, true).await
    }

    async fn unlink_in(
        &self,
        shard: ShardId,
        files: &[(ShardId, SegmentVersion)],
        flush: bool,
    ) -> Result<(), Errno> {
        let folder = self.folder(shard).await?;
        let remove =
            async |(_, version): &(ShardId, SegmentVersion)| folder.remove(&version.to_string()).await;
        let removed: Vec<_> =
            stream::iter(files).map(remove).buffer_unordered(STORE_OPERATIONS_MAX).collect().await;
        if flush {
            folder.sync().await?;
            // The writes that wait for this space see it only after a commit on btrfs.
            let _the_next_look_tries_again = folder.true_space().await;
        }
        removed.into_iter().collect()
    }
}

/// Returns the room that a trash of this size has to give up. `refused` is the size of a file that a store could not
/// create.
pub(super) fn lack_of(space: Space, free_percent: u8, trash_bytes: u64, refused: Option<u64>) -> Lack {
    let for_file = match refused {
        // The file would not fit even without a trash.
        Some(bytes) if bytes > space.available.saturating_add(trash_bytes) => 0,
        Some(bytes) if bytes > space.available => bytes - space.available + CHUNK_BYTES as u64,
        Some(_) => trash_bytes.div_ceil(UNEXPLAINED_PART),
        None => 0,
    };
    let for_reserve = space.lack();
    Lack {
        for_share: space.share(free_percent).less(space.free()),
        for_writes: Room { bytes: for_reserve.bytes.max(for_file), ..for_reserve },
    }
}
