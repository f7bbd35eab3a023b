//! Answers the calls that read the bytes of an object, on the shard's core or on another one.

use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use super::read::{Got, unread};
use crate::base::ids::{Digest, Nanos, ShardId};
use crate::base::limits::CHUNK_BYTES;
use crate::node::state::core_node::CoreNode;
use crate::node::state::request::Need;
use crate::shard::replica::Turn;
use crate::shard::types::error::LocateError;
use crate::shard::types::reply::Replier;
use crate::store::segment::VersionPlace;
use crate::uring::{Core, Priority};

/// Bytes of an object that follow each other on one core, and of one piece of a stream.
pub(crate) const PIECE_BYTES: u64 = 2 * CHUNK_BYTES as u64;

/// Read of a range of an object.
pub(crate) struct RangeRead {
    pub(crate) shard: ShardId,
    pub(crate) got: Arc<Got>,
    /// Range that is still to be appended to `out`.
    pub(crate) range: Range<u64>,
    pub(crate) out: Vec<u8>,
    /// Time in which each chunk has to come.
    pub(crate) within: Nanos,
    pub(crate) replier: Replier<Result<Vec<u8>, LocateError>>,
}

impl RangeRead {
    /// Reads from whatever place has the bytes. This is the shard's core.
    pub(crate) fn run(self, node: &CoreNode, turn: Turn) {
        let Self { shard, got, range, mut out, within, replier } = self;
        let shard = match node.shard_for(shard, Need::Read) {
            Ok(shard) => shard,
            Err(holders) => return replier.absent(holders),
        };
        shard.clone().spawn_read(async move {
            let _turn = turn;
            if let Err(error) = reserve(&got, &mut out, &range) {
                return replier.answer(Err(error));
            }
            let is_given_up = || replier.is_abandoned();
            let read = shard.readers.read_object(&got.version, range, &mut out, within, &is_given_up).await;
            got.renew_place(&shard);
            replier.answer(read.map(|()| out).map_err(unread(&got.version)));
        });
    }

    /// Reads from the file at this place, and passes what is left on to the shard's core.
    pub(crate) fn help(mut self, node: &Rc<CoreNode>, turn: Turn, place: Arc<VersionPlace>) {
        let node = Rc::clone(node);
        drop(Core::current().spawn(Priority::Bulk, async move {
            let _turn = turn;
            if let Err(error) = reserve(&self.got, &mut self.out, &self.range) {
                return self.replier.answer(Err(error));
            }
            let is_given_up = || self.replier.is_abandoned() || node.is_stopping();
            self.range = node
                .shards
                .read_helper
                .read(self.shard, &place, self.range, &mut self.out, &is_given_up)
                .await;
            if self.range.is_empty() {
                return self.replier.answer(Ok(self.out));
            }
            let owner = node.parts.reads.of(node.parts.config.core_of(self.shard.group()).into());
            // A core that has stopped drops the read, which answers it.
            drop(owner.send(Box::new(|node, turn| self.run(node, turn))).await);
        }));
    }
}

/// Returns the core that reads an offset of a content. It is always the same one, whose cache may have the bytes.
///
/// The shard's own core serves consensus and names. It takes its share only if there is just one other core.
pub(crate) fn reading_core(root: &Digest, offset: u64, own: usize, count: usize) -> usize {
    let first = u64::from(u32::from_le_bytes([root.0[0], root.0[1], root.0[2], root.0[3]]));
    let turn = (first + offset / PIECE_BYTES) as usize;
    if count <= 2 { turn % count } else { (own + 1 + turn % (count - 1)) % count }
}

fn reserve(got: &Got, out: &mut Vec<u8>, range: &Range<u64>) -> Result<(), LocateError> {
    let bytes = range.end - range.start;
    out.try_reserve_exact(usize::try_from(bytes).unwrap_or(usize::MAX)).map_err(|_| LocateError::File {
        why: format!("{}: {bytes} bytes do not fit in memory; read a smaller range", got.info.path),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pieces_of_an_object_go_round_the_cores_and_spare_that_of_the_shard() {
        let cores = |own, count| {
            let pieces = (0..6).map(|piece| piece * PIECE_BYTES + 5);
            Vec::from_iter(pieces.map(|offset| reading_core(&Digest::default(), offset, own, count)))
        };
        assert_eq!(cores(0, 1), [0; 6]);
        assert_eq!(cores(1, 2), [0, 1, 0, 1, 0, 1]);
        assert_eq!(cores(1, 4), [2, 3, 0, 2, 3, 0]);
    }
}
