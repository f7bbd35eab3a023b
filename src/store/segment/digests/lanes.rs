//! Digests the short files of several tasks in one call of the kernel. Alone, such a file leaves most lanes empty.

use std::cell::RefCell;
use std::rc::Rc;

use crate::base::digest::{Kernel, chunk_digests, flat_digests};
use crate::base::ids::Digest;
use crate::base::limits::{CHUNK_BYTES, CHUNK_LEAVES, LEAF_BYTES};
use crate::uring::{Buffer, Convoy, Core, OneshotSender, Priority, oneshot, yield_now};

/// Leaves of one call with flat digests, each of which takes one lane. A longer call would delay other tasks.
const FLAT_LEAVES_MAX: usize = 2 * CHUNK_LEAVES;
/// Bytes after which other tasks get a turn. Small files that get their digests in one turn share the next step too.
const TURN_BYTES: usize = CHUNK_BYTES / 4;

/// Digest of a file's only chunk, its flat digest if that was asked for, and its content.
type Digests = (Digest, Option<Digest>, Buffer);

struct Waiting {
    content: Buffer,
    with_flat: bool,
    answer: OneshotSender<Digests>,
}

impl Waiting {
    fn leaves(&self) -> usize {
        self.content.filled().len().div_ceil(LEAF_BYTES)
    }
}

/// Files that wait for their digests. They wait only until the tasks that are ready have run.
#[derive(Default)]
pub(crate) struct Lanes {
    waiting: Rc<RefCell<Vec<Waiting>>>,
    /// Reads of files that get a flat digest.
    reading: Convoy,
    /// Files of long batches that are being opened. Among many, each finds others of its length.
    pub(in crate::store::segment) opening: Convoy,
}

impl Lanes {
    /// Ends a file's read together with up to fifteen others that were begun with it. A flat digest takes one lane,
    /// and reads from the disk would end a few at a time.
    pub(super) async fn read_together<T>(&self, read: impl Future<Output = T>) -> T {
        // Each file counts as a chunk, so that a round has one file for each lane.
        let member = self.reading.join([CHUNK_BYTES as u64]);
        let content = read.await;
        member.arrive().await;
        content
    }

    /// Returns the digests of a content of one chunk. Returns `None` if the core ends.
    pub(in crate::store::segment) async fn digest(
        &self,
        kernel: Kernel,
        content: Buffer,
        with_flat: bool,
    ) -> Option<Digests> {
        let (answer, digested) = oneshot();
        self.waiting.borrow_mut().push(Waiting { content, with_flat, answer });
        if self.waiting.borrow().len() == 1 {
            let waiting = Rc::clone(&self.waiting);
            drop(
                Core::current()
                    .spawn(Priority::Urgent, async move { digest_all(kernel, waiting.take()).await }),
            );
        }
        digested.await
    }
}

async fn digest_all(kernel: Kernel, mut waiting: Vec<Waiting>) {
    // The longest message sets the time of all lanes. Files of one length keep their order.
    waiting.reverse();
    waiting.sort_by_key(|one| (one.with_flat, one.content.filled().len()));
    let mut bytes = 0;
    while let Some(with_flat) = waiting.last().map(|one| one.with_flat) {
        let mut some = Vec::new();
        let mut leaves = 0;
        let most = if with_flat { FLAT_LEAVES_MAX } else { CHUNK_LEAVES };
        // A few leaves too many would take as long as all the others.
        while let Some(next) =
            waiting.pop_if(|next| leaves + next.leaves() <= most && next.with_flat == with_flat)
        {
            leaves += next.leaves();
            some.push(next);
        }
        let contents = Vec::from_iter(some.iter().map(|one| one.content.filled()));
        let mut chunks = vec![Digest::default(); some.len()];
        chunk_digests(kernel, &contents, &mut chunks);
        let mut flats = if with_flat { flat_digests(kernel, &contents) } else { Vec::new() }.into_iter();
        for (one, chunk) in some.into_iter().zip(chunks) {
            bytes += one.content.filled().len();
            let _given_up = one.answer.give((chunk, flats.next(), one.content));
        }
        if bytes >= TURN_BYTES {
            bytes = 0;
            yield_now().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::uring::test_ring::{core, settle};

    #[test]
    fn files_of_one_length_get_their_own_digests_in_their_order() {
        let (core, ..) = core();
        let lanes = Rc::new(Lanes::default());
        let order = Rc::new(RefCell::new(Vec::new()));
        for byte in 0..40 {
            let lanes = Rc::clone(&lanes);
            let order = Rc::clone(&order);
            drop(core.spawn(Priority::Urgent, async move {
                let content = [byte; 100];
                let mut alone = [Digest::default()];
                chunk_digests(Kernel::Ring, &[&content], &mut alone);
                let digested = lanes.digest(Kernel::Ring, Buffer::from_bytes(&content), false).await;
                order.borrow_mut().push((byte, digested.is_some_and(|(chunk, ..)| [chunk] == alone)));
            }));
        }
        settle(&core);
        assert_eq!(*order.borrow(), Vec::from_iter((0..40).map(|byte| (byte, true))));
    }

    /// The files of a restore were hashed as their reads ended, which left a third of the lanes empty.
    #[test]
    fn sixteen_reads_end_together_and_wait_for_no_further_one() {
        let (core, ..) = core();
        let lanes = Rc::new(Lanes::default());
        let mut disk = Vec::new();
        let mut reads = Vec::new();
        for _ in 0..17 {
            let (end, read) = oneshot::<()>();
            let lanes = Rc::clone(&lanes);
            reads.push(core.spawn(Priority::Urgent, async move { lanes.read_together(read).await }));
            disk.push(end);
        }
        settle(&core);
        for (count, ended) in [(15, 0), (1, 16), (1, 17)] {
            core.enter(|| disk.drain(..count).for_each(|end| end.give(()).expect("the read waits")));
            settle(&core);
            assert_eq!(reads.iter().filter(|read| read.is_ended()).count(), ended);
        }
    }
}
