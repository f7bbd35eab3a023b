//! Stages segments from content that the node has. `share` takes it from a held file, and `handover` from any file with
//! the same root.

mod handover;
pub(super) mod share;

pub use handover::{pin_from_content, stage_from_content};
pub use share::{link_existing, link_spare, spare};
