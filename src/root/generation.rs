//! The file `generation` in a data root. docs/formats.md, section 19, has its bytes.

use crate::cluster::Lineage;
use crate::ids::{ClusterId, Incarnation};
use crate::journal::replace;
use crate::uring::{Buffer, Dir, Errno, OpenOptions};
use crate::wire::{decode_value, encode_value, field_at};

const NAME: &str = "generation";
const MAGIC: [u8; 8] = *b"RWYGENER";
const VERSION: u32 = 1;
const AT_VERSION: usize = 8;
const AT_PHASE: usize = 12;
const AT_INCARNATION: usize = 16;
const AT_LOGS: usize = 32;
const AT_CHECKSUM: usize = 48;
const HEAD_BYTES: usize = 52;

const _: () = assert!(AT_LOGS == AT_INCARNATION + Incarnation::BYTES);
const _: () = assert!(AT_CHECKSUM == AT_LOGS + ClusterId::BYTES);

/// Relation of the data root to the last generation of the lineage in the file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Phase {
    /// `ringway recover` has begun the last generation of the lineage and was interrupted.
    Recovering,
    /// The root belongs to the last generation.
    Present,
    /// The cluster has gone on without this node, which joins the last generation at its next start.
    Next,
}

/// Generation of a data root.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RootGeneration {
    pub(crate) phase: Phase,
    /// Incarnation of the root in the last generation, once it belongs to it.
    pub(crate) incarnation: Incarnation,
    /// Id on the wire of the generation that the root's logs belong to.
    pub(crate) logs: ClusterId,
    pub(crate) lineage: Lineage,
}

/// Error of reading the file.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum GenerationFileError {
    #[error("the file `{NAME}` in the data root is damaged; start the node with an empty root")]
    Damaged,
    #[error("the file `{NAME}` in the data root has version {found}; this program reads {VERSION}")]
    Version { found: u32 },
    #[error("the file `{NAME}` in the data root: {0}")]
    Disk(#[source] Errno),
}

impl RootGeneration {
    /// Reads the file. Returns `None` if there is none: the root belongs to the first generation.
    pub(crate) async fn load(root: &Dir) -> Result<Option<Self>, GenerationFileError> {
        let file = match root.open(NAME, OpenOptions::default()).await {
            Ok(file) => file,
            Err(Errno::NOT_FOUND) => return Ok(None),
            Err(errno) => return Err(GenerationFileError::Disk(errno)),
        };
        let stat = file.stat().await.map_err(GenerationFileError::Disk)?;
        let bytes = usize::try_from(stat.bytes).map_err(|_| GenerationFileError::Damaged)?;
        let (count, buffer) = file.read_at(Buffer::heap(bytes.max(1)), 0..bytes, 0).await;
        let count = count.map_err(GenerationFileError::Disk)?;
        Self::decode(buffer.memory().get(..count).unwrap_or_default()).map(Some)
    }

    /// Replaces the file, durably.
    pub(crate) async fn store(&self, root: &Dir) -> Result<(), Errno> {
        replace(root, NAME, async |_| Ok(self.encode())).await
    }

    fn encode(&self) -> Vec<u8> {
        let phase: u32 = match self.phase {
            Phase::Recovering => 1,
            Phase::Present => 2,
            Phase::Next => 3,
        };
        let mut out = vec![0; HEAD_BYTES];
        out[..AT_VERSION].copy_from_slice(&MAGIC);
        out[AT_VERSION..AT_PHASE].copy_from_slice(&VERSION.to_le_bytes());
        out[AT_PHASE..AT_INCARNATION].copy_from_slice(&phase.to_le_bytes());
        out[AT_INCARNATION..AT_LOGS].copy_from_slice(&self.incarnation.0);
        out[AT_LOGS..AT_CHECKSUM].copy_from_slice(&self.logs.0);
        out.extend_from_slice(&encode_value(&self.lineage));
        let checksum = checksum(&out);
        out[AT_CHECKSUM..HEAD_BYTES].copy_from_slice(&checksum.to_le_bytes());
        out
    }

    fn decode(bytes: &[u8]) -> Result<Self, GenerationFileError> {
        let damaged = GenerationFileError::Damaged;
        let Some(head) = bytes.first_chunk::<HEAD_BYTES>() else { return Err(damaged) };
        let word = |at| u32::from_le_bytes(field_at(head, at));
        if head[..AT_VERSION] != MAGIC || checksum(bytes) != word(AT_CHECKSUM) {
            return Err(damaged);
        }
        if word(AT_VERSION) != VERSION {
            return Err(GenerationFileError::Version { found: word(AT_VERSION) });
        }
        let phase = match word(AT_PHASE) {
            1 => Phase::Recovering,
            2 => Phase::Present,
            3 => Phase::Next,
            _ => return Err(damaged),
        };
        let lineage: Lineage = decode_value(&bytes[HEAD_BYTES..]).map_err(|_| damaged.clone())?;
        lineage.check().map_err(|_| damaged)?;
        let (incarnation, logs) =
            (Incarnation(field_at(head, AT_INCARNATION)), ClusterId(field_at(head, AT_LOGS)));
        Ok(Self { phase, incarnation, logs, lineage })
    }
}

/// Checksum of everything but itself.
fn checksum(bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&bytes[..AT_CHECKSUM]);
    hasher.update(&bytes[HEAD_BYTES..]);
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Generation;
    use crate::ids::{GroupId, LogEnd, LogIndex, NodeId, Term};
    use crate::wire::page::{hex, vector};

    fn generation() -> RootGeneration {
        let first = Generation {
            before: ClusterId([7; 16]),
            id: ClusterId([8; 16]),
            node: NodeId(1),
            ends: vec![LogEnd { group: GroupId(1), term: Term(3), index: LogIndex(99) }],
        };
        let lineage = Lineage::default().followed_by(first);
        let (incarnation, logs) = (Incarnation([9; 16]), ClusterId([8; 16]));
        RootGeneration { phase: Phase::Present, incarnation, logs, lineage }
    }

    #[test]
    fn a_generation_file_has_the_documented_bytes() {
        assert_eq!(hex(&generation().encode()), vector("generation"));
    }

    #[test]
    fn a_generation_file_reads_back_and_every_flipped_bit_and_every_cut_is_noticed() {
        for phase in [Phase::Recovering, Phase::Present, Phase::Next] {
            let stored = RootGeneration { phase, ..generation() };
            let whole = stored.encode();
            assert_eq!(RootGeneration::decode(&whole), Ok(stored));
            for bit in 0..whole.len() * 8 {
                let mut bytes = whole.clone();
                bytes[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(RootGeneration::decode(&bytes), Err(GenerationFileError::Damaged), "bit {bit}");
            }
            for length in 0..whole.len() {
                assert_eq!(RootGeneration::decode(&whole[..length]), Err(GenerationFileError::Damaged));
            }
        }
    }
}
