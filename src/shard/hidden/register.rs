//! Commits private files as hidden segments.

use std::rc::Rc;

use super::state::Hidden;
use crate::base::ids::Nanos;
use crate::shard::commits::{FileError, FileSource, Pending};
use crate::shard::replica::{FullDisks, Prepared, Rules};
use crate::shard::types::change::{ChangeError, ChangeOptions, Committed, Durability};
use crate::state::manifest::Entry;
use crate::store::records::Change;
use crate::store::segment::DigestError;

impl Hidden {
    /// Registers a private file with the content for `path` under a hidden path, and removes its private name.
    pub(crate) async fn register(
        &self,
        name: String,
        path: &str,
        hidden: String,
        timeout: Nanos,
    ) -> Result<Rc<Entry>, ChangeError> {
        let registered = self.commit(&name, path, &hidden, timeout).await;
        self.replica.store.private_files.remove_private(&name).await;
        let entry = self.replica.manifest().by_path(&hidden).cloned();
        match registered {
            // The caller's batch was not sent, so its outcome is not in doubt.
            Ok(_) | Err(ChangeError::OutcomeUnknown) => entry
                .filter(|_| registered.is_ok())
                .ok_or_else(|| ChangeError::NoMajority { path: path.to_owned() }),
            Err(error) => Err(error),
        }
    }

    /// Commits a hidden segment with the content of a private file. Errors name the `path` of the result.
    async fn commit(
        &self,
        name: &str,
        path: &str,
        hidden: &str,
        timeout: Nanos,
    ) -> Result<Committed, ChangeError> {
        let prepared = Prepared { rules: Rules::Objects, compacts: true, ..Prepared::default() };
        let mut pending = Pending::begin(&self.commits, prepared).await;
        let changes = [Change::register(hidden)];
        let mut added = pending.add(&changes[0], FileSource::Private(name)).await;
        let mut cause = None;
        if let Err(FileError::Digest { path: named, error }) = &mut added {
            path.clone_into(named);
            if let DigestError::Disk(error) = error {
                cause = error.is_disk_full().then(|| ChangeError::from(FullDisks::Own));
            }
        }
        let options = ChangeOptions::durable(Durability::Committed).within(timeout);
        let finished = pending.finish(added, &changes, options).await;
        finished.map_err(|error| cause.unwrap_or(error))?.map_err(ChangeError::refused)
    }
}
