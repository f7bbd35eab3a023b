//! Options and configuration of a group.

use std::fmt;

use openraft::{Config, ConfigError, SnapshotPolicy};

use crate::base::ids::{GroupId, Nanos, NodeId};
use crate::base::limits::{
    APPEND_ENTRIES_MAX, ELECTION_MAX_DEFAULT, ELECTION_MIN_DEFAULT, HEARTBEAT_DEFAULT, LOG_ENTRIES_KEPT,
    LOG_FILE_BYTES, SNAPSHOT_LOG_BYTES, SNAPSHOT_LOG_ENTRIES,
};
use crate::net::transport::Transport;
use crate::raft::machine::Machine;
use crate::raft::network::Resolve;
use crate::raft::state_store::Hook;
use crate::uring::{Dir, WriteScheduler};

/// Arguments of `Group::open`.
pub struct GroupOptions<M: Machine> {
    /// Id of the group.
    pub group: GroupId,
    /// Id of this node.
    pub node: NodeId,
    /// Data root, which keeps the mark of the log. Without it, a missing log passes for a new one.
    pub root: Option<Dir>,
    /// Directory of the group, for its log and snapshots.
    pub dir: Dir,
    /// Write scheduler of that directory's device.
    pub scheduler: Option<WriteScheduler>,
    /// Transport to the other nodes.
    pub transport: Transport,
    /// Looks up the address of a member. Without it, the address in the membership is used.
    pub resolve: Option<Resolve>,
    /// Callback for every change of the state.
    pub hook: Option<Hook<M>>,
    /// Times and limits.
    pub config: GroupConfig,
}

/// Times and limits of a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GroupConfig {
    /// Interval between two heartbeats of a leader.
    pub heartbeat: Nanos,
    /// Shortest time after the end of a leader's lease at which a follower stands for election.
    pub election_min: Nanos,
    /// Longest such time. It is also the length of a leader's lease.
    pub election_max: Nanos,
    /// Number of bytes written to the log after which a snapshot is due.
    pub snapshot_log_bytes: u64,
    /// Number of entries after which a snapshot is due.
    pub snapshot_log_entries: u64,
    /// Number of entries before a snapshot that stay in the log.
    pub log_entries_kept: u64,
    /// Size of a log file in bytes.
    pub log_file_bytes: u64,
    /// Largest number of entries that a leader sends at once.
    pub append_entries: usize,
}

impl Default for GroupConfig {
    fn default() -> Self {
        Self {
            heartbeat: HEARTBEAT_DEFAULT,
            election_min: ELECTION_MIN_DEFAULT,
            election_max: ELECTION_MAX_DEFAULT,
            snapshot_log_bytes: SNAPSHOT_LOG_BYTES,
            snapshot_log_entries: SNAPSHOT_LOG_ENTRIES,
            log_entries_kept: LOG_ENTRIES_KEPT,
            log_file_bytes: LOG_FILE_BYTES,
            append_entries: APPEND_ENTRIES_MAX,
        }
    }
}

impl GroupConfig {
    /// Returns openraft's configuration. It enables two features that are off by default: pre-vote, and sending entries
    /// in parallel with the leader's own flush.
    ///
    /// Ringway starts snapshots itself, because openraft would stop the group if one cannot be written.
    ///
    /// A restarted leader has to be elected again. openraft would let it continue in its old term, although it may have
    /// lost entries of that term that it had sent and not flushed. It would then write other entries under the same
    /// term and index (found by `slow_all_nodes_lose_power_at_once_and_nothing_is_lost`, seed 4).
    ///
    /// A leader that no quorum answers sends heartbeats only now and then (`raft::beats`).
    ///
    /// A follower whose log is shorter than it had reported receives the rest again. The log detects such a loss
    /// itself, except in one case (see `log::tail`). A leader that did not accept the shorter log would never replicate
    /// to that follower again.
    pub(super) fn openraft(&self, group: GroupId) -> Result<Config, ConfigError> {
        let millis = |length: Nanos| length.0 / Nanos::MILLISECOND.0;
        Config {
            cluster_name: group.folder(),
            election_timeout_min: millis(self.election_min),
            election_timeout_max: millis(self.election_max),
            heartbeat_interval: millis(self.heartbeat).max(1),
            max_payload_entries: self.append_entries.min(APPEND_ENTRIES_MAX) as u64,
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: self.log_entries_kept,
            purge_batch_size: 1,
            backoff: Some("50ms".to_owned()),
            enable_pre_vote: Some(true),
            enable_leader_restore: Some(false),
            allow_log_reversion: Some(true),
            broadcast_submitted_on_append: Some(true),
            ..Config::default()
        }
        .validate()
    }
}

impl<M: Machine> fmt::Debug for GroupOptions<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GroupOptions({} on {})", self.group.folder(), self.node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression test: `election_max` was ignored; the longest time was always twice the shortest.
    #[test]
    fn consensus_has_the_times_that_were_configured() {
        let given = GroupConfig {
            heartbeat: Nanos::from_millis(20),
            election_min: Nanos::from_millis(60),
            election_max: Nanos::from_millis(70),
            ..GroupConfig::default()
        };
        let config = given.openraft(GroupId(3)).expect("the times are in order");
        let times = (config.heartbeat_interval, config.election_timeout_min, config.election_timeout_max);
        assert_eq!(times, (20, 60, 70));
        let brief = GroupConfig { heartbeat: Nanos(500_000), ..given };
        assert_eq!(brief.openraft(GroupId(3)).expect("openraft counts milliseconds").heartbeat_interval, 1);
    }
}
