//! Digests the small contents of puts together. Alone, such a content leaves most lanes of the kernel empty.
//!
//! The queue has no task. The first call that needs a root computes those of its neighbours too, so the calls keep
//! their order.

use std::cell::{OnceCell, RefCell};
use std::collections::VecDeque;
use std::rc::{Rc, Weak};

use super::plan::ObjectContent;
use crate::digest::{Kernel, root_digests};
use crate::ids::Digest;
use crate::limits::CHUNK_LEAVES;

/// Contents that have no root yet, the oldest first. Each one belongs to its call.
#[derive(Default)]
pub(super) struct DigestQueue(RefCell<VecDeque<Weak<Queued>>>);

/// Content that was added to the queue.
pub(super) struct Queued {
    content: Rc<Vec<u8>>,
    root: OnceCell<Digest>,
}

impl DigestQueue {
    pub(super) fn add(&self, content: Vec<u8>) -> Rc<Queued> {
        let queued = Rc::new(Queued { content: Rc::new(content), root: OnceCell::new() });
        self.0.borrow_mut().push_back(Rc::downgrade(&queued));
        queued
    }

    /// Returns a content of this queue with its root.
    pub(super) fn finish(&self, kernel: Kernel, queued: &Queued) -> ObjectContent {
        let root = loop {
            match queued.root.get() {
                Some(root) => break *root,
                None => self.digest_oldest(kernel),
            }
        };
        let bytes = queued.content.len() as u64;
        let inline = (bytes > 0).then(|| Rc::clone(&queued.content));
        ObjectContent { bytes, root, inline, copy_of: None, put_at: None }
    }

    /// Digests one content in each lane.
    fn digest_oldest(&self, kernel: Kernel) {
        let mut waiting = self.0.borrow_mut();
        let count = waiting.len().min(CHUNK_LEAVES);
        assert!(count > 0, "a content stays in the queue until it has its root");
        let oldest = Vec::from_iter(waiting.drain(..count).filter_map(|one| one.upgrade()));
        let contents = Vec::from_iter(oldest.iter().map(|one| one.content.as_slice()));
        for (one, root) in oldest.iter().zip(root_digests(kernel, &contents)) {
            one.root.get_or_init(|| root);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest::TreeHasher;

    #[test]
    fn one_call_digests_its_neighbours_and_each_content_gets_the_root_that_it_has_alone() {
        let content = |at: u8| vec![at; usize::from(at % 5) * 1000];
        for kernel in Kernel::present() {
            let queue = DigestQueue::default();
            let mut all = Vec::from_iter((0..60_u8).map(|at| (at, queue.add(content(at)))));
            queue.finish(kernel, &all[0].1);
            assert_eq!(all.iter().filter(|(_, one)| one.root.get().is_some()).count(), CHUNK_LEAVES);
            // The calls of more than one set of lanes are given up.
            all.retain(|(at, _)| !(16..35).contains(at));
            for (at, one) in all.iter().rev() {
                let (found, bytes) = (queue.finish(kernel, one), content(*at));
                let mut alone = TreeHasher::new(Kernel::Ring);
                alone.update(&bytes);
                assert_eq!((found.root, found.bytes), (alone.finish().root, bytes.len() as u64), "{at}");
                assert_eq!(found.inline.as_deref(), (!bytes.is_empty()).then_some(&bytes), "{at}");
            }
            assert!(queue.0.borrow().is_empty());
        }
    }
}
