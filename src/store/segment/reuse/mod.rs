//! Stages segments from content that the node has. `share` takes it from a held file, and `handover` from any file with
//! the same root. `links` lands kept versions and their copies as further names of a file, without a look at its bytes.

mod handover;
mod links;
pub(super) mod share;

pub use handover::{pin_from_content, stage_from_content};
pub use links::{Link, land_by_links};
pub use share::{link_existing, link_spare, spare};
