//! Uploads that have begun below level 16. Only one node has such an upload, in its memory and in one private file.
//!
//! `open` has the uploads of this node. `calls` and `complete` have their operations, and `route` brings a request to
//! the node of its upload.

mod calls;
mod complete;
mod open;
mod route;

pub(super) use calls::{abort, list_parts, put_part};
pub(super) use calls::{begin, end_everywhere, end_of_bucket, rows, tell};
pub(super) use complete::{complete, content, take};
pub(super) use open::OpenUploads;
pub(super) use route::attempt;
