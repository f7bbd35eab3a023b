//! Files in the data root for the generations of shards. docs/internals/formats.md, section 19, has their bytes.

use std::collections::BTreeSet;

use crate::base::ids::{ClusterId, LogIndex, ShardId};
use crate::base::wire::{RecordFormat, RecordLayout};
use crate::store::records::{read_whole, replace};
use crate::uring::{Dir, Errno};

/// Empty file in the root of a node whose cluster has placed its shards.
pub(crate) const PLACED: &str = "placed";
const FORMAT: RecordFormat =
    RecordFormat { magic: *b"RWYSHGEN", version: 1, layout: RecordLayout::Fixed(40) };

fn generation_name(shard: ShardId) -> String {
    format!("generation.{}", shard.group().folder())
}

/// Returns the generation of this root's log of a shard. `cluster` is the id of the cluster's generation.
///
/// A missing or damaged file says 0. The log itself then shows whether it is of the latest generation.
pub(crate) async fn load(root: &Dir, cluster: ClusterId, shard: ShardId) -> Result<LogIndex, Errno> {
    let stored = read_whole(root, &generation_name(shard)).await?.and_then(|bytes| decode(&bytes));
    Ok(stored.filter(|(of, _)| *of == cluster).map_or(LogIndex(0), |(_, id)| id))
}

/// Stores the generation of this root's log of a shard, durably.
pub(crate) async fn store(root: &Dir, cluster: ClusterId, shard: ShardId, id: LogIndex) -> Result<(), Errno> {
    write(root, &generation_name(shard), encode(cluster, id)).await
}

/// Replaces a file, durably.
pub(crate) async fn write(root: &Dir, name: &str, bytes: Vec<u8>) -> Result<(), Errno> {
    replace(root, name, async |_| Ok(bytes)).await
}

fn encode(cluster: ClusterId, id: LogIndex) -> Vec<u8> {
    FORMAT.encode(|writer| {
        writer.put(&cluster.0);
        writer.u64(id.0);
    })
}

fn decode(bytes: &[u8]) -> Option<(ClusterId, LogIndex)> {
    FORMAT.decode(bytes, |fields| Ok((ClusterId(fields.array()?), LogIndex(fields.u64()?)))).ok()
}

/// Returns the name of the list of a shard's files that only this node has.
pub(crate) fn list_name(shard: ShardId) -> String {
    format!("only-here.{}", shard.group().folder())
}

/// Adds paths to the list of a shard's files that only this node has.
pub(crate) async fn add_to_list(
    root: &Dir,
    shard: ShardId,
    mut paths: BTreeSet<String>,
) -> Result<(), Errno> {
    if paths.is_empty() {
        return Ok(());
    }
    let listed = read_whole(root, &list_name(shard)).await?.unwrap_or_default();
    paths.extend(String::from_utf8_lossy(&listed).lines().map(str::to_owned));
    let lines: String = paths.into_iter().map(|path| path + "\n").collect();
    write(root, &list_name(shard), lines.into_bytes()).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_generation_has_the_released_bytes() {
        let released = "525759534847454e010000000707070707070707070707070707070706050403020100003a96df91";
        assert_eq!(hex::encode(encode(ClusterId([7; 16]), LogIndex(0x0102_0304_0506))), released);
    }

    #[test]
    fn a_generation_reads_back_and_every_flipped_bit_and_every_truncation_is_noticed() {
        let stored = (ClusterId([7; 16]), LogIndex(0x0102_0304_0506));
        let whole = encode(stored.0, stored.1);
        assert_eq!((whole.len(), decode(&whole)), (40, Some(stored)));
        for bit in 0..whole.len() * 8 {
            let mut bytes = whole.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!((decode(&bytes), decode(&whole[..bit / 8])), (None, None), "bit {bit}");
        }
    }
}
