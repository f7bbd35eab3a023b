//! Files of a log in the shard's manifest, and the way to the shard's core, where the manifest is.

use std::collections::BTreeMap;
use std::future::Future;

use crate::base::ids::{Nanos, NodeId};
use crate::base::limits::BATCH_OPERATIONS_MAX;
use crate::handles::shard::Shard;
use crate::node::state::request::Need;
use crate::shard::types::change::{Change, ChangeOptions};
use crate::shard::types::log::LogError;
use crate::shard::types::reply::{Replier, Reply};
use crate::shard::types::tail::TailError;
use crate::shard::{self};
use crate::state::growing_rules::{LOG_TRIMMED, log_path, log_prefix, parse_log_path};
use crate::state::manifest::{SafePath, State};
use crate::uring::Core;

/// Number of the file that fences the writers of a log without a growing file. This file never has records.
pub(super) const ANCHOR: u64 = 0;

/// Log in a shard.
#[derive(Clone, Debug)]
pub(crate) struct Files {
    pub(crate) shard: Shard,
    pub(crate) name: String,
}

/// Files of a log at one index of the manifest.
pub(super) struct Listing {
    /// Growing files by their numbers, with the epochs of their last openings by an engine.
    pub(super) growing: BTreeMap<u64, u64>,
    /// Numbers of the sealed files, in order.
    pub(super) sealed: Vec<u64>,
}

impl Listing {
    /// Returns the sealed files that one entry removes for a trim before a number. They leave no gap.
    pub(super) fn trimmed(&self, before: u64) -> impl Iterator<Item = u64> {
        let end = self.first_growing(before).unwrap_or(before);
        self.sealed.iter().copied().take_while(move |number| *number < end).take(BATCH_OPERATIONS_MAX / 10)
    }

    fn first_growing(&self, before: u64) -> Option<u64> {
        self.growing.keys().copied().find(|number| (ANCHOR + 1..before).contains(number))
    }
}

impl Files {
    pub(super) fn path(&self, number: u64) -> String {
        log_path(&self.name, number)
    }

    /// Refuses a name whose files the manifest would not take.
    pub(crate) fn check_name(&self) -> Result<(), LogError> {
        let path = self.path(ANCHOR);
        let parsed = SafePath::parse(&self.name).and(SafePath::parse(&path));
        parsed.map(drop).map_err(|why| LogError::Name { why: why.to_string() })
    }

    /// Runs work as a task of the shard's core. The work goes on if the reply is dropped.
    pub(crate) fn on_core<T: Send + 'static, F: Future<Output = Result<T, LogError>> + 'static>(
        &self,
        work: impl FnOnce(Self, shard::Shard, &Replier<Result<T, LogError>>) -> F + Send + 'static,
    ) -> Reply<T, LogError> {
        let files = self.clone();
        self.shard.on_core(move |node, id, replier| match node.shard_for(id, Need::Read) {
            Ok(shard) => {
                let work = Box::pin(work(files, shard.clone(), &replier));
                shard.spawn_call(async move { replier.answer(work.await) });
            }
            Err(holders) => replier.answer(Err(LogError::Elsewhere(holders))),
        })
    }

    /// Returns the numbers of the sealed files, in order.
    pub(super) fn sealed(&self, state: &State) -> Vec<u64> {
        let prefix = log_prefix(&self.name);
        let paths = state.after_path(Some(&prefix)).map(|entry| entry.path().as_str());
        paths.take_while(|path| path.starts_with(&prefix)).filter_map(|path| self.number(path)).collect()
    }

    /// Returns the growing files by their numbers, with the epochs of their last openings by an engine.
    pub(super) fn growing(&self, state: &State) -> BTreeMap<u64, u64> {
        state.all_growing().filter_map(|file| Some((self.number(&file.path)?, file.engine_epoch))).collect()
    }

    /// Returns whether an engine on a node has the log open, as far as this node knows.
    pub(crate) fn is_written_by(&self, shard: &shard::Shard, node: NodeId) -> bool {
        let state = shard.replica.manifest();
        let mut own = state.all_growing().filter(|file| self.number(&file.path).is_some());
        own.any(|file| file.writer == node && shard.tails.hears_engine(&file.path))
    }

    /// Lists the files, with every change that was committed before the call.
    pub(super) async fn list(&self, shard: &shard::Shard, until: Nanos) -> Result<Listing, LogError> {
        shard.replica.committed_index(until).await.map_err(|_| gave_up(shard))?;
        Ok(self.listing(&shard.replica.manifest()))
    }

    pub(super) fn listing(&self, state: &State) -> Listing {
        Listing { growing: self.growing(state), sealed: self.sealed(state) }
    }

    /// Removes the files before a number, the oldest first, so that the log never has a gap. `writer` returns the
    /// epoch of the caller's present file. A writer that was replaced must not trim what its successor replays.
    pub(super) async fn trim(
        &self,
        shard: &shard::Shard,
        before: u64,
        writer: impl Fn() -> Result<u64, LogError>,
        until: Nanos,
    ) -> Result<(), LogError> {
        loop {
            let listing = self.list(shard, until).await?;
            let own = writer()?;
            if !listing.growing.values().any(|epoch| *epoch == own) {
                let epoch = listing.growing.values().copied().max().unwrap_or_default();
                return Err(TailError::Superseded { epoch }.into());
            }
            let delete = |number| Change::delete(self.path(number), LOG_TRIMMED);
            let changes: Vec<Change> = listing.trimmed(before).map(delete).collect();
            match listing.first_growing(before) {
                _ if !changes.is_empty() => {
                    self.shard.batch(changes, ChangeOptions::default().within(left(until))).await?;
                }
                // The file has ended, and is not sealed yet.
                Some(number) => match self.shard.admin().remove_tail(self.path(number), left(until)).await {
                    Ok(_) | Err(TailError::Registered) => {}
                    Err(error) => return Err(error.into()),
                },
                None => return Ok(()),
            }
        }
    }

    fn number(&self, path: &str) -> Option<u64> {
        parse_log_path(path).filter(|(log, _)| *log == self.name).map(|(_, number)| number)
    }
}

/// Returns the time that is left until a deadline.
pub(super) fn left(until: Nanos) -> Nanos {
    until.since(Core::current().now())
}

/// Returns the error of a wait that has ended without its result.
pub(super) fn gave_up(shard: &shard::Shard) -> LogError {
    if shard.is_stopped() { LogError::Stopped } else { LogError::TimedOut }
}
