//! Commands in the log of a shard, in format version 1.
//!
//! The bytes that `encode` returns are proposed, logged, sent to followers and applied without being serialised again.
//! Readers validate the bytes and then access them in place. A change of these types needs a new format version, with
//! new types beside these.

use rkyv::{Archive, Deserialize, Serialize};

use super::outcome::Refusal;
use crate::base::ids::{Digest, NodeId, SessionId, UnixNanos};
use crate::base::wire::{DecodeError, ValueBytes, access_value, encode_value};

/// Change of a shard's manifest, as one log entry.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum Command {
    /// Opens a proposer's session. The command is idempotent.
    OpenSession {
        /// Id that the proposer drew at random.
        session: SessionId,
    },
    /// Closes a session whose proposer is gone. The command is idempotent.
    RetireSession {
        /// Session to close for good.
        session: SessionId,
    },
    /// Performs all operations or none.
    Batch(Batch),
}

/// Operations that are performed together or not at all.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct Batch {
    /// Session of the proposer.
    pub session: SessionId,
    /// Number of the proposal in its session. The number ensures that the batch is performed at most once.
    pub number: u64,
    /// Low-water mark: the proposer has received the outcome of every number below it.
    pub low_water: u64,
    /// Time of the proposal by the proposer's clock.
    pub proposed_at: UnixNanos,
    /// Operations in order. Each one sees the results of those before it.
    pub operations: Vec<Operation>,
}

/// Change of one path.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum Operation {
    /// Registers a new path. Repeating it with the same content changes nothing.
    Register(Registration),
    /// Replaces the content of a registered path.
    Update(Registration),
    /// Deletes a path. The operation changes nothing if the path is not registered.
    Delete {
        /// Path to delete.
        path: String,
        /// Reason that the event reports. The state does not depend on it.
        reason: String,
    },
}

/// Sealed segment with its description.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct Registration {
    /// Path relative to the shard's directory.
    pub path: String,
    /// Size in bytes.
    pub bytes: u64,
    /// Root of the digest tree.
    pub root: Digest,
    /// SHA-256 of the whole file, if the caller gave or requested one.
    pub flat: Option<Digest>,
    /// Node that sealed the segment.
    pub origin: NodeId,
    /// Time of sealing by the origin's clock.
    pub sealed_at: UnixNanos,
    /// Storage tier that the engine chose.
    pub tier: Tier,
    /// Labels that the engine chose. No label occurs twice.
    pub labels: Vec<Label>,
}

/// Name and value that an engine attaches to a segment, to find it by.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Archive, Serialize, Deserialize)]
pub struct Label {
    /// Name, for example `measurement`.
    pub name: String,
    /// Value, for example `cpu`.
    pub value: String,
}

/// Storage tier of a segment, ranked by the engine: 0 is the hottest.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Archive, Serialize, Deserialize,
)]
pub struct Tier(pub u8);

impl Command {
    /// Returns the bytes to propose.
    #[must_use]
    pub fn encode(&self) -> ValueBytes {
        encode_value(self)
    }

    /// Returns the changed paths if the bytes are a batch. Returns `None` if they change no path.
    #[must_use]
    pub fn changed_paths(bytes: &[u8]) -> Option<Vec<String>> {
        let mut scratch = ValueBytes::new();
        let Ok(ArchivedCommand::Batch(batch)) = Self::access(bytes, &mut scratch) else { return None };
        Some(batch.changed_paths())
    }

    /// Returns the node on whose behalf a command changes the manifest. That node owns the session and is the origin of
    /// every segment in the batch. Returns `None` if a segment in the batch has another origin.
    ///
    /// # Errors
    /// The bytes are not a command of this format, or there are too many.
    pub fn proposer(bytes: &[u8]) -> Result<Option<NodeId>, DecodeError> {
        let mut scratch = ValueBytes::new();
        Ok(match Self::access(bytes, &mut scratch)? {
            ArchivedCommand::OpenSession { session } | ArchivedCommand::RetireSession { session } => {
                Some(session.native().node())
            }
            ArchivedCommand::Batch(batch) => batch.proposer(),
        })
    }

    /// Validates all bytes of a command and returns it in place. `scratch` is used only if `bytes` are not aligned.
    ///
    /// # Errors
    /// The bytes are not a command of this format, or there are too many.
    pub fn access<'a>(
        bytes: &'a [u8],
        scratch: &'a mut ValueBytes,
    ) -> Result<&'a ArchivedCommand, DecodeError> {
        access_value(bytes, scratch)
    }
}

impl ArchivedOperation {
    /// Returns the path that the operation changes.
    pub(super) fn path(&self) -> &str {
        match self {
            Self::Register(one) | Self::Update(one) => &one.path,
            Self::Delete { path, .. } => path,
        }
    }

    /// Returns whether the operation registers no segment of another node.
    pub(super) fn is_of(&self, node: NodeId) -> bool {
        match self {
            Self::Register(one) | Self::Update(one) => one.origin.native() == node,
            Self::Delete { .. } => true,
        }
    }
}

/// Returns the refusal that a proposer gets for bytes that are not a command.
pub(super) fn refusal(error: &DecodeError) -> Refusal {
    match error {
        DecodeError::TooLong { bytes } => Refusal::EntryTooLong { bytes: *bytes as u64 },
        DecodeError::Invalid { .. } => Refusal::Undecodable,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::limits::ENTRY_BYTES_MAX;
    use crate::base::wire::VALUE_ALIGNMENT;

    fn command() -> Command {
        let registration = Registration {
            path: "db/cpu/1.parquet".to_owned(),
            bytes: 77,
            root: Digest([1; 32]),
            flat: Some(Digest([2; 32])),
            origin: NodeId(3),
            sealed_at: UnixNanos(5),
            tier: Tier(1),
            labels: vec![Label { name: "database".to_owned(), value: "db".to_owned() }],
        };
        let delete = Operation::Delete { path: "old".to_owned(), reason: "compaction:9".to_owned() };
        Command::Batch(Batch {
            session: SessionId([9; 16]),
            number: 4,
            low_water: 2,
            proposed_at: UnixNanos(6),
            operations: vec![Operation::Register(registration), delete],
        })
    }

    #[test]
    fn a_command_reads_back_from_any_alignment() {
        let bytes = command().encode();
        for shift in 0..VALUE_ALIGNMENT {
            let mut moved = ValueBytes::new();
            moved.resize(shift, 0);
            moved.extend_from_slice(&bytes);
            let mut scratch = ValueBytes::new();
            let archived = Command::access(&moved[shift..], &mut scratch).expect("valid");
            let back: Command = rkyv::deserialize::<_, rkyv::rancor::Error>(archived).expect("valid");
            assert_eq!(back, command());
            assert_eq!(scratch.is_empty(), shift == 0, "a copy is made only where it must be");
        }
    }

    #[test]
    fn a_command_names_its_proposer() {
        let session = SessionId::of(NodeId(3), [1; 8]);
        for own in [Command::OpenSession { session }, Command::RetireSession { session }] {
            assert_eq!(Command::proposer(&own.encode()), Ok(Some(NodeId(3))));
        }
        let Command::Batch(batch) = command() else { unreachable!("it is one") };
        let own = Command::Batch(Batch { session, ..batch.clone() });
        assert_eq!(Command::proposer(&own.encode()), Ok(Some(NodeId(3))), "origin and session are node 3's");
        let other = Command::Batch(Batch { session: SessionId::of(NodeId(4), [1; 8]), ..batch });
        assert_eq!(Command::proposer(&other.encode()), Ok(None), "node 4 seals nothing for node 3");
        assert!(Command::proposer(b"no command").is_err());
    }

    #[test]
    fn the_same_command_gives_the_same_bytes() {
        assert_eq!(command().encode().as_slice(), command().encode().as_slice());
    }

    #[test]
    fn damaged_bytes_give_an_error_or_another_command_and_never_a_panic() {
        let bytes = command().encode();
        let mut scratch = ValueBytes::new();
        for length in 0..bytes.len() {
            let _ = Command::access(&bytes[..length], &mut scratch);
        }
        let mut refused = 0;
        for at in 0..bytes.len() * 8 {
            let mut bad = bytes.clone();
            bad[at / 8] ^= 1 << (at % 8);
            refused += usize::from(Command::access(&bad, &mut scratch).is_err());
        }
        assert!(refused > 100, "checked access looks at the bytes: {refused}");
        assert!(Command::access(&[], &mut scratch).is_err());
        let long = vec![0; ENTRY_BYTES_MAX + 1];
        let error = Command::access(&long, &mut scratch).err();
        assert_eq!(error, Some(DecodeError::TooLong { bytes: ENTRY_BYTES_MAX + 1 }));
    }
}
