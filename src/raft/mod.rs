//! Raft consensus, driven by openraft. openraft's types do not leave this module.
//!
//! - `group` is the handle of one group on this node. Start here.
//! - `log` stores entries and votes; `snapshot` writes, loads and receives snapshot files.
//! - `state_store` applies committed entries to a `machine`, the replicated state.
//! - `network` calls other members, `serve` answers them, `call` lists the calls, and `rpc` encodes them.
//! - `runtime` runs openraft on a core.

mod beats;
mod bridge;
mod call;
mod edit;
mod group;
mod installing;
mod log;
mod machine;
mod members;
mod network;
mod own_log;
mod payload;
mod plausible;
mod rpc;
mod runtime;
mod serve;
#[cfg(test)]
mod serve_tests;
mod signs;
mod slow_votes;
mod snapshot;
mod stall;
mod state_store;
#[cfg(test)]
mod suite_tests;
#[cfg(test)]
mod test_clock;
#[cfg(test)]
mod testing;
mod types;

pub use bridge::{Bridge, bridge};
pub use group::{
    Answer, BarrierError, BootstrapError, Group, GroupConfig, GroupFigures, GroupOptions, GroupRole,
    Inspected, MemberFacts, MemberLevel, MemberState, MembersError, OnAddress, OpenError, PromiseLevel,
    ProposeError, StoppedGroup, StoredGroup, TellFacts, TransferError, VotersGuard, Watermarks, begin_anew,
    commands_after, condense, inspect,
};
pub use log::{
    CREATE, CreateStep, Fault, KeepFrom, LogFigures, LogOpenError, LogStopped, LogSummary, RecordFault,
    summary,
};
pub use machine::{Applied, ClusterRefused, IncomingCluster, Machine};
pub use network::{CallError, Resolve};
pub use payload::{CommandBytes, CommandFormat};
pub use signs::NodeSigns;
pub use snapshot::{SnapshotFault, SnapshotStep, WRITE};
pub use state_store::Hook;
pub use types::{LogPosition, Member};
