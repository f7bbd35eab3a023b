//! Long computations that run on a thread of their own, so that a start uses more than one processor.

use super::core::Core;
use super::kernel::trim_heaps;
use super::mailbox::mailbox;

/// Runs `work` beside the current core and returns its result. A ring without threads runs it at once.
///
/// # Panics
/// Panics if `work` does.
pub async fn beside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let (sender, mut receiver) = mailbox(1);
    // A caller that has given up needs no result.
    Core::current().run_beside(Box::new(move || drop(sender.try_send(work()))));
    receiver.receive().await.expect("a computation beside the core does not panic")
}

/// Returns the process's freed memory to the kernel. The current core does not wait for it.
///
/// glibc keeps freed blocks of up to 32 MiB that lie between others, such as the lists that a start has sorted.
pub fn release_freed_memory() {
    Core::current().run_beside(Box::new(trim_heaps));
}
