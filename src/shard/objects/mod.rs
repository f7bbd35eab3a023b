//! Writes of objects (decision D43). `commit` takes a batch through these steps:
//! 1. `upload` digests small contents, and registers large ones under hidden paths.
//! 2. `plan` finds the sources of copies. `commit` waits until a majority has all sources.
//! 3. `plan` prepares the operations, and `commits` finishes the batch as any other.
//!
//! `sweep` deletes the hidden segments that no call will rename. `clock` has the time of new objects.

mod clock;
mod commit;
mod plan;
mod state;
mod streamed;
mod sweep;
mod upload;

pub use state::Objects;
pub(crate) use streamed::StreamSource;
