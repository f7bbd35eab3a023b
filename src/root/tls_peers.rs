//! The file `tls-peers` in a data root: the numbers of the nodes that have used TLS, one a line. After a restart, the
//! node still dials them with TLS only.

use std::collections::BTreeSet;

use crate::auth::Tls;
use crate::ids::NodeId;
use crate::journal::{open_existing, read_start, replace};
use crate::uring::{Dir, Errno};

pub(crate) const NAME: &str = "tls-peers";
/// Largest file that is read: more than the numbers of all members that a cluster can have.
const BYTES_MAX: usize = 64 * 1024;

/// Reads the file, and remembers its nodes. Text that is no number is skipped: the next change writes the file anew.
///
/// # Errors
/// The disk's error.
pub(crate) async fn load(root: &Dir, tls: &Tls) -> Result<BTreeSet<NodeId>, Errno> {
    let Some(file) = open_existing(root, NAME).await? else { return Ok(BTreeSet::new()) };
    let text = String::from_utf8_lossy(read_start(&file, BYTES_MAX).await?.filled()).into_owned();
    let nodes: BTreeSet<NodeId> = text.lines().filter_map(|line| line.parse().ok().map(NodeId)).collect();
    nodes.iter().for_each(|node| tls.saw(Some(*node), None));
    Ok(nodes)
}

/// Replaces the file, durably.
///
/// # Errors
/// The disk's error.
pub(crate) async fn store(root: &Dir, nodes: &BTreeSet<NodeId>) -> Result<(), Errno> {
    let text: String = nodes.iter().map(|node| format!("{}\n", node.0)).collect();
    replace(root, NAME, async |_| Ok(text.as_bytes())).await
}
