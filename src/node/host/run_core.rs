//! Drives a core on the calling thread until its work is done or it has to stop.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::base::ids::Nanos;
use crate::base::limits::{CHUNK_BYTES, RING_ENTRIES, SLAB_BUFFERS_DEFAULT};
use crate::uring::{Core, KernelOptions, Priority, RingError, Turn, open_ring};

/// Interval at which `stop` is checked.
const STOP_INTERVAL: Nanos = Nanos::from_millis(50);

/// Returns a core with a ring and a slab of its own.
pub(crate) fn core() -> Result<Core, RingError> {
    let ring = open_ring(KernelOptions { entries: RING_ENTRIES, ..KernelOptions::default() })?;
    Ok(Core::new(ring, SLAB_BUFFERS_DEFAULT, CHUNK_BYTES))
}

/// Drives a core on this thread until the future is done, then shuts the core down. Returns `None` if `stop` was set
/// before that. The operations in flight are completed in both cases.
pub(crate) fn drive<T: 'static>(
    core: &Core,
    work: impl Future<Output = T> + 'static,
    stop: &AtomicBool,
) -> Option<T> {
    let done = until_done(core, work, stop);
    core.shut_down();
    done
}

/// Drives a core until the future is done or `stop` is set. The core is not shut down.
pub(crate) fn until_done<T: 'static>(
    core: &Core,
    work: impl Future<Output = T> + 'static,
    stop: &AtomicBool,
) -> Option<T> {
    let output = Rc::new(RefCell::new(None));
    let theirs = Rc::clone(&output);
    let body = async move { *theirs.borrow_mut() = Some(work.await) };
    let task = core.spawn(Priority::Urgent, body);
    while !task.is_ended() && !stop.load(Ordering::Relaxed) {
        match core.turn() {
            Turn::Again => {}
            Turn::Park(deadline) => {
                let latest = core.now().plus(STOP_INTERVAL);
                core.park(Some(deadline.map_or(latest, |at| at.min(latest))));
            }
        }
    }
    output.take()
}
