//! Keeps new data of a node's store out of the reserve of its file system. A pull has no reserve: it has no log that
//! would need one.

use std::cell::OnceCell;
use std::rc::Rc;

use super::pasts::{PastBoard, PastSeat};
use crate::base::broken::{self, Broken};
use crate::base::ids::{Nanos, ShardId};
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::trash::ShardTrash;
use crate::uring::{self, Dir, Errno, Grant, Reach, Reserve, Room, sleep};

/// Number of checks for space that the trash has freed before a write is refused, and the pause before each.
const TRASH_LOOKS: u32 = 10;
const TRASH_PAUSE: Nanos = Nanos::from_millis(100);
/// Number of such checks while a past gives way. That takes the budgets of a majority, a tick and the grace time.
const PAST_LOOKS: u32 = 60;

/// Room for new data.
pub struct Space {
    trash: Rc<ShardTrash>,
    /// Folder in which new data is written.
    folder: Dir,
    /// Reserve of the file system, if the store keeps it.
    reserve: OnceCell<Rc<Reserve>>,
    past_seat: OnceCell<Rc<PastSeat>>,
}

impl Space {
    pub(in crate::store::segment) fn new(trash: &Rc<ShardTrash>, folder: Dir) -> Self {
        Self { trash: Rc::clone(trash), folder, reserve: OnceCell::default(), past_seat: OnceCell::default() }
    }

    /// Returns the number of free bytes on the file system.
    ///
    /// # Errors
    /// The error of the kernel.
    pub async fn available_bytes(&self) -> Result<u64, DiskError> {
        let space = self.folder.space().await.map_err(failed(Doing::Stat, "staging"))?;
        Ok(space.available)
    }

    /// Lets the store keep the reserve from now on, and returns the reserve.
    #[must_use]
    pub fn keep_reserve(&self) -> Rc<Reserve> {
        Rc::clone(self.reserve.get_or_init(|| Rc::new(Reserve::on(self.folder.clone()))))
    }

    /// Grants room for a write. The trash gives way to it, if that is enough. For a part, protected versions stay.
    ///
    /// # Errors
    /// `NO_SPACE`.
    pub async fn grant(&self, need: Room, reach: Reach) -> Result<Option<Grant<'_>>, Errno> {
        let Some(reserve) = self.reserve.get() else { return Ok(None) };
        match reserve.grant(need, reach).await {
            None => Box::pin(self.grant_from_trash(reserve, need, reach)).await.map(Some),
            granted => Ok(granted),
        }
    }

    /// Lets the pasts of the node's shards give way to writes from now on, and returns the shard's place among them.
    pub(crate) async fn join_board(
        &self,
        board: &PastBoard,
        shard: ShardId,
    ) -> Result<Rc<PastSeat>, DiskError> {
        let device = self.folder.stat().await.map_err(failed(Doing::Stat, "staging"))?.device;
        Ok(Rc::clone(self.past_seat.get_or_init(|| Rc::new(board.seat(shard, device)))))
    }

    /// Returns whether so many bytes would fit after all that gives way to them. The question frees nothing.
    pub async fn could_hold(&self, bytes: u64, reach: Reach) -> bool {
        let Some(reserve) = self.reserve.get() else { return true };
        let is_short =
            |space: uring::Space| space.room(reach).bytes.saturating_add(self.yielding_bytes(reach)) < bytes;
        broken::is(Broken::ToldSizeIgnored) || !reserve.space(is_short).await.is_some_and(is_short)
    }

    /// Returns the bytes of stored data that would give way to a write.
    #[must_use]
    pub fn yielding_bytes(&self, reach: Reach) -> u64 {
        self.trash.yielding_bytes(reach).saturating_add(self.yielding_pasts().bytes)
    }

    /// Returns the room of the kept versions that would give way to a write.
    pub(crate) fn yielding_pasts(&self) -> Room {
        self.past_seat.get().map(|seat| seat.yielding()).unwrap_or_default()
    }

    async fn grant_from_trash<'a>(
        &self,
        reserve: &'a Reserve,
        need: Room,
        reach: Reach,
    ) -> Result<Grant<'a>, Errno> {
        if !self.could_hold(need.bytes, reach).await {
            return Err(Errno::NO_SPACE);
        }
        for look in 0..PAST_LOOKS {
            let pasts = self.past_seat.get().filter(|seat| seat.gives_way());
            pasts.into_iter().for_each(|seat| seat.want(need));
            if !(look < TRASH_LOOKS && self.trash.ask_trash_for(need.bytes, reach)) && pasts.is_none() {
                break;
            }
            sleep(TRASH_PAUSE).await;
            if let Some(granted) = reserve.grant(need, reach).await {
                return Ok(granted);
            }
        }
        Err(Errno::NO_SPACE)
    }

    /// Returns the reserve of the file system, if the store keeps it.
    pub(in crate::store::segment) fn reserve(&self) -> Option<&Rc<Reserve>> {
        self.reserve.get()
    }
}
