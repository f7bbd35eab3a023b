//! Requests and answers of a transfer, which carries objects of a backup to a node that may write their shard.
//!
//! The first request lists the objects, and its answer has a result for each that needs no bytes. The further requests
//! bring the contents of the others, in order. Each answer has the results that are new.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::base::error::{Classified, ErrorKind};
use crate::shard::types::change::ChangeError;

/// Request of a transfer.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ObjectsRequest {
    /// Shard that gets the objects.
    pub shard: u32,
    /// Name that the sender has drawn for this transfer.
    pub transfer: String,
    /// Number of the request in its transfer, from 0.
    pub number: u64,
    /// Node that has the transfer, from the first answer on.
    pub node: Option<u64>,
    /// Objects of the transfer, in the first request.
    pub objects: Vec<SavedObject>,
    /// Pieces that `content` has, in order.
    pub pieces: Vec<ObjectPiece>,
    /// Whether the transfer ends with this request.
    pub is_last: bool,
    /// Bytes of the pieces. They follow the JSON text, after a line break.
    #[serde(skip)]
    pub content: Bytes,
}

/// Object of a backup.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SavedObject {
    /// Path of the object.
    pub path: String,
    /// Size in bytes.
    pub bytes: u64,
    /// Root of the content's digest tree, in hexadecimal.
    pub root: String,
    /// Time of the put, in nanoseconds since 1970.
    pub put_at: u64,
    /// Storage tier.
    pub tier: u8,
    /// Names and values of the labels.
    pub labels: Vec<(String, String)>,
}

/// Next bytes of an object. A piece of another object discards a content that is not complete.
#[derive(Serialize, Deserialize, Clone, Copy, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ObjectPiece {
    /// Position of the object in the first request.
    pub object: usize,
    /// Number of bytes.
    pub bytes: usize,
}

/// Answer to a request of a transfer.
#[derive(Serialize, Deserialize, Clone, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ObjectsAnswer {
    /// Node that has the transfer.
    pub node: u64,
    /// Results since the last answer.
    pub results: Vec<ObjectResult>,
    /// Reason why the transfer has ended early.
    pub stop: Option<TransferStop>,
}

/// Result of one object.
#[derive(Serialize, Deserialize, Clone, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ObjectResult {
    /// Position of the object in the first request.
    pub object: usize,
    /// Outcome of the object.
    pub outcome: ObjectOutcome,
    /// Reason why the object was not restored. Empty if it was.
    pub why: String,
}

/// Outcome of one object.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ObjectOutcome {
    /// A majority has the object, or its bucket has no use for it.
    Restored,
    /// The path had this content already.
    Present,
    /// The bytes do not have the object's size and root.
    Damaged,
    /// The path has other content, which stays.
    Occupied,
    /// The manifest refuses the object.
    Refused,
}

/// Early end of a transfer. A new one continues with the objects that have no result.
#[derive(Serialize, Deserialize, Clone, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TransferStop {
    /// Kind of the reason.
    pub kind: StopKind,
    /// Reason, for people.
    pub why: String,
}

/// Kind of reason for the early end of a transfer.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum StopKind {
    /// A retry may succeed.
    Unavailable,
    /// The node lacks the shard or its writer lease, and the node that has them takes no transfers.
    Elsewhere,
    /// The disks lack room.
    DiskFull,
    /// A retry would fail too.
    Refused,
}

impl ObjectsRequest {
    /// Reads what [`to_bytes`](Self::to_bytes) has written.
    ///
    /// # Errors
    /// The first line is no such request.
    pub fn from_bytes(bytes: &Bytes) -> serde_json::Result<Self> {
        let mut parts = bytes.splitn(2, |byte| *byte == b'\n');
        let head = serde_json::from_slice(parts.next().unwrap_or_default())?;
        Ok(Self { content: bytes.slice_ref(parts.next().unwrap_or_default()), ..head })
    }

    /// Returns the request as one line of JSON, followed by its content.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let head = serde_json::to_vec(self).expect("plain values serialise");
        [&head[..], b"\n", &self.content].concat()
    }
}

impl TransferStop {
    pub(super) fn new(kind: StopKind, why: impl ToString) -> Self {
        Self { kind, why: why.to_string() }
    }
}

impl From<ChangeError> for TransferStop {
    fn from(error: ChangeError) -> Self {
        // An error of the disk may pass, as a lack of descriptors does.
        let kind = if error.is_retryable() || matches!(error, ChangeError::Stopped | ChangeError::Disk { .. })
        {
            StopKind::Unavailable
        } else if matches!(error, ChangeError::Elsewhere(_) | ChangeError::NotHolder { .. }) {
            StopKind::Elsewhere
        } else if error.kind() == ErrorKind::DiskFull {
            StopKind::DiskFull
        } else {
            StopKind::Refused
        };
        Self::new(kind, error)
    }
}
