//! Hint for the memory allocator while a large table is built.

/// Rows between two hints. They take less memory than `AHEAD_BYTES`.
const ROWS: usize = 384;
/// Bytes by which the heap grows. glibc gives a request from 128 KiB on a mapping of its own.
const AHEAD_BYTES: usize = 120 * 1024;

/// Lets this thread's heap grow in large steps. The caller passes its number of rows after each new one.
///
/// glibc grows the heap of every thread but the first one by single pages, each with a call of mprotect(2). That made
/// 78,000 calls in a start with a million files. A large request grows the heap by one call, and its pages stay usable.
#[inline]
pub(crate) fn grow_ahead(rows: usize) {
    if rows.is_multiple_of(ROWS) {
        drop(std::hint::black_box(Vec::<u8>::with_capacity(AHEAD_BYTES)));
    }
}
