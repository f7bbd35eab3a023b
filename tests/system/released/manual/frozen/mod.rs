//! Rust programs of the manual of 0.1.19, commit f0f0598d.
//!
//! **This text changes only by an upgrade step of CHANGELOG.md**, made as a user would make it. If a program here fails
//! for another reason, the library has to change. The same holds for `tests/system/capi/released` and
//! `object-store/tests/store/manual.rs`.
//!
//! The text differs from the manual's in its modules, in its line breaks, and in `pub` where a test calls it.

#![allow(
    unused,
    deprecated,
    unsafe_code,
    clippy::all,
    clippy::multiple_unsafe_ops_per_block,
    reason = "a user's program follows its own rules"
)]

pub mod embedding;
#[cfg(feature = "all-tests")]
pub mod engine;
#[cfg(feature = "glommio")]
mod guest_glommio;
#[cfg(feature = "tokio-uring")]
mod guest_tokio_uring;
pub mod minimal;
#[cfg(feature = "all-tests")]
mod rocksdb;
pub mod rustdoc;
#[cfg(feature = "all-tests")]
pub mod wal;
