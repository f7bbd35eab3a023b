//! Buckets for an operator: their list, their creation and settings, and their restores (decision D46).
//!
//! `members` asks the other nodes, and answers them. `list` joins their figures, and `change` makes and sets a bucket.
//! `expiry` deletes what is `due` by the rules of a bucket, and `forget` erases its past.
//!
//! A restore runs on a node that may write its target, while the command asks for its progress:
//! 1. `job` has the restores of this node, and `messages` what they exchange with the command.
//! 2. `restore` is the course of one. It takes a `hold` on the past, and `manifest` reads that from a holder.
//! 3. `wanted` has `flows::restore` derive the state at one place of the log. `migrate` serves the earlier times.
//! 4. `apply` feeds the changes to the writer of that module. They are copies, whose `sources` may move meanwhile.
//!    Another shard or a backup gives bytes instead, which `contents` reads.

mod apply;
mod change;
mod contents;
mod due;
mod expiry;
mod forget;
mod hold;
mod job;
mod list;
mod manifest;
mod members;
mod messages;
mod migrate;
mod restore;
mod sources;
mod wanted;

pub use change::{BucketChange, BucketChanged, change};
pub use expiry::expire;
pub(crate) use forget::with_past;
pub use forget::{ForgetBody, Forgotten, Unconfirmed, forget};
pub use job::step;
pub use list::{BucketList, BucketRow, list};
pub(crate) use list::{of_members, of_this_node};
pub(crate) use members::{BETWEEN_MEMBERS, answer_member, writer_of};
pub use messages::{FedPiece, Order, Phase, RestoreProgress, RestoreStep};
pub(crate) use migrate::maybe_not_last;
