//! A group: one replicated state on this node. [`Group`] is its handle.
//!
//! - `stored` reads a group's files, `handle` opens it, `options` configures it, and `watch` reports its progress.
//! - `propose` replicates commands, `barrier` makes reads linearizable, and `members` changes the membership.
//! - `signs` tells when the other members last answered, and `sleep` lets an idle group sleep.
//! - `unled` finds voters that reach this follower and not its leader.
//! - `policy` decides when to write a snapshot.
//! - `inspect`, `condense` and `stopped` work on the files of a stopped group.

mod barrier;
mod condense;
mod error;
mod handle;
mod inspect;
mod members;
mod options;
mod policy;
mod problems;
mod propose;
mod readmit;
mod signs;
mod sleep;
mod stopped;
mod stored;
mod unled;
mod watch;

pub use condense::condense;
pub use error::{BarrierError, BootstrapError, MembersError, OpenError, ProposeError, TransferError};
pub use handle::{Group, VotersGuard};
pub use inspect::{Inspected, inspect};
pub use members::MemberState;
pub use options::{GroupConfig, GroupOptions};
pub use stopped::{StoppedGroup, begin_anew, commands_after};
pub use stored::StoredGroup;
pub use watch::{GroupFigures, GroupRole, Watermarks};

pub(super) use barrier::leader_barrier;
pub(super) use sleep::Sleep;
pub(super) use unled::Unled;
pub(super) use watch::MetricsReceiver;
