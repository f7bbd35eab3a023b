//! Verified leaves and digests in Ringway's own memory, so that a small read does not hash its leaf each time.
//!
//! A mark on the file would not do: the kernel reads evicted pages from the disk again without notice. Items are found
//! by the root of their content, so they are never out of date, and the shards of a core share them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::rc::Rc;

use crate::base::digest::{Leaves, VerifiedChunks};
use crate::base::ids::Digest;
use crate::base::limits::LEAF_BYTES;

/// Bytes of a core's leaves.
const CONTENT_BYTES_MAX: usize = 64 << 20;
/// Bytes of a core's digests. The list of the largest segment takes two thirds of them.
const DIGEST_BYTES_MAX: usize = 48 << 20;
/// Bytes that an item takes beside its content.
const OVERHEAD_BYTES: usize = 256;

/// Root of a segment, and a part of it.
type Key = (Digest, Part);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    List,
    /// Digests of the leaves of the chunk with this index.
    Leaves(u32),
    /// Content of the leaf at this offset.
    Leaf(u64),
}

/// Cache of one core. The item that was used least recently goes first.
#[derive(Default)]
pub struct ChunkCache {
    contents: RefCell<Items>,
    /// Digests have a limit of their own, because random reads would push them out with their contents.
    digests: RefCell<Items>,
    /// Value of which each task that stores digests of leaves holds a clone.
    pub(super) storing: Rc<()>,
}

#[derive(Default)]
struct Items {
    /// Each item with the number of its last use.
    by_key: BTreeMap<Key, (Item, u64)>,
    by_use: BTreeMap<u64, Key>,
    uses: u64,
    bytes: usize,
}

#[derive(Clone)]
enum Item {
    Leaf(Rc<Vec<u8>>),
    Leaves(Rc<Leaves>),
    List(Rc<VerifiedChunks>),
}

impl ChunkCache {
    /// Keeps whole leaves that were verified. The first one is at this offset of the segment.
    pub(super) fn keep_content(&self, root: Digest, offset: u64, content: Vec<u8>) {
        let mut contents = self.contents.borrow_mut();
        let mut keep =
            |at, leaf| contents.insert((root, Part::Leaf(at)), Item::Leaf(Rc::new(leaf)), CONTENT_BYTES_MAX);
        if content.len() <= LEAF_BYTES {
            return keep(offset, content);
        }
        for (at, leaf) in (offset..).step_by(LEAF_BYTES).zip(content.chunks(LEAF_BYTES)) {
            keep(at, leaf.to_vec());
        }
    }

    pub(super) fn keep_leaves(&self, root: Digest, index: u32, leaves: Rc<Leaves>) {
        self.digests.borrow_mut().insert((root, Part::Leaves(index)), Item::Leaves(leaves), DIGEST_BYTES_MAX);
    }

    pub(super) fn keep_list(&self, list: Rc<VerifiedChunks>) {
        self.digests.borrow_mut().insert((list.root(), Part::List), Item::List(list), DIGEST_BYTES_MAX);
    }

    /// Appends a range of a segment to `out`. Returns false and appends nothing if one of its leaves is not here.
    pub(super) fn append(&self, root: Digest, mut range: Range<u64>, out: &mut Vec<u8>) -> bool {
        let before = out.len();
        while !range.is_empty() {
            let start = range.start - range.start % LEAF_BYTES as u64;
            let Some(Item::Leaf(leaf)) = self.contents.borrow_mut().get((root, Part::Leaf(start))) else {
                out.truncate(before);
                return false;
            };
            let end = range.end.min(start + LEAF_BYTES as u64);
            out.extend_from_slice(&leaf[(range.start - start) as usize..(end - start) as usize]);
            range.start = end;
        }
        true
    }

    pub(super) fn leaves(&self, root: Digest, index: u32) -> Option<Rc<Leaves>> {
        let item = self.digests.borrow_mut().get((root, Part::Leaves(index)))?;
        if let Item::Leaves(leaves) = item { Some(leaves) } else { None }
    }

    pub(super) fn list(&self, root: Digest) -> Option<Rc<VerifiedChunks>> {
        let item = self.digests.borrow_mut().get((root, Part::List))?;
        if let Item::List(list) = item { Some(list) } else { None }
    }
}

impl Items {
    fn insert(&mut self, key: Key, item: Item, bytes_max: usize) {
        if self.get(key).is_some() {
            return;
        }
        self.bytes += item.bytes();
        while self.bytes > bytes_max
            && let Some((_, oldest)) = self.by_use.pop_first()
        {
            self.bytes -= self.by_key.remove(&oldest).map_or(0, |(item, _)| item.bytes());
        }
        self.uses += 1;
        self.by_use.insert(self.uses, key);
        self.by_key.insert(key, (item, self.uses));
        debug_assert_eq!(self.by_key.len(), self.by_use.len(), "each item has one last use");
    }

    fn get(&mut self, key: Key) -> Option<Item> {
        let (item, used) = self.by_key.get_mut(&key)?;
        self.by_use.remove(used);
        self.uses += 1;
        *used = self.uses;
        self.by_use.insert(self.uses, key);
        Some(item.clone())
    }
}

impl Item {
    fn bytes(&self) -> usize {
        let content = match self {
            Self::Leaf(content) => content.capacity(),
            Self::Leaves(_) => size_of::<Leaves>(),
            Self::List(list) => size_of_val(list.digests()),
        };
        content + OVERHEAD_BYTES
    }
}

impl fmt::Debug for ChunkCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ChunkCache({} bytes)", self.contents.borrow().bytes + self.digests.borrow().bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_has_the_latest_items_that_fit_its_limit() {
        const LIMIT: usize = 4000;
        let size = |index: u32| index as usize * 37;
        for seed in 1..=20_u32 {
            let mut items = Items::default();
            let mut model = Vec::<u32>::new();
            let mut state = seed;
            for _ in 0..300 {
                state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                let index = (state >> 16) % 24;
                let inserts = state >> 31 == 0;
                let key = (Digest::default(), Part::Leaf(index.into()));
                let was_there = model.contains(&index);
                if inserts {
                    items.insert(key, Item::Leaf(Rc::new(vec![0; size(index)])), LIMIT);
                } else {
                    let found = items.get(key).map(|item| item.bytes() - OVERHEAD_BYTES);
                    assert_eq!(found, was_there.then(|| size(index)), "seed {seed}");
                }
                model.retain(|other| *other != index);
                model.extend((inserts || was_there).then_some(index));
                let bytes =
                    |model: &[u32]| model.iter().map(|index| size(*index) + OVERHEAD_BYTES).sum::<usize>();
                while bytes(&model) > LIMIT {
                    model.remove(0);
                }
                assert_eq!((items.bytes, items.by_use.len()), (bytes(&model), model.len()), "seed {seed}");
            }
        }
    }
}
