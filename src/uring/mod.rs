//! I/O layer of a node, and the executor that runs on top of it. No other module calls io_uring. This module depends on
//! no module for segments, shards or Raft.
//!
//! The parts, from the bottom to the top:
//! - [`Ring`] separates the executor from the operating system. An [`Op`] is a request to it, a [`Completion`] the
//!   answer. [`kernel`] implements the trait in production; tests/sim implements it with a simulated disk, network and
//!   clock.
//! - [`Core`] is a single-threaded executor. It owns one ring, the tasks, the timers and the [`Slab`] of I/O buffers.
//!   Everything runs inside of [`Core::turn`].
//! - [`File`], [`Dir`], [`Socket`] and [`Listener`] are open descriptors. Their methods submit operations and wait for
//!   them.
//! - [`WriteScheduler`] schedules the writes to one device, so that flushes of the Raft log do not queue up after bulk
//!   writes.
//! - [`Notify`], [`oneshot`] and [`queue`] connect tasks of one core. A [`mailbox()`] connects threads.
//! - [`spawn_core`] drives a core on a thread of its own, and [`Guest`] drives one inside of another executor.

mod arena;
mod ballast;
mod beside;
mod buffer;
mod buffer_parts;
mod convoy;
mod core;
mod depth_beside_log;
mod depth_without_log;
mod disk_full;
mod disk_watch;
mod errno;
#[cfg(test)]
mod executor_tests;
mod file;
mod flushes;
mod guest;
mod handle;
mod host;
mod join;
mod kernel;
mod mailbox;
mod map;
mod op;
mod operation;
mod probe;
mod reserve;
mod ring;
mod semaphore;
mod socket;
mod task;
mod task_channels;
#[cfg(test)]
pub(crate) mod test_ring;
mod timer;
mod wake_batch;
mod write_scheduler;

pub use ballast::Ballast;
pub use beside::{beside, release_freed_memory};
pub use buffer::{Buffer, Slab, Span};
pub(crate) use convoy::{Convoy, Member};
pub use core::{Core, Turn, WeakCore};
pub use disk_full::DiskFull;
pub(crate) use disk_watch::DiskWatch;
pub use errno::Errno;
pub use file::{DESCRIPTORS, Dir, Extent, File};
#[cfg(feature = "glommio")]
pub use guest::Glommio;
#[cfg(feature = "tokio-uring")]
pub use guest::Tokio;
pub use guest::{Guest, Hosting, runs_core};
pub use handle::Handle;
pub use host::{CoreThread, HostError, block_on, run, spawn_core};
pub use join::join_in_groups;
#[cfg(feature = "backup")]
pub(crate) use kernel::syncfs_reports_errors;
pub(crate) use kernel::{
    AccessRules, Acl, Inheritance, block_broken_pipe, drop_cached, flush_mappings, has_journal,
    has_true_direct_io, has_writers, is_on_ext4_or_xfs, is_on_plain_disk, open_files_max, sync_each,
};
pub use kernel::{
    FirstName, Foreground, KernelOptions, KernelRing, ProcessGroup, RingError, ThreadRing, boot_time,
    ignore_terminal_stops, open_ring, project_of, raise_open_files, sync_together, take_over_access,
};
pub use mailbox::{MailReceiver, MailSender, SendError, mailbox};
pub use map::Mapping;
pub use op::{
    Completion, Congestion, FileKind, Name, NameFilter, Op, OpenOptions, Outcome, Owner, SmallRead,
    SocketOptions, Space, Stat, Synced, Taken, unix_nanos,
};
pub use operation::{Completed, Operation};
pub use probe::{Finding, IO_URING, Probe, REGISTERED_BUFFERS, ZERO_COPY_SEND};
pub use reserve::{Grant, Reach, Reserve, Room};
pub use ring::{Ring, SignalReads, Unpark};
pub use semaphore::{Permit, QuotaPool, Semaphore};
pub use socket::{Listener, Loose, Socket, ZeroCopySend};
pub use task::{Priority, Task};
pub use task_channels::{
    Notify, OneshotReceiver, OneshotSender, OneshotSlots, QueueReceiver, QueueSender, oneshot, queue,
};
pub use timer::{Elapsed, Sleep, deadline, sleep, sleep_until, timeout, yield_now};
pub use write_scheduler::{Bulk, Urgent, WriteScheduler, WriteSchedulerFigures};
