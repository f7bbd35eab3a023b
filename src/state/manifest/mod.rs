//! Manifest of a shard: the replicated state machine that holds one entry per segment.
//!
//! The module is pure: it does no I/O, and reads neither a clock nor random numbers.
//!
//! - [`State`] holds the entries and the proposers' sessions. Read `state` first.
//! - [`Command`] is one log entry. `validate` checks its form, and `apply` is the only way to change a state.
//! - [`GrowingFile`] is the entry of a file that is still appended to.
//! - [`Kept`] marks an entry that keeps a removed key of a bucket. `past` has their rules.
//! - [`SnapshotWriter`] writes a state as a snapshot. [`Installer`] reads a snapshot, which is the only way to replace
//!   a state.
//! - [`difference()`] compares a state with the segments that a node has.
//! - [`SafePath`] is the only form in which a path enters a state.
//!
//! `command`, `outcome` and `format` fix the bytes on disk and on the wire.

mod apply;
mod attempts;
mod changes;
mod command;
mod conditional;
mod dates;
mod difference;
mod entry;
mod fence;
mod format;
mod growing;
mod inline;
mod install;
mod keys;
mod labels;
#[cfg(test)]
mod model;
mod objects;
mod outcome;
mod own_labels;
mod past;
mod path;
mod receipt;
mod retired;
mod session;
mod snapshot;
mod state;
mod streams;
mod sum;
#[cfg(test)]
mod tests;
mod upload_path;
mod validate;

pub use attempts::CallAttempt;
pub use changes::{Change, Changes, Effect};
pub use command::{
    ArchivedBatch, ArchivedCommand, ArchivedOperation, Batch, Command, Label, Operation, Registration, Tier,
};
pub use conditional::{ArchivedCondition, CommandV3, Condition};
pub use difference::{Difference, difference};
pub use entry::{Entry, NO_ORIGIN};
pub use fence::{CommandV5, Fence, Right};
pub use format::SNAPSHOT_VERSION;
pub use growing::{CommandV10, GrowingFile, Opener, Opening, Ticket, Voters};
pub use inline::{CommandV7, InlineFile};
pub use install::{Installer, SnapshotError};
pub use objects::{CommandV13, RENAME_REASON};
pub use outcome::{Outcome, Reason, Refusal};
#[cfg(test)]
pub(crate) use past::TestLog;
pub use past::{Ages, CommandV20, FORGOTTEN_MAX, Forget, HOLD_LASTS, Kept, TICK_GAP_MAX, VERSIONS_PREFIX};
pub use path::{PUTS_FOLDER, PathError, RESERVED_COMPONENT, SafePath, hidden_path, is_below_puts, is_hidden};
pub use receipt::{BatchName, CommandV9};
pub use retired::ReadableVersion;
pub use session::Session;
pub use snapshot::{Replaced, SnapshotWriter};
pub use state::{Page, State};
pub use streams::{CommandV16, Terms};
pub use sum::ManifestMark;
pub use upload_path::{UPLOADS_PREFIX, UploadPath};
pub use validate::check_labels;
