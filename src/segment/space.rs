//! Keeps new data of a node's store out of the reserve of its file system. A pull has no reserve: it has no log that
//! would need one.

use std::rc::Rc;

use crate::ids::Nanos;
use crate::uring::{Errno, Grant, Reach, Reserve, Room, sleep};

use super::store::Store;

/// Number of checks for space that the trash has freed before a write is refused, and the pause before each.
const TRASH_LOOKS: u32 = 10;
const TRASH_PAUSE: Nanos = Nanos::from_millis(100);

impl Store {
    /// Lets the store keep the reserve from now on, and returns the reserve.
    #[must_use]
    pub fn keep_reserve(&self) -> Rc<Reserve> {
        Rc::clone(self.0.reserve.get_or_init(|| Rc::new(Reserve::on(self.0.folders.staging.clone()))))
    }

    /// Grants room for a write. The trash gives way to it.
    ///
    /// # Errors
    /// `NO_SPACE`.
    pub async fn grant(&self, need: Room, reach: Reach) -> Result<Option<Grant<'_>>, Errno> {
        let Some(reserve) = self.0.reserve.get() else { return Ok(None) };
        match reserve.grant(need, reach).await {
            None => Box::pin(self.grant_from_trash(reserve, need, reach)).await.map(Some),
            granted => Ok(granted),
        }
    }

    async fn grant_from_trash<'a>(
        &self,
        reserve: &'a Reserve,
        need: Room,
        reach: Reach,
    ) -> Result<Grant<'a>, Errno> {
        for _ in 0..TRASH_LOOKS {
            if self.0.trash_bytes() == 0 {
                break;
            }
            self.0.lacks_space(need.bytes);
            sleep(TRASH_PAUSE).await;
            if let Some(granted) = reserve.grant(need, reach).await {
                return Ok(granted);
            }
        }
        Err(Errno::NO_SPACE)
    }
}
