//! The file `tls-peers` in a data root: the numbers of the nodes that have used TLS, one a line. After a restart, the
//! node still dials them with TLS only.

use std::collections::BTreeSet;

use crate::auth::Tls;
use crate::ids::NodeId;
use crate::journal::replace;
use crate::uring::{Buffer, Dir, Errno, OpenOptions};

pub(crate) const NAME: &str = "tls-peers";
/// Largest file that is read: more than the numbers of all members that a cluster can have.
const BYTES_MAX: usize = 64 * 1024;

/// Reads the file, and remembers its nodes. Text that is no number is skipped: the next change writes the file anew.
///
/// # Errors
/// The disk's error.
pub(crate) async fn load(root: &Dir, tls: &Tls) -> Result<BTreeSet<NodeId>, Errno> {
    let file = match root.open(NAME, OpenOptions::default()).await {
        Ok(file) => file,
        Err(Errno::NOT_FOUND) => return Ok(BTreeSet::new()),
        Err(errno) => return Err(errno),
    };
    let (count, buffer) = file.read_at(Buffer::heap(BYTES_MAX), 0..BYTES_MAX, 0).await;
    let text = String::from_utf8_lossy(buffer.memory().get(..count?).unwrap_or_default()).into_owned();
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
