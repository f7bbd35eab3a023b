//! Brings objects back into a shard: from a backup, from the trash, or from the past of a bucket (decision D46).
//!
//! - `writer` is the only way in. It commits changes in batches, each under the condition that its path is unchanged.
//!   `content` verifies the bytes for it, and streams large ones to the holders. `buckets` keeps a restored object from
//!   contradicting a bucket that exists, or one that was deleted.
//! - `past` derives the state of a bucket at one place of its log, and `plan` the changes that lead there. Both are
//!   pure. `migrate` has the past from before the manifest has kept versions.
//! - A transfer carries the objects of a backup to a node that may write their shard. `send` cuts them into the
//!   requests of `messages`, `route` passes these on to that node, and `receive` feeds the writer there.
//!
//! The writer and the transfer are futures without threads or files, so the simulator runs them.

mod buckets;
mod content;
#[cfg(feature = "backup")]
mod messages;
#[cfg(feature = "server")]
pub(crate) mod migrate;
#[cfg(feature = "server")]
pub(crate) mod past;
#[cfg(feature = "server")]
pub(crate) mod plan;
#[cfg(feature = "backup")]
mod receive;
#[cfg(feature = "backup")]
mod route;
#[cfg(feature = "backup")]
mod send;
#[cfg(all(test, feature = "server"))]
mod tests;
mod writer;

pub(crate) use content::{Incoming, LoadError, Payload};
#[cfg(feature = "backup")]
pub use messages::{
    ObjectOutcome, ObjectPiece, ObjectResult, ObjectsAnswer, ObjectsRequest, SavedObject, StopKind,
    TransferStop,
};
#[cfg(feature = "backup")]
pub(crate) use receive::{GROWING, OTHER_CONTENT};
#[cfg(feature = "backup")]
pub use route::restore_objects;
#[cfg(feature = "server")]
pub(crate) use route::{answer_member, writer_of};
#[cfg(feature = "backup")]
pub use send::Transfer;
#[cfg(feature = "backup")]
pub(crate) use send::transfer_len;
pub(crate) use writer::{FirstPut, Outcome, Step, Writer};
