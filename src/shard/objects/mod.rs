//! Writes of objects (decision D43). `commit` takes a batch through these steps:
//! 1. `upload` digests small contents, and `streamed` sends the others to the holders.
//! 2. `plan` finds the sources of copies. `landed` waits until a majority has them, and `streamed` until a majority has
//!    confirmed its drafts.
//! 3. `plan` prepares the operations, and `commits` finishes the batch as any other.
//!
//! `compaction` brings the results of a compaction to a majority first. `migrate` dates objects before the switch.

mod commit;
mod compaction;
mod landed;
mod migrate;
mod plan;
mod state;
mod streamed;
mod upload;

pub use state::Objects;
pub(crate) use streamed::StreamSource;
