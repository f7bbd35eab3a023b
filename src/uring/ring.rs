//! [`Ring`], the interface between the executor and the operating system.
//!
//! Production implements it with io_uring or threads (`kernel`), and tests/sim with a simulated disk, network and
//! clock. The layers above are not generic over I/O and use no mocks: executor, buffers, Raft, transfers and recovery
//! run unchanged on every implementation.

use std::os::fd::OwnedFd;
use std::sync::Arc;

use crate::base::ids::{Nanos, UnixNanos};

use super::buffer::Slab;
use super::errno::Errno;
use super::op::{Completion, Op, Outcome};
use super::probe::Probe;

/// I/O backend of one core. It is created, used and dropped on the core's own thread.
pub trait Ring {
    /// Registers the slab's memory, once and before its first use. The probe reports a failure.
    fn register(&mut self, slab: &Slab);

    /// Accepts an operation. The call never blocks; the core limits the number of operations in flight.
    fn push(&mut self, token: u64, op: Op);

    /// Performs a stat, an open or a small read within the call, if the kernel has all of it in memory.
    fn answer(&mut self, _op: &mut Op) -> Option<Result<Outcome, Errno>> {
        None
    }

    /// Returns the number of files that the core may keep open only to save work.
    fn spare_descriptors(&self) -> usize {
        0
    }

    /// Returns the number of files that the process may have open.
    fn descriptors_max(&self) -> usize {
        usize::MAX
    }

    /// Requests the cancellation of an operation. The operation still completes, with its result or `Errno::CANCELED`.
    fn cancel(&mut self, token: u64);

    /// Submits the pushed operations and appends all completions that are ready. The call does not wait.
    fn reap(&mut self, completions: &mut Vec<Completion>);

    /// Submits and appends as `reap` does, but first waits for a completion, an unpark or the deadline.
    fn park(&mut self, deadline: Option<Nanos>, completions: &mut Vec<Completion>);

    /// Returns a handle that ends a `park` from any thread, or lets the next one return at once.
    fn unparker(&self) -> Arc<dyn Unpark>;

    /// Returns an eventfd that each completion and each unpark signals, for a host that waits for it instead of
    /// parking. The host calls it before the core's first turn.
    ///
    /// # Errors
    /// The kernel's error, or `NOT_SUPPORTED` if the ring can only be parked.
    fn lend_signal(&mut self, _reads: SignalReads) -> Result<OwnedFd, Errno> {
        Err(Errno::NOT_SUPPORTED)
    }

    /// Ends the loan of the signal. From then on the core parks the ring again.
    fn take_signal_back(&mut self) {}

    /// Returns the number of file requests that may block at the same time. Further ones wait, of whatever kind they
    /// are.
    fn file_workers(&self) -> u32 {
        16
    }

    /// Returns whether a write can include its flush.
    fn flushes_writes(&self) -> bool {
        false
    }

    /// Returns the number of files from which on their flushes are one request, if the ring has such a request.
    fn shares_flushes_from(&self) -> Option<usize> {
        None
    }

    /// Returns the number of zero-copy sends whose buffer the kernel still holds, on one connection or on all.
    fn sends_held(&self, _socket: Option<i32>) -> usize {
        0
    }

    /// Drops the connections of such sends with all bytes that are not sent yet, so that the buffers come back although
    /// a peer reads nothing. A connection on which a kernel thread waits may stay open; a later call drops it.
    fn drop_held(&mut self, _socket: Option<i32>) {}

    /// Gives a descriptor to another core of the node. This ring no longer closes it.
    fn release(&mut self, raw: i32);

    /// Takes over a descriptor that another core released.
    fn adopt(&mut self, raw: i32);

    /// Returns the monotonic time.
    fn now(&self) -> Nanos;

    /// Returns a monotonic time that also runs while the system is suspended.
    fn steady(&self) -> Nanos {
        self.now()
    }

    /// Returns the wall-clock time of this host, which may be wrong.
    fn wall(&self) -> UnixNanos;

    /// Fills `out` with random bytes of cryptographic quality.
    fn random(&mut self, out: &mut [u8]);

    /// Returns the capabilities that the ring found on this host.
    fn probe(&self) -> &Probe;

    /// Returns the name of the congestion control that a connection uses.
    ///
    /// # Errors
    /// The kernel's error, or `NOT_SUPPORTED` if the ring has no congestion control.
    fn congestion(&self, _raw: i32) -> Result<String, Errno> {
        Err(Errno::NOT_SUPPORTED)
    }

    /// Gives a connection the congestion control that suits its round trip, if the ring has any.
    fn suit_distance(&self, _raw: i32) {}

    /// Returns whether every direct read of a file is known to reach the disk.
    fn has_true_direct_io(&self, _raw: i32) -> bool {
        true
    }

    /// Drops the clean pages of a file's range from the page cache, if the ring can.
    fn drop_cached(&self, _raw: i32, _offset: u64, _bytes: u64) {}

    /// Runs a long computation on another thread if the ring has threads, and otherwise at once.
    fn run_beside(&self, work: Box<dyn FnOnce() + Send>) {
        work();
    }
}

/// Behaviour of a read of the lent eventfd while nothing is signalled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SignalReads {
    /// The read blocks, as a read through a ring requires.
    Wait,
    /// The read returns `AGAIN`.
    Return,
}

/// Wakes a core.
pub trait Unpark: Send + Sync {
    /// Ends the core's current or next park.
    fn unpark(&self);
}
