//! Finds the end of a log on any node, for linearizable reads.
//!
//! An acknowledged record is in a file that the manifest had before. So a listing after a read barrier has its file,
//! and the voters of a growing file tell how far it goes.

use super::checkpoint::Checkpoint;
use super::files::{ANCHOR, Files};
use crate::base::broken::{self, Broken};
use crate::base::ids::{Nanos, SegmentId};
use crate::shard::types::log::{LogError, LogPosition};
use crate::shard::types::reply::Reply;
use crate::shard::types::tail::TailError;
use crate::shard::{self};
use crate::uring::Core;

/// State of a log that has every append and every commit which was acknowledged before some moment.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct End {
    /// Position that a reader has reached or passed when it has the records. It may lie behind an end mark.
    pub(crate) position: LogPosition,
    /// Id of the checkpoint of the last commit.
    pub(crate) commit: Option<SegmentId>,
}

impl End {
    /// Returns whether this state has all of another one.
    pub(crate) fn includes(&self, other: &Self) -> bool {
        self.position >= other.position && self.commit >= other.commit
    }
}

impl Files {
    /// Returns an end that covers everything which was acknowledged before the call.
    pub(crate) fn end(&self, timeout: Nanos) -> Reply<End, LogError> {
        self.on_core(move |files, shard, _| async move {
            files.check_name()?;
            let until = Core::current().now().plus(timeout);
            loop {
                match files.ask_end(&shard, until).await {
                    // A file has ended meanwhile.
                    Err(LogError::NotWriter { why: TailError::Registered | TailError::Removed }) => {}
                    Err(LogError::NotWriter { why: TailError::Stopped }) => return Err(LogError::Stopped),
                    end => return end,
                }
                if Core::current().now() >= until {
                    return Err(LogError::TimedOut);
                }
            }
        })
    }

    async fn ask_end(&self, shard: &shard::Shard, until: Nanos) -> Result<End, LogError> {
        let is_unasked = broken::is(Broken::LogEndUnasked);
        let listing = self.list(shard, until).await?;
        let growing = || listing.growing.keys().copied().filter(|number| *number != ANCHOR);
        let mut end = {
            let state = shard.replica.manifest();
            // A reader before the first file lacks trimmed records.
            let first = growing().chain(listing.sealed.first().copied()).min();
            let last = listing.sealed.last().and_then(|number| {
                Some(LogPosition::new(*number, state.by_path(&self.path(*number))?.bytes))
            });
            let position = last.max(first.map(|number| LogPosition::new(number, 0))).unwrap_or_default();
            End { position, commit: Checkpoint::id_in(self, &state) }
        };
        // A file gets its first record only when the one before it has ended.
        for number in growing().rev().take_while(|_| !is_unasked) {
            let bytes = Box::pin(shard.tails.durable_end(&self.path(number), until)).await?;
            if bytes > 0 {
                end.position = end.position.max(LogPosition::new(number, bytes));
                break;
            }
        }
        Ok(end)
    }
}
