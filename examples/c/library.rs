//! Builds the C interface as a shared library: `cargo build --example ringway_c --features capi`.
//!
//! The tests run the examples in C and Python with it. `cargo cbuild` makes the library to install.

pub use ringway::capi::*;
