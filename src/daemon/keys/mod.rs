//! Access keys for an operator (decision D48). The endpoint's `keyring` uses them.
//!
//! - `change` lists, adds and removes the keys of the cluster.
//! - `compare` reports files of keys that differ.
//! - `members` asks the other nodes for both, and answers them.

mod change;
mod compare;
mod members;

pub use change::{KeyBody, KeyChanged, KeyList, KeyRow, change, list};
pub(crate) use compare::compare_files;
pub(crate) use members::{BETWEEN_MEMBERS, answer_member};
