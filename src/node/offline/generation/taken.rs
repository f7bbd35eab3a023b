//! The file `generation-growing` in a data root: how much of each growing file a generation has taken over. A node that
//! was left behind gets the file from a member, and compares its own copies with it. docs/internals/formats.md, section
//! 19, has its bytes.

use crate::base::ids::{ClusterId, LogIndex, ShardId};
use crate::base::limits::{GENERATIONS_MAX, PATH_BYTES_MAX};
use crate::base::wire::{Reader, RecordFormat, RecordLayout, Writer};
use crate::node::offline::growing::StoppedCopy;
use crate::state::growing_rules::History;
use crate::store::records::{read_whole, replace};
use crate::uring::{Dir, Errno};

const NAME: &str = "generation-growing";
const FORMAT: RecordFormat =
    RecordFormat { magic: *b"RWYTAKEN", version: 1, layout: RecordLayout::ChecksumLast };

/// Extent of one copy of a growing file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Extent {
    pub(crate) shard: ShardId,
    pub(crate) path: String,
    /// Log index of the file's first opening. `None` for a file from before level 10.
    pub(crate) id: Option<LogIndex>,
    pub(crate) history: History,
}

/// Growing files that generations have taken over, by the ids of the generations. The oldest one is the first.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Taken(pub(crate) Vec<(ClusterId, Vec<Extent>)>);

impl Extent {
    pub(crate) fn of(shard: ShardId, copy: &StoppedCopy) -> Self {
        Self { shard, path: copy.record.path.clone(), id: copy.id(), history: copy.history().clone() }
    }

    /// Returns whether two copies with one path may be of the same file. A file gets its id at level 10.
    pub(crate) fn is_same_file(&self, other: &Self) -> bool {
        self.id.zip(other.id).is_none_or(|(own, other)| own == other)
    }
}

impl Taken {
    /// Reads the file. A missing or damaged one knows no generation, so that no node joins unasked by it.
    pub(crate) async fn load(root: &Dir) -> Result<Self, Errno> {
        Ok(read_whole(root, NAME).await?.and_then(|bytes| Self::decode(&bytes)).unwrap_or_default())
    }

    /// Returns what `encode` has written, or `None` for all other bytes.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        FORMAT.decode(bytes, |fields| Ok(Self::read(fields))).ok()?
    }

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let mut taken = Self::default();
        while reader.left() > 0 {
            let generation = ClusterId(reader.array().ok()?);
            let count = reader.u64().ok()?;
            let extent = |_| {
                let shard = ShardId(reader.u32().ok()?);
                let path = std::str::from_utf8(reader.bytes(PATH_BYTES_MAX).ok()?).ok()?.to_owned();
                let id = Some(LogIndex(reader.u64().ok()?)).filter(|id| id.0 > 0);
                Some(Extent { shard, path, id, history: History::read(reader).ok()? })
            };
            taken.0.push((generation, (0..count).map(extent).collect::<Option<_>>()?));
        }
        Some(taken)
    }

    /// Adds the newest generation, or replaces it.
    pub(super) fn add(&mut self, generation: ClusterId, files: Vec<Extent>) {
        self.0.retain(|(other, _)| *other != generation);
        self.0.push((generation, files));
        self.0.drain(..self.0.len().saturating_sub(GENERATIONS_MAX));
    }

    /// Replaces the file, durably.
    pub(crate) async fn store(&self, root: &Dir) -> Result<(), Errno> {
        replace(root, NAME, async |_| Ok(self.encode())).await
    }

    /// Returns the files of a generation, if they are known.
    pub(crate) fn of(&self, generation: ClusterId) -> Option<&[Extent]> {
        self.0.iter().find(|(other, _)| *other == generation).map(|(_, files)| &files[..])
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        FORMAT.encode(|writer| self.write(writer))
    }

    fn write(&self, writer: &mut Writer<'_>) {
        for (generation, files) in &self.0 {
            writer.put(&generation.0);
            writer.u64(files.len() as u64);
            for Extent { shard, path, id, history } in files {
                writer.u32(shard.0);
                writer.bytes(path.as_bytes(), PATH_BYTES_MAX).expect("a path has a bounded length");
                writer.u64(id.map_or(0, |id| id.0));
                history.write(writer).expect("a history has a bounded number of terms");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_of_taken_appends_has_the_released_bytes() {
        let history = History::from_label("3.1@0", 4).expect("a history");
        let extent = Extent { shard: ShardId(2), path: "wal".to_owned(), id: Some(LogIndex(5)), history };
        let released = [
            "52575954414b454e01000000070707070707070707070707070707070100000000000000",
            "020000000300000077616c0500000000000000040000000000000001000000",
            "030000000000000001000000000000000000000000000000328f9d1f",
        ];
        assert_eq!(hex::encode(Taken(vec![(ClusterId([7; 16]), vec![extent])]).encode()), released.concat());
    }

    #[test]
    fn a_record_of_taken_appends_reads_back_and_every_flipped_bit_and_every_cut_is_noticed() {
        let mut taken = Taken::default();
        for count in 0..3_u8 {
            let extent = |at: u8| Extent {
                shard: ShardId(at.into()),
                path: format!("wal/{at}"),
                id: Some(LogIndex(at.into())).filter(|id| id.0 > 0),
                history: History::from_label("3.0@0,9.1@7", 7 + u64::from(at)).expect("a history"),
            };
            taken.add(ClusterId([count; 16]), (0..count).map(extent).collect());
        }
        let whole = taken.encode();
        assert_eq!(Taken::decode(&whole), Some(taken));
        for bit in 0..whole.len() * 8 {
            let mut bytes = whole.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!((Taken::decode(&bytes), Taken::decode(&whole[..bit / 8])), (None, None), "bit {bit}");
        }
    }
}
