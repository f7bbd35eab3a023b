//! A group: one replicated state on this node. [`Group`] is its handle.
//!
//! - `stored` reads a group's files, `handle` opens it, `options` configures it, and `watch` reports its progress.
//! - `propose` replicates commands, `barrier` makes reads linearizable, and `members` changes the membership.
//! - `short_barrier` saves a follower of three voters one round trip of its barrier.
//! - `signs` tells when the other members last answered, and `sleep` lets an idle group sleep.
//! - `unled` finds voters that reach this follower and not its leader.
//! - `policy` decides when to write a snapshot, and `erase` removes the files with past entries.
//! - `node_calls` has the calls that are about a node: its address, level and facts, and questions.
//! - `stopped` works on the files of a stopped group.

mod barrier;
mod erase;
mod error;
mod handle;
mod members;
mod node_calls;
mod options;
mod policy;
mod problems;
mod propose;
mod readmit;
mod short_barrier;
mod signs;
mod sleep;
mod stopped;
mod stored;
mod unled;
mod watch;

pub use error::{BarrierError, BootstrapError, MembersError, OpenError, ProposeError, TransferError};
pub use handle::{Group, VotersGuard};
pub use members::MemberState;
pub use node_calls::{Answer, MemberFacts, MemberLevel, OnAddress, PromiseLevel, TellFacts};
pub use options::{GroupConfig, GroupOptions};
pub use stopped::{Inspected, StoppedGroup, begin_anew, commands_after, condense, inspect};
pub use stored::StoredGroup;
pub use watch::{GroupFigures, GroupRole, Watermarks};

pub(super) use barrier::leader_barrier;
pub(super) use node_calls::NodeCalls;
pub(super) use short_barrier::short_barrier;
pub(super) use sleep::Sleep;
pub(super) use unled::Unled;
pub(super) use watch::MetricsReceiver;
