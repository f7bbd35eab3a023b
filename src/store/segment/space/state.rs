//! Keeps new data of a node's store out of the reserve of its file system. A pull has no reserve: it has no log that
//! would need one.

use std::cell::OnceCell;
use std::rc::Rc;

use crate::base::broken::{self, Broken};
use crate::base::ids::Nanos;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::trash::ShardTrash;
use crate::uring::{self, Dir, Errno, Grant, Reach, Reserve, Room, sleep};

/// Number of checks for space that the trash has freed before a write is refused, and the pause before each.
const TRASH_LOOKS: u32 = 10;
const TRASH_PAUSE: Nanos = Nanos::from_millis(100);

/// Room for new data.
pub struct Space {
    trash: Rc<ShardTrash>,
    /// Folder in which new data is written.
    folder: Dir,
    /// Reserve of the file system, if the store keeps it.
    reserve: OnceCell<Rc<Reserve>>,
}

impl Space {
    pub(in crate::store::segment) fn new(trash: &Rc<ShardTrash>, folder: Dir) -> Self {
        Self { trash: Rc::clone(trash), folder, reserve: OnceCell::default() }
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

    /// Grants room for a write. The trash gives way to it. For a part, the versions of protected buckets stay.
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
        self.trash.yielding_bytes(reach)
    }

    async fn grant_from_trash<'a>(
        &self,
        reserve: &'a Reserve,
        need: Room,
        reach: Reach,
    ) -> Result<Grant<'a>, Errno> {
        for _ in 0..TRASH_LOOKS {
            if !self.trash.ask_trash_for(need.bytes, reach) {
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
