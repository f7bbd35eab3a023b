//! Limit of open files: the part that a node needs, and the messages if it is too low.

use std::fs;

use crate::base::config::NodeConfig;
use crate::base::log_target;

/// Open files of a shard at rest.
const SHARD_FILES: u64 = 12;
/// Open files of a node beside those of its shards, with a reserve for connections and transfers.
const NODE_FILES: u64 = 256;
/// Open files of each further core, without its connections.
const CORE_FILES: u64 = 8;
/// Connections of such a core with one peer. Each side dials for Raft, files, growing files, and to help other cores.
const PEER_FILES: u64 = 8;
const SETTINGS: &str = "`ulimit -n`, systemd LimitNOFILE=, docker --ulimit nofile=";

/// Warns if a node could not hold all shards. It starts all the same, because placement may give it fewer.
pub(crate) fn check(node: &NodeConfig) {
    let needed = needed(node);
    if let Some(limit) = limit().filter(|limit| *limit < needed) {
        let shards = if node.shards == 1 { "1 shard".to_owned() } else { format!("{} shards", node.shards) };
        tracing::warn!(
            target: log_target::LIFECYCLE,
            "a node that holds {shards} needs about {needed} open files, and the limit is {limit}; raise it \
             ({SETTINGS})"
        );
    }
}

/// Returns the number of descriptors that a node with all shards leaves.
pub(crate) fn spare(node: &NodeConfig) -> usize {
    limit().and_then(|limit| usize::try_from(limit.saturating_sub(needed(node))).ok()).unwrap_or(usize::MAX)
}

fn needed(node: &NodeConfig) -> u64 {
    let peers = node.members.len().saturating_sub(1) as u64;
    let of_cores = u64::from(node.cores.count.saturating_sub(1)) * (CORE_FILES + PEER_FILES * peers);
    NODE_FILES + SHARD_FILES * u64::from(node.shards) + of_cores
}

/// Returns the limit and the remedy, after the message of a command that has run out of descriptors.
pub fn explain(message: &str) -> String {
    let limit = limit().map_or_else(|| "too low".to_owned(), |limit| limit.to_string());
    format!(
        "{message}; the limit of open files is {limit}, and a node needs about {NODE_FILES} and {SHARD_FILES} for each \
         shard; raise the hard limit ({SETTINGS})"
    )
}

/// Returns the limit of open files.
pub fn limit() -> Option<u64> {
    let limits = fs::read_to_string("/proc/self/limits").ok()?;
    limits.split_once("Max open files")?.1.split_whitespace().next()?.parse().ok()
}
