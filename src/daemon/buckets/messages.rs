//! Messages between `ringway bucket restore` and the node that restores (docs/reference/http.md).

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::daemon::http::Refusal;
use crate::shard::types::buckets::BucketVersion;

/// Most keys that the progress names.
const NAMED_MAX: usize = 1000;

/// Request of the command. Each may be repeated.
#[derive(Serialize, Deserialize, Clone, Default)]
#[serde(default, deny_unknown_fields)]
pub struct RestoreStep {
    /// Name that the command has drawn for this run.
    pub job: String,
    /// Node that has the job, from the first answer on.
    pub node: Option<u64>,
    /// Order, in the first request.
    pub order: Option<Order>,
    /// Further keys of a backup, and whether still more follow.
    pub keys: Vec<BucketVersion>,
    pub has_more: bool,
    /// Whether the plan is to be carried out. `None` leaves that open.
    pub confirmed: Option<bool>,
    /// Pieces that the node has wanted in this round.
    pub round: u64,
    pub pieces: Vec<FedPiece>,
}

/// Keys to restore, and their time.
#[derive(Serialize, Deserialize, Clone, Default)]
#[serde(default, deny_unknown_fields)]
pub struct Order {
    pub bucket: String,
    /// Bucket that gets the keys, if that is another one.
    pub target: Option<String>,
    pub prefix: String,
    /// Time in seconds since 1970, its fraction, and the words that a person gave for it. 0.1.19 refuses a
    /// fraction.
    pub at: u64,
    #[serde(skip_serializing_if = "is_zero")]
    pub at_nanos: u64,
    pub words: String,
    /// Name of the backup whose keys and contents the command sends.
    pub backup: Option<String>,
    /// Whether that backup lacks keys.
    pub is_incomplete: bool,
    /// Whether the restore goes on without the versions that are lacking.
    pub partial: bool,
}

/// Piece of a backup's content in Base64, or the reason why the command cannot read it.
#[derive(Serialize, Deserialize, Clone)]
pub struct FedPiece {
    pub content: Option<String>,
    pub error: Option<String>,
}

/// Piece of a backup's content that the node waits for.
#[derive(Serialize, Deserialize, Clone)]
pub struct WantedPiece {
    pub root: String,
    pub offset: u64,
    pub bytes: u64,
}

/// Phase of a restore.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    #[default]
    Planning,
    /// The plan waits for its confirmation.
    Planned,
    Restoring,
    /// The plan is carried out, but for the named keys.
    Done,
    /// The nodes lack a note or a content, and nothing was changed.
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
pub struct RestoreProgress {
    /// Node that restores.
    pub node: u64,
    pub phase: Phase,
    /// Time of the state, and the last entry of the log in it that has changed these keys.
    pub at: u64,
    pub index: Option<u64>,
    #[serde(default)]
    pub at_nanos: u64,
    /// Number of keys that were written after that time, and within its second.
    #[serde(default)]
    pub later_in_second: u64,
    /// Whether an earlier run has begun this restore.
    pub is_resumed: bool,
    pub creates_bucket: bool,
    /// Whether the trash keeps the versions that the restore replaces.
    pub can_be_undone: bool,
    /// Keys of the plan.
    pub added: u64,
    pub replaced: u64,
    pub deleted: u64,
    pub unchanged: u64,
    /// Size of the added and the replaced keys.
    pub bytes: u64,
    /// Changes and bytes that are committed.
    pub done: u64,
    pub done_bytes: u64,
    /// Bytes of a large key that are on their way.
    pub moving_bytes: u64,
    /// Number of keys that are not restored, and the first of them.
    pub failed: u64,
    pub failures: Vec<Failure>,
    /// Reason why the restore has ended early.
    pub error: Option<String>,
    #[serde(default, skip_serializing_if = "is_zero")]
    pub round: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub wanted: Vec<WantedPiece>,
}

/// Key that is not restored. An empty key stands for keys that nobody knows.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    pub key: String,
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
