//! Targets of log events. Filters name them, so they are released and do not follow the folders.
//!
//! All other events have the paths of their modules as targets. `selects_events` lists these modules.

/// `serve` and `pull`.
pub(crate) const COPY: &str = "ringway::copy";
/// Cuts of an engine's directory.
pub(crate) const CUTS: &str = "ringway::cuts";
/// The embedding API.
pub(crate) const ENGINE: &str = "ringway::engine";
/// Growing files.
pub(crate) const GROWING: &str = "ringway::growing";
/// Features of the host.
pub(crate) const HOST: &str = "ringway::host";
/// Small durable records.
pub(crate) const JOURNAL: &str = "ringway::journal";
/// Start, reloads and shutdown of a node from its configuration file. They were the program's in 0.1.19.
pub(crate) const LIFECYCLE: &str = "ringway::cli";
/// Work on a stopped node.
pub(crate) const OFFLINE: &str = "ringway::offline";
/// Proposals and barriers of a shard.
pub(crate) const REPLICA: &str = "ringway::replica";
/// Files of the data root.
pub(crate) const ROOT: &str = "ringway::root";
/// The store of segments.
pub(crate) const SEGMENT: &str = "ringway::segment";
/// Transfers of segments.
pub(crate) const TRANSFER: &str = "ringway::transfer";
/// Connections between nodes.
pub(crate) const TRANSPORT: &str = "ringway::transport";
/// Restores from the trash.
pub(crate) const TRASH: &str = "ringway::trash";
/// Contents of puts.
pub(crate) const TYPES: &str = "ringway::types";

/// Returns whether a target in a filter selects any events, which it does if their target begins with it.
#[cfg(feature = "daemon")]
#[must_use]
pub fn selects_events(target: &str) -> bool {
    let of_modules = ["cli", "daemon", "node", "raft", "shard", "uring"].map(|top| format!("ringway::{top}"));
    let mut trees = of_modules.iter().map(String::as_str).chain(["glommio", "hyper", "openraft"]);
    let fixed = [COPY, CUTS, ENGINE, GROWING, HOST, JOURNAL, OFFLINE, REPLICA, ROOT, SEGMENT, TRANSFER];
    fixed.iter().chain(&[TRANSPORT, TRASH, TYPES]).any(|one| one.starts_with(target))
        || trees.any(|tree| tree.starts_with(target) || target.starts_with(tree))
}
