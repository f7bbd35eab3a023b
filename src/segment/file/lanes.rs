//! Digests the short files of several tasks in one call of the kernel. Alone, such a file leaves most lanes empty.

use std::cell::RefCell;
use std::rc::Rc;

use crate::digest::{Kernel, chunk_digests, flat_digests};
use crate::ids::Digest;
use crate::limits::{CHUNK_LEAVES, LEAF_BYTES};
use crate::uring::{Buffer, Core, OneshotSender, Priority, oneshot, yield_now};

/// Leaves of one call with flat digests, each of which takes one lane. A longer call would delay other tasks.
const FLAT_LEAVES_MAX: usize = 2 * CHUNK_LEAVES;

/// Digest of a file's only chunk, its flat digest if that was asked for, and its content.
type Digests = (Digest, Option<Digest>, Buffer);

struct Waiting {
    content: Buffer,
    with_flat: bool,
    answer: OneshotSender<Digests>,
}

/// Files that wait for their digests. They wait only until the tasks that are ready have run.
#[derive(Default)]
pub(in crate::segment) struct Lanes(Rc<RefCell<Vec<Waiting>>>);

impl Lanes {
    /// Returns the digests of a content of one chunk. Returns `None` if the core ends.
    pub(super) async fn digest(&self, kernel: Kernel, content: Buffer, with_flat: bool) -> Option<Digests> {
        let (answer, digested) = oneshot();
        self.0.borrow_mut().push(Waiting { content, with_flat, answer });
        if self.0.borrow().len() == 1 {
            let waiting = Rc::clone(&self.0);
            drop(
                Core::current()
                    .spawn(Priority::Urgent, async move { digest_all(kernel, waiting.take()).await }),
            );
        }
        digested.await
    }
}

async fn digest_all(kernel: Kernel, mut waiting: Vec<Waiting>) {
    // The longest message sets the time of all lanes.
    waiting.sort_by_key(|one| (one.with_flat, one.content.filled().len()));
    while let Some(with_flat) = waiting.last().map(|one| one.with_flat) {
        let (mut some, mut leaves) = (Vec::new(), 0);
        let most = if with_flat { FLAT_LEAVES_MAX } else { CHUNK_LEAVES };
        while let Some(next) = waiting.pop_if(|next| leaves < most && next.with_flat == with_flat) {
            leaves += next.content.filled().len().div_ceil(LEAF_BYTES);
            some.push(next);
        }
        let contents = Vec::from_iter(some.iter().map(|one| one.content.filled()));
        let mut chunks = vec![Digest::default(); some.len()];
        chunk_digests(kernel, &contents, &mut chunks);
        let mut flats = if with_flat { flat_digests(kernel, &contents) } else { Vec::new() }.into_iter();
        for (one, chunk) in some.into_iter().zip(chunks) {
            let _given_up = one.answer.give((chunk, flats.next(), one.content));
        }
        yield_now().await;
    }
}
