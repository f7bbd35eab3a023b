//! Code that only the stored data of early releases needs.
//!
//! `held` has the deletions that such a release has held in a cut.

mod held;

pub(super) use held::HeldEntries;
