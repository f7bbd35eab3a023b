//! Registers and deletes the files of an engine: in a plain batch, in a compaction, and in the seal of a growing file.

use super::digest::FileSource;
use super::pending::Pending;
use super::state::Commits;
use crate::shard::growing::Sealing;
use crate::shard::replica::{Prepared, Recognition, Rules};
use crate::shard::types::change::{BatchRequest, ChangeError, ChangeOptions, Committed};

impl Commits {
    /// Applies a batch of changes, and waits for its durability. A repetition of a batch that was applied gets the
    /// answer of that batch.
    pub(crate) async fn register(
        &self,
        request: BatchRequest,
        recognition: Recognition,
    ) -> Result<Committed, ChangeError> {
        let BatchRequest { conditions, changes, options, compacts, is_patient } = request;
        let batch = Prepared { conditions, compacts, recognition, ..Prepared::default() };
        let mut pending = Pending::begin(self, batch).await;
        pending.is_patient = is_patient;
        let added = pending.add_files(&changes).await;
        pending.finish(added, &changes, options).await?.map_err(ChangeError::refused)
    }

    /// Registers a growing file, if its writer is still the latest one after the file is hashed.
    pub(crate) async fn seal(
        &self,
        sealing: &Sealing,
        options: ChangeOptions,
    ) -> Result<Committed, ChangeError> {
        let changes = [sealing.change()];
        let epoch = sealing.epoch();
        let rules = epoch.map_or(Rules::Files, |epoch| Rules::Seal { epoch });
        let mut pending = Pending::begin(self, Prepared { rules, ..Prepared::default() }).await;
        let added = match epoch {
            // The replicas have the bytes already.
            Some(_) => pending.add(&changes[0], FileSource::File).await,
            None => pending.add_files(&changes).await,
        };
        if added.is_ok() {
            pending.end_digests();
            if let Err(refusal) = sealing.confirm() {
                pending.withdraw(&ChangeError::Changed { path: changes[0].path().to_owned() }).await;
                return Err(refusal);
            }
        }
        pending.finish(added, &changes, options).await?.map_err(ChangeError::refused)
    }
}
