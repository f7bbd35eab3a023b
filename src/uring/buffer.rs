//! I/O buffers. They are page-aligned and always initialised, and either a task or the kernel owns them. Only
//! one that was made of a vector has no alignment.
//!
//! A buffer is passed by value: into an operation, and back with its completion. While the kernel uses a buffer, the
//! table of operations in flight owns it, so that it can neither move nor be freed.
//!
//! A buffer of a core's slab returns to the slab when it is dropped.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::ops::{Range, RangeInclusive};
use std::rc::Rc;
use std::task::{Poll, Waker};

use crate::base::limits::{CHUNK_BYTES, IO_ALIGNMENT};

use super::arena::Arena;
use super::buffer_parts::{FreeParts, Run};

#[derive(Clone, Copy)]
#[repr(C, align(4096))]
struct Page([u8; IO_ALIGNMENT]);

/// Pages that a thread keeps in dropped buffers of one size.
const KEPT_PAGES_MAX: usize = 1024;

/// Sizes of the buffers that `Buffer::scratch` reuses, and the pages of all that a thread keeps.
const SCRATCH_PAGES: RangeInclusive<usize> = 8..=CHUNK_BYTES / IO_ALIGNMENT;
const SCRATCH_PAGES_MAX: usize = (16 << 20) / IO_ALIGNMENT;

thread_local! {
/// Dropped buffers of one to four pages. The allocator is slow to align them, and small files need many.
    static KEPT: [RefCell<Vec<Box<[Page]>>>; 4] = Default::default();
    /// Freed memory for `Buffer::scratch`, the oldest first.
    static SCRATCH: RefCell<VecDeque<Box<[Page]>>> = RefCell::default();
}

/// Memory for one operation. Its first `filled()` bytes are the content.
pub struct Buffer {
    memory: Memory,
    filled: usize,
}

enum Memory {
    Own(Box<[Page]>),
    Vector(Vec<u8>),
    /// A buffer of a slab, or some parts of it. Each is lent at most once, so that nothing else refers to its memory.
    Lent {
        slot: u16,
        part: Option<Run>,
        home: Rc<Home>,
    },
    /// Memory that several operations read at the same time, and that nothing writes any more.
    Shared(Rc<Buffer>),
}

impl Buffer {
    /// Creates a buffer of at least `bytes` on the heap. It is not registered with any ring.
    #[must_use]
    pub fn heap(bytes: usize) -> Self {
        let pages = bytes.div_ceil(IO_ALIGNMENT).max(1);
        if let Ok(Some(kept)) = KEPT.try_with(|kept| kept.get(pages - 1)?.borrow_mut().pop()) {
            let mut buffer = Self { memory: Memory::Own(kept), filled: 0 };
            buffer.memory_mut().fill(0);
            return buffer;
        }
        Self { memory: Memory::Own(vec![Page([0; IO_ALIGNMENT]); pages].into_boxed_slice()), filled: 0 }
    }

    /// Returns a buffer of at least this size for a caller that overwrites it. It may have the bytes of an earlier use.
    /// New memory costs a page fault and a write of zeros for each page, which is more than a read costs.
    #[must_use]
    pub(crate) fn scratch(bytes: usize) -> Self {
        let pages = bytes.div_ceil(IO_ALIGNMENT).next_power_of_two();
        if !SCRATCH_PAGES.contains(&pages) {
            return Self::heap(bytes);
        }
        let kept = SCRATCH.try_with(|kept| {
            let at = kept.borrow().iter().rposition(|one| one.len() == pages)?;
            kept.borrow_mut().remove(at)
        });
        match kept {
            Ok(Some(kept)) => Self { memory: Memory::Own(kept), filled: 0 },
            Ok(None) | Err(_) => Self::heap(pages * IO_ALIGNMENT),
        }
    }

    /// Creates a buffer on the heap with a copy of `bytes`.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Self {
        let mut buffer = Self::heap(bytes.len());
        buffer.append(bytes);
        buffer
    }

    /// Returns a buffer whose memory is the content of a vector. It does not serve direct I/O.
    pub(crate) fn of_vector(bytes: Vec<u8>) -> Self {
        Self { filled: bytes.len(), memory: Memory::Vector(bytes) }
    }

    /// Returns the content, which is not copied if the buffer was made of a vector.
    pub(crate) fn into_vector(mut self) -> Vec<u8> {
        let Memory::Vector(bytes) = &mut self.memory else { return self.filled().to_vec() };
        bytes.truncate(self.filled);
        std::mem::take(bytes)
    }

    /// Appends to the content.
    ///
    /// # Panics
    /// Panics if the content would exceed the capacity.
    #[inline]
    pub fn append(&mut self, bytes: &[u8]) {
        let end = self.filled + bytes.len();
        assert!(end <= self.capacity(), "content of {end} bytes in a buffer of {}", self.capacity());
        let start = self.filled;
        self.memory_mut()[start..end].copy_from_slice(bytes);
        self.filled = end;
    }

    /// Sets the number of bytes at the start of the memory that are the content.
    ///
    /// # Panics
    /// Panics if `bytes` exceeds the capacity.
    pub fn set_filled(&mut self, bytes: usize) {
        assert!(bytes <= self.capacity(), "content of {bytes} bytes in a buffer of {}", self.capacity());
        self.filled = bytes;
    }

    /// Returns another buffer with the same memory, for a send or a write. Both are read-only from now on.
    #[must_use]
    pub(crate) fn share(&mut self) -> Self {
        let whole = match &self.memory {
            Memory::Shared(whole) => Rc::clone(whole),
            Memory::Own(_) | Memory::Vector(_) | Memory::Lent { .. } => {
                let memory = std::mem::replace(&mut self.memory, Memory::Own(Box::default()));
                Rc::new(Self { memory, filled: self.filled })
            }
        };
        self.memory = Memory::Shared(Rc::clone(&whole));
        Self { memory: Memory::Shared(whole), filled: self.filled }
    }

    fn start(&self) -> *const u8 {
        match &self.memory {
            Memory::Shared(whole) => whole.start(),
            Memory::Own(pages) => pages.as_ptr().cast(),
            Memory::Vector(bytes) => bytes.as_ptr(),
            Memory::Lent { slot, part, home } => home.start(*slot, *part),
        }
    }

    /// Returns the whole memory for writing. All of it is initialised.
    ///
    /// # Panics
    /// Panics if the buffer is shared.
    pub fn memory_mut(&mut self) -> &mut [u8] {
        let bytes = self.capacity();
        let start = match &mut self.memory {
            Memory::Own(pages) => pages.as_mut_ptr().cast(),
            Memory::Vector(bytes) => return bytes,
            Memory::Lent { slot, part, home } => home.start(*slot, *part).cast_mut(),
            Memory::Shared(_) => panic!("a shared buffer is read-only"),
        };
        // SAFETY: `start` is the first of `bytes` initialised bytes. They belong to the box (`Page` has no padding), or
        // to a slot of an arena that `home` keeps, or to a part of one. `&mut self`, and the fact that each is lent
        // only once, make this the only reference.
        unsafe { std::slice::from_raw_parts_mut(start, bytes) }
    }

    /// Returns the content.
    #[must_use]
    pub fn filled(&self) -> &[u8] {
        &self.memory()[..self.filled]
    }

    /// Returns the whole memory.
    #[must_use]
    pub fn memory(&self) -> &[u8] {
        // SAFETY: as in `memory_mut`, shared.
        unsafe { std::slice::from_raw_parts(self.start(), self.capacity()) }
    }

    /// Returns the size of the memory in bytes: a multiple of `IO_ALIGNMENT`, unless it is a vector's.
    #[must_use]
    pub fn capacity(&self) -> usize {
        match &self.memory {
            Memory::Own(pages) => pages.len() * IO_ALIGNMENT,
            Memory::Vector(bytes) => bytes.len(),
            Memory::Lent { part: None, home, .. } => home.arena.buffer_bytes(),
            Memory::Lent { part: Some(run), .. } => run.bytes(),
            Memory::Shared(whole) => whole.capacity(),
        }
    }

    /// Returns the buffer's index in its core's slab. The ring may have registered the buffer under that index.
    #[must_use]
    pub fn slot(&self) -> Option<u16> {
        match &self.memory {
            Memory::Own(_) | Memory::Vector(_) => None,
            Memory::Lent { slot, .. } => Some(*slot),
            Memory::Shared(whole) => whole.slot(),
        }
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        if let Memory::Own(pages) = &mut self.memory
            && SCRATCH_PAGES.contains(&pages.len())
            && pages.len().is_power_of_two()
        {
            let _the_thread_ends = SCRATCH.try_with(|kept| {
                let mut kept = kept.borrow_mut();
                kept.push_back(std::mem::take(pages));
                let mut all: usize = kept.iter().map(|one| one.len()).sum();
                while let Some(oldest) = kept.pop_front_if(|_| all > SCRATCH_PAGES_MAX) {
                    all -= oldest.len();
                }
            });
        } else if let Memory::Own(pages) = &mut self.memory {
            let _the_thread_ends = KEPT.try_with(|kept| {
                if let Some(kept) = kept.get(pages.len() - 1)
                    && kept.borrow().len() * pages.len() < KEPT_PAGES_MAX
                {
                    kept.borrow_mut().push(std::mem::take(pages));
                }
            });
        } else if let Memory::Lent { slot, part, home } = &self.memory {
            let is_whole = part.is_none_or(|part| home.free_parts.borrow_mut().take_back(*slot, part));
            if is_whole {
                home.free.borrow_mut().push(*slot);
                home.promise();
            }
        }
    }
}

impl fmt::Debug for Buffer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Buffer({} of {} bytes, slot {:?})", self.filled, self.capacity(), self.slot())
    }
}

/// Byte range in a buffer that an operation reads or writes.
pub type Span = Range<usize>;

struct Home {
    arena: Arena,
    free: RefCell<Vec<u16>>,
    /// Buffers that are lent in parts.
    free_parts: RefCell<FreeParts>,
    /// Waiting tasks in order of arrival. A returned buffer is promised to the first of them, so that a newcomer cannot
    /// overtake.
    waiting: RefCell<VecDeque<(Rc<Cell<bool>>, Waker)>>,
    /// Number of free buffers that are promised to waiting tasks which have not taken them yet.
    promised: Cell<usize>,
}

impl Home {
    /// Promises a free buffer to the first waiting task.
    fn promise(&self) {
        let Some((promised, waker)) = self.waiting.borrow_mut().pop_front() else { return };
        promised.set(true);
        self.promised.set(self.promised.get() + 1);
        waker.wake();
    }

    fn start(&self, slot: u16, part: Option<Run>) -> *const u8 {
        self.arena.start(slot).wrapping_add(part.map_or(0, Run::offset))
    }

    fn unpromised(&self) -> usize {
        self.free.borrow().len() - self.promised.get()
    }
}

/// Fixed set of a core's equal buffers. When no buffer is free, tasks wait; the set never grows.
pub struct Slab {
    home: Rc<Home>,
    count: u16,
}

impl Slab {
    /// Creates `count` contiguous buffers of `buffer_bytes`, rounded up to whole pages. They are on huge pages if the
    /// system provides them. See kernel-notes/huge-pages-and-memlock.md.
    ///
    /// # Panics
    /// Panics if the memory cannot be allocated.
    #[must_use]
    pub fn new(count: u16, buffer_bytes: usize) -> Self {
        let bytes = buffer_bytes.div_ceil(IO_ALIGNMENT).max(1) * IO_ALIGNMENT;
        let home = Home {
            arena: Arena::new(count, bytes),
            free: RefCell::new((0..count).rev().collect()),
            free_parts: RefCell::new(FreeParts::of(bytes)),
            waiting: RefCell::default(),
            promised: Cell::new(0),
        };
        Self { home: Rc::new(home), count }
    }

    /// Returns address and size of each buffer in the order of the slots. The ring registers them before any is taken.
    ///
    /// # Panics
    /// Panics if a buffer is lent, because the ring must not touch its memory.
    #[must_use]
    pub fn regions(&self) -> Vec<(*const u8, usize)> {
        assert_eq!(self.free(), usize::from(self.count), "the slab is registered before it is used");
        (0..self.count).map(|slot| (self.home.arena.start(slot), self.buffer_bytes())).collect()
    }

    /// Returns a buffer if one is free and not promised.
    #[must_use]
    pub fn try_take(&self) -> Option<Buffer> {
        (self.home.unpromised() > 0).then(|| self.pop())
    }

    /// Returns a spare buffer, or else scratch memory. The slab's pages cost no fault, because they exist already.
    pub(crate) fn spare_or_scratch(&self, bytes: usize) -> Buffer {
        self.spare(bytes).unwrap_or_else(|| Buffer::scratch(bytes))
    }

    /// Returns a buffer for `bytes`, if more than a quarter of all buffers is free. Callers that get none allocate
    /// memory of their own. The reserve keeps receiving, reading and writing tasks from waiting for each other.
    ///
    /// Up to half of a buffer's size the result is a part of one. A free part of a buffer that is already divided is
    /// returned in any case.
    #[must_use]
    pub fn spare(&self, bytes: usize) -> Option<Buffer> {
        let has_spare = || self.free() > usize::from(self.count / 4) && self.home.unpromised() > 0;
        let mut free_parts = self.home.free_parts.borrow_mut();
        let Some(count) = free_parts.count_for(bytes) else {
            return (bytes <= self.buffer_bytes() && has_spare()).then(|| self.pop());
        };
        let (slot, part) = match free_parts.take(count) {
            Some(place) => place,
            None if has_spare() => free_parts.divide(self.pop_slot(), count),
            None => return None,
        };
        Some(self.lend(slot, Some(part)))
    }

    fn pop(&self) -> Buffer {
        self.lend(self.pop_slot(), None)
    }

    fn pop_slot(&self) -> u16 {
        self.home.free.borrow_mut().pop().expect("the caller saw or was promised one")
    }

    fn lend(&self, slot: u16, part: Option<Run>) -> Buffer {
        Buffer { memory: Memory::Lent { slot, part, home: Rc::clone(&self.home) }, filled: 0 }
    }

    /// Waits for a free buffer. Waiting tasks are served in order of arrival.
    pub async fn take(&self) -> Buffer {
        let mut wait = Wait { home: &self.home, promised: None };
        poll_fn(|context| {
            if wait.claim() {
                return Poll::Ready(self.pop());
            }
            if wait.promised.is_none()
                && let Some(buffer) = self.try_take()
            {
                return Poll::Ready(buffer);
            }
            wait.enqueue(context.waker());
            Poll::Pending
        })
        .await
    }

    /// Returns the number of buffers in the slab, lent or free.
    #[must_use]
    pub fn count(&self) -> u16 {
        self.count
    }

    /// Returns the number of free buffers.
    #[must_use]
    pub fn free(&self) -> usize {
        self.home.free.borrow().len()
    }

    /// Returns the size of each buffer in bytes.
    #[must_use]
    pub fn buffer_bytes(&self) -> usize {
        self.home.arena.buffer_bytes()
    }
}

impl fmt::Debug for Slab {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Slab({} of {} buffers free)", self.free(), self.count)
    }
}

/// Entry in the queue for a buffer. Dropping it early passes a promised buffer on to the next task.
struct Wait<'a> {
    home: &'a Home,
    promised: Option<Rc<Cell<bool>>>,
}

impl Wait<'_> {
    /// Redeems the promise and leaves the queue. Returns false if no buffer is promised yet.
    fn claim(&mut self) -> bool {
        if !self.promised.as_ref().is_some_and(|promised| promised.get()) {
            return false;
        }
        self.promised = None;
        self.home.promised.set(self.home.promised.get() - 1);
        true
    }

    fn enqueue(&mut self, waker: &Waker) {
        let mut waiting = self.home.waiting.borrow_mut();
        if let Some(mine) = &self.promised {
            if let Some(place) = waiting.iter_mut().find(|(promised, _)| Rc::ptr_eq(promised, mine)) {
                place.1.clone_from(waker);
            }
            return;
        }
        let promised = Rc::new(Cell::new(false));
        waiting.push_back((Rc::clone(&promised), waker.clone()));
        self.promised = Some(promised);
    }
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        if self.claim() {
            self.home.promise();
        } else if let Some(mine) = self.promised.take() {
            self.home.waiting.borrow_mut().retain(|(promised, _)| !Rc::ptr_eq(promised, &mine));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shared_buffer_stays_registered_and_returns_with_its_last_reader() {
        let slab = Slab::new(1, IO_ALIGNMENT);
        let mut first = slab.try_take().unwrap();
        first.append(b"piece");
        let last = first.share().share();
        drop(first);

        assert_eq!((last.filled(), last.slot(), slab.free()), (&b"piece"[..], Some(0), 0));
        drop(last);
        assert_eq!(slab.free(), 1);
    }

    #[test]
    fn scratch_memory_is_reused_up_to_a_limit_and_never_for_a_buffer_of_zeros() {
        let used = |mut buffer: Buffer| std::mem::replace(&mut buffer.memory_mut()[0], 1) == 1;
        let round = || Vec::from_iter((0..20).map(|_| Buffer::scratch(CHUNK_BYTES - 1)));
        let reused = || round().into_iter().map(used).filter(|was_used| *was_used).count();
        assert_eq!([reused(), reused()], [0, 16]);
        assert!(!used(Buffer::heap(CHUNK_BYTES)) && !used(Buffer::scratch(CHUNK_BYTES / 2)));
    }

    #[test]
    fn a_slab_refuses_when_empty_and_takes_buffers_back_on_drop() {
        let slab = Slab::new(2, 5000);
        let first = slab.try_take().expect("two are free");
        let second = slab.try_take().expect("one is free");
        assert_eq!(second.capacity(), 8192);
        assert!(slab.try_take().is_none());
        let slot = first.slot();
        drop(first);
        assert_eq!(slab.try_take().expect("it came back").slot(), slot);
    }

    #[test]
    fn memory_is_aligned_and_content_is_what_was_appended() {
        let mut buffer = Buffer::from_bytes(b"abc");
        buffer.append(b"def");
        assert_eq!(buffer.filled(), b"abcdef");
        assert_eq!(buffer.memory().as_ptr() as usize % IO_ALIGNMENT, 0);
        assert_eq!(buffer.slot(), None);
    }

    #[test]
    #[should_panic(expected = "in a buffer of 4096")]
    fn content_never_outgrows_the_buffer() {
        Buffer::heap(1).set_filled(4097);
    }
}
