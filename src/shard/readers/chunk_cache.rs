//! Verified chunks and chunk lists in Ringway's own memory, so that a small read does not hash a whole chunk each time.
//!
//! A mark on the file would not do: the kernel reads evicted pages from the disk again without notice. Items are found
//! by the root of their content, so they are never out of date, and the shards of a core share them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

use crate::digest::VerifiedChunks;
use crate::ids::Digest;

/// Bytes of a core's cache. The list of the largest segment takes half of them.
const BYTES_MAX: usize = 64 << 20;
/// Bytes that an item takes beside its content.
const OVERHEAD_BYTES: usize = 256;

/// Root of a segment, and the index of a chunk or `None` for the list.
type Key = (Digest, Option<u32>);

/// Cache of one core. The item that was used least recently goes first.
#[derive(Default)]
pub struct ChunkCache(RefCell<Items>);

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
    Chunk(Rc<Vec<u8>>),
    List(Rc<VerifiedChunks>),
}

impl ChunkCache {
    /// Keeps a chunk that was verified.
    pub(super) fn keep_chunk(&self, root: Digest, index: u32, content: Vec<u8>) {
        self.0.borrow_mut().insert((root, Some(index)), Item::Chunk(Rc::new(content)), BYTES_MAX);
    }

    pub(super) fn keep_list(&self, list: Rc<VerifiedChunks>) {
        self.0.borrow_mut().insert((list.root(), None), Item::List(list), BYTES_MAX);
    }

    pub(super) fn chunk(&self, root: Digest, index: u32) -> Option<Rc<Vec<u8>>> {
        if let Item::Chunk(content) = self.0.borrow_mut().get((root, Some(index)))? {
            Some(content)
        } else {
            None
        }
    }

    pub(super) fn list(&self, root: Digest) -> Option<Rc<VerifiedChunks>> {
        if let Item::List(list) = self.0.borrow_mut().get((root, None))? { Some(list) } else { None }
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
            Self::Chunk(content) => content.capacity(),
            Self::List(list) => size_of_val(list.digests()),
        };
        content + OVERHEAD_BYTES
    }
}

impl fmt::Debug for ChunkCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ChunkCache({} bytes)", self.0.borrow().bytes)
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
            let (mut items, mut model, mut state) = (Items::default(), Vec::<u32>::new(), seed);
            for _ in 0..300 {
                state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                let (index, inserts) = ((state >> 16) % 24, state >> 31 == 0);
                let (key, was_there) = ((Digest::default(), Some(index)), model.contains(&index));
                if inserts {
                    items.insert(key, Item::Chunk(Rc::new(vec![0; size(index)])), LIMIT);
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
