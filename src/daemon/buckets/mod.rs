//! Buckets for an operator: their list, their creation and settings, and their restores (decision D46).
//!
//! `members` asks the other nodes, and answers them. `list` joins their figures, and `change` makes and sets a bucket.
//! `expiry` deletes what is `due` by the rules of a bucket.
//!
//! A restore runs on a node that may write its target, while the command asks for its progress:
//! 1. `job` has the restores of this node, and `messages` what they exchange with the command.
//! 2. `restore` is the course of one. `gather` asks all members for the versions and the notes of the bucket.
//! 3. `flows::restore` derives the state at one place of the log from those, and the changes that lead there.
//! 4. `apply` feeds the changes to the writer of that module, with the bytes that `contents` reads.

mod apply;
mod change;
mod contents;
mod due;
mod expiry;
mod job;
mod list;
mod members;
mod messages;
mod migrate;
mod restore;

pub use change::{BucketChange, BucketChanged, change};
pub use expiry::expire;
pub use job::step;
pub use list::{BucketList, BucketRow, list};
pub(crate) use list::{of_members, of_this_node};
pub(crate) use members::{BETWEEN_MEMBERS, answer_member, writer_of};
pub use messages::{FedPiece, Order, Phase, RestoreProgress, RestoreStep};
pub(crate) use migrate::gather::maybe_not_last;
