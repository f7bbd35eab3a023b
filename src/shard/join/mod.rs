//! Joins the parts of an upload into a draft, on each holder by itself.
//!
//! - `joiner` pins the parts, and waits for those that are on their way.
//! - `joining` appends one part after the other, by shared extents or by a verified copy.

mod joiner;
mod joining;

pub use joiner::Joiner;
