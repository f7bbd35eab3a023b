//! Implementations of [`Ring`] for production. [`KernelRing`] uses io_uring of Linux 6.x. [`ThreadRing`] uses helper
//! threads and poll(2), for hosts that refuse io_uring.
//!
//! An operation takes this path:
//! 1. `entry.rs` decides where it runs: at once, on a helper thread (`helper.rs`, `blocking.rs`), or in the kernel's
//!    ring.
//! 2. For the ring, `flight.rs` keeps the operation's memory in place, and `entry.rs` builds the request.
//! 3. `finish.rs` converts the kernel's result to an outcome.
//!
//! A ring owns the descriptors that its core opened, and all memory that the kernel uses. Dropping a ring waits until
//! the kernel no longer uses any of it. The probe reports missing capabilities. If no ring is possible, the error says
//! why. See kernel-notes/ring-setup.md and kernel-notes/cancellation.md.

mod access;
mod address;
mod at_once;
mod blocking;
mod call;
mod descriptors;
mod entry;
mod error;
mod finish;
mod flight;
mod helper;
mod mapped;
mod page_cache;
mod process_group;
mod read_small;
mod registration;
mod ring;
mod send_file;
mod setup;
mod space;
mod sync_all;
mod sys;
mod thread_ring;
mod waits;
mod wake;
mod whole_file;

pub use access::take_over_access;
pub(crate) use access::{AccessRules, Acl, Inheritance};
pub(super) use descriptors::duplicate;
pub(crate) use descriptors::most as open_files_max;
pub use descriptors::raise_open_files;
pub use error::RingError;
pub(crate) use mapped::{flush_mappings, has_writers, is_on_ext4_or_xfs, is_on_plain_disk};
pub(crate) use page_cache::{drop_cached, has_true_direct_io};
pub use process_group::{Foreground, ProcessGroup, ignore_terminal_stops};
pub use ring::KernelRing;
pub(crate) use send_file::block_broken_pipe;
pub use setup::KernelOptions;
#[cfg(feature = "backup")]
pub(crate) use sync_all::syncfs_reports_errors;
pub(crate) use sync_all::{has_journal, sync_each};
pub use sync_all::{project_of, sync_together};
pub use sys::boot_time;
pub(crate) use sys::run_on_cpu;
pub(super) use sys::trim_heaps;
pub use thread_ring::ThreadRing;
pub use whole_file::FirstName;

use super::ring::Ring;

/// Creates the ring of the calling thread: io_uring or, on a host that refuses it, threads. The probe reports the
/// fallback.
///
/// # Errors
/// `RingError`, whose text says what to allow. Guest cores have no fallback, because their host runs on io_uring
/// itself.
pub fn open_ring(options: KernelOptions) -> Result<Box<dyn Ring>, RingError> {
    match KernelRing::open(options) {
        Ok(ring) => Ok(Box::new(ring)),
        Err(why @ RingError::Call { .. }) => Err(why),
        Err(why) if options.hosted => Err(why),
        Err(why) => Ok(Box::new(ThreadRing::open(why)?)),
    }
}
