//! Commits of batches with files: the steps between a caller and the log.
//!
//! A caller begins a [`Pending`] batch, adds its operations in its own way, and finishes it:
//! 1. `digest` hashes and pins the files at their origin.
//! 2. `pending` proposes the batch, and releases the files.
//! 3. `durable` waits for the durability that the caller has asked for.
//!
//! `register` is that caller for registrations, compactions and seals, and `checkpoint` for checkpoints. Puts have
//! theirs in `objects`.

mod checkpoint;
mod digest;
mod durable;
mod pending;
mod register;
mod state;

pub use checkpoint::Captured;
pub(crate) use digest::{Drafts, FileError, FileSource, check_path, registration};
pub(crate) use durable::Patience;
pub(crate) use pending::{Finished, Pending};
pub use state::Commits;
