//! Versions of the library and of its interface.

use std::ffi::c_char;

/// Number of the interface that this header describes. Each interface has everything of the earlier ones.
pub const RINGWAY_INTERFACE: u32 = 4;

/// Returns the number of the library's interface. A program needs at least the `RINGWAY_INTERFACE` of its header.
/// A library of interface 1 lacks this function.
#[unsafe(no_mangle)]
pub extern "C" fn ringway_interface() -> u32 {
    RINGWAY_INTERFACE
}

/// Returns the version of the library, such as `1.2.3`. The text stays valid, and is not freed. Since interface 2.
#[unsafe(no_mangle)]
pub extern "C" fn ringway_version() -> *const c_char {
    concat!(env!("CARGO_PKG_VERSION"), "\0").as_ptr().cast()
}
