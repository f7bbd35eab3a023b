//! Reader of a growing file on any node.

use super::shard::Shard;
use crate::base::ids::Nanos;
use crate::shard::growing::FollowRequest;
use crate::shard::types::reply::Reply;
use crate::shard::types::tail::{FollowError, TailBytes};
use crate::state::growing_rules::TailPlace;

/// Reader of a growing file, and of the segment that it becomes. It gets every byte once and in order.
///
/// The reader keeps [`place`](Self::place) with the effects of what it has read. After a restart it goes on there, on
/// this node or on another one.
#[derive(Clone, Debug)]
pub struct Follower {
    shard: Shard,
    request: FollowRequest,
}

impl Shard {
    /// Follows a growing file on this node from its beginning. The file need not exist yet.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use ringway::{FollowError, Shard, block_on};
    /// # fn read(shard: &Shard, log: &mut Vec<u8>) -> Result<(), FollowError> {
    /// let mut follower = shard.follow_tail("wal/000007.log").named("cache");
    /// loop {
    ///     match block_on(follower.next(Duration::from_secs(1))) {
    ///         Ok(found) if found.is_end => return Ok(()), // sealed, and all of it is read
    ///         Ok(found) => log.extend(found.bytes),
    ///         // A later writer has gone on without the last bytes, or the engine has cut them off.
    ///         Err(FollowError::Gap { from }) => log.truncate(from.offset as usize),
    ///         Err(error) => return Err(error),
    ///     }
    /// }
    /// # }
    /// ```
    #[must_use]
    pub fn follow_tail(&self, path: impl Into<String>) -> Follower {
        let request = FollowRequest {
            path: path.into(),
            place: TailPlace::default(),
            reader: String::new(),
            wait: Nanos::default(),
            is_durable: false,
        };
        Follower { shard: self.clone(), request }
    }
}

impl Follower {
    /// Begins at a place that this reader or another one had reached.
    #[must_use]
    pub fn from(mut self, place: TailPlace) -> Self {
        self.request.place = place;
        self
    }

    /// Reads only bytes that a majority of the voters has durably. No failure takes such bytes back, so the reader gets
    /// [`FollowError::Gap`] only after the engine has cut them off or an operator has accepted their loss.
    #[must_use]
    pub fn durable(mut self) -> Self {
        self.request.is_durable = true;
        self
    }

    /// Reports the reader's lag under this name, in status and metrics.
    #[must_use]
    pub fn named(mut self, name: impl Into<String>) -> Self {
        self.request.reader = name.into();
        self
    }

    /// Returns the place after the last bytes.
    #[must_use]
    pub fn place(&self) -> TailPlace {
        self.request.place
    }

    /// Returns the next bytes, and waits for them at most for this time. They end where an append of the engine ended,
    /// or at 1 MiB.
    ///
    /// # Errors
    /// After [`FollowError::Gap`], the reader is at the place that the error names. The caller undoes what it has read
    /// after it, and goes on. Only a reader that has bytes gets [`FollowError::Removed`]: for the others, the file may
    /// be yet to come.
    pub async fn next(&mut self, timeout: impl Into<Nanos>) -> Result<TailBytes, FollowError> {
        self.request.wait = timeout.into();
        let read = self.ask().await;
        match &read {
            Ok(found) => self.request.place = found.place,
            Err(FollowError::Gap { from }) => self.request.place = *from,
            Err(_) => {}
        }
        read
    }

    fn ask(&self) -> Reply<TailBytes, FollowError> {
        let request = self.request.clone();
        self.shard.ask(async move |shard| Box::pin(shard.tails.follow(request)).await)
    }
}
