//! Restores to a time before a shard has kept its versions in the manifest. The trashes of the nodes have that past.
//!
//! `evidence` derives a state from their notes, and `undoing` checks their room. Both are pure.

mod evidence;
#[cfg(test)]
mod tests;
mod undoing;

pub(crate) use evidence::{Evidence, NodeNotes, Place, Places};
pub(crate) use undoing::{check_undoing, loses_source};
