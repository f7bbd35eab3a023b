//! Writes of objects (decision D43). `commit` takes a `request` through these steps:
//! 1. `upload` digests small contents, and registers large ones under hidden paths.
//! 2. `plan` turns the steps into changes of the manifest, and finds the sources of copies.
//! 3. `commit` waits until a majority has all sources, and proposes the changes as any other batch.
//!
//! `sweep` deletes the hidden segments that no call will rename.

mod commit;
mod plan;
mod request;
mod state;
mod sweep;
mod upload;

pub(crate) use request::CommitError;
pub(crate) use state::Puts;
