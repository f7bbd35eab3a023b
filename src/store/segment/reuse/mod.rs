//! Stages segments from content that the node has. `share` takes it from a held file, and `handover` from any file with
//! the same root. `links` lands kept versions and their copies as further names of a file, without a look at its bytes.
//! `repair` finds a sound file for the damaged names of some content.

mod handover;
mod links;
mod repair;
pub(super) mod share;

pub use handover::{pin_from_content, stage_copy, stage_from_content};
pub use links::{Link, land_by_links};
pub(crate) use repair::{OtherFile, SoundFile, check_other_file, give_up_shareable};
pub use share::{link_existing, link_spare, spare};
