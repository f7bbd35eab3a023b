//! Bytes of one simulated file: the content that a reader sees, the content on the medium, and the effect of a power
//! cut on the difference.
//!
//! Blocks have 4 KiB. Sectors have 512 bytes and are written whole. Unsynced sizes are kept or lost in the order in
//! which they were set. Unsynced blocks are kept, lost or torn independently of each other. If a size is kept and a
//! block below it is lost, the block reads as zeros. File systems that do not order data before metadata behave so.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use ringway::uring::Errno;

use super::super::rng::Rng;

/// Bytes of a block, which is the unit of the page cache.
pub const BLOCK_BYTES: usize = 4096;
/// Bytes of a sector, which a device writes whole.
pub const SECTOR_BYTES: usize = 512;
/// Most unsynced sizes that are remembered. Further appends are merged into one size.
const SIZES_MAX: usize = 64;

type Block = Rc<[u8; BLOCK_BYTES]>;

/// Fate of unsynced data at a power cut.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Loss {
    /// The seed decides for each part whether it is kept, lost or torn.
    Drawn,
    /// All unsynced data is lost.
    All,
    /// All unsynced data is kept.
    Nothing,
}

/// The bytes of a file.
#[derive(Clone, Default, Debug)]
pub struct Content {
    bytes: u64,
    blocks: BTreeMap<u64, Block>,
    dirty: BTreeSet<u64>,
    cached: BTreeSet<u64>,
    /// Whether the last write went past the page cache.
    is_direct: bool,
    allocated: u64,
    /// Sizes that were set since the last sync, in order.
    sizes: Vec<u64>,
    /// Number of sizes that reached the medium before those in `sizes`.
    settled: u64,
    medium: BTreeMap<u64, Block>,
    medium_bytes: u64,
    unreadable: BTreeSet<u64>,
    /// Numbers of the last sync that has begun, and of the latest one that has succeeded.
    begun: Cell<u64>,
    succeeded: u64,
}

/// Content that a sync makes durable. It is the content at the sync's submission, not at its completion.
#[derive(Debug)]
pub struct SyncPoint {
    blocks: Vec<(u64, Block)>,
    sizes: u64,
    number: u64,
}

fn zeros() -> Block {
    Rc::new([0; BLOCK_BYTES])
}

/// Returns the blocks that `[offset, offset + len)` touches: block number, range within the block, position within
/// `len`.
fn pieces(offset: u64, len: usize) -> impl Iterator<Item = (u64, std::ops::Range<usize>, usize)> {
    let mut done = 0;
    std::iter::from_fn(move || {
        if done == len {
            return None;
        }
        let at = offset + done as u64;
        let start = (at % BLOCK_BYTES as u64) as usize;
        let count = (BLOCK_BYTES - start).min(len - done);
        let piece = (at / BLOCK_BYTES as u64, start..start + count, done);
        done += count;
        Some(piece)
    })
}

/// Cuts a set of blocks at a size. The rest of the last block becomes zeros.
fn cut_blocks(blocks: &mut BTreeMap<u64, Block>, bytes: u64) {
    let _beyond = blocks.split_off(&bytes.div_ceil(BLOCK_BYTES as u64));
    let rest = (bytes % BLOCK_BYTES as u64) as usize;
    if rest > 0
        && let Some(last) = blocks.get_mut(&(bytes / BLOCK_BYTES as u64))
    {
        Rc::make_mut(last)[rest..].fill(0);
    }
}

impl Content {
    /// Returns the size that a reader sees.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the number of blocks that the page cache has yet to write. A direct write stands for blocks that the
    /// kernel has written back: they are not among them, although they are not durable either.
    #[must_use]
    pub fn unwritten(&self) -> usize {
        if self.is_direct { 0 } else { self.dirty.len() }
    }

    /// Returns the bytes that the file occupies on the device.
    #[must_use]
    pub fn room(&self) -> u64 {
        let allocated = self.allocated.div_ceil(BLOCK_BYTES as u64);
        (allocated + self.blocks.range(allocated..).count() as u64) * BLOCK_BYTES as u64
    }

    /// Returns the additional bytes that a write would occupy on the device.
    #[must_use]
    pub fn more_room(&self, offset: u64, len: usize) -> u64 {
        let allocated = self.allocated.div_ceil(BLOCK_BYTES as u64);
        let new = |(block, ..): &(u64, _, _)| *block >= allocated && !self.blocks.contains_key(block);
        pieces(offset, len).filter(new).count() as u64 * BLOCK_BYTES as u64
    }

    /// Reads into `out`, and returns fewer bytes at the end of the file. A direct read of clean blocks reads the
    /// medium.
    ///
    /// # Errors
    /// `IO` for a block that the medium cannot read.
    pub fn read(&mut self, offset: u64, out: &mut [u8], direct: bool) -> Result<usize, Errno> {
        let count = self.bytes.saturating_sub(offset).min(out.len() as u64) as usize;
        for (block, place, at) in pieces(offset, count) {
            let from_medium = !self.dirty.contains(&block) && (direct || !self.cached.contains(&block));
            if from_medium && self.unreadable.contains(&block) {
                return Err(Errno::IO);
            }
            let source = if from_medium { &self.medium } else { &self.blocks };
            let target = &mut out[at..at + place.len()];
            match source.get(&block) {
                Some(bytes) => target.copy_from_slice(&bytes[place]),
                None => target.fill(0),
            }
            if !direct {
                self.cached.insert(block);
            }
        }
        Ok(count)
    }

    /// Writes data and extends the size. Direct or not, the data is not durable before a sync.
    pub fn write(&mut self, offset: u64, data: &[u8], direct: bool, rng: &mut Rng) {
        self.is_direct = direct;
        for (block, place, at) in pieces(offset, data.len()) {
            let bytes = self.blocks.entry(block).or_insert_with(zeros);
            // The kernel may have written the block back since its last change.
            if self.dirty.contains(&block) && rng.below(8) == 0 {
                self.medium.insert(block, Rc::clone(bytes));
            }
            Rc::make_mut(bytes)[place.clone()].copy_from_slice(&data[at..at + place.len()]);
            self.dirty.insert(block);
            self.unreadable.remove(&block);
            if !direct {
                self.cached.insert(block);
            }
        }
        let end = offset + data.len() as u64;
        if end > self.bytes {
            self.set_bytes(end);
        }
    }

    /// Simulates a device that acknowledges a write and loses it. The cache has the data, but no sync brings it to the
    /// medium.
    pub fn lose(&mut self, offset: u64, len: usize) {
        for (block, ..) in pieces(offset, len) {
            self.dirty.remove(&block);
            self.cached.insert(block);
        }
    }

    fn set_bytes(&mut self, bytes: u64) {
        self.bytes = bytes;
        if let [.., before, last] = self.sizes[..]
            && self.sizes.len() >= SIZES_MAX
            && before <= last
            && last <= bytes
        {
            self.sizes.pop();
        }
        self.sizes.push(bytes);
    }

    /// Sets the size.
    pub fn truncate(&mut self, bytes: u64) {
        if bytes == self.bytes {
            return;
        }
        let last = bytes / BLOCK_BYTES as u64;
        if bytes < self.bytes {
            self.allocated = self.allocated.min(bytes);
            cut_blocks(&mut self.blocks, bytes);
            let beyond = bytes.div_ceil(BLOCK_BYTES as u64);
            let _dropped = self.dirty.split_off(&beyond);
            let _dropped = self.cached.split_off(&beyond);
            if !bytes.is_multiple_of(BLOCK_BYTES as u64) && self.blocks.contains_key(&last) {
                self.dirty.insert(last);
            }
        }
        self.set_bytes(bytes);
    }

    /// Returns how far an allocation towards `end` gets with `room` bytes free. Like ext4, it takes all the space there
    /// is.
    #[must_use]
    pub fn reach(&self, end: u64, room: u64) -> u64 {
        let blocks = self.allocated.div_ceil(BLOCK_BYTES as u64)..end.div_ceil(BLOCK_BYTES as u64);
        let mut new = blocks.filter(|block| !self.blocks.contains_key(block));
        let first_without = new.nth((room / BLOCK_BYTES as u64) as usize);
        first_without.map_or(end, |block| block * BLOCK_BYTES as u64)
    }

    /// Allocates space up to `end` and extends the size to it.
    pub fn allocate(&mut self, end: u64) {
        self.allocated = self.allocated.max(end);
        if end > self.bytes {
            self.set_bytes(end);
        }
    }

    /// Returns whether a reflink is possible. It takes whole blocks, except at the end of this file.
    #[must_use]
    pub fn can_share(&self, from: &Self, offset: u64) -> bool {
        let is_whole = |bytes: u64| bytes.is_multiple_of(BLOCK_BYTES as u64);
        is_whole(offset) && (is_whole(from.bytes) || offset + from.bytes >= self.bytes)
    }

    /// Copies the content of another file to an offset, as a reflink does.
    pub fn share(&mut self, from: &Self, offset: u64) {
        for (block, bytes) in &from.blocks {
            let block = block + offset / BLOCK_BYTES as u64;
            self.blocks.insert(block, Rc::clone(bytes));
            self.dirty.insert(block);
            self.cached.insert(block);
        }
        self.set_bytes(self.bytes.max(offset + from.bytes));
    }

    /// Returns the state that a sync submitted now makes durable if it succeeds.
    #[must_use]
    pub fn sync_point(&self) -> SyncPoint {
        let blocks = self.dirty.iter().filter_map(|block| Some((*block, Rc::clone(self.blocks.get(block)?))));
        self.begun.set(self.begun.get() + 1);
        SyncPoint {
            blocks: blocks.collect(),
            number: self.begun.get(),
            sizes: self.settled + self.sizes.len() as u64,
        }
    }

    /// Applies a successful sync.
    pub fn synced(&mut self, mut point: SyncPoint) {
        self.drop_overtaken(&mut point);
        self.succeeded = self.succeeded.max(point.number);
        self.settle(point.sizes.saturating_sub(self.settled) as usize);
        for (block, bytes) in point.blocks {
            self.clean(block, &bytes);
            self.medium.insert(block, bytes);
        }
    }

    /// Applies a failed sync. Its data is marked clean and stays in the cache until it is evicted, as on all Linux file
    /// systems (Rebello and others, ATC 2020).
    pub fn sync_failed(&mut self, mut point: SyncPoint, rng: &mut Rng) {
        self.drop_overtaken(&mut point);
        self.settle(point.sizes.saturating_sub(self.settled) as usize);
        for (block, bytes) in point.blocks {
            self.clean(block, &bytes);
            self.cached.insert(block);
            if rng.below(4) == 0 {
                self.medium.insert(block, bytes);
            }
        }
    }

    /// Keeps a slow sync from undoing a later one. The kernel writes the versions of a page in their order.
    fn drop_overtaken(&self, point: &mut SyncPoint) {
        if point.number < self.succeeded {
            point
                .blocks
                .retain(|(block, bytes)| self.blocks.get(block).is_some_and(|now| Rc::ptr_eq(now, bytes)));
        }
    }

    fn clean(&mut self, block: u64, bytes: &Block) {
        if self.blocks.get(&block).is_some_and(|now| Rc::ptr_eq(now, bytes)) {
            self.dirty.remove(&block);
        }
    }

    /// Applies the first `count` unsynced sizes to the medium.
    fn settle(&mut self, count: usize) {
        for bytes in self.sizes.drain(..count) {
            if bytes < self.medium_bytes {
                cut_blocks(&mut self.medium, bytes);
            }
            self.medium_bytes = bytes;
            self.settled += 1;
        }
    }

    /// Drops clean pages from the cache, so that the next read sees the medium.
    pub fn evict(&mut self) {
        for block in std::mem::take(&mut self.cached) {
            if self.dirty.contains(&block) {
                self.cached.insert(block);
                continue;
            }
            match self.medium.get(&block) {
                Some(bytes) => self.blocks.insert(block, Rc::clone(bytes)),
                None => self.blocks.remove(&block),
            };
        }
    }

    /// Cuts the power. The cache is lost, and `loss` decides about unsynced data.
    pub fn power_cut(&mut self, loss: Loss, rng: &mut Rng) {
        let (sizes, mood) = match loss {
            Loss::Drawn => (rng.index(self.sizes.len() + 1), rng.below(4)),
            Loss::All => (0, 0),
            Loss::Nothing => (self.sizes.len(), 1),
        };
        self.settle(sizes);
        for block in std::mem::take(&mut self.dirty) {
            let Some(new) = self.blocks.get(&block) else { continue };
            // Losing or keeping whole files is as frequent as a mixture, because these cases find the most errors.
            let fate = if mood < 2 { mood } else { rng.below(3) };
            match fate {
                0 => {}
                1 => drop(self.medium.insert(block, Rc::clone(new))),
                _ => {
                    let new = Rc::clone(new);
                    tear(self.medium.entry(block).or_insert_with(zeros), &new, rng);
                }
            }
        }
        self.sizes.clear();
        cut_blocks(&mut self.medium, self.medium_bytes);
        self.blocks.clone_from(&self.medium);
        self.bytes = self.medium_bytes;
        self.allocated = self.allocated.min(self.bytes);
        self.cached.clear();
    }

    /// Changes a byte on the medium. A cached page keeps the good byte. Returns false if the medium has no byte there.
    pub fn rot(&mut self, offset: u64, mask: u8) -> bool {
        let block = offset / BLOCK_BYTES as u64;
        if offset >= self.medium_bytes {
            return false;
        }
        let bytes = self.medium.entry(block).or_insert_with(zeros);
        Rc::make_mut(bytes)[(offset % BLOCK_BYTES as u64) as usize] ^= mask;
        if !self.cached.contains(&block) && !self.dirty.contains(&block) {
            self.blocks.insert(block, Rc::clone(bytes));
        }
        true
    }

    /// Makes the block of this byte unreadable on the medium until it is written again.
    pub fn make_unreadable(&mut self, offset: u64) {
        self.unreadable.insert(offset / BLOCK_BYTES as u64);
    }

    /// Returns how many bytes of the range are in the page cache.
    #[must_use]
    pub fn resident(&self, offset: u64, bytes: u64) -> u64 {
        let end = offset.saturating_add(bytes).min(self.bytes);
        if offset >= end {
            return 0;
        }
        let (first, last) = (offset / BLOCK_BYTES as u64, (end - 1) / BLOCK_BYTES as u64);
        let within = |block: &u64| {
            let start = block * BLOCK_BYTES as u64;
            (start + BLOCK_BYTES as u64).min(end) - start.max(offset)
        };
        self.cached.range(first..=last).map(within).sum()
    }

    /// Returns whether any part of the file is not durable.
    #[must_use]
    pub fn is_dirty(&self) -> bool {
        !self.dirty.is_empty() || !self.sizes.is_empty()
    }
}

/// Replaces a random choice of the old sectors with the new ones.
fn tear(old: &mut Block, new: &Block, rng: &mut Rng) {
    let old = Rc::make_mut(old);
    for (old, new) in old.chunks_mut(SECTOR_BYTES).zip(new.chunks(SECTOR_BYTES)) {
        if rng.coin() {
            old.copy_from_slice(new);
        }
    }
}

#[test]
fn a_slow_sync_does_not_undo_a_later_one() {
    let (mut content, rng, mut read) = (Content::default(), &mut Rng::new(1), [0; 3]);
    content.write(0, b"old", false, rng);
    let slow = content.sync_point();
    content.write(0, b"new", false, rng);
    content.synced(content.sync_point());
    content.synced(slow);
    assert_eq!((content.read(0, &mut read, true), &read), (Ok(3), b"new"));
}
