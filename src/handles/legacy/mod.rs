//! Updates that name a version.

pub(crate) mod versioned;
