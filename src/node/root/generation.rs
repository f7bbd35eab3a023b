//! The file `generation` in a data root. docs/internals/formats.md, section 19, has its bytes.

use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::{ClusterId, Incarnation};
use crate::base::wire::{RecordError, RecordFormat, RecordLayout, decode_value, encode_value};
use crate::state::cluster::Lineage;
use crate::store::records::{read_whole, replace};
use crate::uring::{Dir, Errno};

const NAME: &str = "generation";
const VERSION: u32 = 1;
const FORMAT: RecordFormat =
    RecordFormat { magic: *b"RWYGENER", version: VERSION, layout: RecordLayout::ChecksumAt(48) };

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

impl Classified for GenerationFileError {
    fn kind(&self) -> ErrorKind {
        ErrorKind::Config
    }

    fn errno(&self) -> Option<i32> {
        Errno::behind(self).map(|errno| errno.0)
    }
}

convertible!(GenerationFileError);

impl RootGeneration {
    /// Reads the file. Returns `None` if there is none: the root belongs to the first generation.
    pub(crate) async fn load(root: &Dir) -> Result<Option<Self>, GenerationFileError> {
        let bytes = read_whole(root, NAME).await.map_err(GenerationFileError::Disk)?;
        bytes.as_deref().map(Self::decode).transpose()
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
        FORMAT.encode(|writer| {
            writer.u32(phase);
            writer.put(&self.incarnation.0);
            writer.put(&self.logs.0);
            writer.zeros(4); // the checksum's place
            writer.put(&encode_value(&self.lineage));
        })
    }

    fn decode(bytes: &[u8]) -> Result<Self, GenerationFileError> {
        let decoded = FORMAT.decode(bytes, |fields| {
            let phase = fields.u32()?;
            let incarnation = Incarnation(fields.array()?);
            let logs = ClusterId(fields.array()?);
            let _checksum = fields.u32()?;
            Ok((phase, incarnation, logs, fields.take(fields.left())?))
        });
        let (phase, incarnation, logs, lineage) = match decoded {
            Err(RecordError::Version { found }) => return Err(GenerationFileError::Version { found }),
            decoded => decoded.map_err(|_| GenerationFileError::Damaged)?,
        };
        let phase = match phase {
            1 => Phase::Recovering,
            2 => Phase::Present,
            3 => Phase::Next,
            _ => return Err(GenerationFileError::Damaged),
        };
        let lineage = decode_value(lineage).ok().filter(|lineage: &Lineage| lineage.check().is_ok());
        Ok(Self { phase, incarnation, logs, lineage: lineage.ok_or(GenerationFileError::Damaged)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::{GroupId, LogEnd, LogIndex, NodeId, Term};
    use crate::base::wire::page::vector;
    use crate::state::cluster::Generation;

    fn generation() -> RootGeneration {
        let first = Generation {
            before: ClusterId([7; 16]),
            id: ClusterId([8; 16]),
            node: NodeId(1),
            ends: vec![LogEnd { group: GroupId(1), term: Term(3), index: LogIndex(99) }],
        };
        let lineage = Lineage::default().followed_by(first);
        let incarnation = Incarnation([9; 16]);
        let logs = ClusterId([8; 16]);
        RootGeneration { phase: Phase::Present, incarnation, logs, lineage }
    }

    #[test]
    fn a_generation_file_has_the_documented_bytes() {
        assert_eq!(hex::encode(generation().encode()), vector("generation"));
    }

    #[test]
    fn a_generation_file_reads_back_and_every_flipped_bit_and_every_truncation_is_noticed() {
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
