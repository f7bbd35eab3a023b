//! Messages between `ringway bucket restore` and the node that restores (docs/reference/http.md).

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::daemon::http::Refusal;
use crate::shard::types::buckets::BucketVersion;

/// Most keys that the progress names.
const NAMED_MAX: usize = 1000;

/// Request of the command. Each may be repeated.
#[derive(Serialize, Deserialize, Clone, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct RestoreStep {
    /// Name that the client has drawn for this run. Every request needs it.
    pub job: String,
    /// Value `node` of the first answer, in all later requests.
    pub node: Option<u64>,
    /// Order, in the first request.
    pub order: Option<Order>,
    /// Further keys of a backup. Each has the path `BUCKET/KEY`, and two zeros as its id.
    pub keys: Vec<BucketVersion>,
    /// Whether a later request has further keys.
    pub has_more: bool,
    /// Decision on the plan. True carries it out, and false ends the restore.
    pub confirmed: Option<bool>,
    /// Value `round` of the answer that has wanted the pieces.
    pub round: u64,
    /// Pieces of the backup's contents, in the order of `wanted`.
    pub pieces: Vec<FedPiece>,
}

/// Keys to restore, and their time.
#[derive(Serialize, Deserialize, Clone, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Order {
    /// Bucket whose state is restored.
    pub bucket: String,
    /// Bucket that gets the keys, if that is another one.
    pub target: Option<String>,
    /// Text with which the restored keys begin.
    pub prefix: String,
    /// Time of the state, in seconds since 1970.
    pub at: u64,
    /// Fraction of that time, in nanoseconds. 0.1.19 refuses it.
    #[serde(skip_serializing_if = "is_zero")]
    pub at_nanos: u64,
    /// Last log entry of the state, if the log has passed that time twice. 0.1.19 refuses it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
    /// Time as it was typed. An unfinished restore is resumed by the same words, or by the same `at`.
    pub words: String,
    /// Name of the backup whose keys and contents the command sends.
    pub backup: Option<String>,
    /// Whether the backup lacks keys, so that none is deleted.
    pub is_incomplete: bool,
    /// Whether the restore goes on without the versions that are lacking.
    pub partial: bool,
}

/// Piece of a backup's content in Base64, or the reason why the command cannot read it.
#[derive(Serialize, Deserialize, Clone)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FedPiece {
    /// Content in Base64.
    pub content: Option<String>,
    /// Reason why the client cannot read the piece.
    pub error: Option<String>,
}

/// Piece of a backup's content that the node waits for.
#[derive(Serialize, Deserialize, Clone)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct WantedPiece {
    /// Root of the content's digest tree.
    pub root: String,
    /// Position of the first byte.
    pub offset: u64,
    /// Size of the piece, at most 1 MiB.
    pub bytes: u64,
}

/// Phase of a restore.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// The node makes the plan.
    #[default]
    Planning,
    /// The plan waits for its confirmation.
    Planned,
    /// The node carries the plan out.
    Restoring,
    /// The plan is carried out, but for the `failures`.
    Done,
    /// The bucket does not go back to that time, or the nodes lack a content.
    Lacking,
    /// The disks lack room.
    Full,
    /// A node or a leader did not answer.
    Unavailable,
    /// The restore has ended for another reason.
    Failed,
}

/// Plan of a restore, and how far it has come.
#[derive(Serialize, Deserialize, Clone, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RestoreProgress {
    /// Node that restores.
    pub node: u64,
    /// Phase of the restore.
    pub phase: Phase,
    /// Time of the state or of the backup, in seconds since 1970.
    pub at: u64,
    /// Last log entry of the state that has changed these keys. `None` for a backup, and if versions may be missing.
    pub index: Option<u64>,
    /// Fraction of `at`, in nanoseconds.
    #[serde(default)]
    pub at_nanos: u64,
    /// Number of keys that were written after that time, and within its second.
    #[serde(default)]
    pub later_in_second: u64,
    /// Whether an earlier run has begun this restore.
    pub is_resumed: bool,
    /// Whether the plan makes the target.
    pub creates_bucket: bool,
    /// Whether the versions that the plan replaces or deletes are kept.
    pub can_be_undone: bool,
    /// Whether the replaced versions are kept only while the disks have room, because the target has no `--keep`.
    #[serde(default)]
    pub undoing_needs_room: bool,
    /// Number of keys that the plan adds.
    pub added: u64,
    /// Number of keys that it replaces.
    pub replaced: u64,
    /// Number of keys that it deletes.
    pub deleted: u64,
    /// Number of keys that it leaves.
    pub unchanged: u64,
    /// Size of the added and the replaced keys.
    pub bytes: u64,
    /// Number of committed changes.
    pub done: u64,
    /// Size of these changes.
    pub done_bytes: u64,
    /// Bytes of a large key that are read and not committed yet.
    pub moving_bytes: u64,
    /// Number of keys that are not restored.
    pub failed: u64,
    /// First 1000 of these keys.
    pub failures: Vec<Failure>,
    /// Reason why the restore has ended early.
    pub error: Option<String>,
    /// Number of the last request for pieces.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub round: u64,
    /// Pieces of the backup's contents that the node waits for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub wanted: Vec<WantedPiece>,
}

/// Key that is not restored. An empty key stands for keys that nobody knows.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Failure {
    /// Key. It is empty for keys that are unknown.
    pub key: String,
    /// Reason.
    pub why: String,
}

/// Early end of a restore.
#[derive(Debug)]
pub(super) struct Stop(pub(super) Phase, pub(super) String);

impl Order {
    pub fn time(&self) -> Duration {
        time_of(self.at, self.at_nanos)
    }

    pub fn target(&self) -> &str {
        self.target.as_ref().unwrap_or(&self.bucket)
    }
}

impl RestoreProgress {
    pub fn time(&self) -> Duration {
        time_of(self.at, self.at_nanos)
    }

    pub fn fail(&mut self, key: &str, why: impl Into<String>) {
        self.failed += 1;
        if self.failures.len() < NAMED_MAX {
            self.failures.push(Failure { key: key.to_owned(), why: why.into() });
        }
    }

    pub fn changes(&self) -> u64 {
        self.added + self.replaced + self.deleted
    }

    pub fn has_ended(&self) -> bool {
        !matches!(self.phase, Phase::Planning | Phase::Planned | Phase::Restoring)
    }
}

impl From<Refusal> for Stop {
    fn from(refusal: Refusal) -> Self {
        Self(if refusal.status == 503 { Phase::Unavailable } else { Phase::Failed }, refusal.to_string())
    }
}

/// Returns the time since 1970 that the two fields of a message give.
pub(super) fn time_of(seconds: u64, nanos: u64) -> Duration {
    Duration::from_secs(seconds).saturating_add(Duration::from_nanos(nanos))
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}
