//! Manifest of a shard: the replicated state machine that holds one entry per segment.
//!
//! The module is pure: it does no I/O, and reads neither a clock nor random numbers.
//!
//! - [`State`] holds the entries and the proposers' sessions. Read `state` first.
//! - [`Command`] is one log entry. `validate` checks its form, and `apply` is the only way to change a state.
//! - [`GrowingFile`] is the entry of a file that is still appended to.
//! - [`Kept`] marks an entry that keeps a removed key of a bucket. `past` has the horizons and the holds,
//!   `keep_versions` adds such entries, and `forget_versions` applies the commands that remove them.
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
mod forget_versions;
mod format;
mod growing;
mod inline;
mod install;
mod keep_versions;
mod kept;
mod keys;
mod labels;
#[cfg(test)]
mod model;
mod objects;
mod outcome;
mod own_labels;
mod past;
mod past_command;
mod past_record;
mod path;
mod receipt;
mod retired;
mod session;
mod snapshot;
mod state;
mod streams;
mod sum;
#[cfg(test)]
mod test_log;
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
pub use forget_versions::{FORGOTTEN_MAX, HOLD_LASTS};
pub use format::SNAPSHOT_VERSION;
pub use growing::{CommandV10, GrowingFile, Opener, Opening, Ticket, Voters};
pub use inline::{CommandV7, InlineFile};
pub use install::{Installer, SnapshotError};
pub(crate) use kept::path_of as kept_path;
pub use kept::{Kept, VERSIONS_PREFIX};
pub use objects::{CommandV13, RENAME_REASON};
pub use outcome::{Outcome, Reason, Refusal};
pub use past::{Ages, TICK_GAP_MAX};
pub use past_command::{CommandV20, Forget};
pub use path::{PUTS_FOLDER, PathError, RESERVED_COMPONENT, SafePath, hidden_path, is_below_puts, is_hidden};
pub use receipt::{BatchName, CommandV9};
pub use retired::ReadableVersion;
pub use session::Session;
pub use snapshot::{Replaced, SnapshotWriter};
pub use state::{Page, State};
pub use streams::{CommandV16, Terms};
pub use sum::ManifestMark;
#[cfg(test)]
pub(crate) use test_log::TestLog;
pub use upload_path::{UPLOADS_PREFIX, UploadPath};
pub use validate::check_labels;
