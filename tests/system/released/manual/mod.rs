//! Checks that the programs of the last release's manual compile and work with this library.
//!
//! `frozen` has their text. `blocks` calls the functions of the guide and of rustdoc, and `programs` runs the whole
//! programs. `tests/system/capi` runs those in C and Python.
//!
//! Some are only compiled: the backup to `/backup`, the incomplete builder with a `SyncManager`, the example that needs
//! RocksDB, and the guests, whose features CI's lints switch on.

mod blocks;
mod frozen;
mod programs;
