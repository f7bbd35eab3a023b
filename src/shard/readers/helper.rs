//! Reads the files of shards that run on other cores, so that the bytes of one shard use the whole node.
//!
//! A helper only reads what is sound and in its place. The shard does the rest: it waits, asks peers, and repairs.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use super::chunk_cache::ChunkCache;
use super::file_read::{ChunkPart, FileRead};
use crate::base::digest::VerifiedChunks;
use crate::base::ids::ShardId;
use crate::base::limits::CHUNK_BYTES;
use crate::shard::replica::Turns;
use crate::store::segment::{Lanes, StoredDigests, VersionPlace};
use crate::uring::yield_now;

/// Reads of one shard that have a file open on one helping core.
const READS_MAX: usize = 8;

/// State of one core's reads for others.
#[derive(Default)]
pub(crate) struct ReadHelper {
    /// Cache of the core, which its own shards use too.
    pub(crate) cache: Rc<ChunkCache>,
    /// Turns of each shard. A shard whose disk hangs must not take those of the others.
    turns: RefCell<BTreeMap<ShardId, Rc<Turns>>>,
    lanes: Lanes,
}

impl ReadHelper {
    /// Appends as much of a range to `out` as the file has of it. Returns the range that is left.
    pub(crate) async fn read(
        &self,
        shard: ShardId,
        place: &VersionPlace,
        mut range: Range<u64>,
        out: &mut Vec<u8>,
        is_given_up: &dyn Fn() -> bool,
    ) -> Range<u64> {
        let new_turns = || Rc::new(Turns::new(READS_MAX));
        let turns = Rc::clone(self.turns.borrow_mut().entry(shard).or_insert_with(new_turns));
        while !range.is_empty() && !is_given_up() {
            let part = ChunkPart::first_of(&range);
            if !self.cache.append(place.want.root, part.range(), out) {
                let _turn = turns.take().await;
                // In a burst, an earlier turn has often read the same leaves.
                if !self.cache.append(place.want.root, part.range(), out)
                    && self.read_part(place, &part, out).await != Some(true)
                {
                    break;
                }
            }
            range.start = part.range().end;
            if !range.is_empty() {
                yield_now().await;
            }
        }
        range
    }

    async fn read_part(&self, place: &VersionPlace, part: &ChunkPart, out: &mut Vec<u8>) -> Option<bool> {
        let file = place.open().await?;
        let stored = place.stored_digests();
        let list = match place.want.len > CHUNK_BYTES as u64 {
            true => Some(self.list(place, &stored).await?),
            false => None,
        };
        let read = FileRead {
            want: &place.want,
            file: &file,
            list: list.as_deref(),
            stored: &stored,
            cache: &self.cache,
            lanes: &self.lanes,
            kernel: place.kernel,
        };
        read.append(part, out).await.ok()
    }

    async fn list(&self, place: &VersionPlace, stored: &StoredDigests) -> Option<Rc<VerifiedChunks>> {
        if let Some(list) = self.cache.list(place.want.root) {
            return Some(list);
        }
        let list = Rc::new(Box::pin(stored.list()).await?);
        self.cache.keep_list(Rc::clone(&list));
        Some(list)
    }
}
