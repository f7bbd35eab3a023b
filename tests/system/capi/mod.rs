//! Tests the C interface: by calls from Rust, and by programs that load the shared library.
//!
//! The folder `released` has the header and the example of interface 1. They never change.

#![expect(unsafe_code, reason = "the interface takes pointers")]
#![expect(
    clippy::undocumented_unsafe_blocks,
    reason = "all pointers are null or live, as the interface asks"
)]

mod calls;
mod programs;
mod streams;
mod tls;
