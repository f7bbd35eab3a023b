//! Drafts of streamed puts: files in `.ringway/drafts/` that hold content before the manifest names it.
//!
//! | module | job |
//! |---|---|
//! | `rule` | what a node has promised about one draft. Pure |
//! | `table` | all drafts of a store, and which of them may go. Pure |
//! | `folder` | creates the folder, lists it at a start, and removes drafts |
//! | `draft` | [`Draft`], the handle by which a stream writes, flushes and confirms |
//! | `place` | lets another core write the pieces of a draft |
//! | `share` | gives a draft the extents of another file |
//! | `find` | finds a draft by its root, and hashes those of earlier processes |
//! | `stage` | gives a draft further names: a staging file, or a pin |
//! | `recover` | marks the drafts of a log that a recovery replaces, and copies those of other roots |
//!
//! A draft is linked and never renamed into its place. Without a journal, the next flush of `drafts/` could persist
//! only the loss of the old name. The digested files of an engine are drafts of another kind, which `pins` keeps.

mod draft;
mod find;
mod folder;
mod place;
mod recover;
mod rule;
mod share;
mod stage;
mod table;
#[cfg(test)]
mod table_tests;

pub use draft::Draft;
pub(crate) use folder::DRAFTS_FOLDER;
pub use folder::Drafts;
pub(crate) use place::{DraftPlace, write_alone};
pub(crate) use recover::mark_drafts_recovered;
pub(crate) use rule::Applied;
pub(crate) use table::{Arrival, Needs};
