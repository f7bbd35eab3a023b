//! Names that the crate exports. `lib.rs` gives each module its public path.
//!
//! | module | content |
//! |---|---|
//! | `internal` | names that only the program and the tests need, without a promise |
//! | `admin`, `status` | the documented paths of operations and reports |
//! | `old_examples` | second names that examples in the documentation of 0.1.19 use |
//! | `capi` | the interface for C |
//! | `testing` | clusters for the tests of an embedder |

pub mod admin;
// Its exported symbols would make the unit tests compile code for the whole engine.
#[cfg(all(feature = "capi", not(test)))]
#[expect(unsafe_code, reason = "callers pass pointers")]
pub mod capi;
pub mod internal;
pub(crate) mod old_examples;
pub mod status;
#[cfg(feature = "testing")]
pub mod testing;
