//! Commits the contents of puts as hidden segments.

use std::mem::replace;
use std::rc::Rc;

use futures_util::future::join_all;

use super::state::{Hidden, HiddenPaths};
use crate::base::ids::Nanos;
use crate::shard::commits::{FileError, FileSource, Pending};
use crate::shard::replica::{FullDisks, Prepared, Rules, disk_failure};
use crate::shard::types::batch::{Batch, Step};
use crate::shard::types::change::{ChangeError, ChangeOptions, Committed, Durability};
use crate::shard::types::content::{Arrival, PutContent};
use crate::state::cluster::Level;
use crate::state::manifest::Entry;
use crate::store::records::Change;
use crate::store::segment::DigestError;
use crate::uring;

/// Files of one batch that are written and registered at a time.
pub(crate) const UPLOADS_MAX: usize = 16;
/// Bytes in memory that are summed before other tasks get the core, in less than a millisecond.
const SUMMED_BYTES_MAX: usize = 4 << 20;

impl Hidden {
    /// Registers the contents of the puts whose positions are chosen, each under a hidden path.
    pub(crate) async fn register(
        &self,
        batch: &mut Batch,
        is_chosen: impl Fn(usize) -> bool,
        paths: &mut HiddenPaths<'_>,
        timeout: Nanos,
    ) -> Result<Vec<Rc<Entry>>, ChangeError> {
        let puts = batch.steps.iter().filter(|step| matches!(step, Step::Put(_)));
        let mut chosen =
            Vec::from_iter(puts.zip(&mut batch.contents).enumerate().filter(|(at, _)| is_chosen(*at)));
        let mut entries = Vec::with_capacity(chosen.len());
        for some in chosen.chunks_mut(UPLOADS_MAX) {
            let uploads = some.iter_mut().map(|(_, (step, content))| {
                let content = replace(&mut **content, PutContent::Bytes(Vec::new()));
                self.upload(content, step.path(), paths.hide(), batch.compacts, timeout)
            });
            for entry in join_all(uploads).await {
                entries.push(entry?);
            }
        }
        Ok(entries)
    }

    /// Registers the content for `path` under a hidden path.
    async fn upload(
        &self,
        content: PutContent,
        path: &str,
        hidden: String,
        compacts: bool,
        timeout: Nanos,
    ) -> Result<Rc<Entry>, ChangeError> {
        let (arrival, name) = match content {
            PutContent::Bytes(bytes) => (
                Some(arrival_of(&bytes).await),
                self.replica.store.private_files.create_private(&bytes).await.map_err(disk_failure)?,
            ),
            PutContent::File(mut file) => (file.arrival.take(), file.into_name()),
            PutContent::Streamed(_) => return Err(ChangeError::NeedsLevel { level: Level::STREAMS.0 }),
        };
        self.upload_private(name, arrival, path, hidden, compacts, timeout).await
    }

    /// Registers a private file with the content for `path` under a hidden path, and removes its private name.
    pub(crate) async fn upload_private(
        &self,
        name: String,
        arrival: Option<Arrival>,
        path: &str,
        hidden: String,
        compacts: bool,
        timeout: Nanos,
    ) -> Result<Rc<Entry>, ChangeError> {
        let registered = self.register_hidden(&name, arrival, path, &hidden, compacts, timeout).await;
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

    /// Commits a hidden segment with the content of a private file. Errors name the `path` of the put.
    async fn register_hidden(
        &self,
        name: &str,
        arrival: Option<Arrival>,
        path: &str,
        hidden: &str,
        compacts: bool,
        timeout: Nanos,
    ) -> Result<Committed, ChangeError> {
        let prepared = Prepared { rules: Rules::Objects, compacts, ..Prepared::default() };
        let mut pending = Pending::begin(&self.commits, prepared).await?;
        let changes = [Change::register(hidden)];
        let source = FileSource::Put(name, arrival.as_ref().map(|arrival| arrival.crc));
        let mut added = pending.add(&changes[0], source).await;
        let mut cause = None;
        if let Err(FileError::Digest { path: named, error }) = &mut added {
            path.clone_into(named);
            if let DigestError::Disk(error) = error {
                let damaged = arrival.filter(|_| error.errno.0 == libc::EBADMSG);
                cause = match damaged {
                    Some(arrival) => {
                        Some(arrival.damage.report(&self.replica.store.private_files.checkpoints_folder()))
                    }
                    None => error.is_disk_full().then(|| ChangeError::from(FullDisks::Own)),
                };
            }
        }
        let options = ChangeOptions::durable(Durability::Committed).within(timeout);
        let finished = pending.finish(added, &changes, options).await;
        finished.map_err(|error| cause.unwrap_or(error))?.map_err(ChangeError::refused)
    }
}

async fn arrival_of(content: &[u8]) -> Arrival {
    let mut sum = crc32fast::Hasher::new();
    for (index, bytes) in content.chunks(SUMMED_BYTES_MAX).enumerate() {
        if index > 0 {
            uring::yield_now().await;
        }
        sum.update(bytes);
    }
    Arrival::of(sum.finalize())
}
