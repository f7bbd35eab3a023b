//! Restores to a time before a shard has kept its versions in the manifest. The trashes of the nodes have that past.
//!
//! `evidence` derives a state from their notes. It is pure.

mod evidence;
#[cfg(test)]
mod tests;

pub(crate) use evidence::{Evidence, NodeNotes, PastState, Place};
