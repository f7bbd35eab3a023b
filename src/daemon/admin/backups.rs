//! The note that a backup is complete, at the admin endpoint.

use serde::{Deserialize, Serialize};

use crate::daemon::http::{Empty, Refusal};
use crate::flows::backup::record_backup;
use crate::handles::engine::Engine;

/// Note that a complete backup of all shards has ended.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BackupBody {
    /// Name of the backup, for the node's log.
    pub backup: String,
}

pub(super) fn record(engine: &Engine, body: &BackupBody) -> Result<Empty, Refusal> {
    record_backup(engine, &body.backup).map(|()| Empty {}).map_err(|error| Refusal::new(500, error))
}
