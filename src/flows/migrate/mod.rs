//! Code that only the stored data and the commands of earlier releases need.
//!
//! `held` has the deletions that such a release has held in a cut. `staged` takes the objects of its restores.
//! `level` refuses what its members cannot do.

mod held;
mod level;
#[cfg(feature = "server")]
mod staged;

pub(super) use held::HeldEntries;
pub(crate) use level::{ask_new_formats, check_new_formats};
#[cfg(feature = "server")]
pub(crate) use staged::put_staged;
