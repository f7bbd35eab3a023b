//! Owner of an open descriptor. Dropping the last reference closes the descriptor. Every operation in flight holds a
//! reference, so that no descriptor is closed while the kernel uses it (kernel-notes/cancellation.md).

use std::cell::Cell;
use std::fmt;

use super::core::{Core, WeakCore};
use super::op::{Op, Stat};

/// Open descriptor of one core's ring.
pub struct Handle {
    raw: Cell<Option<i32>>,
    /// Whether the close may take long and is left to a kernel thread.
    aside: Cell<bool>,
    /// Whether the descriptor was opened for direct I/O.
    pub(super) direct: Cell<bool>,
    /// Whether `Op::Create` or `Op::CreateWhole` has made the file.
    pub(super) is_created: Cell<bool>,
    /// Device of the file, once a stat has told it.
    pub(super) device: Cell<Option<u64>>,
    /// Metadata that `Dir::open` has read.
    pub(super) opened_as: Cell<Option<Stat>>,
    core: WeakCore,
}

impl Handle {
    pub(crate) fn new(core: &Core, raw: i32) -> Self {
        Self {
            raw: Cell::new(Some(raw)),
            aside: Cell::default(),
            direct: Cell::default(),
            is_created: Cell::default(),
            device: Cell::default(),
            opened_as: Cell::default(),
            core: core.downgrade(),
        }
    }

    /// Returns the number of the descriptor.
    ///
    /// # Panics
    /// Panics if the handle was released to another core.
    #[must_use]
    pub fn raw(&self) -> i32 {
        self.raw.get().expect("a released handle is not used again")
    }

    /// Leaves the close to a kernel thread instead of this core.
    pub(crate) fn close_aside(&self) {
        self.aside.set(true);
    }

    /// Returns the core that owns the descriptor, if it still exists.
    pub(crate) fn core(&self) -> Option<Core> {
        self.core.upgrade()
    }

    /// Gives the descriptor away. The ring no longer closes it.
    pub(crate) fn release(&self) -> i32 {
        let raw = self.raw.take().expect("a handle is released once");
        if let Some(core) = self.core.upgrade() {
            core.release(raw);
        }
        raw
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        if let (Some(raw), Some(core)) = (self.raw.take(), self.core.upgrade()) {
            core.detach(Op::Close { raw, aside: self.aside.get() });
        }
    }
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Handle({:?})", self.raw.get())
    }
}
