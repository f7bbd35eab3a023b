//! Storage engine on a `Journal`, with the default lease. Its state is the list of its records' ids and positions.
//!
//! Each node runs the `engine` in a shard of its own. The driver compares the answers with the copies (`check`).

pub mod check;
pub mod engine;

use ringway::ShardId;

use crate::notes::Position;

pub const SHARD: ShardId = ShardId(1);
const NAME: &str = "db";

/// Id of a record, and the position after it.
pub type Entry = (u64, Position);

/// Returns the content of a file with these entries.
fn encode(entries: &[Entry]) -> Vec<u8> {
    entries.iter().flat_map(|&(id, (file, offset))| [id, file, offset]).flat_map(u64::to_le_bytes).collect()
}

fn decode(bytes: &[u8]) -> Vec<Entry> {
    let numbers = Vec::from_iter(bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes));
    numbers.as_chunks().0.iter().map(|&[id, file, offset]| (id, (file, offset))).collect()
}

/// Returns the digest of a list after one more entry. That of no entry is 0.
fn digest(before: u64, (id, _): &Entry) -> u64 {
    (before.rotate_left(5) ^ id).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}
