//! Calls of the C library's memory allocator.

/// Returns the free pages inside of all heaps to the kernel. Does nothing with another C library than glibc.
pub(in crate::uring) fn trim_heaps() {
    #[cfg(target_env = "gnu")]
    // SAFETY: the call takes no pointers, and any thread may make it at any time.
    unsafe {
        libc::malloc_trim(0);
    }
}
